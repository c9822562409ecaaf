//! The traits through which the rest of the node is notified of applied entries.

use bytes::Bytes;
use muster_core::{Command, Core, Event, JobId, LogIndex, NodeId, SessionId, Timestamp};

use crate::peer::SessionAttempts;

/// One applied log entry.
#[derive(Debug)]
pub struct AppliedEntry {
    /// The entry's log index.
    pub index: LogIndex,
    /// The state machine's time after the entry was applied.
    pub now: Timestamp,
    /// The events that applying the entry produced, such as job assignments and state changes.
    pub events: Vec<Event>,
    /// The ids of the new jobs that callers enqueued in this entry. Empty unless a subscriber needs them, as reported
    /// by [`ApplySink::follows_jobs`].
    pub accepted: Vec<JobId>,
    /// The state machine's time at which the next timer is due, or `None` if no timer is pending.
    pub next_due: Option<Timestamp>,
}

/// Receives notifications of applied log entries, installed snapshots and renewed worker sessions from the Raft layer.
/// Entries are reported one at a time, in log order. The methods must not block.
pub trait ApplySink: Send + Sync + 'static {
    /// Called after an entry is applied on this node, including entries that are replayed at startup.
    fn applied(&self, applied: &AppliedEntry);
    /// Called after a snapshot has replaced the whole state. Data that was derived from events must be rebuilt.
    fn restored(&self);
    /// Called on the leader when node `from` reports that these worker sessions are alive.
    fn vouched(&self, from: NodeId, sessions: &[SessionId]);
    /// Returns the abandoned and recent attempts of a worker session on this node, or the abandoned attempts of all
    /// its sessions if `session` is `None`. Default: no attempts.
    fn session_attempts(&self, session: Option<SessionId>) -> SessionAttempts {
        let _ = session;
        SessionAttempts::default()
    }
    /// Returns true if a subscriber needs the ids of newly enqueued jobs. Default: false.
    fn follows_jobs(&self) -> bool {
        false
    }
    /// Returns true if a worker or a watcher on this node is waiting for applied entries. Default: false.
    fn has_listeners(&self) -> bool {
        false
    }
    /// Returns the test observer that receives the commands, replies and resulting state of every applied entry. The
    /// default is `None`, which adds no cost.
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
    /// The replies and events that applying the entry's commands produced.
    pub applied: &'a muster_core::Applied,
    /// The state machine after the entry was applied.
    pub core: &'a Core,
}

/// Receives the commands, replies and resulting state of every applied log entry, so that tests can record and check
/// them. This slows the node down.
pub trait ApplyObserver: Send + Sync {
    /// Called with the state machine locked after a log entry is applied, and before anything else is notified of it.
    fn applied(&self, entry: &ObservedEntry<'_>);
}
