//! Reserves one start for a tenant whose turn has come, but which lacks a worker slot or another shared limit.
//!
//! A job needs all of these at the same moment. Without a reservation, competitors could take each of them as soon as it
//! is free. The other tenants continue with the rest of the limit, and a pause between reservations bounds their cost.

use super::SharedLimit;
use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::gates::gate::Gate;
use crate::dispatch::lane::Lane;
use crate::protocol::ids::{Millis, Timestamp};
use crate::storage::row::ReservedStart;

/// The interval after which an unused reservation is renewed or ends.
pub(super) const RESERVATION_TERM: Millis = 10_000;
/// The age from which another tenant can take over a reservation.
pub(super) const TAKEOVER_AGE: Millis = 600_000;
/// The pause after a reservation, as a multiple of the time since its last renewal.
const PAUSE_FACTOR: Millis = 3;

impl Gate {
    /// Returns whether a limiter has reserved a start for a member's tenant.
    pub(super) fn is_reserved_for(&self, member: &Self) -> bool {
        (self.sharing().order.reserved).is_some_and(|start| start.tenant == member.key.tenant.id())
    }

    /// Returns the tokens of the start that a limiter has reserved for another tenant than that of `member`.
    pub(super) fn reserved_against(&self, member: &Self) -> Option<u32> {
        let start = self.sharing().order.reserved.filter(|_| !self.is_reserved_for(member));
        start.map(|start| start.cost)
    }

    /// Returns whether a limiter has a reservation that no other tenant can take over.
    fn has_recent_reservation(&self, now: Timestamp) -> bool {
        (self.sharing().order.reserved).is_some_and(|start| now < start.since.saturating_add(TAKEOVER_AGE))
    }

    pub(super) fn end_reservation(&mut self, now: Timestamp) {
        let order = &mut self.sharing_mut().order;
        if let Some(start) = order.reserved.take() {
            let duration = now.min(start.until).saturating_sub(start.until - RESERVATION_TERM);
            order.reserves_from = now.saturating_add(PAUSE_FACTOR * duration);
            // The limiter may have been saving the reserved tokens.
            self.clear_shut();
        }
    }
}

impl Core {
    /// Reserves a start for a tenant whose turn has come, unless the limiter has a recent reservation or has just had one.
    pub(super) fn reserve_start(&mut self, limit: SharedLimit) {
        let (limiter, now) = (&self.dispatch.gates[limit.limiter], self.meta.now);
        if !limiter.has_recent_reservation(now) && limiter.sharing().order.reserves_from <= now {
            let start = ReservedStart {
                tenant: self.dispatch.gates[limit.member].key.tenant.id(),
                cost: limit.cost,
                since: now,
                until: now.saturating_add(RESERVATION_TERM),
            };
            self.change_gate(limit.limiter, |gate| {
                gate.end_reservation(now);
                gate.sharing_mut().order.reserved = Some(start);
            });
        }
    }

    /// Renews a limiter's reservation that has expired if its tenant is still waiting and the other tenants can continue.
    /// Otherwise ends it.
    pub(in crate::dispatch::gates) fn review_reservation(&mut self, limiter: GateRef) {
        let (reserved, now) = (self.dispatch.gates[limiter].sharing().order.reserved, self.meta.now);
        let Some(start) = reserved.filter(|start| start.until <= now) else {
            return;
        };
        let is_needed = self.tenant_by_id(start.tenant).is_some_and(|tenant| {
            let mut lanes = tenant.queues.values().flat_map(|queue| &self.queues[*queue].lanes);
            lanes.any(|lane| self.can_use_reservation(&self.dispatch.lanes[*lane], limiter))
        });
        if is_needed && !self.is_blocked_by_reservation(limiter) {
            let until = now.saturating_add(RESERVATION_TERM);
            self.change_gate(limiter, |gate| {
                gate.sharing_mut().order.reserved = Some(ReservedStart { until, ..start });
            });
        } else {
            self.change_gate(limiter, |gate| gate.end_reservation(now));
        }
    }

    /// Returns whether a lane has a job under `limiter` that lacks only a slot of a connected worker or a shared limit.
    fn can_use_reservation(&self, lane: &Lane, limiter: GateRef) -> bool {
        let is_blocking = |(number, cost): (GateRef, u32)| {
            let gate = &self.dispatch.gates[number];
            gate.exceeds_burst(cost) || gate.throttled_until != 0 || (gate.sharing.is_none() && self.is_closed(number))
        };
        lane.available() > 0
            && !lane.classes.is_empty()
            && lane.shared.iter().any(|limit| limit.limiter == limiter)
            && !self.gates_of(lane).any(is_blocking)
    }

    /// Returns whether a limiter's first tenant could never start a job in addition to the reserved start.
    fn is_blocked_by_reservation(&self, number: GateRef) -> bool {
        let limiter = &self.dispatch.gates[number];
        let turn = self.first_member(number).and_then(|member| self.turn_of(member));
        turn.is_some_and(|(_, limit)| {
            let reserved = limiter.reserved_against(&self.dispatch.gates[limit.member]);
            reserved.is_some_and(|cost| {
                limiter.limit.concurrency == 1 || limiter.exceeds_burst(limit.cost.saturating_add(cost))
            })
        })
    }

    /// Returns whether a lane has to wait for its turn at a shared limiter other than `limiter`. A limiter with a
    /// recent reservation does not count, because two tenants could then wait for each other.
    pub(super) fn waits_for_other_limiter(&self, lane: LaneRef, limiter: GateRef) -> bool {
        let others = self.dispatch.lanes[lane].shared.iter();
        let others = others.filter(|limit| limit.limiter != limiter && self.starts_admitted(**limit) == 0);
        let mut others = others.map(|limit| &self.dispatch.gates[limit.limiter]).peekable();
        others.peek().is_some()
            && others.all(|gate| gate.throttled_until == 0 && !gate.has_recent_reservation(self.meta.now))
    }
}
