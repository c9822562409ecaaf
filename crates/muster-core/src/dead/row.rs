//! The stored state of dead jobs outside the history.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{GroupId, Redrive};
use crate::jobs::job::Payload;
use crate::protocol::ids::{JobId, LogIndex, Name, TenantId, Timestamp};
use crate::tenants::gcra;

/// The groups of dead jobs that a tenant got in a day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadGroupsRow {
    /// The tenant.
    pub tenant: TenantId,
    /// The last day on which a job of a new group died, in days of replicated time.
    pub day: u64,
    /// In ascending order.
    pub groups: Vec<GroupId>,
}

/// An ended job by its place in the history: log index of its end, and its sequence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// Log index.
    pub ended_index: LogIndex,
    /// The job's sequence.
    pub sequence: u64,
}

/// What revived jobs get instead of their payloads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewPayload {
    /// This one.
    Whole(Payload),
    /// Their own, merged with this JSON (RFC 7396).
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

/// A redrive of many jobs, under way or ended lately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveRow {
    /// As it was begun.
    pub what: Box<Redrive>,
    /// Owner.
    pub tenant: TenantId,
    /// When it was begun.
    pub begun_at: Timestamp,
    /// The last job that was visited. Jobs without an ordering key are visited first, newest first. The others follow in their original
    /// order; for them `ended_index` is 0 and `sequence` is [`crate::JobRow::first_sequence`].
    pub seen: Seen,
    /// New jobs.
    pub revived: u64,
    /// Jobs that could not be revived.
    pub left: u64,
    /// Theoretical arrival time of its rate (see `gcra`); 0: nothing taken.
    pub arrival: u128,
    /// Why it does not go on; empty: it does.
    pub waits: Name,
    /// When it ended; 0: it is under way.
    pub ended_at: Timestamp,
    /// Somebody ended it.
    pub stopped: bool,
    /// The reasons for the jobs counted in `left`.
    pub skipped: Vec<Skipped>,
}

impl RedriveRow {
    /// Jobs that may be revived now, in replicated time; `most` if nothing bounds them.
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
