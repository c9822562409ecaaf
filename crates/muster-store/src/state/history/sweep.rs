//! Reclaims the disk space of expired jobs.

use muster_core::LogIndex;
use rocksdb::WriteBatch;

use super::super::generation::Generation;
use super::bucket::Bucket;
use super::removals::{cut, cut_range};
use crate::{Error, Result};

/// Drops the buckets of which all has left by the time up to which this node's state is flushed: no start of it looks further back. Returns how
/// many there were. Also frees the files of rows that were removed, if that is flushed: up to the log index `durable`.
///
/// Readers hide what has left, so it does not matter when this is done, or if a crash comes in between.
pub(in crate::state) fn sweep(state: &Generation, durable: LogIndex) -> Result<usize> {
    let time = state.flushed_time();
    let (over, others): (Vec<Bucket>, Vec<Bucket>) = state.buckets().iter().partition(|bucket| bucket.is_over(time));
    for bucket in others {
        let index = cut(state, bucket)?;
        if index != 0 && index <= durable && state.begin_freeing(bucket, index) {
            let (from, to) = cut_range(bucket, index);
            free_files(state, &from, &to)?;
        }
    }
    let (Some(first), Some(last)) = (over.first(), over.last()) else {
        return Ok(0);
    };
    // They end in the order in which they lie.
    let (from, to) = (first.prefix().to_vec(), last.after());
    let mut batch = WriteBatch::default();
    batch.delete_range_cf(state.history()?, &from, &to);
    let written = state.db.write_without_wal(batch);
    written.map_err(Error::database("removing history"))?;
    free_files(state, &from, &to)?;
    state.forget_buckets(&over);
    Ok(over.len())
}

/// Removes whole files at once. What shares a file with others goes when that is merged.
fn free_files(state: &Generation, from: &[u8], to: &[u8]) -> Result<()> {
    let freed = state.db.delete_file_in_range_cf(state.history()?, from, to);
    freed.map_err(Error::database("removing history"))
}
