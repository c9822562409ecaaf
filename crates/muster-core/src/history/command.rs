//! Commands for retention and purging.

use serde::{Deserialize, Serialize};

use super::row::{DEFAULT_DISK_PERCENT, Keep, default_retention};
use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Name, Timestamp};
use crate::protocol::query::JobFilter;

/// A command that configures the history or removes jobs from it.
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
    /// Frees disk space by removing the jobs that expire soonest, up to the time `until`. Proposed by the leader when
    /// the history exceeds its size limit.
    Trim {
        /// The latest expiry to remove, in replicated time.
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

/// Changes to the history settings. A field that is `None` leaves its setting unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetHistory {
    /// The complete list of retention rules.
    pub retention: Option<Vec<Keep>>,
    /// The maximum size of the history as a percentage of the smallest member's file system, up to 90, or 0 for no such
    /// limit.
    pub disk_percent: Option<u32>,
    /// The maximum size of the history on each node in bytes, or 0 for no such limit.
    pub bytes_max: Option<u64>,
}

impl SetHistory {
    /// Returns the initial settings of a new cluster.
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
