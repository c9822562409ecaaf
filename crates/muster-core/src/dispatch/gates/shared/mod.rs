//! Shared limits: one limiter for a queue, kind or limit key across all tenants that match a pattern.
//!
//! Each tenant with jobs under such a *limiter* has a *member* gate. When the workers select one of its jobs, and the
//! limiter admits fewer starts than are wanted, the member joins the limiter's queue and keeps its turn at the workers.
//! A queued member is shut for that job, so its lanes are parked like those of any closed gate. The limiter serves its
//! queue in its own order, before the workers select other jobs.
//!
//! A limit that is not reached has no queue, and therefore does not affect the tenants' shares of the workers.

mod check;
mod links;
mod queue;
mod reserve;
mod serve;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::reserve::{Entry, Reservations};
use super::gate::GateKey;
use crate::collections::refs::{GateRef, Position, RouteRef, TenantRef};
use crate::protocol::ids::LogIndex;
use crate::storage::gate_row::SharedOrder;

/// A shared limit that applies to the jobs of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SharedLimit {
    pub(crate) limiter: GateRef,
    /// The member gate of the lane's tenant.
    pub(crate) member: GateRef,
    /// The tokens that one job takes from the limiter.
    pub(crate) cost: u32,
}

/// The sort key of a queued member: its usage per weight, then the number of its latest start, then its tenant.
type Rank = (u128, u64, TenantRef, GateRef);

/// The indexes of the two orders of a queue: by running jobs for a concurrency limit, and by tokens for a rate limit.
const BY_RUNNING: usize = 0;
const BY_TOKENS: usize = 1;

/// The state that only a shared limiter or one of its members has.
#[derive(Debug)]
pub(crate) struct Sharing {
    pub(super) order: SharedOrder,
    /// The limiter of a member.
    pub(crate) limiter: GateRef,
    /// The log entry in which a member last had a turn, unless it has started a job under this limiter since then. This
    /// matters only during that entry, so it is not stored.
    unused_turn_at: Option<LogIndex>,
    /// The sort keys under which a member is queued.
    ranks: Option<[Rank; 2]>,
    /// The queued members of a limiter, in both orders.
    queue: [BTreeSet<Rank>; 2],
    /// The entry under which a member is listed in its limiter's `reservations`.
    entry: Option<Entry>,
    reservations: Reservations,
    /// The number of available jobs under a limiter for each route that has any.
    routes: BTreeMap<RouteRef, u64>,
}

impl Sharing {
    pub(super) const fn new() -> Self {
        Self {
            order: SharedOrder::INITIAL,
            limiter: GateRef::FIRST,
            unused_turn_at: None,
            ranks: None,
            queue: [BTreeSet::new(), BTreeSet::new()],
            entry: None,
            reservations: Reservations::new(),
            routes: BTreeMap::new(),
        }
    }

    /// Returns the number of tenants in a limiter's queue.
    pub(crate) fn queued(&self) -> usize {
        self.queue[BY_RUNNING].len()
    }
}

/// The shared limiters that are open and have a queue. They are sorted by key, because table positions differ between
/// replicas.
#[derive(Debug, Default)]
pub(super) struct OpenLimiters {
    /// The limiters that the current round of assignment has yet to examine.
    due: BTreeMap<GateKey, GateRef>,
    /// The limiters whose first member is waiting for a free slot, or for the end of a reservation.
    stalled: BTreeMap<GateKey, GateRef>,
}
