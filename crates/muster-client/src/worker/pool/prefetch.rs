//! Decides how many jobs a worker leases in advance.
//!
//! A prefetched job would hold a shared concurrency limit without using it, while other tenants wait.

use std::time::Duration;

use tokio::time::Instant;

/// How long a job that holds a shared limit may wait for a slot.
pub(super) const SHARED_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long after a job with a shared limit another job must arrive for prefetching to resume.
const PAUSE: Duration = Duration::from_mins(1);

pub(super) struct Prefetch {
    configured: u32,
    paused_at: Option<Instant>,
}

impl Prefetch {
    pub(super) const fn new(configured: u32) -> Self {
        Self {
            configured,
            paused_at: None,
        }
    }

    /// Returns the number of slots for which the worker currently leases jobs in advance.
    pub(super) const fn slots(&self) -> u32 {
        if self.paused_at.is_some() { 0 } else { self.configured }
    }

    /// Records the arrival of a job, and returns the resulting change in [`Self::slots`].
    pub(super) fn on_arrival(&mut self, holds_shared_limit: bool, now: Instant) -> i64 {
        let before = self.slots();
        self.paused_at = if holds_shared_limit {
            Some(now)
        } else {
            self.paused_at.filter(|at| now < *at + PAUSE)
        };
        i64::from(self.slots()) - i64::from(before)
    }
}
