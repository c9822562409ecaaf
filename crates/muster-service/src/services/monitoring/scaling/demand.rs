//! Gathers the inputs to scaling advice for each lane (jobs with the same routing and limits): whether its jobs can
//! start, how fast they arrive and how long they have waited.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{Counts, LaneLimit, LaneLoad, Millis, Name, TenantId, Timestamp};

/// The shortest period over which the arrival rate of jobs is averaged.
const MEASURED_MIN: Millis = 10_000;
/// How long an autoscaler may take to provide the first worker. If jobs wait longer without a worker, the workers that
/// it starts probably cannot run them.
const STARTUP_MAX: Millis = 600_000;

pub(in crate::services::monitoring) type SeriesKey = (TenantId, Name, Name);

pub(super) fn series_of(lane: &LaneLoad) -> SeriesKey {
    (lane.tenant, lane.queue.clone(), lane.kind.clone())
}

/// The job counts of one tenant, queue and kind during the last `length` milliseconds.
#[derive(Clone, Debug, Default)]
pub(super) struct Window {
    pub(super) counts: Counts,
    pub(super) length: Millis,
}

impl Window {
    /// Returns the number of attempts per second that became available. Jobs that have neither started nor joined the
    /// `backlog` are delayed, blocked or unroutable, and need no worker.
    fn arrival_rate(&self, backlog: u64) -> f64 {
        let counts = &self.counts;
        let retries = (counts.failed + counts.repeated).saturating_sub(counts.dead);
        // A suspended job runs again. Only suspensions have a run time without being a success or a failure.
        let suspensions = counts.run.count().saturating_sub(counts.succeeded + counts.failed);
        let arrived = (counts.enqueued + retries + suspensions).min(counts.started + backlog);
        arrived as f64 * 1e3 / self.length.max(MEASURED_MIN) as f64
    }
}

/// The measurements that scaling advice uses in addition to the current job counts.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// The job counts of each tenant, queue and kind since the start of the previous minute, and since the start of the
    /// current minute.
    pub(super) activity: BTreeMap<SeriesKey, [Window; 2]>,
    /// The number of running attempts that started more than half of the target wait ago, keyed by `LaneLoad::number`.
    pub(super) slow: BTreeMap<u32, u64>,
    /// The slots per connected worker for each tenant, queue and kind that has unserved jobs, or recent activity but no
    /// jobs. There is no entry if no connected worker handles that queue and kind.
    pub(super) worker_slots: BTreeMap<SeriesKey, u32>,
    /// The current time on the cluster's clock, against which the waits of jobs are measured.
    pub(super) clock: Timestamp,
    /// The slots per worker that the caller specified, or 0 if it did not.
    pub(super) given_slots: u32,
}

/// Whether adding workers would start the jobs of a lane (a tenant's jobs with the same routing and limits).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Prospect {
    Startable,
    /// A pause or a limit prevents all of these jobs from starting, so more workers would not help.
    Stopped,
    /// Workers for the jobs' queue and kind are connected, but none of them accepts these jobs, or a new worker would
    /// have too few slots for them.
    Unroutable,
    /// Only starting a worker can show whether the scaled pool accepts the jobs. Either no worker for their queue and
    /// kind is connected, or a rollout excludes the connected workers, which may belong to another pool.
    Unproven,
}

/// The inputs to scaling advice for one lane (a tenant's jobs with the same routing and limits).
#[derive(Clone, Debug)]
pub(in crate::services::monitoring) struct Demand {
    pub(in crate::services::monitoring) lane: LaneLoad,
    pub(super) prospect: Prospect,
    /// The arrival rate, in attempts per second.
    pub(super) arrival_rate: f64,
    /// The number of running attempts that started more than half of the target wait ago.
    pub(super) slow: u64,
    /// How long the oldest available job has waited.
    pub(super) wait: Millis,
}

impl Observations {
    /// Returns the inputs to scaling advice for each of `lanes`, and for each tenant, queue and kind that ran jobs
    /// recently but has none right now. Every lane must have an available or running job.
    pub(super) fn demands(&self, lanes: Vec<LaneLoad>) -> Vec<Demand> {
        let mut demands: Vec<Demand> = lanes.into_iter().map(|lane| self.demand(lane)).collect();
        let routable = |demand: &&Demand| matches!(demand.prospect, Prospect::Startable | Prospect::Stopped);
        let busy: BTreeSet<SeriesKey> = (demands.iter().filter(routable))
            .map(|demand| series_of(&demand.lane))
            .collect();
        let idle = self.activity.iter().filter(|(key, _)| !busy.contains(key));
        let idle = idle.filter_map(|(key, [longer, _])| {
            idle_lane(key.clone(), &longer.counts, self.worker_slots.get(key).copied())
        });
        demands.extend(idle.map(|lane| self.demand(lane)));

        let mut totals: BTreeMap<SeriesKey, (u64, u64)> = BTreeMap::new();
        for Demand { lane, .. } in demands.iter().filter(|demand| demand.prospect == Prospect::Startable) {
            let (active, backlog) = totals.entry(series_of(lane)).or_default();
            (*active, *backlog) = (*active + lane.available + lane.running, *backlog + lane.available);
        }
        for demand in demands
            .iter_mut()
            .filter(|demand| demand.prospect == Prospect::Startable)
        {
            let series = series_of(&demand.lane);
            let (active, backlog) = totals[&series];
            // The higher of the two rates lets the advice rise quickly.
            let windows = self.activity.get(&series).into_iter().flatten();
            let rate = windows.map(|window| window.arrival_rate(backlog)).fold(0.0, f64::max);
            demand.arrival_rate = match active {
                0 => rate,
                _ => rate * (demand.lane.available + demand.lane.running) as f64 / active as f64,
            };
        }
        demands
    }

    fn demand(&self, lane: LaneLoad) -> Demand {
        let wait = lane.oldest.map_or(0, |oldest| self.clock.saturating_sub(oldest));
        let is_closed = |limit: &LaneLimit| limit.throttled || limit.rate.is_some_and(|rate| limit.cost > rate.burst);
        let prospect = if lane.paused || lane.limits.iter().any(is_closed) {
            Prospect::Stopped
        } else if lane.served || lane.available == 0 {
            Prospect::Startable
        } else if self.given_slots != 0 && lane.slots > self.given_slots {
            Prospect::Unroutable
        } else if lane.awaits_build {
            Prospect::Unproven
        } else if self.worker_slots.contains_key(&series_of(&lane)) {
            Prospect::Unroutable
        } else if lane.requires_labels || lane.slots > self.given_slots.max(1) || wait > STARTUP_MAX {
            Prospect::Unproven
        } else {
            Prospect::Startable
        };
        Demand {
            prospect,
            arrival_rate: 0.0,
            slow: self.slow.get(&lane.number).map_or(0, |slow| lane.running.min(*slow)),
            wait,
            lane,
        }
    }
}

/// Returns an empty `LaneLoad` for a tenant, queue and kind that ran jobs recently but has none at the moment, so that
/// scaling advice still counts its arrivals. This is common when jobs are short.
fn idle_lane((tenant, queue, kind): SeriesKey, counts: &Counts, worker_slots: Option<u32>) -> Option<LaneLoad> {
    Some(LaneLoad {
        number: u32::MAX,
        tenant,
        queue,
        kind,
        available: 0,
        running: 0,
        delayed: 0,
        oldest: None,
        slots: 1,
        requires_labels: false,
        mean_run: Some(counts.slot_ms.checked_div(counts.started)?.max(1)),
        served: worker_slots.is_some(),
        draining: false,
        awaits_build: false,
        worker_slots: worker_slots.unwrap_or(0),
        paused: false,
        limits: Vec::new(),
    })
}
