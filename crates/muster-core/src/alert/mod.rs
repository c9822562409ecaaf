//! Alert rules and their replicated state.
//!
//! The leader evaluates the rules and proposes each change between firing and resolved. A proposal names the revision of the rule that it
//! was computed from, so a duplicate or a proposal of a deposed leader changes nothing, and each alert fires and resolves once.

mod row;
#[cfg(test)]
mod tests;

use std::mem::discriminant;

use serde::{Deserialize, Serialize};

pub use row::{AlertCondition, AlertDestination, AlertGrouping, AlertRow, AlertRule, FiringAlert};

use crate::apply::out_of_range;
use crate::core::{Core, SYSTEM_TENANT};
use crate::event::{EVENT_NAME_KEY, EventCommand, NewEvent};
use crate::jobs::job::{JobSpec, Origin};
use crate::level::Feature;
use crate::protocol::command::Command;
use crate::protocol::hash::{Effect, digest, text};
use crate::protocol::ids::{LogIndex, Millis, Name, TenantId};
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::{
    self, ALERT_DESTINATIONS_MAX, ALERT_MIN_DURATION_MAX, ALERT_RULES_MAX, ALERT_WINDOW, ALERTS_FIRING_MAX, SPAN_MAX,
};

/// The names of the events that an alert publishes when it fires and when it resolves.
pub const ALERT_EVENTS: [&str; 2] = ["muster.alert.firing", "muster.alert.resolved"];

/// A change to one alert rule of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertCommand {
    /// The name of the tenant that owns the alert rule.
    pub tenant: Name,
    /// The name of the rule.
    pub rule: Name,
    /// The change to apply to the alert rule.
    pub action: AlertAction,
}

/// A change to an alert rule or its state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertAction {
    /// Creates or replaces the rule. Its firing alerts remain until the next evaluation resolves them.
    Set(AlertRule),
    /// Deletes the rule and its alerts, without notifications.
    Delete,
    /// Prevents the rule from firing new alerts for a time; a duration of 0 ends the silence. Firing alerts still
    /// resolve.
    Silence {
        /// How long the rule fires no new alerts, or 0 to end the silence.
        duration: Millis,
        /// The operator's reason for silencing the rule.
        note: Name,
    },
    /// Fires and resolves alerts after the leader has evaluated the rule. It does nothing unless the rule is still at
    /// `revision`.
    Transition {
        /// The revision of the rule's state that the leader evaluated.
        revision: LogIndex,
        /// The alerts that start to fire or that resolve.
        changes: Vec<AlertChange>,
    },
    /// Enqueues test notifications without changing the rule's state.
    Test(Vec<JobSpec>),
}

/// An alert that starts to fire or resolves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertChange {
    /// The job kind, queue or schedule that the alert is about, as in [`FiringAlert`].
    pub subject: Name,
    /// The description of the problem, or `None` if the alert resolves.
    pub summary: Option<Name>,
    /// The event that announces the alert's change in the tenant. It is dropped if the tenant's quota or memory limit
    /// rejects it.
    pub event: NewEvent,
    /// The jobs that deliver the alert's notifications. Quotas do not apply to them, because a full queue is a reason
    /// for an alert.
    pub notifications: Vec<JobSpec>,
}

impl From<AlertCommand> for Command {
    fn from(command: AlertCommand) -> Self {
        Self::Alert(Box::new(command))
    }
}

impl AlertCommand {
    /// Returns the first field of the command's rule that needs [`Feature::ExtendedAlertRules`].
    pub(crate) fn extended_field(&self) -> Option<&'static str> {
        let AlertAction::Set(rule) = &self.action else {
            return None;
        };
        match rule.condition {
            AlertCondition::ExpiredJobs(_) => Some("rule.expired_jobs"),
            AlertCondition::BlockedKeys(_) => Some("rule.blocked_keys"),
            _ => (rule.min_duration != 0).then_some("rule.min_duration"),
        }
    }

    /// Returns whether the command sets a rule that monitors several tenants.
    pub fn has_tenant_pattern(&self) -> bool {
        matches!(&self.action, AlertAction::Set(rule) if !rule.tenants.is_empty())
    }

    /// Returns the specifications of the jobs and events in the command.
    pub(crate) fn specs(&self) -> Vec<&JobSpec> {
        match &self.action {
            AlertAction::Test(jobs) => jobs.iter().collect(),
            AlertAction::Transition { changes, .. } => changes
                .iter()
                .flat_map(|change| change.notifications.iter().chain([&change.event.call]))
                .collect(),
            _ => Vec::new(),
        }
    }
}

impl JobSpec {
    /// Returns whether an alert created this job, directly or through an event rule. Alert rules ignore such jobs, so
    /// that one notification cannot cause another. The system tenant is excluded, because its rules monitor the webhook
    /// deliveries of other tenants.
    pub(crate) fn is_notification(&self) -> bool {
        let is_from_alert = match self.origin {
            Origin::Alert => true,
            Origin::Event => self
                .metadata_value(EVENT_NAME_KEY)
                .is_some_and(|event| ALERT_EVENTS.contains(&event)),
            _ => false,
        };
        is_from_alert && &*self.tenant != SYSTEM_TENANT
    }
}

impl AlertRule {
    /// Returns whether the rule's filters select the jobs of this queue and kind.
    pub fn selects(&self, queue: &Name, kind: &Name) -> bool {
        (self.queue.is_empty() || self.queue == *queue) && (self.kind.is_empty() || self.kind == *kind)
    }

    fn check(&self) -> Result<(), Refusal> {
        if !ALERT_WINDOW.contains(&self.window) {
            return Err(out_of_range(
                "rule.window",
                format!("{} ms", self.window),
                "1 minute to 6 hours",
            ));
        }
        if self.min_duration > ALERT_MIN_DURATION_MAX {
            let value = format!("{} ms", self.min_duration);
            return Err(out_of_range("rule.min_duration", value, "at most 24 hours"));
        }
        if self.notify.len() > ALERT_DESTINATIONS_MAX {
            let allowed = format!("at most {ALERT_DESTINATIONS_MAX} destinations");
            return Err(out_of_range(
                "rule.notify",
                format!("a list of {}", self.notify.len()),
                &allowed,
            ));
        }
        if let AlertCondition::FailureRate { percent, .. } = self.condition {
            ranges::check("rule.failure_rate.percent", percent, &(0..=99))?;
        }
        Ok(())
    }
}

impl AlertRow {
    /// Returns whether an alert about `subject` is firing and still belongs to the current rule. An alert does not if
    /// the rule's type of condition, filters or grouping have changed since it fired.
    pub fn is_firing(&self, subject: &Name) -> bool {
        let rule = &self.rule;
        let monitors_same_problem = |earlier: &AlertRule| {
            discriminant(&earlier.condition) == discriminant(&rule.condition)
                && earlier.grouping == rule.grouping
                && earlier.queue == rule.queue
                && earlier.kind == rule.kind
                && earlier.schedule == rule.schedule
                && earlier.tenants == rule.tenants
        };
        self.firing
            .iter()
            .any(|alert| alert.subject == *subject && alert.fired_under.as_deref().is_none_or(monitors_same_problem))
    }
}

impl Core {
    /// Returns a tenant's alert rules, ordered by name.
    pub fn alert_rules(&self, tenant: TenantId) -> impl Iterator<Item = &AlertRow> {
        self.alerts
            .between((tenant, Name::default()), (TenantId(tenant.0 + 1), Name::default()))
    }

    /// Returns the alert rules of all tenants, starting after the given tenant and rule.
    pub fn alert_rules_after(&self, after: Option<(TenantId, Name)>) -> impl Iterator<Item = &AlertRow> {
        self.alerts.after(after)
    }

    /// Returns whether a failure rate rule of the tenant selects these jobs by the name of their queue or kind.
    pub(crate) fn monitors_failure_rate(&self, tenant: TenantId, queue: &Name, kind: &Name) -> bool {
        self.alert_rules(tenant).any(|AlertRow { rule, .. }| {
            let has_filter = !rule.queue.is_empty() || !rule.kind.is_empty();
            matches!(rule.condition, AlertCondition::FailureRate { .. }) && has_filter && rule.selects(queue, kind)
        })
    }

    pub(crate) fn alert_command(&mut self, command: AlertCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::Alerts)?;
        if command.extended_field().is_some() {
            self.needs(Feature::ExtendedAlertRules)?;
        }
        if command.has_tenant_pattern() {
            self.needs(Feature::TenantPatterns)?;
        }
        let key = (self.owner(&command.tenant)?, command.rule.clone());
        let row = match (command.action, self.alerts.get(&key).cloned()) {
            (AlertAction::Set(rule), current) => self.with_rule(
                key.0,
                current,
                AlertRule {
                    name: command.rule,
                    ..rule
                },
            )?,
            (_, None) => {
                return Err(Refusal::NotFound {
                    what: "the alert rule".into(),
                    name: command.rule,
                });
            }
            (AlertAction::Delete, Some(_)) => {
                self.alerts.remove(&key);
                self.effects.note(Effect::AlertSet, key.0.0, text(&key.1));
                return Ok(Reply::Done);
            }
            (AlertAction::Test(jobs), Some(_)) => {
                if let Some((_, refusal)) = self.first_refusal(&jobs, None) {
                    return Err(refusal);
                }
                self.notify(jobs);
                return Ok(Reply::Done);
            }
            (AlertAction::Silence { duration, .. }, Some(_)) if duration > SPAN_MAX => {
                return Err(out_of_range("duration", format!("{duration} ms"), "at most 31 days"));
            }
            (AlertAction::Silence { duration, note }, Some(row)) => AlertRow {
                silenced_until: if duration == 0 { 0 } else { self.meta.now + duration },
                silence_note: note,
                ..row
            },
            (AlertAction::Transition { revision, .. }, Some(row)) if revision != row.revision => {
                return Ok(Reply::Done);
            }
            (AlertAction::Transition { changes, .. }, Some(mut row)) => {
                for change in changes {
                    self.change_alert(&mut row, change);
                }
                row
            }
        };
        self.effects.note(Effect::AlertSet, key.0.0, digest(&row));
        let revision = (row.revision + 1).max(self.entry.index);
        self.alerts.insert(AlertRow { revision, ..row });
        Ok(Reply::Done)
    }

    fn with_rule(&self, tenant: TenantId, current: Option<AlertRow>, rule: AlertRule) -> Result<AlertRow, Refusal> {
        rule.check()?;
        if let Some(mut row) = current {
            if rule != row.rule && self.has(Feature::AlertsRememberRule) {
                for alert in &mut row.firing {
                    alert.fired_under.get_or_insert_with(|| Box::new(row.rule.clone()));
                }
            }
            return Ok(AlertRow { rule, ..row });
        }
        if self.alert_rules(tenant).count() >= ALERT_RULES_MAX {
            let allowed = format!("at most {ALERT_RULES_MAX} alert rules per tenant");
            return Err(out_of_range("rule.name", &rule.name, &allowed));
        }
        Ok(AlertRow {
            tenant,
            rule,
            revision: 0,
            firing: Vec::new(),
            silenced_until: 0,
            silence_note: Name::default(),
        })
    }

    fn change_alert(&mut self, row: &mut AlertRow, change: AlertChange) {
        let AlertChange {
            subject,
            summary,
            mut event,
            notifications,
        } = change;
        let since = self.meta.now;
        let may_fire = row.silenced_until <= since && row.firing.len() < ALERTS_FIRING_MAX;
        match (
            row.firing.binary_search_by(|alert| alert.subject.cmp(&subject)),
            summary,
        ) {
            (Err(at), Some(summary)) if may_fire => row.firing.insert(
                at,
                FiringAlert {
                    subject,
                    since,
                    summary,
                    fired_under: None,
                },
            ),
            (Ok(at), None) => drop(row.firing.remove(at)),
            _ => return,
        }
        // The revision already prevents duplicates.
        event.call.history_searched = self.entry.index;
        let _rejected = self.event_command(EventCommand::Publish(event));
        self.notify(notifications);
    }

    fn notify(&mut self, jobs: Vec<JobSpec>) {
        for job in jobs {
            if !self.is_id_taken(job.id) && job.options.check().is_ok() {
                self.accept_promised(job);
            }
        }
    }
}
