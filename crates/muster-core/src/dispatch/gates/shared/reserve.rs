//! Reserves starts for tenants whose turn has come, but which lack a worker slot or another limit.
//!
//! A job needs all of these at the same moment. Without a reservation, competitors could take each of them as soon as it
//! is free. A tenant that misses its turn therefore *requests* a reservation, and the limiter grants the requests in the
//! order of the tenants' latest starts, for up to half of its limit. A limit that is too small to divide grants one short
//! reservation at a time, with a pause after each.

use std::collections::BTreeSet;

use super::Rank;
use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::gates::PAUSE_FACTOR;
use crate::dispatch::gates::gate::{CLUSTER, Gate};
use crate::dispatch::lane::Lane;
use crate::protocol::ids::Millis;
use crate::storage::gate_row::Reservation;

/// The interval after which an unused reservation is renewed or ends.
pub(super) const RESERVATION_TERM: Millis = 10_000;
/// The age from which a reservation is not renewed while other tenants have requested one.
pub(super) const TAKEOVER_AGE: Millis = 600_000;

/// A number of reserved starts and their tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reserved {
    pub(super) jobs: u32,
    pub(super) tokens: u32,
}

impl Reserved {
    fn with(self, cost: u32) -> Self {
        let (jobs, tokens) = (self.jobs + 1, self.tokens.saturating_add(cost));
        Self { jobs, tokens }
    }
}

/// The entry of a member in its limiter's [`Reservations`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Requested(Rank),
    Granted { cost: u32 },
}

/// The reservations of a limiter's members.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Reservations {
    requested: BTreeSet<Rank>,
    jobs: u32,
    tokens: u64,
}

impl Reservations {
    pub(super) const fn new() -> Self {
        Self {
            requested: BTreeSet::new(),
            jobs: 0,
            tokens: 0,
        }
    }

    pub(super) fn add(&mut self, entry: Entry) {
        match entry {
            Entry::Requested(rank) => _ = self.requested.insert(rank),
            Entry::Granted { cost } => {
                self.jobs += 1;
                self.tokens += u64::from(cost);
            }
        }
    }

    fn remove(&mut self, entry: Entry) {
        match entry {
            Entry::Requested(rank) => _ = self.requested.remove(&rank),
            Entry::Granted { cost } => {
                self.jobs -= 1;
                self.tokens -= u64::from(cost);
            }
        }
    }
}

impl Gate {
    /// Returns whether a member has a reserved start.
    pub(super) fn has_reservation(&self) -> bool {
        matches!(self.sharing().order.reservation, Some(Reservation::Granted { .. }))
    }

    /// Returns whether a member has a reserved start that a lane may use, because it is not booked for another job.
    pub(super) fn has_reservation_for(&self, lane: &Lane) -> bool {
        self.has_reservation() && (self.booking().is_none() || self.is_booked_for(lane))
    }

    /// Returns whether a limiter withholds starts for some tenants.
    pub(crate) fn is_reserving(&self) -> bool {
        self.reserved().jobs > 0
    }

    /// Returns the starts that a limiter has reserved.
    pub(super) fn reserved(&self) -> Reserved {
        let all = &self.sharing().reservations;
        let (jobs, tokens) = (all.jobs, all.tokens.try_into().unwrap_or(u32::MAX));
        Reserved { jobs, tokens }
    }

    /// Returns the starts that a limiter has reserved and that a lane of `member` cannot use.
    pub(super) fn reserved_against(&self, member: &Self, lane: &Lane) -> Reserved {
        if member.has_reservation_for(lane) {
            return Reserved::default();
        }
        self.reserved()
    }

    /// Returns whether these starts are at most half of a limiter's limit, rounded up, and not all of it.
    fn can_spare(&self, reserved: Reserved) -> bool {
        let is_part = |part: u32, limit: u32| part <= limit.div_ceil(2) && part < limit;
        (self.limit.concurrency == 0 || is_part(reserved.jobs, self.limit.concurrency))
            && self.limit.rate.is_none_or(|rate| is_part(reserved.tokens, rate.burst))
    }

    /// Returns whether a limiter can withhold one start that costs `cost` tokens, and still admit other jobs.
    pub(in crate::dispatch::gates) fn can_spare_one(&self, cost: u32) -> bool {
        self.can_spare(Reserved::default().with(cost))
    }
}

impl Core {
    pub(super) fn reservation_entry(&self, member: GateRef) -> Option<Entry> {
        let gate = &self.dispatch.gates[member];
        let order = &gate.sharing().order;
        Some(match order.reservation? {
            Reservation::Requested { .. } => Entry::Requested((0, order.starts, gate.key.tenant, member)),
            Reservation::Granted { cost, .. } => Entry::Granted { cost },
        })
    }

    /// Updates a member's entry in its limiter's reservations after the member has changed.
    pub(super) fn follow_reservation(&mut self, member: GateRef) {
        let after = self.reservation_entry(member);
        let sharing = self.dispatch.gates[member].sharing_mut();
        let (limiter, before) = (sharing.limiter, std::mem::replace(&mut sharing.entry, after));
        if before == after {
            return;
        }
        let all = &mut self.dispatch.gates[limiter].sharing_mut().reservations;
        if let Some(entry) = before {
            all.remove(entry);
        }
        if let Some(entry) = after {
            all.add(entry);
        }
        if matches!(before, Some(Entry::Granted { .. })) {
            // The limiter may have been saving the reserved tokens.
            self.change_gate(limiter, Gate::clear_shut);
        }
    }

    /// Requests a reservation for a tenant that has missed its turn. If its member has a booking, the reservation is for
    /// the booked job.
    pub(in crate::dispatch::gates) fn request_reservation(&mut self, member: GateRef, cost: u32) {
        let gate = &self.dispatch.gates[member];
        let (limiter, booked) = (gate.sharing().limiter, gate.booking().map(|booking| booking.cost));
        let reservation = gate.sharing().order.reservation;
        if !matches!(reservation, Some(Reservation::Granted { cost, .. }) if booked <= Some(cost)) {
            let cost = booked.unwrap_or(cost);
            self.set_reservation(member, Some(Reservation::Requested { cost }));
        }
        self.grant_reservations(limiter);
    }

    fn set_reservation(&mut self, member: GateRef, reservation: Option<Reservation>) {
        self.change_gate(member, |gate| gate.sharing_mut().order.reservation = reservation);
    }

    /// Grants requests while the limiter has free starts and can spare them, or one if it has no reservation.
    pub(super) fn grant_reservations(&mut self, number: GateRef) {
        let now = self.meta.now;
        loop {
            let limiter = &self.dispatch.gates[number];
            let Some((.., member)) = limiter.sharing().reservations.requested.first().copied() else {
                return;
            };
            let Some(Reservation::Requested { cost }) = self.dispatch.gates[member].sharing().order.reservation else {
                return;
            };
            let reserved = limiter.reserved();
            if !self.needs_reservation(member) || limiter.exceeds_burst(cost) {
                self.set_reservation(member, None);
                continue;
            }
            if now < limiter.sharing().order.reserves_from
                || self.capacity(limiter, cost, reserved).contains(&0)
                || (reserved.jobs > 0 && !limiter.can_spare(reserved.with(cost)))
            {
                return;
            }
            let until = now.saturating_add(RESERVATION_TERM);
            self.set_reservation(
                member,
                Some(Reservation::Granted {
                    cost,
                    since: now,
                    until,
                }),
            );
        }
    }

    /// Ends a member's reservation or request, and lets the next tenant have one.
    pub(super) fn end_reservation(&mut self, member: GateRef) {
        let (sharing, now) = (self.dispatch.gates[member].sharing(), self.meta.now);
        let (limiter, Some(reservation)) = (sharing.limiter, sharing.order.reservation) else {
            return;
        };
        if let Reservation::Granted { until, .. } = reservation
            && self.is_blocked_by_reservations(limiter)
        {
            let duration = now.min(until).saturating_sub(until - RESERVATION_TERM);
            let pause_end = now.saturating_add(PAUSE_FACTOR * duration);
            self.change_gate(limiter, |gate| gate.sharing_mut().order.reserves_from = pause_end);
        }
        self.set_reservation(member, None);
        self.grant_reservations(limiter);
    }

    /// Renews a member's expired reservation if its tenant is still waiting and the other tenants can continue. Otherwise
    /// ends it.
    pub(in crate::dispatch::gates) fn review_reservation(&mut self, member: GateRef) {
        let (gate, now) = (&self.dispatch.gates[member], self.meta.now);
        let Some(Reservation::Granted { cost, since, until }) = gate.sharing().order.reservation else {
            return;
        };
        if until > now {
            return;
        }
        let limiter = gate.sharing().limiter;
        let is_contested = !self.dispatch.gates[limiter].sharing().reservations.requested.is_empty();
        if self.needs_reservation(member)
            && !(is_contested && now - since >= TAKEOVER_AGE)
            && !self.is_blocked_by_reservations(limiter)
        {
            let until = now.saturating_add(RESERVATION_TERM);
            self.set_reservation(member, Some(Reservation::Granted { cost, since, until }));
        } else {
            self.end_reservation(member);
        }
    }

    fn needs_reservation(&self, member: GateRef) -> bool {
        (self.tenants[self.dispatch.gates[member].key.tenant].queues.values())
            .flat_map(|queue| &self.queues[*queue].lanes)
            .any(|lane| self.can_use_reservation(&self.dispatch.lanes[*lane], member))
    }

    /// Returns whether a lane has a job under `member` that lacks only a slot of a connected worker, or the tokens or
    /// concurrency of a limit other than the cluster's.
    fn can_use_reservation(&self, lane: &Lane, member: GateRef) -> bool {
        let is_blocking = |(number, cost): (GateRef, u32)| {
            let gate = &self.dispatch.gates[number];
            gate.exceeds_burst(cost) || self.is_halted(gate) || (number == CLUSTER && self.is_closed(number))
        };
        lane.available() > 0
            && !lane.classes.is_empty()
            && lane.shared.iter().any(|limit| limit.member == member)
            && !self.gates_of(lane).any(is_blocking)
    }

    /// Returns whether a limiter has reserved more than it can spare, or too many tokens for its first tenant's job.
    fn is_blocked_by_reservations(&self, number: GateRef) -> bool {
        let limiter = &self.dispatch.gates[number];
        let turn = self.first_member(number).and_then(|member| self.turn_of(member));
        !limiter.can_spare(limiter.reserved())
            || turn.is_some_and(|(lane, limit)| {
                let reserved = limiter.reserved_against(&self.dispatch.gates[limit.member], &self.dispatch.lanes[lane]);
                limiter.exceeds_burst(limit.cost.saturating_add(reserved.tokens))
            })
    }

    /// Returns whether one of the tenant's own limits blocks a lane, because other jobs used it while the lane was queued.
    pub(super) fn waits_for_own_limit(&self, lane: LaneRef) -> bool {
        let lane = &self.dispatch.lanes[lane];
        self.gates_of(lane).any(|(number, cost)| {
            let gate = &self.dispatch.gates[number];
            let is_own = number != CLUSTER && gate.sharing.is_none();
            is_own && (self.is_closed_to(number, lane) || gate.admits_lane_at(lane, cost) > self.meta.now)
        })
    }

    /// Returns whether a lane has to wait for its turn at a shared limiter other than `limiter`. A limiter that has
    /// reserved more than it can spare does not count, because two tenants could then wait for each other.
    pub(super) fn waits_for_other_limiter(&self, lane: LaneRef, limiter: GateRef) -> bool {
        let lane = &self.dispatch.lanes[lane];
        let others = lane.shared.iter();
        let others = others.filter(|limit| limit.limiter != limiter && self.starts_admitted(lane, **limit) == 0);
        let mut others = others.map(|limit| &self.dispatch.gates[limit.limiter]).peekable();
        others.peek().is_some() && others.all(|gate| gate.throttled_until == 0 && gate.can_spare(gate.reserved()))
    }
}
