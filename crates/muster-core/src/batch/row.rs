//! The stored form of batches.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobSpec, JobState};
use crate::protocol::ids::{JobId, LeaseId, Millis, Name, TenantId, Timestamp};
use crate::protocol::query::Acceptance;

/// The pace of a batch is taken over one to two times this.
const PACE_STEP: Millis = 30_000;
/// An end that is further away than a year is no estimate: the batch stands still.
const ESTIMATE_MAX: Millis = 365 * 24 * 3_600_000;

/// The place of a job in a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchJob {
    /// The innermost batch.
    pub batch: JobId,
    /// Those around it, from the inside. Set when the job is accepted, so that the history finds it by each of them.
    pub within: Vec<JobId>,
    /// How it asks to come in. Taken out when it is accepted.
    pub entrance: Entrance,
}

impl BatchJob {
    /// All batches that count the job, from the inside.
    pub fn batches(&self) -> impl Iterator<Item = JobId> {
        std::iter::once(self.batch).chain(self.within.iter().copied())
    }
}

/// How a job comes into a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entrance {
    /// From anybody, as long as the batch is not sealed.
    #[default]
    Outside,
    /// From its parent, a job of the batch, as long as that holds this lease.
    Attempt(LeaseId),
    /// From the end of a job or batch within it. The core alone says so.
    Inside,
    /// In the place of a job that ended so.
    Revives(JobState),
}

/// When a batch calls back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Occasion {
    /// The first job died or expired.
    Failure,
    /// It ended for the first time, however it did.
    Complete,
    /// It ended without a cancel, and all its jobs have succeeded.
    Success,
}

impl Occasion {
    /// The name of the callback, as in the proto.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failure => "on_failure",
            Self::Complete => "on_complete",
            Self::Success => "on_success",
        }
    }
}

/// A job that a batch enqueues once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Callback {
    /// When.
    pub on: Occasion,
    /// Its description, without an id. The payload is dropped once the job is made.
    pub job: Arc<JobSpec>,
    /// The job that was made of it.
    pub made: Option<JobId>,
}

/// Jobs of a batch and of those within it. One that revives another counts in its place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchCounts {
    /// Have not ended.
    pub pending: u64,
    /// Ended well.
    pub succeeded: u64,
    /// Died.
    pub dead: u64,
    /// Were cancelled.
    pub cancelled: u64,
    /// Expired.
    pub expired: u64,
    /// How often one was revived.
    pub retried: u64,
}

impl BatchCounts {
    /// All of them.
    pub fn jobs(&self) -> u64 {
        self.pending + self.succeeded + self.cancelled + self.failed()
    }

    /// Those that died or expired.
    pub fn failed(&self) -> u64 {
        self.dead + self.expired
    }

    pub(super) fn of(&mut self, state: JobState) -> &mut u64 {
        match state {
            JobState::Succeeded => &mut self.succeeded,
            JobState::Dead => &mut self.dead,
            JobState::Cancelled => &mut self.cancelled,
            JobState::Expired => &mut self.expired,
            _ => &mut self.pending,
        }
    }

    /// Ends so far. It never falls.
    fn ends(&self) -> u64 {
        self.jobs() - self.pending + self.retried
    }
}

/// How far the cancel of a batch has come in its tenant's list of live jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sweep {
    /// Where it goes on.
    pub from: Acceptance,
    /// What running jobs get.
    pub grace: Option<Millis>,
}

/// A batch. Which jobs it has, they tell themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchRow {
    /// Owner.
    pub tenant: TenantId,
    /// Identity within its tenant.
    pub id: JobId,
    /// What people call it; need not be unique, may be empty.
    pub name: Name,
    /// The batches around it, from the inside.
    pub within: Vec<JobId>,
    /// In the order of their occasions.
    pub callbacks: Vec<Callback>,
    /// Tells a repeated call from another one.
    pub fingerprint: u64,
    /// Its jobs.
    pub counts: BatchCounts,
    /// Batches directly within it that have not ended.
    pub pending_batches: u32,
    /// Nothing comes in from outside any more.
    pub sealed: bool,
    /// Nothing comes in at all, and it does not succeed.
    pub cancelled: bool,
    /// A job of it died or expired, whatever became of that since.
    pub has_failed: bool,
    /// Its cancel has not reached all jobs yet.
    pub sweep: Option<Sweep>,
    /// When it was opened.
    pub created_at: Timestamp,
    /// When the last job came in.
    pub added_at: Timestamp,
    /// When it ended last; 0: it goes on.
    pub ended_at: Timestamp,
    /// Two past times, the older one first, with how many jobs had ended by then.
    pub pace: [(Timestamp, u64); 2],
    /// A batch within it was cancelled, so it does not succeed: work was dropped, even if none of its jobs was.
    pub inner_cancelled: bool,
}

impl BatchRow {
    /// The batch that it lies directly within.
    pub fn parent(&self) -> Option<JobId> {
        self.within.first().copied()
    }

    /// It has ended, and nothing of it went wrong.
    pub fn has_succeeded(&self) -> bool {
        self.ended_at != 0 && !self.cancelled && !self.inner_cancelled && self.counts.succeeded == self.counts.jobs()
    }

    /// When the jobs that it has may have ended, if they go on as they did lately.
    pub fn expected_end(&self, now: Timestamp) -> Option<Timestamp> {
        let (since, before) = self.pace[0];
        let time = u128::from(now.saturating_sub(since)) * u128::from(self.counts.pending);
        let left = time.checked_div(u128::from(self.counts.ends().saturating_sub(before)))?;
        let left = u64::try_from(left).ok().filter(|left| *left <= ESTIMATE_MAX)?;
        (self.counts.pending > 0).then(|| now.saturating_add(left))
    }

    /// A job comes in.
    pub(super) fn count_in(&mut self, entrance: Entrance, now: Timestamp) {
        if self.counts.pending == 0 && now >= self.pace[1].0.saturating_add(PACE_STEP) {
            // A time without jobs says nothing of their pace.
            self.pace = [(now, self.counts.ends()); 2];
        }
        if let Entrance::Revives(state) = entrance {
            *self.counts.of(state) -= 1;
            self.counts.retried += 1;
        }
        self.counts.pending += 1;
        self.added_at = now;
    }

    /// A job has ended.
    pub(super) fn count_out(&mut self, state: JobState, now: Timestamp) {
        self.counts.pending -= 1;
        *self.counts.of(state) += 1;
        self.has_failed |= self.counts.failed() > 0;
        if now >= self.pace[1].0.saturating_add(PACE_STEP) {
            self.pace = [self.pace[1], (now, self.counts.ends())];
        }
    }

    /// Nothing is left that it waits for.
    pub(super) fn is_to_end(&self) -> bool {
        self.ended_at == 0 && self.sealed && self.counts.pending == 0 && self.pending_batches == 0
    }

    /// The place of the first callback whose job is to be made.
    pub(super) fn due_callback(&self) -> Option<usize> {
        self.callbacks.iter().position(|callback| {
            callback.made.is_none()
                && match callback.on {
                    Occasion::Failure => self.has_failed,
                    Occasion::Complete => self.ended_at != 0,
                    Occasion::Success => self.has_succeeded(),
                }
        })
    }
}

impl JobSpec {
    /// Its place in a batch, if it is of one.
    pub fn batch(&self) -> Option<&BatchJob> {
        self.extras.as_ref()?.batch.as_deref()
    }

    /// Has it ask for a place in a batch.
    pub fn put_in_batch(&mut self, batch: JobId, entrance: Entrance) {
        self.extras.get_or_insert_default().batch = Some(Box::new(BatchJob {
            batch,
            within: Vec::new(),
            entrance,
        }));
    }
}
