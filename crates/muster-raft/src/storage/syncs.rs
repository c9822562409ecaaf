//! Detects that the log's disk has stalled.
//!
//! openraft acknowledges heartbeats without waiting for the disk. The leader would then count a follower towards its
//! majority although nothing can commit, and would expire the leases that workers could not renew.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The time without a completed append after which a follower withholds its responses.
const STALL: Duration = Duration::from_millis(100);
/// The interval between checks during a stall.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The appends that are waiting for the disk. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct PendingSyncs(Arc<Mutex<Pending>>);

#[derive(Default)]
struct Pending {
    count: usize,
    /// The time of the last progress, or `None` if no append is waiting.
    since: Option<Instant>,
}

impl PendingSyncs {
    pub(super) fn started(&self, now: Instant) {
        let mut pending = self.0.lock();
        pending.count += 1;
        pending.since.get_or_insert(now);
    }

    pub(super) fn completed(&self) {
        let mut pending = self.0.lock();
        pending.count -= 1;
        pending.since = (pending.count > 0).then(Instant::now);
    }

    pub(crate) async fn wait_while_stalled(&self) {
        while self.0.lock().since.is_some_and(|since| since.elapsed() > STALL) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
