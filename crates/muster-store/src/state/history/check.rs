//! Verifies the history's records and indexes for `muster fsck`.

use std::collections::BTreeMap;

use muster_core::{JobId, JobRow, Timestamp};

use super::super::check::StateCounts;
use super::super::generation::Generation;
use super::bucket::Bucket;
use super::groups::Cohort;
use super::position::{CUT, GROUPS, HistoryPosition, KNOWN, POSTINGS, ROWS, known_key};
use super::{id_index, keys, legacy, postings, removals};
use crate::codec::{decode_group, decode_job, decode_known, decode_posting};
use crate::{Error, Result};

const BY_ID: &str = "history id index";
const BY_TERM: &str = "history index";
const BY_KEY: &str = "history idempotency key index";

/// Checks that one record of the `history` column family decodes and is stored under the right key, and counts it.
pub(in crate::state) fn record(key: &[u8], value: &[u8], counts: &mut StateCounts) -> Result<()> {
    let misplaced = |what| Err(Error::damaged(what, "it is stored under the key of another job"));
    match parts(key)? {
        None => {
            counts.ended_jobs += 1;
            let row = decode_job(value)?;
            if legacy::key(row.tenant, HistoryPosition::of(&row)) != key {
                return misplaced("job in the history");
            }
        }
        Some((bucket, ROWS, position)) => {
            counts.ended_jobs += 1;
            let row = decode_job(value)?;
            let own = Bucket::of(row.leaves_at, row.ended_at);
            if ![own, own.late()].contains(&bucket) || HistoryPosition::of(&row).bytes() != position {
                return misplaced("job in the history");
            }
        }
        Some((bucket, KNOWN, _)) => {
            counts.ids += 1;
            if decode_known(value)?.own_bucket() != bucket {
                return misplaced(BY_ID);
            }
        }
        Some((_, POSTINGS, rest)) => {
            let first = decode_posting(value)?.positions().next();
            if first.is_none_or(|first| rest.get(8..) != Some(first.bytes())) {
                return misplaced(BY_TERM);
            }
        }
        Some((_, CUT, _)) => {
            removals::read_cut(value)?;
        }
        Some((_, GROUPS, rest)) => {
            Cohort::read(rest)?;
            decode_group(value)?;
        }
        Some((_, part, _)) => {
            return Err(Error::damaged("history", format!("unknown bucket part {part}")));
        }
    }
    Ok(())
}

/// Splits a history key into its expiry bucket, its record type and the rest. Returns `None` for a key of release 0.1.
fn parts(key: &[u8]) -> Result<Option<(Bucket, u8, &[u8])>> {
    if key.len() == legacy::KEY {
        return Ok(None);
    }
    let parts = key
        .split_first_chunk::<8>()
        .and_then(|(bucket, rest)| Some((Bucket::read(*bucket), rest.split_first()?)));
    let (bucket, (part, rest)) =
        parts.ok_or_else(|| Error::damaged("history key", format!("it has {} bytes", key.len())))?;
    Ok(Some((bucket, *part, rest)))
}

/// A recount of the dead jobs in each error group, to verify the history's stored counts. Within an expiry bucket, the
/// jobs sort before the stored counts that they are compared with.
#[derive(Default)]
pub(in crate::state) struct Recount(BTreeMap<(Bucket, Cohort), u64>);

const COUNTS: &str = "dead job counts";

impl Recount {
    fn add(&mut self, bucket: Bucket, row: &JobRow) {
        if let Some(cohort) = Cohort::of(row) {
            *self.0.entry((bucket, cohort)).or_default() += 1;
        }
    }

    fn compare(&mut self, bucket: Bucket, cohort: Cohort, stored: u64) -> Result<()> {
        match self.0.remove(&(bucket, cohort)).unwrap_or_default() {
            counted if counted == stored => Ok(()),
            counted => Err(Error::damaged(
                COUNTS,
                format!(
                    "group {:016x} has {counted} jobs, but its stored count is {stored}",
                    cohort.group
                ),
            )),
        }
    }

    /// Checks, after all history records have been read, that every group of dead jobs had a stored count.
    pub fn end(&self) -> Result<()> {
        match self.0.first_key_value() {
            None => Ok(()),
            Some(((_, cohort), jobs)) => Err(Error::damaged(
                COUNTS,
                format!("group {:016x} has {jobs} jobs, but no stored count", cohort.group),
            )),
        }
    }
}

/// Checks the references between one record of the `history` column family and its index entries or row. Records that
/// have expired by `time` may be partly deleted.
pub(in crate::state) fn links(
    state: &Generation,
    key: &[u8],
    value: &[u8],
    time: Timestamp,
    recount: &mut Recount,
) -> Result<()> {
    let row = match parts(key)? {
        None => {
            let row = decode_job(value)?;
            let found = legacy::job(state, row.spec.id)?;
            // A later job may have finished with the same id.
            if found.is_none_or(|found| HistoryPosition::of(&found) > HistoryPosition::of(&row)) {
                return Err(missing(BY_ID, row.spec.id));
            }
            row
        }
        Some((bucket, GROUPS, rest)) if !bucket.is_expired(time) => {
            return recount.compare(bucket, Cohort::read(rest)?, decode_group(value)?.jobs);
        }
        Some((bucket, ROWS, _)) if !bucket.is_expired(time) => {
            let row = decode_job(value)?;
            recount.add(bucket, &row);
            let known = id_index::find(state, row.spec.id, 0)?;
            if known.is_none_or(|known| known.position() > HistoryPosition::of(&row)) {
                return Err(missing(BY_ID, row.spec.id));
            }
            check_postings(state, &row)?;
            row
        }
        Some((bucket, KNOWN, rest)) if !bucket.is_expired(time) => {
            let (known, id) = (decode_known(value)?, JobId(u128::from_be_bytes(id(rest)?)));
            if known_key(bucket, id) != key {
                return Err(Error::damaged(BY_ID, "it is stored under the wrong key"));
            }
            let there = || super::row(state, known.bucket(), known.position());
            let expected =
                known.has_row(time) && !known.bucket().is_expired(time) && !removals::was_cut(state, &known)?;
            if expected && there()?.is_none_or(|row| row.spec.id != id) {
                return Err(Error::damaged(
                    BY_ID,
                    format!("it refers to job {id}, which does not exist"),
                ));
            }
            return Ok(());
        }
        Some(_) => return Ok(()),
    };
    if let Some(key) = &row.spec.idempotency_key
        && !keys::is_free(row.enqueued_at, time)
        && keys::holder(state, row.tenant, key)?.is_none()
    {
        return Err(missing(BY_KEY, row.spec.id));
    }
    Ok(())
}

fn id(bytes: &[u8]) -> Result<[u8; 16]> {
    let id = bytes.try_into();
    id.map_err(|_| Error::damaged(BY_ID, format!("its key ends with {} bytes", bytes.len())))
}

fn check_postings(state: &Generation, row: &JobRow) -> Result<()> {
    let position = HistoryPosition::of(row);
    for term in postings::terms(row) {
        let found = postings::TermCursor::open(state, term)?.seek(position)?;
        if found != Some(position) {
            return Err(missing(BY_TERM, row.spec.id));
        }
    }
    Ok(())
}

fn missing(index: &'static str, job: JobId) -> Error {
    Error::damaged(index, format!("job {job} is missing from it"))
}
