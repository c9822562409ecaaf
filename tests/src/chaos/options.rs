//! The options of a chaos run.

use std::path::PathBuf;
use std::time::Duration;

use crate::chaos::Fault;

/// The options of a chaos run.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long the chaos run injects faults and generates load.
    pub time: Duration,
    /// The number of nodes: 3 or 5.
    pub nodes: usize,
    /// The seed that determines the faults, their order and targets, and the load.
    pub seed: u64,
    /// The faults to choose from.
    pub faults: Vec<Fault>,
    /// The total calls per second of all clients, if the cluster responds immediately.
    pub rate: u32,
    /// The directory in which to keep the configuration, data, logs and history. With `None`, a temporary directory is
    /// used, and is kept only if the run fails.
    pub keep: Option<PathBuf>,
    /// Whether to print progress to standard error.
    pub progress: bool,
    /// Whether nodes run the binary with failpoints. They then retain little of their log, so that all failpoints are
    /// reached.
    pub failpoints: bool,
}

impl Options {
    /// Returns the command line that repeats the run with the same faults and load.
    pub fn command(&self) -> String {
        let minutes = (self.time.as_secs_f64() / 6.0).round() / 10.0;
        let mut command = format!(
            "scripts/chaos --minutes {minutes} --nodes {} --seed {} --rate {}",
            self.nodes, self.seed, self.rate
        );
        let default_faults: Vec<Fault> = Fault::ALL.into_iter().filter(|fault| !fault.is_special()).collect();
        if self.faults != default_faults {
            let names: Vec<&str> = self.faults.iter().map(|fault| fault.name()).collect();
            command.push_str(" --faults ");
            command.push_str(&names.join(","));
        }
        command
    }
}
