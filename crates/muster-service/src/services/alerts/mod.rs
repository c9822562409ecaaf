//! `AlertService`: manages alert rules. The leader evaluates them in `leader::alerts`.

pub(crate) mod notify;
mod rule;

use muster_core::ranges::{ALERT_DESTINATIONS_MAX, SPAN_MAX};
use muster_core::{AlertAction, AlertCommand, AlertDestination, AlertRow, Command, Feature, Name, Refusal, Right};
use muster_proto::v1;

pub use self::notify::{ALERTS_QUEUE, WEBHOOK_LABEL, Webhook, WebhookFormat};
use self::notify::{Notice, Status};
use crate::api::Api;
use crate::bounds::NOTE_BYTES_MAX;
use crate::caller::Caller;
use crate::errors::{Error, Reason, Violation};
use crate::validate;

const LISTED_MAX: usize = 1_000;

impl Api {
    fn webhook_names(&self, tenant: &Name) -> Vec<Name> {
        let usable = self.webhooks().iter().filter(|webhook| webhook.serves(tenant));
        usable.map(|webhook| webhook.name.clone()).collect()
    }

    /// Returns whether a tenant's notification to a webhook can be delivered now, as far as this node can determine.
    fn can_deliver(&self, tenant: &Name, name: &Name) -> bool {
        if let Some(webhook) = self.webhooks().iter().find(|webhook| webhook.name == *name) {
            return webhook.serves(tenant);
        }
        let label = (Name::from(WEBHOOK_LABEL), name.clone());
        self.raft()
            .read(|core| core.has(Feature::WebhooksCheckedOnDelivery) && core.has_worker_with_label(&label))
    }

    /// Returns the webhooks that `rule` may name: the webhooks that this node defines for the tenant, and any of the
    /// rule's webhooks that another node can deliver or that the stored rule already has.
    fn accepted_webhooks(&self, tenant: &Name, rule: &v1::AlertRule) -> Vec<Name> {
        let stored = self.raft().read(|core| {
            let id = core.tenant_id(tenant)?;
            let row = core.alert_rules(id).find(|row| *row.rule.name == *rule.name)?;
            Some(row.rule.notify.clone())
        });
        let stored = stored.unwrap_or_default();
        let mut names = self.webhook_names(tenant);
        for destination in rule.notify.iter().take(ALERT_DESTINATIONS_MAX) {
            let name = Name::from(destination.webhook.as_str());
            let is_stored = stored.contains(&AlertDestination::Webhook(name.clone()));
            if !names.contains(&name) && (is_stored || self.can_deliver(tenant, &name)) {
                names.push(name);
            }
        }
        names
    }

    async fn change_alert_rule(&self, caller: Caller, name: &str, action: AlertAction) -> Result<(), Error> {
        let command = AlertCommand {
            tenant: caller.tenant.clone(),
            rule: validate::name("name", name)?,
            action,
        };
        let right = match command.action {
            AlertAction::Silence { .. } => Right::Operate,
            _ => Right::Automate,
        };
        // A rule with a tenant pattern concerns other tenants, before or after the change.
        if let Err(denied) = caller.access.check_all(right) {
            self.linearize(caller.deadline).await?;
            let tenant = self.tenant_of_read(&caller.tenant)?;
            let has_pattern = |row: &AlertRow| row.rule.name == command.rule && !row.rule.tenants.is_empty();
            if command.has_tenant_pattern() || self.raft().read(|core| core.alert_rules(tenant).any(has_pattern)) {
                return Err(denied);
            }
        }
        self.propose_admin(command.into(), caller).await
    }

    pub(crate) async fn set_alert_rule(
        &self,
        caller: Caller,
        request: v1::SetAlertRuleRequest,
    ) -> Result<v1::SetAlertRuleResponse, Error> {
        let rule = request.rule.unwrap_or_default();
        if rule.tenants.is_some() || rule.notify.iter().any(|destination| !destination.webhook.is_empty()) {
            self.linearize(caller.deadline).await?;
        }
        let webhooks = self.accepted_webhooks(&caller.tenant, &rule);
        let rule = rule::validated(rule, &webhooks).map_err(|violation| violation.within("rule"))?;
        if !rule.tenants.is_empty() {
            let monitored = self
                .select_tenants(&caller, "rule.tenants", &rule.tenants, Right::Read)
                .await?;
            // The rule's tenant receives the alerts, which describe the other tenants' jobs.
            if &*rule.tenants != "*" && monitored.contains(&self.tenant_of_read(&caller.tenant)?) && monitored.len() > 1
            {
                let allowed = format!(
                    "a pattern that excludes the tenant {}, which would receive the others' alerts",
                    caller.tenant
                );
                return Err(Violation::new(
                    Reason::OutOfRange,
                    "rule.tenants",
                    validate::shown(&rule.tenants),
                    allowed,
                )
                .into());
            }
        }
        self.change_alert_rule(caller, &rule.name.clone(), AlertAction::Set(rule))
            .await?;
        Ok(v1::SetAlertRuleResponse {})
    }

    pub(crate) async fn delete_alert_rule(
        &self,
        caller: Caller,
        request: v1::DeleteAlertRuleRequest,
    ) -> Result<v1::DeleteAlertRuleResponse, Error> {
        self.change_alert_rule(caller, &request.name, AlertAction::Delete)
            .await?;
        Ok(v1::DeleteAlertRuleResponse {})
    }

    pub(crate) async fn silence_alert_rule(
        &self,
        caller: Caller,
        request: v1::SilenceAlertRuleRequest,
    ) -> Result<v1::SilenceAlertRuleResponse, Error> {
        let duration = request
            .duration
            .ok_or_else(|| validate::required("duration", "up to 31 days, or 0 to end the silence"))?;
        let action = AlertAction::Silence {
            duration: validate::span("duration", Some(&duration), 0, SPAN_MAX, 0)?,
            note: validate::text("note", &request.note, NOTE_BYTES_MAX)?,
        };
        self.change_alert_rule(caller, &request.name, action).await?;
        Ok(v1::SilenceAlertRuleResponse {})
    }

    pub(crate) async fn test_alert_rule(
        &self,
        caller: Caller,
        request: v1::TestAlertRuleRequest,
    ) -> Result<v1::TestAlertRuleResponse, Error> {
        let name = validate::name("name", &request.name)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let row = self
            .raft()
            .read(|core| core.alert_rules(tenant).find(|row| row.rule.name == name).cloned());
        let row = row.ok_or_else(|| Refusal::NotFound {
            what: "the alert rule".into(),
            name: name.clone(),
        })?;
        if !row.rule.tenants.is_empty() {
            caller.access.check_all(Right::Operate)?;
        }
        if row.rule.notify.is_empty() {
            return Err(validate::required("notify", "a rule with at least one destination").into());
        }
        for (position, destination) in row.rule.notify.iter().enumerate() {
            if let AlertDestination::Webhook(webhook) = destination
                && !self.can_deliver(&caller.tenant, webhook)
            {
                let field = format!("notify[{position}].webhook");
                let allowed = "a webhook that cluster.toml defines for this tenant on a running node";
                return Err(Violation::new(Reason::OutOfRange, field, validate::shown(webhook), allowed).into());
            }
        }
        let now = self.now();
        let notice = Notice {
            id: caller.request.0,
            status: Status::Test,
            tenant: &caller.tenant,
            rule: &row.rule,
            subject: "",
            summary: "This is a test notification.",
            since: now,
            at: now,
        };
        let applied = self.raft().read(|core| core.meta().applied);
        let jobs = notice.jobs(self, applied)?;
        let job_ids = jobs.iter().map(|job| job.id.to_string()).collect();
        let command = |jobs| {
            Command::from(AlertCommand {
                tenant: caller.tenant.clone(),
                rule: name.clone(),
                action: AlertAction::Test(jobs),
            })
        };
        // A retry derives the same job ids from the request id. Its payloads contain a later time, so the fingerprint
        // excludes the jobs.
        let once = Command::Once {
            request: caller.request,
            fingerprint: command(Vec::new()).fingerprint(),
            proposed_after: applied,
            command: Box::new(command(jobs)),
        };
        self.propose(once, caller.deadline).await?;
        Ok(v1::TestAlertRuleResponse { job_ids })
    }

    pub(crate) async fn list_alerts(
        &self,
        caller: Caller,
        request: v1::ListAlertsRequest,
    ) -> Result<v1::ListAlertsResponse, Error> {
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_or_all(&caller, request.all_tenants)?;
        let reads_all = caller.access.check_all(Right::Read).is_ok();
        let mut rows: Vec<AlertRow> = self.raft().read(|core| {
            let from = core.alert_rules_after(tenant.map(|tenant| (tenant, Name::default())));
            let own = from.take_while(|row| tenant.is_none_or(|tenant| row.tenant == tenant));
            own.filter(|row| !request.firing_only || !row.firing.is_empty())
                .filter(|row| reads_all || row.rule.tenants.is_empty())
                .take(LISTED_MAX + 1)
                .cloned()
                .collect()
        });
        let more = rows.len() > LISTED_MAX;
        rows.truncate(LISTED_MAX);
        Ok(v1::ListAlertsResponse {
            rules: rows.iter().map(|row| self.rule_status(row)).collect(),
            more,
            webhooks: self
                .webhook_names(&caller.tenant)
                .iter()
                .map(ToString::to_string)
                .collect(),
            freshness: read.freshness(),
        })
    }

    fn rule_status(&self, row: &AlertRow) -> v1::AlertRuleStatus {
        let (time, is_silenced) = (self.time_of_day(), row.silenced_until > self.raft().clock());
        let firing = row.firing.iter().map(|alert| v1::FiringAlert {
            subject: alert.subject.to_string(),
            since: time.of(alert.since),
            summary: alert.summary.to_string(),
        });
        v1::AlertRuleStatus {
            tenant: self.tenant_name(row.tenant),
            rule: Some(rule::rule_to_proto(&row.rule)),
            firing: firing.collect(),
            silenced_until: time.of(row.silenced_until).filter(|_| is_silenced),
            silence_note: if is_silenced {
                row.silence_note.to_string()
            } else {
                String::new()
            },
        }
    }
}
