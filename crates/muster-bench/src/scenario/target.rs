//! Selects the queue and tenant for each job.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use muster_client::Enqueue;

use super::others::name;
use super::to;

/// A queue of the client's tenant, or the queues of that name of the other tenants in turn.
#[derive(Clone)]
pub(super) struct Target {
    queue: Arc<str>,
    others: u32,
    next: Arc<AtomicU32>,
}

impl Target {
    /// The client's tenant.
    pub(super) fn own(queue: &str) -> Self {
        Self::spread(queue, 0, Arc::default())
    }

    /// So many others, beginning with number `next`; none: the client's.
    pub(super) fn spread(queue: &str, others: u32, next: Arc<AtomicU32>) -> Self {
        Self {
            queue: queue.into(),
            others,
            next,
        }
    }

    /// Options of the next job.
    pub(super) fn next(&self) -> Enqueue {
        let options = to(&self.queue);
        if self.others == 0 {
            return options;
        }
        options.tenant(name(self.next.fetch_add(1, Ordering::Relaxed) % self.others))
    }
}
