//! Worker classes. For each interned subscription, a class tracks the tenants with ready jobs and the sessions with
//! free slots.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::fleets::FleetId;
use crate::collections::refs::{ClassRef, LineRef, SessionRef, TenantRef};
use crate::protocol::command::WorkerClass;
use crate::protocol::hash::digest;
use crate::protocol::ids::{Name, SessionId};

/// The sort key of a session among the sessions of its class that have free slots: most free slots first, then fewest
/// slots granted so far, then by id. The last element is the session's position in the session table.
pub(crate) type Ready = (Reverse<u64>, u64, SessionId, SessionRef);

/// The key that groups a tenant's lanes with jobs ready to start: the worker class that serves them, the number of
/// slots that their jobs take, and their line (a weighted queue, or all unweighted queues together).
pub(crate) type ReadyKey = (ClassRef, u32, LineRef);

#[derive(Debug)]
pub(crate) struct Class {
    pub(crate) what: Arc<WorkerClass>,
    /// The hash of `what`.
    pub(super) digest: u64,
    /// The fleet of this class: the group of worker classes that serve the same tenants, queues and kinds, within which
    /// fair shares apply.
    pub(crate) fleet: FleetId,
    /// The number of open worker sessions in this class.
    pub(crate) sessions: u32,
    /// The total slots that these sessions have been granted.
    pub(super) granted: u64,
    /// The number of sessions in this class that are detached: they belong to polling workers and have no stream.
    pub(super) detached: u32,
    /// The number of sessions in this class whose workers are draining and take no new jobs.
    pub(super) draining: u32,
    /// The number of detached (streamless) sessions for each worker name. A polling worker has one for each fetch and
    /// one for its poller.
    pub(super) polling: BTreeMap<Name, u32>,
    /// The tenants with ready jobs for this class, grouped by slots per job, in ascending order. The group for one slot
    /// always exists; the others exist only while they have ready lanes.
    pub(crate) width_groups: Vec<WidthGroup>,
    /// The sessions with free slots, excluding any session that is reserving its slots for a multi-slot job.
    pub(crate) ready: BTreeSet<Ready>,
    /// The session, if any, that is accumulating free slots for a job that needs more slots than any session has free.
    pub(crate) gather: Option<Gather>,
    /// Whether the class is in the list of classes that may have a job to assign.
    pub(crate) pending: bool,
}

/// The sort key that decides which tenant's job starts next: whether the tenant's slot guarantee is met, then its
/// fair-queueing tag (the guarantee tag while it is below its guarantee), then its position in the tenant table.
pub(crate) type TenantRank = (bool, u64, TenantRef);

/// The tenants that have ready jobs of one width (slots per job) for a worker class. The lanes that hold the jobs are
/// stored in each tenant.
#[derive(Debug)]
pub(crate) struct WidthGroup {
    pub(crate) slots: u32,
    /// The number of (tenant, line) pairs that have ready jobs in this group. A line is a weighted queue, or all of a
    /// tenant's unweighted queues together.
    pub(crate) places: u32,
    /// The tenants that have ready jobs in this group and are not blocked by their tenant-level limit, in the order in
    /// which they are served.
    pub(crate) runnable: BTreeSet<TenantRank>,
}

/// A session that reserves its free slots for a multi-slot job of `tenant` until `slots` of them are free.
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
            digest: digest(&*what),
            what,
            fleet,
            sessions: 0,
            granted: 0,
            detached: 0,
            draining: 0,
            polling: BTreeMap::new(),
            width_groups: vec![WidthGroup::new(1)],
            ready: BTreeSet::new(),
            gather: None,
            pending: false,
        }
    }

    /// Returns the number of workers in this class: one for each streaming session, and one for each distinct name
    /// among the polling workers.
    pub(crate) fn workers(&self) -> u64 {
        u64::from(self.sessions - self.detached) + self.polling.len() as u64
    }

    /// Returns whether the class has polling workers, which offer their slots only during a call, and they hold no job.
    pub(super) fn is_polling_idly(&self) -> bool {
        self.detached > 0 && self.granted == 0
    }

    /// Returns whether the class has workers and all of them are draining.
    pub(crate) fn is_draining(&self) -> bool {
        self.sessions > 0 && self.draining == self.sessions
    }

    /// Returns whether the class accepts jobs of this tenant.
    pub(crate) fn accepts(&self, tenant: &str) -> bool {
        self.what.accepts(tenant)
    }

    pub(crate) fn width_group(&self, slots: u32) -> Option<&WidthGroup> {
        let at = self
            .width_groups
            .binary_search_by_key(&slots, |group| group.slots)
            .ok()?;
        Some(&self.width_groups[at])
    }

    /// Returns the group of tenants whose ready jobs take `slots` slots each, creating the group if necessary.
    pub(super) fn width_group_mut(&mut self, slots: u32) -> &mut WidthGroup {
        let at = match self.width_groups.binary_search_by_key(&slots, |group| group.slots) {
            Ok(at) => at,
            Err(at) => {
                self.width_groups.insert(at, WidthGroup::new(slots));
                at
            }
        };
        &mut self.width_groups[at]
    }

    /// Removes the group for jobs that take `slots` slots if it has no ready jobs. The group for one slot is never
    /// removed.
    pub(super) fn drop_width_group_if_empty(&mut self, slots: u32) {
        if slots > 1 {
            self.width_groups
                .retain(|group| group.slots != slots || group.places > 0);
        }
    }

    /// Returns the largest number of free slots of any session in this class, excluding any session that is reserving
    /// its slots for a multi-slot job.
    pub(crate) fn most_free(&self) -> u64 {
        self.ready.first().map_or(0, |(Reverse(free), ..)| *free)
    }

    /// Returns the width groups of jobs that take at most `slots` slots.
    fn within(&self, slots: u64) -> impl Iterator<Item = &WidthGroup> {
        self.width_groups
            .iter()
            .take_while(move |group| u64::from(group.slots) <= slots)
    }

    /// Returns whether any tenant has a job ready for this class that takes at most `slots` slots.
    pub(super) fn has_runnable(&self, slots: u64) -> bool {
        self.within(slots).any(|group| !group.runnable.is_empty())
    }

    /// Returns the next tenant to serve, considering only jobs that take at most `slots` slots.
    pub(crate) fn next_tenant(&self, slots: u64) -> Option<TenantRef> {
        let firsts = self.within(slots).filter_map(|group| group.runnable.first());
        firsts.min().map(|(.., tenant)| *tenant)
    }
}
