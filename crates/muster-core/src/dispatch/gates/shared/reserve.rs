//! Reserves one start for a tenant whose turn has come, but which lacks a worker slot or another shared limit.
//!
//! A job needs all of these at the same moment. Without a reservation, competitors could take each of them as soon as it
//! is free. The other tenants continue with the rest of the limit, and a pause between reservations bounds their cost.

use super::SharedLimit;
use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::gates::gate::Gate;
use crate::protocol::ids::{Millis, Timestamp};
use crate::storage::row::ReservedStart;

/// How long a reservation lasts if its tenant does not use it.
pub(super) const RESERVATION_MAX: Millis = 10_000;
/// The pause after a reservation, as a multiple of its duration.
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

    pub(in crate::dispatch::gates) fn end_reservation(&mut self, now: Timestamp) {
        let order = &mut self.sharing_mut().order;
        if let Some(start) = order.reserved.take() {
            let duration = now.min(start.until).saturating_sub(start.until - RESERVATION_MAX);
            order.reserves_from = now.saturating_add(PAUSE_FACTOR * duration);
            // The limiter may have been saving the reserved tokens.
            self.clear_shut();
        }
    }
}

impl Core {
    /// Reserves a start for a tenant whose turn has come, unless the limiter has a reservation or has just had one.
    pub(super) fn reserve_start(&mut self, limit: SharedLimit) {
        let (order, now) = (self.dispatch.gates[limit.limiter].sharing().order, self.meta.now);
        if order.reserved.is_none() && order.reserves_from <= now {
            let start = ReservedStart {
                tenant: self.dispatch.gates[limit.member].key.tenant.id(),
                cost: limit.cost,
                until: now.saturating_add(RESERVATION_MAX),
            };
            self.change_gate(limit.limiter, |gate| gate.sharing_mut().order.reserved = Some(start));
        }
    }

    /// Returns whether a lane has to wait for its turn at a shared limiter other than `limiter`. A limiter with a
    /// reservation does not count, because two tenants could then wait for each other.
    pub(super) fn waits_for_other_limiter(&self, lane: LaneRef, limiter: GateRef) -> bool {
        let others = self.dispatch.lanes[lane].shared.iter();
        let others = others.filter(|limit| limit.limiter != limiter && self.starts_admitted(**limit) == 0);
        let mut others = others.map(|limit| &self.dispatch.gates[limit.limiter]).peekable();
        others.peek().is_some()
            && others.all(|gate| gate.throttled_until == 0 && gate.sharing().order.reserved.is_none())
    }
}
