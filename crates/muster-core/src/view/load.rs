//! The current load of each lane, from which queue depths, alerts and scaling advice are computed.

use crate::collections::refs::{LaneRef, Position, SessionRef};
use crate::core::Core;
use crate::dispatch::{Fit, Lane, fit};
use crate::protocol::ids::{Millis, Name, TenantId, Timestamp};
use crate::tenants::limit::{LimitLevel, RateLimit};

/// The live jobs of one lane. Several lanes can have the same tenant, queue and kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneLoad {
    /// The lane's number, which another lane may get once this one has no jobs.
    pub number: u32,
    /// The tenant.
    pub tenant: TenantId,
    /// The queue.
    pub queue: Name,
    /// The kind.
    pub kind: Name,
    /// The number of available jobs.
    pub available: u64,
    /// The number of running jobs.
    pub running: u64,
    /// The number of scheduled, retrying and blocked jobs.
    pub delayed: u64,
    /// The replicated time at which the oldest available job became available.
    pub oldest: Option<Timestamp>,
    /// The number of slots that each job occupies.
    pub slots: u32,
    /// Whether the lane's jobs require labels.
    pub requires_labels: bool,
    /// The recent mean run time of the kind, once an attempt has finished.
    pub mean_run: Option<Millis>,
    /// Whether a connected worker accepts these jobs.
    pub served: bool,
    /// The number of slots per worker in the largest group of equivalent workers that accept these jobs, or 0 if there
    /// is none.
    pub worker_slots: u32,
    /// Whether the queue or kind is paused, or the tenant is suspended.
    pub paused: bool,
    /// The limits that apply to these jobs.
    pub limits: Vec<LaneLimit>,
}

/// A limit on the jobs of a lane. Lanes share a limiter if its level, tenant and name are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneLimit {
    /// The level.
    pub level: LimitLevel,
    /// The queue, kind or limit key; empty for the cluster and the tenant.
    pub name: Name,
    /// The maximum number of running jobs, or 0 for no limit.
    pub concurrency: u32,
    /// The rate limit.
    pub rate: Option<RateLimit>,
    /// The tokens that each start takes.
    pub cost: u32,
    /// Whether a worker has reported the key as throttled.
    pub throttled: bool,
}

impl Core {
    /// Examines at most `budget` lanes from the position `from`, and returns the loads of the lanes of `tenant`, or of
    /// all tenants if it is `None`. The second value is the position at which to continue.
    pub fn lane_loads(&self, tenant: Option<TenantId>, from: u32, budget: usize) -> (Vec<LaneLoad>, Option<u32>) {
        let mut lanes = self.dispatch.lanes().iter_from(LaneRef::from_raw(from));
        let examined = lanes.by_ref().take(budget);
        let own = examined.filter(|(_, lane)| tenant.is_none_or(|id| self.tenants[lane.tenant].row.id == id));
        let loads = own.map(|(number, lane)| self.lane_load(number, lane)).collect();
        (loads, lanes.next().map(|(number, _)| number.raw()))
    }

    /// Returns whether a connected worker handles a lane's tenant, queue and kind, regardless of its schema versions,
    /// labels, slots and build.
    pub fn has_worker_for_kind(&self, lane: u32) -> bool {
        self.dispatch.lanes().get(LaneRef::from_raw(lane)).is_some_and(|lane| {
            let tenant = &self.tenants[lane.tenant].row.name;
            let route = &self.dispatch.routes().get(lane.route).key;
            (self.dispatch.classes().iter())
                .any(|(_, class)| class.accepts(tenant) && fit(&class.what, route) >= Fit::Kind)
        })
    }

    /// Examines sessions from the position `from` until it has seen about `budget` attempts, and returns the lane of each attempt that
    /// started before the replicated time `before`. The second value is the position at which to continue.
    pub fn lanes_running_since(&self, before: Timestamp, from: u32, mut budget: usize) -> (Vec<u32>, Option<u32>) {
        let mut lanes = Vec::new();
        for (number, session) in self.sessions.iter_from(SessionRef::from_raw(from)) {
            if budget == 0 {
                return (lanes, Some(number.raw()));
            }
            budget = budget.saturating_sub(session.leases.len() + 1);
            let jobs = session.leases.iter().map(|job| &self.jobs[*job]);
            lanes.extend(jobs.filter(|job| job.started_at < before).map(|job| job.lane.raw()));
        }
        (lanes, None)
    }

    fn lane_load(&self, number: LaneRef, lane: &Lane) -> LaneLoad {
        let route = &self.dispatch.routes().get(lane.route).key;
        let gates = || {
            self.gates_of(lane)
                .map(|(gate, cost)| (&self.dispatch.gates()[gate], cost))
        };
        let limits = gates().filter(|(gate, _)| !gate.limit.is_none() || gate.throttled_until != 0);
        let limits = limits.map(|(gate, cost)| LaneLimit {
            level: gate.key.level,
            name: gate.key.name.clone(),
            concurrency: gate.limit.concurrency,
            rate: gate.limit.rate,
            cost,
            throttled: gate.throttled_until != 0,
        });
        let classes = lane.classes.iter().map(|class| &self.dispatch.classes()[*class]);
        let (available, running) = (lane.available() as u64, u64::from(lane.running));
        LaneLoad {
            number: number.raw(),
            tenant: self.tenants[lane.tenant].row.id,
            queue: route.queue.clone(),
            kind: route.kind.clone(),
            available,
            running,
            delayed: u64::from(lane.jobs) - available - running,
            oldest: lane.oldest(),
            slots: lane.slots,
            requires_labels: !route.labels.is_empty(),
            mean_run: self.tenants[lane.tenant].kinds.mean_run(lane.kind),
            worker_slots: classes
                .map(|class| (class.workers(), class.what.slots))
                .max()
                .unwrap_or_default()
                .1,
            served: !lane.classes.is_empty(),
            paused: gates().any(|(gate, _)| self.pause_note(gate).is_some()),
            limits: limits.collect(),
        }
    }
}
