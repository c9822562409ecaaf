//! Tests that purging a tenant removes the stored rows that `row_kinds!` declares it to own.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::memory::Charge;
use crate::storage::row::ROW_KINDS;
use crate::testing::*;
use crate::*;

const SHOP: &str = "shop";
const FLOW: JobId = JobId(0x0190_0000_0000_7000_8000_0000_0000_0000);

fn shop_job(id: u128) -> JobSpec {
    JobSpec {
        tenant: SHOP.into(),
        ..job(id)
    }
}

fn accept(bed: &mut Harness, command: impl Into<Command>) {
    let command = command.into();
    let reply = bed.one(command.clone());
    assert!(!matches!(reply, Reply::Refused(_)), "{command:?}: {reply:?}");
}

fn add_jobs(bed: &mut Harness) {
    bed.open(1, 99);
    // A dead job that blocks its ordering key.
    bed.enqueue(strict(shop_job(1)));
    bed.end(1, failed(false, 0));
    // A finished job whose unique key is still reserved.
    let reserved = unique(2, "invoice", Until::For(3_600_000), OnConflict::Reject);
    bed.enqueue(JobSpec {
        tenant: SHOP.into(),
        ..reserved
    });
    bed.now += 1_000;
    bed.end(2, succeeded());
    bed.enqueue(with_keys(shop_job(3), &["stripe"]));
    bed.end(3, throttled("stripe", 3_600_000));
    // A running job with a heartbeat timeout, progress, a checkpoint and a log.
    let mut running = shop_job(4);
    running.extras.get_or_insert_default().heartbeat_timeout = 60_000;
    bed.enqueue(running);
    let lines = vec![LogLine {
        at: bed.now,
        text: "started".into(),
    }];
    let note = Note {
        checkpoint: Some(Bytes::from_static(b"page 7")),
        progress: Some(Progress {
            done: 7,
            total: 10,
            unit: "".into(),
            message: "".into(),
        }),
        lines: Some(Box::new(NewLines {
            counted: false,
            log: Log { before: 0, lines },
        })),
        ..Note::heartbeat(JobId(4), bed.row(4).lease.unwrap().id)
    };
    accept(
        bed,
        Command::Notes {
            said_at: 1,
            notes: vec![note],
        },
    );
}

/// Adds a workflow whose first step has finished and whose second step has not.
fn add_workflow(bed: &mut Harness) {
    let step = |position: u32, parents| {
        let mut spec = shop_job(FLOW.member(position).0);
        let name = format!("step{position}").into();
        spec.extras.get_or_insert_default().member = Some(Box::new(WorkflowJob {
            workflow: FLOW,
            position,
            name,
            parents,
        }));
        spec
    };
    let jobs = vec![
        step(0, Vec::new()),
        step(
            1,
            vec![Parent {
                position: 0,
                need: Need::Succeeded,
            }],
        ),
    ];
    accept(
        bed,
        WorkflowCommand::Run {
            tenant: SHOP.into(),
            id: FLOW,
            name: "import".into(),
            jobs,
        },
    );
    bed.end(FLOW.member(0).0, succeeded());
}

fn add_automation(bed: &mut Harness) {
    let tenant = || Name::from(SHOP);
    let batch = NewBatch {
        tenant: tenant(),
        id: JobId(1 << 100),
        name: "import".into(),
        parent: None,
        occasions: Vec::new(),
        callbacks: Vec::new(),
    };
    accept(bed, BatchCommand::Open(batch));
    accept(
        bed,
        EventCommand::Publish(NewEvent::new("1".into(), "order-7".into(), 3_600_000, shop_job(5))),
    );
    let event_rule = EventRule {
        name: "welcome".into(),
        event: "signup".into(),
        filter: Vec::new(),
        job: shop_job(0),
    };
    accept(bed, EventCommand::SetRule(event_rule));
    accept(
        bed,
        ScheduleCommand::SetCalendar {
            tenant: tenant(),
            name: "holidays".into(),
            days: vec![].into(),
        },
    );
    let nightly = ScheduleSpec {
        timing: Timing::Every { period: 86_400_000 },
        zone: "UTC".into(),
        starts_at: 0,
        ends_at: 0,
        jitter: 0,
        except: vec!["holidays".into()],
        overlap: Overlap::Skip,
        catch_up: CatchUp::default(),
        job: shop_job(0),
    };
    accept(
        bed,
        ScheduleCommand::Set {
            name: "nightly".into(),
            spec: nightly.into(),
            create: true,
        },
    );
    let jobs = JobFilter {
        states: vec![JobState::Dead],
        ..JobFilter::default()
    };
    let redrive = Redrive {
        id: 1,
        tenant: tenant(),
        jobs,
        rate: None,
        limit: 0,
        payload: None,
        replay: false,
        include_older: false,
        keep_steps: false,
        tenants: None,
        skip_superseded: false,
    };
    accept(bed, DeadCommand::Redrive(Box::new(redrive)));
}

fn add_settings(bed: &mut Harness) {
    let (tenant, level, name) = (|| Name::from(SHOP), LimitLevel::Kind, || Name::from("sms"));
    accept(
        bed,
        Command::PauseQueue {
            tenant: tenant(),
            queue: "idle".into(),
            paused: true,
            note: "".into(),
        },
    );
    accept(
        bed,
        Command::PauseKind {
            tenant: tenant(),
            kind: name(),
            paused: true,
            note: "".into(),
        },
    );
    accept(
        bed,
        CancelCommand::SetGrace {
            tenant: tenant(),
            level,
            name: name(),
            grace: Some(5_000),
        },
    );
    let set = JobDefaults {
        deadline: Some(60_000),
        ..JobDefaults::default()
    };
    accept(
        bed,
        SetDefaults {
            tenant: tenant(),
            level,
            name: name(),
            clear: OptionSet::NONE,
            set,
        },
    );
    accept(bed, Command::SetLimit(Box::new(rule(level, SHOP, "sms", None, 5))));
    // This rule outlives the tenant, but the tenant's usage of it must not.
    accept(
        bed,
        Command::SetLimit(Box::new(rule(
            LimitLevel::Tenant,
            "*",
            "*",
            Some((100, 3_600_000, 100)),
            0,
        ))),
    );
    let grants = [Grant {
        tenant: bed.core.tenant_id(SHOP),
        role: Role::Viewer,
    }]
    .into();
    let key = IdentityCommand::CreateKey {
        id: 1,
        hash: [1; 32],
        name: "ci".into(),
        grants,
        expires_at: 0,
        provisioning: None,
    };
    accept(bed, Command::Identity(Box::new(key)));
    let action = AlertAction::Set(AlertRule {
        name: "backlog".into(),
        ..alert_rule(AlertCondition::Backlog(0))
    });
    accept(
        bed,
        AlertCommand {
            tenant: tenant(),
            rule: "backlog".into(),
            action,
        },
    );
    let mut canary = hello(2, bed.index);
    canary.class.kinds[0].kind = name();
    canary.class.labels = vec![(BUILD_LABEL.into(), "v2".into())];
    accept(bed, Command::OpenSession(Box::new(canary)));
    let action = RolloutAction::Set(RolloutSettings {
        build: Some("v2".into()),
        percent: Some(10),
        ..RolloutSettings::default()
    });
    accept(
        bed,
        RolloutCommand {
            tenant: Some(tenant()),
            level,
            name: name(),
            action,
        },
    );
    accept(
        bed,
        DebugCommand::Kind {
            tenant: tenant(),
            kind: name(),
            duration: 3_600_000,
        },
    );
    accept(
        bed,
        SettingsCommand::SetHistoryQuota {
            tenant: tenant(),
            bytes_max: 1 << 30,
        },
    );
}

/// Adds a child job with so many signals that the cancellation of its sibling is left for the next log entry.
fn add_steps(bed: &mut Harness) {
    bed.enqueue(shop_job(6));
    let step = |name: &str| NewStep {
        name: name.into(),
        wait: NewWait::Child { detached: false },
        arguments_digest: 0,
        ordered: false,
    };
    let open = OpenSteps {
        tenant: SHOP.into(),
        job: JobId(6),
        lease: bed.row(6).lease.unwrap().id,
        steps: vec![step("first"), step("second")],
        children: vec![shop_job(7), shop_job(8)],
        after: 0,
        with_functions: false,
    };
    accept(bed, StepCommand::Open(open));
    let signal = |id: usize| NewSignal {
        tenant: SHOP.into(),
        job: JobId(7),
        id: id.to_string().into(),
        name: "vote".into(),
        payload: Payload::default(),
        history_searched: 0,
    };
    let signals = (0..ranges::SIGNALS_MAX).map(|id| StepCommand::Signal(signal(id)).into());
    bed.all(signals.collect());
    bed.end(6, succeeded());
}

/// Adds an SQS queue whose purged message has not been cancelled yet.
fn add_sqs_queue(bed: &mut Harness) {
    let command = |action| SqsCommand {
        tenant: SHOP.into(),
        queue: "inbox".into(),
        action,
    };
    accept(bed, command(SqsAction::Create(SqsQueueChanges::default())));
    let mut message = JobSpec {
        queue: "inbox".into(),
        kind: "inbox".into(),
        ..shop_job(9)
    };
    message.extras.get_or_insert_default().sqs = Some(Box::default());
    bed.enqueue(message);
    accept(bed, command(SqsAction::Purge));
}

/// Returns a state in which the tenant has rows of every kind that a tenant can own.
fn populated(level: u32) -> Harness {
    let mut bed = Harness::at_level(level);
    bed.set_tenant(SHOP, TenantSettings::default());
    add_settings(&mut bed);
    if Feature::SharedLimits.is_active_at(level) {
        let mut shared = rule(LimitLevel::Kind, "*", "mail", Some((100, 3_600_000, 100)), 0);
        shared.selector.shared = true;
        accept(&mut bed, Command::SetLimit(Box::new(shared)));
    }
    add_jobs(&mut bed);
    add_workflow(&mut bed);
    add_automation(&mut bed);
    if Feature::SqsQueues.is_active_at(level) {
        add_sqs_queue(&mut bed);
    }
    if Feature::DurableFunctions.is_active_at(level) {
        add_steps(&mut bed);
    }
    bed
}

/// Returns the names of the kinds of stored row in `rows` that the tenant owns. Jobs, schedules and workflows are
/// looked up in `before`, so that a row still counts after the row that it depends on has been removed.
fn owned_kinds(rows: &[Row], before: &[Row], tenant: TenantId) -> BTreeSet<&'static str> {
    let has = |key: RowKey| {
        before
            .iter()
            .any(|row| row.key() == key && row.owner() == Owner::Tenant(tenant))
    };
    let owned = rows.iter().filter(|row| match row.owner() {
        Owner::Cluster => false,
        Owner::Tenant(owner) => owner == tenant,
        Owner::TenantName(name) => &*name == SHOP,
        Owner::Job(id) => has(RowKey::Job(id)),
        Owner::Schedule(id) => has(RowKey::Schedule(id)),
        Owner::Workflow(id) => has(RowKey::Workflow(tenant, id)),
    });
    // A key starts with the tag, which is the kind's position counted from 1.
    owned
        .map(|row| ROW_KINDS[usize::from(row.key().encode()[0]) - 1].name)
        .collect()
}

fn kinds_left_by_purge(level: u32) -> Vec<&'static str> {
    let mut bed = populated(level);
    let (before, tenant) = (bed.core.rows(), bed.core.tenant_id(SHOP).unwrap());
    bed.suspend(SHOP);
    bed.purge(SHOP);
    owned_kinds(&bed.core.rows(), &before, tenant).into_iter().collect()
}

#[test]
fn the_test_tenant_has_rows_of_every_tenant_owned_kind() {
    let bed = populated(LEVEL_MAX);
    let rows = bed.core.rows();
    let owned = owned_kinds(&rows, &rows, bed.core.tenant_id(SHOP).unwrap());
    let declared = ROW_KINDS.iter().filter(|kind| kind.export.is_some());
    let missing: Vec<_> = declared
        .map(|kind| kind.name)
        .filter(|name| !owned.contains(name))
        .collect();
    assert!(missing.is_empty(), "`populated` must create rows of {missing:?}");
}

#[test]
fn a_purge_leaves_only_the_tombstone_and_the_usage_counts() {
    assert_eq!(kinds_left_by_purge(LEVEL_MAX), ["Stats", "Tenant"]);
}

#[test]
fn a_purge_logged_by_release_0_3_also_leaves_limiter_state() {
    assert_eq!(kinds_left_by_purge(THIRD_RELEASE), ["Gate", "Stats", "Tenant"]);
}

#[test]
fn every_kind_of_row_is_charged_as_declared() {
    let bed = populated(LEVEL_MAX);
    let causes = bed.core.memory_by_cause(bed.core.tenant_id(SHOP).unwrap());
    for row in bed.core.rows() {
        let kind = &ROW_KINDS[usize::from(row.key().encode()[0]) - 1];
        let belongs_to_job = matches!(row, Row::Job(_)) || matches!(row.owner(), Owner::Job(_));
        assert_eq!(kind.charge == Charge::WithJob, belongs_to_job, "{}", kind.name);
        if let Charge::To(cause) = kind.charge {
            assert!(
                causes.iter().any(|(own, _)| *own == cause),
                "{} is not counted",
                kind.name
            );
        }
    }
}
