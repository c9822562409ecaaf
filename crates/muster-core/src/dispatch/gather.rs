//! Reserves ("gathers") free slots for a job that needs more slots than any worker session has free.
//!
//! When it is such a job's turn, one session of the worker class stops starting jobs until it has enough free slots,
//! and then serves that tenant. Only one session per class gathers, so the idle capacity is limited, and gathering ends
//! at the latest when the session's attempts have ended.
//!
//! The session's row records the tenant and the number of slots. Each log entry checks whether gathering is still
//! needed.

use super::class::Gather;
use super::fleets::FleetId;
use super::lane::LaneState;
use crate::collections::refs::{ClassRef, LaneRef, SessionRef, TenantRef};
use crate::core::Core;
use crate::storage::row::GatherRow;

/// The maximum number of sessions that are considered for reserving slots for a multi-slot job, in order of most free
/// slots. More would be needed only if workers offered fewer slots than they declared.
const CANDIDATES_MAX: usize = 32;

/// The state of a session's reservation of slots for a multi-slot job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The session has not yet reserved enough slots for the multi-slot job.
    Waiting,
    /// The session has reserved enough slots to start the multi-slot job.
    Full,
    /// The reservation cannot succeed: the tenant no longer has a runnable job that needs this many slots, or the
    /// session can never free that many.
    Futile,
    /// Another session has more free slots and should take over the reservation.
    Overtaken,
}

impl Core {
    /// Returns whether a class of workers has both a waiting job and the free slots for it, or needs to start or update
    /// a reservation of slots for a multi-slot job.
    pub(super) fn is_assignable(&self, number: ClassRef) -> bool {
        let class = &self.dispatch.classes[number];
        match &class.gather {
            Some(gather) => self.progress(number, gather) != Progress::Waiting || class.has_runnable(class.most_free()),
            None => !class.ready.is_empty() && class.has_runnable(self.reach(number)),
        }
    }

    /// Returns the largest number of slots that a job may need in order to be selected for this class of workers: the
    /// most that one of its sessions has free or could reserve.
    pub(crate) fn reach(&self, number: ClassRef) -> u64 {
        let class = &self.dispatch.classes[number];
        let free = class.most_free();
        let wider = class
            .width_groups
            .last()
            .is_some_and(|group| u64::from(group.slots) > free);
        if !wider || class.gather.is_some() {
            return free;
        }
        let sessions = class.ready.iter().take(CANDIDATES_MAX);
        sessions
            .map(|(.., session)| self.sessions[*session].reach())
            .max()
            .unwrap_or(0)
    }

    fn progress(&self, class: ClassRef, gather: &Gather) -> Progress {
        let session = &self.sessions[gather.session];
        let waits = self.dispatch.classes[class]
            .width_group(gather.slots)
            .is_some_and(|group| {
                let rank = self.tenant_rank(gather.tenant, self.dispatch.classes[class].fleet);
                group.runnable.contains(&rank)
            });
        if !waits || session.reach() < u64::from(gather.slots) {
            return Progress::Futile;
        }
        if session.free() >= u64::from(gather.slots) {
            return Progress::Full;
        }
        match self.gatherer(class, gather.slots) {
            Some(other) if self.sessions[other].free() > session.free() => Progress::Overtaken,
            _ => Progress::Waiting,
        }
    }

    /// Chooses the session that should reserve `slots` slots for a multi-slot job: of the sessions that could reach
    /// that number, the one with the most free slots.
    fn gatherer(&self, class: ClassRef, slots: u32) -> Option<SessionRef> {
        let sessions = self.dispatch.classes[class].ready.iter().take(CANDIDATES_MAX);
        sessions
            .map(|(.., session)| *session)
            .find(|session| self.sessions[*session].reach() >= u64::from(slots))
    }

    /// Makes a session of the worker class start reserving `slots` slots for a multi-slot job of the tenant. Returns
    /// false if no session can.
    pub(crate) fn begin_gather(&mut self, class: ClassRef, tenant: TenantRef, slots: u32) -> bool {
        let Some(session) = self.gatherer(class, slots) else {
            return false;
        };
        self.dispatch.classes[class].gather = Some(Gather { session, tenant, slots });
        self.dispatch.gathering.push(class);
        let tenant = self.tenants[tenant].row.id;
        self.change_session(session, |session| {
            session.row.gathers = Some(GatherRow { tenant, slots });
        });
        true
    }

    /// Ends the worker class's reservation of slots for a multi-slot job, so that the session's slots are available to
    /// all tenants again.
    pub(crate) fn end_gather(&mut self, class: ClassRef) {
        if let Some(gather) = self.dispatch.classes[class].gather.take() {
            self.dispatch.gathering.retain(|other| *other != class);
            self.change_session(gather.session, |session| session.row.gathers = None);
        }
    }

    /// Restores a session's stored reservation of slots for a multi-slot job. Returns false if its worker class already
    /// has a reservation.
    pub(crate) fn restore_gather(&mut self, class: ClassRef, session: SessionRef, row: GatherRow) -> bool {
        let gather = Gather {
            session,
            tenant: TenantRef::of(row.tenant),
            slots: row.slots,
        };
        self.dispatch.gathering.push(class);
        self.dispatch.classes[class].gather.replace(gather).is_none()
    }

    /// Rechecks every reservation of slots for a multi-slot job, and queues its worker class for assignment if the
    /// class can make progress.
    pub(super) fn recheck_gathers(&mut self) {
        if !self.dispatch.gathering.is_empty() {
            self.queue_gathers_at_shared_limits();
        }
        for i in 0..self.dispatch.gathering.len() {
            let class = self.dispatch.gathering[i];
            self.recheck_gather(class);
            self.mark_pending(class);
        }
    }

    /// Parks the lanes of multi-slot jobs for which the worker class is reserving slots, if a limit or a pause blocks
    /// them, so that the reservation is recognised as futile.
    ///
    /// Which lanes are already parked (excluded from selection) depends on which ones have been tried, whereas a node
    /// that was just restored has parked all blocked lanes. This function removes that difference, so it must be called
    /// before the state of a reservation is evaluated.
    pub(super) fn recheck_gather(&mut self, class: ClassRef) {
        while let Some((lane, lane_state)) = self.blocked_gather_lane(class) {
            self.park(lane, lane_state);
        }
    }

    /// Returns a lane of multi-slot jobs for which the worker class is reserving slots but that a limit or a pause
    /// blocks, and the state in which to park it. Only the first lane of each line is considered.
    fn blocked_gather_lane(&self, class: ClassRef) -> Option<(LaneRef, LaneState)> {
        self.gather_lanes(class)
            .find_map(|lane| Some((lane, self.closed_gate(lane)?)))
    }

    /// Returns the first lane of each line that has jobs for which the worker class is reserving slots.
    fn gather_lanes(&self, class: ClassRef) -> impl Iterator<Item = LaneRef> {
        self.dispatch.classes[class].gather.into_iter().flat_map(move |gather| {
            let places = self.tenants[gather.tenant].places.iter();
            let own =
                places.filter(move |ready_lanes| (ready_lanes.place.0, ready_lanes.place.1) == (class, gather.slots));
            own.filter_map(|ready_lanes| Some(ready_lanes.lanes.first()?.0.1))
        })
    }

    /// Queues the tenants for which slots are being reserved at the shared limits that have no start left for them, which
    /// makes those reservations futile.
    #[cold]
    fn queue_gathers_at_shared_limits(&mut self) {
        // This changes replicated state, so the order must not depend on table positions.
        let mut classes = self.dispatch.gathering.clone();
        classes.sort_by_key(|class| &self.dispatch.classes[*class].what);
        for class in classes {
            loop {
                self.recheck_gather(class);
                let mut lanes: Vec<LaneRef> = self.gather_lanes(class).collect();
                lanes.retain(|lane| {
                    self.tenant_is_open(self.dispatch.lanes[*lane].tenant) && self.has_exhausted_shared_limit(*lane)
                });
                lanes.sort_by_key(|lane| self.dispatch.lanes[*lane].head);
                if !lanes.into_iter().any(|lane| self.join_queue_if_scarce(lane, None)) {
                    break;
                }
            }
        }
    }

    /// Returns the session that is reserving slots for a multi-slot job, and the job's tenant, if the session now has
    /// enough free slots. Otherwise ends the reservation if it is futile, or moves it to a session with more free
    /// slots.
    pub(crate) fn advance_gather(&mut self, class: ClassRef) -> Option<(SessionRef, TenantRef)> {
        let gather = self.dispatch.classes[class].gather?;
        match self.progress(class, &gather) {
            Progress::Waiting => None,
            Progress::Full => Some((gather.session, gather.tenant)),
            Progress::Futile => {
                self.end_gather(class);
                None
            }
            Progress::Overtaken => {
                self.end_gather(class);
                self.begin_gather(class, gather.tenant, gather.slots);
                None
            }
        }
    }

    /// Returns the distinct tenants for whose multi-slot jobs a worker session of the fleet is reserving slots.
    pub(super) fn gathering_tenants(&self, fleet: FleetId) -> Vec<TenantRef> {
        if self.dispatch.gathering.is_empty() {
            return Vec::new();
        }
        let classes = self
            .dispatch
            .gathering
            .iter()
            .map(|class| &self.dispatch.classes[*class]);
        let of_fleet = classes.filter(|class| class.fleet == fleet);
        let mut tenants: Vec<TenantRef> = of_fleet.filter_map(|class| Some(class.gather?.tenant)).collect();
        tenants.sort_unstable();
        tenants.dedup();
        tenants
    }
}
