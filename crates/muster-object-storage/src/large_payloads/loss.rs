//! Distinguishes a job payload that is permanently lost from one that is unreadable because the URL temporarily leads
//! to the wrong object store.
//!
//! A gateway without a route responds with 404, a maintenance page has the wrong content, and an unmounted volume is
//! empty. A payload therefore counts as lost only if the store lists an object that is at least as old, both before and
//! after a second attempt to read it. Normally that object is a marker, `payloads-CLUSTER/markers/TIME`, which is
//! written before the first payload. The time prevents a marker written to a wrongly configured store from confirming
//! the loss of older payloads.

use bytes::Bytes;
use muster_core::{Blob, Timestamp};

use super::Payloads;
use crate::error::{Error, Result};

const MARKERS: &str = "markers";
/// The number of stored payloads examined to confirm that an object store is the right one if it has no marker object,
/// as when release 0.2 filled it.
const SAMPLE: usize = 1_000;

impl Payloads {
    /// Ensures that the object store has a marker object that is no newer than this payload. The marker later proves
    /// that a missing payload was looked for in the right store.
    pub(super) async fn mark(&self, blob: &Blob) -> Result<()> {
        let known = *self.marked.lock();
        if known.is_some_and(|(cluster, since)| cluster == blob.cluster && since <= blob.stored_at) {
            return Ok(());
        }
        // If the listing fails, a second marker does no harm.
        let found = self.marker_before(blob).await.unwrap_or_default();
        if found.is_none() {
            let repository = self.location.payloads(blob.cluster);
            let path = repository.at(MARKERS, &format!("{:016x}", blob.stored_at));
            repository.put(&path, Bytes::from_static(b"muster")).await?;
        }
        *self.marked.lock() = Some((blob.cluster, found.unwrap_or(blob.stored_at)));
        Ok(())
    }

    /// Runs `attempt`, which reads or copies a payload. Reports the payload as missing or corrupt only if a second try
    /// also fails and the object store is confirmed to be the one that the payload was written to.
    pub(super) async fn confirming_loss<T, F>(&self, blob: &Blob, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let is_loss = |outcome: &Result<T>| matches!(outcome, Err(Error::Missing { .. } | Error::Tampered { .. }));
        let first = attempt().await;
        if !is_loss(&first) {
            return first;
        }
        self.confirm_store(blob).await?;
        let second = attempt().await;
        if is_loss(&second) {
            self.confirm_store(blob).await?;
        }
        second
    }

    async fn confirm_store(&self, blob: &Blob) -> Result<()> {
        if self.marker_before(blob).await?.is_some() {
            return Ok(());
        }
        let others = self.stored(blob.cluster).next(SAMPLE).await?;
        if others.iter().any(|other| other.stored_at <= blob.stored_at) {
            return Ok(());
        }
        let url = self.location.to_string();
        Err(Error::StoreUnconfirmed { url })
    }

    async fn marker_before(&self, blob: &Blob) -> Result<Option<Timestamp>> {
        let markers = self.location.payloads(blob.cluster).list(MARKERS, None).await?;
        let times = markers
            .iter()
            .filter_map(|marker| u64::from_str_radix(marker.location.filename()?, 16).ok());
        Ok(times.min().filter(|since| *since <= blob.stored_at))
    }
}
