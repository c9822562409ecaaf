//! The report of a chaos run.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use muster_sim::Tally;
use muster_sim::history::OperationKind;

use crate::chaos::{ColdActivity, Fault};

/// How often one kind of fault was injected during a chaos run, and how often it had an effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCount {
    /// How often the fault was injected.
    pub injected: u64,
    /// How often the fault had an observable effect.
    pub took_effect: u64,
}

/// The results of a chaos run.
pub struct Report {
    /// The seed that determined the faults and the load.
    pub seed: u64,
    /// How long faults and load continued.
    pub time: Duration,
    /// How often each kind of fault was injected and had an effect.
    pub faults: BTreeMap<Fault, FaultCount>,
    /// For each API operation, the number of calls that succeeded, that failed without effect, and whose outcome is
    /// unknown.
    pub calls: BTreeMap<OperationKind, [u64; 3]>,
    /// The longest time without an acknowledged enqueue, and its offset from the start of the run.
    pub gap: (Duration, Duration),
    /// The time from the end of the last fault until all jobs had finished.
    pub drained_after: Duration,
    /// How long the restore drill took to stop the cluster and check its copies, if the run had one.
    pub drill_time: Option<Duration>,
    /// The number of leaders that were elected.
    pub leaders: usize,
    /// How often the state hashes of two nodes were compared at the same applied log index.
    pub compared: u64,
    /// The number of applied log entries that the nodes recorded, summed over all nodes.
    pub recorded: u64,
    /// The highest resident memory of any node, in bytes.
    pub peak_memory: u64,
    /// How often the nodes evicted and loaded jobs.
    pub cold: ColdActivity,
    /// The results of checking the run's recorded history for invariant violations.
    pub tally: Tally,
    /// Problems that the test harness itself found, such as a node that panicked, as opposed to invariant violations in
    /// the recorded history.
    pub complaints: Vec<String>,
    /// The directory with the logs, data and history, if it was kept.
    pub kept: Option<PathBuf>,
}

impl Report {
    /// Returns whether the run found no violations and no other problems.
    pub fn passed(&self) -> bool {
        self.tally.violations() == 0 && self.complaints.is_empty()
    }

    /// Returns the number of injected faults that took effect.
    pub fn took_effect(&self) -> u64 {
        self.faults.values().map(|count| count.took_effect).sum()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:16} {:>10} {:>12}", "fault", "injected", "took effect")?;
        for (fault, count) in &self.faults {
            writeln!(f, "{fault:16} {:>10} {:>12}", count.injected, count.took_effect)?;
        }
        let injected: u64 = self.faults.values().map(|count| count.injected).sum();
        writeln!(f, "{:16} {injected:>10} {:>12}\n", "all", self.took_effect())?;

        writeln!(f, "{:16} {:>10} {:>12} {:>10}", "call", "done", "not done", "unknown")?;
        let mut all = [0; 3];
        for (kind, counts) in &self.calls {
            let [done, not_done, unknown] = counts;
            let kind = serde_json::to_value(kind).ok();
            let kind = kind.as_ref().and_then(|kind| kind.as_str()).unwrap_or_default();
            writeln!(f, "{kind:16} {done:>10} {not_done:>12} {unknown:>10}")?;
            all.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
        writeln!(f, "{:16} {:>10} {:>12} {:>10}\n", "all", all[0], all[1], all[2])?;

        writeln!(f, "{:24} {:>12}", "feature", "took effect")?;
        for (feature, count) in &self.tally.coverage {
            writeln!(f, "{feature:24} {count:>12}")?;
        }
        writeln!(f, "\npeak resident memory of a node: {} MiB", self.peak_memory >> 20)?;
        writeln!(
            f,
            "cold jobs: {} evictions, {} loads, at most {} jobs on a node\n",
            self.cold.evictions, self.cold.loads, self.cold.peak_jobs
        )?;

        write!(f, "{}", self.tally)?;
        for complaint in &self.complaints {
            writeln!(f, "wrong: {complaint}")?;
        }
        let (gap, at) = self.gap;
        writeln!(
            f,
            "\n{:.1} min, {} leaders elected, {} applied entries recorded by nodes, which were compared {} times while they ran; \
             all work done {:.1} s after the last fault",
            self.time.as_secs_f64() / 60.0,
            self.leaders,
            self.recorded,
            self.compared,
            self.drained_after.as_secs_f64()
        )?;
        writeln!(
            f,
            "longest time without an acknowledged enqueue: {:.1} s, from {:.0} s on",
            gap.as_secs_f64(),
            at.as_secs_f64()
        )?;
        if let Some(time) = self.drill_time {
            writeln!(f, "the restore drill took {:.1} s", time.as_secs_f64())?;
        }
        if self.passed() {
            write!(f, "Nothing is wrong. Seed {}.", self.seed)
        } else {
            write!(
                f,
                "{} violations, {} other complaints. Seed {}.",
                self.tally.violations(),
                self.complaints.len(),
                self.seed
            )
        }
    }
}
