//! Sample values with every field set. The fixtures contain their encodings, so a changed value needs a new fixture.

pub(crate) mod batches;
pub(crate) mod cluster;
pub(crate) mod events;
pub(crate) mod leases;
pub(crate) mod operations;
pub(crate) mod schedules;
pub(crate) mod suspects;
pub(crate) mod workflows;

use std::sync::Arc;

use bytes::Bytes;
use muster_core::*;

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

/// A job that brings another one if it is cancelled.
fn followed() -> JobSpec {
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
    }
}

/// What stays of a job whose row has left.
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

/// A job that ended at `index`.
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

/// A count of dead jobs.
pub(crate) fn dead_group() -> DeadGroup {
    DeadGroup {
        jobs: 3,
        first_at: 1_700_000_000_700,
        last_at: 1_700_000_000_900,
        last: JobId(1),
        kind: "send-welcome".into(),
        class: "SmtpError".into(),
        message: "mailbox full".into(),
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

/// One row of each kind.
pub(crate) fn rows() -> Vec<(&'static str, Row)> {
    let mut rows = vec![
        ("row-meta", Row::Meta(meta())),
        ("row-tenant", Row::Tenant(tenant())),
        (
            "row-queue",
            Row::Queue(QueueRow {
                tenant: TenantId(3),
                queue: "mail".into(),
                paused: true,
                note: "provider is down".into(),
                weight: 40,
            }),
        ),
        ("row-job", Row::Job(Arc::new(job(1, 60)))),
        (
            "row-session",
            Row::Session(SessionRow {
                spec: session(),
                opened_at: 1_700_000_000_001,
                vouched_at: 1_700_000_000_002,
                credit_total: 12,
                granted_total: 11,
                quiet: true,
                gathers: Some(GatherRow {
                    tenant: TenantId(3),
                    slots: 6,
                }),
                detached: true,
                drained: true,
                poller: false,
            }),
        ),
        ("row-ended", Row::Ended(ended())),
        (
            "row-kind-cost",
            Row::KindCost(KindCostRow {
                tenant: TenantId(3),
                kind: "send-welcome".into(),
                mean: 25_600,
            }),
        ),
        ("row-limit", Row::Limit(limit())),
        (
            "row-gate",
            Row::Gate(GateRow {
                level: LimitLevel::Kind,
                tenant: TenantId(3),
                name: "smtp:eu".into(),
                arrival: 1 << 70,
                shut_until: 1_700_000_001_000,
                shut_for: Some(JobId(7)),
                throttled_until: 1_700_000_002_000,
                paused: Some("provider is down".into()),
            }),
        ),
        (
            "row-order",
            Row::Order(OrderRow {
                tenant: TenantId(3),
                queue: "mail".into(),
                key: "account-17".into(),
                held_by: JobId(6),
                sequence: 7 << 24,
            }),
        ),
        (
            "row-fleet",
            Row::Fleet(FleetRow {
                id: 5,
                key: FleetKey {
                    tenants: session().class.tenants,
                    queues: session().class.queues,
                    kinds: session().class.kinds,
                },
                virtual_time: 98,
                idle_since: 1_700_000_000_800,
                guarantee_time: 97,
            }),
        ),
        (
            "row-history",
            Row::History(HistoryRow {
                retention: retention(),
                disk_percent: 25,
                bytes_max: 1 << 40,
                stopped_at: 1_700_000_000_850,
            }),
        ),
        (
            "row-audit",
            Row::Audit(AuditRow {
                last: 17,
                hash: [5; 32],
                parts: vec![AuditPart {
                    first: 12,
                    before: [4; 32],
                    since: 1_700_000_000_000,
                    until: 1_700_000_000_900,
                    bytes: 1_200,
                }],
                keep: 86_400_000,
                bytes_max: 1 << 30,
                recent: vec![7, 8],
            }),
        ),
        (
            "row-unique-key",
            Row::UniqueKey(UniqueRow {
                tenant: TenantId(3),
                kind: "send-welcome".into(),
                key: "account-17".into(),
                job: JobId(6),
                until: 1_700_000_060_000,
            }),
        ),
        (
            "row-said",
            Row::Said(SaidRow {
                job: JobId(7),
                changed_index: 58,
                said_at: 1_700_000_000_810,
                progress: progress(),
                progress_at: 1_700_000_000_800,
                first_done: 1,
                first_at: 1_700_000_000_700,
            }),
        ),
        (
            "row-job-checkpoint",
            Row::JobCheckpoint(JobCheckpointRow {
                job: JobId(7),
                said_at: 1_700_000_000_810,
                data: Bytes::from_static(b"page 3"),
            }),
        ),
        (
            "row-job-log",
            Row::JobLog(JobLogRow {
                job: JobId(7),
                lease: LeaseId { index: 50, position: 2 },
                changed_index: 58,
                said_at: 1_700_000_000_810,
                log: log(),
            }),
        ),
        (
            "row-dead-groups",
            Row::DeadGroups(DeadGroupsRow {
                tenant: TenantId(3),
                day: 19_675,
                groups: vec![0x0123_4567, 0x89ab_cdef],
            }),
        ),
        (
            "row-redrive",
            Row::Redrive(RedriveRow {
                what: Box::new(redrive()),
                tenant: TenantId(3),
                begun_at: 1_700_000_000_800,
                seen: seen(50),
                revived: 6,
                left: 1,
                arrival: 1 << 70,
                waits: "quota".into(),
                ended_at: 1_700_000_000_900,
                stopped: true,
                skipped: Vec::new(),
            }),
        ),
        ("row-workflow", Row::Workflow(workflows::workflow())),
        ("row-workflow-parent", Row::WorkflowParent(workflows::parent())),
        ("row-batch", Row::Batch(batches::row())),
        ("row-kept-event", Row::KeptEvent(events::kept())),
        ("row-event-rule", Row::EventRule(events::rule_row())),
    ];
    rows.push((
        "row-grace",
        Row::Grace(GraceRow {
            tenant: TenantId(3),
            level: LimitLevel::Kind,
            name: "send-welcome".into(),
            grace: 10_000,
        }),
    ));
    rows.push((
        "row-defaults",
        Row::Defaults(DefaultsRow {
            tenant: TenantId(3),
            level: LimitLevel::Kind,
            name: "send-welcome".into(),
            defaults: defaults(),
        }),
    ));
    rows.push((
        "row-lease",
        Row::Lease(LeaseRow {
            job: JobId(7),
            silence: 30_000,
            until: 1_700_000_030_000,
            overdue: true,
        }),
    ));
    rows.push(("row-chart", Row::Chart(chart())));
    rows.extend(cluster::rows());
    rows.extend(schedules::rows());
    rows
}

fn chart() -> ChartRow {
    let counts = ChartCounts {
        enqueued: 1,
        started: 2,
        succeeded: 3,
        failed: 4,
        dead: 5,
        cancelled: 6,
        expired: 7,
        waited: 80,
        longest_wait: 9,
    };
    ChartRow {
        until: 1_700_000_040_000,
        from: 1_699_999_980_000,
        all: counts,
        tenants: vec![ChartTenant {
            tenant: TenantId(3),
            counts,
        }],
        left_out: true,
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
    }
}

fn meta() -> MetaRow {
    MetaRow {
        cluster: 0xabcd,
        applied: 60,
        now: 1_700_000_000_900,
        next_tenant: 4,
        hash: 0x1234_5678,
        ended_floor: 7,
        forgotten_until: 1_700_000_000_001,
        next_fleet: 8,
        closed_floor: 9,
        closed: vec![ClosedSession {
            index: 58,
            session: SessionId(8),
        }],
        level: 2,
        clock_offset: 0,
        zone_rules: "2026a".into(),
    }
}

fn tenant() -> TenantRow {
    TenantRow {
        id: TenantId(3),
        name: "acme".into(),
        settings: settings(),
        shares: vec![ShareRow {
            fleet: 5,
            tag: 99,
            owed: 1,
            paid: 5,
            line_time: 40,
            lines: vec![LineRow {
                queue: "mail".into(),
                tag: 41,
                owed: 2,
            }],
            guarantee_tag: 96,
            guarantee_owed: 3,
        }],
        totals: Totals {
            enqueued: 1,
            started: 2,
            succeeded: 3,
            dead: 4,
            cancelled: 5,
            expired: 6,
            failures: 7,
            crashes: 8,
            run_ms: 9,
        },
        enqueue_arrival: 1 << 69,
        purged_jobs: 9,
        purged_at: 1_700_000_000_900,
    }
}

fn ended() -> EndedRow {
    EndedRow {
        index: 60,
        at: 1_700_000_000_900,
        jobs: vec![EndedJob {
            job: JobId(1),
            tenant: TenantId(3),
            state: JobState::Succeeded,
            fingerprint: 2,
            idempotency_key: Some("key-1".into()),
            lease: Some(LeaseId { index: 50, position: 2 }),
            report_digest: 0,
            merged_into: Some(Box::new(JobId(6))),
        }],
    }
}

/// A batch with every outcome and every command but those of the `cluster` module.
pub(crate) fn batch() -> CommandBatch {
    let report = |outcome| AttemptReport {
        job: JobId(1),
        lease: LeaseId { index: 50, position: 2 },
        outcome,
    };
    let error = JobError {
        class: "SmtpError".into(),
        message: "mailbox full".into(),
        details: "".into(),
    };
    let results = vec![
        report(AttemptOutcome::Succeeded {
            result: Bytes::from_static(b"ok"),
        }),
        report(AttemptOutcome::Failed {
            error,
            retryable: true,
            retry_after: 250,
        }),
        report(AttemptOutcome::Preempted),
        report(AttemptOutcome::Snoozed {
            delay: 5_000,
            why: JobError::default(),
        }),
        report(AttemptOutcome::Cancelled),
        report(AttemptOutcome::Throttled {
            key: "smtp:eu".into(),
            retry_after: 2_000,
            why: JobError::default(),
        }),
    ];
    let session_id = SessionId(9);
    let commands = vec![
        Command::Bootstrap {
            cluster: 0xabcd,
            history: None,
        },
        Command::Enqueue(Box::new(spec(1))),
        Command::EnqueueMany {
            jobs: (10..16).map(spec).collect(),
            all_or_nothing: true,
        },
        Command::Cancel {
            tenant: "acme".into(),
            job: JobId(1),
        },
        Command::Redrive {
            from: JobId(1),
            spec: Box::new(spec(4)),
            by: 9,
        },
        Command::OpenSession(Box::new(session())),
        Command::Report {
            session: session_id,
            results,
            credit_total: 12,
        },
        Command::QuietSession { session: session_id },
        Command::CloseSession { session: session_id },
        Command::LoseSession { session: session_id },
        Command::Vouch {
            sessions: vec![session_id],
        },
        Command::SetTenant {
            name: "acme".into(),
            settings: settings(),
            create_only: true,
        },
        Command::PauseQueue {
            tenant: "acme".into(),
            queue: "mail".into(),
            paused: true,
            note: "provider is down".into(),
        },
        Command::Tick,
        Command::SetLimit(Box::new(limit())),
        Command::DeleteLimit(limit().selector),
        Command::OpenKey {
            tenant: "acme".into(),
            key: "smtp:eu".into(),
        },
        Command::ReleaseOrder {
            tenant: "acme".into(),
            queue: "mail".into(),
            key: "account-17".into(),
        },
        Command::SetLevel { level: 2 },
        Command::PauseKind {
            tenant: "acme".into(),
            kind: "send-welcome".into(),
            paused: true,
            note: "provider is down".into(),
        },
        Command::SetPriority {
            tenant: "acme".into(),
            jobs: vec![JobId(7), JobId(8)],
            priority: Priority::Critical,
        },
        Command::SetQueueWeight {
            tenant: "acme".into(),
            queue: "mail".into(),
            weight: 40,
        },
        Command::ChangeTenant {
            name: "acme".into(),
            changes: Box::new(TenantChanges {
                weight: Some(250),
                enqueue_rate: Some(None),
                ..TenantChanges::default()
            }),
        },
        HistoryCommand::Set(SetHistory {
            retention: Some(retention()),
            disk_percent: Some(25),
            bytes_max: Some(1 << 40),
        })
        .into(),
        Command::Notes {
            said_at: 1_700_000_000_810,
            notes: vec![Note {
                job: JobId(7),
                lease: LeaseId { index: 50, position: 2 },
                checkpoint: Some(Bytes::from_static(b"page 3")),
                progress: Some(progress()),
                lines: Some(Box::new(NewLines {
                    counted: true,
                    log: log(),
                })),
            }],
        },
        Command::Enqueue(Box::new(followed())),
        CancelCommand::Jobs {
            tenant: "acme".into(),
            jobs: vec![JobId(7), JobId(8)],
            grace: Some(10_000),
        }
        .into(),
        Command::KeepStep(Box::new(StepReport {
            tenant: "acme".into(),
            job: JobId(1),
            lease: LeaseId { index: 50, position: 2 },
            step: step(),
        })),
        CancelCommand::SetGrace {
            tenant: "acme".into(),
            level: LimitLevel::Queue,
            name: "mail".into(),
            grace: Some(10_000),
        }
        .into(),
        DeadCommand::Redrive(Box::new(redrive())).into(),
        DeadCommand::StopRedrive {
            tenant: "acme".into(),
            id: 9,
        }
        .into(),
        DeadCommand::Advance(Box::new(RedriveStep {
            id: 9,
            from: seen(60),
            to: Some(seen(50)),
            tried: 7,
            left: 1,
            waits: "quota".into(),
            skipped: Vec::new(),
        }))
        .into(),
        schedules::command(),
        Command::Audited {
            call: Box::new(audited_call()),
            command: Box::new(Command::Tick),
        },
        AuditCommand::Note {
            request: RequestId(0xabcd),
            notes: vec![AuditNote {
                call: audited_call(),
                failed: "NOT_PERMITTED".into(),
                count: 3,
                tenant: Some(TenantId(3)),
            }],
        }
        .into(),
        AuditCommand::Set(SetAudit {
            keep: Some(86_400_000),
            bytes_max: Some(1 << 30),
        })
        .into(),
        TenancyCommand::Suspend {
            name: "acme".into(),
            note: "unpaid".into(),
        }
        .into(),
        TenancyCommand::Remove {
            name: "acme".into(),
            ended_jobs: 70,
        }
        .into(),
        SetDefaults {
            tenant: "acme".into(),
            level: LimitLevel::Kind,
            name: "send-welcome".into(),
            clear: OptionSet::SLOTS,
            set: defaults(),
        }
        .into(),
        Command::Detach(Box::new(Detachment {
            session: SessionId(9),
            leases: vec![LeaseId { index: 50, position: 2 }],
            lease_for: 30_000,
        })),
        OperateCommand::RunNow {
            tenant: "acme".into(),
            jobs: vec![JobId(7), JobId(8)],
        }
        .into(),
        OperateCommand::DrainWorker { session: session_id }.into(),
        HistoryCommand::Delete {
            tenant: "acme".into(),
            jobs: vec![JobId(7), JobId(8)],
        }
        .into(),
        workflows::run(),
        workflows::cancel(),
        workflows::retry(),
        batches::open(),
        batches::seal(),
        batches::cancel(),
        batches::children(),
        events::publish(),
        events::set_rule(),
        events::delete_rule(),
    ];
    CommandBatch {
        stamped_at: 1_700_000_000_000,
        commands,
        memory: None,
    }
}

/// A call that was refused.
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

/// One of each kind.
pub(crate) fn replies() -> Vec<Reply> {
    let enqueued = Enqueued {
        job: JobId(7),
        state: JobState::Scheduled,
        existed: true,
    };
    vec![
        Reply::Done,
        Reply::Enqueued(enqueued),
        Reply::EnqueuedMany(vec![Ok(enqueued), Err(Refusal::OtherItemRefused { item: 1 })]),
        Reply::Cancelled(JobState::Running),
        Reply::Reported(vec![
            ReportReply::Accepted(JobState::Succeeded),
            ReportReply::Repeated,
            ReportReply::LeaseLost,
        ]),
        Reply::Tenant(TenantId(3)),
        Reply::Refused(Refusal::LevelFalls { current: 2, asked: 1 }),
        Reply::Refused(Refusal::QuotaExceeded {
            tenant: "acme".into(),
            excess: Excess {
                bound: QuotaBound::Bytes,
                value: 1_073_741_900,
                limit: 1 << 30,
                retry_after: 1_000,
            },
        }),
        Reply::JoinToken {
            expires_at: 1_700_000_900_000,
        },
        Reply::ChangeBegun { id: 55 },
        Reply::Prioritised { changed: 2 },
        Reply::TenantChanged(settings().into()),
        Reply::Noted(vec![
            NoteReply::Taken {
                cancel_asked: true,
                until: 1_700_000_030_500,
            },
            NoteReply::LeaseLost,
        ]),
        Reply::CancelledEach(vec![Some(JobState::Running), None]),
        Reply::Refused(Refusal::UniqueConflict {
            holder: JobId(7),
            key: "account-17".into(),
        }),
        Reply::Left { count: 1_500 },
        Reply::Purged(Box::new(PurgeReceipt {
            tenant: 3,
            live_jobs: 50,
            ended_jobs: 70,
            keys: 2,
            limits: 1,
            at: 1_700_000_000_000,
            record: 17,
        })),
        Reply::DefaultsSet(Box::new(defaults())),
        Reply::RunNow(vec![Some(JobState::Retrying), None]),
        Reply::WorkflowRun { existed: true },
        Reply::WorkflowCancelled {
            cancelled: 7,
            running: 2,
        },
        Reply::WorkflowRetried { jobs: 3 },
        events::published(),
    ]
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
