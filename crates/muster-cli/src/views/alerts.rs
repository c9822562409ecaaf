//! Formats alert rules and their firing alerts.

use muster_client::proto::alert_rule::Condition;
use muster_client::proto::{AlertDestination, AlertGrouping, AlertRule, AlertRuleStatus, FiringAlert};
use serde_json::{Value, json};

use crate::output::message::{instant, length, millis, optional, relative};
use crate::output::table::notes;

pub(crate) const HEADINGS: [&str; 7] = ["TENANT", "RULE", "STATE", "SINCE", "CONDITION", "NOTIFY", "DETAILS"];

/// The maximum number of firing alerts per rule.
const FIRING_MAX: usize = 50;

/// Describes the condition under which an alert rule fires, such as `failure rate above 20% in 10m`.
pub(crate) fn condition(rule: &AlertRule) -> String {
    let window = rule
        .window
        .map_or_default(|window| format!(" in {}", length(Some(window))));
    let condition = match &rule.condition {
        Some(Condition::FailureRate(rate)) => format!("failure rate above {}%{window}", rate.percent),
        Some(Condition::DeadJobs(jobs)) => format!("at least {jobs} dead job(s){window}"),
        Some(Condition::ExpiredJobs(jobs)) => format!("at least {jobs} expired job(s){window}"),
        Some(Condition::BlockedKeys(keys)) => format!("at least {keys} blocked ordering key(s)"),
        Some(Condition::Latency(wait)) => format!("oldest wait above {}", length(Some(*wait))),
        Some(Condition::Backlog(jobs)) => format!("more than {jobs} available job(s)"),
        Some(Condition::NoWorkers(wait)) => format!("no worker for {}", length(Some(*wait))),
        Some(Condition::Schedule(schedule)) => match optional(&schedule.name) {
            Some(name) => format!("schedule {name} misses or fails a run"),
            None => "any schedule misses or fails a run".to_owned(),
        },
        None => "unknown condition".to_owned(),
    };
    let queue = optional(&rule.queue).map(|queue| format!("queue {queue}"));
    let kind = optional(&rule.kind).map(|kind| format!("kind {kind}"));
    let lasting = rule
        .min_duration
        .map(|duration| format!("lasting {}", length(Some(duration))));
    let tenants = rule.tenants.as_ref().map(|pattern| format!("tenants {pattern}"));
    [Some(condition), lasting, tenants, queue, kind]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns the table rows of an alert rule: one per firing alert, or a single row if no alert is firing.
pub(crate) fn rows(status: &AlertRuleStatus) -> Vec<Vec<String>> {
    let rule = status.rule.clone().unwrap_or_default();
    let destination = |to: &AlertDestination| match optional(&to.webhook) {
        Some(webhook) => format!("webhook {webhook}"),
        None => format!("job {}", to.kind),
    };
    let notify = rule.notify.iter().map(destination).collect::<Vec<_>>().join(", ");
    let silence = status
        .silenced_until
        .map(|until| format!("silence ends {}", relative(Some(until))));
    let row = |state: &str, alert: &FiringAlert| {
        vec![
            status.tenant.clone(),
            rule.name.clone(),
            state.to_owned(),
            relative(alert.since),
            condition(&rule),
            optional(&notify).unwrap_or("-").to_owned(),
            notes([
                alert.summary.clone(),
                silence.clone().unwrap_or_default(),
                status.silence_note.clone(),
            ]),
        ]
    };
    if status.firing.is_empty() {
        return vec![row(
            if silence.is_some() { "silenced" } else { "ok" },
            &FiringAlert::default(),
        )];
    }
    status.firing.iter().map(|alert| row("firing", alert)).collect()
}

/// Returns a note if a rule has reached its limit of firing alerts, so that further problems may be missing.
pub(crate) fn omission(status: &AlertRuleStatus) -> Option<String> {
    let rule = status.rule.as_ref().filter(|_| status.firing.len() >= FIRING_MAX)?;
    Some(format!(
        "rule {} of tenant {} has reached the limit of {FIRING_MAX} firing alerts; further problems are neither shown nor notified",
        rule.name, status.tenant
    ))
}

pub(crate) fn rule_json(rule: &AlertRule) -> Value {
    let condition = rule.condition.as_ref().map(|condition| match condition {
        Condition::FailureRate(rate) => {
            json!({ "failure_rate": { "percent": rate.percent, "min_attempts": rate.min_attempts } })
        }
        Condition::DeadJobs(jobs) => json!({ "dead_jobs": jobs }),
        Condition::ExpiredJobs(jobs) => json!({ "expired_jobs": jobs }),
        Condition::BlockedKeys(keys) => json!({ "blocked_keys": keys }),
        Condition::Latency(wait) => json!({ "latency_ms": millis(Some(*wait)) }),
        Condition::Backlog(jobs) => json!({ "backlog": jobs }),
        Condition::NoWorkers(wait) => json!({ "no_workers_ms": millis(Some(*wait)) }),
        Condition::Schedule(schedule) => json!({ "schedule": { "name": optional(&schedule.name) } }),
    });
    let grouping = match rule.grouping() {
        AlertGrouping::Unspecified | AlertGrouping::Kind => "kind",
        AlertGrouping::Queue => "queue",
        AlertGrouping::Total => "total",
    };
    let destination = |to: &AlertDestination| json!({ "webhook": optional(&to.webhook), "kind": optional(&to.kind), "queue": optional(&to.queue) });
    let mut value = json!({
        "name": rule.name,
        "condition": condition,
        "window_ms": millis(rule.window),
        "min_duration_ms": millis(rule.min_duration),
        "queue": optional(&rule.queue),
        "kind": optional(&rule.kind),
        "grouping": grouping,
        "notify": rule.notify.iter().map(destination).collect::<Value>(),
    });
    if let Some(pattern) = &rule.tenants {
        value["tenants"] = json!(pattern);
    }
    value
}

pub(crate) fn json(status: &AlertRuleStatus) -> Value {
    let alert = |alert: &FiringAlert| json!({ "subject": alert.subject, "since": instant(alert.since), "summary": alert.summary });
    json!({
        "tenant": status.tenant,
        "rule": status.rule.as_ref().map(rule_json),
        "firing": status.firing.iter().map(alert).collect::<Value>(),
        "silenced_until": instant(status.silenced_until),
        "silence_note": status.silence_note,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_at_the_limit_of_firing_alerts_has_a_note() {
        let note = |count| {
            omission(&AlertRuleStatus {
                rule: Some(AlertRule::default()),
                firing: vec![FiringAlert::default(); count],
                ..AlertRuleStatus::default()
            })
        };
        assert_eq!(note(49), None);
        assert!(note(50).unwrap().contains("limit of 50 firing alerts"));
    }
}
