//! Enqueues a copy of a job.

use muster_core::{Core, JobSpec, Right};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

/// Returns whether a metadata entry applies to a copy with this payload. Most reserved entries describe the origin of
/// the original, but workers need two of them to read the payload.
fn is_copied(key: &str, payload: &v1::Payload) -> bool {
    match key {
        "muster-unset" => true,
        "muster-event" => is_encrypted(payload),
        _ => !key.starts_with("muster-"),
    }
}

fn is_encrypted(payload: &v1::Payload) -> bool {
    payload.content_type.starts_with("application/vnd.muster.encrypted")
}

impl Api {
    pub(crate) async fn copy_job(
        &self,
        caller: Caller,
        request: v1::CopyJobRequest,
    ) -> Result<v1::CopyJobResponse, Error> {
        let id = validate::job_id("id", &request.id)?;
        validate::optional_id("new_id", &request.new_id)?;
        caller.access.check(Right::ReadPayloads, &caller.tenant)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let row = self.find(tenant, id, caller.deadline).await?;
        self.notes().record_job_read(&caller.access, &row);
        let keeps_payload = request.payload.is_none();
        let payload = match request.payload {
            Some(payload) => payload,
            None => self.payload_to_copy(&row.spec, caller.deadline).await?,
        };
        // A replay has the original's options as explicit values, and no start time.
        let mut job = convert::options::spec(&row.replayed(id, 0, 0, self.raft().read(Core::level)), true);
        job.id = request.new_id;
        job.unique = None;
        job.wait_for = row.spec.wait().map(|wait| Box::new(convert::events::wait(wait)));
        job.metadata.retain(|key, _| is_copied(key, &payload));
        let is_bound_to_kind = keeps_payload && is_encrypted(&payload) && !job.metadata.contains_key("muster-event");
        if let Some(hook) = job.on_failure.as_mut().filter(|hook| hook.payload == job.payload) {
            hook.payload = Some(payload.clone());
        }
        job.payload = Some(payload);
        if !request.kind.is_empty() && request.kind != job.kind {
            validate::absent(
                &[("kind", is_bound_to_kind)],
                "the original's kind, for which the payload is encrypted",
            )?;
            job.kind = request.kind;
        }
        if !request.queue.is_empty() {
            job.queue = request.queue;
        }
        if request.priority != 0 {
            job.priority = request.priority;
        }
        let response = self.enqueue(caller, v1::EnqueueRequest { job: Some(job) }).await?;
        Ok(v1::CopyJobResponse { job: response.job })
    }

    /// Returns the job's payload, which may be in the object store.
    async fn payload_to_copy(&self, spec: &JobSpec, deadline: Instant) -> Result<v1::Payload, Error> {
        let mut job = v1::Job {
            payload: Some(convert::payload(&spec.payload)),
            ..v1::Job::default()
        };
        self.fetch_payload(spec, &mut job, deadline).await;
        job.payload
            .filter(|payload| spec.blob().is_none() || !payload.data.is_empty())
            .ok_or_else(|| Error::NotDone("could not read the payload from the object store".to_owned()))
    }
}
