#![allow(clippy::unnecessary_wraps, reason = "fields of messages are optional")]

use super::*;

fn context() -> Context {
    let mut context = Context::new(1_000_000, 5);
    context.use_tenant(&"acme".into(), 1 << 20);
    context
}

fn check(change: impl FnOnce(&mut v1::JobSpec)) -> Result<JobSpec, (String, Reason)> {
    let mut job = v1::JobSpec {
        kind: "mail".into(),
        ..Default::default()
    };
    change(&mut job);
    job_spec(job, &mut context()).map_err(|violation| (violation.field, violation.reason))
}

fn assert_rejected(change: impl FnOnce(&mut v1::JobSpec), field: &str, reason: Reason) {
    assert_eq!(check(change).expect_err("out of bounds"), (field.to_owned(), reason));
}

fn span(seconds: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds, nanos: 0 })
}

fn pairs(number: usize, length: usize) -> std::collections::HashMap<String, String> {
    (0..number)
        .map(|pair| (format!("{pair:02}"), "x".repeat(length - 2)))
        .collect()
}

fn data(bytes: usize) -> Option<v1::Payload> {
    Some(v1::Payload {
        data: vec![0; bytes].into(),
        ..Default::default()
    })
}

fn policy(policy: v1::backoff::Policy) -> Option<v1::Backoff> {
    Some(v1::Backoff { policy: Some(policy) })
}

#[test]
fn only_the_kind_is_required() {
    let job = check(|_| {}).expect("valid");
    assert_eq!((&*job.tenant, &*job.queue, &*job.kind), ("acme", "default", "mail"));
    assert_eq!(
        (job.schema_version, job.priority, job.start),
        (1, Priority::Normal, Start::Available)
    );
    assert_eq!((job.options, job.history_searched), (JobOptions::default().into(), 5));
    assert_rejected(|job| job.kind.clear(), "kind", Reason::FieldRequired);
}

#[test]
fn payload_may_be_given_as_json() {
    use prost_types::value::Kind;
    let value = |kind| prost_types::Value { kind: Some(kind) };
    let numbers = [12.0, 0.5, f64::MAX, f64::NAN].map(|number| value(Kind::NumberValue(number)));
    let list = Kind::ListValue(prost_types::ListValue {
        values: numbers.to_vec(),
    });
    let fields = [
        ("a".to_owned(), value(list)),
        ("b".to_owned(), value(Kind::StringValue("\"".to_owned()))),
    ];
    let json = value(Kind::StructValue(prost_types::Struct { fields: fields.into() }));
    let payload = |data: &str| v1::Payload {
        data: data.to_owned().into(),
        json: Some(json.clone()),
        ..Default::default()
    };
    let job = check(|job| job.payload = Some(payload(""))).expect("valid");
    assert_eq!(
        job.payload.data,
        r#"{"a":[12,0.5,1.7976931348623157e+308,null],"b":"\""}"#.as_bytes()
    );
    assert_eq!(&*job.payload.content_type, "application/json");
    assert_rejected(
        |job| job.payload = Some(payload("1")),
        "payload.json",
        Reason::FieldsExclusive,
    );
}

#[test]
fn large_payload_is_accepted_only_with_object_store() {
    let check = |large, change: fn(&mut v1::JobSpec)| {
        let mut context = Context { large, ..context() };
        let mut job = v1::JobSpec {
            kind: "mail".into(),
            payload: data(2 << 20),
            ..Default::default()
        };
        change(&mut job);
        job_spec(job, &mut context).map_err(|violation| (violation.field.clone(), violation.to_string()))
    };
    let refused = |large, change, field: &str, part: &str| {
        let (found, text) = check(large, change).expect_err("too large");
        assert!(found == field && text.contains(part), "{text}");
    };
    let stored = LargePayloadPolicy::Stored(2 << 20);
    assert!(check(stored, |_| ()).is_ok());
    refused(LargePayloadPolicy::NoObjectStore, |_| (), "payload.data", "[payloads]");
    refused(
        LargePayloadPolicy::NeedsUpgrade,
        |_| (),
        "payload.data",
        "muster cluster upgrade",
    );
    refused(LargePayloadPolicy::Stored(1 << 20), |_| (), "payload.data", "1048576");
    // A replacing job and an `on_cancel` job cannot have a large payload, which would outlive the job that it is stored
    // for.
    let replaces: fn(&mut v1::JobSpec) = |job| {
        job.unique = Some(v1::Unique {
            key: "k".into(),
            on_conflict: v1::OnConflict::Replace.into(),
            ..Default::default()
        });
    };
    refused(stored, replaces, "payload.data", "payload_bytes_max");
    let on_cancel: fn(&mut v1::JobSpec) = |job| {
        let next = job.clone();
        job.on_cancel = Some(Box::new(next));
    };
    refused(stored, on_cancel, "on_cancel.payload.data", "payload_bytes_max");
}

#[test]
fn values_beyond_each_limit_are_rejected() {
    const DAYS_31: i64 = 31 * 86_400;
    assert_rejected(|job| job.id = "7".into(), "id", Reason::IdInvalid);
    assert_rejected(|job| job.queue = "a b".into(), "queue", Reason::NameInvalid);
    assert_rejected(|job| job.kind = "k".repeat(129), "kind", Reason::NameInvalid);
    assert_rejected(
        |job| job.payload = data((1 << 20) + 1),
        "payload.data",
        Reason::PayloadTooLarge,
    );
    assert_rejected(
        |job| {
            job.payload = Some(v1::Payload {
                content_type: "x".repeat(129),
                ..Default::default()
            });
        },
        "payload.content_type",
        Reason::TooLong,
    );
    assert_rejected(
        |job| {
            job.payload = Some(v1::Payload {
                encoding: 9,
                ..Default::default()
            });
        },
        "payload.encoding",
        Reason::EnumInvalid,
    );
    assert_rejected(|job| job.priority = 6, "priority", Reason::EnumInvalid);
    assert_rejected(|job| job.delay = span(-1), "delay", Reason::OutOfRange);
    assert_rejected(
        |job| job.idempotency_key = "k".repeat(257),
        "idempotency_key",
        Reason::TooLong,
    );
    assert_rejected(|job| job.max_attempts = 1_001, "max_attempts", Reason::OutOfRange);
    assert_rejected(|job| job.max_crashes = 101, "max_crashes", Reason::OutOfRange);
    assert_rejected(
        |job| job.attempt_timeout = span(0),
        "attempt_timeout",
        Reason::OutOfRange,
    );
    assert_rejected(
        |job| job.attempt_timeout = span(DAYS_31 + 1),
        "attempt_timeout",
        Reason::OutOfRange,
    );
    assert_rejected(|job| job.expires_in = span(0), "expires_in", Reason::OutOfRange);
    assert_rejected(
        |job| job.required_labels = pairs(17, 3),
        "required_labels",
        Reason::TooMany,
    );
    assert_rejected(
        |job| job.preferred_labels = pairs(17, 3),
        "preferred_labels",
        Reason::TooMany,
    );
    assert_rejected(|job| job.slots = 257, "slots", Reason::OutOfRange);
    assert_rejected(
        |job| job.required_labels = pairs(1, 131),
        "required_labels",
        Reason::TooLong,
    );
    assert_rejected(|job| job.metadata = pairs(17, 3), "metadata", Reason::TooMany);
    assert_rejected(|job| job.metadata = pairs(2, 513), "metadata", Reason::TooLong);
    assert_rejected(
        |job| {
            job.backoff = policy(v1::backoff::Policy::Fixed(v1::FixedBackoff {
                delay: span(DAYS_31 + 1),
            }));
        },
        "backoff.fixed.delay",
        Reason::OutOfRange,
    );
    assert_rejected(
        |job| {
            let jitter = v1::ExponentialBackoff {
                jitter_percent: Some(101),
                ..Default::default()
            };
            job.backoff = policy(v1::backoff::Policy::Exponential(jitter));
        },
        "backoff.exponential.jitter_percent",
        Reason::OutOfRange,
    );
}

#[test]
fn values_at_each_limit_are_accepted() {
    assert!(check(|job| job.kind = "k".repeat(128)).is_ok());
    assert!(check(|job| job.payload = data(1 << 20)).is_ok());
    assert!(check(|job| job.idempotency_key = "k".repeat(256)).is_ok());
    assert!(check(|job| job.max_attempts = 1_000).is_ok());
    assert!(check(|job| job.metadata = pairs(2, 512)).is_ok());
    assert!(check(|job| job.required_labels = pairs(16, 3)).is_ok());
}

#[test]
fn run_at_and_delay_are_mutually_exclusive() {
    let run_at = Some(prost_types::Timestamp {
        seconds: 2_000,
        nanos: 0,
    });
    let starts = |change: fn(&mut v1::JobSpec)| check(change).expect("valid").start;
    assert_eq!(
        check(|job| job.run_at = run_at).expect("valid").start,
        Start::At(2_000_000)
    );
    assert_eq!(starts(|job| job.delay = span(5)), Start::After(5_000));
    assert_eq!(starts(|job| job.delay = span(0)), Start::After(0));
    let both = |job: &mut v1::JobSpec| {
        job.run_at = run_at;
        job.delay = span(5);
    };
    assert_rejected(both, "delay", Reason::FieldsExclusive);
}

#[test]
fn backoffs_have_defaults() {
    let linear = v1::LinearBackoff {
        base: span(3),
        cap: None,
    };
    let job = check(|job| job.backoff = policy(v1::backoff::Policy::Linear(linear))).expect("valid");
    assert_eq!(
        job.options.backoff,
        Backoff::Linear {
            base: 3_000,
            cap: 3_600_000
        }
    );
    let exponential = v1::backoff::Policy::Exponential(v1::ExponentialBackoff::default());
    let job = check(|job| job.backoff = policy(exponential)).expect("valid");
    assert_eq!(job.options.backoff, Backoff::default());
}

#[test]
fn backoff_cap_is_never_below_base() {
    let linear = |base, cap| {
        let linear = v1::LinearBackoff { base, cap };
        check(|job| job.backoff = policy(v1::backoff::Policy::Linear(linear))).map(|job| job.options.backoff.clone())
    };
    let expected = |base, cap| Ok(Backoff::Linear { base, cap });
    assert_eq!(linear(span(18_000), None), expected(18_000_000, 18_000_000));
    assert_eq!(linear(None, span(1)), expected(1_000, 1_000));
    assert_eq!(linear(span(5), span(5)), expected(5_000, 5_000));
    let refusal = ("backoff.linear.cap".to_owned(), Reason::OutOfRange);
    assert_eq!(linear(span(6), span(5)), Err(refusal));
}

#[test]
fn jobs_of_one_call_share_name_allocations() {
    let mut context = context();
    let mut job = || {
        job_spec(
            v1::JobSpec {
                kind: "mail".into(),
                ..Default::default()
            },
            &mut context,
        )
        .expect("valid")
    };
    let (first, second) = (job(), job());
    assert!(Name::ptr_eq(&first.kind, &second.kind) && Name::ptr_eq(&first.queue, &second.queue));
    assert!(first.id < second.id && first.seed != second.seed);
}

#[test]
fn filter_states_must_be_known() {
    assert_eq!(states(&[7, 1]), Ok(vec![JobState::Dead, JobState::Scheduled]));
    assert_eq!(states(&[0]).expect_err("unspecified").reason, Reason::EnumInvalid);
    assert_eq!(states(&[1; 17]).expect_err("too many").reason, Reason::TooMany);
}

#[test]
fn deadline_must_exceed_delay() {
    let job = check(|job| (job.heartbeat_timeout, job.deadline) = (span(30), span(60))).expect("valid");
    assert_eq!((job.heartbeat_timeout(), job.deadline()), (30_000, 60_000));
    assert_eq!(check(|_| {}).expect("valid").extras, None);
    assert_rejected(
        |job| job.heartbeat_timeout = span(0),
        "heartbeat_timeout",
        Reason::OutOfRange,
    );
    assert_rejected(|job| job.deadline = span(0), "deadline", Reason::OutOfRange);
    assert!(check(|job| (job.deadline, job.delay) = (span(61), span(60))).is_ok());
    assert_rejected(
        |job| (job.deadline, job.delay) = (span(60), span(60)),
        "deadline",
        Reason::OutOfRange,
    );
}

#[test]
fn lagging_node_clock_does_not_reject_deadline_with_run_at() {
    // The node's clock is at 1,000 seconds.
    let run_at = Some(prost_types::Timestamp {
        seconds: 1_300,
        nanos: 0,
    });
    let deadline = Some(prost_types::Duration { seconds: 60, nanos: 0 });
    assert!(check(|job| (job.deadline, job.run_at) = (deadline, run_at)).is_ok());
}

#[test]
fn lagging_node_clock_does_not_reject_max_wait_with_run_at() {
    // The node's clock is at 1,000 seconds.
    let run_at = Some(prost_types::Timestamp {
        seconds: 1_300,
        nanos: 0,
    });
    let unique = Some(v1::Unique {
        key: "k".to_owned(),
        max_wait: span(60),
        ..Default::default()
    });
    assert!(check(|job| (job.unique, job.run_at) = (unique.clone(), run_at)).is_ok());
    assert_rejected(
        |job| (job.unique, job.delay) = (unique, span(300)),
        "unique.max_wait",
        Reason::OutOfRange,
    );
}

#[test]
fn list_backoff_has_1_to_100_delays_of_at_most_31_days() {
    let list = |seconds: &[i64]| {
        let delays = seconds
            .iter()
            .map(|&seconds| prost_types::Duration { seconds, nanos: 0 })
            .collect();
        let policy = Some(v1::backoff::Policy::List(v1::ListBackoff { delays }));
        check(|job| job.backoff = Some(v1::Backoff { policy })).map(|job| job.options.backoff.clone())
    };
    assert_eq!(
        list(&[0, 10]),
        Ok(Backoff::List {
            delays: [0, 10_000].into()
        })
    );
    assert!(list(&[31 * 86_400; 100]).is_ok());
    for invalid in [&[][..], &[1; 101], &[1, -1], &[31 * 86_400 + 1]] {
        assert!(list(invalid).is_err(), "{invalid:?}");
    }
}
