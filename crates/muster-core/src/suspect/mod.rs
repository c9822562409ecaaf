//! Attributes crashes to the job that causes them.
//!
//! When a worker is lost, the cluster cannot tell which of its jobs was responsible, so all of them are charged a crash
//! and become suspects. A suspect is charged again only if its worker confirmed that it had started, and it runs in
//! isolation when one more crash would make it dead. Other jobs need no confirmation and store nothing.

mod apply;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobRow, JobSpec};
use crate::protocol::ids::LeaseId;

/// The stored state of a job that was lost with its worker or its handler's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspect {
    /// Whether a whole worker was lost, rather than only the processes that ran the handler.
    pub worker_lost: bool,
    /// The latest lease whose start was confirmed.
    pub confirmed: Option<LeaseId>,
}

/// A precaution that a worker must take before it runs a job. Each variant includes the confirmation of the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precaution {
    /// Confirm the start, and run the job alongside other jobs.
    Confirm,
    /// Run the job in a process of its own.
    OwnProcess,
    /// Run the job while the worker runs no other job.
    Alone,
}

impl Suspect {
    /// Returns the precaution for the next attempt of a job that has crashed `crashes` times.
    pub(crate) fn precaution(self, spec: &JobSpec, crashes: u32) -> Precaution {
        let is_last_crash = crashes.saturating_add(1) >= spec.options.max_crashes;
        match (is_last_crash, self.worker_lost) {
            (false, _) => Precaution::Confirm,
            (true, false) => Precaution::OwnProcess,
            (true, true) => Precaution::Alone,
        }
    }
}

impl JobRow {
    /// Returns the precaution for the job's current or next attempt, or `None` if the job is not a suspect.
    pub fn precaution(&self) -> Option<Precaution> {
        Some(self.suspect?.precaution(&self.spec, self.crashes))
    }
}
