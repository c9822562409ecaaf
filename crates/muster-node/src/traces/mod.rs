//! Exports the spans of sampled and debug jobs over OTLP/HTTP.
//!
//! When such a job finishes, the leader derives its spans from the job's row and puts them in a bounded queue. A task sends them in batches.
//! If the queue is full, the spans are dropped, so a slow receiver never delays `apply`.

mod options;
mod otlp;
mod settings;
mod timeline;

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use metrics::counter;
use muster_core::{Event, NodeId};
use reqwest::{Client, Response, Url};
use tokio::sync::mpsc;

pub use self::options::TracingOptions;
use self::otlp::{JobTrace, TraceContext};
use self::settings::Settings;
use crate::local::retry_after;

/// Maximum number of finished jobs whose trace spans are waiting to be exported.
const QUEUE_MAX: usize = 4_096;
/// Maximum number of jobs whose trace spans are exported in one OTLP request.
const BATCH_MAX: usize = 128;
/// How long the span exporter waits after a request with fewer than the maximum number of jobs, so that more can
/// accumulate.
const BATCH_PAUSE: Duration = Duration::from_millis(100);
/// The delay before each retry of a failed OTLP export request.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];
/// The longest `Retry-After` that is honoured, so that one response cannot suspend the export for hours.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(1);
/// The maximum size of a response body that is examined for rejected spans.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// The queue of finished jobs whose trace spans a background task exports. The task exits when this is dropped.
#[derive(Debug)]
pub(crate) struct TraceQueue(mpsc::Sender<JobTrace>);

impl TraceQueue {
    /// Starts the export task. Returns `None` if the environment disables the export.
    pub(crate) fn start(options: &TracingOptions, node: NodeId) -> Result<Option<Self>, String> {
        let Some(settings) = Settings::load(options)? else {
            tracing::info!(
                "spans are not exported, because OTEL_SDK_DISABLED or OTEL_TRACES_EXPORTER disables the export"
            );
            return Ok(None);
        };
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        let exporter = Exporter {
            client: settings.client()?,
            url: settings.url,
            resource: settings.resource,
            node,
        };
        tokio::spawn(exporter.run(receiver));
        Ok(Some(Self(sender)))
    }

    /// Queues the trace spans of the jobs that finished in a log entry, if their trace is sampled or they are in debug
    /// mode. Never blocks.
    pub(crate) fn offer(&self, events: &[Event]) {
        for event in events {
            if let Event::JobEnded(row) = event
                && row.merged_into.is_none()
                && let Some(context) = TraceContext::of(&row.spec)
            {
                match self.0.try_reserve() {
                    Ok(permit) => permit.send(JobTrace::new(context, row)),
                    Err(_) => count("dropped", 1),
                }
            }
        }
    }
}

fn count(outcome: &'static str, jobs: usize) {
    counter!("muster_traced_jobs_total", "outcome" => outcome).increment(jobs as u64);
}

struct Exporter {
    client: Client,
    url: Url,
    resource: BTreeMap<String, String>,
    node: NodeId,
}

struct Failure {
    reason: String,
    is_retryable: bool,
    /// The delay that the receiver requested before the next request, or zero.
    retry_after: Duration,
}

impl Exporter {
    async fn run(self, mut queue: mpsc::Receiver<JobTrace>) {
        let (mut batch, mut is_failing) = (Vec::new(), false);
        while queue.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let body = otlp::request(&self.resource, self.node, &batch).to_string();
            let sent = self.send(body.into()).await;
            count(if sent.is_ok() { "exported" } else { "failed" }, batch.len());
            match (&sent, is_failing) {
                (Err(Failure { reason, .. }), false) => {
                    tracing::warn!(%reason, "could not export spans; they are discarded until the OTLP receiver accepts them");
                }
                (Ok(()), true) => tracing::info!("the OTLP receiver accepts spans again"),
                _ => {}
            }
            is_failing = sent.is_err();
            if let Err(failure) = sent {
                tokio::time::sleep(failure.retry_after).await;
            }
            if batch.len() < BATCH_MAX {
                tokio::time::sleep(BATCH_PAUSE).await;
            }
            batch.clear();
        }
    }

    async fn send(&self, body: Bytes) -> Result<(), Failure> {
        for delay in RETRY_DELAYS {
            match self.send_once(body.clone()).await {
                Err(failure) if failure.is_retryable => tokio::time::sleep(delay.max(failure.retry_after)).await,
                outcome => return outcome,
            }
        }
        self.send_once(body).await
    }

    async fn send_once(&self, body: Bytes) -> Result<(), Failure> {
        let response = self.client.post(self.url.clone()).body(body).send().await;
        let response = response.map_err(unreachable_receiver)?;
        let status = response.status();
        if status.is_success() {
            let rejection = read_body(response).await.and_then(|body| otlp::rejection(&body));
            // The OTLP specification forbids retrying a request that was partially accepted.
            return rejection.map_or(Ok(()), |reason| {
                Err(Failure {
                    reason,
                    is_retryable: false,
                    retry_after: Duration::ZERO,
                })
            });
        }
        let requested = retry_after(response.headers(), SystemTime::now());
        Err(Failure {
            reason: format!("the receiver returned {status}"),
            // The OTLP specification allows retries only for these statuses.
            is_retryable: matches!(status.as_u16(), 429 | 502..=504),
            retry_after: requested.unwrap_or_default().min(RETRY_AFTER_MAX),
        })
    }
}

/// Returns `None` if the body is incomplete or too large.
async fn read_body(mut response: Response) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.ok()? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return None;
        }
        body.extend_from_slice(&chunk);
    }
    Some(body)
}

fn unreachable_receiver(error: reqwest::Error) -> Failure {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
    Failure {
        reason: causes.map(ToString::to_string).collect::<Vec<_>>().join(": "),
        is_retryable: true,
        retry_after: Duration::ZERO,
    }
}
