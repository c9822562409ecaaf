//! `GetScalingAdvice`: the number of workers that keeps the wait under a target.
//!
//! By Little's law, arrivals keep `rate × run time` jobs running. The square root of that number is added for random bursts, and enough
//! further slots to work off the backlog in time. Limits then cap the result, because workers beyond a limit would be idle.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{ALL_TENANTS, Counts, LaneLimit, LaneLoad, LimitLevel, Millis, Name, Resolution, StatsRow, TenantId};
use muster_proto::v1;
use tokio::time::Instant;

use super::Selection;
use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

const TARGET_MIN: Millis = 1_000;
const TARGET_DEFAULT: Millis = 30_000;
const TARGET_MAX: Millis = 24 * 3_600_000;
const SLOTS_MAX: u32 = 100_000;
/// The shortest time over which a rate is measured.
const MEASURED_MIN: Millis = 10_000;

pub(super) type SeriesKey = (TenantId, Name, Name);

/// The attempts per second of a series.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rates {
    arriving: f64,
    starting: f64,
}

impl Rates {
    fn of(counts: &Counts, length: Millis) -> Self {
        let per_second = |count: u64| count as f64 * 1e3 / length.max(MEASURED_MIN) as f64;
        let retries = (counts.failed + counts.repeated).saturating_sub(counts.dead);
        Self {
            arriving: per_second(counts.enqueued + retries),
            starting: per_second(counts.started),
        }
    }

    fn max(self, other: Self) -> Self {
        Self {
            arriving: self.arriving.max(other.arriving),
            starting: self.starting.max(other.starting),
        }
    }
}

#[derive(Debug, Default, PartialEq)]
struct Advice {
    slots: f64,
    arrival_rate: f64,
    limited: bool,
}

fn seconds(millis: Millis) -> f64 {
    millis as f64 / 1e3
}

fn series_of(lane: &LaneLoad) -> SeriesKey {
    (lane.tenant, lane.queue.clone(), lane.kind.clone())
}

fn is_stopped(lane: &LaneLoad) -> bool {
    lane.paused || lane.limits.iter().any(|limit| limit.throttled)
}

/// The number of a lane's jobs that should run at a time if no limit applied.
fn wanted(lane: &LaneLoad, arrivals: f64, target: Millis, headroom: f64) -> f64 {
    let (running, available) = (lane.running as f64, lane.available as f64);
    match lane.mean_run {
        _ if is_stopped(lane) => running,
        // The run time is not known until a job finishes, so each call at most doubles the capacity.
        None => running + available.min(running.max(1.0)),
        Some(run) => {
            // The backlog gets half of the target, which leaves the other half for new workers to start.
            let share = (seconds(run) / seconds(target / 2)).min(1.0);
            let steady = (arrivals * seconds(run) * headroom).max(running * share) + available * share;
            // A burst of long jobs does not predict the arrivals of the next hour, so only the jobs that will exist soon count.
            steady.min(running + available + arrivals * seconds(run.min(target / 2)) * headroom)
        }
    }
}

/// The most jobs of a lane that a limit lets run at a time.
fn capacity(limit: &LaneLimit, lane: &LaneLoad) -> f64 {
    let by_rate = limit
        .rate
        .zip(lane.mean_run)
        .map(|(rate, run)| f64::from(rate.count) / f64::from(limit.cost) * run as f64 / rate.period as f64);
    let by_concurrency = (limit.concurrency != 0).then_some(f64::from(limit.concurrency));
    by_rate.into_iter().chain(by_concurrency).fold(f64::INFINITY, f64::min)
}

/// Stands in for a series that ran jobs recently but has none at this instant, which is common when jobs are short.
fn idle_lane((tenant, queue, kind): SeriesKey, counts: &Counts) -> Option<LaneLoad> {
    Some(LaneLoad {
        tenant,
        queue,
        kind,
        available: 0,
        running: 0,
        delayed: 0,
        oldest: None,
        slots: 1,
        mean_run: Some(counts.slot_ms.checked_div(counts.started)?.max(1)),
        served: false,
        worker_slots: 0,
        paused: false,
        limits: Vec::new(),
    })
}

fn advise(lanes: &[LaneLoad], rates: &BTreeMap<SeriesKey, Rates>, target: Millis) -> Advice {
    let mut jobs: BTreeMap<SeriesKey, (u64, u64)> = BTreeMap::new();
    for lane in lanes {
        let (active, available) = jobs.entry(series_of(lane)).or_default();
        (*active, *available) = (*active + lane.available + lane.running, *available + lane.available);
    }
    let arrivals = lanes.iter().map(|lane| {
        let (rates, (active, available)) = (
            rates.get(&series_of(lane)).copied().unwrap_or_default(),
            jobs[&series_of(lane)],
        );
        // Without a backlog, jobs that were enqueued but have not started are delayed or blocked, and need no worker yet.
        let rate = if available == 0 {
            rates.starting.min(rates.arriving)
        } else {
            rates.arriving
        };
        let share = match active {
            0 => 1.0,
            _ => (lane.available + lane.running) as f64 / active as f64,
        };
        if is_stopped(lane) { 0.0 } else { rate * share }
    });
    let arrivals: Vec<f64> = arrivals.collect();
    let busy: f64 = lanes
        .iter()
        .zip(&arrivals)
        .map(|(lane, rate)| rate * seconds(lane.mean_run.unwrap_or(0)))
        .sum();
    let headroom = 1.0 + 1.0 / busy.max(1.0).sqrt();
    let wanted: Vec<f64> = lanes
        .iter()
        .zip(&arrivals)
        .map(|(lane, rate)| wanted(lane, *rate, target, headroom))
        .collect();

    let limiter = |lane: &LaneLoad, limit: &LaneLimit| {
        let tenant = if limit.level == LimitLevel::Cluster {
            ALL_TENANTS
        } else {
            lane.tenant
        };
        (tenant, limit.level, limit.name.clone())
    };
    let mut utilisation: BTreeMap<_, f64> = BTreeMap::new();
    for (lane, wanted) in lanes.iter().zip(&wanted) {
        for limit in &lane.limits {
            *utilisation.entry(limiter(lane, limit)).or_default() += wanted / capacity(limit, lane);
        }
    }
    let mut advice = Advice {
        arrival_rate: arrivals.iter().sum(),
        ..Advice::default()
    };
    for (lane, wanted) in lanes.iter().zip(wanted) {
        let excess = lane
            .limits
            .iter()
            .map(|limit| utilisation[&limiter(lane, limit)])
            .fold(1.0, f64::max);
        advice.limited |= excess > 1.0 || (is_stopped(lane) && lane.available > 0);
        advice.slots += wanted / excess * f64::from(lane.slots);
    }
    advice
}

impl Api {
    pub(crate) async fn get_scaling_advice(
        &self,
        caller: Caller,
        request: v1::GetScalingAdviceRequest,
    ) -> Result<v1::GetScalingAdviceResponse, Error> {
        let target = validate::span(
            "target_wait",
            request.target_wait.as_ref(),
            TARGET_MIN,
            TARGET_MAX,
            TARGET_DEFAULT,
        )?;
        let given_slots = validate::number("slots_per_worker", request.slots_per_worker, 1, SLOTS_MAX, 0)?;
        self.linearize(caller.deadline).await?;
        let selection = self.selection(&caller, request.all_tenants, &request.queue, &request.kind)?;
        let mut lanes = Vec::new();
        let keep = |lane: LaneLoad| {
            if selection.covers(&lane.queue, &lane.kind) && lane.available + lane.running > 0 {
                lanes.push(lane);
            }
        };
        self.visit_lanes(selection.tenant, caller.deadline, keep).await?;
        let (rates, idle) = self.recent_rates(&selection, &lanes, caller.deadline).await?;
        lanes.extend(idle);
        Ok(response(&lanes, &advise(&lanes, &rates, target), given_slots))
    }

    /// The higher of the current minute's rate and the rate since the previous minute began, so that the advice rises quickly.
    /// Also returns an empty lane for each recently active series that has no available or running job in `lanes`.
    pub(super) async fn recent_rates(
        &self,
        selection: &Selection,
        lanes: &[LaneLoad],
        deadline: Instant,
    ) -> Result<(BTreeMap<SeriesKey, Rates>, Vec<LaneLoad>), Error> {
        let now = self.now();
        let (minute, current) = (Resolution::Minute.step(), Resolution::Minute.floor(now));
        let source = (selection.scope(), Resolution::Minute, current - minute..now + 1);
        let add = move |sums: &mut BTreeMap<SeriesKey, [Counts; 2]>, row: StatsRow| {
            for series in row.series {
                let sums = sums.entry((series.tenant, series.queue, series.kind)).or_default();
                sums[..=usize::from(row.from == current)]
                    .iter_mut()
                    .for_each(|sum| sum.add(&series.counts));
            }
        };
        let sums = self.fold_stats(source, deadline, BTreeMap::new(), add).await?;
        let busy = lanes.iter().filter(|lane| lane.available + lane.running > 0);
        let busy: BTreeSet<SeriesKey> = busy.map(series_of).collect();
        let idle = sums
            .iter()
            .filter(|(key, _)| selection.covers(&key.1, &key.2) && !busy.contains(key));
        let idle = idle
            .filter_map(|(key, [both, _])| idle_lane(key.clone(), both))
            .collect();
        let rates = sums.into_iter().map(|(key, [both, latest])| {
            (
                key,
                Rates::of(&both, now - current + minute).max(Rates::of(&latest, now - current)),
            )
        });
        Ok((rates.collect(), idle))
    }
}

/// The workers and slots that `lanes` need for the default target.
pub(super) fn default_advice(lanes: &[LaneLoad], rates: &BTreeMap<SeriesKey, Rates>) -> (u32, u32) {
    let response = response(lanes, &advise(lanes, rates, TARGET_DEFAULT), 0);
    (response.workers(), response.slots())
}

fn response(lanes: &[LaneLoad], advice: &Advice, given_slots: u32) -> v1::GetScalingAdviceResponse {
    let busiest = lanes
        .iter()
        .max_by_key(|lane| (lane.served, lane.available + lane.running));
    let slots_per_worker = match given_slots {
        0 => busiest.map_or(1, |lane| lane.worker_slots.max(1)),
        given => given,
    };
    // The tolerance keeps a rounding error from asking for another worker.
    let slots = ((advice.slots - 1e-6).ceil() as u32).max((advice.slots > 0.0).into());
    let timed = lanes
        .iter()
        .filter_map(|lane| Some((lane.mean_run?, lane.available + lane.running)));
    let (time, jobs) = timed.fold((0, 0), |(time, jobs): (u64, u64), (run, count)| {
        (time.saturating_add(run.saturating_mul(count)), jobs + count)
    });
    v1::GetScalingAdviceResponse {
        workers: Some(slots.div_ceil(slots_per_worker)),
        slots: Some(slots),
        slots_per_worker,
        arrival_rate: advice.arrival_rate,
        mean_run: time.checked_div(jobs).map(convert::millis),
        backlog: lanes
            .iter()
            .filter(|lane| !lane.paused)
            .map(|lane| lane.available)
            .sum(),
        running: lanes.iter().map(|lane| lane.running).sum(),
        limited: advice.limited,
    }
}

#[cfg(test)]
mod tests {
    use muster_core::RateLimit;

    use super::*;

    fn lane(available: u64, running: u64, mean_run: Option<Millis>) -> LaneLoad {
        LaneLoad {
            tenant: TenantId(1),
            queue: "q".into(),
            kind: "mail".into(),
            available,
            running,
            delayed: 0,
            oldest: None,
            slots: 1,
            mean_run,
            served: true,
            worker_slots: 4,
            paused: false,
            limits: Vec::new(),
        }
    }

    fn limited(concurrency: u32, per_second: u32) -> LaneLoad {
        let rate = (per_second != 0).then_some(RateLimit {
            count: per_second,
            period: 1_000,
            burst: 1,
        });
        let limit = LaneLimit {
            level: LimitLevel::Tenant,
            name: "".into(),
            concurrency,
            rate,
            cost: 1,
            throttled: false,
        };
        LaneLoad {
            limits: vec![limit],
            ..lane(10_000, 0, Some(2_000))
        }
    }

    /// The slots and workers for a target of 20 s.
    fn needed(lanes: &[LaneLoad], per_second: f64) -> (u32, u32, bool) {
        let rates = Rates {
            arriving: per_second,
            starting: per_second,
        };
        let rates = [((TenantId(1), "q".into(), "mail".into()), rates)].into();
        let response = response(lanes, &advise(lanes, &rates, 20_000), 0);
        (response.slots(), response.workers(), response.limited)
    }

    #[test]
    fn the_advice_covers_arrivals_bursts_and_the_backlog() {
        assert_eq!(needed(&[lane(0, 100, Some(2_000))], 50.0), (110, 28, false));
        assert_eq!(needed(&[lane(500, 100, Some(2_000))], 50.0), (210, 53, false));
        assert_eq!(
            needed(&[lane(3, 2, Some(3_600_000))], 0.0),
            (5, 2, false),
            "long jobs need one slot each"
        );
        assert_eq!(needed(&[lane(1, 0, Some(1))], 0.0), (1, 1, false));
        assert_eq!(needed(&[], 50.0), (0, 0, false));
    }

    #[test]
    fn a_burst_of_long_jobs_is_not_extrapolated_over_their_run_time() {
        assert_eq!(needed(&[lane(100, 0, Some(3_600_000))], 10.0), (201, 51, false));
    }

    #[test]
    fn steady_arrivals_need_workers_between_two_jobs() {
        let key = series_of(&lane(0, 0, None));
        let counts = Counts {
            started: 60,
            slot_ms: 3_000,
            ..Counts::default()
        };
        assert_eq!(needed(&[idle_lane(key.clone(), &counts).unwrap()], 1.0), (1, 1, false));
        assert!(idle_lane(key, &Counts::default()).is_none());
    }

    #[test]
    fn an_unknown_run_time_does_not_request_a_slot_per_job() {
        assert_eq!(needed(&[lane(100_000, 0, None)], 0.0), (1, 1, false));
        assert_eq!(needed(&[lane(100_000, 4, None)], 0.0), (8, 2, false));
    }

    #[test]
    fn limits_and_pauses_cap_the_advice() {
        assert_eq!(
            needed(&[limited(6, 0), limited(6, 0)], 50.0),
            (6, 2, true),
            "the lanes share the limiter"
        );
        assert_eq!(needed(&[limited(0, 5)], 50.0), (10, 3, true));
        assert_eq!(
            needed(
                &[LaneLoad {
                    paused: true,
                    ..lane(500, 0, Some(2_000))
                }],
                50.0
            ),
            (0, 0, true)
        );
    }
}
