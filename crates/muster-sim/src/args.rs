//! Command-line arguments.

use std::ops::Range;
use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};
use muster_sim::sim;

/// Runs the simulator, and checks recorded histories against the invariants.
#[derive(Parser)]
#[command(version)]
pub struct Args {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Subcommand)]
pub enum Command {
    /// Check a recorded history. Exits with status 1 for a violation, and 2 for a malformed file.
    Judge(Judge),
    /// Run the simulator. Exits with status 1 if a seed fails.
    Run(Run),
    /// Write a synthetic valid history, to benchmark the checkers.
    Generate {
        /// The output file.
        file: PathBuf,
        /// The number of client calls.
        #[arg(long, default_value_t = 1_000_000)]
        calls: u64,
    },
}

/// Arguments of `judge`.
#[derive(clap::Args)]
pub struct Judge {
    /// The history file, in JSON Lines format.
    pub file: PathBuf,
    /// Print the verdicts as JSON.
    #[arg(long)]
    pub json: bool,
    /// The minimum number of successful calls of a kind, in addition to those that the history's header requires,
    /// such as `enqueue=1000`.
    #[arg(long, value_name = "KIND=COUNT", value_parser = minimum_calls)]
    pub least: Vec<(String, u64)>,
}

/// The faults and the final check of a run.
#[derive(Clone, Copy, ValueEnum)]
pub enum Mode {
    /// Inject faults until the end, and then check the remaining state.
    Safety,
    /// Stop the faults before the end, and require all jobs to finish.
    Liveness,
    /// Alternate between the safety and liveness modes.
    Both,
    /// Replace each call with a crash of the leader at a schedule tick.
    Ticks,
}

impl Mode {
    /// Returns the simulation mode for one seed. `Both` uses the liveness mode for every third seed.
    pub fn of(self, seed: u64) -> sim::Mode {
        match self {
            Self::Ticks => sim::Mode::Ticks,
            Self::Liveness => sim::Mode::Liveness,
            Self::Both if seed.is_multiple_of(3) => sim::Mode::Liveness,
            Self::Safety | Self::Both => sim::Mode::Safety,
        }
    }
}

/// Arguments of `run`.
#[derive(clap::Args)]
pub struct Run {
    /// One seed, or a range that excludes its end, such as `0..100`.
    #[arg(long, default_value = "0..100", value_parser = seeds)]
    pub seeds: Range<u64>,
    /// The number of client calls in each run. Each call produces two to three commands.
    #[arg(long, default_value_t = 1_000)]
    pub commands: u64,
    /// The faults and the final check of each run.
    #[arg(long, value_enum, default_value = "both")]
    pub mode: Mode,
    /// Record and check only every Nth run, or none if 0. The other runs only compare state hashes.
    #[arg(long, default_value_t = 1)]
    pub judge_every: u64,
    /// The number of seeds to run concurrently.
    #[arg(long, default_value_t = 1)]
    pub threads: u64,
    /// Write the history of the first seed to this file; `judge` reads it.
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// Shrink a failing script before printing it.
    #[arg(long)]
    pub shrink: bool,
    /// Stop at the first seed that fails.
    #[arg(long)]
    pub until_failure: bool,
    /// Run only the history checkers, without recounting the state or comparing it with its rows.
    #[arg(long)]
    pub no_recounts: bool,
}

fn seeds(text: &str) -> Result<Range<u64>, String> {
    let number = |text: &str| text.parse::<u64>().map_err(|fault| format!("{text:?}: {fault}"));
    match text.split_once("..") {
        Some((from, to)) => Ok(number(from)?..number(to)?),
        None => number(text).map(|seed| seed..seed + 1),
    }
}

fn minimum_calls(text: &str) -> Result<(String, u64), String> {
    let (kind, count) = text.split_once('=').ok_or("expected KIND=COUNT")?;
    let count = count.parse().map_err(|fault| format!("{count:?}: {fault}"))?;
    Ok((kind.to_owned(), count))
}
