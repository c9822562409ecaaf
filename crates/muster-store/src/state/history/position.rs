//! The keys of the `history` column family.
//!
//! Each key starts with the eight bytes of a [`Bucket`], followed by one of:
//!
//! - `0`: the log index before which the bucket's rows were removed, if any;
//! - `1` and a job id: the id record ([`super::id_index`]);
//! - `2` and a [`HistoryPosition`]: the job's row;
//! - `3`, an 8-byte term and a [`HistoryPosition`]: a posting list ([`super::postings`]);
//! - `4`, then tenant, group and expiry with 8 bytes each: a count of dead jobs ([`super::groups`]).

use std::cmp::Ordering;

use muster_core::{JobId, JobRow};

use super::super::types::HistoryCursor;
use super::bucket::Bucket;
use crate::{Error, Result};

pub(super) const CUT: u8 = 0;
pub(super) const KNOWN: u8 = 1;
pub(super) const ROWS: u8 = 2;
pub(super) const POSTINGS: u8 = 3;
pub(super) const GROUPS: u8 = 4;

/// The position of a job in the history: the inverted log index at which it finished and its inverted sequence number,
/// both big-endian. The most recently finished jobs therefore sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::state) struct HistoryPosition([u8; 16]);

// Comparing as integers gives the byte order without a call to `memcmp`.
impl Ord for HistoryPosition {
    fn cmp(&self, other: &Self) -> Ordering {
        u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
    }
}

impl PartialOrd for HistoryPosition {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl HistoryPosition {
    /// The position that sorts before all finished jobs, where a search of the history starts.
    pub const FIRST: Self = Self([0; 16]);

    pub fn of(row: &JobRow) -> Self {
        Self::at(row.changed_index, row.sequence)
    }

    pub fn at(ended_index: u64, sequence: u64) -> Self {
        let whole = u128::from(!ended_index) << 64 | u128::from(!sequence);
        Self(whole.to_be_bytes())
    }

    pub fn ended_index(self) -> u64 {
        !((u128::from_be_bytes(self.0) >> 64) as u64)
    }

    pub fn sequence(self) -> u64 {
        !(u128::from_be_bytes(self.0) as u64)
    }

    pub fn next(self) -> Self {
        Self(u128::from_be_bytes(self.0).saturating_add(1).to_be_bytes())
    }

    /// Returns the cursor with which a listing resumes at this position.
    pub fn cursor(self) -> HistoryCursor {
        let before = Self(u128::from_be_bytes(self.0).saturating_sub(1).to_be_bytes());
        HistoryCursor {
            ended_index: before.ended_index(),
            sequence: before.sequence(),
        }
    }

    pub fn read(bytes: &[u8]) -> Result<Self> {
        let read = bytes.try_into().map(Self);
        read.map_err(|_| Error::damaged("history position", format!("it has {} bytes", bytes.len())))
    }

    pub fn bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl HistoryCursor {
    /// Returns the first position after the cursor.
    pub(in crate::state) fn after(self) -> HistoryPosition {
        HistoryPosition::at(self.ended_index, self.sequence).next()
    }
}

pub(super) fn known_key(bucket: Bucket, id: JobId) -> Vec<u8> {
    key(bucket, KNOWN, &[&id.0.to_be_bytes()])
}

pub(super) fn row_key(bucket: Bucket, position: HistoryPosition) -> Vec<u8> {
    key(bucket, ROWS, &[&position.0])
}

pub(super) fn posting_key(bucket: Bucket, term: u64, position: HistoryPosition) -> Vec<u8> {
    key(bucket, POSTINGS, &[&term.to_be_bytes(), &position.0])
}

pub(super) fn key(bucket: Bucket, part: u8, rest: &[&[u8]]) -> Vec<u8> {
    let mut key = Vec::with_capacity(33);
    key.extend(bucket.prefix());
    key.push(part);
    for part in rest {
        key.extend_from_slice(part);
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_job_sorts_first_and_cursors_round_trip() {
        let positions = [(9, 1), (7, 8), (7, 3), (0, u64::MAX), (0, 0)]
            .map(|(index, sequence)| HistoryPosition::at(index, sequence));
        assert!(positions.is_sorted() && HistoryPosition::FIRST < positions[0]);
        for position in positions {
            assert_eq!(
                HistoryPosition::at(position.ended_index(), position.sequence()),
                position
            );
            assert_eq!(position.cursor().after(), position);
            assert_eq!(HistoryPosition::read(position.bytes()).unwrap(), position);
        }
    }
}
