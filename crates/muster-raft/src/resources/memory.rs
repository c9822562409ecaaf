//! The cluster's memory limit for live jobs.
//!
//! Every node holds all live jobs, so the smallest limit among the members applies. The state machine divides it
//! between the tenants. See
//! `docs/internals/adr/027-overload.md`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use muster_core::{Core, Feature, NodeId};
use tokio_util::sync::CancellationToken;

use crate::status::facts::Facts;
use crate::status::metrics::CurrentMetrics;
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// The interval between checks of the memory limits that the members report.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The retry delay suggested to callers whose jobs are rejected because memory is full.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The smallest configurable memory limit for live jobs, in bytes. A single large request could exhaust a lower one.
pub(crate) const LIMIT_MIN: u64 = 16 << 20;

/// Tracks the memory usage and limit of live jobs. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memory(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// This node's memory limit for live jobs in bytes, or 0 if it has none.
    own: u64,
    /// The smallest known memory limit for live jobs among the members, in bytes, or 0 if none has a limit.
    limit: AtomicU64,
    /// The bytes that live jobs use on this node.
    used: AtomicU64,
    backlog_limit: AtomicU64,
    /// Whether [`Feature::Pacing`] is active.
    is_paced: AtomicBool,
}

/// The current memory usage and limit of live jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUse {
    /// The approximate number of bytes that live jobs use.
    pub used: u64,
    /// The smallest limit among the members in bytes, or 0 if there is no limit.
    pub limit: u64,
    /// The cluster's limit for the size of all live jobs, including those on disk; 0 means unlimited.
    pub backlog_limit: u64,
}

impl MemoryUse {
    /// Returns the remaining bytes, or `u64::MAX` if there is no limit.
    pub fn free(self) -> u64 {
        if self.limit == 0 {
            return u64::MAX;
        }
        self.limit.saturating_sub(self.used)
    }
}

impl Memory {
    /// Creates a tracker for a node whose limit is `own` bytes. 0 means no limit.
    pub(crate) fn new(own: u64) -> Self {
        Self(Arc::new(Inner {
            own,
            limit: AtomicU64::new(own),
            used: AtomicU64::new(0),
            backlog_limit: AtomicU64::new(0),
            is_paced: AtomicBool::new(false),
        }))
    }

    /// Returns this node's configured memory limit for live jobs in bytes, or 0 if it has none.
    pub(crate) fn own(&self) -> u64 {
        self.0.own
    }

    /// Records the memory of the current state.
    pub(crate) fn observe(&self, core: &Core) {
        self.set_used(core.memory());
        self.0.is_paced.store(core.has(Feature::Pacing), Ordering::Relaxed);
    }

    /// Returns the bytes of jobs that may be proposed. With pacing, only `apply` can tell which of them continue accepted
    /// work, so there is no limit.
    pub(crate) fn room_for_proposals(&self) -> u64 {
        if self.0.is_paced.load(Ordering::Relaxed) {
            u64::MAX
        } else {
            self.now().free()
        }
    }

    /// Records the bytes that live jobs use.
    pub(crate) fn set_used(&self, bytes: u64) {
        self.0.used.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn set_backlog_limit(&self, bytes: u64) {
        self.0.backlog_limit.store(bytes, Ordering::Relaxed);
    }

    /// Returns the current memory usage of live jobs and the cluster's limit for it.
    pub(crate) fn now(&self) -> MemoryUse {
        MemoryUse {
            used: self.0.used.load(Ordering::Relaxed),
            limit: self.0.limit.load(Ordering::Relaxed),
            backlog_limit: self.0.backlog_limit.load(Ordering::Relaxed),
        }
    }
}

/// Returns the smallest non-zero limit, or 0 if there is none.
pub(super) fn smallest_limit(bounds: impl IntoIterator<Item = u64>) -> u64 {
    bounds.into_iter().filter(|bound| *bound > 0).min().unwrap_or(0)
}

/// Tracks whether usage is above 70% of its limit. A single tenant is rejected at 80%.
#[derive(Default)]
pub(super) struct NearlyFull(bool);

impl NearlyFull {
    /// Returns the new value if it has changed. A `limit` of 0 means unlimited.
    pub(super) fn update(&mut self, used: u64, limit: u64) -> Option<bool> {
        // The two thresholds differ, so that usage near one of them does not flood the log.
        let percent = if self.0 { 65 } else { 70 };
        let is_nearly_full = limit != 0 && used > limit / 100 * percent;
        (std::mem::replace(&mut self.0, is_nearly_full) != is_nearly_full).then_some(is_nearly_full)
    }
}

/// The background task that derives the cluster's memory limit for live jobs from the members' reports, and warns when
/// memory is nearly full.
pub(crate) struct MemoryWatch {
    pub(crate) node: NodeId,
    pub(crate) raft: OpenRaft,
    pub(crate) facts: Facts,
    pub(crate) memory: Memory,
}

impl MemoryWatch {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let used_gauge = metrics::gauge!("muster_jobs_memory_bytes");
        let limit_gauge = metrics::gauge!("muster_jobs_memory_limit_bytes");
        let resident_gauge = metrics::gauge!("muster_resident_bytes");
        let mut nearly_full = NearlyFull::default();
        let mut tick = housekeeping::every(CHECK_INTERVAL);
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = stop.cancelled() => return,
            }
            let members = self.raft.current_server_metrics().membership_config;
            let others = members.nodes().map(|(node, _)| *node).filter(|node| *node != self.node);
            let reported = others.filter_map(|node| self.facts.jobs_memory(node));
            let limit = smallest_limit(reported.chain([self.memory.own()]));
            self.memory.0.limit.store(limit, Ordering::Relaxed);
            let now = self.memory.now();
            used_gauge.set(now.used as f64);
            limit_gauge.set(limit as f64);
            if let Some(resident) = resident() {
                resident_gauge.set(resident as f64);
            }
            let used = now.used;
            let change = nearly_full.update(used, limit);
            if change == Some(true) {
                tracing::warn!(
                    node = self.node,
                    used,
                    limit,
                    "memory for live jobs is nearly full; new jobs from the tenants that use the most may be rejected \
                     (see `muster tenant list`)"
                );
            } else if change == Some(false) {
                tracing::info!(node = self.node, used, limit, "memory for live jobs is available again");
            }
        }
    }
}

/// Returns the resident memory of this process in bytes, excluding file-backed pages, which the kernel can reclaim.
fn resident() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    line.trim()
        .strip_suffix("kB")?
        .trim()
        .parse::<u64>()
        .ok()?
        .checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smallest_nonzero_limit_applies() {
        assert_eq!(smallest_limit([300, 100, 200]), 100);
        assert_eq!(smallest_limit([0, 500]), 500, "a node without a bound does not count");
        assert_eq!(smallest_limit([0]), 0);
    }

    #[test]
    fn free_memory_is_limit_minus_usage() {
        let memory = Memory::new(LIMIT_MIN);
        memory.set_used(LIMIT_MIN - 5);
        assert_eq!(memory.now().free(), 5);
        memory.set_used(2 * LIMIT_MIN);
        assert_eq!(memory.now().free(), 0);
        assert_eq!(Memory::new(0).now().free(), u64::MAX);
    }

    #[test]
    fn resident_memory_can_be_read() {
        assert!(resident().is_some_and(|bytes| bytes > 0));
    }
}
