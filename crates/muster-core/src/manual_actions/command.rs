//! Commands for manual operations on jobs and workers.

use serde::{Deserialize, Serialize};

use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Name, SessionId};

/// What an operator does by hand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperateCommand {
    /// Ends the wait of jobs for their time: for a delay, an instant or a backoff. Limits, order and pauses hold. By the API. Each job is
    /// answered with the state in which it was met; those that wait for something else, run or have ended stay as they are. Refused for more
    /// than 1,000 jobs.
    RunNow {
        /// Owner, as the caller's credential has it.
        tenant: Name,
        /// The jobs.
        jobs: Vec<JobId>,
    },
    /// No new leases for a worker's session, whose worker is told; those that it holds stay. By the API. Refused
    /// ([`crate::Refusal::SessionClosed`]) if the session is not open.
    DrainWorker {
        /// The session.
        session: SessionId,
    },
}

impl From<OperateCommand> for Command {
    fn from(command: OperateCommand) -> Self {
        Self::Operate(Box::new(command))
    }
}
