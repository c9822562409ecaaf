//! Tests of the attempt history.

use crate::testing::*;
use crate::*;

/// Returns the number, outcome and error class of each attempt.
fn outcomes(row: &JobRow) -> Vec<(u32, AttemptEnd, String)> {
    let attempts = row.past.iter();
    attempts
        .map(|(attempt, error)| (attempt.number, attempt.end, error.class.to_string()))
        .collect()
}

fn failed_with(message: &str) -> AttemptOutcome {
    let error = JobError {
        class: "oops".into(),
        message: message.into(),
        details: "".into(),
    };
    AttemptOutcome::Failed {
        error,
        retryable: true,
        retry_after: 1,
    }
}

#[test]
fn first_success_stores_only_worker_and_retries_store_all_attempts() {
    use AttemptEnd::*;
    let mut bed = Harness::new();
    bed.open(1, 99);
    bed.enqueue(job(1));
    bed.end(1, succeeded());
    assert_eq!(bed.ended(1).past, Attempts::default());
    assert_eq!(bed.ended(1).sole_worker, Some(("worker".into(), 1)));

    bed.enqueue(job(2));
    bed.now += 5;
    bed.end(2, failed_with("first"));
    bed.tick();
    bed.end(2, AttemptOutcome::Preempted);
    let started_at = bed.now;
    bed.now += 7;
    bed.end(2, succeeded());
    let row = bed.ended(2);
    let expected = [
        (1, Failed, "oops".to_owned()),
        (2, HandedBack, String::new()),
        (2, Succeeded, String::new()),
    ];
    assert_eq!(outcomes(&row), expected);
    let last = row.past.last().expect("three are kept");
    assert_eq!((last.started_at, last.ended_at), (started_at, bed.now));
    assert_eq!((&*last.worker, last.node), ("worker", 1));
}

#[test]
fn unreported_attempts_record_their_actual_outcome() {
    use AttemptEnd::*;
    let mut bed = Harness::new();
    bed.open(1, 9);
    let mut spec = job(1);
    spec.options.attempt_timeout = 50;
    bed.enqueue(spec);
    bed.tick();
    bed.tick();
    bed.one(Command::LoseSession { session: SessionId(1) });
    bed.open(2, 9);
    bed.one(Command::CloseSession { session: SessionId(2) });
    let ends: Vec<_> = bed.row(1).past.iter().map(|(attempt, _)| attempt.end).collect();
    assert_eq!(ends, [TimedOut, Crashed, WorkerLeft]);
}

#[test]
fn first_and_latest_attempts_are_kept_and_errors_deduplicated() {
    let mut bed = Harness::new();
    bed.open(1, 99);
    let mut spec = job(1);
    spec.options.max_attempts = 1_000;
    bed.enqueue(spec);
    for number in 0..40 {
        bed.end(1, failed_with(if number < 10 { "early" } else { "late" }));
        bed.tick();
    }
    let row = bed.row(1);
    let attempts: Vec<_> = row.past.iter().collect();
    let numbers: Vec<u32> = attempts.iter().map(|(attempt, _)| attempt.number).collect();
    assert_eq!(numbers, [&[1][..], &(21..=40).collect::<Vec<u32>>()].concat());
    assert_eq!(row.past.left_out, 19);
    let messages: Vec<&str> = attempts.iter().map(|(_, error)| &*error.message).collect();
    assert!(messages[0] == "early" && messages[1..].iter().all(|message| *message == "late"));
    assert_eq!(attempts.iter().filter(|(attempt, _)| !attempt.again).count(), 2);
    // Long, distinct errors evict older attempts.
    for number in 0..9 {
        bed.end(1, failed_with(&format!("{number}").repeat(4_000)));
        bed.tick();
    }
    let bytes: usize = bed.row(1).past.iter().map(|(_, error)| error.message.len()).sum();
    assert!((8_000..=16 << 10).contains(&bytes), "{bytes}");
}

#[test]
fn release_0_1_records_no_attempts() {
    let mut bed = Harness::at_level(2);
    bed.open(1, 9);
    bed.enqueue(job(1));
    bed.end(1, failed_with("old"));
    assert!(bed.row(1).past.is_empty());
}
