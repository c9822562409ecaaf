//! Stores audit records in the state database, under the prefix `audit` and their number, in the column family of the
//! applied position. They are added and removed with the checkpoint that describes them, so the disk always holds one
//! complete hash chain of records.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use muster_core::{AuditRecord, AuditRow, Row, RowKey};
use rocksdb::{IteratorMode, ReadOptions, WriteBatch};

use super::check::Report;
use super::generation::Generation;
use crate::codec::{decode_audit, encode_audit};
use crate::{Error, Result};

/// The key prefix of audit records. It is followed by the record's big-endian number.
const AUDIT: &[u8] = b"audit";
const WHAT: &str = "audit log";

fn key(number: u64) -> Vec<u8> {
    [AUDIT, &number.to_be_bytes()].concat()
}

/// Adds to a checkpoint's write batch the audit records created since the last checkpoint, and the deletion of the
/// records that are no longer retained according to the audit row in `rows`.
pub(super) fn put<'a>(
    state: &Generation,
    batch: &mut WriteBatch,
    records: &[Arc<AuditRecord>],
    rows: impl Iterator<Item = &'a Row>,
) -> Result<()> {
    for record in records {
        batch.put(key(record.number), encode_audit(record)?);
    }
    for row in rows {
        let Row::Audit(row) = row else { continue };
        let first = row.first();
        let removed = state.audited_from.swap(first, Ordering::Relaxed);
        if removed < first {
            batch.delete_range(key(removed), key(first));
        }
    }
    Ok(())
}

/// Reads up to `limit` stored audit records with these numbers, in ascending order or, if `last_first` is set, in
/// descending order.
pub(super) fn read(
    state: &Generation,
    numbers: Range<u64>,
    last_first: bool,
    limit: usize,
) -> Result<Vec<Arc<AuditRecord>>> {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(key(numbers.start));
    options.set_iterate_upper_bound(key(numbers.end.max(numbers.start)));
    let mode = if last_first {
        IteratorMode::End
    } else {
        IteratorMode::Start
    };
    let records = state.db.iterator_opt(mode, options).take(limit).map(|item| {
        let (_, bytes) = item.map_err(Error::database("reading the audit log"))?;
        decode_audit(&bytes).map(Arc::new)
    });
    records.collect()
}

/// Verifies the whole audit log. Each record must be stored under its number and continue the hash chain, from the hash
/// that precedes the oldest retained part to the end of the chain.
pub(super) fn check(state: &Generation, report: Report<'_>) -> Result<()> {
    let row = match state.row(&RowKey::Audit)? {
        Some(Row::Audit(row)) => row,
        _ => AuditRow::default(),
    };
    let (mut next, mut hash) = (row.first(), row.before());
    while next <= row.last {
        let records = match read(state, next..row.last + 1, false, 1_000) {
            Ok(records) => records,
            Err(error) => {
                let _reported = report(error);
                return Ok(());
            }
        };
        for record in &records {
            hash = record.hash_after(&hash);
            if (record.number, record.hash) != (next, hash) {
                let _reported = report(Error::damaged(
                    WHAT,
                    format!("record {next} does not continue the hash chain of the previous record"),
                ));
                return Ok(());
            }
            next += 1;
        }
        if records.is_empty() {
            let _reported = report(Error::damaged(WHAT, format!("record {next} is missing")));
            return Ok(());
        }
    }
    if hash != row.hash {
        let _reported = report(Error::damaged(
            WHAT,
            "its last record does not match the end of the hash chain",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use muster_core::AuditPart;

    use super::super::StateStore;
    use super::super::tests::{checkpoint, open};
    use super::*;
    use crate::samples;

    /// Returns `count` audit records that form a valid hash chain.
    fn chain(count: u64) -> Vec<Arc<AuditRecord>> {
        let mut hash = [0; 32];
        let record = |number| {
            let mut record = AuditRecord {
                number,
                ..samples::audit_record()
            };
            record.hash = record.hash_after(&hash);
            hash = record.hash;
            Arc::new(record)
        };
        (1..=count).map(record).collect()
    }

    /// Returns the state row that describes an audit log which retains the records of `chain` from the number `first`
    /// onwards.
    fn row(chain: &[Arc<AuditRecord>], first: u64) -> Row {
        let before = |number: u64| number.checked_sub(2).map_or([0; 32], |at| chain[at as usize].hash);
        Row::Audit(AuditRow {
            last: chain.len() as u64,
            hash: before(chain.len() as u64 + 1),
            parts: vec![AuditPart {
                first,
                before: before(first),
                ..AuditPart::default()
            }],
            ..AuditRow::default()
        })
    }

    fn write(store: &StateStore, index: u64, records: &[Arc<AuditRecord>], row: Row) {
        let mut checkpoint = checkpoint(index);
        checkpoint.audited = records.to_vec();
        checkpoint.changes.put.push(row);
        store.write(checkpoint).unwrap();
    }

    fn numbers(store: &StateStore, range: Range<u64>, last_first: bool, limit: usize) -> Vec<u64> {
        let records = store.audit(range, last_first, limit).unwrap();
        records.iter().map(|record| record.number).collect()
    }

    fn faults(store: &StateStore) -> Vec<String> {
        let mut found = Vec::new();
        let mut report = |error: Error| {
            found.push(error.to_string());
            ControlFlow::Continue(())
        };
        check(&store.state(), &mut report).unwrap();
        found
    }

    #[test]
    fn records_are_readable_before_and_after_checkpoint_until_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        let chain = chain(9);
        for record in &chain[..7] {
            store.note_audited(record.clone());
        }
        write(&store, 1, &chain[..4], row(&chain[..4], 1));
        assert_eq!(numbers(&store, 1..10, false, 100), [1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(numbers(&store, 3..7, false, 3), [3, 4, 5]);
        assert_eq!(numbers(&store, 1..7, true, 4), [6, 5, 4, 3]);
        assert!(numbers(&store, 7..7, true, 4).is_empty());
        assert_eq!(faults(&store), [""; 0]);
        write(&store, 2, &chain[4..], row(&chain, 4));
        assert_eq!(numbers(&store, 1..10, false, 100), [4, 5, 6, 7, 8, 9]);
        assert_eq!(faults(&store), [""; 0]);
        store.verify().unwrap();
    }

    #[test]
    fn modified_chain_is_detected() {
        let chain = chain(5);
        let changed = AuditRecord {
            count: 77,
            ..(*chain[2]).clone()
        };
        for (records, expected) in [
            (vec![chain[0].clone(), chain[1].clone()], "record 3 is missing"),
            (
                [&chain[..2], &[Arc::new(changed)], &chain[3..]].concat(),
                "record 3 does not continue the hash chain",
            ),
            (
                [&chain[..2], &chain[3..]].concat(),
                "record 3 does not continue the hash chain",
            ),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let store = open(dir.path());
            write(&store, 1, &records, row(&chain, 1));
            let found = faults(&store);
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
    }
}
