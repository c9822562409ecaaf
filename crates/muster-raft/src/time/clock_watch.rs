//! Reports a wrong local clock or a wrong cluster time. A leader with a wrong clock transfers leadership.

use std::sync::Arc;
use std::time::Duration;

use metrics::Gauge;
use muster_core::NodeId;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::membership::{Parts, relinquish_leadership};
use crate::status::facts::EVERY;
use crate::status::metrics::CurrentMetrics;
use crate::time::clock::{CLOCK_TOLERANCE, ClockStatus, ReplicatedClock};
use crate::time::housekeeping;

/// A node's clock is considered wrong if it differs from the majority of the voters' clocks by more than this many
/// milliseconds.
const NODE_OFFSET_MAX: u64 = 5_000;
/// A warning is logged if the log's timestamps are ahead of the majority of the voters' clocks by more than this many
/// milliseconds.
const CLUSTER_OFFSET_MAX: i64 = 60_000;
/// The minimum time between attempts by a leader with a wrong clock to transfer leadership.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(10);

/// The background task that warns if this node's clock or the cluster time differs from the majority of clocks. A
/// leader with a wrong clock transfers leadership.
pub(crate) struct ClockWatch {
    pub(crate) parts: Parts,
    pub(crate) clock: Arc<ReplicatedClock>,
}

impl ClockWatch {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let node = self.parts.options.node;
        let own = metrics::gauge!("muster_clock_ahead_seconds");
        let cluster = metrics::gauge!("muster_cluster_time_ahead_seconds");
        let mut tick = housekeeping::every(EVERY);
        let (mut was_wrong, mut was_early) = (false, false);
        let mut handed_over: Option<Instant> = None;
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = stop.cancelled() => return,
            }
            let status = self.clock_status();
            let ahead = status.nodes.get(&node).copied();
            set(&own, ahead);
            set(&cluster, status.cluster);
            // Unless a majority of clocks agree, it is impossible to tell which clock is correct.
            let is_early = status.agree && status.cluster.is_some_and(|ahead| ahead > CLUSTER_OFFSET_MAX);
            let is_wrong = status.agree && ahead.is_some_and(|ahead| ahead.unsigned_abs() > NODE_OFFSET_MAX);
            match (was_wrong, is_wrong) {
                (false, true) => tracing::warn!(
                    node,
                    ahead_ms = ahead,
                    "this node's clock differs from the majority of nodes, whose time the cluster uses; correct this \
                     node's clock"
                ),
                (true, false) => tracing::info!(node, "this node's clock agrees with the majority of nodes again"),
                _ => {}
            }
            if is_early && !was_early {
                tracing::warn!(
                    node,
                    ahead_ms = status.cluster,
                    "cluster time is ahead of the clocks of most nodes, so jobs scheduled for a specific time start \
                     early by the same amount; see `muster cluster clock`"
                );
            }
            // Require two consecutive checks, so that a clock that is corrected immediately causes no leadership
            // change.
            let stays_wrong = was_wrong && is_wrong;
            (was_wrong, was_early) = (is_wrong, is_early);
            if stays_wrong && handed_over.is_none_or(|at| at.elapsed() > TRANSFER_INTERVAL) {
                let right = |node| {
                    status
                        .nodes
                        .get(&node)
                        .is_some_and(|ahead| ahead.unsigned_abs() < CLOCK_TOLERANCE)
                };
                if relinquish_leadership(&self.parts, right).await.is_some() {
                    handed_over = Some(Instant::now());
                }
            }
        }
    }

    fn clock_status(&self) -> ClockStatus {
        let members = self.parts.raft.current_server_metrics().membership_config;
        let members: Vec<NodeId> = members.nodes().map(|(node, _)| *node).collect();
        self.clock.compare(&members)
    }
}

/// Sets the gauge in seconds, or to NaN if the value is unknown.
fn set(gauge: &Gauge, millis: Option<i64>) {
    gauge.set(millis.map_or(f64::NAN, |millis| millis as f64 / 1_000.0));
}
