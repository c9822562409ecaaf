//! Turns the payload of an alert notification into the request body for a webhook, and handles failed deliveries.
//!
//! The delivering node builds the body, because the leader that enqueued the notification may not define the webhook.

use bytes::Bytes;
use muster_core::{AttemptOutcome, Name};
use serde_json::{Value, json};

use super::handler::{HandlerError, JobContext};
use super::webhook::WebhookBody;

/// The settings of a webhook that determine which notifications it receives, and in which format.
#[derive(Clone, Debug)]
pub struct WebhookDelivery {
    pub(super) format: WebhookBody,
    /// The tenants whose alert rules may use the webhook; empty means all.
    pub(super) tenants: Vec<Name>,
}

impl WebhookDelivery {
    /// Returns the request body for a job's payload. A payload that names no tenant has already been formatted, as it
    /// is in release 0.3.
    ///
    /// The error for a tenant that may not use the webhook is retryable, because another node may already permit it.
    pub(super) fn body(&self, payload: Bytes) -> Result<Bytes, HandlerError> {
        let notification: Value = serde_json::from_slice(&payload).unwrap_or_default();
        let Some(tenant) = notification["tenant"].as_str() else {
            return Ok(payload);
        };
        if !self.tenants.is_empty() && !self.tenants.contains(&Name::from(tenant)) {
            let message = format!("webhook.tenants in this node's configuration does not contain {tenant:?}");
            return Err(HandlerError::retry("tenant_not_allowed", message));
        }
        Ok(match self.format {
            WebhookBody::Json => payload,
            WebhookBody::Slack => Bytes::from(slack_message(&notification).to_string()),
        })
    }
}

/// Logs an unsuccessful delivery to a webhook and makes a failure retryable, because the cause may be this node's
/// configuration, such as an outdated URL. Only the error's class is logged, because its message can name the host.
pub(super) fn delivery_outcome(mut outcome: AttemptOutcome, context: &JobContext) -> AttemptOutcome {
    if let AttemptOutcome::Failed { retryable, .. } = &mut outcome {
        *retryable = true;
    }
    if let AttemptOutcome::Failed { error, .. } | AttemptOutcome::Snoozed { why: error, .. } = &outcome {
        tracing::warn!(
            webhook = %context.job.kind, job = %context.job.id, attempt = context.attempt, error = %error.class,
            "a notification was not delivered to its webhook"
        );
    }
    outcome
}

/// Converts the JSON object of an alert notification to a message for Slack's incoming webhooks.
pub fn slack_message(notification: &Value) -> Value {
    let [status, rule, tenant, since, summary] =
        ["status", "rule", "tenant", "since", "summary"].map(|key| notification[key].as_str().unwrap_or_default());
    let status = status.to_uppercase();
    let whole_seconds = since.split(['.', 'Z']).next().unwrap_or_default();
    let text = format!("[{status}] {rule} (tenant {tenant}, since {whole_seconds}Z): {summary}");
    // Slack treats these three characters as markup for links and mentions.
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    json!({ "text": text, "mrkdwn": false, "unfurl_links": false })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deliver(format: WebhookBody, payload: &Value) -> Option<Value> {
        let tenants = vec![Name::from("shop")];
        let body = WebhookDelivery { format, tenants }.body(Bytes::from(payload.to_string()));
        body.ok().map(|body| serde_json::from_slice(&body).unwrap())
    }

    fn notification(tenant: &str) -> Value {
        json!({ "status": "firing", "rule": "deep", "tenant": tenant, "since": "2026-01-31T08:00:12.345Z", "summary": "a < b" })
    }

    #[test]
    fn notification_is_formatted_once() {
        let payload = notification("shop");
        let message = deliver(WebhookBody::Slack, &payload).unwrap();
        assert_eq!(
            message["text"],
            "[FIRING] deep (tenant shop, since 2026-01-31T08:00:12Z): a &lt; b"
        );
        assert_eq!(deliver(WebhookBody::Slack, &message).unwrap(), message);
        assert_eq!(deliver(WebhookBody::Json, &payload).unwrap(), payload);
    }

    #[test]
    fn notification_of_another_tenant_is_not_delivered() {
        assert_eq!(deliver(WebhookBody::Json, &notification("other")), None);
    }
}
