//! Reclaims the disk space of expired jobs.

use muster_core::LogIndex;
use rocksdb::WriteBatch;

use super::super::generation::Generation;
use super::bucket::Bucket;
use super::removals::{cut, cut_range};
use crate::{Error, Result};

/// Drops the history buckets whose jobs have all expired as of the last flushed checkpoint, which is the oldest state
/// that a restart can see. Returns the number of buckets dropped. Also deletes the files of rows that were removed at
/// or before the log index `durable`.
///
/// Readers hide expired jobs, so neither the timing of a sweep nor a crash during it affects what they see.
pub(in crate::state) fn sweep(state: &Generation, durable: LogIndex) -> Result<usize> {
    let time = state.flushed_time();
    let (over, others): (Vec<Bucket>, Vec<Bucket>) = state.buckets().iter().partition(|bucket| bucket.is_expired(time));
    // Jobs can move into a late bucket's removed range after the removal, so only compaction may delete its files.
    for bucket in others.into_iter().filter(|bucket| !bucket.is_late()) {
        let index = cut(state, bucket)?;
        if index != 0 && index <= durable && state.begin_freeing(bucket, index) {
            let (from, to) = cut_range(bucket, index);
            free_files(state, &from, &to)?;
        }
    }
    let (Some(first), Some(last)) = (over.first(), over.last()) else {
        return Ok(0);
    };
    // Buckets sort by end time, so the expired ones form a single key range.
    let (from, to) = (first.prefix().to_vec(), last.after());
    let mut batch = WriteBatch::default();
    batch.delete_range_cf(state.history()?, &from, &to);
    let written = state.db.write_without_wal(batch);
    written.map_err(Error::database("removing history"))?;
    free_files(state, &from, &to)?;
    state.forget_buckets(&over);
    Ok(over.len())
}

/// Deletes the history's table files that are entirely within a key range. Compaction later removes the records that
/// share a file with other data.
fn free_files(state: &Generation, from: &[u8], to: &[u8]) -> Result<()> {
    let freed = state.db.delete_file_in_range_cf(state.history()?, from, to);
    freed.map_err(Error::database("removing history"))
}
