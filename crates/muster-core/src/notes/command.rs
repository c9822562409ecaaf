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
        }
    }

    /// Returns whether this update is a plain heartbeat, without a job checkpoint, progress or log lines.
    pub fn is_heartbeat(&self) -> bool {
        self.checkpoint.is_none() && self.progress.is_none() && self.lines.is_none()
    }

    /// Merges a later status update from the same attempt into this one, so that one update has the effect of both.
    pub fn add(&mut self, later: Self) {
        if later.checkpoint.is_some() {
            self.checkpoint = later.checkpoint;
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
