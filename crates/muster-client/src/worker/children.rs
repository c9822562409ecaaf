//! Jobs that a handler makes.

use muster_proto::v1;
use muster_proto::v1::batch_service_client::BatchServiceClient;

use super::context::Context;
use super::failure::JobError;
use crate::connection::rpc::rpc;
use crate::encryption::codec::Codec;
use crate::error::{Error, Result};
use crate::jobs::definition::{Enqueue, Job};
use crate::jobs::new_job::NewJob;

/// Children of one job, and their bytes. A report with more would not fit into a message.
const CHILDREN_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;

/// What is enqueued with the success of an attempt.
#[derive(Debug, Default)]
pub(super) struct Children {
    pub(super) jobs: Vec<v1::JobSpec>,
    bytes: usize,
}

impl Children {
    pub(super) fn add(&mut self, codec: &Codec, tenant: &str, job: NewJob) -> Result<()> {
        let call = job.spec.id.clone();
        let spec = job.sealed_in(codec, tenant, &call)?;
        let (count, bytes) = (self.jobs.len() + 1, self.bytes + spec_bytes(&spec));
        if count > CHILDREN_MAX || bytes > BYTES_MAX {
            let message = format!("{count} with {bytes} bytes given, allowed are {CHILDREN_MAX} with {BYTES_MAX}");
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

/// What a job takes in a message.
pub(super) fn spec_bytes(spec: &v1::JobSpec) -> usize {
    const FRAMING: usize = 8;
    FRAMING + muster_proto::encoded_len(spec)
}

/// The next attempt would bring the same.
fn refused(error: Error) -> JobError {
    JobError::permanent(error.to_string()).with_class("ChildRefused")
}

impl Context {
    /// Has a job enqueued in the very log entry in which this attempt succeeds, and not at all if it does not. So the child comes exactly once,
    /// however often the handler runs. It has the tenant and the batch of this job. At most 10,000, with 16 MiB together.
    pub fn enqueue_on_success<J: Job>(&self, job: &J) -> Result<(), JobError> {
        self.enqueue_on_success_with(NewJob::typed(job, Enqueue::new()).map_err(refused)?)
    }

    /// The same with options, or without a Rust type. It has no id or idempotency key of its own.
    pub fn enqueue_on_success_with(&self, job: NewJob) -> Result<(), JobError> {
        self.children()
            .lock()
            .add(self.steps().codec(), self.tenant(), job)
            .map_err(refused)
    }

    /// Adds up to 10,000 jobs to the batch of this one at once, all or none, also if it is sealed. They stay if this attempt fails later, so
    /// give them ids or idempotency keys that the next attempt gives again.
    pub async fn extend_batch(&self, jobs: impl IntoIterator<Item = NewJob>) -> Result<()> {
        let client = self.steps().client().with_tenant(self.tenant())?;
        let mut jobs: Vec<_> = jobs.into_iter().map(|job| job.spec).collect();
        if jobs.is_empty() {
            return Ok(());
        }
        for job in &mut jobs {
            client.codec().seal_job(self.tenant(), job)?;
        }
        let message = v1::ExtendBatchRequest {
            job_id: self.job_id().to_string(),
            fence: self.fence(),
            jobs,
        };
        let sent = client.call(rpc!(BatchServiceClient::extend_batch), message);
        sent.await.map(drop)
    }
}
