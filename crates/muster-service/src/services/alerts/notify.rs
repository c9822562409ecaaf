//! Builds the event and the notification jobs for a change of an alert.
//!
//! A webhook notification is a job of the system tenant, which the nodes' webhook workers deliver. Its tenant can therefore neither forge nor
//! block it, and its failures do not count in that tenant's statistics.

use muster_core::{
    ALERT_EVENTS, AlertCondition, AlertDestination, AlertGrouping, AlertRule, Feature, JobId, JobSpec, LogIndex,
    Millis, Name, NewEvent, Origin, SYSTEM_TENANT, Timestamp, instant_text,
};
use muster_node::slack_message;
use muster_proto::v1;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::Api;
use crate::convert;
use crate::errors::Violation;
use crate::validate::{self, Context};

/// The queue of the jobs that deliver alert notifications to webhooks, and the default queue of other alert
/// notifications.
pub const ALERTS_QUEUE: &str = "alerts";
/// The worker label that the jobs for an alert webhook require, so that only that webhook's worker runs them. Its value
/// is the webhook's name, which is also the kind of its jobs.
pub const WEBHOOK_LABEL: &str = "muster.webhook";

/// An alert notification that has not been delivered after this many milliseconds expires.
const DELIVERY_MAX: Millis = 24 * 3_600_000;
/// The same limit for a test notification to a webhook, which also has only one attempt.
const TEST_DELIVERY_MAX: Millis = 10 * 60_000;
const PAYLOAD_BYTES_MAX: u32 = 64 << 10;

/// The format of a webhook's request body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    /// A JSON object that describes the alert.
    #[default]
    Json,
    /// A message for Slack's incoming webhooks and compatible services.
    Slack,
}

/// A webhook that alert rules can name.
#[derive(Clone, Debug)]
pub struct Webhook {
    /// The name by which rules refer to the webhook.
    pub name: Name,
    /// The format of the request body.
    pub format: WebhookFormat,
    /// The tenants whose alert rules may use the webhook; empty means all.
    pub tenants: Vec<Name>,
}

impl Webhook {
    pub(super) fn serves(&self, tenant: &Name) -> bool {
        self.tenants.is_empty() || self.tenants.contains(tenant)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Firing,
    Resolved,
    Test,
}

/// The content of a notification that an alert has fired or resolved, or of a test notification. Its timestamps are
/// wall-clock times.
pub(crate) struct Notice<'a> {
    /// A unique id for this notification, from which the ids of its jobs and its event are derived.
    pub(crate) id: u128,
    pub(crate) status: Status,
    pub(crate) tenant: &'a Name,
    pub(crate) rule: &'a AlertRule,
    pub(crate) subject: &'a str,
    pub(crate) summary: &'a str,
    pub(crate) since: Timestamp,
    pub(crate) at: Timestamp,
}

/// Returns the queue and kind of the jobs that deliver notifications to a destination.
pub(crate) fn route(destination: &AlertDestination) -> (Name, Name) {
    match destination {
        AlertDestination::Webhook(name) => (ALERTS_QUEUE.into(), name.clone()),
        AlertDestination::Job { queue, kind } => (queue.clone(), kind.clone()),
    }
}

impl Notice<'_> {
    fn status(&self) -> &'static str {
        match self.status {
            Status::Firing => "firing",
            Status::Resolved => "resolved",
            Status::Test => "test",
        }
    }

    fn body(&self) -> Value {
        let rule = self.rule;
        let condition = match rule.condition {
            AlertCondition::FailureRate { .. } => "failure_rate",
            AlertCondition::DeadJobs(_) => "dead_jobs",
            AlertCondition::Latency(_) => "latency",
            AlertCondition::Backlog(_) => "backlog",
            AlertCondition::NoWorkers(_) => "no_workers",
            AlertCondition::Schedule => "schedule",
            AlertCondition::ExpiredJobs(_) => "expired_jobs",
            AlertCondition::BlockedKeys(_) => "blocked_keys",
        };
        let per_schedule = rule.condition == AlertCondition::Schedule;
        let name = |is_subject: bool, selected: &str| {
            let name = if is_subject && !self.subject.is_empty() {
                self.subject
            } else {
                selected
            };
            (!name.is_empty()).then(|| name.to_owned())
        };
        json!({
            "id": JobId(self.id).to_string(),
            "status": self.status(),
            "tenant": self.tenant,
            "rule": rule.name,
            "condition": condition,
            "queue": name(!per_schedule && rule.grouping == AlertGrouping::Queue, &rule.queue),
            "kind": name(!per_schedule && rule.grouping == AlertGrouping::Kind, &rule.kind),
            "schedule": name(per_schedule, &rule.schedule),
            "summary": self.summary,
            "since": instant_text(self.since),
            "at": instant_text(self.at),
        })
    }

    /// Builds and validates a notification job of `tenant` with `body` as its payload. `position` distinguishes its id
    /// from those of the other jobs for the same notification.
    fn spec(
        &self,
        tenant: &Name,
        position: u64,
        body: &Value,
        job: v1::JobSpec,
        applied: LogIndex,
    ) -> Result<JobSpec, Violation> {
        let mut context = Context::new(self.at, applied);
        context.use_tenant(tenant, PAYLOAD_BYTES_MAX);
        let payload = v1::Payload {
            data: body.to_string().into(),
            content_type: "application/json".to_owned(),
            ..v1::Payload::default()
        };
        let id = JobId(self.id).replayed(position).to_string();
        let spec = validate::job_spec(
            v1::JobSpec {
                id,
                payload: Some(payload),
                ..job
            },
            &mut context,
        )?;
        Ok(JobSpec {
            origin: Origin::Alert,
            ..spec
        })
    }

    pub(crate) fn event(&self) -> Result<NewEvent, Violation> {
        let call = v1::JobSpec {
            kind: ALERT_EVENTS[usize::from(self.status == Status::Resolved)].to_owned(),
            metadata: [
                ("rule".to_owned(), self.rule.name.to_string()),
                ("subject".to_owned(), self.subject.to_owned()),
            ]
            .into(),
            ..v1::JobSpec::default()
        };
        let call = self.spec(self.tenant, 0, &self.body(), call, 0)?;
        Ok(NewEvent::new(
            JobId(self.id).to_string().into(),
            self.rule.name.clone(),
            0,
            call,
        ))
    }

    /// Returns the payload of the job for a webhook, or `None` if the notification must be dropped.
    ///
    /// Nodes of release 0.3 send the payload unchanged and unchecked, so until the upgrade this node's configuration
    /// must permit the webhook and determines its format.
    fn webhook_payload(&self, api: &Api, name: &Name) -> Option<Value> {
        if api.raft().read(|core| core.has(Feature::WebhooksCheckedOnDelivery)) {
            return Some(self.body());
        }
        let Some(webhook) = api
            .webhooks()
            .iter()
            .find(|webhook| webhook.name == *name && webhook.serves(self.tenant))
        else {
            tracing::warn!(tenant = %self.tenant, rule = %self.rule.name, webhook = %name, "an alert was not sent, because this node's configuration does not define its webhook");
            return None;
        };
        Some(match webhook.format {
            WebhookFormat::Json => self.body(),
            WebhookFormat::Slack => slack_message(&self.body()),
        })
    }

    /// Builds one notification job for each destination.
    pub(crate) fn jobs(&self, api: &Api, applied: LogIndex) -> Result<Vec<JobSpec>, Violation> {
        let mut jobs = Vec::new();
        for (position, destination) in (1..).zip(&self.rule.notify) {
            let (queue, kind) = route(destination);
            // The ordering key ensures that an alert's resolution is delivered after its firing.
            let alert = blake3::hash(format!("{} {} {} {kind}", self.tenant, self.rule.name, self.subject).as_bytes());
            let mut job = v1::JobSpec {
                queue: queue.to_string(),
                kind: kind.to_string(),
                ordering_key: if self.status == Status::Test {
                    String::new()
                } else {
                    format!("alert:{}", &alert.to_hex()[..16])
                },
                deadline: Some(convert::millis(DELIVERY_MAX)),
                ..v1::JobSpec::default()
            };
            let (tenant, body) = match destination {
                AlertDestination::Job { .. } => (self.tenant.clone(), self.body()),
                AlertDestination::Webhook(name) => {
                    let Some(body) = self.webhook_payload(api, name) else {
                        continue;
                    };
                    job.required_labels.insert(WEBHOOK_LABEL.to_owned(), name.to_string());
                    if self.status == Status::Test {
                        job.max_attempts = 1;
                        job.deadline = Some(convert::millis(TEST_DELIVERY_MAX));
                    }
                    (SYSTEM_TENANT.into(), body)
                }
            };
            jobs.push(self.spec(&tenant, position, &body, job, applied)?);
        }
        Ok(jobs)
    }
}
