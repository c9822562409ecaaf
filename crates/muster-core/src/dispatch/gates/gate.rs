//! A gate: the limiter for one name, and its wait list of parked lanes.

use std::collections::BTreeSet;

use crate::collections::refs::{GateRef, LaneRef, OwnerRef, Position, TenantRef};
use crate::dispatch::class::ReadyKey;
use crate::dispatch::lane::Turn;
use crate::protocol::ids::{JobId, Name, Timestamp};
use crate::tenants::gcra;
use crate::tenants::limit::{LimitLevel, LimitRule, RateLimit};

/// The owner of a gate whose queue or kind is not in use. No queue or kind has this number.
pub(crate) const NO_OWNER: OwnerRef = OwnerRef::LAST;
/// The number of the cluster's gate.
pub(crate) const CLUSTER: GateRef = GateRef::FIRST;

/// Identifies the subject of a gate. Keys are ordered so that timers with the same time fire in the same order on every
/// node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct GateKey {
    pub(crate) level: LimitLevel,
    /// The tenant's number, or 0 for the cluster's gate.
    pub(crate) tenant: TenantRef,
    /// The name of the queue, kind or limit key. Empty for the gate of the cluster or a tenant.
    pub(crate) name: Name,
}

/// The limit that a gate enforces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) rate: Option<RateLimit>,
    /// The maximum number of running jobs, or 0 for no limit.
    pub(crate) concurrency: u32,
}

impl Limit {
    pub(crate) fn of(rule: Option<&LimitRule>) -> Self {
        rule.map_or_else(Self::default, |rule| Self {
            rate: rule.rate,
            concurrency: rule.concurrency,
        })
    }

    pub(crate) fn is_none(&self) -> bool {
        self.rate.is_none() && self.concurrency == 0
    }
}

/// The limiter for one name.
///
/// Concurrency is derived from job states, not from permits that are acquired and released. The only state of a rate is
/// its theoretical arrival time.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) key: GateKey,
    /// For a queue's or kind's gate, the number of the queue or of the kind within its tenant, or `NO_OWNER` if it is
    /// not in use. For all other gates, the tenant's number.
    pub(crate) owner: OwnerRef,
    /// The hash of the key, which is included in the hash of effects.
    pub(crate) digest: u64,
    pub(crate) limit: Limit,
    /// The theoretical arrival time of the rate, or 0 if the token bucket is full or there is no rate.
    pub(crate) arrival: u128,
    /// The time until which the gate is *shut*, meaning closed because its rate rejected a job, or 0 if it is not shut.
    /// It reopens with the first `Tick` at or after this time, or earlier if that job is removed or can no longer
    /// start.
    pub(crate) shut_until: Timestamp,
    /// The job for which the gate is shut.
    pub(crate) shut_for: Option<JobId>,
    /// The time until which the gate is closed because a worker reported a throttle, or 0.
    pub(crate) throttled_until: Timestamp,
    /// The reason why an operator paused the kind or suspended the tenant. A queue stores its own pause state instead.
    pub(crate) paused: Option<Name>,
    /// The number of running jobs, for a limit key's gate. Other levels count their jobs elsewhere.
    pub(crate) running: u32,
    /// The number of available jobs, for a limit key's gate.
    pub(crate) waiting: u64,
    /// The reference count. For a limit key, this is the number of lanes that use the gate. For other levels, it is 1
    /// while the owner is in use.
    pub(crate) lanes: u32,
    /// The time of the gate's timer, or 0 if it has none.
    pub(crate) timer: Timestamp,
    pub(crate) wait_list: WaitList,
    /// Whether the gate's row must be written or deleted.
    pub(crate) dirty: bool,
    /// Whether a row for the gate has been handed to the store.
    pub(crate) written: bool,
}

impl Gate {
    pub(crate) fn new(key: GateKey, limit: Limit) -> Self {
        let owner = match key.level {
            LimitLevel::Queue | LimitLevel::Kind => NO_OWNER,
            _ => key.tenant.into(),
        };
        let name = crate::protocol::hash::text(&key.name);
        let digest = name ^ (u64::from(key.tenant.raw()) << 8 | key.level as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self {
            key,
            owner,
            digest,
            limit,
            arrival: 0,
            shut_until: 0,
            shut_for: None,
            throttled_until: 0,
            paused: None,
            running: 0,
            waiting: 0,
            lanes: 0,
            timer: 0,
            wait_list: WaitList::default(),
            dirty: false,
            written: false,
        }
    }

    /// Clears the shut state, so that the rate is checked again.
    pub(super) fn clear_shut(&mut self) {
        self.shut_until = 0;
        self.shut_for = None;
    }

    /// Returns whether the gate could reject a job, and so needs to be checked.
    pub(in crate::dispatch) fn may_refuse(&self) -> bool {
        !self.limit.is_none() || self.closed_until() != 0 || self.paused.is_some()
    }

    /// Returns the time until which the gate is shut or throttled, or 0 if it is neither. The gate reopens with the
    /// first `Tick` at or after that time.
    pub(super) fn closed_until(&self) -> Timestamp {
        self.shut_until.max(self.throttled_until)
    }

    /// Returns whether `cost` exceeds the burst, so that the rate can never admit it.
    pub(crate) fn exceeds_burst(&self, cost: u32) -> bool {
        self.limit.rate.is_some_and(|rate| cost > rate.burst)
    }

    /// Returns the earliest time at which the rate admits a start that costs `cost`.
    pub(crate) fn admits_at(&self, cost: u32) -> Timestamp {
        self.limit
            .rate
            .map_or(0, |rate| gcra::admits_at(&rate, self.arrival, cost))
    }

    /// Returns whether the gate has state that cannot be derived from its lanes, and so needs a row.
    pub(crate) fn kept(&self) -> bool {
        self.arrival != 0 || self.closed_until() != 0 || self.paused.is_some()
    }

    /// Returns when the gate's timer should fire, or 0 if it needs none. The timer either reopens the gate or, if no
    /// lane uses the gate, removes it once its token bucket is full.
    pub(crate) fn due(&self) -> Timestamp {
        let closed = self.closed_until();
        if closed != 0 || self.lanes > 0 {
            return closed;
        }
        match &self.limit.rate {
            Some(rate) if self.arrival != 0 => gcra::full_at(rate, self.arrival).max(1),
            _ => 0,
        }
    }
}

/// The lanes that a gate has rejected. They cost nothing until the gate opens.
///
/// When it opens, the first lane for each worker class, width and line becomes ready and *represents* the lanes behind
/// it. The next lane follows when that lane has started a job or is parked elsewhere.
#[derive(Debug, Default)]
pub(crate) struct WaitList {
    /// The parked lanes, grouped by class, width and line, so that a lane that waits for more slots or for its line's
    /// turn does not block the others. There are few groups, so they are searched linearly.
    groups: Vec<(ReadyKey, BTreeSet<(Turn, LaneRef)>)>,
    /// The lanes whose jobs cost more than the burst. They wait for the rule to change.
    pub(crate) over_burst: BTreeSet<LaneRef>,
}

impl WaitList {
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(crate) fn insert(&mut self, ready_key: ReadyKey, turn: Turn, lane: LaneRef) {
        match self.groups.iter_mut().find(|(own, _)| *own == ready_key) {
            Some((_, lanes)) => {
                lanes.insert((turn, lane));
            }
            None => self.groups.push((ready_key, BTreeSet::from([(turn, lane)]))),
        }
    }

    pub(crate) fn remove(&mut self, ready_key: ReadyKey, turn: Turn, lane: LaneRef) {
        if let Some(at) = self.groups.iter().position(|(own, _)| *own == ready_key) {
            self.groups[at].1.remove(&(turn, lane));
            if self.groups[at].1.is_empty() {
                self.groups.swap_remove(at);
            }
        }
    }

    pub(super) fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Returns the keys of the groups that have parked lanes.
    pub(crate) fn group_keys(&self) -> impl Iterator<Item = ReadyKey> {
        self.groups.iter().map(|(ready_key, _)| *ready_key)
    }

    /// Returns the first lane of the group at index `at`.
    pub(in crate::dispatch) fn first_of(&self, at: usize) -> Option<(Turn, LaneRef)> {
        self.groups.get(at)?.1.first().copied()
    }

    /// Returns the lanes of one group, in order of their turns.
    pub(crate) fn lanes(&self, ready_key: ReadyKey) -> impl Iterator<Item = (Turn, LaneRef)> {
        let lanes = self.groups.iter().find(|(own, _)| *own == ready_key);
        lanes.into_iter().flat_map(|(_, lanes)| lanes.iter().copied())
    }
}
