//! `http` workers, which deliver each job as a signed POST request.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::BoxFuture;
use muster_core::{ANY_KIND, AttemptOutcome, BUILD_LABEL, Name, WorkerClass, is_name};
use muster_text::duration;
use reqwest::{Client, StatusCode, Url, redirect};
use serde::Deserialize;

use super::address::{PublicOnly, check_host};
use super::call::{Limit, call};
use super::connections::Connections;
use super::handler::{Handler, JobContext, WorkerDefinition, worker_class};
use super::headers::headers;
use super::notification::{WebhookDelivery, delivery_outcome};
use super::signature::{signature, webhook_id, webhook_key, webhook_signature};
use crate::Error;
use crate::options::above_zero;

/// The timeout for an HTTP worker to connect to its endpoint.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an HTTP worker keeps an idle connection open. It is shorter than the idle timeout of typical servers: 5 s
/// in Node.js and 75 s in nginx.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// Maximum number of redirects to follow, if redirects are allowed.
const REDIRECTS_MAX: usize = 5;

/// A worker that runs jobs without an SDK. It POSTs the payload to a URL and derives the outcome from the response.
///
/// A 2xx status is a success, and the body is stored as the result unless it exceeds 256 KiB. A 429 with a `Retry-After`
/// in the future runs the job again after that delay, without counting the attempt. A 503 with that header is a failure
/// that is retried after the delay. A redirect, or a 4xx other than 408 and 429, is a permanent failure. Anything else
/// (5xx, timeouts and connection errors) is a failure that is retried after the job's backoff.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpWorkerOptions {
    /// The worker's display name.
    pub name: Name,
    /// The tenants to serve. Default: all.
    #[serde(default)]
    pub tenants: Vec<Name>,
    /// The queues to serve, by name or with a trailing `*`. Default: all.
    #[serde(default)]
    pub queues: Vec<Name>,
    /// The job kinds to serve, in all schema versions. At least one is required.
    pub kinds: Vec<Name>,
    /// The `http` or `https` URL of the endpoint.
    pub url: String,
    /// Maximum number of concurrent requests, 1–10,000. Default 10.
    #[serde(default = "default_concurrency")]
    pub concurrency: u32,
    /// The secret with which the worker signs its requests; see [`crate::signature`]. Must not be empty. If it starts
    /// with `whsec_`, the rest is the base64-encoded key for the Standard Webhooks signature.
    pub secret: Secret,
    /// A PEM file of CA certificates to trust for an `https` endpoint, in addition to the public authorities and the
    /// system's trust store. The path is relative to the configuration file. Default: none.
    #[serde(default)]
    pub ca: Option<PathBuf>,
    /// The timeout of one request. Default `"30s"`; must not be 0. The attempt's own timeout also applies.
    #[serde(default = "default_timeout", with = "duration")]
    pub timeout: Duration,
    /// Whether private, loopback and link-local addresses may be called. Default false.
    #[serde(default)]
    pub allow_private: bool,
    /// Whether to follow redirects that preserve the method and body (307, 308), up to 5 of them. Default false.
    #[serde(default)]
    pub allow_redirects: bool,
    /// The build id of the application behind the URL, for rollouts. Default: none.
    #[serde(default)]
    pub build: Option<Name>,
    /// Additional labels of the worker, which jobs can require. Only the workers that deliver alert webhooks have them.
    #[serde(skip)]
    pub labels: Vec<(Name, Name)>,
    /// Set if the worker delivers an alert webhook. Its URL is then omitted from errors, results and logs, and
    /// no failure is permanent.
    #[serde(skip)]
    pub webhook: Option<WebhookDelivery>,
}

fn default_concurrency() -> u32 {
    10
}

fn default_timeout() -> Duration {
    Duration::from_secs(30)
}

/// A string that is redacted in debug output.
#[derive(Clone, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

impl HttpWorkerOptions {
    /// Validates the options without contacting the endpoint.
    pub fn validate(&self) -> Result<(), Error> {
        let reject = |field, value: &str, reason: String| {
            Err(Error::Option {
                field,
                value: value.to_owned(),
                reason,
            })
        };
        if self.kinds.is_empty() {
            return reject("http_worker.kinds", "[]", "must contain at least one kind".to_owned());
        }
        let pattern = |name: &&Name| !is_name(name.strip_suffix('*').unwrap_or(name)) && &***name != "*";
        let kind = |name: &&Name| !is_name(name) && &***name != ANY_KIND;
        let wrong = [
            ("http_worker.kinds", self.kinds.iter().find(kind)),
            ("http_worker.queues", self.queues.iter().find(pattern)),
            (
                "http_worker.tenants",
                self.tenants.iter().find(|tenant| !is_name(tenant)),
            ),
        ];
        for (field, name) in wrong {
            if let Some(name) = name {
                let reason = "must be 1 to 128 characters from A-Z a-z 0-9 . _ -; a queue may end with *, and the kind * \
                     matches all kinds";
                return reject(field, name, reason.to_owned());
            }
        }
        if let Some(build) = self.build.as_ref().filter(|build| !is_name(build)) {
            let reason = "must be 1 to 128 characters from A-Z a-z 0-9 . _ -";
            return reject("http_worker.build", &format!("{build:?}"), reason.to_owned());
        }
        if !(1..=10_000).contains(&self.concurrency) {
            let value = self.concurrency.to_string();
            return reject("http_worker.concurrency", &value, "must be 1 to 10,000".to_owned());
        }
        if self.secret.0.is_empty() {
            return reject("http_worker.secret", "\"\"", "must not be empty".to_owned());
        }
        above_zero("http_worker.timeout", self.timeout)?;
        let url = match self.url.parse::<Url>() {
            Ok(url) if matches!(url.scheme(), "http" | "https") && url.has_host() => url,
            Ok(_) => return reject("http_worker.url", &self.url, "must be an http or https URL".to_owned()),
            Err(error) => return reject("http_worker.url", &self.url, error.to_string()),
        };
        if let (false, Err(private)) = (self.allow_private, check_host(&url)) {
            return reject("http_worker.url", &self.url, private.to_string());
        }
        Ok(())
    }

    /// Checks that the file of CA certificates (`ca`), if any, can be loaded.
    pub fn check_files(&self) -> Result<(), Error> {
        let Some(file) = &self.ca else { return Ok(()) };
        muster_tls::web_authorities(file)
            .map(drop)
            .map_err(|reason| Error::Option {
                field: "http_worker.ca",
                value: file.display().to_string(),
                reason,
            })
    }

    pub(crate) fn definition(&self) -> Result<WorkerDefinition, Error> {
        self.validate()?;
        self.check_files()?;
        let handler = HttpHandler::new(self).map_err(|reason| Error::Option {
            field: "http_worker",
            value: self.name.to_string(),
            reason,
        })?;
        let mut labels = self.labels.clone();
        labels.extend(self.build.clone().map(|build| (BUILD_LABEL.into(), build)));
        labels.sort();
        let kinds = self.kinds.iter().map(|kind| &**kind);
        Ok(WorkerDefinition {
            name: self.name.clone(),
            class: WorkerClass {
                labels,
                ..worker_class(&self.tenants, &self.queues, kinds, self.concurrency)
            },
            concurrency: self.concurrency,
            handler: Arc::new(handler),
        })
    }
}

struct HttpHandler {
    client: Client,
    url: String,
    webhook: Option<WebhookDelivery>,
    secret: Secret,
    webhook_key: Vec<u8>,
    timeout: Duration,
    connections: Arc<Connections>,
}

impl HttpHandler {
    fn new(options: &HttpWorkerOptions) -> Result<Self, String> {
        let mut client = Client::builder()
            // A proxy would resolve names itself and bypass the address check.
            .no_proxy()
            .tls_backend_preconfigured(muster_tls::web_client(options.ca.as_deref())?)
            .connect_timeout(CONNECT_TIMEOUT.min(options.timeout))
            .pool_idle_timeout(IDLE_MAX)
            .user_agent(concat!("muster/", env!("CARGO_PKG_VERSION")))
            .redirect(redirects(options.allow_redirects, options.allow_private));
        if !options.allow_private {
            client = client.dns_resolver(Arc::new(PublicOnly));
        }
        Ok(Self {
            client: client.build().map_err(|error| error.to_string())?,
            url: options.url.clone(),
            webhook: options.webhook.clone(),
            webhook_key: webhook_key(&options.secret.0),
            secret: options.secret.clone(),
            timeout: options.timeout,
            connections: Arc::default(),
        })
    }
}

fn redirects(allowed: bool, allow_private: bool) -> redirect::Policy {
    if !allowed {
        return redirect::Policy::none();
    }
    redirect::Policy::custom(move |attempt| {
        let keeps_method = matches!(
            attempt.status(),
            StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT
        );
        let was_secure = attempt.previous().last().is_some_and(|url| url.scheme() == "https");
        let downgrade = was_secure && attempt.url().scheme() != "https";
        if !keeps_method || downgrade || attempt.previous().len() > REDIRECTS_MAX {
            return attempt.stop();
        }
        // IP literals bypass the resolver, so check them here.
        match check_host(attempt.url()) {
            Err(private) if !allow_private => attempt.error(private),
            _ => attempt.follow(),
        }
    })
}

impl Handler for HttpHandler {
    fn run(&self, job: JobContext) -> BoxFuture<'static, AttemptOutcome> {
        let mut body = job.job.payload.data.clone();
        if let Some(webhook) = &self.webhook {
            body = match webhook.body(body) {
                Ok(body) => body,
                Err(error) => return Box::pin(std::future::ready(delivery_outcome(error.into(), &job))),
            };
        }
        let now = SystemTime::now();
        let seconds = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let left = job
            .deadline
            .map(|deadline| deadline.duration_since(now).unwrap_or_default());
        let limit = Limit::new(self.timeout, left);
        let id = webhook_id(&job);
        let request = self
            .client
            .post(&self.url)
            .timeout(limit.time)
            .headers(headers(&job))
            .header("muster-signature", signature(&self.secret.0, seconds, &body))
            .header(
                "webhook-signature",
                webhook_signature(&self.webhook_key, &id, seconds, &body),
            )
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .body(body);
        let (connections, is_webhook) = (Arc::clone(&self.connections), self.webhook.is_some());
        Box::pin(async move {
            let outcome = tokio::select! {
                outcome = call(request, &job, &connections, &limit, is_webhook) => outcome,
                () = job.cancelled.cancelled() => AttemptOutcome::Cancelled,
            };
            if is_webhook {
                delivery_outcome(outcome, &job)
            } else {
                outcome
            }
        })
    }
}
