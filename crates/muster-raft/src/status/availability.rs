//! Tracks how long the leader has been able to commit entries without interruption.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::status::metrics::without_majority;
use crate::types::OpenRaft;

const SAMPLE_EVERY: Duration = Duration::from_millis(250);
/// A longer gap between two checks of the leader's availability means that the process was paused, which counts as an
/// outage.
const GAP_MAX: Duration = Duration::from_secs(1);

/// Tracks how long the leader has been able to commit entries without interruption. The term does not reveal such
/// outages, because a leader that loses its majority remains the leader. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Availability {
    raft: OpenRaft,
    /// The time without a response from a majority that counts as an outage.
    timeout: Duration,
    state: Arc<Mutex<State>>,
}

struct State {
    sampled_at: Instant,
    since: Option<Instant>,
}

impl Availability {
    pub(crate) fn new(raft: OpenRaft, timeout: Duration) -> Self {
        let state = Arc::new(Mutex::new(State {
            sampled_at: Instant::now(),
            since: None,
        }));
        Self { raft, timeout, state }
    }

    /// Returns the time at which the last outage ended, or `None` during an outage. Each call takes a sample, so the
    /// result is current even right after a pause.
    pub(crate) fn since(&self) -> Option<Instant> {
        let has_majority = without_majority(&self.raft).is_none_or(|silence| silence <= self.timeout);
        let mut state = self.state.lock();
        let now = Instant::now();
        let was_running = now - state.sampled_at <= GAP_MAX;
        state.sampled_at = now;
        state.since = has_majority.then(|| state.since.filter(|_| was_running).unwrap_or(now));
        state.since
    }

    pub(crate) async fn watch(self, stop: CancellationToken) {
        while stop.run_until_cancelled(crate::next_tick(SAMPLE_EVERY)).await.is_some() {
            self.since();
        }
    }
}
