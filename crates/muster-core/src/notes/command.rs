//! The notes that a running attempt can send.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::log::NewLines;
use crate::protocol::ids::{JobId, LeaseId, Name, Timestamp};

/// What an attempt says of itself. One that says nothing more is a sign of life.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The job.
    pub job: JobId,
    /// The lease under which it runs. Without it in force the note changes nothing.
    pub lease: LeaseId,
    /// What the next attempt is to receive, at most 64 KiB; `None`: as before.
    pub checkpoint: Option<Bytes>,
    /// How far it is; `None`: as before.
    pub progress: Option<Progress>,
    /// What it logged; `None`: nothing more.
    pub lines: Option<Box<NewLines>>,
}

/// How far an attempt is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Parts that are done. Never less than before in the same attempt: a note that says so is late.
    pub done: u64,
    /// Of so many; 0: nobody knows.
    pub total: u64,
    /// What is counted, e.g. `rows`; at most 32 bytes.
    pub unit: Name,
    /// One line for people, at most 256 bytes.
    pub message: Name,
}

/// Answer to one note.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoteReply {
    /// The lease is in force.
    Taken {
        /// Somebody wants the job cancelled: the attempt is to stop.
        cancel_asked: bool,
        /// When the lease ends if nothing more is heard, in replicated time; 0: never.
        until: Timestamp,
    },
    /// The lease is not in force any more; nothing changed.
    LeaseLost,
}

impl Note {
    /// A sign of life.
    pub fn heartbeat(job: JobId, lease: LeaseId) -> Self {
        Self {
            job,
            lease,
            checkpoint: None,
            progress: None,
            lines: None,
        }
    }

    /// It says nothing but that the attempt lives.
    pub fn is_heartbeat(&self) -> bool {
        self.checkpoint.is_none() && self.progress.is_none() && self.lines.is_none()
    }

    /// Adds what the same attempt said later: one note then says all that counts.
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

    /// About how many bytes it takes.
    pub fn bytes(&self) -> usize {
        const FIXED: usize = 64;
        let progress = self.progress.as_ref();
        let texts = progress.map_or(0, |progress| progress.unit.len() + progress.message.len());
        let lines = self.lines.as_ref().map_or(0, |lines| lines.log.bytes());
        FIXED + texts + lines + self.checkpoint.as_ref().map_or(0, Bytes::len)
    }
}
