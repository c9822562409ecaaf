//! The stored form of workflows.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobError, JobSpec, JobState};
use crate::protocol::ids::{JobId, Millis, Name, TenantId, Timestamp};

/// What a job demands of the end of a parent. If that ends otherwise, the job is cancelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Need {
    /// It succeeds.
    #[default]
    Succeeded = 0,
    /// It ends, however it does.
    Ended = 1,
    /// It dies or expires. Cancelled is not failed.
    Failed = 2,
    /// It finishes in any state. Once all dependencies have finished, the job runs only if a step of the workflow died or expired.
    AnyFailed = 3,
    /// It finishes in any state. Cancelling the workflow does not cancel the job.
    Finally = 4,
}

impl Need {
    /// Whether a parent that ended so lets the job go on.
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
    /// Its position in the workflow, below that of the job.
    pub position: u32,
    /// What the job demands of it.
    pub need: Need,
}

/// The place of a job in its workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowJob {
    /// The workflow.
    pub workflow: JobId,
    /// From 0. Parents stand before their children.
    pub position: u32,
    /// What the workflow calls it.
    pub name: Name,
    /// Sorted by position.
    pub parents: Vec<Parent>,
}

impl WorkflowJob {
    /// [`Need::AnyFailed`] or [`Need::Finally`] if the step waits for the workflow as a whole. All its dependencies then have that need.
    pub fn condition(&self) -> Option<Need> {
        let need = self.parents.first()?.need;
        matches!(need, Need::AnyFailed | Need::Finally).then_some(need)
    }
}

/// Jobs of a workflow by how they ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndCounts {
    /// Ended well.
    pub succeeded: u32,
    /// Died.
    pub dead: u32,
    /// Were cancelled by somebody.
    pub cancelled: u32,
    /// Expired.
    pub expired: u32,
    /// Were cancelled since a parent ended otherwise than they demand.
    pub skipped: u32,
}

impl EndCounts {
    /// Counts one more. `skipped`: by the end of a parent.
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

    /// All of them.
    pub fn total(&self) -> u32 {
        self.succeeded + self.dead + self.cancelled + self.expired + self.skipped
    }
}

/// A workflow. Its graph is told by its jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowRow {
    /// Owner.
    pub tenant: TenantId,
    /// Identity.
    pub id: JobId,
    /// What people call it; need not be unique, may be empty.
    pub name: Name,
    /// How many jobs it has.
    pub jobs: u32,
    /// Those that have ended.
    pub ended: EndCounts,
    /// Tells a repeated call from another one.
    pub fingerprint: u64,
    /// When it was accepted.
    pub created_at: Timestamp,
    /// When its last job ended; 0: it goes on.
    pub ended_at: Timestamp,
    /// How often it was retried.
    pub retries: u32,
    /// How often each step was run again, by position. Empty before the first retry, and after retries below `THIRD_RELEASE`.
    pub reruns: Vec<u8>,
    /// How long after its end the workflow can be retried: the longest retention of a step that died, expired or was cancelled. 0 if there
    /// is no such step, [`Millis::MAX`] for forever.
    pub retry_window: Millis,
}

impl WorkflowRow {
    /// Whether [`Self::step`] knows the latest run of each step.
    pub fn tracks_runs(&self) -> bool {
        self.retries == 0 || !self.reruns.is_empty()
    }

    /// The id of the latest run of a step.
    pub fn step(&self, position: u32) -> JobId {
        let reruns = self.reruns.get(position as usize).copied().unwrap_or_default();
        (0..reruns).fold(self.id.member(position), |id, _| id.retried())
    }

    pub(super) fn steps(&self) -> Vec<JobId> {
        (0..self.jobs).map(|position| self.step(position)).collect()
    }

    /// The list of finished workflows that it belongs to.
    pub(super) fn list(&self) -> super::EndedList {
        (self.tenant, self.retry_window != 0)
    }
}

/// How a parent ended, as its children get it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentEnd {
    /// What the workflow calls it.
    pub name: Name,
    /// The job.
    pub job: JobId,
    /// Its kind.
    pub kind: Name,
    /// How it ended.
    pub state: JobState,
    /// What its handler returned.
    pub result: Bytes,
    /// `result`, or the message of `error`, was too much and is left out; the history has it.
    pub left_out: bool,
    /// What went wrong if it did not succeed.
    pub error: Option<JobError>,
}

impl ParentEnd {
    /// Of what its handler said.
    pub fn bytes(&self) -> usize {
        self.result.len() + self.error.as_ref().map_or(0, |error| error.message.len())
    }

    /// Takes its bytes from the room, or leaves them out if they are more.
    pub fn fit(&mut self, room: &mut usize) {
        if let Some(left) = room.checked_sub(self.bytes()) {
            *room = left;
            return;
        }
        (self.result, self.left_out) = (Bytes::new(), true);
        if let Some(error) = &mut self.error {
            error.message = "".into();
        }
    }
}

/// An ended job, kept until the last of its children has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentRow {
    /// The workflow.
    pub workflow: JobId,
    /// Its position there.
    pub position: u32,
    /// How it ended.
    pub end: ParentEnd,
}

impl JobSpec {
    /// Its place in a workflow, if it is of one.
    pub fn member(&self) -> Option<&WorkflowJob> {
        self.extras.as_ref()?.member.as_deref()
    }
}
