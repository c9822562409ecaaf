//! The stored form of notes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::Progress;
use crate::protocol::ids::{JobId, LogIndex, Timestamp};

/// The progress that the latest attempt of a live job has reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaidRow {
    /// The job.
    pub job: JobId,
    /// The log index of the last change.
    pub changed_index: LogIndex,
    /// When the proposing node sent the note. Used to ignore notes that arrive out of order.
    pub said_at: Timestamp,
    /// The latest progress.
    pub progress: Progress,
    /// When that progress was recorded, in replicated time.
    pub progress_at: Timestamp,
    /// The number of units that were done at `first_at`. It is the baseline for the rate of progress.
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

/// The checkpoint that an attempt saved for the next attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCheckpointRow {
    /// The job.
    pub job: JobId,
    /// When the proposing node sent the note, or 0 if an earlier attempt saved the checkpoint. Used to ignore notes
    /// that arrive out of order.
    pub said_at: Timestamp,
    /// The checkpoint data, at most 64 KiB. Empty means that there is no checkpoint.
    pub data: Bytes,
}
