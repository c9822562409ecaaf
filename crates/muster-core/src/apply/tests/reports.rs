//! Tests of reports, retries, timeouts, lost workers and cancellation.

use super::refused;
use crate::testing::*;
use crate::*;

#[test]
fn failed_job_retries_until_attempts_are_exhausted() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    spec.options.max_attempts = 3;
    bed.enqueue(spec);
    bed.open(1, 100);
    assert_eq!(bed.end(1, failed(true, 0)), ReportReply::Accepted(JobState::Retrying));
    assert_eq!(bed.tick(), 100);
    assert_eq!(bed.end(1, failed(true, 7)), ReportReply::Accepted(JobState::Retrying));
    assert_eq!(bed.tick(), 7, "retry_after overrides the backoff");
    assert_eq!(bed.row(1).attempts, 3);
    assert_eq!(bed.end(1, failed(true, 0)), ReportReply::Accepted(JobState::Dead));
    let row = bed.ended(1);
    assert_eq!(
        (row.failures, row.error.unwrap().class.to_string()),
        (3, "oops".to_owned())
    );
    bed.enqueue(job(2));
    assert_eq!(
        bed.end(2, failed(false, 0)),
        ReportReply::Accepted(JobState::Dead),
        "not retryable"
    );
    bed.enqueue(job(3));
    assert_eq!(
        bed.end(3, AttemptOutcome::Cancelled),
        ReportReply::Accepted(JobState::Retrying),
        "nobody asked"
    );
}

#[test]
fn attempt_timeout_counts_as_failure() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    spec.options.attempt_timeout = 5_000;
    bed.enqueue(spec);
    bed.open(1, 1);
    let lease = bed.row(1).lease.unwrap().id;
    assert_eq!(bed.tick(), 5_000);
    assert!(bed.events.contains(&Event::LeaseRevoked {
        session: SessionId(1),
        job: JobId(1),
        lease
    }));
    let row = bed.row(1);
    assert_eq!(
        (row.state, row.failures, &*row.error.unwrap().class),
        (JobState::Retrying, 1, "timeout")
    );
    let late = AttemptReport {
        job: JobId(1),
        lease,
        outcome: succeeded(),
    };
    assert_eq!(bed.report(1, vec![late], 0), [ReportReply::LeaseLost]);
}

#[test]
fn reports_are_checked_against_lease() {
    let mut bed = Harness::new();
    bed.enqueue(job(1));
    bed.open(1, 10);
    let report = |lease, outcome| {
        vec![AttemptReport {
            job: JobId(1),
            lease,
            outcome,
        }]
    };
    let first = bed.row(1).lease.unwrap().id;
    assert_eq!(
        bed.report(1, report(first, failed(true, 0)), 0),
        [ReportReply::Accepted(JobState::Retrying)]
    );
    assert_eq!(
        bed.report(1, report(first, failed(true, 0)), 0),
        [ReportReply::Repeated],
        "while retrying"
    );
    bed.tick();
    assert_eq!(
        bed.report(1, report(first, failed(true, 0)), 0),
        [ReportReply::Repeated],
        "while running again"
    );
    let second = bed.row(1).lease.unwrap().id;
    assert!(second > first);
    assert_eq!(
        bed.report(1, report(second, succeeded()), 0),
        [ReportReply::Accepted(JobState::Succeeded)]
    );
    assert_eq!(bed.ended(1).result, "done");
    assert_eq!(bed.report(1, report(second, succeeded()), 0), [ReportReply::Repeated]);
    assert_eq!(bed.report(9, report(first, succeeded()), 0), [ReportReply::LeaseLost]);
    let nothing = Command::Report {
        session: SessionId(9),
        results: vec![],
        credit_total: 1,
    };
    assert_eq!(refused(bed.one(nothing)), Refusal::SessionClosed);
}

#[test]
fn returned_attempts_do_not_count() {
    let mut bed = Harness::new();
    bed.enqueue(job(1));
    bed.open(1, 2);
    assert_eq!(bed.end(1, snoozed(5_000)), ReportReply::Accepted(JobState::Scheduled));
    assert_eq!(bed.tick(), 5_000);
    assert_eq!(bed.row(1).attempts, 1);
    assert_eq!(
        bed.end(1, AttemptOutcome::Preempted),
        ReportReply::Accepted(JobState::Available)
    );
    let row = bed.row(1);
    assert_eq!((row.attempts, row.failures, row.crashes), (0, 0, 0));
    bed.open(2, 1);
    bed.one(Command::CloseSession { session: SessionId(2) });
    assert_eq!(
        (bed.state(1), bed.row(1).attempts),
        (Some(JobState::Available), 0),
        "closed in order"
    );
}

#[test]
fn job_is_dead_after_max_crashes() {
    let mut bed = Harness::new();
    bed.enqueue(job(1));
    for crashes in 1..=3_u32 {
        bed.open(u128::from(crashes), 1);
        if crashes == 3 {
            assert_eq!(bed.tick(), 100, "the second crash waits");
        }
        assert_eq!(bed.state(1), Some(JobState::Running));
        bed.one(Command::LoseSession {
            session: SessionId(u128::from(crashes)),
        });
        match crashes {
            1 => assert_eq!(bed.state(1), Some(JobState::Available)),
            2 => assert_eq!(bed.state(1), Some(JobState::Retrying)),
            _ => assert_eq!(
                (bed.ended(1).state, &*bed.ended(1).error.unwrap().class),
                (JobState::Dead, "crashed")
            ),
        }
    }
}

#[test]
fn cancel_finishes_waiting_job_and_flags_running_job() {
    let cancel = |job| Command::Cancel {
        tenant: "default".into(),
        job: JobId(job),
    };
    let mut bed = Harness::new();
    for id in 1..=6 {
        bed.enqueue(job(id));
    }
    assert_eq!(bed.one(cancel(1)), Reply::Cancelled(JobState::Cancelled));
    assert_eq!(bed.one(cancel(1)), Reply::Cancelled(JobState::Cancelled), "again");
    assert_eq!(refused(bed.one(cancel(99))), Refusal::UnknownJob(JobId(99)));
    let foreign = Command::Cancel {
        tenant: "_system".into(),
        job: JobId(2),
    };
    assert_eq!(refused(bed.one(foreign)), Refusal::UnknownJob(JobId(2)));
    bed.open(1, 5);
    for id in 2..=6 {
        assert_eq!(bed.one(cancel(id)), Reply::Cancelled(JobState::Running));
        assert!(matches!(bed.events[..], [Event::CancelAsked { .. }]));
        bed.one(cancel(id));
        assert!(bed.events.is_empty(), "told once");
    }
    for (id, outcome, expected) in [
        (2, succeeded(), JobState::Succeeded),
        (3, failed(true, 0), JobState::Cancelled),
        (4, AttemptOutcome::Preempted, JobState::Cancelled),
        (5, snoozed(9), JobState::Cancelled),
    ] {
        assert_eq!(bed.end(id, outcome), ReportReply::Accepted(expected));
    }
    bed.one(Command::LoseSession { session: SessionId(1) });
    assert_eq!(bed.ended(6).state, JobState::Cancelled);
}
