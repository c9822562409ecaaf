//! Tracks the time of the last contact with a leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The time at which this node last received a message from a leader of its cluster. Cheap to clone; clones share their
/// state.
#[derive(Clone, Debug)]
pub(crate) struct Contact(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    created_at: Instant,
    /// The time of the last message from a leader, in milliseconds after `created_at`.
    last_contact: AtomicU64,
}

impl Contact {
    /// Creates a tracker that counts startup as contact with a leader, which gives the leader time to reach this node.
    pub(crate) fn new() -> Self {
        Self(Arc::new(Inner {
            created_at: Instant::now(),
            last_contact: AtomicU64::new(0),
        }))
    }

    pub(crate) fn touch(&self) {
        let since = self.0.created_at.elapsed().as_millis() as u64;
        self.0.last_contact.store(since, Ordering::Relaxed);
    }

    /// Returns the time since this node last received a message from a leader.
    pub(crate) fn silence(&self) -> Duration {
        let last_contact = Duration::from_millis(self.0.last_contact.load(Ordering::Relaxed));
        self.0.created_at.elapsed().saturating_sub(last_contact)
    }
}
