//! The types stored in the log.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Error;

/// The position of an entry: its index, and the term and leader that proposed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// The Raft term in which the entry was proposed.
    pub term: u64,
    /// The id of the leader that proposed the entry.
    pub node: u64,
    /// The entry's index in the log.
    pub index: u64,
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} (term {}, leader {})", self.index, self.term, self.node)
    }
}

/// The kind of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum EntryKind {
    /// An empty entry, which starts a leader's term.
    Blank = 1,
    /// An entry that sets the cluster's membership.
    Membership = 2,
    /// A batch of commands.
    Commands = 3,
}

impl EntryKind {
    /// Returns the kind that is stored as this byte.
    pub fn from_byte(byte: u8) -> Option<Self> {
        [Self::Blank, Self::Membership, Self::Commands]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

/// A log entry. The store treats its data as opaque and never re-encodes it, so the log, the peers and the disk all
/// have the same bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's position in the log.
    pub position: LogPosition,
    /// The kind of entry.
    pub kind: EntryKind,
    /// The entry's data, at most [`crate::codec::BATCH_BYTES_MAX`] bytes.
    pub data: Bytes,
}

/// The first and last positions of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogBounds {
    /// The last purged position. The log starts after it.
    pub purged: Option<LogPosition>,
    /// The last entry, whether or not it is synced, or `purged` if the log is empty.
    pub last: Option<LogPosition>,
}

/// Called once by the writer thread when an append is synced or has failed. Must not block.
pub type AppendDone = Box<dyn FnOnce(Result<(), Error>) + Send>;
