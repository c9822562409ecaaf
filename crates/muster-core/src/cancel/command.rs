//! Cancellation commands other than [`Command::Cancel`].

use serde::{Deserialize, Serialize};

use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Millis, Name};
use crate::tenants::limit::LimitLevel;

/// A command for bulk cancellation or grace periods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CancelCommand {
    /// Cancels several jobs in the same way as [`Command::Cancel`], skipping unknown jobs. Proposed by the API.
    /// Rejected for more than 1,000 jobs or if the grace period is out of range.
    Jobs {
        /// The tenant that owns the jobs, according to the caller's credential.
        tenant: Name,
        /// The ids of the jobs to cancel.
        jobs: Vec<JobId>,
        /// The grace period after which a running job loses its lease. `None` uses the grace period of the job's kind
        /// or queue, if there is one.
        grace: Option<Millis>,
    },
    /// Sets the cancellation grace period of a queue or kind. Proposed by the API for an operator. Rejected if 1,000 of
    /// the tenant's queues and kinds already have one.
    SetGrace {
        /// The name of the tenant that owns the queue or kind.
        tenant: Name,
        /// Whether `name` is a queue or a kind.
        level: LimitLevel,
        /// The name of the queue or kind whose grace period is set. It does not need to have jobs.
        name: Name,
        /// The time that a cancelled job has to stop before it loses its lease; `None` removes the setting.
        grace: Option<Millis>,
    },
}

impl From<CancelCommand> for Command {
    fn from(command: CancelCommand) -> Self {
        Self::Cancelling(Box::new(command))
    }
}
