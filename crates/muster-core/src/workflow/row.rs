//! The stored form of workflows.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobError, JobSpec, JobState};
use crate::protocol::ids::{JobId, Millis, Name, TenantId, Timestamp};

/// The outcome that a workflow job requires of a job that it depends on (its parent). If the parent finishes
/// differently, the job is cancelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Need {
    /// The job runs only if this dependency succeeds.
    #[default]
    Succeeded = 0,
    /// The job runs once this dependency has finished, in any state.
    Ended = 1,
    /// The job runs only if this dependency becomes dead or expires. Cancellation does not count as a failure.
    Failed = 2,
    /// The dependency may finish in any state. Once all dependencies have finished, the job runs only if one of them
    /// became dead or expired.
    AnyFailed = 3,
    /// The job runs once this dependency has finished, in any state, and cancelling the workflow does not cancel the
    /// job.
    Finally = 4,
}

impl Need {
    /// Returns whether a dependency that finished in `state` satisfies this requirement.
    pub fn is_met_by(self, state: JobState) -> bool {
        match self {
            Self::Succeeded => state == JobState::Succeeded,
            Self::Ended | Self::AnyFailed | Self::Finally => state.is_terminal(),
            Self::Failed => matches!(state, JobState::Dead | JobState::Expired),
        }
    }
}

/// A dependency of a workflow job: another job of the workflow, and the outcome that is required of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Parent {
    /// The dependency's position in the workflow, which is lower than that of the job that depends on it.
    pub position: u32,
    /// The outcome that the dependent job requires of this dependency.
    pub need: Need,
}

/// A job's position and dependencies in its workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowJob {
    /// The id of the workflow that the job belongs to.
    pub workflow: JobId,
    /// The job's zero-based position in the workflow. A job comes after all of its dependencies.
    pub position: u32,
    /// The job's name within the workflow.
    pub name: Name,
    /// The jobs of the workflow that this job depends on, sorted by position.
    pub parents: Vec<Parent>,
}

impl WorkflowJob {
    /// Returns [`Need::AnyFailed`] or [`Need::Finally`] if the job is a failure handler or a final step, which depends
    /// on the outcome of the workflow as a whole. All its dependencies then have that requirement.
    pub fn condition(&self) -> Option<Need> {
        let need = self.parents.first()?.need;
        matches!(need, Need::AnyFailed | Need::Finally).then_some(need)
    }
}

/// The number of finished jobs of a workflow, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndCounts {
    /// Jobs that succeeded.
    pub succeeded: u32,
    /// The number of jobs that failed permanently and became dead.
    pub dead: u32,
    /// The number of jobs that were cancelled, other than those skipped because of a dependency's outcome.
    pub cancelled: u32,
    /// Jobs that expired.
    pub expired: u32,
    /// The number of jobs that were cancelled because a dependency did not finish with the required outcome.
    pub skipped: u32,
}

impl EndCounts {
    /// Counts a finished job of the workflow. `skipped` is true if a dependency's outcome caused the job to be
    /// cancelled.
    pub fn add(&mut self, state: JobState, skipped: bool) {
        let count = match state {
            _ if skipped => &mut self.skipped,
            JobState::Succeeded => &mut self.succeeded,
            JobState::Dead => &mut self.dead,
            JobState::Expired => &mut self.expired,
            _ => &mut self.cancelled,
        };
        *count = count.saturating_add(1);
    }

    /// Returns the total number of finished jobs.
    pub fn total(&self) -> u32 {
        self.succeeded + self.dead + self.cancelled + self.expired + self.skipped
    }
}

/// The stored form of a workflow. The dependency graph is stored in the workflow's jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowRow {
    /// The tenant that owns the workflow.
    pub tenant: TenantId,
    /// The workflow's id.
    pub id: JobId,
    /// The display name, which may be empty and need not be unique.
    pub name: Name,
    /// The total number of jobs.
    pub jobs: u32,
    /// The number of the workflow's finished jobs, by outcome.
    pub ended: EndCounts,
    /// The hash of the workflow's jobs, which distinguishes a duplicate submission from a different workflow with the
    /// same id.
    pub fingerprint: u64,
    /// When the workflow was accepted.
    pub created_at: Timestamp,
    /// When the last job finished, or 0 while the workflow is running.
    pub ended_at: Timestamp,
    /// The number of times that the workflow has been retried.
    pub retries: u32,
    /// How often workflow retries have rerun each job, indexed by the job's position. Empty before the first retry, and
    /// after retries below `THIRD_RELEASE`.
    pub reruns: Vec<u8>,
    /// How long the workflow can be retried after it finishes: the longest retention of a step that died, expired or
    /// was cancelled. 0 if there is no such step, and [`Millis::MAX`] for forever.
    pub retry_window: Millis,
}

impl WorkflowRow {
    /// Returns whether [`Self::step`] can identify the latest run of each of the workflow's jobs. It cannot after a
    /// retry that did not record `reruns`.
    pub fn tracks_runs(&self) -> bool {
        self.retries == 0 || !self.reruns.is_empty()
    }

    /// Returns the job id of the latest run of the workflow step at `position`.
    pub fn step(&self, position: u32) -> JobId {
        let reruns = self.reruns.get(position as usize).copied().unwrap_or_default();
        (0..reruns).fold(self.id.member(position), |id, _| id.retried())
    }

    /// Returns whether `job` is the first and only run of one of the workflow's steps.
    pub(super) fn has_first_run(&self, job: JobId) -> bool {
        // The first runs have consecutive ids.
        let position = job.0.wrapping_sub(self.id.member(0).0) as u32;
        position < self.jobs && self.tracks_runs() && self.step(position) == job
    }

    /// Returns whether `job` is the latest run of a step that a retry has run again.
    pub(super) fn has_rerun(&self, job: JobId) -> bool {
        (0..)
            .zip(&self.reruns)
            .any(|(position, reruns)| *reruns > 0 && self.step(position) == job)
    }

    pub(super) fn steps(&self) -> Vec<JobId> {
        (0..self.jobs).map(|position| self.step(position)).collect()
    }

    /// Returns the key of the list in which this workflow is retained once it has finished: its tenant, and whether it
    /// can be retried.
    pub(super) fn list(&self) -> super::EndedList {
        (self.tenant, self.retry_window != 0)
    }
}

/// The outcome of a finished workflow job (a parent), as delivered to the jobs that depend on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentEnd {
    /// The finished job's name within the workflow.
    pub name: Name,
    /// The id of the finished workflow job.
    pub job: JobId,
    /// The kind of the finished workflow job.
    pub kind: Name,
    /// The final state of the finished workflow job.
    pub state: JobState,
    /// The result that the handler of the finished workflow job returned.
    pub result: Bytes,
    /// Whether `result` and the message of `error` were omitted because of a size limit. They are still in the history.
    pub left_out: bool,
    /// The error of the finished workflow job, if it did not succeed.
    pub error: Option<JobError>,
}

impl ParentEnd {
    /// Returns the size of the result and the error message.
    pub fn bytes(&self) -> usize {
        self.result.len() + self.error.as_ref().map_or(0, |error| error.message.len())
    }

    /// Fits this outcome into a size budget: subtracts the size of the result and error message from `remaining`, or
    /// omits both if they do not fit.
    pub fn fit(&mut self, remaining: &mut usize) {
        if let Some(left) = remaining.checked_sub(self.bytes()) {
            *remaining = left;
            return;
        }
        (self.result, self.left_out) = (Bytes::new(), true);
        if let Some(error) = &mut self.error {
            error.message = "".into();
        }
    }
}

/// The outcome of a finished workflow job, stored until all jobs that depend on it have finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentRow {
    /// The id of the workflow that the finished job belongs to.
    pub workflow: JobId,
    /// The job's position in the workflow.
    pub position: u32,
    /// The job's outcome.
    pub end: ParentEnd,
}

impl JobSpec {
    /// Returns the job's position and dependencies in its workflow, if it belongs to one.
    pub fn member(&self) -> Option<&WorkflowJob> {
        self.extras.as_ref()?.member.as_deref()
    }
}
