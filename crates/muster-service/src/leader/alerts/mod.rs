//! Evaluates alert rules on the leader, and proposes the alerts that fire or resolve.

mod conditions;
mod patterns;
mod pending;
mod trigger;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_core::ranges::ALERTS_FIRING_MAX;
use muster_core::{
    ALERT_EVENTS, AlertAction, AlertChange, AlertCommand, AlertCondition, AlertRow, AlertRule, Core, Feature, LaneLoad,
    Name, Resolution, SYSTEM_TENANT, ScheduleView, StatsScope, TenantId, Timestamp,
};
use tokio::time::{Instant, Sleep};

use self::conditions::{Observations, Waiting, schedule_problem};
pub(crate) use self::pending::PendingAlerts;
pub use self::trigger::AlertTrigger;
use super::runner::LeaderTask;
use crate::api::Api;
use crate::errors::Error;
use crate::services::alerts::notify::{Notice, Status, route};

/// The minimum pause between two evaluations of the alert rules.
const INTERVAL: Duration = Duration::from_secs(2);
/// The timeout for counting the waiting jobs of all tenants, and for evaluating one tenant's alert rules.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of schedules examined per acquisition of the state lock.
const SCHEDULES_PER_LOCK: usize = 200;
/// The maximum number of blocked ordering keys examined per acquisition of the state lock.
const KEYS_PER_LOCK: usize = 1_000;

/// The available and blocked jobs of each tenant, by queue and kind.
type WaitingJobs = BTreeMap<TenantId, BTreeMap<(Name, Name), Waiting>>;

/// The leader's periodic task that evaluates the alert rules of all tenants.
#[derive(Default)]
pub(super) struct AlertEvaluation;

impl LeaderTask for AlertEvaluation {
    const FAILURE: &'static str = "could not evaluate the alert rules; retrying";

    async fn run_once(&mut self, api: &Api) -> Result<(), Error> {
        api.evaluate_alerts().await.map(drop)
    }

    fn pause(&self, elapsed: Duration) -> Sleep {
        // Even with very many rules, spend at most a fifth of the time on evaluation.
        tokio::time::sleep(INTERVAL.max(elapsed.min(TIMEOUT) * 4))
    }
}

/// Returns the first tenant after `tenant` that has alert rules.
fn next_with_rules(core: &Core, tenant: TenantId) -> Option<TenantId> {
    let mut later = core.alert_rules_after(Some((TenantId(tenant.0 + 1), Name::default())));
    later.next().map(|row| row.tenant)
}

/// Returns the queues and kinds that a tenant's rules must ignore entirely, because its own notifications cannot be
/// distinguished from their other jobs. This applies to the system tenant, and to all tenants before the upgrade.
fn ignored_routes(core: &Core, tenant: TenantId) -> BTreeSet<(Name, Name)> {
    if core.has(Feature::NotificationStatistics) && core.tenant_id(SYSTEM_TENANT) != Some(tenant) {
        return BTreeSet::new();
    }
    let direct = core
        .alert_rules(tenant)
        .flat_map(|row| row.rule.notify.iter().map(route));
    let on_events = core
        .event_rules(tenant, Name::default())
        .filter(|row| ALERT_EVENTS.contains(&&*row.rule.event));
    direct
        .chain(on_events.map(|row| (row.rule.job.queue.clone(), row.rule.job.kind.clone())))
        .collect()
}

impl Api {
    /// Evaluates the rules of all tenants. Returns the first wall-clock time at which the passage of time alone could
    /// change an alert. An error in one tenant is returned only after the other tenants have been evaluated.
    async fn evaluate_alerts(&self) -> Result<Option<Timestamp>, Error> {
        let mut pending = self.pending_alerts().lock().await;
        let term = self.raft().role().borrow().term();
        pending.discard_outdated(term, |tenant, rule| {
            self.raft()
                .read(|core| core.alert_rules(tenant).any(|row| row.rule == *rule))
        });
        let mut next = self.raft().read(|core| next_with_rules(core, TenantId(0)));
        if next.is_none() {
            pending.start_reconnect_grace(self.now());
            return Ok(None);
        }
        let deadline = Instant::now() + TIMEOUT;
        self.linearize(deadline).await?;
        // Workers cannot connect before the leader has a quorum, which the read has just confirmed.
        pending.start_reconnect_grace(self.now());
        let mut waiting = WaitingJobs::new();
        let now = self.raft().clock();
        let add = |lane: LaneLoad| {
            if lane.available > 0 || lane.delayed > 0 {
                let own = Waiting::of(&lane, now);
                waiting
                    .entry(lane.tenant)
                    .or_default()
                    .entry((lane.queue, lane.kind))
                    .or_default()
                    .add(&own);
            }
        };
        self.visit_lane_pages(Core::lane_loads_for_alerts, deadline, add)
            .await?;
        let mut next_changes: Vec<Timestamp> = Vec::new();
        let mut failure: Option<Error> = None;
        while let Some(tenant) = next {
            match self.evaluate_tenant(tenant, &waiting, &mut pending).await {
                Ok(next_change) => next_changes.extend(next_change),
                Err(error) => {
                    let name = self.tenant_name(tenant);
                    tracing::warn!(tenant = %name, %error, "could not evaluate a tenant's alert rules");
                    failure = Some(error);
                    // Without a quorum, each remaining tenant would only wait for its own timeout.
                    self.linearize(Instant::now() + TIMEOUT).await?;
                }
            }
            next = self.raft().read(|core| next_with_rules(core, tenant));
        }
        failure.map_or(Ok(next_changes.into_iter().min()), Err)
    }

    /// Evaluates the rules of one tenant. The result is as for [`Self::evaluate_alerts`].
    async fn evaluate_tenant(
        &self,
        tenant: TenantId,
        waiting: &WaitingJobs,
        pending: &mut PendingAlerts,
    ) -> Result<Option<Timestamp>, Error> {
        let mut by_pattern: BTreeMap<Name, Vec<AlertRow>> = BTreeMap::new();
        for row in self
            .raft()
            .read(|core| core.alert_rules(tenant).cloned().collect::<Vec<_>>())
        {
            by_pattern.entry(row.rule.tenants.clone()).or_default().push(row);
        }
        let mut next_changes = Vec::new();
        for (pattern, rows) in by_pattern {
            let seen = if pattern.is_empty() {
                self.observe(tenant, &rows, waiting).await?
            } else {
                self.observe_pattern(&pattern, &rows, waiting).await?
            };
            next_changes.extend(self.apply_rules(tenant, &rows, &seen, pending).await?);
        }
        Ok(next_changes.into_iter().min())
    }

    /// Collects the data about one tenant's jobs that these rules need.
    async fn observe(&self, tenant: TenantId, rows: &[AlertRow], waiting: &WaitingJobs) -> Result<Observations, Error> {
        let (deadline, now) = (Instant::now() + TIMEOUT, self.now());
        let waiting = waiting.get(&tenant).cloned().unwrap_or_default();
        let ignored = self.raft().read(|core| ignored_routes(core, tenant));
        let earliest = |needs: fn(&AlertCondition) -> bool| {
            let windows = rows
                .iter()
                .filter(|row| needs(&row.rule.condition))
                .map(|row| row.rule.window);
            windows.max().map(|window| now.saturating_sub(window))
        };
        let mut seen = Observations {
            now,
            waiting,
            ignored,
            ..Observations::default()
        };
        if let Some(from) = earliest(|condition| {
            matches!(
                condition,
                AlertCondition::FailureRate { .. } | AlertCondition::DeadJobs(_) | AlertCondition::ExpiredJobs(_)
            )
        }) {
            let source = (StatsScope::Tenant(tenant), Resolution::Minute, from..now + 1);
            seen.minutes = self.fold_stats(source, deadline, Vec::new(), Vec::push).await?;
        }
        if let Some(from) = earliest(|condition| *condition == AlertCondition::Schedule) {
            seen.schedules = self.troubled_schedules(tenant, from).await;
        }
        if rows
            .iter()
            .any(|row| matches!(row.rule.condition, AlertCondition::BlockedKeys(_)))
        {
            self.count_blocked_keys(tenant, &mut seen.waiting, deadline).await?;
        }
        Ok(seen)
    }

    /// Fires and resolves the alerts of these rules of a tenant. The result is as for [`Self::evaluate_alerts`].
    async fn apply_rules(
        &self,
        tenant: TenantId,
        rows: &[AlertRow],
        seen: &Observations,
        pending: &mut PendingAlerts,
    ) -> Result<Option<Timestamp>, Error> {
        let (deadline, now) = (Instant::now() + TIMEOUT, seen.now);
        let name = Name::from(self.tenant_name(tenant));
        for row in rows {
            let mut problems = seen.problems(row);
            pending.withhold(row, now, &mut problems);
            let changes = self.changes(&name, row, problems)?;
            if !changes.is_empty() {
                let action = AlertAction::Transition {
                    revision: row.revision,
                    changes,
                };
                let command = AlertCommand {
                    tenant: name.clone(),
                    rule: row.rule.name.clone(),
                    action,
                };
                // A rejection means that the rule or its tenant has been deleted.
                self.raft().propose(command.into(), deadline).await?;
            }
        }
        let offset = self.raft().clock_offset();
        let next_changes = rows.iter().flat_map(|row| {
            let silence_end = Some(row.silenced_until.saturating_add_signed(offset)).filter(|at| *at > now);
            [seen.next_change(&row.rule), pending.next_due(row, now), silence_end]
        });
        Ok(next_changes.flatten().min())
    }

    /// Counts, for each queue in `waiting`, the ordering keys whose jobs are waiting behind a dead job.
    async fn count_blocked_keys(
        &self,
        tenant: TenantId,
        waiting: &mut BTreeMap<(Name, Name), Waiting>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let queues: BTreeSet<Name> = waiting.keys().map(|(queue, _)| queue.clone()).collect();
        for queue in queues {
            let mut position = Some(Name::default());
            while let Some(after) = position {
                if Instant::now() >= deadline {
                    return Err(Error::DeadlinePassed("timed out counting blocked ordering keys"));
                }
                let page = self
                    .look_up(deadline, |core| core.held_orders(tenant, &queue, &after, KEYS_PER_LOCK))
                    .await?;
                position = page.get(KEYS_PER_LOCK - 1).map(|last| last.key.clone());
                for kind in page.into_iter().filter_map(|order| order.first_kind) {
                    waiting.entry((queue.clone(), kind)).or_default().blocked_keys += 1;
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn troubled_schedules(&self, tenant: TenantId, from: Timestamp) -> Vec<ScheduleView> {
        let (mut troubled, mut after) = (Vec::new(), Name::default());
        loop {
            let page = self
                .raft()
                .read(|core| core.schedules_after(tenant, &after, SCHEDULES_PER_LOCK));
            let Some(last) = page.last() else { return troubled };
            after = last.row.name.clone();
            troubled.extend(
                page.into_iter()
                    .filter(|schedule| schedule_problem(schedule, from).is_some()),
            );
            tokio::task::yield_now().await;
        }
    }

    /// Compares a rule's firing alerts with its current problems, and returns the alerts that must fire or resolve,
    /// with their notifications.
    fn changes(
        &self,
        tenant: &Name,
        row: &AlertRow,
        mut problems: BTreeMap<Name, String>,
    ) -> Result<Vec<AlertChange>, Error> {
        let (now, offset) = (self.now(), self.raft().clock_offset());
        let change = |status, subject: &Name, summary: &str, since, rule: &AlertRule| {
            let notice = Notice {
                id: rand::random(),
                status,
                tenant,
                rule,
                subject,
                summary,
                since,
                at: now,
            };
            Ok(AlertChange {
                subject: subject.clone(),
                summary: (status == Status::Firing).then(|| summary.into()),
                event: notice.event()?,
                notifications: notice.jobs(self, 0)?,
            })
        };
        let resolved: Vec<_> = row
            .firing
            .iter()
            .filter(|alert| !row.is_firing(&alert.subject) || problems.remove(&alert.subject).is_none())
            .collect();
        let is_silenced = row.silenced_until > self.raft().clock();
        let capacity = if is_silenced {
            0
        } else {
            ALERTS_FIRING_MAX + resolved.len() - row.firing.len()
        };
        let resolved = resolved.into_iter().map(|alert| {
            change(
                Status::Resolved,
                &alert.subject,
                &alert.summary,
                alert.since.saturating_add_signed(offset),
                alert.fired_under.as_deref().unwrap_or(&row.rule),
            )
        });
        let fired = problems
            .iter()
            .take(capacity)
            .map(|(subject, summary)| change(Status::Firing, subject, summary, now, &row.rule));
        resolved.chain(fired).collect()
    }
}
