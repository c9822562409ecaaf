//! Commands for manual operations on jobs and workers.

use serde::{Deserialize, Serialize};

use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Name, SessionId};

/// A command with which an operator runs waiting jobs immediately or drains a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperateCommand {
    /// Makes jobs due immediately if they are waiting for a delay, a scheduled time or a backoff. Limits, ordering keys
    /// and pauses still apply. Proposed by the API.
    ///
    /// The reply contains the state that each job had before the command. Jobs that are waiting for something else,
    /// running or finished are unchanged. Rejected if there are more than 1,000 jobs.
    RunNow {
        /// The caller's tenant, taken from its credentials.
        tenant: Name,
        /// The waiting jobs to make due immediately.
        jobs: Vec<JobId>,
    },
    /// Stops granting leases to a session and notifies its worker. Existing leases remain valid. Proposed by the API.
    /// Rejected with [`crate::Refusal::SessionClosed`] if the session is not open.
    DrainWorker {
        /// The worker session that should receive no more jobs.
        session: SessionId,
    },
}

impl From<OperateCommand> for Command {
    fn from(command: OperateCommand) -> Self {
        Self::Operate(Box::new(command))
    }
}
