//! The stored form of workflows.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobError, JobSpec, JobState};
use crate::protocol::ids::{JobId, Millis, Name, TenantId, Timestamp};

/// The outcome that a job requires of a parent. If the parent finishes differently, the job is cancelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Need {
    /// The parent must succeed.
    #[default]
    Succeeded = 0,
    /// The parent may finish in any state.
    Ended = 1,
    /// The parent must die or expire. Cancellation does not count as a failure.
    Failed = 2,
    /// The parent may finish in any state. Once all dependencies have finished, the job runs only if a step of the
    /// workflow died or expired.
    AnyFailed = 3,
    /// The parent may finish in any state. Cancelling the workflow does not cancel the job.
    Finally = 4,
}

impl Need {
    /// Returns whether a parent that finished in `state` satisfies this requirement.
    pub fn is_met_by(self, state: JobState) -> bool {
        match self {
            Self::Succeeded => state == JobState::Succeeded,
            Self::Ended | Self::AnyFailed | Self::Finally => state.is_terminal(),
            Self::Failed => matches!(state, JobState::Dead | JobState::Expired),
        }
    }
}

/// A parent of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Parent {
    /// The parent's position in the workflow, which is lower than the job's.
    pub position: u32,
    /// The outcome that the job requires of the parent.
    pub need: Need,
}

/// A job's position and dependencies in its workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowJob {
    /// The workflow.
    pub workflow: JobId,
    /// The job's zero-based position. Parents come before their children.
    pub position: u32,
    /// The job's name within the workflow.
    pub name: Name,
    /// The job's parents, sorted by position.
    pub parents: Vec<Parent>,
}

impl WorkflowJob {
    /// Returns [`Need::AnyFailed`] or [`Need::Finally`] if the step waits for the workflow as a whole. All its
    /// dependencies then have that need.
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
    /// Jobs that died.
    pub dead: u32,
    /// Jobs that were cancelled, other than skipped jobs.
    pub cancelled: u32,
    /// Jobs that expired.
    pub expired: u32,
    /// Jobs that were cancelled because a parent did not finish with the required outcome.
    pub skipped: u32,
}

impl EndCounts {
    /// Counts a finished job. `skipped` is true if a parent's outcome caused the job to be cancelled.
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
    /// The counts of finished jobs.
    pub ended: EndCounts,
    /// The hash of the workflow's jobs, which distinguishes a retry from a different workflow with the same id.
    pub fingerprint: u64,
    /// When the workflow was accepted.
    pub created_at: Timestamp,
    /// When the last job finished, or 0 while the workflow is running.
    pub ended_at: Timestamp,
    /// The number of times that the workflow has been retried.
    pub retries: u32,
    /// How often each step was run again, by position. Empty before the first retry, and after retries below `THIRD_RELEASE`.
    pub reruns: Vec<u8>,
    /// How long the workflow can be retried after it finishes: the longest retention of a step that died, expired or
    /// was cancelled. 0 if there is no such step, and [`Millis::MAX`] for forever.
    pub retry_window: Millis,
}

impl WorkflowRow {
    /// Returns whether [`Self::step`] can identify the latest run of each step.
    pub fn tracks_runs(&self) -> bool {
        self.retries == 0 || !self.reruns.is_empty()
    }

    /// Returns the id of the latest run of a step.
    pub fn step(&self, position: u32) -> JobId {
        let reruns = self.reruns.get(position as usize).copied().unwrap_or_default();
        (0..reruns).fold(self.id.member(position), |id, _| id.retried())
    }

    pub(super) fn steps(&self) -> Vec<JobId> {
        (0..self.jobs).map(|position| self.step(position)).collect()
    }

    /// Returns the list of finished workflows to which this workflow belongs.
    pub(super) fn list(&self) -> super::EndedList {
        (self.tenant, self.retry_window != 0)
    }
}

/// The outcome of a parent, as delivered to its children.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentEnd {
    /// The parent's name within the workflow.
    pub name: Name,
    /// The parent's job id.
    pub job: JobId,
    /// The parent's kind.
    pub kind: Name,
    /// The parent's final state.
    pub state: JobState,
    /// The result that the parent's handler returned.
    pub result: Bytes,
    /// Whether `result` and the message of `error` were omitted because of a size limit. They are still in the history.
    pub left_out: bool,
    /// The parent's error, if it did not succeed.
    pub error: Option<JobError>,
}

impl ParentEnd {
    /// Returns the size of the result and the error message.
    pub fn bytes(&self) -> usize {
        self.result.len() + self.error.as_ref().map_or(0, |error| error.message.len())
    }

    /// Subtracts the size of the result and error message from `remaining`, or omits both if they do not fit.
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

/// The outcome of a finished job, stored until all its children have finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentRow {
    /// The workflow.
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
