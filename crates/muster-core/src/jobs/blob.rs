//! References to large payloads in the object store.
//!
//! Each object belongs to exactly one job, and a redrive copies it. An object is therefore in use exactly as long as
//! its job exists, so no reference counting is needed and an unused object can never become used again.

use serde::{Deserialize, Serialize};

use crate::jobs::job::JobSpec;
use crate::protocol::ids::{JobId, Millis, TenantId, Timestamp};
use crate::ranges::OutOfRange;

/// The maximum time between uploading a large payload to the object store and accepting its job: 12 hours of replicated
/// time. An object that belongs to no job is removed only after more than this time.
pub const BLOB_WAIT_MAX: Millis = 12 * 3_600_000;

/// The approximate size in bytes of a job's reference to a large payload in the object store.
pub(crate) const BLOB_BYTES: usize = 128;

/// A reference to a large payload in the object store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The id of the cluster that stored the payload. A restored cluster has a new id, and uses this one to find the
    /// objects of the old cluster.
    pub cluster: u128,
    /// The tenant that owns the job.
    pub tenant: TenantId,
    /// The job that the payload belongs to.
    pub job: JobId,
    /// The BLAKE3 hash of the payload.
    pub hash: [u8; 32],
    /// The size of the payload in bytes.
    pub bytes: u64,
    /// The replicated time at which the payload was uploaded to the object store.
    pub stored_at: Timestamp,
    /// The [`JobSpec::fingerprint`] that the job has with its payload inline, so that a duplicate is recognised even if
    /// the inline limit has changed.
    pub fingerprint: u64,
}

impl JobSpec {
    /// Returns the reference to the job's payload in the object store, or `None` if the payload is inline.
    pub fn blob(&self) -> Option<&Blob> {
        self.extras.as_ref()?.blob.as_deref()
    }

    /// Sets the reference to the job's payload in the object store. `None` means that the payload is inline.
    pub fn set_blob(&mut self, blob: Option<Blob>) {
        if blob.is_some() || self.blob().is_some() {
            self.extras.get_or_insert_default().blob = blob.map(Box::new);
        }
    }

    /// Returns the number of payload bytes that must be fetched from the object store before the job can run, or 0 if
    /// the payload is already present.
    pub fn bytes_to_fetch(&self) -> u64 {
        match self.blob() {
            Some(blob) if self.payload.data.is_empty() => blob.bytes,
            _ => 0,
        }
    }

    /// Rejects a job whose payload is in the object store if its unique key's conflict policy would move the payload to
    /// another job, because the object is removed together with the job it was stored for. The policy can come from
    /// defaults, which only the state machine knows.
    pub(crate) fn check_blob(&self) -> Result<(), OutOfRange> {
        match (self.blob(), self.unique()) {
            (Some(blob), Some(unique)) if unique.on_conflict.changes_holder() => Err(OutOfRange::new(
                "payload.data",
                format!("{} bytes long", blob.bytes),
                "at most the tenant's payload_bytes_max, for a job that replaces or debounces",
            )),
            _ => Ok(()),
        }
    }

    /// Returns whether the job's payload could be removed from the object store before the job is accepted, because it
    /// was stored too long ago or for another job.
    pub(crate) fn may_lose_blob(&self, now: Timestamp) -> bool {
        let may = |blob: &Blob| blob.job != self.id || blob.stored_at.saturating_add(BLOB_WAIT_MAX) < now;
        self.blob().is_some_and(may)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Harness, job, unique};
    use crate::{Command, Enqueued, OnConflict, Refusal, Reply, Until};

    fn with_stored_payload(mut spec: JobSpec, stored_at: Timestamp) -> JobSpec {
        let fingerprint = spec.fingerprint();
        let bytes = std::mem::take(&mut spec.payload.data).len() as u64;
        let blob = Blob {
            cluster: 1,
            tenant: TenantId(1),
            job: spec.id,
            hash: [7; 32],
            bytes,
            stored_at,
            fingerprint,
        };
        spec.set_blob(Some(blob));
        spec
    }

    fn enqueue(bed: &mut Harness, spec: JobSpec) -> Result<Enqueued, Refusal> {
        match bed.one(Command::Enqueue(Box::new(spec))) {
            Reply::Enqueued(job) => Ok(job),
            Reply::Refused(refusal) => Err(refusal),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn inline_and_stored_payloads_have_same_fingerprint() {
        let (here, away) = (job(1), with_stored_payload(job(1), 0));
        assert_eq!(away.fingerprint(), here.fingerprint());
        assert_eq!((away.bytes_to_fetch(), here.bytes_to_fetch()), (5, 0));
    }

    #[test]
    fn enqueue_is_rejected_if_blob_may_have_been_removed() {
        let mut bed = Harness::new();
        let stored_at = bed.now;
        bed.enqueue(with_stored_payload(job(1), stored_at));
        bed.now += BLOB_WAIT_MAX + 1;
        let late = enqueue(&mut bed, with_stored_payload(job(2), stored_at));
        assert!(matches!(late, Err(Refusal::SearchHistoryAgain { .. })), "{late:?}");
        let mut of_another = with_stored_payload(job(3), bed.now);
        of_another.id = JobId(4);
        let of_another = enqueue(&mut bed, of_another);
        assert!(
            matches!(of_another, Err(Refusal::SearchHistoryAgain { .. })),
            "{of_another:?}"
        );
        let repeat = enqueue(&mut bed, with_stored_payload(job(1), stored_at));
        assert!(repeat.is_ok_and(|job| job.existed));
    }

    #[test]
    fn inline_payload_can_replace_stored_payload() {
        let mut bed = Harness::new();
        let stored_at = bed.now;
        let call = |id| unique(id, "k", Until::Finished, OnConflict::Replace);
        bed.enqueue(with_stored_payload(
            unique(1, "k", Until::Finished, OnConflict::Reject),
            stored_at,
        ));
        let large = enqueue(&mut bed, with_stored_payload(call(3), stored_at));
        assert!(matches!(large, Err(Refusal::OutOfRange { .. })), "{large:?}");
        let changed = enqueue(&mut bed, call(2));
        assert!(changed.is_ok_and(|job| job.job == JobId(1)));
        let row = bed.row(1);
        assert_eq!((row.spec.blob(), &*row.spec.payload.data), (None, &b"2"[..]));
    }
}
