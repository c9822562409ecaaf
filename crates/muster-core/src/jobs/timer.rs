//! Timers, stored as sets ordered by due time.
//!
//! A timer exists only while it has work to do. Its order depends on persisted fields, so a restored core fires the
//! same timers in the same order. A job has at most one timer, determined by its state. Limiters (gates) have separate
//! timers, ordered by name.
//!
//! Timers use replicated time, the clock that the log entries carry. Jobs that wait for a wall-clock time (the *time of
//! day*) are in a separate set, so a clock reset does not modify them.

use crate::collections::refs::{JobRef, Position};
use crate::collections::timer_queue::{Timed, TimerQueue};
use crate::dispatch::FleetId;
use crate::protocol::ids::{LogIndex, TenantId, Timestamp};
use crate::stats::ALL_TENANTS;

/// The action that a timer triggers. The order of the variants is part of the stored keys of cold timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TimerKind {
    /// A scheduled or retrying job becomes available.
    Due,
    /// A job that is waiting for a wall-clock time becomes available.
    TimeOfDay,
    /// A job that never started expires.
    Expiry,
    /// An attempt times out.
    Timeout,
    /// The fair-share state of a fleet of workers that has no sessions is removed.
    Fleet,
    /// A job's wait for an event times out.
    Event,
    /// A provisionally suspended job runs again.
    Recheck,
}

/// A timer for a job or a fleet of workers. `order` is the job's sequence number or the fleet's id, and is unique among
/// timers of the same kind. `target` is the job's table position. For [`TimerKind::TimeOfDay`], `at` is a wall-clock
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timer {
    pub(crate) at: Timestamp,
    pub(crate) what: TimerKind,
    pub(crate) order: u64,
    pub(crate) target: JobRef,
}

impl Timer {
    pub(crate) fn fleet(at: Timestamp, fleet: FleetId) -> Self {
        Self {
            at,
            what: TimerKind::Fleet,
            order: fleet,
            target: JobRef::FIRST,
        }
    }
}

impl Timed for Timer {
    fn at(&self) -> Timestamp {
        self.at
    }
}

/// Returns the tenant in whose order a timer fires, given the log index at which its job or step was `created`.
///
/// Timers from before [`crate::MetaRow::fair_timers_from`] remain in one common order under `ALL_TENANTS`, because the
/// stored index of cold timers has them in that order.
pub(crate) fn timer_owner(fair_from: LogIndex, tenant: TenantId, created: LogIndex) -> TenantId {
    if (1..=created).contains(&fair_from) {
        tenant
    } else {
        ALL_TENANTS
    }
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Timers {
    /// The timers with a replicated time (first queue) and with a wall-clock time (second queue).
    pub(crate) queues: [TimerQueue<Timer>; 2],
}

impl Timers {
    pub(crate) fn insert(&mut self, owner: TenantId, timer: Timer) {
        self.queues[usize::from(timer.what == TimerKind::TimeOfDay)].insert(owner, timer);
    }

    pub(crate) fn remove(&mut self, owner: TenantId, timer: &Timer) {
        self.queues[usize::from(timer.what == TimerKind::TimeOfDay)].remove(owner, timer);
    }

    /// Returns the replicated time of an owner's earliest timer, and that timer.
    pub(crate) fn first_of(&self, owner: TenantId, clock_offset: i64) -> Option<(Timestamp, Timer)> {
        let [relative, wall_clock] = &self.queues;
        let relative = relative.first_of(owner).map(|timer| (timer.at, *timer));
        let wall_clock = wall_clock
            .first_of(owner)
            .map(|timer| (replicated(timer.at, clock_offset), *timer));
        relative
            .into_iter()
            .chain(wall_clock)
            .min_by_key(|(at, timer)| (*at, timer.what))
    }
}

/// Returns the replicated time of the earliest timer in a pair of queues for replicated and wall-clock time.
pub(crate) fn first_due<T: Timed>([relative, wall_clock]: &[TimerQueue<T>; 2], clock_offset: i64) -> Option<Timestamp> {
    let wall_clock = wall_clock.first().map(|at| replicated(at, clock_offset));
    relative.first().into_iter().chain(wall_clock).min()
}

/// Converts a wall-clock time to replicated time.
pub(crate) fn replicated(time_of_day: Timestamp, offset: i64) -> Timestamp {
    time_of_day.saturating_add_signed(offset.saturating_neg())
}
