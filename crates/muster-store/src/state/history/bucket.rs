//! Buckets of finished jobs that expire at about the same time and are deleted as one key range.

use std::collections::BTreeSet;

use muster_core::{Millis, Timestamp};
use rocksdb::ReadOptions;

use super::super::generation::Generation;
use crate::{Error, Result};

/// The first byte of every history key that belongs to an expiry bucket. Keys of release 0.1 start with a tenant id,
/// which is small, so they sort earlier.
const MARK: u64 = 0xff << 56;
/// The flag in the last byte of a history bucket's key prefix that marks a bucket for jobs whose retention changes
/// after they finish.
const LATE: u64 = 0x80;
/// The base-2 logarithm of the shortest range of expiry times, in milliseconds, that one history bucket covers. That
/// range is about 4 s.
const WIDTH_MIN: u32 = 12;
/// The number of times that a job's retention period is halved to get the range of expiry times that its history bucket
/// covers. A bucket spans between an eighth and a quarter of the period, so there are few buckets and little data stays
/// long past its expiry.
const PARTS: u32 = 2;

/// A group of finished jobs that expire at about the same time and are deleted as one key range. The value is their key
/// prefix. It encodes the bucket's end time in milliseconds and the base-2 logarithm of its span, so buckets sort by
/// end time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::state) struct Bucket(u64);

/// A key prefix that sorts before every expiry bucket of the job history.
pub(super) const FIRST: Bucket = Bucket(MARK);

impl Bucket {
    /// The bucket for jobs that never expire.
    pub const NEVER: Self = Self(u64::MAX);

    /// Returns the bucket for a record that is retained from `since` until `leaves_at`.
    pub fn of(leaves_at: Timestamp, since: Timestamp) -> Self {
        if leaves_at == 0 || leaves_at >> 47 != 0 {
            return Self::NEVER;
        }
        let retention: Millis = leaves_at.saturating_sub(since).max(1);
        let width = retention.ilog2().saturating_sub(PARTS).max(WIDTH_MIN);
        let end = ((leaves_at >> width) + 1) << width;
        Self(MARK | end << 8 | u64::from(width))
    }

    /// Returns the companion of this bucket for jobs whose retention changes after they finish, which are added later
    /// than other jobs with the same finish time.
    pub fn late(self) -> Self {
        Self(self.0 | LATE)
    }

    pub fn is_late(self) -> bool {
        self != Self::NEVER && self.0 & LATE != 0
    }

    /// Returns the time by which all of the bucket's jobs have expired, or `None` if they never expire.
    pub fn end(self) -> Option<Timestamp> {
        (self != Self::NEVER).then_some((self.0 & !MARK) >> 8)
    }

    /// Returns the earliest time at which a job in the bucket can expire, or `None` if they never expire.
    pub fn begin(self) -> Option<Timestamp> {
        Some(self.end()?.saturating_sub(1 << (self.0 & (LATE - 1))))
    }

    /// Returns whether all of the bucket's jobs have expired at `time`.
    pub fn is_expired(self, time: Timestamp) -> bool {
        self.end().is_some_and(|end| end <= time)
    }

    pub fn prefix(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }

    /// Returns the exclusive upper bound of the bucket's keys.
    pub fn after(self) -> Vec<u8> {
        match self.0.checked_add(1) {
            Some(next) => next.to_be_bytes().to_vec(),
            None => vec![0xff; 9],
        }
    }

    pub fn read(prefix: [u8; 8]) -> Self {
        Self(u64::from_be_bytes(prefix))
    }
}

/// Returns all expiry buckets that exist in a state database's job history, by seeking to the first key of each.
pub(in crate::state) fn all(state: &Generation) -> Result<BTreeSet<Bucket>> {
    let mut found = BTreeSet::new();
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(FIRST.prefix());
    let mut keys = state.db.raw_iterator_cf_opt(state.history()?, options);
    keys.seek_to_first();
    while let Some((prefix, _)) = keys.key().and_then(|key| key.split_first_chunk::<8>()) {
        let bucket = Bucket::read(*prefix);
        found.insert(bucket);
        keys.seek(bucket.after());
    }
    keys.status().map_err(Error::database("reading history"))?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Millis = 3_600_000;

    #[test]
    fn buckets_are_few_and_end_soon_after_their_jobs() {
        for retention in [1, 1_000, 60_000, 24 * HOUR, 14 * 24 * HOUR, 3_650 * 24 * HOUR] {
            let begin = 1_700_000_000_000;
            let mut live = BTreeSet::new();
            for step in 0..1_000 {
                let since = begin + retention * step / 1_000;
                let bucket = Bucket::of(since + retention, since);
                let late = bucket.end().unwrap() - since - retention;
                assert!(late > 0 && late <= (retention / 4).max(4_096), "{retention}: {late}");
                assert!(bucket.begin().unwrap() <= since + retention);
                live.insert(bucket);
            }
            assert!(live.len() <= 9, "{retention}: {}", live.len());
        }
    }

    #[test]
    fn buckets_sort_by_end_time_with_never_last() {
        let short = Bucket::of(1_700_000_060_000, 1_700_000_000_000);
        let long = Bucket::of(1_700_086_400_000, 1_700_000_000_000);
        assert!(short < long && long < Bucket::NEVER);
        assert_eq!(Bucket::of(0, 5), Bucket::NEVER);
        assert_eq!(Bucket::of(u64::MAX, 5), Bucket::NEVER);
        assert_eq!(Bucket::NEVER.end(), None);
        assert!(short.prefix().to_vec() < short.after() && Bucket::NEVER.prefix().to_vec() < Bucket::NEVER.after());
        assert_eq!(Bucket::read(long.prefix()), long);
    }
}
