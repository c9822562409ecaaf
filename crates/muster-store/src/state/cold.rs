//! Stores the core's cold jobs in three column families of the state database.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use muster_core::{ColdChanges, ColdEntries, ColdError, ColdFamily, ColdStore, Direction};
use rocksdb::{BottommostLevelCompaction, CompactOptions, ErrorKind, ReadOptions, WriteBatch};

use super::generation::{Generation, Snapshot};
use crate::alarm::Alarm;
use crate::error::{Error, Result};

const WHAT: &str = "cold backlog";
const READING: &str = "reading cold jobs";

/// The number of deleted records in a row at which a scan requests their compaction.
const DELETED_MAX: u64 = 10_000;
/// The pause after such a compaction, as a multiple of its duration. A draining backlog requests them continuously.
const COMPACTION_PAUSE: u32 = 20;

type RawEntries<'a> = Box<dyn Iterator<Item = std::result::Result<(Vec<u8>, Vec<u8>), rocksdb::Error>> + 'a>;

/// A run of deleted records that has slowed a scan down.
#[derive(Default)]
pub(super) struct DeletedRecords {
    range: Option<Range<Vec<u8>>>,
    paused_until: Option<Instant>,
}

self_cell::self_cell!(
    /// A snapshot that keeps its database open.
    struct OwnedSnapshot {
        owner: Arc<Generation>,
        #[covariant]
        dependent: Snapshot,
    }
);

/// Reads the cold jobs of one state database.
pub(super) struct ColdReader {
    state: Arc<Generation>,
    snapshot: Option<OwnedSnapshot>,
    /// Stops the node after a failed read. It is `None` while data is only being verified.
    alarm: Option<Arc<Alarm>>,
    /// The first failure. The core sees only its text, which does not show whether it is corruption.
    failure: Arc<OnceLock<Error>>,
    read_nanos: Arc<AtomicU64>,
}

impl fmt::Debug for ColdReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ColdReader").finish_non_exhaustive()
    }
}

impl ColdReader {
    pub(super) fn of_node(state: &Arc<Generation>, shared: &super::Shared) -> Self {
        Self {
            alarm: Some(Arc::clone(&shared.alarm)),
            read_nanos: Arc::clone(&shared.cold_read_nanos),
            ..Self::for_verification(state)
        }
    }

    pub(super) fn for_verification(state: &Arc<Generation>) -> Self {
        Self {
            state: Arc::clone(state),
            snapshot: None,
            alarm: None,
            failure: Arc::default(),
            read_nanos: Arc::default(),
        }
    }

    /// Returns the first error of this reader or of its snapshots.
    pub(super) fn failure(&self) -> Option<Error> {
        self.failure.get().cloned()
    }

    fn options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        if let Some(snapshot) = &self.snapshot {
            options.set_snapshot(snapshot.borrow_dependent());
        }
        options
    }

    fn timed<T>(&self, read: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let result = read();
        self.read_nanos
            .fetch_add(started.elapsed().as_nanos() as u64, Ordering::Relaxed);
        result
    }

    fn fail(&self, error: &Error) -> ColdError {
        if let Some(alarm) = &self.alarm {
            alarm.raise(error, error.is_damage());
        }
        self.failure.get_or_init(|| error.clone());
        ColdError(error.to_string())
    }

    fn fail_scan(&self, error: rocksdb::Error) -> ColdError {
        self.fail(&Error::database(READING)(error))
    }

    /// Returns the entries in a range. Unless `deleted_max` is 0, they end with an error at that many deleted ones in a row.
    fn entries(&self, range: Range<Vec<u8>>, direction: Direction, deleted_max: u64) -> RawEntries<'_> {
        let kind = ColdFamily::of(&range.start);
        let Some(family) = self.state.cold(kind) else {
            return Box::new(std::iter::empty());
        };
        let mut options = self.options();
        // Without both bounds, the iterator would step over the deleted entries outside the range.
        options.set_iterate_range(range);
        options.set_max_skippable_internal_keys(deleted_max);
        // Listings and verifications read each block once, and must not displace the filters.
        options.fill_cache(kind != ColdFamily::Records && self.alarm.is_some());
        let mut entries = self.state.db.raw_iterator_cf_opt(&family, options);
        let mut is_positioned = false;
        // The iterator moves only on demand, because millions of deleted entries can follow the last result.
        let entries = std::iter::from_fn(move || {
            self.timed(|| match (std::mem::replace(&mut is_positioned, true), direction) {
                (false, Direction::Ascending) => entries.seek_to_first(),
                (false, Direction::Descending) => entries.seek_to_last(),
                (true, Direction::Ascending) => entries.next(),
                (true, Direction::Descending) => entries.prev(),
            });
            match entries.item() {
                Some((key, value)) => Some(Ok((key.to_vec(), value.to_vec()))),
                None => Some(Err(entries.status().err()?)),
            }
        });
        Box::new(entries.fuse())
    }

    fn read(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(family) = self.state.cold(ColdFamily::of(key)) else {
            return Ok(None);
        };
        let value = self.state.db.get_pinned_cf_opt(&family, key, &self.options());
        Ok(value.map_err(Error::database(READING))?.map(|value| value.to_vec()))
    }
}

impl ColdStore for ColdReader {
    fn get(&self, key: &[u8]) -> std::result::Result<Option<Vec<u8>>, ColdError> {
        self.timed(|| self.read(key)).map_err(|error| self.fail(&error))
    }

    fn scan(&self, mut range: Range<Vec<u8>>, direction: Direction) -> ColdEntries<'_> {
        let kind = ColdFamily::of(&range.start);
        if kind != ColdFamily::Records || self.alarm.is_none() {
            return Box::new(
                self.entries(range, direction, 0)
                    .map(|entry| entry.map_err(|error| self.fail_scan(error))),
            );
        }
        // Only records are scanned repeatedly without bounds that exclude the deleted ones.
        let mut entries = self.entries(range.clone(), direction, DELETED_MAX);
        Box::new(std::iter::from_fn(move || {
            let mut next = entries.next();
            if matches!(&next, Some(Err(error)) if error.kind() == ErrorKind::Incomplete) {
                entries = self.entries(range.clone(), direction, 0);
                next = entries.next();
                let mut deleted = range.clone();
                match (&next, direction) {
                    (Some(Ok((key, _))), Direction::Ascending) => deleted.end.clone_from(key),
                    (Some(Ok((key, _))), Direction::Descending) => deleted.start.clone_from(key),
                    _ => {}
                }
                self.state.deleted_records.lock().range = Some(deleted);
            }
            match (&next, direction) {
                (Some(Ok((key, _))), Direction::Ascending) => {
                    range.start.clone_from(key);
                    range.start.push(0);
                }
                (Some(Ok((key, _))), Direction::Descending) => range.end.clone_from(key),
                _ => {}
            }
            Some(next?.map_err(|error| self.fail_scan(error)))
        }))
    }

    fn snapshot(self: Arc<Self>) -> Arc<dyn ColdStore> {
        Arc::new(Self {
            state: Arc::clone(&self.state),
            snapshot: Some(OwnedSnapshot::new(Arc::clone(&self.state), |state| state.db.snapshot())),
            alarm: self.alarm.clone(),
            failure: Arc::clone(&self.failure),
            read_nanos: Arc::clone(&self.read_nanos),
        })
    }

    fn corrupt(&self, detail: String) -> ColdError {
        self.fail(&Error::damaged(WHAT, detail.clone()));
        ColdError(detail)
    }
}

/// Adds the changes to a checkpoint's batch. The column families are created for the first cold job and no earlier,
/// because release 0.3 cannot open a database that has them.
pub(super) fn put(state: &Generation, batch: &mut WriteBatch, changes: &ColdChanges) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let families = state.create_cold_families()?;
    for (key, value) in changes.iter() {
        let family = &families[ColdFamily::of(key) as usize];
        match value {
            Some(value) => batch.put_cf(family, key, value),
            None => batch.delete_cf(family, key),
        }
    }
    Ok(())
}

/// Compacts the deleted records that a scan had to step over, so that later scans do not.
pub(super) fn compact_deleted(state: &Generation) {
    let (started, mut deleted) = (Instant::now(), state.deleted_records.lock());
    let is_due = deleted.paused_until.is_none_or(|until| until <= started);
    let Some((range, family)) = deleted.range.take_if(|_| is_due).zip(state.cold(ColdFamily::Records)) else {
        return;
    };
    drop(deleted);
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    state
        .db
        .compact_range_cf_opt(&family, Some(range.start), Some(range.end), &options);
    state.deleted_records.lock().paused_until = Some(started + started.elapsed() * COMPACTION_PAUSE);
}

/// Compares the cold jobs with their indexes and summaries, and returns their number.
pub(super) fn verify(state: &Arc<Generation>, progress: &mut dyn FnMut()) -> Result<u64> {
    let reader = Arc::new(ColdReader::for_verification(state));
    muster_core::verify_cold_jobs(reader.clone(), progress)
        .map_err(|error| reader.failure().unwrap_or_else(|| Error::damaged(WHAT, error.0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::{open_with, options};

    #[test]
    fn scan_across_many_deleted_records_is_complete_and_has_them_compacted() {
        let key = |number: u64| [&[1][..], &number.to_be_bytes()].concat();
        for (direction, live) in [
            (Direction::Ascending, [0, 2 * DELETED_MAX]),
            (Direction::Descending, [2 * DELETED_MAX, 0]),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let store = open_with(&options(dir.path())).unwrap();
            let state = store.state();
            let (family, mut batch) = (&state.create_cold_families().unwrap()[0], WriteBatch::default());
            (1..2 * DELETED_MAX).for_each(|number| batch.delete_cf(family, key(number)));
            for number in live {
                batch.put_cf(family, key(number), []);
            }
            state.db.write_without_wal(batch).unwrap();
            for is_slow in [true, false] {
                let reader = ColdReader::of_node(&state, &store.shared);
                let found = reader
                    .scan(key(0)..key(u64::MAX), direction)
                    .map(|entry| entry.unwrap().0);
                assert_eq!(found.collect::<Vec<_>>(), live.map(key));
                assert_eq!(state.deleted_records.lock().range.is_some(), is_slow);
                store.sweep().unwrap();
            }
        }
    }
}
