//! Writes attempt events to the process log. Each event includes the job, kind and attempt as fields, because the
//! attempt's span may be filtered out.

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;

use super::context::Context;

/// An attempt that loses its lease with at most this much time left is logged as timed out. The margin covers the
/// delivery latency and the error in the node's estimate of cluster time.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(1);

/// Logs the outcome of an attempt whose handler has returned, unless it succeeded.
pub(super) fn attempt_finished(context: &Context, outcome: &Outcome) {
    let job = context.job_id();
    let (kind, attempt, max_attempts) = (context.kind(), context.attempt(), context.max_attempts());
    match outcome {
        Outcome::Failed(failed) => {
            let error = failed.error.clone().unwrap_or_default();
            let (class, error) = (error.class, error.message);
            tracing::warn!(%job, kind, attempt, max_attempts, class, error, "attempt failed");
        }
        Outcome::Snoozed(v1::Snoozed { delay, .. }) => tracing::debug!(%job, kind, attempt, ?delay, "job snoozed"),
        Outcome::Throttled(v1::Throttled { key, retry_after, .. }) => {
            tracing::debug!(%job, kind, attempt, key, ?retry_after, "job throttled");
        }
        Outcome::Suspended(_) => tracing::debug!(%job, kind, attempt, "job suspended"),
        Outcome::Continued(_) => tracing::debug!(%job, kind, attempt, "job continued"),
        Outcome::Cancelled(_) => tracing::debug!(%job, kind, attempt, "attempt cancelled"),
        Outcome::Preempted(_) => tracing::debug!(%job, kind, attempt, "attempt handed back"),
        Outcome::Succeeded(_) => {}
    }
}

/// Logs that the cluster accepted a failure report and that the job is now dead.
pub(super) fn dead(context: &Context) {
    let job = context.job_id();
    let (kind, attempt) = (context.kind(), context.attempt());
    tracing::error!(%job, kind, attempt, "job is dead and will not be retried unless it is redriven");
}

/// Logs that an attempt lost its lease or timed out while its handler was running.
pub(super) fn lease_lost(context: &Context, blocking: bool) {
    let job = context.job_id();
    let (kind, attempt, max_attempts) = (context.kind(), context.attempt(), context.max_attempts());
    if context.time_left().is_some_and(|left| left <= TIMEOUT_MARGIN) {
        tracing::warn!(%job, kind, attempt, max_attempts, blocking, "attempt timed out");
    } else {
        tracing::warn!(%job, kind, attempt, blocking, "lease lost; stopping the attempt so the job can be retried");
    }
}

/// Logs that the cluster rejected an attempt's outcome because the lease had been lost.
pub(super) fn too_late(context: &Context) {
    let job = context.job_id();
    let (kind, attempt) = (context.kind(), context.attempt());
    tracing::warn!(%job, kind, attempt, "lease lost before the outcome was reported; the job will be retried");
}

/// Logs that the cluster rejected a successful outcome because it rejected a child job.
pub(super) fn child_job_rejected(context: &Context) {
    let job = context.job_id();
    let (kind, attempt) = (context.kind(), context.attempt());
    tracing::warn!(%job, kind, attempt, "attempt failed because a child job was rejected; see the job's error");
}
