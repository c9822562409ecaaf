//! The replicated state of dead-job groups and bulk redrives. The dead jobs themselves are stored in the history.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{GroupId, Redrive};
use crate::jobs::job::Payload;
use crate::protocol::ids::{JobId, LogIndex, Name, TenantId, Timestamp};
use crate::tenants::gcra;

/// The dead-job groups (sets of jobs that failed with the same error) in which a tenant had dead jobs during one day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadGroupsRow {
    /// The tenant that owns the dead jobs.
    pub tenant: TenantId,
    /// The last day on which a group was added to `groups`, as a day number on the cluster's replicated clock.
    pub day: u64,
    /// The ids of the groups in which jobs died on `day`, in ascending order.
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

/// Jobs that a bulk redrive skipped, or warned about, for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReasonCount {
    /// The reason, such as `UNIQUE_CONFLICT`.
    pub reason: Name,
    /// The number of jobs.
    pub jobs: u64,
    /// The first of these jobs.
    pub job: JobId,
    /// The message for that job.
    pub message: Name,
}

impl ReasonCount {
    /// Adds this count to `list`, which has one entry per reason.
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
    /// The tenant that owns the redrive, or [`crate::ALL_TENANTS`] for a redrive by tenant pattern.
    pub tenant: TenantId,
    /// When the redrive was started.
    pub begun_at: Timestamp,
    /// The redrive's cursor: the last job that it visited in the history. Jobs without an ordering key are visited
    /// first, newest first. The others follow in their original order; for them `ended_index` is 0 and `sequence` is
    /// [`crate::JobRow::first_sequence`]. A replay treats jobs with a unique key like those with an ordering key.
    pub seen: Seen,
    /// The number of jobs that have been redriven.
    pub revived: u64,
    /// The number of jobs that could not be redriven.
    pub left: u64,
    /// The state of the redrive's rate limiter: its theoretical arrival time (see `gcra`), or 0 if no tokens have been
    /// taken.
    pub arrival: u128,
    /// The reason why the redrive is waiting, or empty if it is making progress.
    pub waits: Name,
    /// When the redrive finished, or 0 while it is in progress.
    pub ended_at: Timestamp,
    /// Whether the redrive was stopped before it completed.
    pub stopped: bool,
    /// The jobs that could not be redriven (counted in `left`), grouped by error reason.
    pub skipped: Vec<ReasonCount>,
    /// The unfinished tenants of a redrive by tenant pattern, each with its cursor. The first one is processed next.
    pub remaining: Vec<(TenantId, Seen)>,
    /// The jobs whose redrive could not restore everything, grouped by reason.
    pub warnings: Vec<ReasonCount>,
}

impl RedriveRow {
    /// Returns the tenant whose jobs are processed next, and the cursor in its history.
    pub fn position(&self) -> (TenantId, Seen) {
        self.remaining.first().copied().unwrap_or((self.tenant, self.seen))
    }

    /// Moves the cursor of the current tenant, and finishes the redrive if no tenant remains.
    ///
    /// Tenants take turns, so that neither a large nor a blocked one delays the others. A tenant keeps its turn while
    /// its ordered jobs make progress, because the leader has to sort them again for each turn.
    pub(super) fn move_cursor(&mut self, to: Option<Seen>, now: Timestamp) {
        match (self.remaining.first_mut(), to) {
            (None, Some(seen)) => self.seen = seen,
            (Some((_, cursor)), Some(seen)) => {
                *cursor = seen;
                if seen.ended_index != 0 || !self.waits.is_empty() {
                    self.remaining.rotate_left(1);
                }
            }
            (_, None) => self.finish_tenant(self.position().0, now),
        }
    }

    pub(super) fn finish_tenant(&mut self, tenant: TenantId, now: Timestamp) {
        self.remaining.retain(|(other, _)| *other != tenant);
        if self.remaining.is_empty() && self.ended_at == 0 {
            self.ended_at = now.max(1);
        }
    }

    /// Returns how many jobs the redrive's rate limit and total job limit allow it to redrive at the replicated time
    /// `now`, up to `most`.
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
