//! Stores, searches and expires finished jobs.
//!
//! Readers check the overlay (finished jobs that are still only in memory) before the disk, because jobs move only from
//! the overlay to the disk.

mod amend;
mod bucket;
pub(super) mod check;
mod groups;
mod id_index;
mod keys;
mod legacy;
mod position;
mod postings;
mod purge;
mod removals;
mod search;
mod size;
mod sweep;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use muster_core::{JobId, JobRow, Timestamp};
use rocksdb::WriteBatch;

pub(super) use self::amend::Amendments;
pub(super) use self::bucket::{Bucket, all as buckets};
pub use self::groups::DeadGroup;
pub(super) use self::groups::{Counts, all as groups};
pub use self::id_index::KnownJob;
#[cfg(any(test, fuzzing))]
pub(super) use self::keys::encode_holder;
pub(super) use self::keys::{decode_holder, holder, is_free};
pub(super) use self::legacy::decode_id;
pub(super) use self::position::HistoryPosition;
pub(crate) use self::postings::Posting;
pub(super) use self::purge::step as purge;
pub(super) use self::removals::{Hidden, Removals, next_purge, remove};
pub(super) use self::search::Page;
pub(super) use self::size::Sizes;
pub(super) use self::sweep::sweep;
use super::generation::Generation;
use crate::codec::{decode_job, encode_job, encode_known};
use crate::{Error, Result};

/// Adds the jobs that finished since the last checkpoint to a write batch, including later changes to them such as a
/// redrive (`amendments`). `find` looks up the id record of another finished job.
pub(super) fn put(
    state: &Generation,
    batch: &mut WriteBatch,
    ended: &[Arc<JobRow>],
    amendments: &Amendments<'_>,
    counts: &mut Counts,
    find: impl Fn(JobId) -> Result<Option<KnownJob>>,
) -> Result<()> {
    let amended: Vec<_> = ended.iter().map(|row| amendments.fresh(row).map(Box::new)).collect();
    let mut rows = Vec::with_capacity(ended.len());
    let mut ids = Vec::with_capacity(ended.len());
    let mut last_buckets = None;
    for (row, amended) in ended.iter().zip(&amended) {
        let row: &JobRow = amended.as_deref().unwrap_or(row);
        let revived = row.redriven_from.map(&find).transpose()?.flatten();
        let known = KnownJob::of(row, revived.as_ref());
        let buckets @ [row_bucket, id_bucket] = [known.bucket(), known.own_bucket()];
        if last_buckets.replace(buckets) != Some(buckets) {
            state.add_buckets(buckets);
        }
        keys::put(state, batch, row)?;
        counts.add(row_bucket, row);
        if !known.removed {
            rows.push((row_bucket, row));
        }
        ids.push((id_bucket, row.spec.id, known));
    }
    // Inserting in key order lets RocksDB place each record next to the previous one without a search.
    let history = state.history()?;
    rows.sort_by_cached_key(|(bucket, row)| (*bucket, HistoryPosition::of(row)));
    for (bucket, row) in &rows {
        let key = position::row_key(*bucket, HistoryPosition::of(row));
        batch.put_cf(history, key, encode_job(row)?);
    }
    // If an id finished twice, the later record comes last and wins.
    let mut ids: Vec<_> = ids.iter().collect();
    ids.sort_by_cached_key(|(bucket, id, known)| (*bucket, *id, known.ended_index));
    for (bucket, id, known) in ids {
        batch.put_cf(history, position::known_key(*bucket, *id), encode_known(known)?);
    }
    let mut postings = postings::Postings::default();
    postings.add(&rows);
    postings.write(state, batch)
}

/// Looks up a finished job in the id index. Its record can outlive the job's row, and is returned for as long as the id
/// is reserved.
pub(super) fn known(state: &Generation, id: JobId, time: Timestamp) -> Result<Option<KnownJob>> {
    // A concurrent purge moves the id from the layout of release 0.1 to the index, so the index must be read last.
    let legacy = legacy::job(state, id)?;
    Ok(id_index::find(state, id, time)?.or_else(|| legacy.as_ref().map(KnownJob::from)))
}

/// Returns a finished job, unless it has expired or been removed.
pub(super) fn job(state: &Generation, id: JobId, time: Timestamp) -> Result<Option<JobRow>> {
    const BY_ID: &str = "history id index";
    let Some(known) = id_index::find(state, id, time)? else {
        return legacy::job(state, id);
    };
    if !known.has_row(time) {
        return Ok(None);
    }
    match row(state, known.bucket(), known.position())? {
        Some(row) if row.spec.id == id => Ok(Some(row)),
        Some(_) => Err(Error::damaged(BY_ID, "it refers to the wrong job")),
        None if known.bucket().is_expired(state.flushed_time()) || removals::was_cut(state, &known)? => Ok(None),
        // A purge, or the release of the job's ordering key, occurred between the two reads. Each happens at most once
        // per job, so the recursion ends.
        None if id_index::find(state, id, time)?.as_ref() != Some(&known) => job(state, id, time),
        None => Err(Error::damaged(BY_ID, "it refers to a job that does not exist")),
    }
}

fn row(state: &Generation, bucket: Bucket, position: HistoryPosition) -> Result<Option<JobRow>> {
    let bytes = state.db.get_cf(state.history()?, position::row_key(bucket, position));
    let bytes = bytes.map_err(Error::database("reading history"))?;
    bytes.map(|bytes| decode_job(&bytes)).transpose()
}
