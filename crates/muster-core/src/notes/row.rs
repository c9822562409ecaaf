//! The stored form of notes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::Progress;
use crate::protocol::ids::{JobId, LogIndex, Timestamp};

/// What the last attempt of a live job said of itself, but for its checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaidRow {
    /// The job.
    pub job: JobId,
    /// Log index of the last change.
    pub changed_index: LogIndex,
    /// When its node sent it on, by which what comes late is known.
    pub said_at: Timestamp,
    /// How far it is.
    pub progress: Progress,
    /// When it was that far, in replicated time.
    pub progress_at: Timestamp,
    /// What was done when the attempt began to count, and when that was: how fast it goes follows from here.
    pub first_done: u64,
    /// See there.
    pub first_at: Timestamp,
}

impl SaidRow {
    pub(super) fn bytes(&self) -> u64 {
        (self.progress.unit.len() + self.progress.message.len()) as u64
    }

    /// Progress never goes back.
    pub(super) fn is_sound(&self) -> bool {
        self.progress.done >= self.first_done && self.progress_at >= self.first_at
    }
}

/// What an attempt left for the next one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCheckpointRow {
    /// The job.
    pub job: JobId,
    /// When its node sent it on, by which what comes late is known; 0: an earlier attempt left it.
    pub said_at: Timestamp,
    /// At most 64 KiB; empty: nothing.
    pub data: Bytes,
}
