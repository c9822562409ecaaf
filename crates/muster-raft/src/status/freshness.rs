//! Computes an upper bound on the staleness of this node's state.
//!
//! The node requests a quorum-confirmed read index. Once it has applied that index, its state includes everything
//! acknowledged before the request. The bound uses only this node's monotonic clock. The last heartbeat would not give
//! a valid bound, because a leader that has lost its quorum still sends heartbeats.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use muster_core::LogIndex;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of leader-confirmed read indexes that are retained to bound the staleness of local reads. Several are
/// needed because the newest may be ahead of the applied index.
const CONFIRMATIONS_MAX: usize = 16;

/// The most recent read indexes that a leader confirmed, which bound the staleness of this node's state. Cheap to
/// clone; clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Confirmations {
    recent: Arc<Mutex<VecDeque<Confirmation>>>,
    /// The first read index that was confirmed after the node started.
    first: Arc<OnceLock<LogIndex>>,
}

#[derive(Clone, Copy, Debug)]
struct Confirmation {
    requested_at: Instant,
    index: LogIndex,
}

impl Confirmations {
    /// Records a leader's confirmation that the state at `index` includes every write acknowledged before
    /// `requested_at`.
    pub(crate) fn add(&self, requested_at: Instant, index: LogIndex) {
        self.first.get_or_init(|| index);
        let mut kept = self.recent.lock();
        if kept.len() >= CONFIRMATIONS_MAX {
            kept.pop_front();
        }
        kept.push_back(Confirmation { requested_at, index });
    }

    /// Returns whether the state at index `applied` includes every write that was acknowledged before the node started.
    pub(crate) fn has_caught_up(&self, applied: LogIndex) -> bool {
        self.first.get().is_some_and(|first| *first <= applied)
    }

    /// Returns an upper bound on the staleness at `now` of the state at index `applied`, or `None` if that state is
    /// behind every retained read index.
    pub(crate) fn age(&self, applied: LogIndex, now: Instant) -> Option<Duration> {
        let kept = self.recent.lock();
        let newest = kept
            .iter()
            .filter(|confirmation| confirmation.index <= applied)
            .map(|confirmation| confirmation.requested_at)
            .max()?;
        Some(now.saturating_duration_since(newest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_counts_from_newest_applied_confirmation() {
        let confirmations = Confirmations::default();
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        assert_eq!(confirmations.age(100, start), None);
        confirmations.add(start, 10);
        confirmations.add(after(1_000), 20);
        confirmations.add(after(2_000), 30);
        let age = |applied| confirmations.age(applied, after(2_500)).map(|age| age.as_millis());
        assert_eq!(age(9), None);
        assert_eq!(age(10), Some(2_500));
        assert_eq!(age(29), Some(1_500));
        assert_eq!(age(30), Some(500));
        for number in 0..100 {
            confirmations.add(after(3_000 + number), 1_000 + number);
        }
        assert_eq!(confirmations.age(30, after(4_000)), None, "too far behind to say");
        assert!(confirmations.age(1_099, after(4_000)).is_some());
    }

    #[test]
    fn node_has_caught_up_once_it_has_applied_the_first_confirmation() {
        let confirmations = Confirmations::default();
        assert!(!confirmations.has_caught_up(100));
        for index in 10..100 {
            confirmations.add(Instant::now(), index);
        }
        assert_eq!(
            [9, 10].map(|applied| confirmations.has_caught_up(applied)),
            [false, true]
        );
    }
}
