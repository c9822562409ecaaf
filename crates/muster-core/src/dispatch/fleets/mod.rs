//! Fleets: the workers that serve the same tenants, queues and kinds, regardless of labels.
//!
//! Each fleet has its own fair-queueing virtual time and its own tag for each active tenant, so a tenant's usage of one
//! fleet does not affect its share of another.

mod check;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::collections::refs::ClassRef;
use crate::jobs::timer::{Timer, Timers};
use crate::protocol::command::WorkerClass;
use crate::protocol::hash::FixedState;
use crate::protocol::ids::{Millis, Timestamp};
use crate::stats::ALL_TENANTS;
use crate::storage::row::{Changes, FleetKey, FleetRow, Row, RowKey};

/// The id of a fleet: the workers that serve the same tenants, queues and kinds. Ids are never reused.
pub(crate) type FleetId = u64;

/// How long the fair-share state of a fleet of workers is retained after its last session closes, so that restarting
/// all of its workers does not reset the tenants' shares.
const IDLE_RETENTION: Millis = 3_600_000;
/// The maximum number of worker fleets without sessions whose fair-share state is retained.
const IDLE_FLEETS_MAX: usize = 1_024;

#[derive(Debug)]
struct Fleet {
    row: FleetRow,
    /// The classes of worker sessions that make up the fleet.
    classes: BTreeSet<ClassRef>,
    dirty: bool,
    written: bool,
}

/// The fair-share state of all fleets. A fleet is the workers that serve the same tenants, queues and kinds.
#[derive(Debug, Default)]
pub(crate) struct Fleets {
    by_id: HashMap<FleetId, Fleet, FixedState>,
    by_key: BTreeMap<FleetKey, FleetId>,
    /// The fleets that have no worker sessions, longest idle first.
    idle: BTreeSet<(Timestamp, FleetId)>,
    /// The fleets that have changed since the last checkpoint. Some may have been removed since.
    marked: Vec<FleetId>,
    /// The number of fleets that have changed since the last checkpoint and still exist.
    marked_count: usize,
    /// The removed fleets whose stored rows the next checkpoint must delete.
    deleted: Vec<FleetId>,
}

impl FleetKey {
    pub(crate) fn of(class: &WorkerClass) -> Self {
        Self {
            tenants: class.tenants.clone(),
            queues: class.queues.clone(),
            kinds: class.kinds.clone(),
        }
    }
}

/// Returns the timer that removes a fleet of workers that has had no sessions since `since`.
fn timer(since: Timestamp, id: FleetId) -> Timer {
    Timer::fleet(since.saturating_add(IDLE_RETENTION), id)
}

impl Fleets {
    pub(super) fn get(&self, id: FleetId) -> Option<&FleetRow> {
        self.by_id.get(&id).map(|fleet| &fleet.row)
    }

    /// Returns the fleet's fair-queueing virtual time: the start tag of the job that started most recently.
    pub(super) fn virtual_time(&self, id: FleetId) -> u64 {
        self.get(id).map_or(0, |fleet| fleet.virtual_time)
    }

    /// Returns the fleet's separate fair-queueing virtual time for jobs that start under a tenant's slot guarantee.
    pub(super) fn guarantee_time(&self, id: FleetId) -> u64 {
        self.get(id).map_or(0, |fleet| fleet.guarantee_time)
    }

    pub(super) fn set_virtual_time(&mut self, id: FleetId, time: u64) {
        self.change(id, |fleet| fleet.virtual_time = time);
    }

    pub(super) fn set_guarantee_time(&mut self, id: FleetId, time: u64) {
        self.change(id, |fleet| fleet.guarantee_time = time);
    }

    fn change(&mut self, id: FleetId, change: impl FnOnce(&mut FleetRow)) {
        let Some(fleet) = self.by_id.get_mut(&id) else { return };
        change(&mut fleet.row);
        if !std::mem::replace(&mut fleet.dirty, true) {
            self.marked.push(id);
            self.marked_count += 1;
        }
    }

    /// Adds a new class of worker sessions to the fleet that serves the same tenants, queues and kinds, and returns the
    /// fleet's id. If the fleet does not exist, creates it with the id `next`.
    pub(super) fn join(&mut self, key: FleetKey, class: ClassRef, next: &mut FleetId, timers: &mut Timers) -> FleetId {
        let id = match self.by_key.get(&key) {
            Some(id) => *id,
            None => self.create(key, next, timers),
        };
        if let Some(fleet) = self.by_id.get_mut(&id) {
            fleet.classes.insert(class);
            let since = fleet.row.idle_since;
            if since != 0 {
                self.idle.remove(&(since, id));
                timers.remove(ALL_TENANTS, &timer(since, id));
                self.change(id, |fleet| fleet.idle_since = 0);
            }
        }
        id
    }

    fn create(&mut self, key: FleetKey, next: &mut FleetId, timers: &mut Timers) -> FleetId {
        let id = *next;
        *next += 1;
        let row = FleetRow {
            id,
            key,
            virtual_time: 0,
            idle_since: 0,
            guarantee_time: 0,
        };
        self.add(row, false, timers);
        self.change(id, |_| {});
        id
    }

    fn add(&mut self, row: FleetRow, written: bool, timers: &mut Timers) {
        let (id, since) = (row.id, row.idle_since);
        self.by_key.insert(row.key.clone(), id);
        let fleet = Fleet {
            row,
            classes: BTreeSet::new(),
            dirty: false,
            written,
        };
        self.by_id.insert(id, fleet);
        if since != 0 {
            self.idle.insert((since, id));
            timers.insert(ALL_TENANTS, timer(since, id));
        }
    }

    /// Removes a class of worker sessions from its fleet. A fleet without classes is retained for a limited time.
    pub(super) fn leave(&mut self, id: FleetId, class: ClassRef, now: Timestamp, timers: &mut Timers) {
        let Some(fleet) = self.by_id.get_mut(&id) else { return };
        fleet.classes.remove(&class);
        if !fleet.classes.is_empty() {
            return;
        }
        // An `idle_since` of 0 would mean that the fleet has sessions.
        let since = now.max(1);
        self.change(id, |fleet| fleet.idle_since = since);
        self.idle.insert((since, id));
        timers.insert(ALL_TENANTS, timer(since, id));
        if self.idle.len() > IDLE_FLEETS_MAX
            && let Some((_, oldest)) = self.idle.first().copied()
        {
            self.forget(oldest, timers);
        }
    }

    /// Removes a fleet that has no worker sessions. The tenants' fair-share records for it are pruned lazily.
    pub(crate) fn forget(&mut self, id: FleetId, timers: &mut Timers) {
        let Some(fleet) = self.by_id.remove(&id) else { return };
        let since = fleet.row.idle_since;
        self.idle.remove(&(since, id));
        timers.remove(ALL_TENANTS, &timer(since, id));
        self.by_key.remove(&fleet.row.key);
        self.marked_count -= usize::from(fleet.dirty);
        if fleet.written {
            self.deleted.push(id);
        }
    }

    /// Restores a stored fleet. Returns false if the fleet already exists.
    pub(crate) fn restore(&mut self, row: FleetRow, timers: &mut Timers) -> bool {
        let new = !self.by_id.contains_key(&row.id);
        if new {
            self.add(row, true, timers);
        }
        new
    }

    /// Returns whether the fleet with this key exists and has worker sessions.
    pub(crate) fn is_in_use(&self, key: &FleetKey) -> bool {
        let fleet = self.by_key.get(key).and_then(|id| self.get(*id));
        fleet.is_some_and(|fleet| fleet.idle_since == 0)
    }

    /// Returns the stored form of every fleet, ordered by id.
    pub(crate) fn rows(&self) -> Vec<FleetRow> {
        let mut rows: Vec<_> = self.by_id.values().map(|fleet| fleet.row.clone()).collect();
        rows.sort_unstable_by_key(|row| row.id);
        rows
    }

    /// Returns the number of fleet rows that the next checkpoint must write or delete, as `take_changes` would produce
    /// them.
    pub(crate) fn changes_len(&self) -> usize {
        self.marked_count + self.deleted.len()
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        self.marked_count = 0;
        for id in std::mem::take(&mut self.marked) {
            if let Some(fleet) = self.by_id.get_mut(&id)
                && std::mem::take(&mut fleet.dirty)
            {
                fleet.written = true;
                changes.put.push(Row::Fleet(fleet.row.clone()));
            }
        }
        let gone = std::mem::take(&mut self.deleted);
        changes.delete.extend(gone.into_iter().map(RowKey::Fleet));
    }
}
