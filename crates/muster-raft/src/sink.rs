//! The traits through which the rest of the node is notified of applied entries.

use bytes::Bytes;
use muster_core::{Command, Core, Event, JobId, LogIndex, NodeId, SessionId, Timestamp};

/// One applied log entry.
#[derive(Debug)]
pub struct AppliedEntry {
    /// The entry's log index.
    pub index: LogIndex,
    /// The replicated time after the entry.
    pub now: Timestamp,
    /// The events that the entry produced.
    pub events: Vec<Event>,
    /// The new jobs that callers enqueued in this entry. Empty unless [`ApplySink::follows_jobs`] returns true.
    pub accepted: Vec<JobId>,
    /// The earliest replicated time at which a `Tick` would have an effect.
    pub next_due: Option<Timestamp>,
}

/// Receives notifications from the Raft layer. Entries are reported one at a time, in log order. The methods must not
/// block.
pub trait ApplySink: Send + Sync + 'static {
    /// Called after an entry is applied on this node, including entries that are replayed at startup.
    fn applied(&self, applied: &AppliedEntry);
    /// Called after a snapshot has replaced the whole state. Data that was derived from events must be rebuilt.
    fn restored(&self);
    /// Called on the leader when node `from` reports that these sessions are alive.
    fn vouched(&self, from: NodeId, sessions: &[SessionId]);
    /// Returns true if a subscriber needs the ids of newly enqueued jobs. Default: false.
    fn follows_jobs(&self) -> bool {
        false
    }
    /// Returns true if a worker or a watcher on this node is waiting for applied entries. Default: false.
    fn has_listeners(&self) -> bool {
        false
    }
    /// Returns the observer that receives every entry in full. The default is `None`, which adds no cost.
    fn witness(&self) -> Option<&dyn ApplyObserver> {
        None
    }
}

/// An applied log entry with all of its inputs and outputs.
pub struct ObservedEntry<'a> {
    /// The entry's log index.
    pub index: LogIndex,
    /// The term of the leader that proposed the entry.
    pub term: u64,
    /// The entry's encoded data as stored in the log. Empty for Raft's own entries.
    pub data: Bytes,
    /// The entry's commands.
    pub commands: &'a [Command],
    /// The resulting replies and events.
    pub applied: &'a muster_core::Applied,
    /// The state after the entry.
    pub core: &'a Core,
}

/// Receives every entry in full, so that tests can record and check them. This slows the node down.
pub trait ApplyObserver: Send + Sync {
    /// Called with the state locked after an entry is applied, and before anything else is notified of it.
    fn applied(&self, entry: &ObservedEntry<'_>);
}
