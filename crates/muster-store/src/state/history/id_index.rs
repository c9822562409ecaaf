//! The index of finished jobs by id. Its records can outlive the jobs' rows, so that a retried enqueue is still
//! recognised.

use std::collections::BTreeSet;
use std::sync::Arc;

use muster_core::{HELD, JobId, JobRow, JobState, KEPT_IDS, LogIndex, TenantId, Timestamp};
use serde::{Deserialize, Serialize};

use super::super::generation::Generation;
use super::bucket::Bucket;
use super::position::{HistoryPosition, known_key};
use crate::codec::decode_known;
use crate::{Error, Result};

/// The id record of a finished job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownJob {
    /// The job's tenant.
    pub tenant: TenantId,
    /// The job's final state.
    pub state: JobState,
    /// The fingerprint that distinguishes a retried enqueue from a different job with the same id.
    pub fingerprint: u64,
    /// The seed of the job's spec, by which a caller recognises its own job.
    pub seed: u64,
    /// The log index at which the job finished.
    pub ended_index: LogIndex,
    /// The job's sequence number.
    pub sequence: u64,
    /// When the job finished.
    pub ended_at: Timestamp,
    /// When the job's row expires from the history, or 0 for never.
    pub leaves_at: Timestamp,
    /// When the id becomes available for reuse, or 0 for never.
    pub known_until: Timestamp,
    /// Whether the row was removed before it expired.
    pub removed: bool,
    /// The dead job from which this job was redriven.
    pub redriven_from: Option<JobId>,
    /// Whether the row is stored in a late bucket, because its retention has changed or will change.
    pub released: bool,
    /// If the enqueue was merged into an existing job and created no job of its own, the id of that job.
    pub merged_into: Option<JobId>,
}

impl From<&JobRow> for KnownJob {
    fn from(row: &JobRow) -> Self {
        Self::of(row, None)
    }
}

impl KnownJob {
    /// Creates the id record of a row. `revived` is the record of the dead job that the row redrives, if it still
    /// exists. The new record lasts at least as long as that job, because it proves that the job was redriven.
    pub(super) fn of(row: &JobRow, revived: Option<&Self>) -> Self {
        let until = |leaves_at: Timestamp| match leaves_at {
            0 => Timestamp::MAX,
            leaves_at => leaves_at,
        };
        let own = until(row.leaves_at).max(row.ended_at.saturating_add(KEPT_IDS));
        let known_until = revived.map_or(own, |revived| own.max(until(revived.leaves_at)));
        Self {
            tenant: row.tenant,
            state: row.state,
            fingerprint: row.fingerprint,
            seed: row.spec.seed,
            ended_index: row.changed_index,
            sequence: row.sequence,
            ended_at: row.ended_at,
            leaves_at: row.leaves_at,
            known_until: if known_until == Timestamp::MAX { 0 } else { known_until },
            removed: row.merged_into.is_some(),
            redriven_from: row.redriven_from,
            released: row.leaves_at >= HELD,
            merged_into: row.merged_into,
        }
    }

    pub(super) fn position(&self) -> HistoryPosition {
        HistoryPosition::at(self.ended_index, self.sequence)
    }

    /// Returns the bucket of the job's row.
    pub(super) fn bucket(&self) -> Bucket {
        let bucket = Bucket::of(self.leaves_at, self.ended_at);
        if self.released { bucket.late() } else { bucket }
    }

    /// Returns the bucket of this record.
    pub(super) fn own_bucket(&self) -> Bucket {
        Bucket::of(self.known_until, self.ended_at)
    }

    /// Returns whether the job's row exists at `time`.
    pub(super) fn has_row(&self, time: Timestamp) -> bool {
        !self.removed && !has_expired(self.leaves_at, time)
    }
}

/// Returns whether the expiry time `leaves_at` has passed at `time`. 0 never passes.
pub(super) fn has_expired(leaves_at: Timestamp, time: Timestamp) -> bool {
    leaves_at != 0 && leaves_at <= time
}

/// Looks up an id in all buckets. If the id was reused, the record of an earlier job may still exist, and the latest
/// record is returned.
pub(super) fn find(state: &Generation, id: JobId, time: Timestamp) -> Result<Option<KnownJob>> {
    find_starting_with(state, state.buckets(), id, time)
}

/// Searches again if the set of buckets has changed, because a checkpoint may have moved the record to a new bucket.
pub(super) fn find_starting_with(
    state: &Generation,
    mut buckets: Arc<BTreeSet<Bucket>>,
    id: JobId,
    time: Timestamp,
) -> Result<Option<KnownJob>> {
    loop {
        let found = find_in(state, &buckets, id, time)?;
        let current = state.buckets();
        if Arc::ptr_eq(&buckets, &current) {
            return Ok(found);
        }
        buckets = current;
    }
}

fn find_in(state: &Generation, buckets: &BTreeSet<Bucket>, id: JobId, time: Timestamp) -> Result<Option<KnownJob>> {
    let keys: Vec<_> = buckets.iter().map(|bucket| known_key(*bucket, id)).collect();
    let found = state.db.batched_multi_get_cf(state.history()?, &keys, true);
    let mut last: Option<KnownJob> = None;
    for found in found {
        let Some(bytes) = found.map_err(Error::database("reading history"))? else {
            continue;
        };
        let known = decode_known(&bytes)?;
        if !has_expired(known.known_until, time)
            && last.as_ref().is_none_or(|last| last.ended_index < known.ended_index)
        {
            last = Some(known);
        }
    }
    Ok(last)
}
