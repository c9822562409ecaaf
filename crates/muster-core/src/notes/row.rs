//! The stored form of the progress and job checkpoints that running attempts report.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::Progress;
use crate::jobs::job::JobSpec;
use crate::protocol::ids::{JobId, LogIndex, Timestamp};
use crate::step::{Continuation, StepId};

/// The memory of a signal's id in a stored success, excluding its name, in bytes.
const SIGNAL_ID_MEMORY: usize = 48;

/// The progress that the latest attempt of a live job has reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaidRow {
    /// The job whose attempt reported the progress.
    pub job: JobId,
    /// The Raft log index of the entry that last changed this row.
    pub changed_index: LogIndex,
    /// When the proposing node sent this progress report, or 0 if an earlier attempt made it. Used to ignore reports that
    /// arrive out of order.
    pub said_at: Timestamp,
    /// The progress that the attempt reported most recently.
    pub progress: Progress,
    /// When the latest progress was recorded, in replicated time.
    pub progress_at: Timestamp,
    /// The number of units of work that were done at `first_at`. It is the baseline for the rate of progress.
    pub first_done: u64,
    /// The time from which the rate of progress is measured.
    pub first_at: Timestamp,
}

impl SaidRow {
    pub(super) fn bytes(&self) -> u64 {
        (self.progress.unit.len() + self.progress.message.len()) as u64
    }

    /// Returns whether progress has not moved backwards from its baseline.
    pub(super) fn is_sound(&self) -> bool {
        self.progress.done >= self.first_done && self.progress_at >= self.first_at
    }
}

/// The state that an attempt of a job saved so that the next attempt can resume from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCheckpointRow {
    /// The job whose attempt saved the checkpoint.
    pub job: JobId,
    /// When the proposing node sent this checkpoint, or 0 if an earlier attempt saved it. Used to order checkpoints
    /// that have no `sequence`.
    pub said_at: Timestamp,
    /// The checkpoint data, at most 64 KiB. Empty means that there is no checkpoint.
    pub data: Bytes,
    /// The success that the job's last attempt reported, if there was no memory for its children.
    pub success: Option<Box<Success>>,
    /// The number of the note that carried this checkpoint, or 0 if it had none or an earlier attempt sent it.
    pub sequence: u64,
}

impl JobCheckpointRow {
    pub(super) fn bytes(&self) -> u64 {
        self.data.len() as u64 + self.success.as_deref().map_or(0, Success::memory)
    }
}

/// The report of a handler that has finished its work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Success {
    /// The job's result.
    pub result: Bytes,
    /// The jobs to enqueue when the job finishes or continues.
    pub children: Vec<JobSpec>,
    /// The signals that the handler has received. If `None`, it has received every signal that it waited for.
    pub read_signals: Option<Vec<StepId>>,
    /// If set, the job continues with this input instead of finishing.
    pub continuation: Option<Box<Continuation>>,
}

impl Success {
    /// Creates a success that finishes its job, from a worker that did not list the signals that it has read.
    pub fn new(result: Bytes, children: Vec<JobSpec>) -> Self {
        Self {
            result,
            children,
            ..Self::default()
        }
    }

    fn memory(&self) -> u64 {
        let read = self.read_signals.iter().flatten();
        let read: usize = read.map(|signal| SIGNAL_ID_MEMORY + signal.name.len()).sum();
        let next = self.continuation.as_ref().map_or(0, |next| next.bytes());
        (self.result.len() + read + next) as u64 + self.children.iter().map(JobSpec::memory).sum::<u64>()
    }
}
