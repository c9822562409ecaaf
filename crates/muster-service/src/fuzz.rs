//! Fuzz targets for requests. Any input must produce a value or an error that names the field, and the core must never
//! reject an accepted value as out of range.

#![allow(clippy::expect_used, reason = "the fuzzer detects panics")]

use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use muster_core::{Command, CommandBatch, Core, Refusal, Reply};
use muster_proto::v1;
use prost::Message;
use tokio::time::Instant;

use crate::caller::deadline;
use crate::errors::Violation;
use crate::services::jobs::list;
use crate::validate;

/// A fuzz target: its name, and a function that must not panic on any input.
pub type Target = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate.
pub const TARGETS: &[Target] = &[
    ("api-job", job),
    ("api-tenant", tenant),
    ("api-limit", limit),
    ("api-worker", worker),
    ("api-page-token", page_token),
    ("api-deadline", timeout),
];

/// The wall-clock time of all fuzzed calls.
const NOW: u64 = 1_700_000_000_000;

fn job(bytes: &[u8]) {
    let Ok(job) = v1::JobSpec::decode(bytes) else { return };
    let mut context = validate::Context::new(NOW, 0);
    context.use_tenant(&"default".into(), 1 << 20);
    match validate::job_spec(job, &mut context) {
        Ok(spec) => assert_in_range(Command::Enqueue(Box::new(spec))),
        Err(violation) => assert_names_field(&violation),
    }
}

fn tenant(bytes: &[u8]) {
    if let Ok(tenant) = v1::Tenant::decode(bytes) {
        match validate::create_tenant(Some(tenant)) {
            Ok((name, settings)) => assert_in_range(Command::SetTenant {
                name,
                settings,
                create_only: true,
            }),
            Err(violation) => assert_names_field(&violation),
        }
    }
    if let Ok(request) = v1::UpdateTenantRequest::decode(bytes) {
        match validate::update_tenant(&request) {
            Ok(changes) => assert_in_range(Command::ChangeTenant {
                name: "default".into(),
                changes: changes.into(),
            }),
            Err(violation) => assert_names_field(&violation),
        }
    }
}

fn limit(bytes: &[u8]) {
    let tenant = "default".into();
    if let Ok(request) = v1::SetLimitRequest::decode(bytes) {
        match validate::limit(request.limit, &tenant) {
            Ok(rule) => assert_in_range(Command::SetLimit(Box::new(rule))),
            Err(violation) => assert_names_field(&violation),
        }
    }
    if let Ok(request) = v1::DeleteLimitRequest::decode(bytes) {
        match validate::selector(request.level, &request.tenants, &request.names, &tenant, request.shared) {
            Ok(selector) => assert_in_range(Command::DeleteLimit(selector)),
            Err(violation) => assert_names_field(&violation),
        }
    }
    if let Ok(request) = v1::ExplainLimitRequest::decode(bytes) {
        let level = validate::level("level", request.level);
        if let Err(violation) = level.and_then(|level| validate::limiter_name(level, "name", &request.name)) {
            assert_names_field(&violation);
        }
    }
}

fn worker(bytes: &[u8]) {
    if let Ok(hello) = v1::WorkerHello::decode(bytes)
        && let Err(violation) = validate::hello(hello, &"default".into())
    {
        assert_names_field(&violation);
    }
    if let Ok(frame) = v1::WorkerFrame::decode(bytes) {
        // An invalid heartbeat or progress note is converted to a failure report, so the total is unchanged.
        let item_count = frame.reports.len() + frame.notes.len();
        let valid = validate::frame(frame);
        assert_eq!(valid.reports.len() + valid.notes.len(), item_count);
    }
}

fn page_token(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    list::assert_token_round_trips(text);
}

/// Checks that a client's timeout never extends a call beyond the server's maximum.
fn timeout(bytes: &[u8]) {
    const LONGEST: Duration = Duration::from_secs(30);
    let Ok(value) = HeaderValue::try_from(bytes) else {
        return;
    };
    let mut metadata = HeaderMap::new();
    metadata.insert("grpc-timeout", value);
    let until = deadline::of_call(&metadata, LONGEST);
    assert!(until <= Instant::now() + LONGEST, "{metadata:?}");
}

/// Asserts that the state machine does not reject a validated command as out of range. It may reject the command for
/// reasons that depend on its state.
fn assert_in_range(command: Command) {
    let mut core = Core::new();
    let batch = CommandBatch {
        stamped_at: NOW,
        commands: vec![command],
        memory: None,
    };
    let applied = core.apply(1, batch);
    let refused = matches!(&applied.replies[..], [Reply::Refused(Refusal::OutOfRange { .. })]);
    assert!(!refused, "{:?}", applied.replies);
    core.check_invariants().expect("the core adds up");
}

fn assert_names_field(violation: &Violation) {
    assert!(!violation.field.is_empty(), "{violation:?}");
    // The message quotes the caller's value, but must truncate it.
    assert!(violation.to_string().len() < 2_000, "{violation:?}");
}

#[cfg(test)]
mod tests {
    use super::*;

    include!("../../../tests/fuzz/replay.rs");

    fn seeds() -> Vec<(&'static str, Vec<u8>)> {
        let span = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
        let job = v1::JobSpec {
            id: "0190a8a0-0000-7000-8000-000000000001".to_owned(),
            queue: "mail".to_owned(),
            kind: "send-welcome".to_owned(),
            payload: Some(v1::Payload {
                data: b"{}".to_vec().into(),
                content_type: "application/json".to_owned(),
                encoding: 1,
                json: None,
                digest: 7,
                stored_bytes: 0,
            }),
            priority: 2,
            delay: span(5),
            idempotency_key: "key".to_owned(),
            max_attempts: 7,
            max_crashes: 2,
            backoff: Some(v1::Backoff {
                policy: Some(v1::backoff::Policy::Exponential(v1::ExponentialBackoff {
                    base: span(1),
                    cap: span(60),
                    jitter_percent: Some(10),
                })),
            }),
            attempt_timeout: span(30),
            expires_in: span(90),
            required_labels: [("gpu".to_owned(), "a".to_owned())].into(),
            metadata: [("trace".to_owned(), "0af7".to_owned())].into(),
            limit_keys: vec![v1::LimitKey {
                key: "stripe:acct_7".to_owned(),
                cost: 3,
            }],
            cost: 2,
            ordering_key: "account:7".to_owned(),
            ordering_policy: v1::OrderingPolicy::Strict.into(),
            unique: Some(v1::Unique {
                key: "user:17".to_owned(),
                until: 0,
                hold_for: span(60),
                on_conflict: 3,
                max_wait: None,
            }),
            ..v1::JobSpec::default()
        };
        let limit = v1::Limit {
            level: v1::LimitLevel::Key.into(),
            tenants: "default".to_owned(),
            names: "stripe:*".to_owned(),
            rate: Some(v1::RateLimit {
                count: 10,
                period: span(1),
                burst: 5,
            }),
            concurrency: 9,
            note: "contract".to_owned(),
            ..v1::Limit::default()
        };
        let delete = v1::DeleteLimitRequest {
            shared: false,
            level: limit.level,
            tenants: "*".to_owned(),
            names: limit.names.clone(),
        };
        let tenant = v1::Tenant {
            name: "acme".to_owned(),
            weight: 300,
            payload_bytes_max: 1 << 16,
            guaranteed_slots: 4,
            ..v1::Tenant::default()
        };
        let update = v1::UpdateTenantRequest {
            name: "acme".to_owned(),
            weight: Some(7),
            guaranteed_slots: Some(0),
            ..v1::UpdateTenantRequest::default()
        };
        let hello = v1::WorkerHello {
            name: "host/1".to_owned(),
            tenants: vec!["*".to_owned()],
            queues: vec!["mail-*".to_owned()],
            kinds: vec![v1::WorkerKind {
                kind: "send-welcome".to_owned(),
                min_version: 1,
                max_version: 2,
            }],
            session_ttl: span(10),
            ..v1::WorkerHello::default()
        };
        let failed = v1::Failed {
            error: Some(v1::JobError {
                class: "Oops".to_owned(),
                message: "it broke".to_owned(),
                details: String::new(),
            }),
            retry_after: span(1),
            ..v1::Failed::default()
        };
        let throttled = v1::Throttled {
            key: "stripe:acct_7".to_owned(),
            retry_after: span(30),
            error: None,
        };
        let report = |outcome| v1::AttemptReport {
            job_id: "0190a8a0-0000-7000-8000-000000000001".to_owned(),
            fence: 7 << 24,
            outcome: Some(outcome),
        };
        let frame = v1::WorkerFrame {
            reports: vec![
                report(v1::attempt_report::Outcome::Failed(failed)),
                report(v1::attempt_report::Outcome::Throttled(throttled)),
            ],
            credits: 3,
            ..v1::WorkerFrame::default()
        };
        vec![
            ("api-job", job.encode_to_vec()),
            ("api-tenant", tenant.encode_to_vec()),
            ("api-tenant", update.encode_to_vec()),
            ("api-limit", v1::SetLimitRequest { limit: Some(limit) }.encode_to_vec()),
            ("api-limit", delete.encode_to_vec()),
            ("api-worker", hello.encode_to_vec()),
            ("api-worker", frame.encode_to_vec()),
            ("api-page-token", list::some_token().into_bytes()),
            ("api-deadline", b"1500m".to_vec()),
            ("api-deadline", b"99999999H".to_vec()),
        ]
    }
}
