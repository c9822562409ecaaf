//! Sample values with every field set. The fixtures contain their encodings, so a changed value needs a new fixture.

pub(crate) mod batches;
pub(crate) mod cluster;
mod commands;
pub(crate) mod events;
pub(crate) mod functions;
pub(crate) mod leases;
pub(crate) mod operations;
pub(crate) mod patterns;
mod rows;
pub(crate) mod schedules;
pub(crate) mod sqs;
pub(crate) mod steps;
pub(crate) mod suspects;
pub(crate) mod workflows;

use std::sync::Arc;

use bytes::Bytes;
use muster_core::*;

pub(crate) use self::commands::{batch, replies};
pub(crate) use self::rows::rows;
use crate::log::{EntryKind, LogEntry, LogPosition};
use crate::state::{DeadGroup, KnownJob};

pub(crate) fn spec(number: u64) -> JobSpec {
    JobSpec {
        id: JobId(0x0190_0000_0000_7000_8000_0000_0000_0000 + u128::from(number)),
        tenant: "acme".into(),
        queue: "mail".into(),
        kind: "send-welcome".into(),
        schema_version: 2,
        payload: Payload {
            data: Bytes::from_static(b"{\"to\":\"a@example.org\"}"),
            content_type: "application/json".into(),
            encoding: Encoding::Identity,
            digest: 0x0123_4567_89ab_cdef,
        },
        priority: Priority::High,
        available_at: 1_700_000_000_500,
        idempotency_key: Some(format!("key-{number}").as_str().into()),
        options: JobOptions {
            max_attempts: 5,
            max_crashes: 2,
            backoff: Backoff::Exponential {
                base: 100,
                cap: 60_000,
                jitter_percent: 10,
            },
            attempt_timeout: 30_000,
            expires_in: 86_400_000,
            required_labels: vec![("region".into(), "eu".into())],
            limits: JobLimits {
                cost: 3,
                keys: vec![LimitKey {
                    key: "smtp:eu".into(),
                    cost: 2,
                }],
            },
            preferred_labels: vec![("disk".into(), "fast".into())],
            slots: 6,
            enqueued_by: None,
            fail_on_timeout: false,
        }
        .into(),
        ordering: Some(Box::new(OrderingKey {
            key: "account-17".into(),
            policy: OrderingPolicy::Strict,
        })),
        metadata: vec![("trace".into(), "0af7".into())],
        seed: 77,
        origin: Origin::Redrive,
        history_searched: 41,
        start: Default::default(),
        extras: None,
    }
}

/// Returns a sample job that sets the optional fields in `JobExtras`, such as an `on_cancel` job and a unique key.
fn spec_with_extras() -> JobSpec {
    let mut spec = spec(20);
    spec.extras = Some(Box::new(JobExtras {
        on_cancel: Some(Box::new(self::spec(21))),
        parent: Some(JobId(19)),
        steps: vec![step()],
        unique: Some(Unique {
            key: "account-17".into(),
            until: Until::For(60_000),
            on_conflict: OnConflict::Debounce,
            max_wait: 0,
        }),
        named: OptionSet::PRIORITY,
        heartbeat_timeout: 30_000,
        deadline: 7_200_000,
        member: Some(Box::new(workflows::member())),
        blob: Some(Box::new(Blob {
            cluster: 0xc1,
            tenant: TenantId(3),
            job: JobId(20),
            hash: [9; 32],
            bytes: 5 << 20,
            stored_at: 1_700_000_000_000,
            fingerprint: 0xbeef,
        })),
        batch: Some(Box::new(batches::place())),
        wait: Some(Box::new(events::wait())),
        ..JobExtras::default()
    }));
    spec
}

fn defaults() -> JobDefaults {
    JobDefaults {
        max_attempts: Some(5),
        max_crashes: Some(2),
        backoff: Some(Backoff::Fixed { delay: 9_000 }),
        attempt_timeout: Some(60_000),
        expires_in: Some(3_600_000),
        priority: Some(Priority::Low),
        slots: Some(4),
        required_labels: vec![("gpu".into(), "a100".into())],
        preferred_labels: vec![("zone".into(), "eu-1".into())],
        unique_until: Some(Until::For(60_000)),
        on_conflict: Some(OnConflict::Debounce),
        heartbeat_timeout: Some(30_000),
        deadline: Some(86_400_000),
        retain_steps: None,
        fail_on_timeout: None,
    }
}

/// Returns a sample of the summary that the history retains for a finished job after its full record has been removed.
pub(crate) fn known() -> KnownJob {
    KnownJob {
        tenant: TenantId(3),
        state: JobState::Dead,
        fingerprint: 0xfeed_beef,
        seed: 77,
        ended_index: 60,
        sequence: 1 << 20,
        ended_at: 1_700_000_000_900,
        leaves_at: 1_700_003_600_900,
        known_until: 1_700_086_400_900,
        removed: true,
        redriven_from: Some(JobId(5)),
        released: true,
        merged_into: Some(JobId(6)),
    }
}

/// Returns a sample dead job that finished at the log index `index`.
pub(crate) fn job(number: u64, index: u64) -> JobRow {
    JobRow {
        spec: Arc::new(spec(number)),
        tenant: TenantId(3),
        fingerprint: 0xfeed_beef,
        state: JobState::Dead,
        enqueued_at: 1_700_000_000_000 + number,
        available_at: 1_700_000_000_500,
        sequence: number << 20,
        attempts: 5,
        failures: 4,
        crashes: 1,
        lease: Some(Lease {
            id: LeaseId { index: 50, position: 2 },
            session: SessionId(9),
            deadline: 1_700_000_030_500,
            charged: 1_234,
            guaranteed: true,
        }),
        last_report: Some(LeaseId { index: 49, position: 1 }),
        cancel_asked: true,
        changed_index: index,
        started_at: 1_700_000_000_600,
        ended_at: 1_700_000_000_900,
        error: Some(JobError {
            class: "SmtpError".into(),
            message: "mailbox full".into(),
            details: "".into(),
        }),
        result: Bytes::from_static(b"half"),
        redriven_from: Some(JobId(5)),
        report_digest: 0,
        returned: None,
        clock_offset: 0,
        leaves_at: 0,
        awaits_key: true,
        merged_into: None,
        progress: Some(Box::new(progress())),
        progress_at: 1_700_000_000_800,
        expected_end: 0,
        past: Attempts {
            kept: vec![attempt(48, false), attempt(49, true)],
            left_out: 2,
        },
        cancel_until: 1_700_000_040_000,
        steps: vec![step()],
        group: 0x0123_4567,
        redriven_as: Some(JobId(6)),
        logs: vec![AttemptLog {
            lease: LeaseId { index: 49, position: 1 },
            log: log(),
        }],
        sole_worker: Some(("web-7".into(), 2)),
        sole_build: None,
        canary: 0,
        suspect: None,
        suspensions: 0,
        awaited_steps: 0,
        function: None,
    }
}

fn progress() -> Progress {
    Progress {
        done: 3,
        total: 5,
        unit: "pages".into(),
        message: "sending".into(),
    }
}

fn log() -> Log {
    Log {
        before: 7,
        lines: vec![LogLine {
            at: 1_700_000_000_790,
            text: "page 3 is long".into(),
        }],
    }
}

fn step() -> Step {
    Step {
        name: "charge".into(),
        result: Bytes::from_static(b"17"),
        ..Step::default()
    }
}

fn attempt(index: u64, again: bool) -> Attempt {
    let error = JobError {
        class: "SmtpError".into(),
        message: "mailbox full".into(),
        details: "".into(),
    };
    Attempt {
        number: 4,
        lease: LeaseId { index, position: 1 },
        worker: "host-1/42".into(),
        node: 1,
        started_at: 1_700_000_000_300,
        ended_at: 1_700_000_000_400,
        end: AttemptEnd::Failed,
        error: if again { JobError::default() } else { error },
        again,
        build: None,
    }
}

/// Returns the summary of a group of dead jobs.
pub(crate) fn dead_group() -> DeadGroup {
    DeadGroup {
        jobs: 3,
        first_at: 1_700_000_000_700,
        last_at: 1_700_000_000_900,
        last: JobId(1),
        kind: "send-welcome".into(),
        class: "SmtpError".into(),
        message: "mailbox full".into(),
        children: false,
    }
}

pub(crate) fn session() -> SessionSpec {
    SessionSpec {
        session: SessionId(9),
        node: 1,
        worker: "host-1/42".into(),
        class: WorkerClass {
            tenants: vec!["acme".into()],
            queues: vec!["mail".into(), "sms*".into()],
            kinds: vec![KindVersions {
                kind: "send-welcome".into(),
                min_version: 1,
                max_version: 3,
            }],
            labels: vec![("region".into(), "eu".into())],
            slots: 32,
            sqs_only: false,
        },
        ttl: 10_000,
        proposed_after: 40,
        confirms_starts: false,
    }
}

fn settings() -> TenantSettings {
    TenantSettings {
        weight: 250,
        aging: 15_000,
        payload_bytes_max: 4096,
        quota: Quota {
            jobs_max: 100_000,
            bytes_max: 1 << 30,
            enqueue_rate: Some(RateLimit {
                count: 500,
                period: 1_000,
                burst: 2_000,
            }),
            schedules_max: 500,
        },
        guaranteed_slots: 12,
        retention: retention(),
    }
}

fn retention() -> Vec<Keep> {
    vec![Keep {
        queue: "outbox".into(),
        kind: "send-welcome".into(),
        state: Some(JobState::Succeeded),
        time: 3_600_000,
    }]
}

fn limit() -> LimitRule {
    LimitRule {
        selector: LimitSelector {
            level: LimitLevel::Key,
            tenants: "acme".into(),
            names: "smtp:*".into(),
            shared: false,
        },
        rate: Some(RateLimit {
            count: 100,
            period: 1_000,
            burst: 20,
        }),
        concurrency: 64,
        note: "what the provider allows".into(),
    }
}

fn seen(ended_index: u64) -> Seen {
    Seen {
        ended_index,
        sequence: 1 << 20,
    }
}

fn redrive() -> Redrive {
    Redrive {
        id: 9,
        tenant: "acme".into(),
        jobs: JobFilter {
            kind: Some("send-welcome".into()),
            states: vec![JobState::Dead],
            group: 0x0123_4567,
            unrevived: true,
            ..JobFilter::default()
        },
        rate: limit().rate,
        limit: 1_000,
        payload: Some(NewPayload::Merged(Bytes::from_static(b"{\"to\":\"b@example.org\"}"))),
        replay: false,
        include_older: false,
        keep_steps: false,
        tenants: None,
        skip_superseded: false,
    }
}

/// Returns the audit record of a rejected call.
pub(crate) fn audit_record() -> AuditRecord {
    AuditRecord {
        previous: None,
        time_of_day: 0,
        number: 17,
        index: 57,
        at: 1_700_000_000_000,
        tenant: TenantId(3),
        call: audited_call(),
        outcome: AuditOutcome::Refused(Refusal::UnknownTenant("acme".into())),
        count: 2,
        hash: [5; 32],
    }
}

pub(crate) fn audited_call() -> AuditedCall {
    AuditedCall {
        account: None,
        action: "PauseQueue".into(),
        key: 0x1234_5678_9abc,
        caller: "ada".into(),
        from: "10.0.0.7".into(),
        tenant: "acme".into(),
        object: "mail".into(),
        detail: r#"{"queue":"mail"}"#.into(),
        request: "0190f5f0-7e6b-7000-8000-000000000001".into(),
    }
}

pub(crate) fn log_entry() -> LogEntry {
    LogEntry {
        position: LogPosition {
            term: 4,
            node: 2,
            index: 17,
        },
        kind: EntryKind::Commands,
        data: Bytes::from_static(b"opaque"),
    }
}
