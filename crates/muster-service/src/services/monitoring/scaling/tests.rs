use muster_core::{Counts, LaneLimit, LimitLevel, RateLimit, TenantId};

use super::*;

const NOW: Timestamp = 3_600_000;
const TARGET: Millis = 20_000;

fn lane(available: u64, running: u64, mean_run: Option<Millis>) -> LaneLoad {
    LaneLoad {
        number: 0,
        tenant: TenantId(1),
        queue: "q".into(),
        kind: "mail".into(),
        available,
        running,
        delayed: 0,
        oldest: (available > 0).then_some(NOW),
        slots: 1,
        requires_labels: false,
        mean_run,
        served: true,
        draining: false,
        awaits_build: false,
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
        shared_by: None,
    };
    LaneLoad {
        limits: vec![limit],
        ..lane(10_000, 0, Some(2_000))
    }
}

fn waiting_for(wait: Millis, lane: LaneLoad) -> LaneLoad {
    LaneLoad {
        oldest: Some(NOW - wait),
        ..lane
    }
}

fn unserved(lane: LaneLoad) -> LaneLoad {
    LaneLoad { served: false, ..lane }
}

/// Returns the observations of one minute in which jobs were enqueued and started at these rates per second, and ran
/// for 50 ms each.
fn activity(enqueued: u64, started: u64) -> Observations {
    let counts = Counts {
        enqueued: 60 * enqueued,
        started: 60 * started,
        slot_ms: 3_000 * started,
        ..Counts::default()
    };
    let window = Window { counts, length: 60_000 };
    Observations {
        activity: [(series_of(&lane(0, 0, None)), [window, Window::default()])].into(),
        clock: NOW,
        ..Observations::default()
    }
}

fn slots(lanes: &[LaneLoad], observations: &Observations) -> u32 {
    advise(&observations.demands(lanes.to_vec()), TARGET, 0).slots()
}

/// Returns the advised slots, workers and `limited` flag for steady arrivals.
fn needed(lanes: &[LaneLoad], per_second: u64) -> (u32, u32, bool) {
    let response = advise(&activity(per_second, per_second).demands(lanes.to_vec()), TARGET, 0);
    (response.slots(), response.workers(), response.limited)
}

#[test]
fn each_run_of_a_durable_function_counts_as_an_arrival() {
    let lanes = [lane(0, 100, Some(2_000))];
    let mut durable = activity(5, 50);
    for [window, _] in durable.activity.values_mut() {
        window.counts.succeeded = window.counts.enqueued;
        for _ in 0..window.counts.started {
            window.counts.run.record(50);
        }
    }
    assert_eq!(slots(&lanes, &durable), slots(&lanes, &activity(50, 50)));
}

#[test]
fn advice_covers_arrivals_bursts_and_backlog() {
    assert_eq!(needed(&[lane(0, 100, Some(2_000))], 50), (110, 28, false));
    assert_eq!(needed(&[lane(500, 100, Some(2_000))], 50), (210, 53, false));
    assert_eq!(
        needed(&[lane(3, 2, Some(3_600_000))], 0),
        (5, 2, false),
        "long jobs need one slot each"
    );
    assert_eq!(needed(&[lane(1, 0, Some(1))], 0), (1, 1, false));
    assert_eq!(needed(&[], 0), (0, 0, false));
}

#[test]
fn burst_of_long_jobs_is_not_extrapolated() {
    assert_eq!(needed(&[lane(100, 0, Some(3_600_000))], 10), (201, 51, false));
}

#[test]
fn steady_arrivals_need_workers_even_when_queue_is_empty() {
    assert_eq!(needed(&[], 1), (1, 1, false));
    assert_eq!(slots(&[], &activity(100, 0)), 0);
}

#[test]
fn unknown_run_time_does_not_request_slot_per_job() {
    assert_eq!(needed(&[lane(100_000, 0, None)], 0), (1, 1, false));
    assert_eq!(needed(&[lane(100_000, 4, None)], 0), (8, 2, false));
}

#[test]
fn limits_and_pauses_cap_the_advice() {
    assert_eq!(
        needed(&[limited(6, 0), limited(6, 0)], 50),
        (6, 2, true),
        "the lanes share the limiter"
    );
    assert_eq!(needed(&[limited(0, 5)], 50), (10, 3, true));
    let paused = LaneLoad {
        paused: true,
        ..lane(500, 0, Some(2_000))
    };
    assert_eq!(needed(&[paused], 50), (0, 0, true));
    let mut too_costly = limited(0, 5);
    too_costly.limits[0].cost = 2;
    assert_eq!(needed(&[too_costly], 50), (0, 0, true));
}

#[test]
fn overdue_job_keeps_every_busy_slot() {
    let (idle, busy) = (activity(0, 0), lane(0, 10, Some(50)));
    let late = |wait| waiting_for(wait, lane(100, 10, Some(50)));
    assert_eq!(slots(&[late(TARGET)], &idle), 1);
    assert_eq!(slots(&[late(TARGET + 1)], &idle), 10);
    assert_eq!(slots(&[late(TARGET + 1), busy], &idle), 20);
    let rate_limited = LaneLoad {
        limits: limited(0, 1).limits,
        ..late(TARGET + 1)
    };
    assert_eq!(slots(&[rate_limited], &idle), 10);
}

#[test]
fn each_slow_attempt_keeps_its_slot_and_adds_at_most_one() {
    let slow = |count| Observations {
        slow: [(0, count)].into(),
        ..activity(0, 0)
    };
    assert_eq!(slots(&[lane(0, 10, Some(50))], &slow(10)), 10);
    assert_eq!(slots(&[lane(100, 10, Some(50))], &slow(10)), 20);
    assert_eq!(slots(&[lane(100, 10, Some(50))], &slow(1)), 2);
    let rate_limited = LaneLoad {
        limits: limited(0, 5).limits,
        ..lane(100, 10, Some(50))
    };
    assert_eq!(
        slots(&[rate_limited], &slow(10)),
        20,
        "the rate allows 50 attempts of 10 s"
    );
}

#[test]
fn unavailable_jobs_do_not_count_as_arrivals() {
    assert_eq!(slots(&[lane(1, 0, Some(2_000))], &activity(100, 0)), 1);
}

#[test]
fn unroutable_jobs_need_no_workers() {
    let connected = |started| Observations {
        worker_slots: [(series_of(&lane(0, 0, None)), 4)].into(),
        ..activity(100, started)
    };
    let unroutable = || unserved(waiting_for(2 * TARGET, lane(1_000, 0, Some(2_000))));
    assert_eq!(slots(&[unroutable()], &connected(0)), 0);
    assert_eq!(slots(&[unroutable(), lane(1, 0, Some(2_000))], &connected(0)), 1);
    assert_eq!(
        slots(&[unroutable()], &connected(1)),
        1,
        "other jobs of the kind keep arriving"
    );
}

#[test]
fn possibly_unroutable_jobs_request_only_one_worker() {
    let (idle, backlog) = (activity(0, 0), unserved(lane(1_000, 0, Some(2_000))));
    let labelled = LaneLoad {
        requires_labels: true,
        ..backlog.clone()
    };
    assert_eq!(slots(&[labelled.clone(), labelled], &idle), 1);
    assert_eq!(slots(&[waiting_for(600_000, backlog.clone())], &idle), 200);
    assert_eq!(slots(&[waiting_for(600_001, backlog)], &idle), 1);
}

#[test]
fn slots_that_multi_slot_jobs_leave_unused_count_as_needed() {
    let workers = |slots, lane| needed(&[LaneLoad { slots, ..lane }], 0).1;
    let long = || lane(10, 0, Some(3_600_000));
    assert_eq!(workers(2, long()), 5);
    assert_eq!(workers(3, long()), 10, "a worker with 4 slots runs one job at a time");
    assert_eq!(workers(3, waiting_for(TARGET + 1, lane(1, 10, Some(50)))), 10);
}

#[test]
fn jobs_that_were_enqueued_long_before_they_ran_keep_one_worker() {
    assert_eq!(slots(&[], &activity(0, 1)), 1);
}
