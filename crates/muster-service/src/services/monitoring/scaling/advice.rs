//! Calculates how many worker slots keep the time that jobs wait to start under a target.
//!
//! By Little's law, arrivals keep `rate × run time` jobs running. The square root of that number is added for random
//! bursts, and enough further slots to work off the backlog in time. Limits then cap the result, because workers beyond
//! a limit would be idle.
//!
//! The mean run time comes from finished attempts, so it is too low during a slowdown. Slow attempts and overdue jobs
//! therefore set a minimum.

use std::collections::BTreeMap;

use muster_core::{ALL_TENANTS, LaneLimit, LaneLoad, LimitLevel, Millis};
use muster_proto::v1;

use super::demand::{Demand, Prospect};
use crate::convert;

fn seconds(millis: Millis) -> f64 {
    millis as f64 / 1e3
}

impl Demand {
    /// Returns how many of these jobs should run concurrently to keep their wait under `target`, if no limit applied.
    fn wanted(&self, target: Millis, headroom: f64) -> f64 {
        let (running, available) = (self.lane.running as f64, self.lane.available as f64);
        match self.lane.mean_run {
            _ if self.prospect != Prospect::Startable => running,
            // The run time is not known until a job finishes, so each call at most doubles the capacity.
            None => running + available.min(running.max(1.0)),
            Some(run) => {
                let arrivals = self.arrival_rate * headroom;
                // The backlog gets half of the target, which leaves the other half for new workers to start.
                let share = (seconds(run) / seconds(target / 2)).min(1.0);
                let steady = (arrivals * seconds(run)).max(running * share) + available * share;
                // The run time of a slow attempt is not known either, so each justifies its own slot and one more.
                let stalled = (2.0 * self.slow as f64).min(running + available);
                // A burst of long jobs does not predict the arrivals of the next hour, so only the jobs that will exist soon count.
                let existing = running + available + arrivals * seconds(run.min(target / 2));
                steady.min(existing).max(stalled)
            }
        }
    }

    /// Returns the maximum number of jobs that a limit allows to run concurrently.
    fn capacity(&self, limit: &LaneLimit, target: Millis) -> f64 {
        let run_min = target / 2 * self.slow / self.lane.running.max(1);
        let by_rate = limit.rate.zip(self.lane.mean_run).map(|(rate, run)| {
            f64::from(rate.count) / f64::from(limit.cost) * run.max(run_min) as f64 / rate.period as f64
        });
        let by_concurrency = (limit.concurrency != 0).then_some(f64::from(limit.concurrency));
        by_rate.into_iter().chain(by_concurrency).fold(f64::INFINITY, f64::min)
    }
}

/// Returns the slots that a job takes, plus its share of the slots that remain unused on a worker that is full of such
/// jobs.
fn slots_per_job(lane: &LaneLoad, slots_per_worker: u32) -> f64 {
    match slots_per_worker / lane.slots {
        0 => f64::from(lane.slots),
        jobs => f64::from(slots_per_worker) / f64::from(jobs),
    }
}

/// Returns the number of worker slots that keeps the wait of all `demands` under `target`, and whether a pause or a
/// limit reduced that number.
fn needed_slots(demands: &[Demand], target: Millis, slots_per_worker: u32) -> (f64, bool) {
    let busy = |demand: &Demand| demand.arrival_rate * seconds(demand.lane.mean_run.unwrap_or(0));
    let headroom = 1.0 + 1.0 / demands.iter().map(busy).sum::<f64>().max(1.0).sqrt();
    let limiter = |lane: &LaneLoad, limit: &LaneLimit| {
        let tenant = if limit.level == LimitLevel::Cluster || limit.shared_by.is_some() {
            ALL_TENANTS
        } else {
            lane.tenant
        };
        (tenant, limit.level, limit.name.clone(), limit.shared_by.clone())
    };
    let mut utilisation: BTreeMap<_, f64> = BTreeMap::new();
    for demand in demands {
        for limit in &demand.lane.limits {
            *utilisation.entry(limiter(&demand.lane, limit)).or_default() +=
                demand.wanted(target, headroom) / demand.capacity(limit, target);
        }
    }
    // The lanes share their workers, so an overdue job in one lane prevents scaling below the busy slots of all lanes.
    let is_overdue = (demands.iter()).any(|demand| demand.prospect == Prospect::Startable && demand.wait > target);
    let (mut slots, mut limited) = (0.0, false);
    for demand in demands {
        let lane = &demand.lane;
        let excess = lane.limits.iter().map(|limit| utilisation[&limiter(lane, limit)]);
        let excess = excess.fold(1.0, f64::max);
        let kept = if is_overdue { lane.running } else { demand.slow };
        limited |= excess > 1.0 || (demand.prospect == Prospect::Stopped && lane.available > 0);
        slots += (demand.wanted(target, headroom) / excess).max(kept as f64) * slots_per_job(lane, slots_per_worker);
    }
    (slots, limited)
}

/// Returns the recommended numbers of workers and slots for a worker pool that serves all of `demands`. If
/// `given_slots` is 0, the connected workers determine the slots per worker.
pub(super) fn advise(demands: &[Demand], target: Millis, given_slots: u32) -> v1::GetScalingAdviceResponse {
    let lanes = || demands.iter().map(|demand| &demand.lane);
    let busiest = lanes().max_by_key(|lane| (lane.served, lane.available + lane.running));
    let slots_per_worker = match given_slots {
        0 => busiest.map_or(1, |lane| lane.worker_slots.max(1)),
        given => given,
    };
    let (slots, limited) = needed_slots(demands, target, slots_per_worker);
    let may_start = |demand: &Demand| matches!(demand.prospect, Prospect::Startable | Prospect::Unproven);
    let needs_worker = slots > 0.0 || demands.iter().any(may_start);
    // The tolerance prevents a rounding error from requesting another worker.
    let slots = ((slots - 1e-6).ceil() as u32).max(needs_worker.into());
    let timed = lanes().filter_map(|lane| Some((lane.mean_run?, lane.available + lane.running)));
    let (time, jobs) = timed.fold((0, 0), |(time, jobs): (u64, u64), (run, count)| {
        (time.saturating_add(run.saturating_mul(count)), jobs + count)
    });
    v1::GetScalingAdviceResponse {
        workers: Some(slots.div_ceil(slots_per_worker)),
        slots: Some(slots),
        slots_per_worker,
        arrival_rate: demands.iter().map(|demand| demand.arrival_rate).sum(),
        mean_run: time.checked_div(jobs).map(convert::millis),
        backlog: lanes().filter(|lane| !lane.paused).map(|lane| lane.available).sum(),
        running: lanes().map(|lane| lane.running).sum(),
        limited,
    }
}
