//! Worker classes. For each interned subscription, a class tracks the tenants with ready jobs and the sessions with
//! free slots.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::fleets::FleetId;
use crate::collections::refs::{ClassRef, LineRef, SessionRef, TenantRef};
use crate::protocol::command::WorkerClass;
use crate::protocol::ids::{Name, SessionId};

/// Place of a session among the ready ones of its class: most free slots first, then least served, then by id.
pub(crate) type Ready = (Reverse<u64>, u64, SessionId, SessionRef);

/// A class, a number of slots, and a line of a tenant: there stand the lanes of that line which the class serves and whose jobs
/// take that many.
pub(crate) type ReadyKey = (ClassRef, u32, LineRef);

#[derive(Debug)]
pub(crate) struct Class {
    pub(crate) what: Arc<WorkerClass>,
    /// The fleet it belongs to.
    pub(crate) fleet: FleetId,
    /// Open sessions.
    pub(crate) sessions: u32,
    /// How many of them are detached.
    pub(super) detached: u32,
    /// The number of sessions that are draining.
    pub(super) draining: u32,
    /// The detached ones by worker name. A polling worker has one for each fetch, and its poller.
    pub(super) polling: BTreeMap<Name, u32>,
    /// By the slots that a job takes, ascending. That for one slot is always there, others while lanes stand on them.
    pub(crate) shelves: Vec<WidthGroup>,
    /// Sessions with free slots, but for the one that gathers them.
    pub(crate) ready: BTreeSet<Ready>,
    /// A session whose free slots are kept together for a job that takes more than any session has free.
    pub(crate) gather: Option<Gather>,
    /// It is on the list of classes that may have something to assign.
    pub(crate) hot: bool,
}

/// Where a tenant stands among the runnable ones: whether it has all that it is guaranteed, its tag among those of which the same
/// is true, its number.
pub(crate) type TenantRank = (bool, u64, TenantRef);

/// Who waits for a class with jobs that take one number of slots. The lanes themselves stand with their tenants.
#[derive(Debug)]
pub(crate) struct WidthGroup {
    pub(crate) slots: u32,
    /// Places on it where tenants have lanes.
    pub(crate) places: u32,
    /// Tenants with lanes here and open gates, in the order in which they are served.
    pub(crate) runnable: BTreeSet<TenantRank>,
}

/// Which session keeps its free slots, for whom, and until how many are free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gather {
    pub(crate) session: SessionRef,
    pub(crate) tenant: TenantRef,
    pub(crate) slots: u32,
}

impl WidthGroup {
    fn new(slots: u32) -> Self {
        Self {
            slots,
            places: 0,
            runnable: BTreeSet::new(),
        }
    }
}

impl Class {
    pub(crate) fn new(what: Arc<WorkerClass>, fleet: FleetId) -> Self {
        Self {
            what,
            fleet,
            sessions: 0,
            detached: 0,
            draining: 0,
            polling: BTreeMap::new(),
            shelves: vec![WidthGroup::new(1)],
            ready: BTreeSet::new(),
            gather: None,
            hot: false,
        }
    }

    /// The number of workers: one for each stream, and one for each name that polls.
    pub(crate) fn workers(&self) -> u64 {
        u64::from(self.sessions - self.detached) + self.polling.len() as u64
    }

    /// Whether it has workers, and all of them are draining.
    pub(crate) fn is_draining(&self) -> bool {
        self.sessions > 0 && self.draining == self.sessions
    }

    /// Whether it serves the tenant at all.
    pub(crate) fn accepts(&self, tenant: &str) -> bool {
        self.what.accepts(tenant)
    }

    pub(crate) fn shelf(&self, slots: u32) -> Option<&WidthGroup> {
        let at = self.shelves.binary_search_by_key(&slots, |shelf| shelf.slots).ok()?;
        Some(&self.shelves[at])
    }

    /// The shelf for this many slots; made if it is not there.
    pub(super) fn shelf_mut(&mut self, slots: u32) -> &mut WidthGroup {
        let at = match self.shelves.binary_search_by_key(&slots, |shelf| shelf.slots) {
            Ok(at) => at,
            Err(at) => {
                self.shelves.insert(at, WidthGroup::new(slots));
                at
            }
        };
        &mut self.shelves[at]
    }

    /// Forgets a shelf on which nothing stands.
    pub(super) fn drop_shelf_if_empty(&mut self, slots: u32) {
        if slots > 1 {
            self.shelves.retain(|shelf| shelf.slots != slots || shelf.places > 0);
        }
    }

    /// Most slots that one of its sessions has free, but for the one that gathers.
    pub(crate) fn most_free(&self) -> u64 {
        self.ready.first().map_or(0, |(Reverse(free), ..)| *free)
    }

    /// Shelves of jobs that take at most this many slots.
    fn within(&self, slots: u64) -> impl Iterator<Item = &WidthGroup> {
        self.shelves
            .iter()
            .take_while(move |shelf| u64::from(shelf.slots) <= slots)
    }

    /// Somebody is runnable with jobs that take at most this many slots.
    pub(super) fn has_runnable(&self, slots: u64) -> bool {
        self.within(slots).any(|shelf| !shelf.runnable.is_empty())
    }

    /// The tenant that is served next, of those with jobs that take at most this many slots.
    pub(crate) fn next_tenant(&self, slots: u64) -> Option<TenantRef> {
        let firsts = self.within(slots).filter_map(|shelf| shelf.runnable.first());
        firsts.min().map(|(.., tenant)| *tenant)
    }
}
