//! Tracks whether clients use this node. The leader replicates to such a node without delay (`peer/pacing.rs`).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::sink::ApplySink;

/// How long a node counts as having local clients after a read or a proposal. The leader replicates to such a node
/// without delay.
const USED_FOR: Duration = Duration::from_secs(1);

/// Tracks recent client activity on this node. Cheap to clone; clones share their state.
#[derive(Clone)]
pub(crate) struct LocalClients {
    sink: Arc<dyn ApplySink>,
    last_call: Arc<Mutex<Option<Instant>>>,
}

impl LocalClients {
    pub(crate) fn new(sink: Arc<dyn ApplySink>) -> Self {
        Self {
            sink,
            last_call: Arc::default(),
        }
    }

    pub(crate) fn record_call(&self) {
        *self.last_call.lock() = Some(Instant::now());
    }

    /// Returns true if a client may be waiting for this node to apply an entry.
    pub(crate) fn are_present(&self) -> bool {
        let last_call = *self.last_call.lock();
        last_call.is_some_and(|at| at.elapsed() < USED_FOR) || self.sink.has_listeners()
    }
}
