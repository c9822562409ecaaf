//! Tests of queue and kind defaults.

use crate::testing::*;
use crate::*;

fn set(level: LimitLevel, name: &str, set: JobDefaults, clear: OptionSet) -> Command {
    let command = SetDefaults {
        tenant: "default".into(),
        level,
        name: name.into(),
        clear,
        set,
    };
    command.into()
}

/// Sets the default job options of queue `q` or kind `mail`, depending on `level`.
fn store_defaults(bed: &mut Harness, level: LimitLevel, defaults: &JobDefaults) {
    let name = if level == LimitLevel::Kind { "mail" } else { "q" };
    let reply = bed.one(set(level, name, defaults.clone(), OptionSet::NONE));
    assert!(matches!(reply, Reply::DefaultsSet(_)), "{reply:?}");
}

/// Returns a job that specifies no options.
fn job_without_options(id: u128) -> JobSpec {
    JobSpec {
        options: JobOptions::default().into(),
        ..job(id)
    }
}

fn labels(labels: &[(&str, &str)]) -> Vec<(Name, Name)> {
    labels
        .iter()
        .map(|(key, value)| ((*key).into(), (*value).into()))
        .collect()
}

#[test]
fn heartbeat_timeout_and_deadline_come_from_defaults() {
    let mut bed = Harness::new();
    let defaults = JobDefaults {
        heartbeat_timeout: Some(5_000),
        deadline: Some(60_000),
        ..JobDefaults::default()
    };
    store_defaults(&mut bed, LimitLevel::Kind, &defaults);
    let mut spec = job_without_options(1);
    spec.extras.get_or_insert_default().deadline = 9_000;
    bed.enqueue(spec);
    let spec = bed.row(1).spec;
    assert_eq!((spec.heartbeat_timeout(), spec.deadline()), (5_000, 9_000));
    let late = JobSpec {
        start: Start::After(60_000),
        ..job_without_options(2)
    };
    let late = bed.one(Command::Enqueue(late.into()));
    assert!(
        matches!(late, Reply::Refused(Refusal::OutOfRange { .. })),
        "it could never run"
    );
}

#[test]
fn job_overrides_kind_and_kind_overrides_queue() {
    let mut bed = Harness::new();
    let of_queue = JobDefaults {
        max_attempts: Some(7),
        max_crashes: Some(2),
        priority: Some(Priority::Low),
        required_labels: labels(&[("gpu", "a100"), ("zone", "1")]),
        ..JobDefaults::default()
    };
    let of_kind = JobDefaults {
        max_attempts: Some(5),
        backoff: Some(Backoff::Fixed { delay: 9 }),
        required_labels: labels(&[("zone", "2")]),
        ..JobDefaults::default()
    };
    store_defaults(&mut bed, LimitLevel::Queue, &of_queue);
    store_defaults(&mut bed, LimitLevel::Kind, &of_kind);
    bed.enqueue(job_without_options(1));
    let row = bed.row(1);
    let options = &row.spec.options;
    assert_eq!((options.max_attempts, options.max_crashes, options.slots), (5, 2, 1));
    assert_eq!(
        (&options.backoff, row.spec.priority),
        (&Backoff::Fixed { delay: 9 }, Priority::Low)
    );
    assert_eq!(options.required_labels, labels(&[("gpu", "a100"), ("zone", "2")]));
    // An explicit option takes precedence, even if its value equals the built-in one.
    let mut explicit = job_without_options(2);
    explicit.options.max_crashes = 9;
    explicit.options.required_labels = labels(&[("gpu", "h100")]);
    explicit.mark_explicit_options(OptionSet::MAX_ATTEMPTS.with(OptionSet::PRIORITY, true));
    bed.enqueue(explicit);
    let row = bed.row(2);
    let options = &row.spec.options;
    assert_eq!((options.max_attempts, options.max_crashes), (20, 9));
    assert_eq!(
        (&options.backoff, row.spec.priority),
        (&Backoff::Fixed { delay: 9 }, Priority::Normal)
    );
    assert_eq!(options.required_labels, labels(&[("gpu", "h100"), ("zone", "2")]));
    assert_eq!(row.spec.extras, None, "it is settled");
}

#[test]
fn duplicate_is_recognised_after_defaults_change() {
    let mut bed = Harness::new();
    let attempts = |count| JobDefaults {
        max_attempts: Some(count),
        ..JobDefaults::default()
    };
    store_defaults(&mut bed, LimitLevel::Kind, &attempts(5));
    let call = JobSpec {
        idempotency_key: Some("order-17".into()),
        ..job_without_options(1)
    };
    bed.enqueue(call.clone());
    store_defaults(&mut bed, LimitLevel::Kind, &attempts(6));
    for repeat in [call.clone(), JobSpec { id: JobId(2), ..call }] {
        let reply = bed.one(Command::Enqueue(Box::new(repeat)));
        assert!(matches!(
            reply,
            Reply::Enqueued(Enqueued {
                job: JobId(1),
                existed: true,
                ..
            })
        ));
    }
    assert_eq!(bed.row(1).spec.options.max_attempts, 5, "a change is for later jobs");
}

#[test]
fn unique_job_inherits_policy_of_its_kind() {
    let mut bed = Harness::new();
    let defaults = JobDefaults {
        unique_until: Some(Until::Started),
        on_conflict: Some(OnConflict::ReturnExisting),
        ..JobDefaults::default()
    };
    store_defaults(&mut bed, LimitLevel::Kind, &defaults);
    let call = |id| unique(id, "k", Until::Finished, OnConflict::Reject);
    bed.enqueue(call(1));
    assert_eq!(bed.row(1).spec.unique().map(|own| own.until), Some(Until::Started));
    for all_or_nothing in [true, false] {
        let jobs = vec![call(2 + u128::from(all_or_nothing))];
        let reply = bed.one(Command::EnqueueMany { jobs, all_or_nothing });
        let Reply::EnqueuedMany(jobs) = reply else {
            panic!("{reply:?}")
        };
        assert!(jobs[0].as_ref().is_ok_and(|job| job.job == JobId(1) && job.existed));
    }
    let mut strict = call(4);
    strict.mark_explicit_options(OptionSet::ON_CONFLICT);
    let refused = bed.one(Command::Enqueue(Box::new(strict)));
    assert!(
        matches!(refused, Reply::Refused(Refusal::UniqueConflict { .. })),
        "{refused:?}"
    );
}

#[test]
fn defaults_apply_to_on_cancel_job_but_not_redrive() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job_without_options(1));
    bed.end(1, failed(false, 0));
    let dead = bed.ended(1);
    let defaults = JobDefaults {
        max_attempts: Some(5),
        ..JobDefaults::default()
    };
    store_defaults(&mut bed, LimitLevel::Queue, &defaults);
    let spec = Box::new(dead.redriven(JobId(2), 7, u64::MAX, LEVEL_MAX));
    let redriven = bed.one(Command::Redrive {
        from: JobId(1),
        spec,
        by: 0,
    });
    assert!(matches!(redriven, Reply::Enqueued(_)), "{redriven:?}");
    assert_eq!(bed.row(2).spec.options.max_attempts, 20);
    let mut with_on_cancel = job_without_options(3);
    with_on_cancel.extras = Some(Box::new(JobExtras {
        on_cancel: Some(Box::new(job_without_options(4))),
        ..JobExtras::default()
    }));
    bed.enqueue(with_on_cancel);
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(3),
    });
    assert_eq!(bed.row(4).spec.options.max_attempts, 5);
}

#[test]
fn update_preserves_other_defaults_and_removes_empty_rows() {
    let mut bed = Harness::new();
    let (queue, none) = (LimitLevel::Queue, JobDefaults::default());
    let attempts = JobDefaults {
        max_attempts: Some(3),
        ..none.clone()
    };
    let slots = JobDefaults {
        slots: Some(2),
        ..none.clone()
    };
    bed.one(set(queue, "idle", attempts.clone(), OptionSet::NONE));
    let both = slots.clone().or(attempts);
    let reply = bed.one(set(queue, "idle", slots, OptionSet::NONE));
    assert_eq!(reply, Reply::DefaultsSet(Box::new(both.clone())));
    let views = bed.core.queues(TenantId(1));
    assert_eq!(
        views
            .iter()
            .map(|view| (&*view.name, &view.defaults))
            .collect::<Vec<_>>(),
        [("idle", &both)]
    );
    let cleared = OptionSet::MAX_ATTEMPTS.with(OptionSet::SLOTS, true);
    assert_eq!(
        bed.one(set(queue, "idle", none.clone(), cleared)),
        Reply::DefaultsSet(Box::default())
    );
    assert!(bed.core.queues(TenantId(1)).is_empty());
}

#[test]
fn invalid_defaults_are_rejected() {
    let mut bed = Harness::new();
    let (queue, none) = (LimitLevel::Queue, JobDefaults::default);
    let faults = [
        (
            JobDefaults {
                max_attempts: Some(0),
                ..none()
            },
            "max_attempts",
        ),
        (
            JobDefaults {
                slots: Some(257),
                ..none()
            },
            "slots",
        ),
        (
            JobDefaults {
                attempt_timeout: Some(0),
                ..none()
            },
            "attempt_timeout",
        ),
        (
            JobDefaults {
                unique_until: Some(Until::For(0)),
                ..none()
            },
            "unique_hold_for",
        ),
    ];
    for (defaults, expected) in faults {
        let reply = bed.one(set(queue, "q", defaults, OptionSet::NONE));
        let Reply::Refused(Refusal::OutOfRange { field, .. }) = reply else {
            panic!("{expected}: {reply:?}")
        };
        assert_eq!(&*field, expected);
    }
    let slots = JobDefaults {
        slots: Some(2),
        ..none()
    };
    let tenant = bed.one(set(LimitLevel::Tenant, "q", slots.clone(), OptionSet::NONE));
    assert!(matches!(tenant, Reply::Refused(Refusal::OutOfRange { .. })));
    for number in 0..=ranges::DEFAULTS_MAX {
        let command = set(queue, &number.to_string(), slots.clone(), OptionSet::NONE);
        bed.core.apply(
            number as u64 + 100,
            CommandBatch {
                stamped_at: bed.now,
                commands: vec![command],
                memory: None,
            },
        );
    }
    assert_eq!(bed.core.queues(TenantId(1)).len(), ranges::DEFAULTS_MAX);
    let old = Harness::at_level(1).one(set(queue, "q", slots, OptionSet::NONE));
    assert!(matches!(old, Reply::Refused(_)));
}
