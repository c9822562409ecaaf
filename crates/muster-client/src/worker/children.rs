//! Enqueueing jobs from within a handler.

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::batch_service_client::BatchServiceClient;

use super::capacity::capacity_delay;
use super::context::Context;
use super::durable::IN_STEP_FUNCTION;
use super::failure::JobError;
use crate::connection::rpc::rpc;
use crate::encryption::codec::Codec;
use crate::error::{Error, Reason, Result};
use crate::jobs::definition::Job;
use crate::jobs::hooks::{level_6_option, unsupported_option};
use crate::jobs::new_job::NewJob;
use crate::jobs::options::Enqueue;

/// Maximum number and total size of the child jobs that one attempt can enqueue. A larger completion report would not
/// fit into a message.
const CHILDREN_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;
const SNOOZE_MIN: Duration = Duration::from_secs(1);

/// The child jobs that are enqueued if an attempt succeeds.
#[derive(Debug, Default)]
pub(super) struct Children {
    pub(super) jobs: Vec<v1::JobSpec>,
    bytes: usize,
    /// The job's next generation, if the handler has asked for one.
    pub(super) continuation: Option<Box<v1::Continued>>,
    /// The latest rejection of [`Context::extend_batch`] for a temporary lack of capacity.
    batch_rejection: Option<Box<Reason>>,
}

impl Children {
    /// Takes the job's next generation together with the child jobs.
    pub(super) fn take_continuation(&mut self) -> Option<Box<v1::Continued>> {
        let mut next = self.continuation.take()?;
        next.children = std::mem::take(&mut self.jobs);
        Some(next)
    }

    pub(super) fn add(&mut self, codec: &Codec, tenant: &str, job: NewJob) -> Result<()> {
        let call = job.spec.id.clone();
        let spec = job.into_sealed_spec(codec, tenant, &call)?;
        let (count, bytes) = (self.jobs.len() + 1, self.bytes + spec_bytes(&spec));
        if count > CHILDREN_MAX || bytes > BYTES_MAX {
            let message =
                format!("the limit is {CHILDREN_MAX} jobs and {BYTES_MAX} bytes, got {count} jobs and {bytes} bytes");
            return Err(Error::Invalid {
                field: "children",
                message,
            });
        }
        self.jobs.push(spec);
        self.bytes = bytes;
        Ok(())
    }
}

/// Returns the encoded size of a job within a message.
pub(super) fn spec_bytes(spec: &v1::JobSpec) -> usize {
    const FRAMING: usize = 8;
    FRAMING + muster_proto::encoded_len(spec)
}

/// Converts the error for an invalid child job into a permanent failure of its parent, because the next attempt would
/// create the same child.
pub(super) fn child_rejected(error: Error) -> JobError {
    JobError::permanent(error.to_string()).with_class("ChildRefused")
}

impl Context {
    /// Enqueues a child job atomically with the success of this attempt.
    ///
    /// If the attempt does not succeed, the child is not enqueued, so it is created exactly once however many times the
    /// handler runs. The child belongs to this job's tenant and batch. An attempt can have at most 10,000 children,
    /// with a total size of 16 MiB.
    ///
    /// Call this method outside [`Self::step`], because later runs skip a stored step. If a step has called it, the
    /// worker logs the warning `CallMayBeSkipped`, and the job fails permanently instead of being suspended.
    pub fn enqueue_on_success<J: Job>(&self, job: &J) -> Result<(), JobError> {
        self.enqueue_on_success_with(NewJob::typed(job, Enqueue::new()).map_err(child_rejected)?)
    }

    /// Like [`Self::enqueue_on_success`], but for a job with options or without a Rust type. The child cannot have its
    /// own ID or idempotency key.
    pub fn enqueue_on_success_with(&self, job: NewJob) -> Result<(), JobError> {
        let unsupported = |error: Error| JobError::retry(error.to_string()).with_class("ChildRefused");
        self.check_options(&job.spec).map_err(unsupported)?;
        self.children()
            .lock()
            .add(self.steps().codec(), self.tenant(), job)
            .map_err(child_rejected)?;
        self.steps().waits().note_follow_up();
        if let Ok(name) = IN_STEP_FUNCTION.try_with(String::clone) {
            self.warn_of_skip(&format!(
                "step {name:?} called `enqueue_on_success`, so a retry that skips the step loses the follow-up job; \
                call `enqueue_on_success` outside the step"
            ));
        }
        Ok(())
    }

    /// Atomically adds up to 10,000 jobs to this job's batch, even if the batch is sealed.
    ///
    /// The jobs are enqueued immediately and remain if this attempt later fails, so give them IDs or idempotency keys
    /// that the next attempt will reuse.
    ///
    /// If a quota, the backlog or the memory stays full and the handler propagates the error, the job is snoozed.
    pub async fn extend_batch(&self, jobs: impl IntoIterator<Item = NewJob>) -> Result<()> {
        let client = self.steps().client().with_tenant(self.tenant())?;
        let mut jobs: Vec<_> = jobs.into_iter().map(|job| job.spec).collect();
        if jobs.is_empty() {
            return Ok(());
        }
        jobs.iter().try_for_each(|job| self.check_options(job))?;
        let sending = crate::spans::send(&mut jobs);
        for job in &mut jobs {
            client.codec().seal_job(self.tenant(), job)?;
        }
        let message = v1::ExtendBatchRequest {
            job_id: self.job_id().to_string(),
            fence: self.fence(),
            jobs,
        };
        let call = || client.call_unless_full(rpc!(BatchServiceClient::extend_batch), message.clone());
        let result = Box::pin(self.call_with_capacity(call)).await.map(drop);
        sending.record(&result);
        if let Err(error) = &result
            && capacity_delay(error).is_some()
        {
            self.children().lock().batch_rejection = error.reason().cloned().map(Box::new);
        }
        result
    }

    /// Fails if the job has an option that the cluster would ignore.
    pub(super) fn check_options(&self, job: &v1::JobSpec) -> Result<()> {
        match level_6_option([job]) {
            Some(field) if !self.has_level_6() => Err(unsupported_option(field)),
            _ => Ok(()),
        }
    }

    /// Converts a propagated rejection of [`Self::extend_batch`] into a snooze.
    pub(super) fn snooze_if_batch_rejected(&self, error: JobError) -> JobError {
        match &self.children().lock().batch_rejection {
            // Wrappers such as `anyhow` hide the error's type, but preserve its text.
            Some(reason) if error.is_propagated() && error.message().contains(&reason.reason) => {
                JobError::snooze(reason.retry_after.unwrap_or_default().max(SNOOZE_MIN))
                    .with_class(error.class())
                    .with_message(error.message())
            }
            _ => error,
        }
    }
}
