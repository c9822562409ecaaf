//! The subset of Raft that the actors use. Tests substitute an implementation that can drop responses or lose its
//! quorum.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use muster_core::{Command, Core, JobId, JobRow, LogIndex, Lookup, NodeId, Reply, SessionId, Timestamp};
use muster_raft::{ProposeError, Raft, Role};
use tokio::sync::watch;
use tokio::time::Instant;

/// The cost of writing one checkpoint of the state to disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Checkpointed {
    /// How long the checkpoint held the state machine's lock.
    pub lock: Duration,
}

pub(crate) trait Consensus: Send + Sync + 'static {
    fn propose(&self, command: Command, deadline: Instant) -> BoxFuture<'_, Result<Reply, ProposeError>>;
    fn vouch(&self, sessions: Vec<SessionId>) -> BoxFuture<'_, Result<(), ProposeError>>;
    fn checkpoint(&self) -> BoxFuture<'_, Result<Checkpointed, String>>;
    fn role(&self) -> watch::Receiver<Role>;
    /// Returns a receiver for the last applied log index.
    fn applied(&self) -> watch::Receiver<LogIndex>;
    /// Returns approximately the timestamp that a new log entry would get now.
    fn clock(&self) -> Timestamp;
    /// Returns whether this node has enough disk space and memory for more jobs.
    fn accepts_jobs(&self) -> bool;
    /// On the leader, returns the time since which it has been able to commit entries, or `None` during an outage. See
    /// [`Raft::available_since`].
    fn available_since(&self) -> Option<Instant>;
    /// Returns whether this node is in contact with a leader that has a quorum.
    fn has_leader(&self) -> bool;
    /// On the leader, returns the index of the last log entry that `node` may have received. See [`Raft::received_by`].
    fn received_by(&self, node: NodeId) -> LogIndex;
    /// Returns the index of the last log entry that this node may have received before it started. See
    /// [`Raft::received_before_start`].
    fn received_before_start(&self) -> LogIndex;
    /// Returns a finished job, unless it is no longer retained.
    fn finished_job(&self, id: JobId) -> BoxFuture<'_, Result<Option<Arc<JobRow>>, String>>;
    /// Calls `visit` once with this node's applied state.
    fn with_core(&self, visit: &mut dyn FnMut(&Core));
}

/// Calls `f` with this node's applied state and returns its result.
pub(crate) fn read<R>(consensus: &dyn Consensus, f: impl FnOnce(&Core) -> R) -> Option<R> {
    let mut f = Some(f);
    let mut result = None;
    consensus.with_core(&mut |core| result = f.take().map(|f| f(core)));
    result
}

impl Consensus for Raft {
    fn propose(&self, command: Command, deadline: Instant) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(Raft::propose(self, command, deadline))
    }

    fn vouch(&self, sessions: Vec<SessionId>) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(Raft::vouch(self, sessions))
    }

    fn checkpoint(&self) -> BoxFuture<'_, Result<Checkpointed, String>> {
        Box::pin(async move {
            let stats = Raft::checkpoint(self).await.map_err(|error| error.to_string())?;
            Ok(Checkpointed { lock: stats.locked })
        })
    }

    fn role(&self) -> watch::Receiver<Role> {
        Raft::role(self)
    }

    fn applied(&self) -> watch::Receiver<LogIndex> {
        Raft::applied(self)
    }

    fn clock(&self) -> Timestamp {
        Raft::clock(self)
    }

    fn accepts_jobs(&self) -> bool {
        Raft::accepts_jobs(self)
    }

    fn available_since(&self) -> Option<Instant> {
        Raft::available_since(self)
    }

    fn finished_job(&self, id: JobId) -> BoxFuture<'_, Result<Option<Arc<JobRow>>, String>> {
        Box::pin(async move {
            if let Lookup::Ready(Some(row)) = self.read(|core| core.job(id)) {
                return Ok(Some(row));
            }
            let history = self.store().state().clone();
            let read = tokio::task::spawn_blocking(move || history.history_job(id)).await;
            read.map_err(|error| error.to_string())?
                .map_err(|error| error.to_string())
        })
    }

    fn has_leader(&self) -> bool {
        self.live_leader().is_some()
    }

    fn received_by(&self, node: NodeId) -> LogIndex {
        Raft::received_by(self, node)
    }

    fn received_before_start(&self) -> LogIndex {
        Raft::received_before_start(self)
    }

    fn with_core(&self, visit: &mut dyn FnMut(&Core)) {
        Raft::read(self, visit);
    }
}

/// Returns the current term if this node is the leader.
pub(crate) fn leading(role: &Role) -> Option<u64> {
    match role {
        Role::Leader { term } => Some(*term),
        Role::Follower { .. } | Role::BecomingLeader { .. } => None,
    }
}

pub(crate) type SharedConsensus = Arc<dyn Consensus>;
