//! Timers that are ordered separately for each tenant, so that a tenant's due timers can be found without passing those
//! of other tenants.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::small_map::SmallMap;
use crate::protocol::ids::{TenantId, Timestamp};

/// A timer that sorts by its time first.
pub(crate) trait Timed: Ord {
    fn at(&self) -> Timestamp;
}

impl<A: Ord> Timed for (Timestamp, A) {
    fn at(&self) -> Timestamp {
        self.0
    }
}

impl<A: Ord, B: Ord> Timed for (Timestamp, A, B) {
    fn at(&self) -> Timestamp {
        self.0
    }
}

#[derive(Debug)]
pub(crate) struct TimerQueue<T> {
    by_owner: BTreeMap<TenantId, SmallMap<T, ()>>,
    /// The time of each owner's first timer.
    firsts: BTreeSet<(Timestamp, TenantId)>,
}

impl<T> Default for TimerQueue<T> {
    fn default() -> Self {
        Self {
            by_owner: BTreeMap::new(),
            firsts: BTreeSet::new(),
        }
    }
}

impl<T: Timed> PartialEq for TimerQueue<T> {
    fn eq(&self, other: &Self) -> bool {
        self.firsts == other.firsts && self.by_owner.keys().all(|owner| self.of(*owner).eq(other.of(*owner)))
    }
}

impl<T: Timed> TimerQueue<T> {
    pub(crate) fn insert(&mut self, owner: TenantId, timer: T) {
        let timers = self.by_owner.entry(owner).or_default();
        let first = timers.first().map(|(first, ())| first.at());
        if first.is_none_or(|first| timer.at() < first) {
            if let Some(first) = first {
                self.firsts.remove(&(first, owner));
            }
            self.firsts.insert((timer.at(), owner));
        }
        timers.insert(timer, ());
    }

    /// Removes a timer, and returns whether it existed.
    pub(crate) fn remove(&mut self, owner: TenantId, timer: &T) -> bool {
        let Entry::Occupied(mut timers) = self.by_owner.entry(owner) else {
            return false;
        };
        let len = timers.get().len();
        timers.get_mut().remove(timer);
        if timers.get().len() == len {
            return false;
        }
        let first = timers.get().first().map(|(first, ())| first.at());
        if first.is_none_or(|first| timer.at() < first) {
            self.firsts.remove(&(timer.at(), owner));
            self.firsts.extend(first.map(|first| (first, owner)));
        }
        if first.is_none() {
            timers.remove();
        }
        true
    }

    /// Returns the time of the earliest timer.
    pub(crate) fn first(&self) -> Option<Timestamp> {
        self.firsts.first().map(|(at, _)| *at)
    }

    pub(crate) fn first_of(&self, owner: TenantId) -> Option<&T> {
        Some(self.by_owner.get(&owner)?.first()?.0)
    }

    /// Returns an owner's timers in order.
    pub(crate) fn of(&self, owner: TenantId) -> impl Iterator<Item = &T> {
        self.by_owner.get(&owner).into_iter().flat_map(SmallMap::keys)
    }

    /// Returns the owners that have a timer at or before `now`, in the order of their first timers.
    pub(crate) fn due_owners(&self, now: Timestamp) -> impl Iterator<Item = TenantId> {
        self.firsts
            .iter()
            .take_while(move |(at, _)| *at <= now)
            .map(|(_, owner)| *owner)
    }
}
