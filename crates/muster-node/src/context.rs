//! The state shared by all actors of a node.

use std::fmt;
use std::sync::Arc;

use muster_core::{Command, Feature, LeaseCommand, LogIndex, SessionId};
use tokio::sync::{Semaphore, watch};

use crate::consensus::{SharedConsensus, read};
use crate::fetch::Polls;
use crate::hub::NodeHub;
use crate::local::HandlerRegistry;
use crate::notes::Notes;
use crate::options::NodeOptions;

pub(crate) struct Context {
    pub options: NodeOptions,
    pub consensus: SharedConsensus,
    pub hub: Arc<NodeHub>,
    pub handlers: HandlerRegistry,
    /// Heartbeats, progress reports, job checkpoints and log lines from running jobs that are waiting to be proposed.
    pub notes: Notes,
    /// `FetchJobs` calls that wait for jobs.
    pub polls: Polls,
    /// Limits the slow batches of reports for which the sessions of this node propose further batches.
    pub slow_batches: Semaphore,
    /// The reason for a fatal error, once one has occurred.
    pub fatal: watch::Sender<Option<String>>,
    /// True once shutdown has been requested.
    pub stopping: watch::Sender<bool>,
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("node", &self.options.node)
            .finish_non_exhaustive()
    }
}

impl Context {
    /// Reports a fatal error. Only the first reason is retained.
    pub(crate) fn fail(&self, reason: String) {
        tracing::error!(reason, "fatal error; the node is stopping");
        self.fatal.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                *current = Some(reason);
            }
            first
        });
    }

    /// Reads from the replicated state whether this node is drained (accepts no new worker sessions), and publishes
    /// that to the node's actors. Called at startup and after a snapshot replaces the state.
    pub(crate) fn refresh_drained(&self) {
        let own = self.options.node;
        let drained = read(self.consensus.as_ref(), |core| {
            core.node(own).is_some_and(|row| row.drained)
        });
        self.hub.set_drained(drained.unwrap_or_default());
    }

    /// Returns whether the cluster's feature level enables `feature`.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        read(self.consensus.as_ref(), |core| core.has(feature)).unwrap_or_default()
    }

    /// Returns the command that declares a worker session lost because its node failed. `received` is the last log
    /// index that the failed node may have received.
    pub(crate) fn lose_with_node(&self, session: SessionId, received: LogIndex) -> Command {
        if self.has(Feature::LeaseCommands) {
            LeaseCommand::LoseWithNode { session, received }.into()
        } else {
            Command::LoseSession { session }
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }
}
