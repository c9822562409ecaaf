//! The status updates (notes) that a running attempt can send: heartbeats, progress, job checkpoints and log lines.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::log::NewLines;
use crate::protocol::ids::{JobId, LeaseId, Name, Timestamp};

/// A status update from a running attempt. A note without a checkpoint, progress or log lines is a plain heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The running job that the update is about.
    pub job: JobId,
    /// The attempt's lease. If the lease is no longer valid, the update has no effect.
    pub lease: LeaseId,
    /// The job checkpoint for the next attempt, at most 64 KiB. `None` keeps the previous checkpoint.
    pub checkpoint: Option<Bytes>,
    /// The attempt's progress. `None` keeps the previous value.
    pub progress: Option<Progress>,
    /// New log lines, if any.
    pub lines: Option<Box<NewLines>>,
    /// The number that the worker gave this note, or 0 if it gave none. A resent note repeats its number.
    pub sequence: u64,
    /// The number of the note that carried `checkpoint`. It is lower than `sequence` if a later note was merged in.
    pub checkpoint_sequence: u64,
}

/// The progress of an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The number of completed units of work. It never decreases within an attempt: a lower value is ignored as stale.
    pub done: u64,
    /// The total number of units of work, or 0 if it is unknown.
    pub total: u64,
    /// The name of the unit in which progress is counted, such as `rows`. At most 32 bytes.
    pub unit: Name,
    /// A one-line status message for users. At most 256 bytes.
    pub message: Name,
}

/// The reply to a heartbeat or other status update from a running attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoteReply {
    /// The attempt's lease is valid, and the update was accepted.
    Taken {
        /// Whether cancellation of the job was requested, in which case the attempt should stop.
        cancel_asked: bool,
        /// When the attempt's lease expires unless another update extends it, in replicated time, or 0 for never.
        until: Timestamp,
    },
    /// The attempt's lease is no longer valid, so the update had no effect.
    LeaseLost,
}

impl Note {
    /// Creates a plain heartbeat.
    pub fn heartbeat(job: JobId, lease: LeaseId) -> Self {
        Self {
            job,
            lease,
            checkpoint: None,
            progress: None,
            lines: None,
            sequence: 0,
            checkpoint_sequence: 0,
        }
    }

    /// Removes the note's numbers, which require [`crate::Feature::NumberedNotes`].
    pub fn clear_sequences(&mut self) {
        (self.sequence, self.checkpoint_sequence) = (0, 0);
    }

    /// Returns whether this update is a plain heartbeat, without a job checkpoint, progress or log lines.
    pub fn is_heartbeat(&self) -> bool {
        self.checkpoint.is_none() && self.progress.is_none() && self.lines.is_none()
    }

    /// Merges a status update of the same attempt that arrived later, so that one update has the effect of both.
    pub fn add(&mut self, later: Self) {
        // A note without a number always counts as a heartbeat, and so must the merged note.
        let are_numbered = self.sequence != 0 && later.sequence != 0;
        self.sequence = if are_numbered {
            self.sequence.max(later.sequence)
        } else {
            0
        };
        if later.checkpoint.is_some() && !(1..self.checkpoint_sequence).contains(&later.checkpoint_sequence) {
            (self.checkpoint, self.checkpoint_sequence) = (later.checkpoint, later.checkpoint_sequence);
        }
        let done = self.progress.as_ref().map_or(0, |progress| progress.done);
        if let Some(progress) = later.progress.filter(|progress| progress.done >= done) {
            self.progress = Some(progress);
        }
        match (&mut self.lines, later.lines) {
            (Some(lines), Some(later)) => lines.add(*later),
            (lines, Some(later)) => *lines = Some(later),
            (_, None) => {}
        }
    }

    /// Returns the approximate size of this status update in bytes.
    pub fn bytes(&self) -> usize {
        const FIXED: usize = 64;
        let progress = self.progress.as_ref();
        let texts = progress.map_or(0, |progress| progress.unit.len() + progress.message.len());
        let lines = self.lines.as_ref().map_or(0, |lines| lines.log.bytes());
        FIXED + texts + lines + self.checkpoint.as_ref().map_or(0, Bytes::len)
    }
}
