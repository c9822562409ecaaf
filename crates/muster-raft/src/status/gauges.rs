//! Exports metrics for the Raft log, the membership and the staleness of this node's state.

use std::sync::Arc;
use std::time::Duration;

use muster_core::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::membership::Membership;
use crate::status::freshness::Confirmations;
use crate::status::metrics::CurrentMetrics;
use crate::status::thread_time::ThreadTime;
use crate::storage::{AppliedState, BusyTime, lock_yielding};
use crate::time::housekeeping;
use crate::types::{LogId, OpenRaft};

const EVERY: Duration = Duration::from_secs(1);

/// The background task that exports gauges for the Raft log, the membership and the staleness of this node's state.
pub(crate) struct GaugePublisher {
    pub(crate) node: NodeId,
    pub(crate) raft: OpenRaft,
    pub(crate) state: Arc<Mutex<AppliedState>>,
    pub(crate) confirmations: Confirmations,
    pub(crate) busy: BusyTime,
}

impl GaugePublisher {
    /// Updates the gauges periodically until `stop` is cancelled.
    pub(crate) async fn publish(self, stop: CancellationToken) {
        let last = metrics::gauge!("muster_raft_last_log_index");
        let commit = metrics::gauge!("muster_raft_commit_index");
        let applied = metrics::gauge!("muster_raft_applied_index");
        let voters = metrics::gauge!("muster_raft_voters");
        let learners = metrics::gauge!("muster_raft_learners");
        let joint = metrics::gauge!("muster_raft_membership_joint");
        let drained = metrics::gauge!("muster_node_drained");
        let age = metrics::gauge!("muster_state_age_seconds");
        let busy = metrics::gauge!("muster_apply_busy_ratio");
        let thread_busy = metrics::gauge!("muster_raft_thread_busy_ratio");
        let (mut published_at, mut worked) = (Instant::now(), ThreadTime::now());
        let mut interval = housekeeping::every(EVERY);
        loop {
            tokio::select! {
                _ = interval.tick() => {}
                () = stop.cancelled() => return,
            }
            let now = Instant::now();
            let period = now - std::mem::replace(&mut published_at, now);
            busy.set(self.busy.take_ratio(period));
            let before = std::mem::replace(&mut worked, ThreadTime::now());
            thread_busy.set(worked.busy_since(before).div_duration_f64(period).min(1.0));
            let (membership, applied_index) = {
                let raft_metrics = self.raft.current_metrics();
                let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
                let applied_index = index(raft_metrics.last_applied);
                last.set(raft_metrics.last_log_index.unwrap_or_default() as f64);
                commit.set(index(raft_metrics.local_committed) as f64);
                applied.set(applied_index as f64);
                (Membership::from(&*raft_metrics.membership_config), applied_index)
            };
            let members = membership.members.len();
            let voting = membership
                .members
                .iter()
                .filter(|member| membership.is_voter(member.id))
                .count();
            voters.set(voting as f64);
            learners.set((members - voting) as f64);
            joint.set(f64::from(u8::from(membership.is_joint())));
            let own = lock_yielding(&self.state)
                .await
                .core
                .node(self.node)
                .is_some_and(|row| row.drained);
            drained.set(f64::from(u8::from(own)));
            let known = self.confirmations.age(applied_index, Instant::now());
            age.set(known.map_or(-1.0, |age| age.as_secs_f64()));
        }
    }
}
