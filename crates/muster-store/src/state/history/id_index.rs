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

/// The summary of a finished job in the history's index by id. It can outlive the job's full record, so that a retried
/// enqueue is still recognised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownJob {
    /// The job's tenant.
    pub tenant: TenantId,
    /// The job's final state.
    pub state: JobState,
    /// The fingerprint that distinguishes a retried enqueue from a different job with the same id.
    pub fingerprint: u64,
    /// The random value that the enqueue call stored in the job, by which a retry of that call recognises the job as
    /// its own.
    pub seed: u64,
    /// The log index at which the job finished.
    pub ended_index: LogIndex,
    /// The job's sequence number in order of acceptance. With `ended_index`, it locates the job in the history.
    pub sequence: u64,
    /// When the job finished.
    pub ended_at: Timestamp,
    /// When the job's row expires from the history, or 0 for never.
    pub leaves_at: Timestamp,
    /// When the id becomes available for reuse, or 0 for never.
    pub known_until: Timestamp,
    /// Whether the job's full record is absent from the history although it has not expired, because it was removed
    /// early or the enqueue was merged into another job.
    pub removed: bool,
    /// The dead job from which this job was redriven.
    pub redriven_from: Option<JobId>,
    /// Whether the job's retention has changed or will change since it finished, in which case it is stored in a
    /// separate expiry bucket.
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
    /// Creates the id index's summary of a finished job. `revived` is the summary of the dead job that this job
    /// redrives, if it still exists. The new summary lasts at least as long as that job, because it proves that the job
    /// was redriven.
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

    /// Returns the expiry bucket of the history that stores the job's full record.
    pub(super) fn bucket(&self) -> Bucket {
        let bucket = Bucket::of(self.leaves_at, self.ended_at);
        if self.released { bucket.late() } else { bucket }
    }

    /// Returns the expiry bucket of the history that stores this summary, which can expire later than the job's full
    /// record.
    pub(super) fn own_bucket(&self) -> Bucket {
        Bucket::of(self.known_until, self.ended_at)
    }

    /// Returns whether the job's full record is still in the history at `time`.
    pub(super) fn has_row(&self, time: Timestamp) -> bool {
        !self.removed && !has_expired(self.leaves_at, time)
    }
}

/// Returns whether the expiry time `leaves_at` has passed at `time`. 0 never passes.
pub(super) fn has_expired(leaves_at: Timestamp, time: Timestamp) -> bool {
    leaves_at != 0 && leaves_at <= time
}

/// Looks up a finished job's summary by id in all expiry buckets. If the id was reused, the summary of an earlier job
/// may still exist, and the latest one is returned.
pub(super) fn find(state: &Generation, id: JobId, time: Timestamp) -> Result<Option<KnownJob>> {
    find_starting_with(state, state.buckets(), id, time)
}

/// Looks up a finished job's summary by id in `buckets`. Searches again if the set of buckets has changed meanwhile,
/// because a checkpoint may have moved the summary to a new bucket.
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
