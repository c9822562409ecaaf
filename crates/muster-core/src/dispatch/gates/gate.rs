//! A gate: the limiter for the cluster or for one tenant, queue, kind or limit key, and its wait list of blocked jobs.

use std::collections::BTreeSet;

use super::shared::Sharing;
use crate::collections::refs::{GateRef, LaneRef, OwnerRef, Position, TenantRef};
use crate::collections::small_map::SmallMap;
use crate::dispatch::class::ReadyKey;
use crate::dispatch::lane::Turn;
use crate::protocol::hash::text;
use crate::protocol::ids::{JobId, Name, Timestamp};
use crate::storage::gate_row::{Overtaking, SharedOrder};
use crate::tenants::gcra;
use crate::tenants::limit::{LimitLevel, LimitRule, RateLimit};

/// The `owner` of a limiter whose queue or kind is not in use. No queue or kind has this table position.
pub(crate) const NO_OWNER: OwnerRef = OwnerRef::LAST;
/// The table position of the cluster-wide limiter.
pub(crate) const CLUSTER: GateRef = GateRef::FIRST;

/// Identifies the cluster, tenant, queue, kind or limit key to which a limiter applies. Keys are ordered so that timers
/// with the same time fire in the same order on every node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct GateKey {
    pub(crate) level: LimitLevel,
    /// The tenant's position in the tenant table, or 0 for the cluster-wide limiter and for shared limiters.
    pub(crate) tenant: TenantRef,
    /// The name of the queue, kind or limit key. Empty for the limiter of the cluster or a tenant.
    pub(crate) name: Name,
    pub(crate) scope: Scope,
}

/// Whether a gate belongs to a shared limit, and the tenant pattern of that limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Scope {
    Own,
    /// The limiter that all matching tenants share.
    Shared(Name),
    /// One tenant's part in a shared limiter. It has no limit, and is closed while the tenant is in the limiter's queue.
    Member(Name),
}

impl GateKey {
    /// Returns the key of a limiter that is not shared.
    pub(crate) fn own(level: LimitLevel, tenant: TenantRef, name: Name) -> Self {
        let scope = Scope::Own;
        Self {
            level,
            tenant,
            name,
            scope,
        }
    }

    /// Returns the key of the limiter that the tenants of a pattern share.
    pub(crate) fn shared(level: LimitLevel, tenants: Name, name: Name) -> Self {
        Self::own(level, TenantRef::FIRST, name).within(Scope::Shared(tenants))
    }

    pub(crate) fn within(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// Returns the key of a member's limiter. Any other key is returned unchanged.
    pub(super) fn of_limiter(&self) -> Self {
        match &self.scope {
            Scope::Member(tenants) => Self::shared(self.level, tenants.clone(), self.name.clone()),
            _ => self.clone(),
        }
    }

    /// Returns the tenant pattern of a shared limiter or of its member.
    pub(crate) fn pattern(&self) -> Option<&Name> {
        match &self.scope {
            Scope::Own => None,
            Scope::Shared(tenants) | Scope::Member(tenants) => Some(tenants),
        }
    }
}

/// The rate limit and concurrency limit that a limiter enforces.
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

/// The rate and concurrency limiter for the cluster or for one tenant, queue, kind or limit key.
///
/// Concurrency is derived from job states, not from permits that are acquired and released. The only state of a rate is
/// its theoretical arrival time.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) key: GateKey,
    /// The table position of the queue or kind that this limiter applies to, or `NO_OWNER` if that queue or kind is not
    /// in use. For all other limiters, the tenant's table position.
    pub(crate) owner: OwnerRef,
    /// The hash of `key`. It identifies the limiter in the hash of effects, which nodes compare to detect divergence.
    pub(crate) digest: u64,
    pub(crate) limit: Limit,
    /// The state of the rate limit: its theoretical arrival time (GCRA), or 0 if the token bucket is full or there is
    /// no rate limit.
    pub(crate) arrival: u128,
    /// The time until which the limiter is *shut*, meaning that it blocks all jobs to save tokens for a job that its
    /// rate rejected, or 0 if it is not shut. It reopens with the first `Tick` at or after this time, or earlier if
    /// that job is removed or can no longer start.
    pub(crate) shut_until: Timestamp,
    /// The job that the rate limit rejected. The limiter blocks all jobs until it has enough tokens for this one.
    pub(crate) shut_for: Option<JobId>,
    /// The lane of the job `shut_for` while that job is cold.
    pub(crate) shut_lane: Option<LaneRef>,
    /// The time until which the limiter blocks all jobs because a worker reported that it was throttled, or
    /// because its tenant's starts are paced; otherwise 0.
    pub(crate) throttled_until: Timestamp,
    /// The reason why an operator paused the kind or suspended the tenant. A queue stores its own pause state instead.
    pub(crate) paused: Option<Name>,
    /// The reason why an operator paused the queue or kind in all tenants of a pattern.
    pub(crate) pattern_pause: Option<Name>,
    /// The additional state of a shared limiter or of its member.
    pub(super) sharing: Option<Box<Sharing>>,
    /// For a limit key or a shared limit, the number of running jobs. Other limiters count their jobs elsewhere.
    pub(crate) running: u32,
    /// For a limit key or a shared limit, the number of available jobs.
    pub(crate) waiting: u64,
    /// The limiter's reference count. For a limit key or a member, this is the number of its lanes, and for a shared
    /// limiter, the number of its members. Otherwise it is 1 while the tenant, queue or kind is in use.
    pub(crate) lanes: u32,
    /// When the timer that reopens or removes this limiter fires, or 0 if it has no timer.
    pub(crate) timer: Timestamp,
    pub(crate) wait_list: WaitList,
    /// For a limiter of one tenant, the lanes that have available jobs, by the sort key of their next job.
    pub(super) heads: SmallMap<Turn, LaneRef>,
    pub(super) overtaking: Option<Box<Overtaking>>,
    /// Whether the next checkpoint must write or delete this limiter's row.
    pub(crate) dirty: bool,
    /// Whether a checkpoint has handed a row for this limiter to the store.
    pub(crate) written: bool,
}

impl Gate {
    pub(crate) fn new(key: GateKey, limit: Limit) -> Self {
        let owner = match key.level {
            LimitLevel::Queue | LimitLevel::Kind => NO_OWNER,
            _ => key.tenant.into(),
        };
        let pattern = key.pattern().map_or(0, |tenants| text(tenants).rotate_left(1));
        let name = text(&key.name) ^ pattern;
        let digest = name ^ (u64::from(key.tenant.raw()) << 8 | key.level as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self {
            sharing: key.pattern().map(|_| Box::new(Sharing::new())),
            pattern_pause: None,
            key,
            owner,
            digest,
            limit,
            arrival: 0,
            shut_until: 0,
            shut_for: None,
            shut_lane: None,
            throttled_until: 0,
            paused: None,
            running: 0,
            waiting: 0,
            lanes: 0,
            timer: 0,
            wait_list: WaitList::default(),
            heads: SmallMap::default(),
            overtaking: None,
            dirty: false,
            written: false,
        }
    }

    pub(crate) fn is_shared_limiter(&self) -> bool {
        matches!(self.key.scope, Scope::Shared(_))
    }

    pub(crate) fn is_member(&self) -> bool {
        matches!(self.key.scope, Scope::Member(_))
    }

    /// Returns the state of a shared limiter or of its member. Any other gate has the initial state.
    pub(crate) fn sharing(&self) -> &Sharing {
        static INITIAL: Sharing = Sharing::new();
        self.sharing.as_deref().unwrap_or(&INITIAL)
    }

    pub(super) fn sharing_mut(&mut self) -> &mut Sharing {
        self.sharing.get_or_insert_with(|| Box::new(Sharing::new()))
    }

    /// Returns the time until which a worker has throttled this limit key, or 0.
    pub(crate) fn reported_throttle(&self) -> Timestamp {
        if self.key.level == LimitLevel::Key {
            self.throttled_until
        } else {
            0
        }
    }

    /// Stops saving tokens for a rejected job, so that the rate limit is checked again for the next job.
    pub(super) fn clear_shut(&mut self) {
        self.shut_until = 0;
        self.shut_for = None;
        self.shut_lane = None;
    }

    /// Returns whether this limiter has a limit, throttle or pause that could block a job, and so needs to be checked.
    pub(in crate::dispatch) fn may_refuse(&self) -> bool {
        !self.limit.is_none() || self.closed_until() != 0 || self.paused.is_some() || self.pattern_pause.is_some()
    }

    /// Returns the time until which the limiter blocks all jobs because of its rate or a throttle report, or 0 if it
    /// does not. It reopens with the first `Tick` at or after that time.
    pub(super) fn closed_until(&self) -> Timestamp {
        self.shut_until.max(self.throttled_until)
    }

    /// Returns whether a job's `cost` exceeds the burst of the rate limit, so that the job can never be admitted.
    pub(crate) fn exceeds_burst(&self, cost: u32) -> bool {
        self.limit.rate.is_some_and(|rate| cost > rate.burst)
    }

    /// Returns the earliest time at which the rate limit allows a job that costs `cost` tokens to start.
    pub(crate) fn admits_at(&self, cost: u32) -> Timestamp {
        self.limit
            .rate
            .map_or(0, |rate| gcra::admits_at(&rate, self.arrival, cost))
    }

    /// Returns whether the limiter has state that must be stored in a row: used tokens, a time until which it is
    /// closed, a pause, an overtaking start, or a position in the order of a shared limiter.
    pub(crate) fn kept(&self) -> bool {
        self.arrival != 0
            || self.closed_until() != 0
            || self.paused.is_some()
            || self.shut_for.is_some()
            || self.overtaking.is_some()
            || self.sharing().order != SharedOrder::INITIAL
    }

    /// Returns when the limiter's timer should fire, or 0 if it needs none. The timer either reopens the limiter or, if
    /// no jobs use it, removes it once its token bucket is full.
    pub(crate) fn due(&self) -> Timestamp {
        let closed = self.closed_until();
        let expiries = [self.sharing_timer(), self.booking().map(|booking| booking.review_at)];
        if let Some(expiry) = expiries.into_iter().flatten().min()
            && (closed == 0 || expiry < closed)
        {
            return expiry;
        }
        if closed != 0 || self.lanes > 0 {
            return closed;
        }
        match &self.limit.rate {
            Some(rate) if self.arrival != 0 => gcra::full_at(rate, self.arrival).max(1),
            _ => 0,
        }
    }
}

/// The lanes (groups of similar jobs) that a limiter has blocked. They cost the dispatcher nothing until the limiter
/// opens.
///
/// When it opens, the first lane for each worker class, number of slots and line becomes ready and *represents* the
/// lanes behind it. The next lane follows when that lane has started a job or is parked elsewhere.
#[derive(Debug, Default)]
pub(crate) struct WaitList {
    /// The blocked lanes of jobs, grouped by worker class, slots per job and line (fair-share group of queues), so that
    /// a lane that waits for more slots or for its line's turn does not block the others. There are few groups, so they
    /// are searched linearly.
    groups: Vec<(ReadyKey, BTreeSet<(Turn, LaneRef)>)>,
    /// The lanes whose jobs cost more than the burst of the rate limit. They wait for the limit rule to change.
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

    /// Returns the key (worker class, slots per job and line) of each group of blocked lanes.
    pub(crate) fn group_keys(&self) -> impl Iterator<Item = ReadyKey> {
        self.groups.iter().map(|(ready_key, _)| *ready_key)
    }

    /// Returns the blocked lane whose job is next in the group at index `at`, with that job's sort key.
    pub(in crate::dispatch) fn first_of(&self, at: usize) -> Option<(Turn, LaneRef)> {
        self.groups.get(at)?.1.first().copied()
    }

    /// Returns the blocked lanes of one group, in the order in which their next jobs would start.
    pub(crate) fn lanes(&self, ready_key: ReadyKey) -> impl Iterator<Item = (Turn, LaneRef)> {
        let lanes = self.groups.iter().find(|(own, _)| *own == ready_key);
        lanes.into_iter().flat_map(|(_, lanes)| lanes.iter().copied())
    }
}
