//! The lengths and bounds of the lists of cold timers.

use std::collections::{BTreeMap, BTreeSet};

use super::buffer::{BufferedStore, encode};
use super::key::{self, Tag, TimerList, TimerSet};
use super::summary::Summary;
use super::{ColdError, ColdList, Direction};
use crate::collections::timer_queue::TimerQueue;
use crate::protocol::ids::Timestamp;
use crate::stats::ALL_TENANTS;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ColdTimerList {
    pub(super) entries: ColdList,
    /// Whether the list is known to have an entry at its lower bound.
    pub(super) is_exact: bool,
    /// The time since which searches of the list have found no due timer.
    pub(super) searched_since: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub(crate) struct ColdTimers {
    /// The lists that are not empty.
    pub(super) lists: BTreeMap<TimerList, ColdTimerList>,
    /// The lower bounds of the lists with replicated times, and of those with wall-clock times.
    pub(crate) bounds: [TimerQueue<(Timestamp, TimerSet)>; 2],
    changed: BTreeSet<TimerList>,
}

impl ColdTimers {
    pub(super) fn read(store: &BufferedStore, summary: &Summary) -> Result<Self, ColdError> {
        let mut timers = Self::default();
        for (set, entries) in TimerSet::ALL.into_iter().zip(summary.timers) {
            timers.change((ALL_TENANTS, set), |list| list.entries = entries);
        }
        for entry in store.scan(Tag::TimerSummary.range(), Direction::Ascending) {
            let (id, entries) = store.decode(&entry?.1)?;
            timers.change(id, |list| list.entries = entries);
        }
        timers.changed.clear();
        Ok(timers)
    }

    /// Stores the changed lists. The common ones are part of `summary`.
    pub(super) fn write(&mut self, store: &mut BufferedStore, summary: &mut Summary) {
        for id @ (owner, set) in std::mem::take(&mut self.changed) {
            let entries = self.entries(id);
            if owner == ALL_TENANTS {
                summary.timers[set as usize] = entries.unwrap_or_default();
            } else {
                store.write(
                    key::timer_summary(id),
                    entries.map(|entries| encode(&(id, entries), 64)),
                );
            }
        }
    }

    pub(super) fn entries(&self, id: TimerList) -> Option<ColdList> {
        Some(self.lists.get(&id)?.entries)
    }

    pub(super) fn change(&mut self, id @ (owner, set): TimerList, change: impl FnOnce(&mut ColdTimerList)) {
        let list = self.lists.entry(id).or_default();
        let bound = |list: &ColdTimerList| list.entries.lower().map(|lower| (lower.0, set));
        let before = bound(list);
        change(list);
        let (after, bounds) = (bound(list), &mut self.bounds[usize::from(set.is_wall_clock())]);
        if let Some(before) = before.filter(|before| Some(*before) != after) {
            bounds.remove(owner, &before);
        }
        match after {
            Some(after) => bounds.insert(owner, after),
            None => drop(self.lists.remove(&id)),
        }
        self.changed.insert(id);
    }
}
