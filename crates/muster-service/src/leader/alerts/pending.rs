//! Delays an alert until its condition has held for its rule's minimum duration, and until workers have had time to
//! reconnect to a new leader.
//!
//! This state is not replicated, so a value that fluctuates around a threshold writes nothing to the log. A new leader
//! starts the time again.

use std::collections::BTreeMap;

use muster_core::{AlertCondition, AlertRow, AlertRule, Millis, Name, TenantId, Timestamp};

/// How long a new leader waits for workers to reconnect before it reports that jobs have no worker.
const RECONNECT_GRACE: Millis = 30_000;

/// The alerts whose condition holds but that are not firing yet.
#[derive(Default)]
pub(crate) struct PendingAlerts {
    /// The Raft term in which this node observed the conditions.
    term: u64,
    /// The wall-clock time until which workers may still be reconnecting, once the grace period of this term has started.
    reconnect_until: Option<Timestamp>,
    rules: BTreeMap<(TenantId, Name), PendingRule>,
}

struct PendingRule {
    rule: AlertRule,
    /// The wall-clock time since which the condition has held, for each subject.
    since: BTreeMap<Name, Timestamp>,
}

impl PendingAlerts {
    /// Discards the observations of earlier terms, and those of rules for which `is_current` returns false.
    pub(super) fn discard_outdated(&mut self, term: u64, is_current: impl Fn(TenantId, &AlertRule) -> bool) {
        let is_same_term = std::mem::replace(&mut self.term, term) == term;
        if !is_same_term {
            self.reconnect_until = None;
        }
        self.rules
            .retain(|(tenant, _), pending| is_same_term && is_current(*tenant, &pending.rule));
    }

    /// Starts the grace period in which workers can reconnect, unless it has already started in this term.
    pub(super) fn start_reconnect_grace(&mut self, now: Timestamp) {
        self.reconnect_until.get_or_insert(now + RECONNECT_GRACE);
    }

    /// Returns the end of the grace period for reconnecting, if it currently delays the rule's new alerts.
    fn grace_end(&self, row: &AlertRow, now: Timestamp) -> Option<Timestamp> {
        let depends_on_workers = matches!(row.rule.condition, AlertCondition::NoWorkers(_));
        self.reconnect_until.filter(|end| depends_on_workers && *end > now)
    }

    /// Records a rule's current problems, and removes from `problems` the new problems that must not fire yet.
    pub(super) fn withhold(&mut self, row: &AlertRow, now: Timestamp, problems: &mut BTreeMap<Name, String>) {
        if self.grace_end(row, now).is_some() {
            problems.retain(|subject, _| row.is_firing(subject));
        }
        let duration = row.rule.min_duration;
        if duration == 0 {
            return;
        }
        let key = (row.tenant, row.rule.name.clone());
        let earlier = self.rules.remove(&key).map_or_default(|pending| pending.since);
        let since: BTreeMap<Name, Timestamp> = problems
            .keys()
            .filter(|subject| !row.is_firing(subject))
            .map(|subject| (subject.clone(), earlier.get(subject).copied().unwrap_or(now)))
            .collect();
        problems.retain(|subject, _| since.get(subject).is_none_or(|start| start + duration <= now));
        if !since.is_empty() {
            let rule = row.rule.clone();
            self.rules.insert(key, PendingRule { rule, since });
        }
    }

    /// Returns the first time after `now` at which one of a rule's withheld alerts could fire.
    pub(super) fn next_due(&self, row: &AlertRow, now: Timestamp) -> Option<Timestamp> {
        if let Some(end) = self.grace_end(row, now) {
            return Some(end);
        }
        let pending = self.rules.get(&(row.tenant, row.rule.name.clone()))?;
        let due = pending.since.values().map(|start| start + row.rule.min_duration);
        due.filter(|at| *at > now).min()
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{AlertGrouping, FiringAlert};

    use super::*;
    use crate::leader::alerts::conditions::tests::row;

    fn delayed_rule() -> AlertRow {
        let mut row = row(AlertCondition::Backlog(0), AlertGrouping::Kind);
        row.rule.min_duration = 100;
        row
    }

    /// Reports a problem of the kind `mail`, and returns whether its alert may fire.
    fn fires(pending: &mut PendingAlerts, row: &AlertRow, now: Timestamp) -> bool {
        let mut problems = BTreeMap::from([(Name::from("mail"), String::new())]);
        pending.withhold(row, now, &mut problems);
        !problems.is_empty()
    }

    #[test]
    fn interruption_restarts_the_minimum_duration() {
        let (mut pending, row) = (PendingAlerts::default(), delayed_rule());
        assert!(!fires(&mut pending, &row, 0));
        pending.withhold(&row, 50, &mut BTreeMap::new());
        assert!(!fires(&mut pending, &row, 100));
        assert!(!fires(&mut pending, &row, 199));
        assert_eq!(pending.next_due(&row, 199), Some(200));
        assert!(fires(&mut pending, &row, 200));
    }

    #[test]
    fn new_term_or_changed_rule_restarts_the_minimum_duration() {
        for (term, is_current, expected) in [(0, true, true), (1, true, false), (0, false, false)] {
            let (mut pending, row) = (PendingAlerts::default(), delayed_rule());
            assert!(!fires(&mut pending, &row, 0));
            pending.discard_outdated(term, |_, _| is_current);
            assert_eq!(fires(&mut pending, &row, 100), expected);
        }
    }

    #[test]
    fn firing_alert_is_not_withheld_by_a_new_leader() {
        let mut row = delayed_rule();
        row.firing.push(FiringAlert {
            subject: "mail".into(),
            since: 0,
            summary: "".into(),
            fired_under: None,
        });
        assert!(fires(&mut PendingAlerts::default(), &row, 0));

        row.rule.condition = AlertCondition::NoWorkers(0);
        let mut pending = PendingAlerts::default();
        pending.start_reconnect_grace(0);
        assert!(fires(&mut pending, &row, 0));
    }
}
