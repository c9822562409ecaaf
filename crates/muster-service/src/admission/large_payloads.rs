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
use crate::validate::large_payload::Large;

/// Payloads of one call that are on their way at once.
const AT_ONCE: usize = 16;

impl Api {
    /// What becomes of large payloads.
    pub(crate) fn large_payloads(&self) -> Large {
        if self.payloads().is_none() {
            Large::NoPlace
        } else if !self.has(Feature::LargePayloads) {
            Large::Later
        } else {
            Large::Stored(JOBS_BYTES_MAX)
        }
    }

    /// Stores the payloads of all jobs that still have one and say where it is to lie. Jobs whose payload cannot be stored are refused.
    pub(crate) async fn store_payloads(
        &self,
        mut pending: Pending,
        deadline: Instant,
        outcomes: &mut [Option<Outcome>],
    ) -> Pending {
        let planned: Vec<_> = pending.wanted.iter_mut().map(|wanted| away(&mut wanted.spec)).collect();
        if planned.iter().all(Option::is_none) {
            return pending;
        }
        let put = |planned: Option<(Blob, Bytes)>| {
            let payloads = self.payloads().cloned();
            async move { store(payloads, planned?, deadline).await.err() }
        };
        let refused = futures::stream::iter(planned)
            .map(put)
            .buffered(AT_ONCE)
            .collect()
            .await;
        pending.refuse(refused, outcomes)
    }

    /// Stores the payloads of jobs that are accepted all or none.
    pub(crate) async fn store_all(&self, jobs: &mut [JobSpec], deadline: Instant) -> Result<(), Error> {
        let planned: Vec<_> = jobs.iter_mut().filter_map(away).collect();
        let puts = futures::stream::iter(planned).map(|planned| store(self.payloads().cloned(), planned, deadline));
        puts.buffered(AT_ONCE).try_collect().await
    }

    /// A job that revives another one gets a payload of its own. False: there is none any more.
    pub(crate) async fn copy_payload(&self, spec: &mut JobSpec, deadline: Instant) -> Result<bool, Error> {
        let Some(from) = spec.blob().cloned() else {
            return Ok(true);
        };
        let payloads = self.payloads().ok_or_else(no_place)?;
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

    /// Adds the payload of a job if it lies in the object store. The job is shown all the same if that does not answer.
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

/// Takes the payload out of a job that says where it is to lie.
fn away(spec: &mut JobSpec) -> Option<(Blob, Bytes)> {
    let blob = spec.blob().filter(|_| spec.bytes_away() == 0).cloned()?;
    Some((blob, std::mem::take(&mut spec.payload.data)))
}

async fn store(payloads: Option<Payloads>, (blob, data): (Blob, Bytes), deadline: Instant) -> Result<(), Error> {
    let payloads = payloads.ok_or_else(no_place)?;
    match timeout_at(deadline, payloads.put(&blob, data)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(Error::NotDone(format!("could not store the payload: {error}"))),
        Err(_) => Err(Error::DeadlinePassed("timed out storing the payload")),
    }
}

fn no_place() -> Error {
    Error::NotDone("no url is configured in [payloads] on this node".to_owned())
}
