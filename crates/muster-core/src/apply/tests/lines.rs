//! Tests of queue weights.

use super::*;
use crate::collections::refs::{Position, TenantRef};

fn set_weight(queue: &str, weight: u32) -> Command {
    Command::SetQueueWeight {
        tenant: "default".into(),
        queue: queue.into(),
        weight,
    }
}

fn apply_weight(bed: &mut Harness, queue: &str, weight: u32) {
    assert_eq!(bed.one(set_weight(queue, weight)), Reply::Done);
}

fn jobs_in(queue: &str, ids: std::ops::Range<u128>) -> Vec<Command> {
    ids.map(|id| enqueue(in_queue(queue, job(id)))).collect()
}

/// Finishes all running jobs every 100 ms, `rounds` times. Returns the number of finished jobs in each block of 100
/// ids.
fn work(bed: &mut Harness, rounds: usize) -> [u64; 4] {
    let mut ended = [0; 4];
    for round in 0..rounds {
        bed.now += 100;
        let running: Vec<u128> = (0..400)
            .filter(|id| bed.state(*id) == Some(JobState::Running))
            .collect();
        let results: Vec<_> = running
            .iter()
            .map(|id| AttemptReport {
                job: JobId(*id),
                lease: bed.row(*id).lease.expect("it runs").id,
                outcome: succeeded(),
            })
            .collect();
        for id in running {
            ended[(id / 100) as usize] += 1;
        }
        bed.report(1, results, 2 + 2 * (round as u64 + 1));
    }
    ended
}

#[test]
fn weighted_queues_share_by_weight_and_others_share_one_line() {
    let mut bed = Harness::new();
    apply_weight(&mut bed, "a", 300);
    apply_weight(&mut bed, "b", 100);
    for id in 0..99 {
        for (queue, base) in [("a", 0), ("b", 100), ("c", 200), ("d", 300)] {
            bed.enqueue(in_queue(queue, job(base + id)));
        }
    }
    bed.open(1, 2);
    let [a, b, c, d] = work(&mut bed, 50);
    assert_eq!(a + b + c + d, 100);
    assert!(a.abs_diff(60) <= 2 && b.abs_diff(20) <= 2, "{a} {b} {c} {d}");
    assert!(c.abs_diff(d) <= 2, "first come, first served: {c} {d}");
}

/// The jobs of queue `a` take four times as long as those of queue `b`, which is not known in advance.
#[test]
fn queues_share_run_time_not_job_count() {
    let mut bed = Harness::new();
    for (queue, base) in [("a", 0), ("b", 100)] {
        apply_weight(&mut bed, queue, 100);
        let jobs = (base..base + 60).map(|id| enqueue(in_queue(queue, job(id))));
        bed.all(jobs.collect());
    }
    bed.open(1, 1);
    let mut times = [0_u64; 2];
    for round in 0..60 {
        let id = bed.started()[0];
        let (line, time) = if id < 100 { (0, 400) } else { (1, 100) };
        times[line] += time;
        bed.now += time;
        let lease = bed.row(id).lease.expect("it runs").id;
        let (job, outcome) = (JobId(id), succeeded());
        bed.report(1, vec![AttemptReport { job, lease, outcome }], 2 + round);
    }
    let [a, b] = times;
    assert!(a.abs_diff(b) <= 800, "{a} ms and {b} ms");
}

#[test]
fn priorities_apply_within_line() {
    let mut bed = Harness::new();
    apply_weight(&mut bed, "a", 100);
    bed.set_tenant(
        "default",
        TenantSettings {
            aging: AGING_STRICT,
            ..TenantSettings::default()
        },
    );
    for id in 0..20 {
        bed.enqueue(in_queue("a", job(id)));
        let mut urgent = in_queue("b", job(100 + id));
        urgent.priority = Priority::Critical;
        bed.enqueue(urgent);
        bed.enqueue(in_queue("c", job(200 + id)));
    }
    bed.open(1, 2);
    let [a, b, c, _] = work(&mut bed, 10);
    assert_eq!((a, b, c), (10, 10, 0));
}

/// Urgent jobs in a weighted queue get at most the queue's share while other jobs are waiting, and all slots otherwise.
#[test]
fn queue_weight_caps_urgent_jobs() {
    let ended = |others: u128, rounds| {
        let mut bed = Harness::new();
        apply_weight(&mut bed, "urgent", 25);
        let strict = TenantSettings {
            aging: AGING_STRICT,
            ..TenantSettings::default()
        };
        bed.set_tenant("default", strict);
        for id in 0..100 {
            let mut urgent = in_queue("urgent", job(id));
            urgent.priority = Priority::Critical;
            bed.enqueue(urgent);
        }
        for id in 0..others {
            bed.enqueue(in_queue("other", job(100 + id)));
        }
        bed.open(1, 2);
        let [urgent, others, ..] = work(&mut bed, rounds);
        (urgent, others)
    };
    let (urgent, others) = ended(80, 40);
    assert!(
        urgent.abs_diff(16) <= 2 && others.abs_diff(64) <= 2,
        "{urgent} and {others}"
    );
    assert_eq!(ended(40, 50), (60, 40), "nothing else waits any more");
}

#[test]
fn weight_can_be_set_and_removed_while_jobs_wait() {
    let mut bed = Harness::new();
    let mut limited = in_queue("a", job(1));
    limited.options.limits.keys = vec![LimitKey {
        key: "k".into(),
        cost: 1,
    }];
    bed.limit(LimitLevel::Key, "k", None, 1);
    for id in 0..3 {
        let mut spec = limited.clone();
        spec.id = JobId(id);
        bed.enqueue(spec);
        bed.enqueue(in_queue("a", job(100 + id)));
        bed.enqueue(in_queue("b", job(200 + id)));
    }
    bed.open(1, 2);
    apply_weight(&mut bed, "a", 500);
    let queues = bed.core.queues(TenantId(1));
    assert_eq!(queues.iter().map(|queue| queue.weight).collect::<Vec<_>>(), [500, 0]);
    let explained = bed.core.explain(TenantId(1), JobId(201)).expect("it lives");
    assert_eq!(explained.share.and_then(|share| share.line), Some((100, 600)));
    work(&mut bed, 2);
    apply_weight(&mut bed, "a", 0);
    assert_eq!(bed.core.queues(TenantId(1))[0].weight, 0);
    work(&mut bed, 5);
    assert_eq!(bed.core.live().total(), 0);
}

/// When jobs of two unweighted queues wait at a limit key, the scheduler considers only the first. Once either queue
/// has a weight, they are scheduled separately.
#[test]
fn setting_weight_separates_queues_waiting_at_limit() {
    for (weighted, next) in [("a", 3), ("b", 2)] {
        let mut bed = Harness::new();
        bed.limit(LimitLevel::Key, "k", None, 1);
        bed.open(1, 1);
        for (id, queue) in [(1, "a"), (2, "a"), (3, "b")] {
            bed.enqueue(with_keys(in_queue(queue, job(id)), &["k"]));
        }
        bed.end(1, succeeded());
        apply_weight(&mut bed, weighted, 100);
        bed.report(1, vec![], 2);
        assert_eq!(bed.started(), [next], "the common line is first among equals");
    }
}

#[test]
fn weight_range_and_weighted_queue_count_are_limited() {
    let mut bed = Harness::new();
    let Refusal::OutOfRange { field, value, .. } = refused(bed.one(set_weight("q", 10_001))) else {
        panic!("another refusal")
    };
    assert_eq!((&*field, &*value), ("weight", "10001"));
    for number in 0..64 {
        assert_eq!(bed.one(set_weight(&format!("q{number}"), 1)), Reply::Done);
    }
    let Refusal::OutOfRange { field, .. } = refused(bed.one(set_weight("more", 1))) else {
        panic!("another refusal")
    };
    assert_eq!(&*field, "queue");
    assert_eq!(bed.one(set_weight("q7", 10_000)), Reply::Done, "it has one already");
    assert_eq!(bed.one(set_weight("more", 0)), Reply::Done, "it has none to take away");
    assert_eq!(bed.one(set_weight("q7", 0)), Reply::Done);
    assert_eq!(bed.one(set_weight("more", 1)), Reply::Done);
}

/// Returns the `default` tenant's fair-share accounting for the test's only group of workers.
fn share(bed: &Harness) -> ShareRow {
    let rows = bed.core.rows();
    let share = rows.into_iter().find_map(|row| match row {
        Row::Tenant(row) => row.shares.into_iter().next(),
        _ => None,
    });
    share.expect("it competes")
}

/// Two jobs are each charged an estimated second of their queue's fair share, but take one millisecond. The queue is
/// refunded the difference only if it had other jobs waiting.
#[test]
fn queue_with_waiting_jobs_is_refunded_overcharge() {
    let owed = |bed: &Harness| share(bed).lines.iter().map(|line| line.owed).sum::<u64>();
    for (waited, then) in [(true, [2, 3]), (false, [2, 101])] {
        let mut bed = Harness::new();
        bed.all(vec![set_weight("a", 100), set_weight("b", 100)]);
        bed.open(1, 1);
        bed.all(jobs_in("a", 99..100));
        bed.now += 1_000;
        bed.end(99, succeeded());
        let (first, more) = (jobs_in("a", 0..2), jobs_in("a", 2..6));
        bed.all([first, jobs_in("b", 100..110)].concat());
        if waited {
            bed.all(more.clone());
        }
        bed.report(1, vec![], 4);
        assert_eq!(bed.started(), [0, 100, 1]);
        bed.now += 1;
        bed.end(0, succeeded());
        bed.end(1, succeeded());
        let back = if waited { 2 * (1_000 - 1) * 100 } else { 0 };
        assert_eq!(owed(&bed), back, "a millisecond counts 100 at this weight");
        if !waited {
            bed.all(more);
        }
        bed.report(1, vec![], 6);
        assert_eq!(bed.started(), then);
        bed.report(1, vec![], 10);
        assert_eq!(owed(&bed), 0, "it has caught up");
    }
}

#[test]
fn removing_weight_does_not_affect_other_lines() {
    let mut bed = Harness::new();
    bed.all(vec![set_weight("a", 100), set_weight("b", 100), set_weight("c", 100)]);
    bed.all([jobs_in("a", 0..20), jobs_in("b", 100..120)].concat());
    bed.open(1, 10);
    bed.one(set_weight("c", 0));
    bed.all(jobs_in("d", 200..220));
    bed.report(1, vec![], 16);
    let late = bed.started().into_iter().filter(|id| *id >= 200);
    assert_eq!(late.count(), 3, "a queue that comes later begins where they are");
    bed.all(vec![set_weight("a", 0), set_weight("b", 0)]);
    let share = share(&bed);
    assert_eq!((share.line_time, share.lines), (0, vec![]));
}

#[test]
fn weight_change_rescales_queue_usage() {
    for before in [1, 10_000] {
        let mut bed = Harness::new();
        apply_weight(&mut bed, "changed", before);
        apply_weight(&mut bed, "other", 100);
        bed.open(1, 1);
        bed.all(jobs_in("changed", 0..9));
        bed.all(jobs_in("other", 100..200));
        bed.now += 1_000;
        bed.end(0, succeeded());
        apply_weight(&mut bed, "changed", 100);
        let mut of_other = 0;
        for credits in 2..100 {
            bed.report(1, vec![], credits);
            let [started] = bed.started()[..] else {
                panic!("one starts at a time")
            };
            if started < 100 {
                break;
            }
            of_other += 1;
            bed.now += 50;
            bed.end(started, succeeded());
        }
        assert!(
            (18..=22).contains(&of_other),
            "{of_other} in 50 ms each for a second, from weight {before}"
        );
    }
}

/// The long attempt's advance charge no longer counts in its queue's fair-share usage, because the usage of all queues
/// was reset while it was running.
#[test]
fn long_attempt_does_not_penalise_queue_after_weight_change() {
    let mut bed = Harness::new();
    apply_weight(&mut bed, "a", 100);
    let open = |bed: &mut Harness, session| {
        let mut hello = hello(session, bed.index);
        let quick = KindVersions {
            kind: "quick".into(),
            ..hello.class.kinds[0].clone()
        };
        hello.class.kinds.push(quick);
        assert_eq!(bed.one(Command::OpenSession(Box::new(hello))), Reply::Done);
        bed.report(session, vec![], 1);
    };
    open(&mut bed, 1);
    bed.all(jobs_in("a", 0..2));
    bed.now += 3_600_000;
    bed.end(0, succeeded());
    // The next job is also expected to take an hour, and no other job is waiting.
    bed.report(1, vec![], 2);
    assert_eq!(bed.started(), [1]);
    open(&mut bed, 2);
    let quick = |queue: &str, ids: std::ops::Range<u128>| {
        let jobs = ids.map(|id| {
            let mut spec = in_queue(queue, job(id));
            spec.kind = "quick".into();
            enqueue(spec)
        });
        jobs.collect::<Vec<_>>()
    };
    bed.all(quick("a", 10..90));
    bed.all(quick("b", 100..190));
    apply_weight(&mut bed, "a", 50);
    let mut of_a = 0;
    for credits in 2..32 {
        bed.now += 100;
        let running = (10..190).find(|id| bed.state(*id) == Some(JobState::Running));
        let running = running.expect("one runs at a time");
        of_a += u32::from(running < 100);
        let report = AttemptReport {
            job: JobId(running),
            lease: bed.row(running).lease.expect("it runs").id,
            outcome: succeeded(),
        };
        bed.report(2, vec![report], credits);
    }
    assert!(
        (9..=11).contains(&of_a),
        "{of_a} of 30, for half the weight of the others"
    );
}

#[test]
fn unweighted_queue_has_no_line() {
    let mut bed = Harness::new();
    for queue in ["a", "b"] {
        apply_weight(&mut bed, queue, 200);
    }
    bed.open(1, 2);
    bed.all([jobs_in("a", 0..50), jobs_in("b", 100..150)].concat());
    work(&mut bed, 5);
    let lines = |bed: &Harness| -> Vec<String> {
        let lines = bed.core.tenants[TenantRef::FIRST]
            .shares
            .iter()
            .flat_map(|share| &share.row.lines);
        lines.map(|line| line.queue.to_string()).collect()
    };
    assert_eq!(lines(&bed), ["a", "b"]);
    apply_weight(&mut bed, "a", 0);
    assert_eq!(lines(&bed), ["b"]);
}
