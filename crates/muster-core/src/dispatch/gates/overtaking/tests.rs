//! Tests of when a limiter books a start, and when it must not. The property tests cover the bound on waiting.

use super::choose::BOOKING_TERM;
use crate::testing::*;
use crate::*;

/// Returns a job that does not time out.
fn keyed(id: u128, keys: &[&str]) -> JobSpec {
    let mut spec = with_keys(job(id), keys);
    spec.options.attempt_timeout = 0;
    spec
}

fn render(spec: JobSpec) -> JobSpec {
    let kind = "render".into();
    JobSpec { kind, ..spec }
}

/// Finishes a job a second later, and returns the jobs that start.
fn finish(bed: &mut Harness, id: u128) -> Vec<u128> {
    bed.now += 1_000;
    bed.end(id, succeeded());
    bed.started()
}

/// Returns a harness with a concurrency of 1 for each key, in which the jobs 10 and 20 run. Job 1 needs both of their
/// keys, and is followed by the jobs from 11 with the key `x` and those from 21 with the key `y`.
fn with_two_busy_keys(level: u32) -> Harness {
    let mut bed = Harness::at_level(level);
    bed.limit(LimitLevel::Key, "*", None, 1);
    bed.open(1, 100);
    for spec in [keyed(10, &["x"]), keyed(20, &["y"]), keyed(1, &["x", "y"])] {
        bed.enqueue(spec);
    }
    for id in 1..8 {
        bed.enqueue(keyed(10 + id, &["x"]));
        bed.enqueue(keyed(20 + id, &["y"]));
    }
    bed
}

/// Lets job 1 be overtaken at both keys, so that `x` books its start.
fn with_booking() -> Harness {
    let mut bed = with_two_busy_keys(LEVEL_MAX);
    assert_eq!([10, 20, 11].map(|id| finish(&mut bed, id)), [&[11][..], &[21], &[]]);
    bed
}

#[test]
fn overtaken_job_gets_the_booked_start() {
    let mut bed = with_booking();
    let causes = |id| {
        let reasons = bed.core.explain(TenantId(1), JobId(id)).unwrap().reasons;
        let limits = reasons.into_iter().map(|reason| match reason {
            WaitReason::Limit(wait) => (wait.name, wait.cause),
            other => panic!("{other:?}"),
        });
        limits.collect::<Vec<_>>()
    };
    assert_eq!(causes(1), [("y".into(), LimitCause::Full)]);
    assert_eq!(causes(12), [("x".into(), LimitCause::Full)]);
    assert_eq!(finish(&mut bed, 21), [1]);
    assert_eq!(finish(&mut bed, 1), [12, 22]);
}

#[test]
fn nothing_is_booked_or_stored_before_feature_level_6() {
    let mut bed = with_two_busy_keys(5);
    assert_eq!([10, 20, 11].map(|id| finish(&mut bed, id)), [[11], [21], [12]]);
    assert!(!bed.core.rows().iter().any(|row| matches!(row, Row::Gate(_))));
}

#[test]
fn fast_limiter_does_not_wait_for_a_slow_one() {
    let mut bed = with_two_busy_keys(LEVEL_MAX);
    assert_eq!(finish(&mut bed, 20), [21]);
    for id in 10..15 {
        assert_eq!(finish(&mut bed, id), [id + 1]);
    }
    assert_eq!((finish(&mut bed, 21), finish(&mut bed, 15)), (vec![], vec![1]));
}

#[test]
fn job_that_waits_behind_an_earlier_one_gets_no_booking() {
    let mut bed = with_two_busy_keys(LEVEL_MAX);
    for id in 10..17 {
        assert_eq!(finish(&mut bed, id), [id + 1]);
    }
}

#[test]
fn booking_expires_if_the_other_limiter_is_slower_than_before() {
    let mut bed = with_booking();
    let ticks = [(); 2].map(|()| (bed.tick(), bed.started()));
    assert_eq!(ticks, [(BOOKING_TERM, vec![]), (1_000, vec![12])]);
    assert_eq!((finish(&mut bed, 21), finish(&mut bed, 12)), (vec![], vec![1]));
}

#[test]
fn booking_ends_with_its_job() {
    let mut bed = with_booking();
    let (tenant, job) = ("default".into(), JobId(1));
    bed.one(Command::Cancel { tenant, job });
    assert_eq!(bed.started(), [12]);
}

/// Returns a harness with an idle worker, and a worker for the kind `render` that has no free slot.
fn with_workers() -> Harness {
    let mut bed = Harness::new();
    bed.open(1, 100);
    let mut busy = hello(2, bed.index);
    busy.class.kinds[0].kind = "render".into();
    bed.one(Command::OpenSession(Box::new(busy)));
    bed.set_tenant("other", TenantSettings::default());
    bed
}

/// Gives the worker for the kind `render` one slot, which another tenant takes.
fn miss_slot(bed: &mut Harness) {
    let tenant = "other".into();
    bed.enqueue(JobSpec {
        tenant,
        ..render(keyed(2, &[]))
    });
    bed.report(2, vec![], 1);
    assert_eq!(bed.started(), [2]);
}

/// Enqueues the jobs 9 to 19, which overtake job 1 at a concurrency limit, and lets that job miss a slot.
fn overtake(bed: &mut Harness, keys: &[&str]) {
    bed.all((9..20).map(|id| Command::Enqueue(Box::new(keyed(id, keys)))).collect());
    finish(bed, 9);
    miss_slot(bed);
}

/// Returns a harness in which job 1 needs the key `x` and the busy worker, and has missed a slot. The jobs from 10 need only the key, and
/// `concurrency` of them run.
fn with_busy_worker(concurrency: u32) -> Harness {
    let mut bed = with_workers();
    bed.limit(LimitLevel::Key, "x", None, concurrency);
    bed.enqueue(render(keyed(1, &["x"])));
    overtake(&mut bed, &["x"]);
    bed
}

#[test]
fn limit_of_one_waits_briefly_for_a_busy_worker() {
    let mut bed = with_busy_worker(1);
    assert_eq!(finish(&mut bed, 10), []);
    assert_eq!((bed.tick(), bed.started()), (BOOKING_TERM, vec![11]));
    assert_eq!(finish(&mut bed, 11), [12]);
    bed.now += 3 * BOOKING_TERM;
    assert_eq!(finish(&mut bed, 12), []);
    bed.report(2, vec![], 2);
    assert_eq!(bed.started(), [1]);
}

#[test]
fn used_booking_that_blocked_all_jobs_is_followed_by_a_pause() {
    let mut bed = with_busy_worker(1);
    assert_eq!(finish(&mut bed, 10), []);
    bed.now += 5_000;
    bed.report(2, vec![], 2);
    assert_eq!(bed.started(), [1]);
    let (job, lease, outcome) = (JobId(1), bed.row(1).lease.unwrap().id, succeeded());
    bed.report(2, vec![AttemptReport { job, lease, outcome }], 2);
    // This start overtakes no job.
    assert_eq!(bed.started(), [11]);
    let pause_end = bed.core.rows().into_iter().find_map(|row| match row {
        Row::Gate(row) => Some(row.overtaking?.books_from),
        _ => None,
    });
    assert_eq!(pause_end, Some(bed.now + 15_000));
}

#[test]
fn urgent_job_does_not_wait_for_a_booking() {
    let mut bed = with_booking();
    bed.enqueue(JobSpec {
        priority: Priority::Critical,
        ..keyed(2, &["x"])
    });
    assert_eq!(bed.started(), [2]);
}

#[test]
fn tenant_limit_keeps_one_start_for_a_busy_worker() {
    let mut bed = with_workers();
    bed.limit(LimitLevel::Tenant, "*", None, 2);
    bed.enqueue(render(keyed(1, &[])));
    overtake(&mut bed, &[]);
    assert_eq!((finish(&mut bed, 10), finish(&mut bed, 11)), (vec![], vec![12]));
    bed.report(2, vec![], 2);
    assert_eq!(bed.started(), [1]);
}

#[test]
fn queue_weight_does_not_prevent_a_booking_against_other_workers() {
    let mut bed = with_workers();
    bed.limit(LimitLevel::Key, "x", None, 1);
    let (tenant, queue) = (Name::from("default"), Name::from("weighted"));
    let mut dedicated = hello(3, bed.index);
    (dedicated.class.kinds[0].kind, dedicated.class.queues) = ("render".into(), vec![queue.clone()]);
    bed.one(Command::OpenSession(Box::new(dedicated)));
    bed.report(3, vec![], 10);
    bed.enqueue(render(keyed(1, &["x"])));
    for id in 10..13 {
        bed.enqueue(JobSpec {
            queue: queue.clone(),
            ..render(keyed(id, &["x"]))
        });
    }
    bed.one(Command::SetQueueWeight {
        tenant,
        queue,
        weight: 100,
    });
    for id in [10, 11] {
        bed.now += 1_000;
        let (job, lease, outcome) = (JobId(id), bed.row(id).lease.unwrap().id, succeeded());
        bed.report(3, vec![AttemptReport { job, lease, outcome }], 10);
        if id == 10 {
            miss_slot(&mut bed);
        }
    }
    bed.report(2, vec![], 2);
    assert_eq!(bed.started(), [1]);
}

#[test]
fn small_booking_does_not_keep_blocking_a_costly_job() {
    let mut bed = with_workers();
    bed.limit(LimitLevel::Key, "x", Some((10, 1_000, 10)), 0);
    bed.enqueue(render(keyed(1, &["x"])));
    for id in 9..13 {
        let mut costly = keyed(id, &["x"]);
        costly.options.limits.keys[0].cost = 10;
        bed.enqueue(costly);
    }
    assert_eq!((bed.tick(), bed.started()), (1_000, vec![10]));
    miss_slot(&mut bed);
    let ticks = [(); 3].map(|()| (bed.tick(), bed.started()));
    assert_eq!(ticks, [(1_000, vec![]), (BOOKING_TERM, vec![11]), (1_000, vec![12])]);
}

#[test]
fn long_booking_ends_soon_if_its_job_lacks_only_a_worker() {
    let mut bed = with_workers();
    bed.limit(LimitLevel::Key, "*", None, 1);
    bed.enqueue(render(keyed(1, &["x", "y"])));
    overtake(&mut bed, &["x"]);
    bed.now += 3_600_000;
    bed.enqueue(keyed(20, &["y"]));
    assert_eq!((finish(&mut bed, 10), finish(&mut bed, 20)), (vec![], vec![]));
    let ticks = [(); 2].map(|()| (bed.tick(), bed.started()));
    assert_eq!(ticks, [(BOOKING_TERM - 1_000, vec![]), (BOOKING_TERM, vec![11])]);
}

#[test]
fn larger_limit_keeps_one_start_for_a_busy_worker() {
    let mut bed = with_busy_worker(2);
    assert_eq!((finish(&mut bed, 10), finish(&mut bed, 11)), (vec![], vec![12]));
    for _ in 0..5 {
        bed.tick();
        assert_eq!(bed.started(), []);
    }
    bed.report(2, vec![], 2);
    assert_eq!(bed.started(), [1]);
}

#[test]
fn slow_worker_with_a_backlog_leaves_the_rest_of_the_limit_to_others() {
    for is_one_lane in [true, false] {
        let mut bed = with_workers();
        bed.limit(LimitLevel::Key, "x", None, 2);
        bed.report(2, vec![], 1);
        for (id, own) in [(1, "a"), (2, "b"), (3, "c")] {
            bed.enqueue(render(keyed(id, &[if is_one_lane { "a" } else { own }, "x"])));
        }
        (10..20).for_each(|id| bed.enqueue(keyed(id, &["x"])));
        for id in 10..19 {
            assert_eq!(finish(&mut bed, id), [id + 1]);
            if id == 14 {
                bed.now += 1;
                let (job, lease, outcome) = (JobId(1), bed.row(1).lease.unwrap().id, succeeded());
                bed.report(2, vec![AttemptReport { job, lease, outcome }], 2);
                assert_eq!(bed.started(), [2]);
            }
        }
    }
}

#[test]
fn earlier_jobs_of_another_width_are_no_missed_slot() {
    let mut bed = with_workers();
    bed.limit(LimitLevel::Key, "x", None, 2);
    let mut wide = render(keyed(1, &["x"]));
    wide.options.slots = 2;
    for spec in [render(keyed(2, &[])), render(keyed(3, &[])), wide] {
        bed.enqueue(spec);
    }
    (10..20).for_each(|id| bed.enqueue(keyed(id, &["x"])));
    assert_eq!(finish(&mut bed, 10), [12]);
    bed.report(2, vec![], 1);
    assert_eq!((bed.started(), finish(&mut bed, 11)), (vec![2], vec![13]));
}

#[test]
fn polling_worker_that_runs_another_kind_gets_no_booking() {
    let mut bed = with_workers();
    bed.limit(LimitLevel::Key, "x", None, 2);
    let mut session = hello(3, bed.index);
    session.class.slots = 1;
    session.class.kinds = ["print", "scan"]
        .map(|kind| KindVersions {
            kind: kind.into(),
            ..session.class.kinds[0].clone()
        })
        .into();
    for (id, kind) in [(1, "print".into()), (2, "scan".into())] {
        bed.enqueue(JobSpec {
            kind,
            ..keyed(id, &["x"])
        });
    }
    bed.one(LeaseCommand::Fetch { session, lease_for: 0 }.into());
    assert_eq!(bed.started(), [1]);
    (10..20).for_each(|id| bed.enqueue(keyed(id, &["x"])));
    assert_eq!([10, 11, 12].map(|id| finish(&mut bed, id)), [[11], [12], [13]]);
}

#[test]
fn idle_polling_worker_gets_a_booking() {
    let mut bed = with_workers();
    bed.limit(LimitLevel::Key, "x", None, 2);
    let poll = |bed: &mut Harness, session| {
        let mut spec = hello(session, bed.index);
        (spec.class.kinds[0].kind, spec.class.slots) = ("scan".into(), 1);
        let (session, lease_for) = (spec, 0);
        bed.one(LeaseCommand::Fetch { session, lease_for }.into());
        bed.started()
    };
    assert_eq!(poll(&mut bed, 3), []);
    let kind = "scan".into();
    bed.enqueue(JobSpec {
        kind,
        ..keyed(1, &["x"])
    });
    (10..20).for_each(|id| bed.enqueue(keyed(id, &["x"])));
    assert_eq!((finish(&mut bed, 10), poll(&mut bed, 4)), (vec![], vec![1]));
}

#[test]
fn booking_ends_with_the_last_worker_of_its_job() {
    let mut bed = with_busy_worker(1);
    assert_eq!(finish(&mut bed, 10), []);
    bed.one(Command::CloseSession { session: SessionId(2) });
    assert_eq!(bed.started(), [11]);
}

#[test]
fn job_behind_a_backlog_of_its_workers_gets_no_booking() {
    let mut bed = with_busy_worker(1);
    let mut urgent = render(keyed(3, &[]));
    urgent.priority = Priority::Critical;
    bed.enqueue(urgent);
    assert_eq!([10, 11, 12].map(|id| finish(&mut bed, id)), [[11], [12], [13]]);
}

#[test]
fn limit_of_a_tenant_or_the_cluster_serves_every_class_of_workers() {
    for (level, is_rate) in [LimitLevel::Tenant, LimitLevel::Cluster]
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let mut bed = with_workers();
        miss_slot(&mut bed);
        bed.limit(
            level,
            "*",
            is_rate.then_some((1, 1_000, 1)),
            if is_rate { 0 } else { 2 },
        );
        bed.all((10..40).map(|id| Command::Enqueue(Box::new(keyed(id, &[])))).collect());
        bed.enqueue(render(keyed(1, &[])));
        bed.report(2, vec![], 2);
        for id in 10..30 {
            if bed.state(1) == Some(JobState::Available) {
                finish(&mut bed, id);
                bed.one(Command::Tick);
            }
        }
        assert_eq!(bed.state(1), Some(JobState::Running), "{level:?}, rate: {is_rate}");
    }
}

#[test]
fn replicas_agree_when_a_start_ends_a_gather() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "*", None, 1);
    bed.open(1, 100);
    for session in [2, 3] {
        let mut spec = hello(session, bed.index);
        spec.class.kinds[0].kind = "render".into();
        bed.one(Command::OpenSession(Box::new(spec)));
    }
    bed.report(2, vec![], 4);
    for (id, keys, slots) in [(1, &[][..], 2), (2, &["x"], 4), (3, &[], 2), (4, &["y"], 1)] {
        let mut spec = render(keyed(id, keys));
        spec.options.slots = slots;
        bed.enqueue(spec);
    }
    // Job 4 is now blocked, but only a restored replica has parked it.
    bed.enqueue(keyed(5, &["y"]));
    let (session, results, credit_total) = (SessionId(3), vec![], 1);
    let jobs = [keyed(6, &["x"]), keyed(7, &[])].map(|spec| Command::Enqueue(Box::new(spec)));
    bed.all(
        [
            &jobs[..],
            &[Command::Report {
                session,
                results,
                credit_total,
            }],
        ]
        .concat(),
    );
    assert_eq!(bed.started(), [6, 7, 3]);
}

#[test]
fn queues_share_a_limit_by_their_weights() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "x", None, 1);
    for (first, queue, weight) in [(100, "light", 10), (200, "heavy", 90)] {
        let (tenant, queue) = (Name::from("default"), Name::from(queue));
        let jobs = (first..first + 50).map(|id| JobSpec {
            queue: queue.clone(),
            ..keyed(id, &["x"])
        });
        bed.all(jobs.map(|spec| Command::Enqueue(Box::new(spec))).collect());
        bed.one(Command::SetQueueWeight { tenant, queue, weight });
    }
    bed.open(1, 100);
    let mut starts = bed.started();
    while starts.len() < 40 {
        starts.extend(finish(&mut bed, *starts.last().unwrap()));
    }
    let light = starts.iter().filter(|id| **id < 200).count();
    assert!((3..=6).contains(&light), "{starts:?}");
}
