//! The ordered queue of operations for the writer thread, limited by size in bytes.

use std::collections::VecDeque;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::high_water_mark::Owner;
use super::record::{ChainEnd, Record, Vote};
use super::types::AppendDone;
use crate::{Error, Result};

/// An operation that is queued for the Raft log's writer thread.
pub(super) enum Op {
    /// Writes log entries. `number` is the append's sequence number, by which the in-memory cache learns which entries
    /// are synced.
    Append {
        records: Vec<Record>,
        number: u64,
        done: AppendDone,
    },
    /// Removes the entries `from..=to`, so that the log ends at `end`.
    Truncate {
        from: u64,
        to: u64,
        end: Option<ChainEnd>,
        done: SyncSender<Result<()>>,
    },
    /// Stores the position up to which the log has been purged.
    Purge { purged: ChainEnd },
    /// Stores a vote.
    Vote { vote: Vote, done: SyncSender<Result<()>> },
    /// Updates the owner, repair state or feature level in the high-water mark files, once all earlier operations are
    /// synced.
    HighWaterMark {
        change: HighWaterMarkChange,
        done: SyncSender<Result<()>>,
    },
}

/// A change to the high-water mark that does not result from a write to the log.
#[derive(Clone, Copy, Debug)]
pub(super) enum HighWaterMarkChange {
    /// Records the cluster and node to which the data directory is assigned.
    Owner(Owner),
    /// Records that a corrupt node has regained its data from its peers and may vote again.
    Refilled,
    /// Records that data of this feature level is about to be written, so that older binaries do not open the
    /// directory.
    Level(u32),
}

impl Op {
    pub fn size(&self) -> usize {
        match self {
            Self::Append { records, .. } => records.iter().map(Record::size).sum(),
            _ => 64,
        }
    }

    /// Completes the operation with an error, without performing it.
    pub fn fail(self, error: &Error) {
        match self {
            Self::Append { done, .. } => done(Err(error.clone())),
            Self::Truncate { done, .. } | Self::Vote { done, .. } | Self::HighWaterMark { done, .. } => {
                drop(done.send(Err(error.clone())));
            }
            Self::Purge { .. } => {}
        }
    }
}

#[derive(Default)]
struct Waiting {
    ops: VecDeque<Op>,
    bytes: usize,
    closed: bool,
}

/// The result of the log writer thread's wait for queued operations.
pub(super) enum Taken {
    /// Log operations to write in one batch with one sync.
    Group(Vec<Op>),
    /// No operation arrived before the timeout.
    Idle,
    /// The queue is closed and empty.
    Closed,
}

#[derive(Default)]
pub(super) struct Queue {
    waiting: Mutex<Waiting>,
    work: Condvar,
    has_capacity: Condvar,
}

impl Queue {
    /// Blocks while more than `bytes_max` bytes are queued.
    pub fn wait_for_capacity(&self, bytes_max: usize) {
        let mut waiting = self.waiting.lock();
        while waiting.bytes > bytes_max && !waiting.closed {
            self.has_capacity.wait(&mut waiting);
        }
    }

    /// Adds an operation, or returns it as the error if the queue is closed.
    pub fn push(&self, op: Op) -> std::result::Result<(), Op> {
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return Err(op);
        }
        waiting.bytes += op.size();
        waiting.ops.push_back(op);
        drop(waiting);
        self.work.notify_one();
        Ok(())
    }

    /// Takes queued log operations up to `bytes_max`, but at least one. If the queue is empty, waits for an operation,
    /// for at most `idle` if that is given. A truncation is always taken alone, because the recorded synced end of the
    /// log must be lowered before the entries are deleted.
    pub fn take(&self, bytes_max: usize, idle: Option<Duration>) -> Taken {
        let mut waiting = self.waiting.lock();
        while waiting.ops.is_empty() {
            if waiting.closed {
                return Taken::Closed;
            }
            match idle {
                None => self.work.wait(&mut waiting),
                Some(idle) => {
                    if self.work.wait_for(&mut waiting, idle).timed_out() && waiting.ops.is_empty() {
                        return Taken::Idle;
                    }
                }
            }
        }
        let mut group = Vec::new();
        let mut bytes = 0;
        while let Some(op) = waiting.ops.front() {
            let alone = matches!(op, Op::Truncate { .. });
            if !group.is_empty() && (alone || bytes + op.size() > bytes_max) {
                break;
            }
            bytes += op.size();
            group.extend(waiting.ops.pop_front());
            if alone {
                break;
            }
        }
        waiting.bytes -= bytes;
        drop(waiting);
        self.has_capacity.notify_all();
        Taken::Group(group)
    }

    /// Rejects further operations. Those already queued are still performed.
    pub fn close(&self) {
        self.waiting.lock().closed = true;
        self.work.notify_all();
        self.has_capacity.notify_all();
    }

    /// Closes and empties the queue.
    pub fn drain(&self) -> VecDeque<Op> {
        self.close();
        let mut waiting = self.waiting.lock();
        waiting.bytes = 0;
        std::mem::take(&mut waiting.ops)
    }
}
