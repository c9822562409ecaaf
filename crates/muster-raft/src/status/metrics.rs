//! Reads openraft's metrics without exposing their lock.
//!
//! The Raft thread needs that lock for every update, and a waiting writer blocks new readers. A thread that borrowed the
//! metrics twice could therefore deadlock the node. `clippy.toml` forbids `borrow_watched` outside this module.

#![allow(clippy::disallowed_methods, reason = "no borrow leaves this module")]

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};

use crate::types::{OpenRaft, TypeConfig};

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

/// Returns the time since a majority last acknowledged this leader, or `None` if this node is not the leader or is the
/// only voter.
pub(crate) fn without_majority(raft: &OpenRaft) -> Option<Duration> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.membership_config.voter_ids().nth(1)?;
    Some(metrics.last_quorum_acked?.elapsed())
}
