//! Payloads that are too large for the log: the node fetches them before it hands their jobs out, so workers notice nothing.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use muster_core::{Assignment, AttemptOutcome, AttemptReport, JobError, JobSpec, Millis};

/// How long a job waits whose payload cannot be fetched at the moment.
const PAUSE: Millis = 10_000;

/// Why a payload is not here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PayloadFault {
    /// Nobody has it any more: the job cannot run.
    Lost(String),
    /// It may be there later.
    Unreachable(String),
}

type Fetch = dyn Fn(Arc<JobSpec>) -> BoxFuture<'static, Result<Bytes, PayloadFault>> + Send + Sync;

/// Fetches payloads of jobs that say where theirs lie.
#[derive(Clone)]
pub struct PayloadSource(Arc<Fetch>);

impl fmt::Debug for PayloadSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PayloadSource")
    }
}

impl PayloadSource {
    /// `fetch` must end by itself.
    pub fn new(
        fetch: impl Fn(Arc<JobSpec>) -> BoxFuture<'static, Result<Bytes, PayloadFault>> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(fetch))
    }

    pub(super) async fn fetch(&self, job: &Assignment) -> Result<Bytes, PayloadFault> {
        (self.0)(Arc::clone(&job.spec)).await
    }
}

/// How an attempt ends whose payload is not here.
pub(super) fn not_here(job: &Assignment, fault: PayloadFault) -> AttemptReport {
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
            why: error(format!("the payload cannot be fetched: {why}")),
        },
    };
    AttemptReport {
        job: job.spec.id,
        lease: job.lease,
        outcome,
    }
}
