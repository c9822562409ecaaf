//! Downloads large payloads before their jobs are delivered, so that workers need no access to the object store.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use muster_core::{Assignment, AttemptOutcome, AttemptReport, JobError, JobSpec, Millis};

use super::size::{message_bytes, too_large};

/// How long a job is postponed, without counting the attempt, if its payload is temporarily unavailable from object
/// storage.
const PAUSE: Millis = 10_000;

/// The reason why a job's payload could not be loaded from object storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PayloadFault {
    /// The payload no longer exists, so the job cannot run.
    Lost(String),
    /// The payload cannot be loaded now, but may be available later.
    Unreachable(String),
}

type Fetch = dyn Fn(Arc<JobSpec>) -> BoxFuture<'static, Result<Bytes, PayloadFault>> + Send + Sync;

/// A function that downloads a job's payload if the payload is in object storage.
#[derive(Clone)]
pub struct PayloadSource(Arc<Fetch>);

impl fmt::Debug for PayloadSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PayloadSource")
    }
}

impl PayloadSource {
    /// Creates a source from `fetch`, which downloads a job's payload and must enforce its own timeout.
    pub fn new(
        fetch: impl Fn(Arc<JobSpec>) -> BoxFuture<'static, Result<Bytes, PayloadFault>> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(fetch))
    }

    pub(super) async fn fetch(&self, job: &Assignment) -> Result<Bytes, PayloadFault> {
        (self.0)(Arc::clone(&job.spec)).await
    }
}

/// Returns the job with its payload loaded. If the payload cannot be loaded or the job exceeds `bytes_max`, returns the
/// report that ends its attempt.
pub(crate) async fn with_payload(
    source: Option<&PayloadSource>,
    job: Assignment,
    bytes_max: usize,
) -> Result<Assignment, AttemptReport> {
    if message_bytes(&job) > bytes_max {
        return Err(too_large(&job, bytes_max));
    }
    if job.spec.bytes_to_fetch() == 0 {
        return Ok(job);
    }
    match load(source, &job).await {
        Ok(data) => {
            let spec = Arc::new(job.spec.with_payload_at(data));
            Ok(Assignment { spec, ..job })
        }
        Err(fault) => Err(payload_fault_report(&job, fault)),
    }
}

async fn load(source: Option<&PayloadSource>, job: &Assignment) -> Result<Bytes, PayloadFault> {
    let loaded = match source {
        Some(source) => source.fetch(job).await,
        None => Err(PayloadFault::Unreachable(
            "no url is configured in [payloads] on this node".to_owned(),
        )),
    };
    loaded.inspect_err(|fault| tracing::warn!(job = %job.spec.id, ?fault, "the payload of a job cannot be loaded"))
}

/// Returns the report that ends an attempt whose payload could not be loaded.
fn payload_fault_report(job: &Assignment, fault: PayloadFault) -> AttemptReport {
    let error = |message: String| JobError {
        class: "PayloadNotHere".into(),
        message: message.into(),
        details: "".into(),
    };
    let outcome = match fault {
        PayloadFault::Lost(why) => AttemptOutcome::Failed {
            error: error(format!("the payload is lost: {why}")),
            retryable: false,
            retry_after: 0,
        },
        PayloadFault::Unreachable(why) => AttemptOutcome::Snoozed {
            delay: PAUSE,
            why: error(format!("could not fetch the payload: {why}")),
        },
    };
    AttemptReport {
        job: job.spec.id,
        lease: job.lease,
        outcome,
    }
}
