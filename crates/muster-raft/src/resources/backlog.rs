//! The cluster's limit for the size of all live jobs, whether they are in memory or on disk.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{Feature, NodeId};
use muster_store::Store;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::memory::{Memory, NearlyFull, smallest_limit};
use crate::status::facts::Facts;
use crate::status::metrics::CurrentMetrics;
use crate::storage::{AppliedState, lock_yielding};
use crate::time::housekeeping;
use crate::types::OpenRaft;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Returns a node's default limit; 0 means unlimited, as does a disk that has not been measured yet.
///
/// A backlog can need three times its size. A received snapshot is stored twice next to the old state, and while jobs
/// with large payloads finish, each payload is in the state, in a paging file and in the history.
fn default_limit(disk_size: u64, jobs_memory: u64) -> u64 {
    if jobs_memory == 0 { 0 } else { disk_size / 4 }
}

/// The background task that applies the smallest limit among the members, publishes the backlog's metrics, and warns
/// before jobs are rejected.
pub(crate) struct BacklogWatch {
    pub(crate) node: NodeId,
    pub(crate) raft: OpenRaft,
    pub(crate) store: Store,
    pub(crate) state: Arc<Mutex<AppliedState>>,
    pub(crate) facts: Facts,
    pub(crate) memory: Memory,
    pub(crate) configured: Option<u64>,
}

impl BacklogWatch {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let (mut nearly_full, mut counted) = (NearlyFull::default(), (0, 0));
        let mut tick = housekeeping::every(CHECK_INTERVAL);
        loop {
            let limit = self.cluster_limit();
            self.memory.set_backlog_limit(limit);
            let (used, jobs, cold, is_enforced) = {
                let core = &lock_yielding(&self.state).await.core;
                (
                    core.backlog_bytes(),
                    core.live().total(),
                    core.cold_stats(),
                    core.has(Feature::ColdJobs),
                )
            };
            metrics::gauge!("muster_backlog_limit_bytes").set(limit as f64);
            for (residency, jobs, bytes) in [
                ("resident", jobs - cold.jobs, used - cold.bytes),
                ("cold", cold.jobs, cold.bytes),
            ] {
                metrics::gauge!("muster_backlog_jobs", "residency" => residency).set(jobs as f64);
                metrics::gauge!("muster_backlog_bytes", "residency" => residency).set(bytes as f64);
            }
            // The core's counts start again after a snapshot is installed.
            let (evictions, loads) = std::mem::replace(&mut counted, (cold.evictions, cold.loads));
            metrics::counter!("muster_cold_evictions_total").increment(cold.evictions.saturating_sub(evictions));
            metrics::counter!("muster_cold_loads_total").increment(cold.loads.saturating_sub(loads));

            match nearly_full.update(used, limit) {
                Some(true) => tracing::warn!(
                    node = self.node,
                    used,
                    limit,
                    is_enforced,
                    "the backlog is nearly at backlog_limit; new jobs from the tenants with the largest backlogs may be rejected"
                ),
                Some(false) => tracing::info!(node = self.node, used, limit, "the backlog has room again"),
                None => {}
            }
            tokio::select! {
                _ = tick.tick() => {}
                () = stop.cancelled() => return,
            }
        }
    }

    fn cluster_limit(&self) -> u64 {
        let own = self
            .configured
            .unwrap_or_else(|| default_limit(self.store.space().size, self.memory.own()));
        self.facts.set_backlog_limit(own);
        let members = self.raft.current_server_metrics().membership_config;
        let others = members.nodes().map(|(node, _)| *node).filter(|node| *node != self.node);
        smallest_limit(others.filter_map(|node| self.facts.backlog_limit(node)).chain([own]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_is_a_quarter_of_a_known_disk_unless_memory_is_unlimited() {
        let limits = [(800, 10), (800, 500), (0, 10), (800, 0)].map(|(disk, memory)| default_limit(disk, memory));
        assert_eq!(limits, [200, 200, 0, 0]);
    }
}
