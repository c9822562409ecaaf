//! Removes jobs from the history before they expire.

use serde::{Deserialize, Serialize};

use super::leaves_at;
use super::row::{HELD, Keep};
use crate::jobs::job::JobRow;
use crate::protocol::ids::{JobId, LogIndex, TenantId, Timestamp};
use crate::protocol::query::JobFilter;

/// What is taken out. It does not touch jobs that end later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// Log index of the command: jobs that ended before it.
    pub index: LogIndex,
    /// Which of them.
    pub jobs: Removed,
}

/// See [`Removal`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removed {
    /// Those that lie among jobs which will all have left by this time: the history takes more room than it may.
    Next {
        /// In replicated time.
        until: Timestamp,
    },
    /// What an operator asked for.
    Matching(Box<Purge>),
    /// None yet: a dead job for which others waited until now leaves like others.
    Released(Box<Release>),
    /// None: others take their places. In the order of their ids.
    Revived(Vec<Revived>),
    /// No job is removed: the retention of a workflow's steps changes, because the workflow finished or is retried.
    Retained(Box<Retained>),
}

/// An ended job that another one revives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revived {
    /// The ended one.
    pub job: JobId,
    /// The new one.
    pub by: JobId,
}

/// A dead job for which others wait no longer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The job.
    pub job: JobId,
    /// Since when.
    pub at: Timestamp,
    /// How long its tenant keeps ended jobs, and the cluster where no rule of the tenant fits.
    pub rules: [Vec<Keep>; 2],
}

impl Release {
    /// When the job leaves the history; 0: never.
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
    /// When one of the jobs leaves the history; 0 means never.
    pub fn leaves_at(&self, row: &JobRow) -> Timestamp {
        let own = row.leaves_at % HELD;
        match self.until {
            // The row is retained forever, or has already left.
            _ if row.leaves_at <= self.at => row.leaves_at,
            HELD => HELD + own,
            until => own.max(until),
        }
    }
}

/// Ended jobs of a tenant that are purged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge {
    /// Owner.
    pub tenant: TenantId,
    /// Which.
    pub filter: JobFilter,
    /// Dead jobs for which others wait.
    pub except: Vec<JobId>,
    /// These alone, in the order of their ids; empty: all that fit.
    pub only: Vec<JobId>,
}

impl Purge {
    /// Whether it takes an ended job.
    pub fn takes(&self, row: &JobRow) -> bool {
        row.tenant == self.tenant
            && (self.only.is_empty() || self.only.binary_search(&row.spec.id).is_ok())
            && self.filter.fits_ended(row)
            && !self.except.contains(&row.spec.id)
    }
}
