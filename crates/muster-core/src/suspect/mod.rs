//! Attributes crashes to the job that causes them.
//!
//! When a worker is lost, the cluster cannot tell which of its jobs was responsible, so all of them are charged a crash
//! and become suspects. A suspect is charged again only if its worker confirmed that it had started, and it runs in
//! isolation when one more crash would make it dead. A job with `fail_on_timeout` is confirmed too, so
//! that time in a worker's buffer cannot make it dead. Other jobs need no confirmation and store nothing.

mod apply;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobRow, JobSpec};
use crate::protocol::ids::LeaseId;

/// The stored state of a job that is suspected of causing crashes, because an attempt was lost with its worker or its
/// handler's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspect {
    /// Whether a whole worker was lost, rather than only the processes that ran the handler.
    pub worker_lost: bool,
    /// The lease of the latest attempt for which the worker confirmed that it was starting the job.
    pub confirmed: Option<LeaseId>,
}

/// A precaution that a worker must take before it runs a job that is suspected of causing crashes. In every case, the
/// worker first confirms to the cluster that it is starting the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precaution {
    /// The worker confirms to the cluster that it is starting the suspected job, and runs it alongside other jobs.
    Confirm,
    /// The worker runs the suspected job in a separate process.
    OwnProcess,
    /// The worker runs the suspected job while it runs no other job.
    Alone,
}

impl Precaution {
    /// Returns the precaution for an attempt of a job that has crashed `crashes` times, or `None` if it needs none.
    pub(crate) fn of(suspect: Option<Suspect>, spec: &JobSpec, crashes: u32) -> Option<Self> {
        if spec.options.fail_on_timeout && crashes == 0 {
            return Some(Self::Confirm);
        }
        let is_last_crash = crashes.saturating_add(1) >= spec.options.max_crashes;
        match suspect {
            Some(suspect) if is_last_crash && suspect.worker_lost => Some(Self::Alone),
            Some(_) if is_last_crash => Some(Self::OwnProcess),
            Some(_) => Some(Self::Confirm),
            None => spec.options.fail_on_timeout.then_some(Self::Confirm),
        }
    }
}

impl JobRow {
    /// Returns the precaution that the worker must take in the job's current or next attempt, if any.
    pub fn precaution(&self) -> Option<Precaution> {
        Precaution::of(self.suspect, &self.spec, self.crashes)
    }
}
