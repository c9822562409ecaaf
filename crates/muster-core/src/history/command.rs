//! Commands for retention and purging.

use serde::{Deserialize, Serialize};

use super::row::{DEFAULT_DISK_PERCENT, Keep, default_retention};
use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Name, Timestamp};
use crate::protocol::query::JobFilter;

/// What is done to the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "`Command` boxes it")]
pub enum HistoryCommand {
    /// Says how long ended jobs are kept. By the API for an operator; by the first leader of a new cluster. It counts for jobs that end from
    /// then on. Refused when a rule cannot be followed.
    Set(SetHistory),
    /// Takes ended jobs of a tenant out of the history, but for dead ones for which others wait. By the API for an operator.
    Purge {
        /// Owner.
        tenant: Name,
        /// Which.
        filter: JobFilter,
    },
    /// Makes room: takes out what leaves next, all until this time. By the leader, when the history takes more room than it may.
    Trim {
        /// In replicated time.
        until: Timestamp,
    },
    /// Takes these ended jobs of a tenant out of the history, but for dead ones for which others wait. By the API for an operator. Refused for more
    /// than 1,000 jobs.
    Delete {
        /// Owner.
        tenant: Name,
        /// The jobs.
        jobs: Vec<JobId>,
    },
}

/// Changes of the settings of the history; `None`: it stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetHistory {
    /// All rules.
    pub retention: Option<Vec<Keep>>,
    /// Part of the smallest member's file system that it may take, up to 90; 0: not bounded by it.
    pub disk_percent: Option<u32>,
    /// Bytes that it may take on each node; 0: not bounded by it.
    pub bytes_max: Option<u64>,
}

impl SetHistory {
    /// What a new cluster begins with.
    pub fn of_new_cluster() -> Self {
        Self {
            retention: Some(default_retention()),
            disk_percent: Some(DEFAULT_DISK_PERCENT),
            bytes_max: None,
        }
    }
}

impl From<HistoryCommand> for Command {
    fn from(command: HistoryCommand) -> Self {
        Self::History(Box::new(command))
    }
}
