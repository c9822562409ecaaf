//! Uploads payloads that are too large for the log to the object store. The job then carries only a reference.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use muster_core::{Blob, Feature, JobSpec};
use muster_object_storage::Payloads;
use muster_proto::v1;
use tokio::time::{Instant, timeout_at};

use crate::admission::pending::{Outcome, Pending};
use crate::api::Api;
use crate::bounds::JOBS_BYTES_MAX;
use crate::errors::Error;
use crate::validate::large_payload::LargePayloadPolicy;

/// The maximum number of large payloads that one call uploads to the object store concurrently.
const CONCURRENT_UPLOADS: usize = 16;

impl Api {
    /// Returns whether this node can currently store payloads that are too large for the log in the object store, and
    /// otherwise why not.
    pub(crate) fn large_payloads(&self) -> LargePayloadPolicy {
        if self.payloads().is_none() {
            LargePayloadPolicy::NoObjectStore
        } else if !self.has(Feature::LargePayloads) {
            LargePayloadPolicy::NeedsUpgrade
        } else {
            LargePayloadPolicy::Stored(JOBS_BYTES_MAX)
        }
    }

    fn writable_payloads(&self) -> Result<Payloads, Error> {
        self.require_writable()?;
        self.payloads().cloned().ok_or_else(store_not_configured)
    }

    /// Uploads the payloads that are destined for the object store and have not been uploaded yet. Rejects each job
    /// whose upload fails.
    pub(crate) async fn store_payloads(
        &self,
        mut pending: Pending,
        deadline: Instant,
        outcomes: &mut [Option<Outcome>],
    ) -> Pending {
        let planned: Vec<_> = pending
            .wanted
            .iter_mut()
            .map(|wanted| take_pending_upload(&mut wanted.spec))
            .collect();
        if planned.iter().all(Option::is_none) {
            return pending;
        }
        let put = |planned: Option<(Blob, Bytes)>| {
            let payloads = self.writable_payloads();
            async move { store(payloads, planned?, deadline).await.err() }
        };
        let refused = futures::stream::iter(planned)
            .map(put)
            .buffered(CONCURRENT_UPLOADS)
            .collect()
            .await;
        pending.reject(refused, outcomes)
    }

    /// Uploads the large payloads of jobs that are accepted atomically. Fails if any upload fails.
    pub(crate) async fn store_all(&self, jobs: &mut [JobSpec], deadline: Instant) -> Result<(), Error> {
        let planned: Vec<_> = jobs.iter_mut().filter_map(take_pending_upload).collect();
        let puts = futures::stream::iter(planned).map(|planned| store(self.writable_payloads(), planned, deadline));
        puts.buffered(CONCURRENT_UPLOADS).try_collect().await
    }

    /// Gives a redriven job its own copy of the original's large payload. Returns `false` if that payload no longer
    /// exists.
    pub(crate) async fn copy_payload(&self, spec: &mut JobSpec, deadline: Instant) -> Result<bool, Error> {
        let Some(from) = spec.blob().cloned() else {
            return Ok(true);
        };
        let payloads = self.writable_payloads()?;
        let to = Blob {
            cluster: self.raft().status().cluster,
            job: spec.id,
            stored_at: self.raft().clock(),
            ..from.clone()
        };
        match timeout_at(deadline, payloads.copy(&from, &to)).await {
            Ok(Ok(())) => {
                spec.set_blob(Some(to));
                Ok(true)
            }
            Ok(Err(muster_object_storage::Error::Missing { .. })) => Ok(false),
            Ok(Err(error)) => Err(Error::NotDone(format!("could not copy the payload: {error}"))),
            Err(_) => Err(Error::DeadlinePassed("timed out copying the payload")),
        }
    }

    /// Fills in the job's payload if it is in the object store. If the read fails, the job is returned without the
    /// payload.
    pub(crate) async fn fetch_payload(&self, spec: &JobSpec, job: &mut v1::Job, deadline: Instant) {
        let (Some(blob), Some(payload), Some(payloads)) = (spec.blob(), &mut job.payload, self.payloads()) else {
            return;
        };
        match timeout_at(deadline, payloads.get(blob)).await {
            Ok(Ok(data)) => payload.data = data,
            Ok(Err(error)) => tracing::warn!(job = %spec.id, %error, "could not read a payload from the object store"),
            Err(_) => tracing::warn!(job = %spec.id, "timed out reading a payload from the object store"),
        }
    }
}

/// Removes and returns the payload of a job that references the object store but still holds its data.
fn take_pending_upload(spec: &mut JobSpec) -> Option<(Blob, Bytes)> {
    let blob = spec.blob().filter(|_| spec.bytes_to_fetch() == 0).cloned()?;
    Some((blob, std::mem::take(&mut spec.payload.data)))
}

async fn store(payloads: Result<Payloads, Error>, (blob, data): (Blob, Bytes), deadline: Instant) -> Result<(), Error> {
    let payloads = payloads?;
    match timeout_at(deadline, payloads.put(&blob, data)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(Error::NotDone(format!("could not store the payload: {error}"))),
        Err(_) => Err(Error::DeadlinePassed("timed out storing the payload")),
    }
}

fn store_not_configured() -> Error {
    Error::NotDone("no url is configured in [payloads] on this node".to_owned())
}
