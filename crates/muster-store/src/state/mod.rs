//! The checkpointed state and the history of finished jobs.
//!
//! This RocksDB instance has no write-ahead log. Data lost in a crash is replayed from the Raft log, which is purged
//! only below [`StateStore::durable_applied`]. Each checkpoint is one batch with its applied position, and all column
//! families are flushed together, so the disk always holds exactly one checkpoint.

mod audit;
mod check;
mod cold;
mod families;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
pub(crate) mod generation;
mod history;
mod load;
mod overlay;
pub(crate) mod pack;
mod pager;
mod queries;
mod snapshot;
mod stats;
mod transfer;
mod types;

#[cfg(test)]
mod tests;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use muster_core::{AuditRecord, JobRow, LogIndex, Removal, Row, Timestamp};
use muster_failpoint::failpoint;
use muster_paging::Pages;
use parking_lot::{Mutex, RwLock};
use rocksdb::WriteBatch;

pub use self::check::StateCounts;
use self::cold::ColdReader;
use self::generation::Generation;
use self::history::Hidden;
pub(crate) use self::history::Posting;
pub use self::history::{DeadGroup, KnownJob};
use self::overlay::Overlay;
pub use self::pager::{Moved, Pager};
use self::snapshot::Snapshots;
pub use self::snapshot::{PinnedSnapshot, SnapshotFile};
pub use self::types::{Checkpoint, CheckpointSize, HistoryCursor, KeyHolder, Loaded, Restored, SnapshotInfo};
use crate::alarm::Alarm;
use crate::codec::{Meta, encode_key, encode_meta, encode_row};
use crate::database::FEW_FILES;
use crate::log::LogPosition;
use crate::space::{SpaceGuard, SpaceLevel};
use crate::{Error, Result, StoreOptions};

/// The subdirectory of the data directory that contains snapshots.
pub(crate) const SNAPSHOTS: &str = "snapshots";

/// The maximum time that one periodic cleanup of the history spends on deleting purged jobs from disk.
const PURGE_TIME: Duration = Duration::from_millis(200);

/// The number `N` of the first `state-N` database in a new data directory.
pub(crate) const FIRST: u64 = 1;

/// The checkpointed rows of the state, and the history of finished jobs. Cheap to clone.
#[derive(Clone)]
pub struct StateStore {
    shared: Arc<Shared>,
}

struct Shared {
    options: StoreOptions,
    state: RwLock<Arc<Generation>>,
    overlay: Mutex<Overlay>,
    /// The current time against which the retention of finished jobs is measured. Jobs that expire at or before it are
    /// hidden.
    time: AtomicU64,
    durable: Mutex<Option<LogPosition>>,
    /// The purge of finished jobs that is being applied on disk, and the cursor at which it continues.
    purging: Mutex<Option<(Arc<Removal>, HistoryCursor)>>,
    /// Held during every change to the database, so that a flush or snapshot captures a single position.
    writing: Mutex<Writing>,
    snapshots: Mutex<Snapshots>,
    /// A received snapshot that has been verified and is waiting to be installed.
    prepared: Mutex<Option<Prepared>>,
    alarm: Arc<Alarm>,
    space: Arc<SpaceGuard>,
    pager: Pager,
    /// The total time spent reading cold jobs.
    cold_read_nanos: Arc<AtomicU64>,
}

struct Prepared {
    from: PathBuf,
    number: u64,
    state: Arc<Generation>,
    meta: Meta,
    level: u32,
}

impl Prepared {
    fn info(&self) -> SnapshotInfo {
        SnapshotInfo {
            level: self.level,
            ..snapshot::info(self.meta.clone())
        }
    }
}

impl Shared {
    /// Returns the result of a read unchanged, and reports a fatal error such as corruption, which stops the node.
    fn read<T>(&self, result: Result<T>) -> Result<T> {
        self.alarm.read(result)
    }
}

struct Writing {
    /// The applied position and membership of the last written checkpoint.
    meta: Meta,
    /// The number `N` of the active `state-N` database.
    number: u64,
    /// The size of the last checkpoint's write batch.
    batch_bytes: usize,
    unflushed_bytes: usize,
    flushed_at: Instant,
    failed: Option<Arc<str>>,
}

impl Writing {
    fn usable(&self) -> Result<()> {
        match &self.failed {
            Some(reason) => Err(Error::Failed { reason: reason.clone() }),
            None => Ok(()),
        }
    }

    /// Returns the result of a write unchanged, and records its error, if any. A state database that has failed is
    /// never written again.
    fn note<T>(&mut self, alarm: &Alarm, result: Result<T>) -> Result<T> {
        if let Err(error) = &result {
            self.failed = Some(error.to_string().into());
        }
        alarm.write(result)
    }
}

fn put_row(state: &Generation, batch: &mut WriteBatch, row: &Row) -> Result<()> {
    let key = row.key();
    batch.put_cf(state.rows_of(&key)?, encode_key(&key), encode_row(row)?);
    Ok(())
}

impl fmt::Debug for StateStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateStore")
            .field("durable", &self.durable_applied())
            .finish_non_exhaustive()
    }
}

impl StateStore {
    /// Opens the state of a data directory, or creates it if the directory is new.
    pub(crate) fn open(options: &StoreOptions, new: bool, alarm: Arc<Alarm>, space: Arc<SpaceGuard>) -> Result<Self> {
        let number = match generation::current(&options.dir)? {
            Some(number) => number,
            None if new => {
                Self::make_empty(&options.dir)?;
                FIRST
            }
            None => {
                return Err(Error::damaged(
                    "pointer to the current state",
                    format!("{} is missing", generation::POINTER),
                ));
            }
        };
        failpoint!("state.open.before_open", Error::injected);
        let state = Generation::open(
            &options.dir.join(generation::name(number)),
            (options.cache_bytes, options.cold_cache_bytes),
            options.state_files_max(),
            false,
        )?;
        let (meta, time, overlay) = (state.meta()?, state.time()?, Overlay::begin(&state)?);
        failpoint!("state.open.before_remove", Error::injected);
        generation::remove_others(&options.dir, number)?;
        let snapshots = Snapshots::open(options.dir.join(SNAPSHOTS))?;
        let shared = Shared {
            options: options.clone(),
            state: RwLock::new(Arc::new(state)),
            overlay: Mutex::new(overlay),
            purging: Mutex::default(),
            time: AtomicU64::new(time),
            durable: Mutex::new(meta.applied),
            writing: Mutex::new(Writing {
                meta,
                number,
                batch_bytes: 0,
                unflushed_bytes: 0,
                flushed_at: Instant::now(),
                failed: None,
            }),
            snapshots: Mutex::new(snapshots),
            prepared: Mutex::default(),
            cold_read_nanos: Arc::default(),
            alarm,
            pager: Pager::new(Pages::new(&options.dir), options.payloads_max, Arc::clone(&space)),
            space,
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// Creates an empty state and makes it current, replacing any partly created state. It is synced on return.
    pub(crate) fn make_empty(dir: &Path) -> Result<()> {
        let path = dir.join(generation::name(FIRST));
        snapshot::remove(&path);
        drop(Generation::open(&path, (0, 0), FEW_FILES, true)?);
        failpoint!("state.make.before_pointer", Error::injected);
        generation::set_current(dir, FIRST)
    }

    /// Checks all records and indexes of the database at `path` without modifying it. Calls `read` with the number of
    /// records read so far and the estimated total.
    pub(crate) fn inspect(
        path: &Path,
        scratch: &Path,
        report: check::Report<'_>,
        read: &mut dyn FnMut(u64, u64),
    ) -> Result<(StateCounts, Option<Restored>)> {
        let state = Arc::new(Generation::open_read_only(path, scratch)?);
        let of = state.records();
        let counts = check::records(&state, report, &mut |records| read(records, of))?;
        check::indexes(&state, report)?;
        match load::restore(&state, ColdReader::for_verification(&state), None) {
            Err(error @ Error::Database { .. }) if !error.is_damage() => Err(error),
            // Corrupt rows have already been reported.
            restored => Ok((counts, restored.ok())),
        }
    }

    fn state(&self) -> Arc<Generation> {
        self.shared.state.read().clone()
    }

    /// Returns the database's current RocksDB properties. May block briefly.
    pub fn properties(&self) -> crate::DatabaseProperties {
        let state = self.state();
        crate::DatabaseProperties::read(|name| state.property(name))
    }

    /// Loads all saved rows into one list, which takes several times the memory of [`StateStore::restore`].
    pub fn load(&self) -> Result<Loaded> {
        self.shared.read(load::all(&self.state()))
    }

    /// Rebuilds the state machine from the rows of the last checkpoint.
    pub fn restore(&self) -> Result<Restored> {
        self.shared.read(self.restore_from(&self.state()))
    }

    fn restore_from(&self, state: &Arc<Generation>) -> Result<Restored> {
        load::restore(
            state,
            ColdReader::of_node(state, &self.shared),
            Some(&self.shared.pager),
        )
    }

    /// Returns [`StoreOptions::resident_max`].
    pub fn resident_max(&self) -> u64 {
        self.shared.options.resident_max
    }

    /// Returns the total time that this store has spent reading cold jobs.
    pub fn cold_read_time(&self) -> Duration {
        Duration::from_nanos(self.shared.cold_read_nanos.load(Ordering::Relaxed))
    }

    /// Returns the pager, which keeps the payloads of a large backlog out of memory.
    pub fn pager(&self) -> &Pager {
        &self.shared.pager
    }

    /// Writes a checkpoint as one atomic batch, flushes if a flush is due, and drops the in-memory copies of the
    /// finished jobs that it wrote. Blocks on disk I/O.
    pub fn write(&self, checkpoint: Checkpoint) -> Result<CheckpointSize> {
        let start = Instant::now();
        let mut writing = self.shared.writing.lock();
        writing.usable()?;
        let written = self.write_locked(&mut writing, checkpoint, start);
        // A later checkpoint would lack the changes of this one, whatever the cause of the failure.
        writing.note(&self.shared.alarm, written)
    }

    fn write_locked(&self, writing: &mut Writing, checkpoint: Checkpoint, start: Instant) -> Result<CheckpointSize> {
        let state = self.state();
        let meta = Meta {
            applied: checkpoint.applied,
            membership: checkpoint.membership,
        };
        // Reserve twice the size of the last batch. Unused capacity costs nothing, whereas a growing batch is copied.
        let mut batch = WriteBatch::with_capacity_bytes(2 * writing.batch_bytes);
        for row in &checkpoint.ahead {
            put_row(&state, &mut batch, row)?;
        }
        // Deletions must follow the rows in `ahead`, which may have the same keys.
        let mut deleted = 0;
        for key in checkpoint.changes.deleted() {
            batch.delete_cf(state.rows_of(&key)?, encode_key(&key));
            deleted += 1;
        }
        for row in &checkpoint.changes.put {
            put_row(&state, &mut batch, row)?;
        }
        cold::put(&state, &mut batch, &checkpoint.changes.cold)?;
        self.write_history(&state, &mut batch, &checkpoint.ended, &checkpoint.removed)?;
        audit::put(&state, &mut batch, &checkpoint.audited, checkpoint.changes.put.iter())?;
        self.shared
            .read(stats::put(&state, &mut batch, &checkpoint.changes.minutes))?;
        batch.put(generation::META_KEY, encode_meta(&meta)?);
        let bytes = batch.size_in_bytes();
        failpoint!("checkpoint.write.before", Error::injected);
        let written = state.db.write_without_wal(batch);
        written.map_err(Error::database("writing a checkpoint"))?;
        failpoint!("checkpoint.write.after", Error::injected);
        writing.meta = meta;
        writing.batch_bytes = bytes;
        writing.unflushed_bytes += bytes;
        {
            let mut overlay = self.shared.overlay.lock();
            for row in &checkpoint.ended {
                overlay.remove(row);
            }
            overlay.removals.written(&checkpoint.removed);
            if let Some(last) = checkpoint.audited.last() {
                overlay.audited.retain(|record| record.number > last.number);
            }
        }
        let options = &self.shared.options;
        let due =
            writing.unflushed_bytes >= options.flush_bytes || writing.flushed_at.elapsed() >= options.flush_interval;
        // Skip the flush if the disk is full, because a failed flush is fatal. The log still has all the changes.
        let room = |space: &SpaceGuard| space.refresh().map_or(true, |space| space.room != SpaceLevel::Out);
        let flushed = due && room(&self.shared.space);
        if flushed {
            self.flush_locked(writing, &state)?;
        }
        Ok(CheckpointSize {
            put: checkpoint.ahead.len() + checkpoint.changes.put.len(),
            deleted,
            ended: checkpoint.ended.len(),
            bytes,
            flushed,
            took: start.elapsed(),
        })
    }

    fn write_history(
        &self,
        state: &Generation,
        batch: &mut WriteBatch,
        ended: &[Arc<JobRow>],
        removed: &[Arc<Removal>],
    ) -> Result<()> {
        let removals = self.shared.overlay.lock().removals.clone();
        let amendments = history::Amendments::of(removed, removals);
        let mut counts = history::Counts::with(removed);
        let find = |id| self.known_job(id);
        let put = history::put(state, batch, ended, &amendments, &mut counts, find);
        let put = put.and_then(|()| amendments.write(state, batch, &mut counts));
        self.shared.read(put)?;
        for removal in removed {
            history::remove(state, batch, removal)?;
        }
        self.shared.read(counts.write(state, batch))
    }

    /// Makes everything written so far durable.
    pub fn flush(&self) -> Result<()> {
        let mut writing = self.shared.writing.lock();
        writing.usable()?;
        let state = self.state();
        self.flush_locked(&mut writing, &state)
    }

    fn flush_locked(&self, writing: &mut Writing, state: &Generation) -> Result<()> {
        let flushed = state.flush();
        writing.note(&self.shared.alarm, flushed)?;
        failpoint!("state.flush.after", Error::injected);
        writing.unflushed_bytes = 0;
        writing.flushed_at = Instant::now();
        *self.shared.durable.lock() = writing.meta.applied;
        Ok(())
    }

    /// Returns the position up to which the state survives a power failure. The log may be purged up to this position.
    pub fn durable_applied(&self) -> Option<LogPosition> {
        *self.shared.durable.lock()
    }

    /// Makes a finished job readable in the history immediately. A later checkpoint that has the job in `ended` writes
    /// it to disk.
    pub fn note_ended(&self, row: Arc<JobRow>) {
        self.shared.overlay.lock().add(row);
    }

    /// Makes an audit record readable immediately. A later checkpoint that has the record in `audited` writes it to
    /// disk.
    pub fn note_audited(&self, record: Arc<AuditRecord>) {
        self.shared.overlay.lock().audited.push_back(record);
    }

    /// Sets the time against which the retention of finished jobs is measured, which hides the jobs that have expired
    /// by then. The time comes from the replicated state, so all nodes hide a job at the same log entry.
    pub fn note_time(&self, time: Timestamp) {
        self.shared.time.store(time, Ordering::Release);
    }

    fn time(&self) -> Timestamp {
        self.shared.time.load(Ordering::Acquire)
    }

    fn gone(&self, overlay: &Overlay) -> Hidden {
        Hidden {
            time: self.time(),
            removals: overlay.removals.clone(),
        }
    }

    /// Immediately hides the finished jobs that `removal`, such as a purge, takes out of the history. A later
    /// checkpoint that has the removal in `removed` applies it on disk.
    pub fn note_removal(&self, removal: Arc<Removal>) {
        self.shared.overlay.lock().removals.add(removal);
    }

    /// Returns the approximate size of the history on disk, in bytes.
    pub fn history_bytes(&self) -> u64 {
        history::Sizes::of(&self.state()).map_or(0, |sizes| sizes.total())
    }

    /// Returns the expiry time up to which jobs must be removed for the history to fit in `limit` bytes. Returns `None`
    /// if it already fits, or if none of its jobs ever expires.
    pub fn history_excess(&self, limit: u64) -> Result<Option<Timestamp>> {
        Ok(history::Sizes::of(&self.state())?.until(limit))
    }

    /// Returns whether the retention period of any finished job that is still in the history may end by `time`.
    pub fn history_leaves_by(&self, time: Timestamp) -> bool {
        let leaves = |bucket: &history::Bucket| {
            !bucket.is_expired(self.time()) && bucket.begin().is_some_and(|begin| begin <= time)
        };
        self.state().buckets().iter().any(leaves)
    }

    /// Reclaims the disk space of expired and removed jobs. Call this periodically. Blocks on disk I/O.
    pub fn sweep(&self) -> Result<usize> {
        let durable = self.durable_applied().map_or(0, |applied| applied.index);
        let begun = Instant::now();
        while begun.elapsed() < PURGE_TIME && self.purge(durable)? {}
        // Unlike other writes, a sweep can run while a flush waits for disk space.
        let state = self.state();
        if self.shared.space.last().room == SpaceLevel::default() {
            cold::compact_deleted(&state);
        }
        let swept = state.outlast_full_disk(|| history::sweep(&state, durable));
        self.shared.alarm.write(swept)
    }

    /// Deletes from disk the next batch of finished jobs that the oldest pending purge covers. Returns `false` if no
    /// purge is pending.
    fn purge(&self, durable: LogIndex) -> Result<bool> {
        let pending = || history::next_purge(&self.shared.overlay.lock().removals, durable);
        if pending().is_none() {
            return Ok(false);
        }
        // Block checkpoints, so that a job that finishes again with the same id is not mistaken for the job being
        // removed. This also blocks snapshot installations, which replace the database and its pending purges.
        let _writing = self.shared.writing.lock();
        let Some(removal) = pending() else {
            return Ok(false);
        };
        let mut purging = self.shared.purging.lock();
        let from = purging
            .take()
            .filter(|(begun, _)| Arc::ptr_eq(begun, &removal))
            .map(|(_, from)| from);
        let next = history::purge(&self.state(), &removal, from);
        let next = self.shared.alarm.write(next)?;
        *purging = next.map(|next| (Arc::clone(&removal), next));
        if next.is_none() {
            self.shared.overlay.lock().removals.purged(&removal);
        }
        Ok(true)
    }

    /// Verifies the whole current state: each record must decode, be stored under its own key and be found through the
    /// indexes. As with any read, corruption stops the node. The state must not change meanwhile, so a running node uses
    /// [`StateStore::verify_snapshot`].
    pub fn verify(&self) -> Result<StateCounts> {
        let state = self.state();
        self.shared.read(check::until_fault(|report| {
            let counts = check::records(&state, report, &mut |_| {})?;
            check::indexes(&state, report).map(|()| counts)
        }))
    }
}
