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

/// An ended job by its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownJob {
    /// Owner.
    pub tenant: TenantId,
    /// How it ended.
    pub state: JobState,
    /// Tells a repeat of its enqueue from another job.
    pub fingerprint: u64,
    /// Seed of its description, by which a caller knows its own job.
    pub seed: u64,
    /// Log index of its end.
    pub ended_index: LogIndex,
    /// Its sequence.
    pub sequence: u64,
    /// When it ended.
    pub ended_at: Timestamp,
    /// When its row leaves the history; 0: never.
    pub leaves_at: Timestamp,
    /// Its id is free from then on; 0: never.
    pub known_until: Timestamp,
    /// Its row was removed before its time.
    pub removed: bool,
    /// The dead job that it revives.
    pub redriven_from: Option<JobId>,
    /// The row is stored in a late bucket, because its retention has changed or will change.
    pub released: bool,
    /// It never was a job: this one stands for the call that brought it.
    pub merged_into: Option<JobId>,
}

impl From<&JobRow> for KnownJob {
    fn from(row: &JobRow) -> Self {
        Self::of(row, None)
    }
}

impl KnownJob {
    /// `revived`: the dead job that it revives, if that is still there. As long as that one is, it is known that it was revived.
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

    pub(super) fn place(&self) -> HistoryPosition {
        HistoryPosition::at(self.ended_index, self.sequence)
    }

    /// Where its row lies.
    pub(super) fn bucket(&self) -> Bucket {
        let bucket = Bucket::of(self.leaves_at, self.ended_at);
        if self.released { bucket.late() } else { bucket }
    }

    /// Where this lies.
    pub(super) fn own_bucket(&self) -> Bucket {
        Bucket::of(self.known_until, self.ended_at)
    }

    /// Whether its row is there at this time.
    pub(super) fn has_row(&self, time: Timestamp) -> bool {
        !self.removed && !has_left(self.leaves_at, time)
    }
}

/// Whether what leaves then has left at this time.
pub(super) fn has_left(leaves_at: Timestamp, time: Timestamp) -> bool {
    leaves_at != 0 && leaves_at <= time
}

/// Looks for an id in all buckets. One that became free and was used again may still have an earlier job: the last one counts.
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
        if !has_left(known.known_until, time) && last.as_ref().is_none_or(|last| last.ended_index < known.ended_index) {
            last = Some(known);
        }
    }
    Ok(last)
}
