//! Describes changes to finished jobs in the history: early removals, changes of retention, and redrives.

use serde::{Deserialize, Serialize};

use super::leaves_at;
use super::row::{HELD, Keep};
use crate::jobs::job::JobRow;
use crate::protocol::ids::{JobId, LogIndex, TenantId, Timestamp};
use crate::protocol::query::JobFilter;

/// A removal of finished jobs from the history, or another change to their stored rows. It does not affect jobs that
/// finish later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The log index of the command that caused the removal. Only jobs that finished before it are affected.
    pub index: LogIndex,
    /// The finished jobs that are affected, and whether they are removed or otherwise changed.
    pub jobs: Removed,
}

/// The finished jobs that a [`Removal`] affects, and what happens to them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removed {
    /// The jobs that are stored in a part of the history that expires entirely by `until`. They are removed early
    /// because the history exceeds its size limit.
    Next {
        /// The latest end of retention among the finished jobs to remove, in replicated time.
        until: Timestamp,
    },
    /// The finished jobs that an operator purged or deleted from the history.
    Matching(Box<Purge>),
    /// No job is removed yet: a dead job no longer holds its ordering key, so its normal retention period starts.
    Released(Box<Release>),
    /// No job is removed: these finished jobs were redriven, and each is listed with its new job. Sorted by id.
    Revived(Vec<Revived>),
    /// No job is removed: the retention of a workflow's finished jobs changes, because the workflow finished or is
    /// retried.
    Retained(Box<Retained>),
}

/// A finished job and the new job that redrives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revived {
    /// The finished job that was redriven.
    pub job: JobId,
    /// The new job that the redrive created.
    pub by: JobId,
}

/// A dead job that no longer holds its ordering key, so that its retention period in the history starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The dead job that released its ordering key.
    pub job: JobId,
    /// When the dead job released its ordering key.
    pub at: Timestamp,
    /// The tenant's retention rules, and the cluster's rules, which apply if none of the tenant's matches.
    pub rules: [Vec<Keep>; 2],
}

impl Release {
    /// Returns when the dead job expires from the history, counting from the release of its ordering key, or 0 for
    /// never.
    pub fn leaves_at(&self, row: &JobRow) -> Timestamp {
        let [own, others] = &self.rules;
        leaves_at(own, others, &row.spec, row.state, self.at)
    }
}

/// A new minimum retention in the history for the finished jobs (steps) of a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retained {
    /// The id of the latest job of each step of the workflow.
    pub jobs: Vec<JobId>,
    /// When the retention of the workflow's finished jobs changed.
    pub at: Timestamp,
    /// The workflow's finished jobs stay in the history at least until this time. [`HELD`] retains them until the next
    /// change.
    pub until: Timestamp,
}

impl Retained {
    /// Returns when a finished job of the workflow expires from the history under this new retention, or 0 for never.
    pub fn leaves_at(&self, row: &JobRow) -> Timestamp {
        let own = row.leaves_at % HELD;
        match self.until {
            // The row is retained forever, or has already expired.
            _ if row.leaves_at <= self.at => row.leaves_at,
            HELD => HELD + own,
            until => own.max(until),
        }
    }
}

/// A selection of a tenant's finished jobs to purge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge {
    /// The tenant that owns the jobs.
    pub tenant: TenantId,
    /// The filter that the jobs must match.
    pub filter: JobFilter,
    /// Dead jobs that are not purged because they hold ordering keys.
    pub except: Vec<JobId>,
    /// If not empty, restricts the purge to these jobs. Sorted by id.
    pub only: Vec<JobId>,
}

impl Purge {
    /// Returns whether the purge removes this finished job.
    pub fn takes(&self, row: &JobRow) -> bool {
        row.tenant == self.tenant
            && (self.only.is_empty() || self.only.binary_search(&row.spec.id).is_ok())
            && self.filter.fits_ended(row)
            && !self.except.contains(&row.spec.id)
    }
}
