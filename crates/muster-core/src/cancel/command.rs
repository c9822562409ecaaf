//! Cancellation commands other than [`Command::Cancel`].

use serde::{Deserialize, Serialize};

use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Millis, Name};
use crate::tenants::limit::LimitLevel;

/// What is cancelled, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CancelCommand {
    /// Cancels jobs, each as [`Command::Cancel`] does; those that are not there are passed over. By the API. Refused for more than 1,000 jobs
    /// and for a grace that is out of its range.
    Jobs {
        /// Owner, as the caller's credential has it.
        tenant: Name,
        /// The jobs.
        jobs: Vec<JobId>,
        /// After so long a running one loses its lease. `None`: as its kind or queue says, else never.
        grace: Option<Millis>,
    },
    /// Says how long running jobs of a queue or kind have after a cancel. By the API for an operator. Refused when 1,000 queues and kinds of the
    /// tenant have one.
    SetGrace {
        /// Owner.
        tenant: Name,
        /// Queue or kind.
        level: LimitLevel,
        /// Its name; need not have jobs.
        name: Name,
        /// `None`: none any more.
        grace: Option<Millis>,
    },
}

impl From<CancelCommand> for Command {
    fn from(command: CancelCommand) -> Self {
        Self::Cancelling(Box::new(command))
    }
}
