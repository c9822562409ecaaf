//! The `[[server.webhook]]` tables: the destinations of alert notifications, each of which is served by an HTTP worker.

use std::path::PathBuf;
use std::time::Duration;

use muster_core::{Name, SYSTEM_TENANT, is_name};
use serde::Deserialize;

use super::http::{HttpWorkerOptions, Secret};
use super::notification::WebhookDelivery;
use crate::Error;

/// Maximum number of concurrent requests from one node to one webhook.
const CONCURRENCY: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The request body that a webhook expects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WebhookBody {
    /// A JSON object that describes the alert.
    #[default]
    Json,
    /// A message for Slack's incoming webhooks.
    Slack,
}

/// A URL that alert rules can notify.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookOptions {
    /// The name by which alert rules refer to the webhook.
    pub name: Name,
    /// The URL that receives the alert notifications. It is a secret, because services such as Slack authenticate
    /// callers by its path.
    pub url: Secret,
    /// The secret with which notifications are signed. Required unless the format is Slack's.
    pub secret: Option<Secret>,
    /// The format of the request body. Default: JSON.
    #[serde(default)]
    pub format: WebhookBody,
    /// The tenants whose alert rules may use the webhook. Default: all.
    #[serde(default)]
    pub tenants: Vec<Name>,
    /// Whether the URL may have a private, loopback or link-local address. Default: false.
    #[serde(default)]
    pub allow_private: bool,
    /// A PEM file of additional CA certificates. Default: none.
    pub ca: Option<PathBuf>,
}

impl WebhookOptions {
    /// Returns the options of the HTTP worker that delivers this webhook's notifications, which are jobs in `queue`
    /// that require the worker label `label`.
    pub fn worker(&self, queue: &str, label: &str) -> HttpWorkerOptions {
        HttpWorkerOptions {
            queues: vec![queue.into()],
            labels: vec![(label.into(), self.name.clone())],
            ..self.endpoint()
        }
    }

    /// Returns the options of this webhook's HTTP worker, without the queue and label that route jobs to it.
    fn endpoint(&self) -> HttpWorkerOptions {
        // HTTP workers sign every request. Slack ignores the signature, so any key will do.
        let random = || Secret(rand::random::<u128>().to_string());
        HttpWorkerOptions {
            name: format!("webhook-{}", self.name).into(),
            tenants: vec![SYSTEM_TENANT.into()],
            queues: Vec::new(),
            kinds: vec![self.name.clone()],
            url: self.url.0.clone(),
            concurrency: CONCURRENCY,
            secret: self.secret.clone().unwrap_or_else(random),
            ca: self.ca.clone(),
            timeout: TIMEOUT,
            allow_private: self.allow_private,
            allow_redirects: false,
            build: None,
            labels: Vec::new(),
            webhook: Some(WebhookDelivery {
                format: self.format,
                tenants: self.tenants.clone(),
            }),
        }
    }

    /// Checks that the file of CA certificates (`ca`), if any, can be loaded.
    pub fn check_files(&self) -> Result<(), Error> {
        self.endpoint().check_files().map_err(|error| self.reworded(error))
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        let names = self.tenants.iter().map(|tenant| ("webhook.tenants", tenant));
        let mut names = [("webhook.name", &self.name)].into_iter().chain(names);
        if let Some((field, name)) = names.find(|(_, name)| !is_name(name)) {
            return Err(Error::Option {
                field,
                value: format!("{name:?}"),
                reason: "must be 1 to 128 characters from A-Z a-z 0-9 . _ -".to_owned(),
            });
        }
        if self.secret.is_none() && self.format != WebhookBody::Slack {
            return Err(Error::Option {
                field: "webhook.secret",
                value: format!("missing in webhook {:?}", self.name),
                reason: "it is required unless format is \"slack\"".to_owned(),
            });
        }
        self.endpoint().validate().map_err(|error| self.reworded(error))
    }

    /// Rewrites a configuration error of the webhook's HTTP worker so that it names the webhook's own option and omits
    /// the secret URL.
    fn reworded(&self, error: Error) -> Error {
        let Error::Option { field, value, reason } = error else {
            return error;
        };
        let (field, value) = match field {
            "http_worker.url" => ("webhook.url", "invalid".to_owned()),
            "http_worker.secret" => ("webhook.secret", value),
            "http_worker.ca" => ("webhook.ca", value),
            _ => (field, value),
        };
        let value = format!("{value} in webhook {:?}", self.name);
        Error::Option { field, value, reason }
    }
}
