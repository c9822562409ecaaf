//! A sample of each kind of row.

use super::*;

/// Returns samples of the kinds of rows in which the state is stored, each with its fixture name.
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
                resumable: false,
                released: None,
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
                overtaking: None,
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
                success: None,
                sequence: 0,
            }),
        ),
        (
            "row-job-checkpoint-with-success",
            Row::JobCheckpoint(JobCheckpointRow {
                job: JobId(8),
                said_at: 0,
                data: Bytes::new(),
                success: Some(Box::new(Success {
                    result: Bytes::from_static(b"done"),
                    children: vec![spec(8)],
                    continuation: None,
                    read_signals: None,
                })),
                sequence: 4,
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
                warnings: Vec::new(),
                remaining: Vec::new(),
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
            starved: false,
            note_sequence: 0,
        }),
    ));
    rows.push((
        "row-lease-with-note-sequence",
        Row::Lease(LeaseRow {
            job: JobId(8),
            silence: 30_000,
            until: 1_700_000_030_000,
            overdue: false,
            starved: true,
            note_sequence: 5,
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
            drained: false,
        }],
        level: 2,
        clock_offset: 0,
        zone_rules: "2026a".into(),
        fair_timers_from: 0,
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
        finishing: Vec::new(),
        overgrown: Vec::new(),
        reservations: Vec::new(),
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
