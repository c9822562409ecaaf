//! Runs all failpoint trials in sequence on a few clusters.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::outcome::Outcome;
use super::plan::{Trial, trials};
use super::points::points;
use super::trial::{self, TrialResult};
use crate::chaos::Options;
use crate::chaos::run::Running;

/// How long one cluster is used for failpoint trials. It is then stopped and its history is checked, so that a
/// violation can be traced to a few trials.
const CLUSTER_LIFETIME: Duration = Duration::from_mins(4);

/// The settings of a failpoint campaign, which triggers each failpoint in turn on clusters under load.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Only failpoints whose names contain this text are tested.
    pub only: String,
    /// How long the campaign may start new failpoint trials. With `None`, all trials run.
    pub time: Option<Duration>,
    /// The seed that determines the load.
    pub seed: u64,
    /// The total calls per second of all clients.
    pub rate: u32,
    /// The directory in which to keep the files of all clusters. With `None`, only those of failed runs are kept.
    pub keep: Option<PathBuf>,
}

impl Settings {
    /// Returns the command line that repeats the campaign.
    pub fn command(&self) -> String {
        let mut command = format!("scripts/failpoints --seed {} --rate {}", self.seed, self.rate);
        // Writing to a string cannot fail.
        if !self.only.is_empty() {
            let _ = write!(command, " --only {}", self.only);
        }
        if let Some(time) = self.time {
            let _ = write!(command, " --minutes {}", time.as_secs_f64() / 60.0);
        }
        command
    }

    /// Returns the chaos options for the campaign's cluster with the given number.
    fn cluster_options(&self, number: u64) -> Options {
        Options {
            // This only sets the minimum load that the checkers require. A cluster with few trials runs for a short
            // time.
            time: Duration::from_secs(10),
            nodes: 3,
            seed: self.seed + number,
            faults: Vec::new(),
            rate: self.rate,
            keep: self.keep.clone(),
            progress: false,
            failpoints: true,
        }
    }
}

/// Runs a trial for each selected failpoint, action and node role on clusters under load, and checks the recorded
/// histories.
pub async fn run(settings: &Settings) -> Outcome {
    let started = Instant::now();
    let mut all = points();
    all.retain(|point| point.name.contains(&settings.only));
    let trials = trials(&all);
    let mut outcome = Outcome {
        points: all,
        tried: BTreeMap::new(),
        left: trials.len(),
        reports: Vec::new(),
        time: Duration::ZERO,
    };
    let out_of_time = || settings.time.is_some_and(|time| started.elapsed() >= time);
    let mut remaining = trials.iter().enumerate().peekable();
    while remaining.peek().is_some() && !out_of_time() {
        let number = outcome.reports.len() as u64;
        let running = Running::begin(&settings.cluster_options(number)).await;
        let cluster_started = Instant::now();
        while cluster_started.elapsed() < CLUSTER_LIFETIME
            && !out_of_time()
            && let Some((at, trial)) = remaining.next()
        {
            let tried = trial::make(&running.injector, trial, at as u64).await;
            print_trial(trial, &tried, at + 1, trials.len());
            for (point, hits) in trial.points.iter().zip(tried.hits) {
                let key = (point.name.clone(), trial.action, trial.role);
                outcome.tried.insert(key, (hits, tried.ended));
            }
            outcome.left -= 1;
        }
        eprintln!("healing, draining, judging");
        outcome.reports.push(running.end().await);
    }
    outcome.time = started.elapsed();
    outcome
}

fn print_trial(trial: &Trial, tried: &TrialResult, number: usize, of: usize) {
    let hit = tried.hits.iter().filter(|hits| **hits > 0).count();
    let what = match (hit, tried.ended) {
        (0, _) => "NOT HIT".to_owned(),
        (_, true) => "hit, and it ended".to_owned(),
        (hit, false) => format!("{hit} of {} hit", tried.hits.len()),
    };
    let line = format!(
        "{number:>4} of {of}: {trial}, node {}: {what}, {:.1} s",
        tried.node,
        tried.took.as_secs_f64()
    );
    let mut out = std::io::stderr();
    // Keep the lines of missed failpoints visible instead of overwriting them.
    let _ = if out.is_terminal() && hit > 0 {
        write!(out, "\r\x1b[K{line}")
    } else {
        writeln!(out, "{line}")
    };
    let _ = out.flush();
}
