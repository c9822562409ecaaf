//! Shared values through which the apply path notifies the scheduler without sending a message per entry.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use muster_core::{SessionId, Timestamp};
use parking_lot::Mutex;

/// The timestamp value that means that no timer is pending.
const NEVER: u64 = u64::MAX;

/// Shared values through which the state machine passes its time, its next due timer and session changes to the
/// leader's scheduler. Written for each applied entry, and read by the scheduler when it wakes.
#[derive(Debug)]
pub(crate) struct SchedulerSignals {
    now: AtomicU64,
    next_due: AtomicU64,
    /// The due time that the scheduler's timer is set to. Only an earlier due time requires a wake-up.
    armed: AtomicU64,
    roster_changed: AtomicBool,
    /// The worker sessions that were renewed since the scheduler last woke. If each renewal were a message, a delayed
    /// scheduler would expire the sessions whose renewals are still in its mailbox.
    renewed: Mutex<BTreeSet<SessionId>>,
    /// True while this node's scheduler is active as the leader.
    leads: AtomicBool,
}

impl Default for SchedulerSignals {
    fn default() -> Self {
        Self {
            now: AtomicU64::new(0),
            next_due: AtomicU64::new(NEVER),
            armed: AtomicU64::new(NEVER),
            roster_changed: AtomicBool::new(false),
            renewed: Mutex::default(),
            leads: AtomicBool::new(false),
        }
    }
}

impl SchedulerSignals {
    /// Records an applied entry. Returns true if the scheduler must be woken.
    pub(crate) fn applied(&self, now: Timestamp, next_due: Option<Timestamp>, roster_changed: bool) -> bool {
        let next_due = next_due.unwrap_or(NEVER);
        self.now.store(now, Ordering::SeqCst);
        self.next_due.store(next_due, Ordering::SeqCst);
        let news = roster_changed && !self.roster_changed.swap(true, Ordering::SeqCst);
        // The scheduler writes `armed` before it reads `next_due`, and this function does the reverse, so at least one
        // of them sees the other's write.
        let earlier = next_due < self.armed.load(Ordering::SeqCst);
        self.leads() && (news || earlier)
    }

    /// Makes the scheduler reload its list of worker sessions after a snapshot has replaced the state.
    pub(crate) fn restored(&self) {
        self.roster_changed.store(true, Ordering::SeqCst);
    }

    /// Initialises the shared values with the state machine's time and next due timer when this node becomes the
    /// leader, and enables wake-ups.
    pub(crate) fn begin(&self, now: Timestamp, next_due: Option<Timestamp>) {
        self.now.fetch_max(now, Ordering::SeqCst);
        self.next_due.store(next_due.unwrap_or(NEVER), Ordering::SeqCst);
        self.armed.store(NEVER, Ordering::SeqCst);
        self.leads.store(true, Ordering::SeqCst);
    }

    pub(crate) fn end(&self) {
        self.leads.store(false, Ordering::SeqCst);
    }

    pub(crate) fn leads(&self) -> bool {
        self.leads.load(Ordering::SeqCst)
    }

    /// Returns the state machine's time as of the last applied log entry.
    pub(crate) fn now(&self) -> Timestamp {
        self.now.load(Ordering::SeqCst)
    }

    /// Returns the time to which the scheduler must set its timer, or `None` if no timer is pending. From now on, only
    /// an earlier due time wakes the scheduler.
    pub(crate) fn arm(&self) -> Option<Timestamp> {
        loop {
            let next_due = self.next_due.load(Ordering::SeqCst);
            self.armed.store(next_due, Ordering::SeqCst);
            if self.next_due.load(Ordering::SeqCst) >= next_due {
                return (next_due != NEVER).then_some(next_due);
            }
        }
    }

    pub(crate) fn renew(&self, sessions: &[SessionId]) {
        self.renewed.lock().extend(sessions);
    }

    pub(crate) fn take_renewed(&self) -> BTreeSet<SessionId> {
        std::mem::take(&mut self.renewed.lock())
    }

    pub(crate) fn roster_changed(&self) -> bool {
        self.roster_changed.load(Ordering::SeqCst)
    }

    pub(crate) fn take_roster_changed(&self) -> bool {
        self.roster_changed.swap(false, Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wakes_only_for_earlier_due_time_or_roster_change() {
        let signals = SchedulerSignals::default();
        assert!(!signals.applied(1, Some(10), true), "nobody leads here");
        assert!(signals.take_roster_changed());
        signals.begin(1, Some(10));
        assert_eq!(signals.arm(), Some(10));
        assert!(!signals.applied(2, Some(10), false));
        assert!(!signals.applied(3, Some(11), false));
        assert!(!signals.applied(4, None, false));
        assert!(signals.applied(5, Some(9), false));
        assert_eq!(signals.arm(), Some(9));
        assert!(signals.applied(6, None, true));
        assert!(!signals.applied(7, None, true), "it was told already");
        assert!(signals.take_roster_changed());
        signals.end();
        assert!(!signals.applied(8, Some(1), true));
    }
}
