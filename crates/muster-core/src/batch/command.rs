//! Batch commands and their replies.

use serde::{Deserialize, Serialize};

use super::row::{BatchCounts, Occasion};
use crate::jobs::job::JobSpec;
use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Millis, Name, TenantId};

/// A command for a batch. Jobs are added by the commands that enqueue them (see [`JobSpec::put_in_batch`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchCommand {
    /// Creates an empty batch. Proposed by the API. If the id already exists, the command succeeds if the batch is
    /// identical, and is otherwise rejected with [`crate::Refusal::BatchConflict`].
    Open(NewBatch),
    /// Seals a batch, so that only its own jobs can add jobs to it. Proposed by the API. Succeeds even if the batch is
    /// already sealed.
    Seal {
        /// The name of the tenant that owns the batch.
        tenant: Name,
        /// The id of the batch to seal.
        id: JobId,
    },
    /// Closes a batch and the batches nested in it, and cancels their oldest jobs; later `Tick` commands cancel the
    /// rest. A finished batch is not changed. Proposed by the API. The reply is [`crate::Reply::Left`], with the number
    /// of jobs that had not finished.
    Cancel {
        /// The name of the tenant that owns the batch.
        tenant: Name,
        /// The id of the batch to cancel.
        id: JobId,
        /// The grace period after which running jobs lose their leases. `None` uses the grace period of each job's kind
        /// or queue, if there is one.
        grace: Option<Millis>,
    },
}

/// A new batch of jobs, with its callbacks, as specified by the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewBatch {
    /// The tenant that owns the batch, according to the caller's credential.
    pub tenant: Name,
    /// The batch's id.
    pub id: JobId,
    /// The batch's display name.
    pub name: Name,
    /// The batch in which this batch is nested, if any. It must not be sealed or cancelled.
    pub parent: Option<JobId>,
    /// The conditions (failure, completion or success) on which the batch enqueues a callback job, in ascending order.
    pub occasions: Vec<Occasion>,
    /// The callback job for each condition in `occasions`, in the same order. The jobs' ids are ignored.
    pub callbacks: Vec<JobSpec>,
}

impl BatchCommand {
    /// Returns the callback jobs in the command.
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

/// The event that a batch has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchChanged {
    /// The tenant that owns the batch.
    pub tenant: TenantId,
    /// The id of the batch that changed.
    pub batch: JobId,
    /// How the batch changed.
    pub change: BatchChange,
}

/// A change to a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchChange {
    /// The batch was opened.
    Opened {
        /// The batch in which the new batch is nested, if any.
        parent: Option<JobId>,
        /// The conditions (failure, completion or success) on which the batch enqueues a callback job.
        occasions: Vec<Occasion>,
    },
    /// The batch was sealed, so that only its own jobs can add jobs to it.
    Sealed,
    /// The batch or an enclosing batch was cancelled, which also seals it.
    Cancelled,
    /// The batch finished, because it is sealed and all of its jobs and inner batches have finished.
    Ended(BatchCounts),
    /// The batch had finished, and resumed because one of its jobs was redriven.
    Resumed,
    /// The batch enqueued the callback job with this id, for this condition. The preceding event describes the job.
    CalledBack(Occasion, JobId),
}
