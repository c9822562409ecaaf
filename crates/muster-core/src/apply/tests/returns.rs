//! Tests of attempts that end without a result.

use crate::testing::*;
use crate::*;

/// Returns the remaining delay of a job that was just snoozed or handed back.
fn wait(bed: &Harness, job: u128) -> u64 {
    let row = bed.row(job);
    assert_eq!(row.state, JobState::Scheduled);
    row.available_at - bed.now
}

#[test]
fn snooze_without_delay_backs_off_and_yields_to_others() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    let mut spec = job(1);
    spec.options.backoff = Backoff::Linear { base: 600, cap: 1_500 };
    bed.enqueue(spec);
    for (times, expected) in [(1, 1_000), (2, 1_200), (3, 1_500), (4, 1_500)] {
        bed.end(1, snoozed(0));
        assert_eq!((wait(&bed, 1), bed.row(1).attempts), (expected, 0));
        bed.enqueue(job(1 + times));
        bed.report(1, vec![], 2 * times as u64);
        assert_eq!(bed.started(), [1 + times]);
        bed.end(1 + times, succeeded());
        bed.report(1, vec![], 2 * times as u64 + 1);
        bed.tick();
        assert_eq!(bed.started(), [1]);
    }
}

#[test]
fn snooze_delay_is_at_least_one_second() {
    for (asked, expected) in [(1, 1_000), (1_000, 1_000), (5_000, 5_000)] {
        let mut bed = Harness::new();
        bed.open(1, 1);
        bed.enqueue(job(1));
        bed.end(1, snoozed(asked));
        assert_eq!(wait(&bed, 1), expected, "{asked}");
    }
}

#[test]
fn throttled_job_moves_behind_other_waiters() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    let with_key = |id| with_keys(job(id), &["api"]);
    bed.enqueue(with_key(1));
    bed.now += 10;
    bed.enqueue(with_key(2));
    bed.now += 10;
    bed.end(1, throttled("api", 0));
    bed.report(1, vec![], 2);
    assert_eq!((bed.started(), bed.tick(), bed.started()), (vec![], 1_000, vec![2]));
    // Under the rules of release 0.1, the job keeps its position.
    let mut bed = Harness::at_level(2);
    bed.open(1, 1);
    bed.all(vec![super::enqueue(with_key(1)), super::enqueue(with_key(2))]);
    bed.end(1, throttled("api", 0));
    bed.report(1, vec![], 2);
    assert_eq!((bed.started(), bed.tick(), bed.started()), (vec![], 1, vec![1]));
}

#[test]
fn return_count_is_kept_until_attempt_has_result() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.enqueue(job(1));
    let why = JobError {
        class: "http_429".into(),
        message: "answered 429 Too Many Requests".into(),
        details: "".into(),
    };
    let returned = |bed: &Harness| bed.row(1).returned.map(|returned| (returned.times, returned.why.class));
    bed.end(
        1,
        AttemptOutcome::Snoozed {
            delay: 1_000,
            why: why.clone(),
        },
    );
    assert_eq!(bed.row(1).returned, Some(Returned { times: 1, why }));
    bed.tick();
    bed.one(Command::LoseSession { session: SessionId(1) });
    assert_eq!(returned(&bed), Some((2, "crashed".into())));
    bed.open(2, 9);
    bed.one(Command::CloseSession { session: SessionId(2) });
    assert_eq!(returned(&bed), Some((3, "preempted".into())));
    bed.open(1 << 8, 9);
    let lease = bed.row(1).lease.expect("it runs").id;
    let (job, outcome) = (JobId(1), failed(true, 0));
    bed.report(1 << 8, vec![AttemptReport { job, lease, outcome }], 9);
    assert_eq!(returned(&bed), None);
}

#[test]
fn repeatedly_preempted_job_is_delayed() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job(1));
    let hand_back = |bed: &mut Harness, credits| {
        bed.end(1, AttemptOutcome::Preempted);
        bed.report(1, vec![], credits);
    };
    for credits in 2..5 {
        hand_back(&mut bed, credits);
        assert_eq!(bed.started(), [1]);
    }
    hand_back(&mut bed, 5);
    assert_eq!((wait(&bed, 1), bed.tick()), (1_000, 1_000));
    // The next interval between starts is two seconds. An attempt that ran for that long is not in a tight loop, so it
    // is not delayed.
    bed.now += 2_000;
    hand_back(&mut bed, 6);
    assert_eq!(bed.started(), [1]);
}

#[test]
fn attempt_without_result_does_not_prevent_expiry() {
    let expiring = || {
        let mut bed = Harness::new();
        bed.open(1, 1);
        let mut spec = job(1);
        spec.options.expires_in = 5_000;
        bed.enqueue(spec);
        bed.now += 2_000;
        bed
    };
    let late = || {
        let mut bed = expiring();
        bed.now += 4_000;
        bed.open(2, 1);
        bed
    };
    for outcome in [AttemptOutcome::Preempted, snoozed(0), throttled("other", 100)] {
        // The job expires while it waits for another worker.
        let mut bed = expiring();
        bed.end(1, outcome.clone());
        while bed.state(1).is_some() {
            bed.tick();
        }
        assert_eq!(
            (bed.ended(1).state, bed.now),
            (JobState::Expired, 1_005_000),
            "{outcome:?}"
        );
        // If the time has already passed, the job expires as soon as it could start again, even though another worker
        // has a free slot.
        let mut bed = late();
        if bed.end(1, outcome.clone()) == ReportReply::Accepted(JobState::Scheduled) {
            bed.tick();
        }
        assert_eq!(
            (bed.ended(1).state, bed.started()),
            (JobState::Expired, vec![]),
            "{outcome:?}"
        );
    }
    let mut bed = late();
    bed.one(Command::LoseSession { session: SessionId(1) });
    assert_eq!((bed.ended(1).state, bed.started()), (JobState::Expired, vec![]));
    // A failure counts as a result.
    let mut bed = expiring();
    bed.end(1, failed(true, 10_000));
    bed.tick();
    assert_eq!(bed.core.next_due(), None);
}

#[test]
fn first_of_two_conflicting_reports_wins() {
    let check = |level, first: AttemptOutcome, second: AttemptOutcome, expected: ReportReply| {
        let mut bed = Harness::at_level(level);
        bed.open(1, 1);
        bed.enqueue(job(1));
        let lease = bed.row(1).lease.expect("it runs").id;
        let report = |outcome| AttemptReport {
            job: JobId(1),
            lease,
            outcome,
        };
        let replies = bed.report(1, vec![report(first.clone()), report(second.clone())], 1);
        assert!(matches!(replies[0], ReportReply::Accepted(_)), "{first:?}");
        assert_eq!(replies[1], expected, "{first:?}, then {second:?}");
    };
    let other = AttemptOutcome::Succeeded {
        result: b"other".to_vec().into(),
    };
    let all = [
        succeeded(),
        other,
        failed(true, 0),
        failed(false, 0),
        AttemptOutcome::Preempted,
        snoozed(5),
    ];
    for first in &all {
        for second in &all {
            let expected = if first == second {
                ReportReply::Repeated
            } else {
                ReportReply::LeaseLost
            };
            check(LEVEL_MAX, first.clone(), second.clone(), expected);
            check(2, first.clone(), second.clone(), ReportReply::Repeated);
        }
    }
}
