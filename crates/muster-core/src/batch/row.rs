//! The stored form of batches.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobSpec, JobState};
use crate::protocol::ids::{JobId, LeaseId, Millis, Name, TenantId, Timestamp};
use crate::protocol::query::Acceptance;

/// A batch's completion rate is measured over a window of one to two times this duration.
const PACE_STEP: Millis = 30_000;
/// The longest estimate of a batch's remaining time. An estimate of more than a year is discarded, because it means
/// that the batch has stalled.
const ESTIMATE_MAX: Millis = 365 * 24 * 3_600_000;

/// A job's membership of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchJob {
    /// The batch that the job was added to. If batches are nested, this is the innermost one.
    pub batch: JobId,
    /// The batches in which the job's batch is nested, innermost first. They are set when the job is accepted, so that
    /// a search of finished jobs can find it by any of them.
    pub within: Vec<JobId>,
    /// Who is adding the job to the batch, which determines whether a sealed batch accepts it. It is reset when the job
    /// is accepted.
    pub entrance: Entrance,
}

impl BatchJob {
    /// Returns all batches that count the job, innermost first.
    pub fn batches(&self) -> impl Iterator<Item = JobId> {
        std::iter::once(self.batch).chain(self.within.iter().copied())
    }
}

/// The way in which a job joins a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entrance {
    /// The job is added to the batch by any caller, which is allowed until the batch is sealed.
    #[default]
    Outside,
    /// The job is added by the handler of a running job in the same batch, which is allowed while that job holds this
    /// lease.
    Attempt(LeaseId),
    /// The job is added as the child of a batch job that succeeded, or as the callback of a nested batch. Only the
    /// state machine sets this.
    Inside,
    /// The job is the redrive of a batch job that finished in this state, and replaces that job in the batch's counts.
    Revives(JobState),
}

/// The condition on which a batch enqueues a callback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Occasion {
    /// One of the batch's jobs became dead or expired, for the first time in the batch.
    Failure,
    /// The batch finished for the first time, with any outcome.
    Complete,
    /// The batch finished without being cancelled, and all of its jobs succeeded.
    Success,
}

impl Occasion {
    /// Returns the callback's name in the Protobuf API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failure => "on_failure",
            Self::Complete => "on_complete",
            Self::Success => "on_success",
        }
    }
}

/// A job that a batch enqueues once, when a job in the batch fails or when the batch finishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Callback {
    /// The condition that triggers the callback.
    pub on: Occasion,
    /// The job's template, without an id. The payload is dropped once the job has been created.
    pub job: Arc<JobSpec>,
    /// The id of the job, once it has been created.
    pub made: Option<JobId>,
}

/// The job counts of a batch, including its inner batches. A redrive replaces the original job in the counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchCounts {
    /// Jobs that have not finished.
    pub pending: u64,
    /// Jobs that succeeded.
    pub succeeded: u64,
    /// Dead jobs.
    pub dead: u64,
    /// Cancelled jobs.
    pub cancelled: u64,
    /// Expired jobs.
    pub expired: u64,
    /// The number of times that a job of the batch was redriven.
    pub retried: u64,
}

impl BatchCounts {
    /// Returns the total number of jobs.
    pub fn jobs(&self) -> u64 {
        self.pending + self.succeeded + self.cancelled + self.failed()
    }

    /// Returns the number of dead or expired jobs.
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

    /// Returns the number of times that a job of the batch has finished, including jobs that were later redriven, so it
    /// never decreases.
    fn completions(&self) -> u64 {
        self.jobs() - self.pending + self.retried
    }
}

/// The progress of a batch cancellation through the tenant's list of live jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sweep {
    /// The position in the tenant's live jobs, in order of acceptance, at which the search for the cancelled batch's
    /// jobs continues.
    pub from: Acceptance,
    /// The time that the cancelled batch's running jobs have to stop before they lose their leases. `None` uses the
    /// grace period of each job's kind or queue.
    pub grace: Option<Millis>,
}

/// The stored state of a batch: a set of jobs that is tracked as a whole, with counters and callbacks. It does not list
/// its jobs; each job refers to its batch instead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchRow {
    /// The tenant that owns the batch.
    pub tenant: TenantId,
    /// The batch's id, which is unique within its tenant.
    pub id: JobId,
    /// The batch's display name. It can be empty and does not need to be unique.
    pub name: Name,
    /// The batches in which this batch is nested, innermost first.
    pub within: Vec<JobId>,
    /// The jobs that the batch enqueues on its first failure, on completion or on success, in that order.
    pub callbacks: Vec<Callback>,
    /// A hash of the batch's definition, which distinguishes a retry of the call that opened it from a different batch
    /// with the same id.
    pub fingerprint: u64,
    /// The numbers of the batch's jobs that are pending and that finished in each state, including those of nested
    /// batches.
    pub counts: BatchCounts,
    /// The number of unfinished batches directly inside this one.
    pub pending_batches: u32,
    /// Whether the batch is sealed, so that only its own jobs can add jobs to it.
    pub sealed: bool,
    /// Whether the batch was cancelled. If so, it accepts no jobs and cannot succeed.
    pub cancelled: bool,
    /// Whether any job has ever become dead or expired, even if it has since been redriven.
    pub has_failed: bool,
    /// The progress of cancelling the batch's jobs, which can take several log entries. `None` if no cancellation is in
    /// progress.
    pub sweep: Option<Sweep>,
    /// When the batch was opened.
    pub created_at: Timestamp,
    /// When the most recent job was added.
    pub added_at: Timestamp,
    /// When the batch last finished; 0 while it is in progress.
    pub ended_at: Timestamp,
    /// Two samples of a time and the number of completions by that time, older first. They are used to estimate the
    /// completion rate.
    pub pace: [(Timestamp, u64); 2],
    /// Whether an inner batch was cancelled. If so, this batch cannot succeed, because work was abandoned even if no
    /// job was cancelled.
    pub inner_cancelled: bool,
}

impl BatchRow {
    /// Returns the batch that directly encloses this one.
    pub fn parent(&self) -> Option<JobId> {
        self.within.first().copied()
    }

    /// Returns whether the batch has finished without a cancellation and all of its jobs succeeded.
    pub fn has_succeeded(&self) -> bool {
        self.ended_at != 0 && !self.cancelled && !self.inner_cancelled && self.counts.succeeded == self.counts.jobs()
    }

    /// Estimates when the current jobs will have finished, based on the recent completion rate.
    pub fn expected_end(&self, now: Timestamp) -> Option<Timestamp> {
        let (since, before) = self.pace[0];
        let time = u128::from(now.saturating_sub(since)) * u128::from(self.counts.pending);
        let left = time.checked_div(u128::from(self.counts.completions().saturating_sub(before)))?;
        let left = u64::try_from(left).ok().filter(|left| *left <= ESTIMATE_MAX)?;
        (self.counts.pending > 0).then(|| now.saturating_add(left))
    }

    /// Counts a job that joins the batch.
    pub(super) fn count_in(&mut self, entrance: Entrance, now: Timestamp) {
        if self.counts.pending == 0 && now >= self.pace[1].0.saturating_add(PACE_STEP) {
            // A period without pending jobs must not lower the completion rate.
            self.pace = [(now, self.counts.completions()); 2];
        }
        if let Entrance::Revives(state) = entrance {
            *self.counts.of(state) -= 1;
            self.counts.retried += 1;
        }
        self.counts.pending += 1;
        self.added_at = now;
    }

    /// Counts a job that has finished.
    pub(super) fn count_out(&mut self, state: JobState, now: Timestamp) {
        self.counts.pending -= 1;
        *self.counts.of(state) += 1;
        self.has_failed |= self.counts.failed() > 0;
        if now >= self.pace[1].0.saturating_add(PACE_STEP) {
            self.pace = [self.pace[1], (now, self.counts.completions())];
        }
    }

    /// Returns whether the batch is sealed, has nothing pending, and is not yet marked as finished.
    pub(super) fn is_ready_to_finish(&self) -> bool {
        self.ended_at == 0 && self.sealed && self.counts.pending == 0 && self.pending_batches == 0
    }

    /// Returns the index of the first callback job whose condition is met and that has not been enqueued yet.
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
    /// Returns the job's batch membership, if any.
    pub fn batch(&self) -> Option<&BatchJob> {
        self.extras.as_ref()?.batch.as_deref()
    }

    /// Requests that the job be added to a batch when it is accepted.
    pub fn put_in_batch(&mut self, batch: JobId, entrance: Entrance) {
        self.extras.get_or_insert_default().batch = Some(Box::new(BatchJob {
            batch,
            within: Vec::new(),
            entrance,
        }));
    }
}
