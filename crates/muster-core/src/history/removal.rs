//! Removes jobs from the history before they expire.

use serde::{Deserialize, Serialize};

use super::leaves_at;
use super::row::{HELD, Keep};
use crate::jobs::job::JobRow;
use crate::protocol::ids::{JobId, LogIndex, TenantId, Timestamp};
use crate::protocol::query::JobFilter;

/// A removal of jobs from the history. It does not affect jobs that finish later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The log index of the command. Only jobs that finished before it are affected.
    pub index: LogIndex,
    /// The affected jobs.
    pub jobs: Removed,
}

/// The jobs that a [`Removal`] affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removed {
    /// The jobs that are stored in a part of the history that expires entirely by `until`. They are removed early
    /// because the history exceeds its size limit.
    Next {
        /// The latest expiry to remove, in replicated time.
        until: Timestamp,
    },
    /// The jobs that an operator purged or deleted.
    Matching(Box<Purge>),
    /// No job is removed yet: a dead job no longer holds its ordering key, so its normal retention period starts.
    Released(Box<Release>),
    /// No job is removed: these jobs were redriven. Sorted by id.
    Revived(Vec<Revived>),
    /// No job is removed: the retention of a workflow's steps changes, because the workflow finished or is retried.
    Retained(Box<Retained>),
}

/// A finished job and the new job that redrives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revived {
    /// The finished job.
    pub job: JobId,
    /// The new job.
    pub by: JobId,
}

/// A dead job that no longer holds its ordering key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The dead job.
    pub job: JobId,
    /// When the key was released.
    pub at: Timestamp,
    /// The tenant's retention rules, and the cluster's rules, which apply if none of the tenant's matches.
    pub rules: [Vec<Keep>; 2],
}

impl Release {
    /// Returns when the job expires from the history, or 0 for never.
    pub fn leaves_at(&self, row: &JobRow) -> Timestamp {
        let [own, others] = &self.rules;
        leaves_at(own, others, &row.spec, row.state, self.at)
    }
}

/// A new retention for the finished steps of a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retained {
    /// The latest run of each step.
    pub jobs: Vec<JobId>,
    /// When the retention changed.
    pub at: Timestamp,
    /// The steps are retained at least until this time. [`HELD`] retains them until the next change.
    pub until: Timestamp,
}

impl Retained {
    /// Returns when one of the jobs expires from the history, or 0 for never.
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
