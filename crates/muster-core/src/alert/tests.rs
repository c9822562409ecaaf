use crate::testing::*;
use crate::*;

fn with_rule() -> Harness {
    let mut bed = Harness::new();
    let rule = alert_rule(AlertCondition::Backlog(0));
    assert_eq!(bed.alert(AlertAction::Set(rule)), Reply::Done);
    bed
}

fn row(bed: &Harness) -> AlertRow {
    bed.core.alert_rules(TenantId(1)).next().unwrap().clone()
}

/// Builds an action that fires or resolves an alert at the rule's current revision, with the job `id` as its
/// notification.
fn transition(bed: &Harness, firing: bool, id: u128) -> AlertAction {
    let change = AlertChange {
        subject: "mail".into(),
        summary: firing.then(|| "too many".into()),
        event: NewEvent::new(id.to_string().into(), "".into(), 0, job(1_000 + id)),
        notifications: vec![job(id)],
    };
    AlertAction::Transition {
        revision: row(bed).revision,
        changes: vec![change],
    }
}

/// Applies the action and returns the number of events and notifications that it causes.
fn effects(bed: &mut Harness, action: AlertAction) -> (usize, usize) {
    assert_eq!(bed.alert(action), Reply::Done);
    let events = bed.events.iter().filter(|event| matches!(event, Event::Published(_)));
    (events.count(), bed.made().len())
}

#[test]
fn alert_fires_and_resolves_once_despite_duplicate_proposals() {
    let mut bed = with_rule();
    let (fire, of_other_leader) = (transition(&bed, true, 1), transition(&bed, true, 2));
    assert_eq!(effects(&mut bed, fire.clone()), (1, 1));
    assert_eq!(effects(&mut bed, fire), (0, 0));
    let resolve = transition(&bed, false, 3);
    assert_eq!(effects(&mut bed, resolve.clone()), (1, 1));
    assert_eq!(effects(&mut bed, resolve), (0, 0));
    assert_eq!(effects(&mut bed, of_other_leader), (0, 0), "it arrives late");
    assert!(row(&bed).firing.is_empty());
}

#[test]
fn silence_suppresses_new_alerts_until_it_ends() {
    let mut bed = with_rule();
    bed.alert(AlertAction::Silence {
        duration: 1_000,
        note: "".into(),
    });
    let fire = transition(&bed, true, 1);
    assert_eq!(effects(&mut bed, fire), (0, 0));
    bed.now += 1_000;
    let fire = transition(&bed, true, 2);
    assert_eq!(effects(&mut bed, fire), (1, 1));
}

#[test]
fn full_quota_does_not_block_notification() {
    let mut bed = with_rule();
    bed.jobs_max(1);
    bed.enqueue(job(9));
    let fire = transition(&bed, true, 1);
    assert_eq!(effects(&mut bed, fire).1, 1);
}

#[test]
fn firing_alert_remembers_its_first_destinations() {
    let webhook = |name: &str| vec![AlertDestination::Webhook(name.into())];
    let set = |name| {
        AlertAction::Set(AlertRule {
            notify: webhook(name),
            ..alert_rule(AlertCondition::Backlog(0))
        })
    };
    for (level, expected) in [(THIRD_RELEASE, None), (LEVEL_MAX, Some(webhook("first")))] {
        let mut bed = Harness::at_level(level);
        bed.alert(set("first"));
        let fire = transition(&bed, true, 1);
        bed.alert(fire);
        bed.alert(set("second"));
        bed.alert(set("third"));
        let fired_under = row(&bed).firing.remove(0).fired_under;
        assert_eq!(fired_under.map(|rule| rule.notify), expected);
    }
}

#[test]
fn extended_rules_wait_for_the_upgrade() {
    let delayed = AlertRule {
        min_duration: 1_000,
        ..alert_rule(AlertCondition::Backlog(0))
    };
    for (rule, field) in [
        (alert_rule(AlertCondition::ExpiredJobs(1)), "rule.expired_jobs"),
        (alert_rule(AlertCondition::BlockedKeys(1)), "rule.blocked_keys"),
        (delayed, "rule.min_duration"),
    ] {
        let command = Command::from(AlertCommand {
            tenant: "default".into(),
            rule: "rule".into(),
            action: AlertAction::Set(rule),
        });
        assert_eq!(command.required_level().unwrap().field, Some(field));
        let rejected = Harness::at_level(THIRD_RELEASE).one(command.clone());
        assert!(matches!(rejected, Reply::Refused(_)), "{field}: {rejected:?}");
        assert_eq!(Harness::new().one(command), Reply::Done);
    }
}
