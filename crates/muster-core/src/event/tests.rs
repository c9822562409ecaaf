//! Tests that an event creates and releases the correct jobs exactly once.

use crate::ranges::{RULES_PER_EVENT_MAX, WAITERS_MAX};
use crate::testing::*;
use crate::*;

fn set(name: &str, filter: &[(&str, &str)], job: JobSpec) -> Command {
    let filter = filter
        .iter()
        .map(|(key, value)| ((*key).into(), (*value).into()))
        .collect();
    EventCommand::SetRule(EventRule {
        name: name.into(),
        event: "paid".into(),
        filter,
        job,
    })
    .into()
}

/// Returns an event named `paid` that is retained for one second.
fn paid(bed: &Harness, id: &str, key: &str) -> NewEvent {
    let mut call = job(u128::from(bed.index + 1) << 64);
    (call.kind, call.payload.data) = ("paid".into(), "42".into());
    call.metadata = vec![
        ("muster-rule".into(), "forged".into()),
        ("region".into(), "eu-1".into()),
    ];
    NewEvent::new(id.into(), key.into(), 1_000, call)
}

fn publish(bed: &mut Harness, id: &str, key: &str) -> Reply {
    bed.one(EventCommand::Publish(paid(bed, id, key)).into())
}

fn waiting(id: u128, change: impl FnOnce(&mut EventWait)) -> JobSpec {
    let mut wait = EventWait {
        name: "paid".into(),
        key: "order-7".into(),
        ..EventWait::default()
    };
    change(&mut wait);
    let mut spec = job(id);
    spec.extras.get_or_insert_default().wait = Some(wait.into());
    spec
}

/// Returns the id of the event that a job received.
fn received_event(bed: &Harness, job: u128) -> Option<Name> {
    Some(bed.row(job).spec.wait()?.event.as_ref()?.id.clone())
}

#[test]
fn matching_rules_create_jobs_exactly_once() {
    let mut bed = Harness::new();
    bed.all(vec![
        set("all", &[], job(0)),
        set("eu", &[("region", "eu-*")], job(0)),
        set("exact", &[("region", "eu")], job(0)),
        set("vip", &[("region", "*"), ("vip", "*")], job(0)),
    ]);
    publish(&mut bed, "a", "");
    let made = bed.made();
    let rules: Vec<_> = made
        .iter()
        .map(|job| job.metadata_value("muster-rule").unwrap())
        .collect();
    assert_eq!(rules, ["all", "eu"]);
    assert_eq!((made[0].origin, &made[0].payload.data[..]), (Origin::Event, &b"42"[..]));
    assert_eq!(
        (
            made[0].metadata_value("region"),
            made[0].metadata_value("muster-event-id")
        ),
        (Some("eu-1"), Some("a"))
    );

    assert_eq!(publish(&mut bed, "a", ""), Reply::Published(None));
    let mut other = paid(&bed, "a", "");
    other.call.payload.data = "43".into();
    assert_eq!(
        bed.one(EventCommand::Publish(other).into()),
        Reply::Refused(Refusal::EventConflict("a".into()))
    );
    assert_eq!(bed.core.live().total(), 2);

    bed.one(
        EventCommand::DeleteRule {
            tenant: "default".into(),
            name: "all".into(),
        }
        .into(),
    );
    publish(&mut bed, "b", "");
    let matched: Vec<_> = bed
        .core
        .event_rules(TenantId(1), "".into())
        .map(|row| row.matched)
        .collect();
    assert_eq!((matched, bed.made().len()), (vec![2, 0, 0], 1));
}

#[test]
fn rejected_event_has_no_effect_and_can_be_retried() {
    let mut bed = Harness::at_level(FOURTH_RELEASE);
    bed.all(vec![set("one", &[], job(0)), set("two", &[], job(0))]);
    bed.enqueue(waiting(1, |_| {}));

    bed.jobs_max(1);
    assert!(matches!(
        publish(&mut bed, "a", "order-7"),
        Reply::Refused(Refusal::QuotaExceeded { .. })
    ));
    assert_eq!(bed.events, []);
    // From this level, the quota admits an awaited event.
    bed.one(Command::SetLevel { level: LEVEL_MAX });
    publish(&mut bed, "a", "order-7");
    assert_eq!(bed.core.live().available, 3);
}

#[test]
fn event_id_evicted_from_memory_requires_history_search() {
    let mut bed = Harness::new();
    let mut event = paid(&bed, "a", "");
    event.call.history_searched = 0;
    let command = Command::from(EventCommand::Publish(event));
    bed.one(command.clone());
    assert!(matches!(bed.events[0], Event::CallMerged(_)), "it goes to the history");
    bed.now += KEPT_KEYS - 1;
    bed.one(Command::Tick);
    assert!(matches!(
        bed.one(command),
        Reply::Refused(Refusal::SearchHistoryAgain { .. })
    ));
}

#[test]
fn rule_jobs_get_defaults_and_can_be_debounced() {
    let mut bed = Harness::new();
    let defaults = SetDefaults {
        tenant: "default".into(),
        level: LimitLevel::Kind,
        name: "mail".into(),
        clear: OptionSet::NONE,
        set: JobDefaults {
            max_attempts: Some(2),
            ..JobDefaults::default()
        },
    };
    bed.all(vec![
        set("index", &[], unique(0, "all", Until::Finished, OnConflict::Debounce)),
        Command::SetDefaults(defaults.into()),
    ]);
    publish(&mut bed, "a", "");
    let id = bed.made()[0].id;
    publish(&mut bed, "b", "");
    let spec = bed.row(id.0).spec;
    assert_eq!(
        (
            bed.core.live().total(),
            spec.options.max_attempts,
            spec.metadata_value("muster-event-id")
        ),
        (1, 2, Some("b"))
    );
}

#[test]
fn job_waits_for_matching_name_and_key() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let mut spec = waiting(1, |_| {});
    spec.options.expires_in = 10;
    bed.enqueue(spec);
    assert_eq!(
        bed.core.next_due(),
        None,
        "the time in which it must start has not begun"
    );
    publish(&mut bed, "a", "order-8");
    let reasons = bed.core.explain(TenantId(1), JobId(1)).unwrap().reasons;
    assert!(
        matches!(reasons[..], [WaitReason::Event { until: 0, .. }]),
        "{reasons:?}"
    );
    bed.now += 500;
    publish(&mut bed, "b", "order-7");
    assert_eq!(bed.started(), [1]);
    publish(&mut bed, "c", "order-7");
    assert_eq!(received_event(&bed, 1).as_deref(), Some("b"));
}

#[test]
fn retained_event_is_delivered_to_later_job() {
    let mut bed = Harness::new();
    publish(&mut bed, "a", "order-7");
    publish(&mut bed, "b", "order-7");
    bed.now += 999;
    bed.enqueue(waiting(1, |_| {}));
    bed.enqueue(waiting(2, |wait| wait.only_new = true));
    bed.now += 1;
    bed.enqueue(waiting(3, |_| {}));
    assert_eq!(
        [1, 2, 3].map(|job| received_event(&bed, job)),
        [Some("b".into()), None, None]
    );
    assert_eq!(bed.state(1), Some(JobState::Available));
    bed.tick();
    assert_eq!(bed.core.waits.memory().total(), 0);
}

#[test]
fn job_expires_or_runs_when_wait_times_out() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.enqueue(waiting(1, |wait| wait.timeout = 500));
    bed.enqueue(waiting(2, |wait| (wait.timeout, wait.run_on_timeout) = (500, true)));
    assert_eq!(bed.tick(), 500);
    let ended = bed.ended(1);
    assert_eq!(
        (ended.state, &*ended.error.unwrap().class, bed.started()),
        (JobState::Expired, "event", vec![2])
    );
    publish(&mut bed, "late", "order-7");
    assert_eq!(received_event(&bed, 2), None);
}

#[test]
fn parent_delay_and_event_can_complete_in_any_order() {
    let id = JobId(1 << 100);
    let (parent, child) = (id.member(0).0, id.member(1).0);
    for comes_at in 0..3 {
        let mut jobs = vec![job(parent), waiting(child, |wait| wait.timeout = 50)];
        jobs[1].start = Start::After(100);
        for (position, spec) in (0..).zip(&mut jobs) {
            let parents = vec![Parent::default(); position as usize];
            spec.extras.get_or_insert_default().member = Some(
                WorkflowJob {
                    workflow: id,
                    position,
                    name: "job".into(),
                    parents,
                }
                .into(),
            );
        }
        let mut bed = Harness::new();
        bed.open(1, 9);
        bed.one(
            WorkflowCommand::Run {
                tenant: "default".into(),
                id,
                name: "".into(),
                jobs,
            }
            .into(),
        );
        let mut steps: Vec<&dyn Fn(&mut Harness)> = Vec::new();
        let ends = |bed: &mut Harness| assert_ne!(bed.end(parent, succeeded()), ReportReply::LeaseLost);
        steps.push(&ends);
        steps.push(&|bed| assert_eq!(bed.tick(), 100));
        steps.insert(comes_at, &|bed| drop(publish(bed, "a", "order-7")));
        for step in steps {
            assert_ne!(bed.state(child), Some(JobState::Running));
            step(&mut bed);
        }
        assert_eq!(
            (bed.started(), received_event(&bed, child)),
            (vec![child], Some("a".into()))
        );
    }
}

#[test]
fn event_fan_out_is_limited() {
    let mut bed = Harness::new();
    let is_refused = |reply: &Reply| matches!(reply, Reply::Refused(Refusal::OutOfRange { .. }));
    let rules = (0..=RULES_PER_EVENT_MAX).map(|number| set(&number.to_string(), &[], job(0)));
    assert_eq!(
        bed.all(rules.collect()).iter().position(is_refused),
        Some(RULES_PER_EVENT_MAX)
    );
    let mut large = paid(&bed, "a", "");
    large.call.payload.data = vec![0; 1 << 20].into();
    assert!(is_refused(&bed.one(EventCommand::Publish(large).into())));
    let jobs: Vec<_> = (0..=WAITERS_MAX as u128).map(|id| waiting(id, |_| {})).collect();
    assert_eq!(bed.core.first_refusal(&jobs, None).unwrap().0, WAITERS_MAX);
}

#[test]
fn events_and_rules_are_isolated_and_purged_per_tenant() {
    let mut bed = Harness::new();
    bed.set_tenant("shop", TenantSettings::default());
    bed.one(set(
        "all",
        &[],
        JobSpec {
            tenant: "shop".into(),
            ..job(0)
        },
    ));
    bed.enqueue(waiting(1, |_| {}));
    publish(&mut bed, "a", "");
    let of_shop = |bed: &mut Harness, id| {
        let mut event = paid(bed, id, "order-7");
        event.call.tenant = "shop".into();
        bed.one(EventCommand::Publish(event).into())
    };
    of_shop(&mut bed, "a");
    assert_eq!(
        (bed.core.live().total(), bed.made().len(), received_event(&bed, 1)),
        (2, 1, None)
    );
    bed.suspend("shop");
    assert!(matches!(
        of_shop(&mut bed, "b"),
        Reply::Refused(Refusal::TenantSuspended { .. })
    ));
    bed.purge("shop");
    assert_eq!(bed.core.memory_of(TenantId(3)), 0);
}

#[test]
fn rule_job_that_conflicts_on_unique_key_needs_no_quota() {
    for on_conflict in &OnConflict::ALL[1..] {
        let mut bed = Harness::new();
        bed.one(set("once", &[], unique(0, "k", Until::Finished, *on_conflict)));
        bed.jobs_max(1);
        for id in ["a", "b"] {
            let reply = publish(&mut bed, id, "");
            assert!(matches!(reply, Reply::Published(Some(_))), "{on_conflict:?}: {reply:?}");
        }
        assert_eq!(bed.core.live().total(), 1);
    }
}

#[test]
fn event_id_cannot_be_reused_with_another_key() {
    let replies = before_and_after(|bed| {
        publish(bed, "e", "order-7");
        assert_eq!(publish(bed, "e", "order-7"), Reply::Published(None));
        publish(bed, "e", "order-8")
    });
    let conflict = Reply::Refused(Refusal::EventConflict("e".into()));
    assert_eq!(replies, (Reply::Published(None), conflict));
}

#[test]
fn event_published_before_upgrade_is_still_deduplicated() {
    let mut bed = Harness::at_level(SECOND_RELEASE);
    publish(&mut bed, "e", "order-7");
    bed.one(Command::SetLevel { level: LEVEL_MAX });
    assert_eq!(publish(&mut bed, "e", "order-7"), Reply::Published(None));
}

#[test]
fn rule_can_debounce_by_event_key() {
    let jobs = before_and_after(|bed| {
        bed.one(set(
            "r",
            &[],
            unique(0, "index:{key}", Until::Finished, OnConflict::Debounce),
        ));
        let long = |end| format!("{}{end}", "x".repeat(255));
        for (id, key) in ["a", "b", "a", &long(1), &long(2), &long(1)].iter().enumerate() {
            assert!(matches!(publish(bed, &id.to_string(), key), Reply::Published(Some(_))));
        }
        bed.core.live().total()
    });
    assert_eq!(jobs, (1, 4));
}
