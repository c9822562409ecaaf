//! Batch commands and their replies.

use serde::{Deserialize, Serialize};

use super::row::{BatchCounts, Occasion};
use crate::jobs::job::JobSpec;
use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Millis, Name, TenantId};

/// What is done with a batch. Jobs come in by the commands that enqueue them ([`JobSpec::put_in_batch`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchCommand {
    /// Makes an empty one. By the API. A known id is a success if the rest is the same, and refused ([`crate::Refusal::BatchConflict`]) if not.
    Open(NewBatch),
    /// Nothing more comes in from outside. By the API. A success also when it is sealed.
    Seal {
        /// Owner.
        tenant: Name,
        /// The batch.
        id: JobId,
    },
    /// Closes it and those within it, and cancels the first of their jobs; ticks cancel the rest. By the API. Answered with
    /// [`crate::Reply::Left`]: the jobs that had not ended. One that has ended stays as it is.
    Cancel {
        /// Owner.
        tenant: Name,
        /// The batch.
        id: JobId,
        /// After so long running ones lose their leases. `None`: as their kind or queue says, else never.
        grace: Option<Millis>,
    },
}

/// A batch as its caller describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewBatch {
    /// Owner, as the caller's credential has it.
    pub tenant: Name,
    /// Identity.
    pub id: JobId,
    /// What people call it.
    pub name: Name,
    /// The open batch that it lies within.
    pub parent: Option<JobId>,
    /// When it calls back, in ascending order.
    pub occasions: Vec<Occasion>,
    /// The job for each of those. Their ids do not count.
    pub callbacks: Vec<JobSpec>,
}

impl BatchCommand {
    /// The jobs that it describes.
    pub(crate) fn jobs(&self) -> &[JobSpec] {
        match self {
            Self::Open(batch) => &batch.callbacks,
            Self::Seal { .. } | Self::Cancel { .. } => &[],
        }
    }
}

impl From<BatchCommand> for Command {
    fn from(command: BatchCommand) -> Self {
        Self::Batch(Box::new(command))
    }
}

/// Something became of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchChanged {
    /// Owner.
    pub tenant: TenantId,
    /// The batch.
    pub batch: JobId,
    /// What.
    pub change: BatchChange,
}

/// What becomes of batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchChange {
    /// It is there.
    Opened {
        /// The one that it lies within.
        parent: Option<JobId>,
        /// When it is to call back.
        occasions: Vec<Occasion>,
    },
    /// Nothing more comes in from outside.
    Sealed,
    /// It was cancelled, or one around it; that seals it too.
    Cancelled,
    /// It is sealed, and all within it has ended.
    Ended(BatchCounts),
    /// It had ended, and a job of it was revived.
    Resumed,
    /// It enqueued this job, as the event before this one tells.
    CalledBack(Occasion, JobId),
}
