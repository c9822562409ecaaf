//! The current job counts of each lane (a tenant's jobs with the same routing and limits), from which queue depths,
//! alerts and scaling advice are computed.

use crate::collections::refs::{JobRef, LaneRef, Position, SessionRef};
use crate::core::Core;
use crate::dispatch::Lane;
use crate::protocol::ids::{Millis, Name, TenantId, Timestamp};
use crate::tenants::limit::{LimitLevel, RateLimit};

/// The job counts, worker availability and limits of one lane: a tenant's live jobs with the same routing and limits.
/// Several lanes can have the same tenant, queue and kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneLoad {
    /// The table position of the lane (this group of jobs), which another lane may reuse once this one has no jobs.
    pub number: u32,
    /// The tenant that owns these jobs.
    pub tenant: TenantId,
    /// The queue that contains these jobs.
    pub queue: Name,
    /// The kind of these jobs.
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
    /// Whether these jobs can run only on workers with certain labels.
    pub requires_labels: bool,
    /// The recent mean run time of the kind, once an attempt has finished.
    pub mean_run: Option<Millis>,
    /// Whether a connected worker accepts these jobs.
    pub served: bool,
    /// Whether connected workers accept these jobs, but all of them are draining.
    pub draining: bool,
    /// Whether connected workers would accept these jobs, but a rollout excludes the builds of all of them.
    pub awaits_build: bool,
    /// The number of slots per worker in the largest group of equivalent workers that accept these jobs, or 0 if there
    /// is none.
    pub worker_slots: u32,
    /// Whether the queue or kind is paused, or the tenant is suspended.
    pub paused: bool,
    /// The limits that apply to these jobs.
    pub limits: Vec<LaneLimit>,
}

/// A rate limit, concurrency limit or throttle that applies to a group of jobs (a lane). Two lanes share a limiter if
/// its level, tenant and name are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneLimit {
    /// Whether the limit applies to the cluster, a tenant, a queue, a kind or a limit key.
    pub level: LimitLevel,
    /// The queue, kind or limit key that is limited; empty for the cluster and the tenant.
    pub name: Name,
    /// The maximum number of running jobs, or 0 for no limit.
    pub concurrency: u32,
    /// The limit on the rate at which jobs start, if any.
    pub rate: Option<RateLimit>,
    /// The number of tokens that each of these jobs takes from the rate limit when it starts.
    pub cost: u32,
    /// Whether a worker has reported that the service behind this limit key is throttling.
    pub throttled: bool,
    /// The tenant pattern of a shared limit.
    pub shared_by: Option<Name>,
}

impl Core {
    /// Returns the job counts of each lane (group of similar jobs) of `tenant`, or of all tenants if it is `None`.
    /// Examines at most `budget` lanes from the position `from`. The second value is the position at which to continue.
    pub fn lane_loads(&self, tenant: Option<TenantId>, from: u32, budget: usize) -> (Vec<LaneLoad>, Option<u32>) {
        let mut lanes = self.dispatch.lanes().iter_from(LaneRef::from_raw(from));
        let examined = lanes.by_ref().take(budget);
        let own = examined.filter(|(_, lane)| tenant.is_none_or(|id| self.tenants[lane.tenant].row.id == id));
        let loads = own.map(|(number, lane)| self.lane_load(number, lane)).collect();
        (loads, lanes.next().map(|(number, _)| number.raw()))
    }

    /// Returns the number of slots per worker in the largest group of equivalent workers that handle this tenant, queue
    /// and kind, regardless of their schema versions, labels and build. Returns `None` if no such worker is connected.
    pub fn worker_slots_for(&self, tenant: TenantId, queue: &Name, kind: &Name) -> Option<u32> {
        let keys = [
            (tenant, LimitLevel::Queue, queue.clone()),
            (tenant, LimitLevel::Kind, kind.clone()),
        ];
        let classes = self.dispatch.classes().iter().map(|(_, class)| class);
        let serving = classes.filter(|class| keys.iter().all(|key| self.serves(&class.what, key)));
        serving
            .map(|class| (class.workers(), class.what.slots))
            .max()
            .map(|(_, slots)| slots)
    }

    /// Like [`Self::lane_loads`] for all tenants, but `available` and `oldest` exclude alert notifications.
    pub fn lane_loads_for_alerts(&self, from: u32, budget: usize) -> (Vec<LaneLoad>, Option<u32>) {
        let (mut loads, next) = self.lane_loads(None, from, budget);
        let notifications = self.dispatch.notifications();
        for load in &mut loads {
            let lane = LaneRef::from_raw(load.number);
            let count = notifications
                .range((lane, JobRef::FIRST)..=(lane, JobRef::LAST))
                .count();
            if count > 0 {
                load.available -= count as u64;
                load.oldest = self.dispatch.lanes()[lane].oldest_of(|job| !notifications.contains(&(lane, job)));
            }
        }
        (loads, next)
    }

    /// Finds long-running attempts: returns the lane (group of similar jobs) of each running attempt that started
    /// before the replicated time `before`. Examines worker sessions from the position `from` until it has seen about
    /// `budget` attempts. The second value is the position at which to continue.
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
        let limits = gates().filter(|(gate, _)| !gate.limit.is_none() || gate.reported_throttle() != 0);
        let limits = limits.map(|(gate, cost)| LaneLimit {
            level: gate.key.level,
            name: gate.key.name.clone(),
            concurrency: gate.limit.concurrency,
            rate: gate.limit.rate,
            cost,
            throttled: gate.reported_throttle() != 0,
            shared_by: gate.key.pattern().cloned(),
        });
        let classes = lane.classes.iter().map(|class| &self.dispatch.classes()[*class]);
        let draining = !lane.classes.is_empty()
            && (lane.classes.iter()).all(|class| self.dispatch.classes()[*class].is_draining());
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
            draining,
            awaits_build: lane.classes.is_empty() && self.rollout_candidates(lane).next().is_some(),
            paused: gates().any(|(gate, _)| self.pause_note(gate).is_some()),
            limits: limits.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    #[test]
    fn alert_rules_see_no_waiting_notifications() {
        let waiting = |bed: &Harness| {
            let (loads, _) = bed.core.lane_loads_for_alerts(0, 10);
            (loads[0].available, loads[0].oldest)
        };
        let mut bed = Harness::new();
        bed.enqueue(JobSpec {
            origin: Origin::Alert,
            ..job(1)
        });
        assert_eq!(waiting(&bed), (0, None));
        bed.now += 1_000;
        bed.enqueue(job(2));
        let expected = (1, Some(bed.row(2).available_at));
        assert_eq!(waiting(&bed), expected);
        bed.core = Core::restore(bed.core.rows().iter().cloned()).unwrap();
        assert_eq!(waiting(&bed), expected);
        bed.open(1, 1);
        assert_eq!(bed.state(1), Some(JobState::Running));
        assert_eq!(waiting(&bed), expected);
    }

    #[test]
    fn lane_is_draining_while_all_of_its_workers_are() {
        let draining = |bed: &Harness| bed.core.lane_loads(None, 0, 10).0[0].draining;
        let mut bed = Harness::new();
        bed.enqueue(job(1));
        assert!(!draining(&bed));
        bed.open(1, 1);
        assert!(!draining(&bed));
        bed.one(Command::QuietSession { session: SessionId(1) });
        assert!(draining(&bed));
        bed.open(2, 1);
        assert!(!draining(&bed));
    }
}
