//! Counters for a worker's attempts and sessions.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

/// A worker's statistics since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct WorkerStats {
    /// Number of attempts that started.
    pub started: u64,
    /// Number of successful attempts that the cluster has acknowledged.
    pub succeeded: u64,
    /// Number of failed attempts that the cluster has acknowledged, including panics.
    pub failed: u64,
    /// Number of attempts whose handler panicked.
    pub panicked: u64,
    /// Number of attempts whose handler asked for the job to run again after a delay.
    pub snoozed: u64,
    /// Number of attempts that were postponed because a downstream service was throttling requests.
    pub throttled: u64,
    /// Number of attempts whose handler suspended its job to wait for steps.
    pub suspended: u64,
    /// Number of attempts whose handler continued its job with a new payload.
    pub continued: u64,
    /// Number of attempts that stopped in response to a cancellation request.
    pub cancelled: u64,
    /// Number of attempts that were handed back, for example during shutdown.
    pub preempted: u64,
    /// Number of attempts that lost their lease and were stopped or reported too late. Their jobs are reassigned.
    pub leases_lost: u64,
    /// Number of times that the worker has reconnected.
    pub reconnects: u64,
    /// Number of attempts that are currently running.
    pub running: u64,
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    pub started: AtomicU64,
    pub succeeded: AtomicU64,
    pub failed: AtomicU64,
    pub panicked: AtomicU64,
    pub snoozed: AtomicU64,
    pub throttled: AtomicU64,
    pub suspended: AtomicU64,
    pub continued: AtomicU64,
    pub cancelled: AtomicU64,
    pub preempted: AtomicU64,
    pub leases_lost: AtomicU64,
    pub reconnects: AtomicU64,
    pub running: AtomicU64,
}

impl Counters {
    pub(super) fn snapshot(&self) -> WorkerStats {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        WorkerStats {
            started: get(&self.started),
            succeeded: get(&self.succeeded),
            failed: get(&self.failed),
            panicked: get(&self.panicked),
            snoozed: get(&self.snoozed),
            throttled: get(&self.throttled),
            suspended: get(&self.suspended),
            continued: get(&self.continued),
            cancelled: get(&self.cancelled),
            preempted: get(&self.preempted),
            leases_lost: get(&self.leases_lost),
            reconnects: get(&self.reconnects),
            running: get(&self.running),
        }
    }
}

pub(super) fn add(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
