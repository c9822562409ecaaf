//! Validates alert rules, and converts them to protobuf.

use muster_core::ranges::{ALERT_DESTINATIONS_MAX, ALERT_MIN_DURATION_MAX, ALERT_WINDOW, SPAN_MAX};
use muster_core::{AlertCondition, AlertDestination, AlertGrouping, AlertRule, Millis, Name};
use muster_proto::v1;
use muster_proto::v1::alert_rule::Condition;

use super::notify::ALERTS_QUEUE;
use crate::errors::{Reason, Violation};
use crate::{convert, validate};

const WINDOW_DEFAULT: Millis = 5 * 60_000;
const MIN_ATTEMPTS_DEFAULT: u32 = 5;

fn name_or_all(field: &str, value: &str) -> Result<Name, Violation> {
    if value.is_empty() {
        Ok(Name::default())
    } else {
        validate::name(field, value)
    }
}

fn positive(field: &str, value: u64) -> Result<u64, Violation> {
    if value == 0 {
        return Err(Violation::new(Reason::OutOfRange, field, "0", "at least 1"));
    }
    Ok(value)
}

/// Validates an alert rule. `webhooks` are the names of the webhooks that its tenant may use. Field names in errors are
/// relative to the rule.
pub(super) fn validated(rule: v1::AlertRule, webhooks: &[Name]) -> Result<AlertRule, Violation> {
    let span = |field, value| validate::span(field, Some(&value), 0, SPAN_MAX, 0);
    let mut schedule = Name::default();
    let condition = match rule.condition {
        Some(Condition::FailureRate(rate)) => AlertCondition::FailureRate {
            percent: rate.percent,
            min_attempts: validate::number(
                "failure_rate.min_attempts",
                rate.min_attempts,
                1,
                1_000_000,
                MIN_ATTEMPTS_DEFAULT,
            )?,
        },
        Some(Condition::DeadJobs(jobs)) => AlertCondition::DeadJobs(positive("dead_jobs", jobs)?),
        Some(Condition::ExpiredJobs(jobs)) => AlertCondition::ExpiredJobs(positive("expired_jobs", jobs)?),
        Some(Condition::BlockedKeys(keys)) => AlertCondition::BlockedKeys(positive("blocked_keys", keys)?),
        Some(Condition::Latency(wait)) => AlertCondition::Latency(span("latency", wait)?),
        Some(Condition::Backlog(jobs)) => AlertCondition::Backlog(jobs),
        Some(Condition::NoWorkers(wait)) => AlertCondition::NoWorkers(span("no_workers", wait)?),
        Some(Condition::Schedule(selected)) => {
            schedule = name_or_all("schedule.name", &selected.name)?;
            AlertCondition::Schedule
        }
        None => {
            return Err(validate::required(
                "condition",
                "failure_rate, dead_jobs, expired_jobs, blocked_keys, latency, backlog, no_workers or schedule",
            ));
        }
    };
    let grouping = match v1::AlertGrouping::try_from(rule.grouping) {
        Ok(v1::AlertGrouping::Unspecified | v1::AlertGrouping::Kind) => AlertGrouping::Kind,
        Ok(v1::AlertGrouping::Queue) => AlertGrouping::Queue,
        Ok(v1::AlertGrouping::Total) => AlertGrouping::Total,
        Err(_) => {
            return Err(Violation::new(
                Reason::EnumInvalid,
                "grouping",
                rule.grouping.to_string(),
                "1 (kind) to 3 (total)",
            ));
        }
    };
    validate::count("notify", rule.notify.len(), ALERT_DESTINATIONS_MAX)?;
    let notify = rule.notify.iter().enumerate().map(|(at, given)| {
        destination(given, webhooks).map_err(|violation| violation.within(&format!("notify[{at}]")))
    });
    Ok(AlertRule {
        name: validate::name("name", &rule.name)?,
        condition,
        window: validate::span(
            "window",
            rule.window.as_ref(),
            *ALERT_WINDOW.start(),
            *ALERT_WINDOW.end(),
            WINDOW_DEFAULT,
        )?,
        queue: name_or_all("queue", &rule.queue)?,
        kind: name_or_all("kind", &rule.kind)?,
        schedule,
        grouping,
        notify: notify.collect::<Result<_, _>>()?,
        min_duration: validate::span("min_duration", rule.min_duration.as_ref(), 0, ALERT_MIN_DURATION_MAX, 0)?,
        tenants: match &rule.tenants {
            Some(pattern) => validate::tenant_pattern("tenants", pattern)?,
            None => Name::default(),
        },
    })
}

fn destination(given: &v1::AlertDestination, webhooks: &[Name]) -> Result<AlertDestination, Violation> {
    if given.webhook.is_empty() {
        if given.kind.is_empty() {
            return Err(validate::required(
                "webhook",
                "the name of a webhook, unless kind is set",
            ));
        }
        let queue = if given.queue.is_empty() {
            ALERTS_QUEUE
        } else {
            &given.queue
        };
        return Ok(AlertDestination::Job {
            queue: validate::name("queue", queue)?,
            kind: validate::name("kind", &given.kind)?,
        });
    }
    validate::absent(
        &[("kind", !given.kind.is_empty()), ("queue", !given.queue.is_empty())],
        "no value when webhook is set",
    )?;
    let known = webhooks.iter().find(|name| ***name == given.webhook).cloned();
    known.map(AlertDestination::Webhook).ok_or_else(|| {
        let names = if webhooks.is_empty() {
            "none".to_owned()
        } else {
            webhooks.join(", ")
        };
        let allowed = format!("the name of a webhook that cluster.toml defines for this tenant (available: {names})");
        Violation::new(Reason::OutOfRange, "webhook", validate::shown(&given.webhook), allowed)
    })
}

pub(super) fn rule_to_proto(rule: &AlertRule) -> v1::AlertRule {
    let condition = match rule.condition {
        AlertCondition::FailureRate { percent, min_attempts } => {
            Condition::FailureRate(v1::FailureRateCondition { percent, min_attempts })
        }
        AlertCondition::DeadJobs(jobs) => Condition::DeadJobs(jobs),
        AlertCondition::ExpiredJobs(jobs) => Condition::ExpiredJobs(jobs),
        AlertCondition::BlockedKeys(keys) => Condition::BlockedKeys(keys),
        AlertCondition::Latency(wait) => Condition::Latency(convert::millis(wait)),
        AlertCondition::Backlog(jobs) => Condition::Backlog(jobs),
        AlertCondition::NoWorkers(wait) => Condition::NoWorkers(convert::millis(wait)),
        AlertCondition::Schedule => Condition::Schedule(v1::ScheduleCondition {
            name: rule.schedule.to_string(),
        }),
    };
    let grouping = match rule.grouping {
        AlertGrouping::Kind => v1::AlertGrouping::Kind,
        AlertGrouping::Queue => v1::AlertGrouping::Queue,
        AlertGrouping::Total => v1::AlertGrouping::Total,
    };
    let notify = rule.notify.iter().map(|destination| match destination {
        AlertDestination::Webhook(name) => v1::AlertDestination {
            webhook: name.to_string(),
            ..Default::default()
        },
        AlertDestination::Job { queue, kind } => v1::AlertDestination {
            webhook: String::new(),
            kind: kind.to_string(),
            queue: queue.to_string(),
        },
    });
    v1::AlertRule {
        name: rule.name.to_string(),
        condition: Some(condition),
        window: Some(convert::millis(rule.window)),
        queue: rule.queue.to_string(),
        kind: rule.kind.to_string(),
        grouping: grouping.into(),
        notify: notify.collect(),
        min_duration: (rule.min_duration != 0).then(|| convert::millis(rule.min_duration)),
        tenants: (!rule.tenants.is_empty()).then(|| rule.tenants.to_string()),
    }
}
