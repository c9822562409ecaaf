//! The commands that set the retention of finished jobs and purge them from the history.

use serde::{Deserialize, Serialize};

use super::row::{DEFAULT_DISK_PERCENT, Keep, default_retention};
use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Name, Timestamp};
use crate::protocol::query::JobFilter;

/// A command that configures the history (the store of finished jobs) or removes jobs from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "`Command` boxes it")]
pub enum HistoryCommand {
    /// Sets the retention of finished jobs. The rules apply to jobs that finish from then on. Proposed by the API on
    /// behalf of an operator, and by the first leader of a new cluster. Rejected if a rule is invalid.
    Set(SetHistory),
    /// Removes a tenant's finished jobs from the history, except dead jobs that hold an ordering key. Proposed by the
    /// API on behalf of an operator.
    Purge {
        /// The tenant that owns the jobs.
        tenant: Name,
        /// Selects the jobs to remove.
        filter: JobFilter,
    },
    /// Frees disk space by removing the finished jobs whose retention ends soonest, up to the time `until`. Proposed by
    /// the leader when the history exceeds its size limit.
    Trim {
        /// The latest end of retention among the finished jobs to remove, in replicated time.
        until: Timestamp,
    },
    /// Removes the specified finished jobs from the history, except dead jobs that hold an ordering key. Proposed by
    /// the API on behalf of an operator. Rejected if there are more than 1,000 jobs.
    Delete {
        /// The tenant that owns the jobs.
        tenant: Name,
        /// The jobs to remove.
        jobs: Vec<JobId>,
    },
}

/// Changes to the retention rules and size limits for finished jobs. A field that is `None` leaves its setting
/// unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetHistory {
    /// The new retention rules for finished jobs, which replace all existing rules.
    pub retention: Option<Vec<Keep>>,
    /// The maximum size of the history of finished jobs as a percentage of the smallest file system among the cluster's
    /// nodes, up to 90, or 0 for no such limit.
    pub disk_percent: Option<u32>,
    /// The maximum size of the history on each node in bytes, or 0 for no such limit.
    pub bytes_max: Option<u64>,
}

impl SetHistory {
    /// Returns the retention rules and history size limit with which a new cluster starts.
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
