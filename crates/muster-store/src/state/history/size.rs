//! Computes the disk usage of the history.

use muster_core::Timestamp;
use rocksdb::Range;

use super::super::generation::Generation;
use super::bucket::{Bucket, FIRST};
use super::removals::{cut, cut_range, rows_begin};
use crate::Result;

/// When the history is trimmed to its size limit, jobs that can expire may always use the limit divided by this, in
/// addition to the data that cannot be removed.
const MIN_SHARE_DIVISOR: u64 = 16;

/// The approximate disk usage of the history, in bytes.
pub(in crate::state) struct Sizes {
    /// The size of the data that removing jobs early does not free: id records, indexes and the jobs stored by release
    /// 0.1.
    other: u64,
    /// The size of the job rows in each bucket (jobs that expire at about the same time), in order of expiry.
    rows: Vec<(Bucket, u64)>,
}

impl Sizes {
    /// Measures the history. Removed rows do not count, even if their files have not been compacted yet.
    pub fn of(state: &Generation) -> Result<Self> {
        let history = state.history()?;
        let size = |from: &[u8], to: &[u8]| {
            let sizes = state.db.get_approximate_sizes_cf(history, &[Range::new(from, to)]);
            sizes.into_iter().sum::<u64>()
        };
        let mut sizes = Self {
            other: size(&[], &FIRST.prefix()),
            rows: Vec::new(),
        };
        for bucket in state.buckets().iter() {
            let begin = rows_begin(*bucket);
            let (removed, end) = cut_range(*bucket, cut(state, *bucket)?);
            sizes.rows.push((*bucket, size(&begin, &removed)));
            sizes.other += size(&bucket.prefix(), &begin) + size(&end, &bucket.after());
        }
        Ok(sizes)
    }

    pub fn total(&self) -> u64 {
        self.other + self.rows.iter().map(|(_, bytes)| bytes).sum::<u64>()
    }

    /// Returns the expiry time up to which rows must be removed for the history to fit in `limit` bytes.
    ///
    /// If the data that cannot be removed already reaches the limit, the rows that expire last still get a small
    /// allowance, because removing dead jobs as soon as they arrive would free almost nothing.
    pub fn until(&self, limit: u64) -> Option<Timestamp> {
        let mut left = self.total();
        let leaving = self.rows.iter().filter(|(bucket, _)| bucket.end().is_some());
        let stays = left - leaving.map(|(_, bytes)| bytes).sum::<u64>();
        let limit = limit.max(stays + limit / MIN_SHARE_DIVISOR);
        let mut until = None;
        for (bucket, bytes) in self.rows.iter().filter(|(_, bytes)| *bytes > 0) {
            if left <= limit {
                break;
            }
            until = bucket.end().or(until);
            left = left.saturating_sub(*bytes);
        }
        until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earliest_expiring_bucket_is_removed_first() {
        let bucket = |end| Bucket::of(end, end - 1);
        let (near, far) = (bucket(1_000_000), bucket(2_000_000));
        let sizes = Sizes {
            other: 10,
            rows: vec![(near, 50), (far, 40), (Bucket::NEVER, 100)],
        };
        assert_eq!(sizes.total(), 200);
        assert_eq!(sizes.until(200), None);
        assert_eq!(sizes.until(199), near.end());
        assert_eq!(sizes.until(149), far.end());
        assert_eq!(sizes.until(0), far.end(), "what stays for ever stays");
        let many_ids = Sizes {
            other: 5_000,
            rows: vec![(near, 900), (far, 40)],
        };
        assert_eq!(many_ids.until(1_000), near.end(), "a few that are kept long stay");
    }
}
