//! Accumulates free slots for a job that is wider than the free capacity of any session.
//!
//! When it is such a job's turn, one session of the class stops starting jobs until it has enough free slots, and then
//! serves that tenant. Only one session per class gathers, so the idle capacity is limited, and gathering ends at the
//! latest when the session's attempts have ended.
//!
//! The session's row records the tenant and the number of slots. Each log entry checks whether gathering is still
//! needed.

use super::class::Gather;
use super::fleets::FleetId;
use super::lane::LaneState;
use crate::collections::refs::{ClassRef, LaneRef, SessionRef, TenantRef};
use crate::core::Core;
use crate::storage::row::GatherRow;

/// Most sessions of a class that are looked at for one to gather, those with most free slots first. More have to be looked
/// at only where workers give fewer slots than they said.
const LOOK_MAX: usize = 32;

/// How a gathering stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// There is too little as yet.
    Waits,
    /// It has as many as it is to have.
    Full,
    /// Nobody waits for so many slots any more, or the session will not have them.
    Vain,
    /// Another session has more to begin with.
    Behind,
}

impl Core {
    /// The class has both a job and the slots for it, or something is to be done about gathering.
    pub(super) fn is_assignable(&self, number: ClassRef) -> bool {
        let class = &self.dispatch.classes[number];
        match &class.gather {
            Some(gather) => self.progress(number, gather) != Progress::Waits || class.has_runnable(class.most_free()),
            None => !class.ready.is_empty() && class.has_runnable(self.reach(number)),
        }
    }

    /// Most slots that a job may take whose turn it can be: as many as some session has free, or can gather.
    pub(crate) fn reach(&self, number: ClassRef) -> u64 {
        let class = &self.dispatch.classes[number];
        let free = class.most_free();
        let wider = class.shelves.last().is_some_and(|shelf| u64::from(shelf.slots) > free);
        if !wider || class.gather.is_some() {
            return free;
        }
        let sessions = class.ready.iter().take(LOOK_MAX);
        sessions
            .map(|(.., session)| self.sessions[*session].reach())
            .max()
            .unwrap_or(0)
    }

    fn progress(&self, class: ClassRef, gather: &Gather) -> Progress {
        let session = &self.sessions[gather.session];
        let waits = self.dispatch.classes[class].shelf(gather.slots).is_some_and(|shelf| {
            let standing = self.standing(gather.tenant, self.dispatch.classes[class].fleet);
            shelf.runnable.contains(&standing)
        });
        if !waits || session.reach() < u64::from(gather.slots) {
            return Progress::Vain;
        }
        if session.free() >= u64::from(gather.slots) {
            return Progress::Full;
        }
        match self.gatherer(class, gather.slots) {
            Some(other) if self.sessions[other].free() > session.free() => Progress::Behind,
            _ => Progress::Waits,
        }
    }

    /// Of the sessions with room the one with most of it that can gather so many slots.
    fn gatherer(&self, class: ClassRef, slots: u32) -> Option<SessionRef> {
        let sessions = self.dispatch.classes[class].ready.iter().take(LOOK_MAX);
        sessions
            .map(|(.., session)| *session)
            .find(|session| self.sessions[*session].reach() >= u64::from(slots))
    }

    /// Lets a session gather for the tenant. False if none can.
    pub(super) fn begin_gather(&mut self, class: ClassRef, tenant: TenantRef, slots: u32) -> bool {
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

    /// The session's slots are for everybody again.
    pub(crate) fn end_gather(&mut self, class: ClassRef) {
        if let Some(gather) = self.dispatch.classes[class].gather.take() {
            self.dispatch.gathering.retain(|other| *other != class);
            self.change_session(gather.session, |session| session.row.gathers = None);
        }
    }

    /// Puts a restored gathering into its class. False if there is one already.
    pub(crate) fn restore_gather(&mut self, class: ClassRef, session: SessionRef, row: GatherRow) -> bool {
        let gather = Gather {
            session,
            tenant: TenantRef::of(row.tenant),
            slots: row.slots,
        };
        self.dispatch.gathering.push(class);
        self.dispatch.classes[class].gather.replace(gather).is_none()
    }

    /// All gatherings are looked at, and their classes go on if they can.
    pub(super) fn look_at_gathers(&mut self) {
        for i in 0..self.dispatch.gathering.len() {
            let class = self.dispatch.gathering[i];
            self.look_at_gather(class);
            self.heat(class);
        }
    }

    /// What a session of the class gathers for may have been stopped by a limit or a pause: its lanes are parked, so that the
    /// gathering is seen to be in vain. Which lanes are parked already depends on what was tried, and a node that was just
    /// restored has parked all that are stopped; after this it does not, so it comes before every look at how it stands.
    pub(super) fn look_at_gather(&mut self, class: ClassRef) {
        while let Some((lane, stand)) = self.stopped_lane(class) {
            self.park(lane, stand);
        }
    }

    /// Of the first lanes for which the class gathers, one that cannot start for other reasons.
    fn stopped_lane(&self, class: ClassRef) -> Option<(LaneRef, LaneState)> {
        let gather = self.dispatch.classes[class].gather?;
        let places = &self.tenants[gather.tenant].places;
        let own = places
            .iter()
            .filter(|shown| (shown.place.0, shown.place.1) == (class, gather.slots));
        let mut lanes = own.filter_map(|shown| shown.lanes.first());
        lanes.find_map(|((_, lane), ())| Some((*lane, self.closed_gate(*lane)?)))
    }

    /// Goes on with a gathering: gives it up if it is in vain, or returns the session and the tenant that has its turn now.
    pub(crate) fn gathered(&mut self, class: ClassRef) -> Option<(SessionRef, TenantRef)> {
        let gather = self.dispatch.classes[class].gather?;
        match self.progress(class, &gather) {
            Progress::Waits => None,
            Progress::Full => Some((gather.session, gather.tenant)),
            Progress::Vain => {
                self.end_gather(class);
                None
            }
            Progress::Behind => {
                self.end_gather(class);
                self.begin_gather(class, gather.tenant, gather.slots);
                None
            }
        }
    }

    /// Tenants for which a session of the fleet gathers, each once.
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
