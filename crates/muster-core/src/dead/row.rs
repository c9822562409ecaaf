//! The stored state of dead jobs outside the history.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{GroupId, Redrive};
use crate::jobs::job::Payload;
use crate::protocol::ids::{JobId, LogIndex, Name, TenantId, Timestamp};
use crate::tenants::gcra;

/// The groups in which a tenant's jobs died during one day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadGroupsRow {
    /// The tenant.
    pub tenant: TenantId,
    /// The last day on which a group was added, in days of replicated time.
    pub day: u64,
    /// The groups of that day, in ascending order.
    pub groups: Vec<GroupId>,
}

/// A cursor into the history: the log index at which a job finished, and the job's sequence number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// The log index at which the job finished.
    pub ended_index: LogIndex,
    /// The job's sequence number.
    pub sequence: u64,
}

/// A change to the payload of redriven jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewPayload {
    /// Replaces the payload.
    Whole(Payload),
    /// Applies this JSON merge patch (RFC 7396) to each job's payload.
    Merged(Bytes),
}

/// Jobs that a bulk redrive skipped for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    /// The error reason, such as `UNIQUE_CONFLICT`.
    pub reason: Name,
    /// The number of jobs.
    pub jobs: u64,
    /// The first of these jobs.
    pub job: JobId,
    /// The error message for that job.
    pub message: Name,
}

impl Skipped {
    /// Adds these jobs to a list that has one entry per reason.
    pub fn add_to(self, list: &mut Vec<Self>) {
        match list.iter_mut().find(|other| other.reason == self.reason) {
            Some(other) => other.jobs += self.jobs,
            None => list.push(self),
        }
    }
}

/// A bulk redrive that is in progress or finished recently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveRow {
    /// The parameters with which the redrive was started.
    pub what: Box<Redrive>,
    /// The tenant that owns the redrive.
    pub tenant: TenantId,
    /// When the redrive was started.
    pub begun_at: Timestamp,
    /// The last job that was visited. Jobs without an ordering key are visited first, newest first. The others follow in their original
    /// order; for them `ended_index` is 0 and `sequence` is [`crate::JobRow::first_sequence`].
    pub seen: Seen,
    /// The number of jobs that have been redriven.
    pub revived: u64,
    /// The number of jobs that could not be redriven.
    pub left: u64,
    /// The theoretical arrival time of the redrive's rate limit (see `gcra`), or 0 if no tokens have been taken.
    pub arrival: u128,
    /// The reason why the redrive is waiting, or empty if it is making progress.
    pub waits: Name,
    /// When the redrive finished, or 0 while it is in progress.
    pub ended_at: Timestamp,
    /// Whether the redrive was stopped before it completed.
    pub stopped: bool,
    /// The reasons for the jobs counted in `left`.
    pub skipped: Vec<Skipped>,
}

impl RedriveRow {
    /// Returns how many jobs the rate and the limit allow to be redriven at the replicated time `now`, up to `most`.
    pub fn allowance(&self, now: Timestamp, most: u32) -> u32 {
        let by_rate = self
            .what
            .rate
            .map_or(most, |rate| gcra::level(&rate, self.arrival, now));
        let left = match self.what.limit {
            0 => most,
            limit => u32::try_from(limit.saturating_sub(self.revived)).unwrap_or(most),
        };
        by_rate.min(left).min(most)
    }
}
