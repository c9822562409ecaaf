//! Enforces the retention period and size limit of the job history.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{Command, Feature, HistoryCommand, Millis, NodeId};
use muster_store::Store;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::blocking::blocking;
use crate::proposer::Submitter;
use crate::status::facts::Facts;
use crate::status::leadership::CurrentLeader;
use crate::status::metrics::CurrentMetrics;
use crate::storage::{AppliedState, lock_yielding};
use crate::time::clock::ReplicatedClock;
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// The interval between checks of the job history's disk usage. It is longer than the interval between state flushes,
/// after which removed jobs no longer count towards the size.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// The milliseconds without a log entry after which the leader proposes one to advance the state machine's clock, if
/// finished jobs are due to expire.
const IDLE: Millis = 1_000;
/// The timeout for committing a command that trims the job history or advances the state machine's clock.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The background task that measures the disk usage of the job history. On the leader, it trims the history when it
/// exceeds its limit.
pub(crate) struct HistoryWatch {
    pub(crate) node: NodeId,
    pub(crate) raft: OpenRaft,
    pub(crate) store: Store,
    pub(crate) state: Arc<Mutex<AppliedState>>,
    pub(crate) facts: Facts,
    pub(crate) clock: Arc<ReplicatedClock>,
    pub(crate) lead: watch::Receiver<CurrentLeader>,
    pub(crate) submitter: Submitter,
}

impl HistoryWatch {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut interval = housekeeping::every(CHECK_INTERVAL);
        loop {
            tokio::select! {
                _ = interval.tick() => {}
                () = stop.cancelled() => return,
            }
            let leads = !self.submitter.is_read_only && matches!(*self.lead.borrow(), CurrentLeader::Me { .. });
            if leads && self.needs_time_advance().await {
                // Any log entry advances the state machine's clock. A `Tick` would also fire timeouts before the
                // scheduler has extended the leases after an outage. After a failure, the next check tries again.
                let advance = vec![Command::Vouch { sessions: Vec::new() }];
                let _failed = self.submitter.submit(advance, Instant::now() + PROPOSE_TIMEOUT).await;
            }
            let limit = self.limit().await.filter(|_| leads);
            let store = self.store.clone();
            let measured = blocking(move || {
                metrics::gauge!("muster_history_bytes").set(store.state().history_bytes() as f64);
                limit.map_or(Ok(None), |limit| store.state().history_excess(limit))
            });
            let until = match measured.await {
                Ok(Ok(Some(until))) => until,
                Ok(Ok(None)) => continue,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "could not measure the disk usage of the history");
                    continue;
                }
                Err(_) => return,
            };
            tracing::warn!(
                limit,
                until,
                "the history exceeds its disk limit; removing the jobs that are closest to expiry"
            );
            let trim = vec![HistoryCommand::Trim { until }.into()];
            if let Err(error) = self.submitter.submit(trim, Instant::now() + PROPOSE_TIMEOUT).await {
                tracing::warn!(%error, "could not trim the history yet");
            }
        }
    }

    /// Returns true if finished jobs are due to expire but the state machine's clock has stalled, which happens in an
    /// idle cluster because only log entries advance it.
    async fn needs_time_advance(&self) -> bool {
        let now = self.clock.now();
        let is_idle = {
            let core = &lock_yielding(&self.state).await.core;
            core.history().stopped_at == 0 && core.meta().now.saturating_add(IDLE) < now
        };
        is_idle && self.store.state().history_leaves_by(now)
    }

    /// Returns the history's size limit in bytes, or `None` if it is unlimited.
    async fn limit(&self) -> Option<u64> {
        let (settings, level) = {
            let state = lock_yielding(&self.state).await;
            (state.core.history().clone(), state.core.level())
        };
        if !Feature::HistoryManagement.is_active_at(level) {
            return None;
        }
        let membership = self.raft.current_server_metrics().membership_config;
        let size = |node: NodeId| {
            let facts = if node == self.node {
                Some(self.facts.own())
            } else {
                self.facts.of(node)
            };
            facts.map(|facts| facts.disk_size).filter(|size| *size > 0)
        };
        let smallest = membership.nodes().filter_map(|(node, _)| size(*node)).min();
        let of_disk = smallest.map(|size| size / 100 * u64::from(settings.disk_percent));
        [of_disk, Some(settings.bytes_max)]
            .into_iter()
            .flatten()
            .filter(|limit| *limit > 0)
            .min()
    }
}
