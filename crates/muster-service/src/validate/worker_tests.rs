#![allow(clippy::unnecessary_wraps, reason = "fields of messages are optional")]

use super::*;

fn good() -> v1::WorkerHello {
    let kind = v1::WorkerKind {
        kind: "mail".into(),
        ..Default::default()
    };
    v1::WorkerHello {
        kinds: vec![kind],
        ..Default::default()
    }
}

fn check(change: impl FnOnce(&mut v1::WorkerHello)) -> Result<SessionHello, (String, Reason)> {
    let mut frame = good();
    change(&mut frame);
    hello(frame, &Name::from("acme")).map_err(|violation| (violation.field, violation.reason))
}

fn assert_rejected(change: impl FnOnce(&mut v1::WorkerHello), field: &str, reason: Reason) {
    assert_eq!(check(change).expect_err("out of bounds"), (field.to_owned(), reason));
}

fn seconds(seconds: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds, nanos: 0 })
}

#[test]
fn hello_has_defaults() {
    let hello = check(|_| {}).expect("valid");
    assert_eq!(hello.ttl, 10_000);
    assert_eq!(hello.class.tenants, [Name::from("acme")]);
    assert!(hello.class.queues.is_empty());
    assert_eq!(
        (hello.class.kinds[0].min_version, hello.class.kinds[0].max_version),
        (1, u32::MAX)
    );
}

#[test]
fn hello_may_accept_every_kind() {
    let every = |hello: &mut v1::WorkerHello, max_version| {
        hello.kinds = vec![v1::WorkerKind {
            kind: "*".into(),
            max_version,
            ..v1::WorkerKind::default()
        }];
    };
    let none = check(|hello| hello.kinds.clear()).expect("valid");
    assert_eq!(none.class.kinds, [KindVersions::any()]);
    assert_eq!(check(|hello| every(hello, 0)).expect("valid").class, none.class);
    assert_eq!(
        check(|hello| every(hello, 3)).expect("valid").class.kinds[0].max_version,
        3
    );
}

#[test]
fn invalid_hello_is_rejected() {
    let kind = |name: &str, min_version, max_version| v1::WorkerKind {
        kind: name.into(),
        min_version,
        max_version,
    };
    assert_rejected(|hello| hello.name = "x".repeat(129), "hello.name", Reason::TooLong);
    assert_rejected(
        |hello| hello.kinds = vec![kind("a", 0, 0); 1_001],
        "hello.kinds",
        Reason::TooMany,
    );
    assert_rejected(
        |hello| hello.kinds[0] = kind("a b", 0, 0),
        "hello.kinds.kind",
        Reason::NameInvalid,
    );
    assert_rejected(
        |hello| hello.kinds[0] = kind("a", 3, 2),
        "hello.kinds.min_version",
        Reason::OutOfRange,
    );
    assert_rejected(
        |hello| hello.kinds.push(kind("mail", 2, 2)),
        "hello.kinds.kind",
        Reason::Duplicate,
    );
    assert_rejected(
        |hello| hello.queues = vec!["a*b".into()],
        "hello.queues",
        Reason::NameInvalid,
    );
    assert_rejected(
        |hello| hello.tenants = vec!["a/b".into()],
        "hello.tenants",
        Reason::NameInvalid,
    );
    assert_rejected(
        |hello| hello.session_ttl = seconds(0),
        "hello.session_ttl",
        Reason::OutOfRange,
    );
    assert_rejected(
        |hello| hello.session_ttl = seconds(601),
        "hello.session_ttl",
        Reason::OutOfRange,
    );
    assert_rejected(
        |hello| hello.labels = (0..17).map(|label| (label.to_string(), String::new())).collect(),
        "hello.labels",
        Reason::TooMany,
    );
    assert!(check(|hello| hello.session_ttl = seconds(600)).is_ok());
}

#[test]
fn hello_accepts_patterns_and_wildcards() {
    let hello = check(|hello| {
        hello.tenants = vec!["b".into(), "*".into()];
        hello.queues = vec!["mail.*".into(), "a".into(), "a".into()];
    });
    let class = hello.expect("valid").class;
    assert!(class.tenants.is_empty());
    assert_eq!(class.queues, [Name::from("a"), Name::from("mail.*")]);
}

#[test]
fn worker_sets_its_message_size_limit() {
    let takes = |bytes| check(|hello| hello.message_bytes_max = bytes).map(|hello| hello.message_bytes_max);
    assert_eq!(takes(0), Ok(4 << 20));
    assert_eq!(takes(64 << 10), Ok(64 << 10));
    assert_eq!(takes(u32::MAX), Ok(20 << 20), "the node sends no more");
    let field = "hello.message_bytes_max".to_owned();
    assert_eq!(takes(1), Err((field, Reason::OutOfRange)));
}

const ID: &str = "0190f5f0-7e6b-7000-8000-000000000001";

fn reported(outcome: Option<v1::attempt_report::Outcome>) -> AttemptOutcome {
    let report = v1::AttemptReport {
        job_id: ID.into(),
        fence: 1,
        outcome,
    };
    let sent = v1::WorkerFrame {
        reports: vec![report],
        ..Default::default()
    };
    frame(sent).reports.remove(0).outcome
}

#[test]
fn invalid_report_fails_its_attempt() {
    use v1::attempt_report::Outcome;
    let check = |outcome, expected: Option<(&str, bool)>| {
        let found = reported(outcome);
        match (&found, expected) {
            (AttemptOutcome::Failed { error, retryable, .. }, Some((expected_text, again))) => {
                assert_eq!((&*error.class, *retryable), ("ReportInvalid", again));
                assert!(error.message.contains(expected_text), "{error:?}");
            }
            (AttemptOutcome::Failed { .. }, None) | (_, Some(_)) => panic!("{found:?}"),
            (_, None) => {}
        }
    };
    let succeeded = |bytes| {
        let result = vec![0; bytes].into();
        Some(Outcome::Succeeded(v1::Succeeded {
            result,
            ..v1::Succeeded::default()
        }))
    };
    check(succeeded(256 << 10), None);
    let too_long = "succeeded.result is 262145 bytes long; expected at most 262144 bytes";
    check(succeeded((256 << 10) + 1), Some((too_long, false)));
    check(None, Some(("outcome is empty", true)));
    let snoozed = |delay| Some(Outcome::Snoozed(v1::Snoozed { delay, error: None }));
    check(snoozed(seconds(60)), None);
    check(snoozed(seconds(-1)), Some(("snoozed.delay is -1000 ms", true)));
    let throttled = Outcome::Throttled(v1::Throttled {
        key: "a b".into(),
        retry_after: None,
        error: None,
    });
    check(Some(throttled), Some(("throttled.key", true)));
}

#[test]
fn frame_is_never_rejected() {
    let mut no_id = v1::AttemptReport {
        fence: 7,
        outcome: Some(v1::attempt_report::Outcome::Preempted(v1::Preempted {})),
        ..Default::default()
    };
    no_id.job_id = "seven".into();
    let input = frame(v1::WorkerFrame {
        reports: vec![no_id; 10_001],
        credits: 10_001,
        ..Default::default()
    });
    assert_eq!((input.reports.len(), input.credits), (10_001, 10_000));
    let first = &input.reports[0];
    assert_eq!((first.job, first.lease.fence()), (JobId(0), 7));
    assert_eq!(first.outcome, AttemptOutcome::Preempted);
    let slots = check(|hello| hello.slots = 10_001);
    assert_eq!(slots.expect_err("too many").0, "hello.slots");
}

#[test]
fn long_errors_are_truncated() {
    use v1::attempt_report::Outcome;
    let error = v1::JobError {
        class: "c".repeat(200),
        message: "m".repeat(5_000),
        details: String::new(),
    };
    let failed = v1::Failed {
        error: Some(error),
        ..Default::default()
    };
    let outcome = reported(Some(Outcome::Failed(failed)));
    let AttemptOutcome::Failed { error, retryable, .. } = &outcome else {
        panic!("not a failure: {outcome:?}");
    };
    assert_eq!((error.class.len(), error.message.len(), *retryable), (128, 4_096, true));
}

#[test]
fn failure_keeps_its_error_despite_invalid_retry_after() {
    let failed = v1::Failed {
        error: Some(v1::JobError {
            class: "Mail".into(),
            message: "no such address".into(),
            details: String::new(),
        }),
        not_retryable: true,
        retry_after: seconds(-1),
        crashed: false,
        failed_steps: Vec::new(),
    };
    let outcome = reported(Some(v1::attempt_report::Outcome::Failed(failed)));
    let AttemptOutcome::Failed {
        error,
        retryable: false,
        retry_after: 0,
    } = &outcome
    else {
        panic!("{outcome:?}");
    };
    assert_eq!(&*error.class, "Mail");
    assert!(
        error
            .message
            .starts_with("no such address (ignored: failed.retry_after is -1000 ms")
    );
}

#[test]
fn polling_worker_errors_use_its_own_field_names() {
    let tenant = Name::from("acme");
    let request = |slots| v1::FetchJobsRequest {
        kinds: good().kinds,
        slots,
        ..Default::default()
    };
    let worker = fetch(request(0), &tenant).expect("valid");
    assert_eq!(
        (worker.class.slots, &worker.class.tenants[..]),
        (1, &[tenant.clone()][..])
    );
    let refused = |request| fetch(request, &tenant).expect_err("out of bounds").field;
    assert_eq!(refused(request(101)), "slots");
    assert_eq!(refused(v1::FetchJobsRequest::default()), "kinds");

    let report = |fence, outcome| {
        let report = v1::AttemptReport {
            job_id: JobId(7).to_string(),
            fence,
            outcome,
        };
        unary_report(Some(report)).map_err(|violation| violation.field)
    };
    let preempted = || Some(v1::attempt_report::Outcome::Preempted(v1::Preempted {}));
    assert!(report(5, preempted()).is_ok_and(|report| report.job == JobId(7)));
    assert_eq!(report(0, preempted()), Err("report.fence".to_owned()));
    assert_eq!(report(5, None), Err("report.outcome".to_owned()));
    assert!(unary_report(None).is_err());
}

#[test]
fn checkpoint_has_the_number_of_its_note() {
    let sequences = [None, Some(Bytes::new())].map(|checkpoint| {
        let valid = note(v1::JobNote {
            job_id: "0190a5d2-0000-7000-8000-000000000001".into(),
            fence: 1,
            checkpoint,
            sequence: 7,
            ..Default::default()
        });
        valid.map(|valid| (valid.sequence, valid.checkpoint_sequence)).ok()
    });
    assert_eq!(sequences, [Some((7, 0)), Some((7, 7))]);
}
