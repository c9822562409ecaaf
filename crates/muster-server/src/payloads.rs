//! Fetches large job payloads from the object store for delivery to workers.

use std::sync::Arc;

use muster_core::JobSpec;
use muster_node::{PayloadFault, PayloadSource};
use muster_object_storage::{Error, Payloads};
use tokio::sync::Semaphore;

/// The maximum number of payloads that a node fetches concurrently, which amounts to at most 64 MiB.
const FETCH_CONCURRENCY: usize = 4;

pub(crate) fn source(payloads: Payloads) -> PayloadSource {
    let permits = Arc::new(Semaphore::new(FETCH_CONCURRENCY));
    PayloadSource::new(move |spec| {
        let (payloads, permits) = (payloads.clone(), Arc::clone(&permits));
        Box::pin(async move {
            let _permit = permits.acquire_owned().await;
            fetch(&payloads, &spec).await
        })
    })
}

async fn fetch(payloads: &Payloads, spec: &JobSpec) -> Result<bytes::Bytes, PayloadFault> {
    let Some(blob) = spec.blob() else {
        return Ok(spec.payload.data.clone());
    };
    // There is no overall timeout, because a job would then be postponed forever on a slow link. The store times out if
    // no bytes arrive.
    payloads.get(blob).await.map_err(|error| match error {
        Error::Missing { .. } | Error::Tampered { .. } => PayloadFault::Lost(error.to_string()),
        _ => PayloadFault::Unreachable(error.to_string()),
    })
}
