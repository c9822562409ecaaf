//! Selects the queue and tenant for each job that a benchmark enqueues.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use muster_client::Enqueue;

use super::background_tenants::name;
use super::to;

/// The destination of a benchmark's jobs: a queue of the client's tenant, or the queue of that name in each background
/// tenant in turn.
#[derive(Clone)]
pub(super) struct Target {
    queue: Arc<str>,
    others: u32,
    next: Arc<AtomicU32>,
}

impl Target {
    /// Returns a target for a queue of the client's tenant.
    pub(super) fn own(queue: &str) -> Self {
        Self::spread(queue, 0, Arc::default())
    }

    /// Returns a target that cycles through `others` background tenants, starting with number `next`. If `others` is 0,
    /// it uses the client's tenant.
    pub(super) fn spread(queue: &str, others: u32, next: Arc<AtomicU32>) -> Self {
        Self {
            queue: queue.into(),
            others,
            next,
        }
    }

    /// Returns the enqueue options for the next job.
    pub(super) fn next(&self) -> Enqueue {
        let options = to(&self.queue);
        if self.others == 0 {
            return options;
        }
        options.tenant(name(self.next.fetch_add(1, Ordering::Relaxed) % self.others))
    }
}
