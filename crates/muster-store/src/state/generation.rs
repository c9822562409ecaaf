//! One state database and its directory. Installing a snapshot creates a new generation and deletes the old one.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use muster_core::{ColdFamily, LogIndex, Row, RowKey, Timestamp};
use muster_failpoint::failpoint;
use parking_lot::{Mutex, RwLock};
use rocksdb::{
    BoundColumnFamily, Cache, ColumnFamilyDescriptor, DBWithThreadMode, FlushOptions, MultiThreaded, Options,
    SnapshotWithThreadMode, WriteBatch,
};

use super::families::{self, COLD, FAMILIES, HISTORY, IDS, JOBS, KEYS, ROWS};
use super::history::{self, Bucket};
use crate::codec::{Meta, decode_meta, decode_row, encode_key};
use crate::database::{self, FEW_FILES};
use crate::{Error, Result, files};

pub(super) const META_KEY: &[u8] = b"meta";
/// The name of the file in the data directory that records which `state-N` database is the active one.
pub(crate) const POINTER: &str = "state.current";
/// The prefix of the state databases' directory names, which is followed by a number that distinguishes successive
/// databases.
const PREFIX: &str = "state-";
/// How long a flush waits for RocksDB to recover from a full disk. RocksDB checks for free space every five seconds.
const SPACE_RECOVERY_TIMEOUT: Duration = Duration::from_secs(12);
const SPACE_RECOVERY_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A database in which column families can be created while it is shared.
pub(super) type Db = DBWithThreadMode<MultiThreaded>;
pub(super) type Snapshot<'a> = SnapshotWithThreadMode<'a, Db>;
pub(super) type ColumnFamily<'a> = Arc<BoundColumnFamily<'a>>;
type Handles<'a> = [Option<ColumnFamily<'a>>; FAMILIES.len()];

self_cell::self_cell!(
    /// A database with the handles of `FAMILIES`, so that using them takes no lock.
    pub(super) struct Database {
        owner: Db,
        #[covariant]
        dependent: Handles,
    }
);

impl std::ops::Deref for Database {
    type Target = Db;

    fn deref(&self) -> &Db {
        self.borrow_owner()
    }
}

pub(super) struct Generation {
    // Declared first, so that the database is closed before its directory is deleted.
    pub db: Database,
    cold_cache: Cache,
    cleanup: Cleanup,
    /// The buckets that exist in this database's job history. Each groups finished jobs by expiry time, so that they
    /// can be deleted together.
    buckets: RwLock<Arc<BTreeSet<Bucket>>>,
    /// For each expiry bucket of the job history, the log index of the latest removal of its jobs whose files have been
    /// deleted.
    freed: Mutex<HashMap<Bucket, LogIndex>>,
    /// The retention clock's time as of the last flushed checkpoint. Finished jobs that have expired by this time may
    /// be deleted from disk.
    flushed_time: Arc<AtomicU64>,
    /// The audit records before this number have been deleted. 0 means unknown.
    pub audited_from: AtomicU64,
    pub deleted_records: Mutex<super::cold::DeletedRecords>,
}

/// Deletes the directory of a state database when dropped, if a snapshot has replaced that database.
struct Cleanup {
    path: PathBuf,
    replaced: AtomicBool,
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        if self.replaced.load(Ordering::Relaxed)
            && let Err(error) = std::fs::remove_dir_all(&self.path)
        {
            // The next open removes it.
            tracing::warn!(%error, path = %self.path.display(), "could not remove a replaced state database");
        }
    }
}

impl Generation {
    /// Opens the state database at `path`, or creates it if `new` is set.
    pub fn open(
        path: &Path,
        (cache_bytes, cold_cache_bytes): (usize, usize),
        files_max: usize,
        new: bool,
    ) -> Result<Self> {
        let mut options = database::options(files_max)?;
        options.create_if_missing(new);
        options.create_missing_column_families(new);
        // There is no write-ahead log, so only an atomic flush keeps all column families at the same position.
        options.set_atomic_flush(true);
        options.set_bytes_per_sync(1 << 20);
        options.set_keep_log_file_num(4);
        options.set_max_log_file_size(4 << 20);
        options.set_stats_dump_period_sec(0);
        let cache = Cache::new_lru_cache(cache_bytes);
        let flushed_time = Arc::default();
        let cold_cache = Cache::new_lru_cache(cold_cache_bytes);
        let mut families = families::all(&cache, &flushed_time)?;
        if !new {
            families.extend(existing_cold_families(path, &cold_cache)?);
        }
        let db = Db::open_cf_descriptors(&options, path, families).map_err(Error::database("opening the state"))?;
        let state = Self::opened(db, cold_cache, path, flushed_time)?;
        // Everything on disk has been flushed, and jobs that had expired by then may already have been deleted.
        state.flushed_time.store(state.time()?, Ordering::Relaxed);
        Ok(state)
    }

    fn opened(db: Db, cold_cache: Cache, path: &Path, flushed_time: Arc<AtomicU64>) -> Result<Self> {
        let cleanup = Cleanup {
            path: path.to_owned(),
            replaced: AtomicBool::new(false),
        };
        let state = Self {
            db: Database::new(db, |db| FAMILIES.map(|name| db.cf_handle(name))),
            cold_cache,
            cleanup,
            buckets: RwLock::default(),
            freed: Mutex::default(),
            flushed_time,
            audited_from: AtomicU64::new(0),
            deleted_records: Mutex::default(),
        };
        *state.buckets.write() = Arc::new(history::buckets(&state)?);
        Ok(state)
    }

    /// Opens the database read-only, with RocksDB's info log in `scratch`.
    pub fn open_read_only(path: &Path, scratch: &Path) -> Result<Self> {
        let mut options = database::options(FEW_FILES)?;
        options.set_db_log_dir(scratch);
        let cache = Cache::new_lru_cache(8 << 20);
        let flushed_time = Arc::default();
        let mut families = families::all(&cache, &flushed_time)?;
        families.extend(existing_cold_families(path, &cache)?);
        let db = Db::open_cf_descriptors_read_only(&options, path, families, false);
        Self::opened(
            db.map_err(Error::database("opening the state"))?,
            cache,
            path,
            flushed_time,
        )
    }

    /// Returns the time against which the retention of finished jobs is measured, as of the last written checkpoint.
    /// Jobs that have expired by this time are hidden.
    pub fn time(&self) -> Result<Timestamp> {
        let now = match self.row(&RowKey::Meta)? {
            Some(Row::Meta(meta)) => meta.now,
            _ => 0,
        };
        Ok(match self.row(&RowKey::History)? {
            Some(Row::History(settings)) => settings.time(now),
            _ => now,
        })
    }

    /// Returns a state row as of the last written checkpoint.
    pub fn row(&self, key: &RowKey) -> Result<Option<Row>> {
        let bytes = self.db.get_cf(self.rows_of(key)?, encode_key(key));
        let bytes = bytes.map_err(Error::database("reading the state"))?;
        bytes.map(|bytes| decode_row(&bytes)).transpose()
    }

    /// Returns the time against which the retention of finished jobs is measured, as of the last flushed checkpoint.
    pub fn flushed_time(&self) -> Timestamp {
        self.flushed_time.load(Ordering::Relaxed)
    }

    /// Returns all buckets of the job history. Each groups finished jobs by expiry time, so that they can be deleted
    /// together.
    pub fn buckets(&self) -> Arc<BTreeSet<Bucket>> {
        self.buckets.read().clone()
    }

    /// Adds expiry buckets to the job history's set of known buckets. This must happen before anything is written to
    /// them.
    pub fn add_buckets(&self, buckets: [Bucket; 2]) {
        let are_known = {
            let known = self.buckets.read();
            buckets.iter().all(|bucket| known.contains(bucket))
        };
        if !are_known {
            Arc::make_mut(&mut self.buckets.write()).extend(buckets);
        }
    }

    /// Records that the files of the jobs that were removed from an expiry bucket at the log index `index` are being
    /// deleted. Returns `false` if that has already been done.
    pub fn begin_freeing(&self, bucket: Bucket, index: LogIndex) -> bool {
        self.freed.lock().insert(bucket, index) != Some(index)
    }

    pub fn forget_buckets(&self, buckets: &[Bucket]) {
        Arc::make_mut(&mut self.buckets.write()).retain(|bucket| !buckets.contains(bucket));
        self.freed.lock().retain(|bucket, _| !buckets.contains(bucket));
    }

    /// Returns the estimated number of rows and history records.
    pub fn records(&self) -> u64 {
        let families = [ROWS, JOBS, HISTORY, IDS, KEYS].map(|name| self.family(name));
        let cold = self.cold(ColdFamily::Records);
        let counts = families.into_iter().flatten().chain(&cold).map(|family| {
            let keys = self
                .db
                .property_int_value_cf(family, rocksdb::properties::ESTIMATE_NUM_KEYS);
            keys.ok().flatten().unwrap_or_default()
        });
        counts.sum()
    }

    /// Returns the value of a RocksDB property in each column family.
    pub fn property(&self, name: &str) -> Vec<u64> {
        let families = self.all_families().into_iter();
        let values = families.filter_map(|family| self.db.property_int_value_cf(&family, name).ok()?);
        values.collect()
    }

    /// Marks this state database's directory for deletion when the last reference is dropped, because a snapshot has
    /// replaced it.
    pub fn retire(&self) {
        self.cleanup.replaced.store(true, Ordering::Relaxed);
    }

    /// Returns the column families that contain state rows.
    pub fn rows(&self) -> Result<[&ColumnFamily<'_>; 2]> {
        Ok([self.family(ROWS)?, self.family(JOBS)?])
    }

    /// Returns the column family that stores the row with this key.
    pub fn rows_of(&self, key: &RowKey) -> Result<&ColumnFamily<'_>> {
        self.family(if matches!(key, RowKey::Job(_)) { JOBS } else { ROWS })
    }

    pub fn history(&self) -> Result<&ColumnFamily<'_>> {
        self.family(HISTORY)
    }

    pub fn ids(&self) -> Result<&ColumnFamily<'_>> {
        self.family(IDS)
    }

    pub fn keys(&self) -> Result<&ColumnFamily<'_>> {
        self.family(KEYS)
    }

    fn family(&self, name: &'static str) -> Result<&ColumnFamily<'_>> {
        let at = FAMILIES.iter().position(|own| *own == name);
        at.and_then(|at| self.db.borrow_dependent()[at].as_ref())
            .ok_or_else(|| missing(name))
    }

    /// Returns a family of the cold jobs, if it has been created.
    pub fn cold(&self, family: ColdFamily) -> Option<ColumnFamily<'_>> {
        self.db.cf_handle(COLD[family as usize].1)
    }

    /// Returns the families of the cold jobs in the order of [`ColdFamily`], and creates the missing ones.
    pub fn create_cold_families(&self) -> Result<Vec<ColumnFamily<'_>>> {
        let create = |(family, name)| {
            if self.cold(family).is_none() {
                let options = families::cold_options(family, &self.cold_cache)?;
                self.db
                    .create_cf(name, &options)
                    .map_err(Error::database("creating a column family"))?;
            }
            self.cold(family).ok_or_else(|| missing(name))
        };
        COLD.into_iter().map(create).collect()
    }

    fn all_families(&self) -> Vec<ColumnFamily<'_>> {
        let cold = COLD.into_iter().filter_map(|(family, _)| self.cold(family));
        self.db
            .borrow_dependent()
            .iter()
            .flatten()
            .cloned()
            .chain(cold)
            .collect()
    }

    pub fn meta(&self) -> Result<Meta> {
        let bytes = self.db.get(META_KEY).map_err(Error::database("reading the state"))?;
        bytes.map_or_else(|| Ok(Meta::default()), |bytes| decode_meta(&bytes))
    }

    /// Flushes all column families atomically.
    pub fn flush(&self) -> Result<()> {
        let families = self.all_families();
        let families: Vec<_> = families.iter().collect();
        failpoint!("state.flush.before", Error::injected);
        let time = self.time()?;
        self.outlast_full_disk(|| {
            let flushed = self.db.flush_cfs_opt(&families, &FlushOptions::default());
            flushed.map_err(Error::database("flushing the state"))
        })?;
        self.flushed_time.store(time, Ordering::Relaxed);
        Ok(())
    }

    /// Repeats an operation once RocksDB has recovered from a full disk. After a compaction has run out of space, a flush
    /// fails even if space has been freed since. The recovery is safe because it writes the memtables to new files.
    pub fn outlast_full_disk<T>(&self, operation: impl Fn() -> Result<T>) -> Result<T> {
        let is_out_of_space = |error: &Error| error.to_string().contains("No space left on device");
        let mut result = operation();
        let deadline = Instant::now() + SPACE_RECOVERY_TIMEOUT;
        while result.as_ref().is_err_and(is_out_of_space) && Instant::now() < deadline {
            std::thread::sleep(SPACE_RECOVERY_POLL_INTERVAL);
            // The database rejects writes until it has recovered.
            if self.db.write_without_wal(WriteBatch::default()).is_ok() {
                result = operation();
            }
        }
        result
    }
}

/// Returns the number `N` of the active `state-N` database in a data directory, or `None` if the file that names it is
/// missing.
pub(crate) fn current(dir: &Path) -> Result<Option<u64>> {
    files::read_small(&dir.join(POINTER))?
        .map(|bytes| decode_pointer(&bytes))
        .transpose()
}

/// Removes all `state-N` databases except the one with `number`. An interrupted snapshot installation can leave others
/// behind.
pub(super) fn remove_others(dir: &Path, number: u64) -> Result<()> {
    let keep = name(number);
    for path in all(dir)? {
        if path.file_name().is_none_or(|found| found != keep.as_str()) {
            std::fs::remove_dir_all(&path).map_err(Error::io(format!("removing {}", path.display())))?;
        }
    }
    Ok(())
}

/// Returns the paths of all `state-N` databases in a data directory, including the active one.
pub(crate) fn all(dir: &Path) -> Result<Vec<PathBuf>> {
    let io = || Error::io(format!("listing {}", dir.display()));
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(io())? {
        let path = entry.map_err(io())?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name
            .strip_prefix(PREFIX)
            .is_some_and(|number| number.parse::<u64>().is_ok())
        {
            found.push(path);
        }
    }
    Ok(found)
}

/// Makes the `state-N` database with this number the active one. This is the atomic step that commits a snapshot
/// installation.
pub(crate) fn set_current(dir: &Path, number: u64) -> Result<()> {
    files::replace(dir, POINTER, &encode_pointer(number))
}

/// Encodes the contents of the file that names the active state database: a line of text with the number and its
/// CRC-32, so that it is human-readable and a changed digit is detected.
pub(crate) fn encode_pointer(number: u64) -> Vec<u8> {
    let text = number.to_string();
    format!("{text} {:08x}\n", crc32fast::hash(text.as_bytes())).into_bytes()
}

pub(crate) fn decode_pointer(bytes: &[u8]) -> Result<u64> {
    const WHAT: &str = "pointer to the current state";
    let number = std::str::from_utf8(bytes)
        .ok()
        .and_then(|text| text.split_whitespace().next()?.parse().ok())
        .ok_or_else(|| Error::damaged(WHAT, "it is not a number"))?;
    if encode_pointer(number) != bytes {
        return Err(Error::damaged(WHAT, "its checksum does not match its number"));
    }
    Ok(number)
}

pub(crate) fn name(number: u64) -> String {
    format!("{PREFIX}{number}")
}

fn missing(family: &str) -> Error {
    Error::damaged("state database", format!("column family {family} is missing"))
}

fn existing_cold_families(path: &Path, cache: &Cache) -> Result<Vec<ColumnFamilyDescriptor>> {
    let names = Db::list_cf(&Options::default(), path).map_err(Error::database("opening the state"))?;
    let existing = COLD.into_iter().filter(|(_, name)| names.iter().any(|own| own == name));
    existing
        .map(|(family, name)| {
            Ok(ColumnFamilyDescriptor::new(
                name,
                families::cold_options(family, cache)?,
            ))
        })
        .collect()
}
