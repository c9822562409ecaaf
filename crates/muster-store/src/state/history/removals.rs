//! Removes jobs from the history before they expire.

use std::sync::Arc;

use muster_core::{JobRow, LogIndex, Removal, Removed, Timestamp};
use rocksdb::{Direction, IteratorMode, WriteBatch};

use super::super::generation::Generation;
use super::bucket::Bucket;
use super::groups;
use super::id_index::{KnownJob, has_expired};
use super::position::{CUT, HistoryPosition, POSTINGS, ROWS, key, row_key};
use crate::codec::{decode_removal, encode_removal};
use crate::{Error, Result};

/// The key prefix under which unfinished history purges are recorded. They share a column family with the last applied
/// log position.
const PURGE: &[u8] = b"purge";

/// Returns the key under which an unfinished purge is recorded. It contains a digest as well as the log index, because
/// one entry can contain several purges.
pub(super) fn purge_key(removal: &Removal) -> Result<Vec<u8>> {
    let digest = xxhash_rust::xxh3::xxh3_128(&encode_removal(removal)?);
    Ok([PURGE, &removal.index.to_be_bytes(), &digest.to_be_bytes()].concat())
}

/// The changes to finished jobs, such as purges and redrives, that readers must take into account because they are not
/// yet applied on disk.
#[derive(Clone, Debug, Default)]
pub(in crate::state) struct Removals(Vec<Arc<Removal>>);

impl Removals {
    pub fn add(&mut self, removal: Arc<Removal>) {
        // Every read scans this list, so it omits the frequent changes of retention, which take effect with the next
        // checkpoint.
        if !matches!(removal.jobs, Removed::Retained(_) | Removed::Released(_)) {
            self.0.push(removal);
        }
    }

    /// Drops the removals that a checkpoint has applied. Purges stay, because a checkpoint only records them.
    pub fn written(&mut self, removals: &[Arc<Removal>]) {
        let done =
            |held: &Removal| !matches!(held.jobs, Removed::Matching(_)) && removals.iter().any(|it| **it == *held);
        self.0.retain(|held| !done(held));
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Removal>> {
        self.0.iter()
    }

    /// Returns whether an unfinished purge from a log entry before `index` removes this job.
    pub(super) fn purge_before(&self, row: &JobRow, index: LogIndex) -> bool {
        let purges = self.0.iter().filter(|held| matches!(held.jobs, Removed::Matching(_)));
        purges.filter(|held| held.index < index).any(|held| takes(held, row))
    }

    /// Drops a completed purge.
    pub fn purged(&mut self, purge: &Removal) {
        self.0.retain(|held| **held != *purge);
    }

    /// Loads the unfinished history purges from the state database.
    pub fn load(state: &Generation) -> Result<Self> {
        let mode = IteratorMode::From(PURGE, Direction::Forward);
        let mut found = Vec::new();
        for record in state.db.iterator(mode) {
            let (key, bytes) = record.map_err(Error::database("reading history"))?;
            if !key.starts_with(PURGE) {
                break;
            }
            found.push(Arc::new(decode_removal(&bytes)?));
        }
        Ok(Self(found))
    }
}

/// Determines which jobs of the history are hidden, whether or not they are still on disk.
#[derive(Clone, Debug, Default)]
pub(in crate::state) struct Hidden {
    /// Jobs that expire at or before this time are hidden.
    pub time: Timestamp,
    pub removals: Removals,
}

impl Hidden {
    /// Returns a finished job's row with pending redrives applied, or `None` if the job has expired, been removed or
    /// been merged into another job.
    pub fn visible(&self, mut row: Arc<JobRow>) -> Option<Arc<JobRow>> {
        if row.merged_into.is_some() || has_expired(row.leaves_at, self.time) {
            return None;
        }
        // Apply removals in log order, because a job that was redriven before its group was purged no longer belongs to
        // that group.
        for removal in &self.removals.0 {
            if takes(removal, &row) {
                return None;
            }
            if let Removed::Revived(revived) = &removal.jobs
                && row.changed_index <= removal.index
                && let Ok(at) = revived.binary_search_by_key(&row.spec.id, |revived| revived.job)
            {
                row = Arc::new(super::amend::mark_redriven(&row, revived[at].by));
            }
        }
        Some(row)
    }

    /// Returns whether a pending removal for the history's size limit covers all jobs that this expiry bucket has on
    /// disk.
    pub(super) fn covers_bucket(&self, bucket: Bucket) -> bool {
        let over = |removal: &Arc<Removal>| matches!(removal.jobs, Removed::Next { until } if bucket.is_expired(until));
        self.removals.0.iter().any(over)
    }
}

fn takes(removal: &Removal, row: &JobRow) -> bool {
    row.changed_index < removal.index
        && match &removal.jobs {
            Removed::Next { until } => Bucket::of(row.leaves_at, row.ended_at).is_expired(*until),
            Removed::Matching(purge) => purge.takes(row),
            Removed::Released(_) | Removed::Revived(_) | Removed::Retained(_) => false,
        }
}

/// Returns the oldest unfinished purge whose record is durable.
pub(in crate::state) fn next_purge(removals: &Removals, durable: LogIndex) -> Option<Arc<Removal>> {
    let purges = removals
        .0
        .iter()
        .filter(|held| matches!(held.jobs, Removed::Matching(_)));
    purges
        .filter(|held| held.index <= durable)
        .min_by_key(|held| held.index)
        .cloned()
}

/// Adds an early removal of finished jobs, for a purge or for the history's size limit, to the write batch of its
/// checkpoint.
pub(in crate::state) fn remove(state: &Generation, batch: &mut WriteBatch, removal: &Removal) -> Result<()> {
    match &removal.jobs {
        // These only update rows, which `Amendments` does.
        Removed::Released(_) | Removed::Revived(_) | Removed::Retained(_) => {}
        // A purge is only recorded here and runs incrementally later, so that it does not delay other writes.
        Removed::Matching(_) => batch.put(purge_key(removal)?, encode_removal(removal)?),
        Removed::Next { until } => {
            for bucket in state.buckets().iter().filter(|bucket| bucket.is_expired(*until)) {
                for (from, to) in [cut_range(*bucket, removal.index), groups::range(*bucket)] {
                    batch.delete_range_cf(state.history()?, from, to);
                }
                let cut = key(*bucket, CUT, &[]);
                batch.put_cf(state.history()?, cut, removal.index.to_be_bytes());
            }
        }
    }
    Ok(())
}

/// Returns the key range of the jobs in an expiry bucket that finished before a log index.
pub(super) fn cut_range(bucket: Bucket, index: LogIndex) -> (Vec<u8>, Vec<u8>) {
    let last = HistoryPosition::at(index.saturating_sub(1), u64::MAX);
    (row_key(bucket, last), key(bucket, POSTINGS, &[]))
}

/// Returns the log index before which an expiry bucket's jobs were removed to meet the history's size limit, or 0 if
/// none were.
pub(super) fn cut(state: &Generation, bucket: Bucket) -> Result<LogIndex> {
    let bytes = state.db.get_cf(state.history()?, key(bucket, CUT, &[]));
    let bytes = bytes.map_err(Error::database("reading history"))?;
    bytes.map_or(Ok(0), |bytes| read_cut(&bytes))
}

pub(super) fn read_cut(bytes: &[u8]) -> Result<LogIndex> {
    let index = bytes.try_into().map(LogIndex::from_be_bytes);
    index.map_err(|_| Error::damaged("history removal record", format!("it has {} bytes", bytes.len())))
}

/// Returns whether this job's row was removed early, with other rows of its expiry bucket, to meet the history's size
/// limit.
pub(super) fn was_cut(state: &Generation, known: &KnownJob) -> Result<bool> {
    Ok(known.ended_index < cut(state, known.bucket())?)
}

/// Returns the key at which the job rows of an expiry bucket start.
pub(super) fn rows_begin(bucket: Bucket) -> Vec<u8> {
    key(bucket, ROWS, &[])
}
