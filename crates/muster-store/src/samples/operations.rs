//! Sample values for statistics, alerts, rollouts and the other features of release 0.3; see [`crate::samples`].

use muster_core::*;

use crate::samples::{self, spec};

const NOW: Timestamp = 1_700_000_040_000;
const TENANT: TenantId = TenantId(3);

fn histogram() -> Histogram {
    let mut histogram = Histogram::default();
    histogram.record(12);
    histogram.record(4_000);
    histogram
}

fn stats() -> StatsRow {
    let counts = Counts {
        wait: histogram(),
        run: histogram(),
        enqueued: 1,
        started: 2,
        succeeded: 3,
        slot_ms: 4,
        payload_bytes: 5,
        stored_byte_seconds: 6 << 64,
        failed: 7,
        failed_slot_ms: 8,
        dead: 9,
        cancelled: 10,
        expired: 11,
        repeated: 12,
        repeated_slot_ms: 13,
        oversized: 14,
        oversized_bytes: 15,
        idle_slot_ms: 16,
        last_failure: Some(Box::new(LastFailure {
            at: NOW,
            job: JobId(7),
            class: "Timeout".into(),
        })),
        notifications: NotificationCounts::default(),
        records: 0,
    };
    let series = vec![Series {
        tenant: TENANT,
        queue: "mail".into(),
        kind: "welcome".into(),
        counts,
    }];
    StatsRow {
        tenant: TENANT,
        from: NOW,
        minute: 90,
        series,
    }
}

fn rule() -> AlertRule {
    AlertRule {
        name: "failing".into(),
        condition: AlertCondition::FailureRate {
            percent: 10,
            min_attempts: 5,
        },
        window: 300_000,
        queue: "mail".into(),
        kind: "welcome".into(),
        schedule: "daily".into(),
        grouping: AlertGrouping::Total,
        notify: vec![
            AlertDestination::Webhook("ops".into()),
            AlertDestination::Job {
                queue: "alerts".into(),
                kind: "page".into(),
            },
        ],
        min_duration: 0,
        tenants: "".into(),
    }
}

fn prices() -> Prices {
    Prices {
        currency: "USD".into(),
        million_jobs: 1,
        million_attempts: 2,
        slot_hour: 3,
        payload_gib: 4,
        stored_gib_day: 5,
    }
}

/// Returns a job with the fields that release 0.3 added.
fn job() -> JobRow {
    let mut job = JobRow {
        sole_build: Some("v2".into()),
        canary: 70,
        ..samples::job(1, 2)
    };
    job.past.kept[0].build = Some("v1".into());
    let spec = std::sync::Arc::make_mut(&mut job.spec);
    spec.options.enqueued_by = Some("shop".into());
    spec.origin = Origin::Replay;
    job
}

pub(crate) fn rows() -> Vec<(&'static str, Row)> {
    let alert = AlertRow {
        tenant: TENANT,
        rule: rule(),
        revision: 80,
        firing: vec![FiringAlert {
            subject: "welcome".into(),
            since: NOW,
            summary: "3 of 5 attempts failed".into(),
            fired_under: None,
        }],
        silenced_until: NOW + 1,
        silence_note: "deploying".into(),
    };
    let rollout = RolloutRow {
        tenant: TENANT,
        level: LimitLevel::Kind,
        name: "welcome".into(),
        id: 70,
        build: "v2".into(),
        state: RolloutState::RolledBack,
        percent: 10,
        tenants: vec!["acme".into()],
        fallback_after: 60_000,
        max_failure_percent: 5,
        min_attempts: 20,
        started_at: NOW,
        ended_at: NOW + 1,
        automatic: true,
        hold_until: NOW + 2,
        awaited: vec![samples::session().class],
        stable: Some("v1".into()),
        rejected: vec!["v0".into()],
        results: vec![BuildResults {
            build: "v2".into(),
            succeeded: 1,
            failed: 2,
            run: histogram(),
        }],
        stable_fallback: false,
        retries_on_stable: false,
        departures: Vec::new(),
        rollback_index: 0,
    };
    let pause = PauseRow {
        tenant: TENANT,
        target: PauseTarget::Schedule,
        name: "daily".into(),
        by: "ops".into(),
        at: NOW,
    };
    vec![
        ("row-stats", Row::Stats(stats())),
        ("row-alert", Row::Alert(alert)),
        ("row-rollout", Row::Rollout(rollout)),
        (
            "row-debug",
            Row::Debug(DebugRow {
                tenant: TENANT,
                kind: "welcome".into(),
                until: NOW,
            }),
        ),
        (
            "row-settings",
            Row::Settings(SettingsRow {
                prices: prices(),
                token_key: Some(SigningKey([7; 32])),
            }),
        ),
        ("row-pause", Row::Pause(pause)),
        (
            "row-history-quota",
            Row::HistoryQuota(HistoryQuotaRow {
                tenant: TENANT,
                bytes_max: 1 << 20,
                added: 9,
            }),
        ),
        ("row-replayed-job", Row::Job(job().into())),
    ]
}

pub(crate) fn batch() -> CommandBatch {
    let change = AlertChange {
        subject: "welcome".into(),
        summary: Some("3 of 5 attempts failed".into()),
        event: NewEvent::new("1".into(), "failing".into(), 0, spec(1)),
        notifications: vec![spec(2)],
    };
    let alerts = [
        AlertAction::Set(rule()),
        AlertAction::Delete,
        AlertAction::Silence {
            duration: 1,
            note: "deploying".into(),
        },
        AlertAction::Transition {
            revision: 80,
            changes: vec![change],
        },
        AlertAction::Test(vec![spec(3)]),
    ];
    let settings = RolloutSettings {
        build: Some("v2".into()),
        percent: Some(10),
        tenants: Some(vec!["acme".into()]),
        fallback_after: Some(60_000),
        max_failure_percent: Some(5),
        min_attempts: Some(20),
        stable_fallback: None,
    };
    let rollouts = [
        RolloutAction::Set(settings),
        RolloutAction::Promote,
        RolloutAction::RollBack,
        RolloutAction::Delete,
    ];
    let (tenant, name) = (Name::from("acme"), Name::from("welcome"));
    let mut commands: Vec<Command> = vec![
        DebugCommand::Job {
            tenant: tenant.clone(),
            job: JobId(7),
        }
        .into(),
        DebugCommand::Kind {
            tenant: tenant.clone(),
            kind: name.clone(),
            duration: 1,
        }
        .into(),
        SettingsCommand::SetHistoryQuota {
            tenant: tenant.clone(),
            bytes_max: 1 << 20,
        }
        .into(),
        SettingsCommand::SetPrices(prices()).into(),
        SettingsCommand::InitTokenKey(SigningKey([7; 32])).into(),
    ];
    commands.extend(alerts.map(|action| {
        AlertCommand {
            tenant: tenant.clone(),
            rule: "failing".into(),
            action,
        }
        .into()
    }));
    commands.extend(rollouts.map(|action| {
        RolloutCommand {
            tenant: Some(tenant.clone()),
            level: LimitLevel::Kind,
            name: name.clone(),
            action,
        }
        .into()
    }));
    CommandBatch {
        stamped_at: NOW,
        commands,
        memory: None,
    }
}

/// Returns a rollout and a command with the fields that release 0.4 added.
pub(crate) fn rollout_with_fallback() -> (Row, CommandBatch) {
    let Some((_, Row::Rollout(rollout))) = rows().into_iter().find(|(name, _)| *name == "row-rollout") else {
        panic!("the samples contain a rollout");
    };
    let departures = [None, Some(samples::session().class)].map(|class| Departure { class, at: NOW });
    let command = RolloutCommand {
        tenant: None,
        level: rollout.level,
        name: rollout.name.clone(),
        action: RolloutAction::Set(RolloutSettings {
            stable_fallback: Some(true),
            ..RolloutSettings::default()
        }),
    };
    let row = Row::Rollout(RolloutRow {
        stable_fallback: true,
        retries_on_stable: true,
        departures: departures.into(),
        rollback_index: 71,
        ..rollout
    });
    (
        row,
        CommandBatch {
            commands: vec![command.into()],
            ..batch()
        },
    )
}

/// Returns the command that writes a record, and statistics that count records, from release 0.5.
pub(crate) fn records() -> (CommandBatch, Row) {
    let mut record = spec(3);
    record.origin = Origin::Record;
    let mut stats = stats();
    stats.series[0].counts.records = 17;
    let commands = vec![Command::WriteRecord(Box::new(record))];
    (CommandBatch { commands, ..batch() }, Row::Stats(stats))
}

/// Returns the rows with the alert conditions and fields that release 0.4 added, and the names of their fixtures.
pub(crate) fn extended_alerts() -> [(&'static str, Row); 3] {
    let mut stats = stats();
    stats.series[0].counts.notifications = NotificationCounts {
        succeeded: 1,
        failed: 2,
        dead: 3,
        expired: 4,
    };
    let row = |condition| {
        Row::Alert(AlertRow {
            tenant: TENANT,
            rule: AlertRule {
                condition,
                min_duration: 120_000,
                ..rule()
            },
            revision: 80,
            firing: vec![FiringAlert {
                subject: "welcome".into(),
                since: NOW,
                summary: "3 jobs".into(),
                fired_under: Some(Box::new(rule())),
            }],
            silenced_until: 0,
            silence_note: Name::default(),
        })
    };
    [
        ("row-alert-expired-2", row(AlertCondition::ExpiredJobs(3))),
        ("row-alert-blocked-2", row(AlertCondition::BlockedKeys(3))),
        ("row-stats-notifications-2", Row::Stats(stats)),
    ]
}
