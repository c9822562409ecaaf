//! Reads openraft's metrics without exposing their lock.
//!
//! The Raft thread needs that lock for every update, and a waiting writer blocks new readers. A thread that borrowed the
//! metrics twice could therefore deadlock the node. `clippy.toml` forbids `borrow_watched` outside this module.

#![allow(clippy::disallowed_methods, reason = "no borrow leaves this module")]

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use tokio::sync::watch;

use crate::RaftOptions;
use crate::types::{OpenRaft, TypeConfig};

/// The maximum time to wait for Raft to report the error that stops it. A task that has panicked reports none.
const STOP_REASON_TIMEOUT: Duration = Duration::from_millis(250);

/// Returns copies of Raft's metrics.
pub(crate) trait CurrentMetrics {
    fn current_metrics(&self) -> RaftMetrics<TypeConfig>;

    /// Returns only the role, the vote and the membership, which needs no allocation.
    fn current_server_metrics(&self) -> RaftServerMetrics<TypeConfig>;
}

impl CurrentMetrics for OpenRaft {
    fn current_metrics(&self) -> RaftMetrics<TypeConfig> {
        self.metrics().borrow_watched().clone()
    }

    fn current_server_metrics(&self) -> RaftServerMetrics<TypeConfig> {
        self.server_metrics().borrow_watched().clone()
    }
}

/// Follows this node's role, its vote and the membership. The channel closes when Raft has stopped.
pub(crate) type ServerWatch = watch::Receiver<RaftServerMetrics<TypeConfig>>;

/// Republishes the server metrics without the time of the last contact, which changes with every message of the leader.
pub(crate) fn watch_server(raft: &OpenRaft) -> ServerWatch {
    let mut source = raft.server_metrics();
    let (sender, receiver) = watch::channel(raft.current_server_metrics());
    tokio::spawn(async move {
        while source.changed().await.is_ok() {
            let mut new = source.borrow_and_update().clone();
            new.last_leader_contact = None;
            sender.send_if_modified(|known| std::mem::replace(known, new) != *known);
        }
    });
    receiver
}

/// Returns the reason why Raft is stopping. The state machine's task exits before Raft has received its error.
pub(crate) async fn stop_reason(raft: &OpenRaft) -> String {
    let wait = raft.wait(Some(STOP_REASON_TIMEOUT));
    let stopped = wait.metrics(|metrics| metrics.running_state.is_err(), "stopped").await;
    let error = stopped.ok().and_then(|metrics| metrics.running_state.err());
    error.map_or_else(|| "its task exited".to_owned(), |error| error.to_string())
}

/// Returns the time since a majority last acknowledged this leader, or `None` if this node is not the leader or is the
/// only voter.
pub(crate) fn without_majority(raft: &OpenRaft) -> Option<Duration> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    // This runs for each entry, and `voter_ids` would copy the sets.
    let mut voters = metrics
        .membership_config
        .membership()
        .get_joint_config()
        .iter()
        .flatten();
    let first = voters.next()?;
    voters.find(|voter| *voter != first)?;
    Some(metrics.last_quorum_acked?.elapsed())
}

/// On the leader, returns true if no majority has responded for so long that another leader may have been elected.
pub(crate) fn is_cut_off(raft: &OpenRaft, options: &RaftOptions) -> bool {
    without_majority(raft).is_some_and(|silence| silence > options.election_max * 2)
}
