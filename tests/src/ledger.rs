//! Records the job executions that test workers perform, independently of the cluster's own records.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// One execution of a job.
#[derive(Clone, Copy, Debug)]
pub struct Run {
    /// The attempt's fencing token.
    pub fence: u64,
    /// The attempt number that the worker received.
    pub attempt: u32,
    /// When the handler started, according to this process's clock.
    pub began: Instant,
    /// When the handler returned, or `None` if it was dropped or is still running.
    pub ended: Option<Instant>,
}

/// The executions of all jobs, keyed by job id. Clones share the same records.
#[derive(Clone, Default)]
pub struct Ledger {
    runs: Arc<Mutex<BTreeMap<String, Vec<Run>>>>,
}

impl Ledger {
    /// Records that a worker started an attempt of a job.
    pub fn begin(&self, job: &str, fence: u64, attempt: u32) {
        let run = Run {
            fence,
            attempt,
            began: Instant::now(),
            ended: None,
        };
        let mut runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        runs.entry(job.to_owned()).or_default().push(run);
    }

    /// Records that the handler returned from the job's attempt with this fencing token.
    pub fn end(&self, job: &str, fence: u64) {
        let mut runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        let run = runs
            .get_mut(job)
            .and_then(|runs| runs.iter_mut().find(|run| run.fence == fence));
        if let Some(run) = run {
            run.ended = Some(Instant::now());
        }
    }

    /// Returns the executions of one job, in the order in which they started.
    pub fn of(&self, job: &str) -> Vec<Run> {
        self.all().remove(job).unwrap_or_default()
    }

    /// Returns the executions of all jobs.
    pub fn all(&self) -> BTreeMap<String, Vec<Run>> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
