//! The checkpointed state and the history of finished jobs.
//!
//! This RocksDB instance has no write-ahead log. Data lost in a crash is replayed from the Raft log, which is purged
//! only below [`StateStore::durable_applied`]. Each checkpoint is one batch with its applied position, and all column
//! families are flushed together, so the disk always holds exactly one checkpoint.

mod audit;
mod check;
mod families;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
pub(crate) mod generation;
mod history;
mod load;
mod overlay;
pub(crate) mod pack;
mod pager;
mod snapshot;
mod stats;
mod types;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use muster_core::{AuditRecord, GroupId, JobFilter, JobId, JobRow, LogIndex, Removal, Row, TenantId, Timestamp};
use muster_failpoint::failpoint;
use muster_paging::Pages;
use parking_lot::{Mutex, RwLock};
use rocksdb::WriteBatch;

pub use self::check::StateCounts;
use self::generation::Generation;
use self::history::Gone;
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

/// Directory of snapshots in the data directory.
pub(crate) const SNAPSHOTS: &str = "snapshots";

/// Purges may take so long at a time.
const PURGE_TIME: Duration = Duration::from_millis(200);

/// Number of a new directory's first state.
pub(crate) const FIRST: u64 = 1;

/// Rows of the state as of a checkpoint, and the history of ended jobs. Cheap to clone.
#[derive(Clone)]
pub struct StateStore {
    shared: Arc<Shared>,
}

struct Shared {
    options: StoreOptions,
    state: RwLock<Arc<Generation>>,
    overlay: Mutex<Overlay>,
    /// What was to leave the history by this time has left it.
    time: AtomicU64,
    durable: Mutex<Option<LogPosition>>,
    /// How far the purge under way has come, by its log index.
    purging: Mutex<Option<(Arc<Removal>, HistoryCursor)>>,
    /// Held over every change of the database, so that a flush or snapshot is of one position.
    writing: Mutex<Writing>,
    snapshots: Mutex<Snapshots>,
    /// A received snapshot that was verified and waits for its install.
    prepared: Mutex<Option<Prepared>>,
    alarm: Arc<Alarm>,
    space: Arc<SpaceGuard>,
    pager: Pager,
}

struct Prepared {
    from: PathBuf,
    number: u64,
    state: Generation,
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
    /// Damage met while reading ends the node.
    fn read<T>(&self, result: Result<T>) -> Result<T> {
        self.alarm.read(result)
    }
}

struct Writing {
    /// Of the last checkpoint written.
    meta: Meta,
    /// Number of the database directory.
    number: u64,
    /// Size of the last checkpoint.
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

    /// Remembers a failure: a database that failed once is not written again.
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
    /// Opens the state of a data directory; makes one in a new directory.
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
            options.cache_bytes,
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
            alarm,
            pager: Pager::new(Pages::new(&options.dir), options.payloads_max, Arc::clone(&space)),
            space,
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// Makes an empty state and puts it in force, synced on return. A half-made one is replaced.
    pub(crate) fn make_empty(dir: &Path) -> Result<()> {
        let path = dir.join(generation::name(FIRST));
        snapshot::remove(&path);
        drop(Generation::open(&path, 0, FEW_FILES, true)?);
        failpoint!("state.make.before_pointer", Error::injected);
        generation::point(dir, FIRST)
    }

    /// Reads everything of the database at `path` without changing it: records, and where the indexes lead. `read` is called
    /// with how many records were read, of about how many.
    pub(crate) fn inspect(
        path: &Path,
        scratch: &Path,
        report: check::Report<'_>,
        read: &mut dyn FnMut(u64, u64),
    ) -> Result<(StateCounts, Option<Restored>)> {
        let state = Generation::open_read_only(path, scratch)?;
        let of = state.records();
        let counts = check::records(&state, report, &mut |records| read(records, of))?;
        check::indexes(&state, report)?;
        // Rows that cannot be read are reported by now.
        Ok((counts, load::restore(&state, None).ok()))
    }

    fn state(&self) -> Arc<Generation> {
        self.shared.state.read().clone()
    }

    /// The database's current RocksDB properties. May block briefly.
    pub fn properties(&self) -> crate::DatabaseProperties {
        let state = self.state();
        crate::DatabaseProperties::read(|name| state.property(name))
    }

    /// All saved rows in one list, which takes several times the memory of [`StateStore::restore`].
    pub fn load(&self) -> Result<Loaded> {
        self.shared.read(load::all(&self.state()))
    }

    /// Builds the core from the saved rows.
    pub fn restore(&self) -> Result<Restored> {
        self.shared.read(load::restore(&self.state(), Some(&self.shared.pager)))
    }

    /// Keeps payloads of a long queue out of memory.
    pub fn pager(&self) -> &Pager {
        &self.shared.pager
    }

    /// Writes a checkpoint as one atomic batch, flushes if it is time, and drops its ended jobs from the overlay.
    /// Blocks on the disk; call it off the apply loop.
    pub fn write(&self, checkpoint: Checkpoint) -> Result<CheckpointSize> {
        let start = Instant::now();
        let mut writing = self.shared.writing.lock();
        writing.usable()?;
        let state = self.state();
        let meta = Meta {
            applied: checkpoint.applied,
            membership: checkpoint.membership,
        };
        // Twice as large as the last one: what is reserved and not used costs nothing, a batch that grows is copied.
        let mut batch = WriteBatch::with_capacity_bytes(2 * writing.batch_bytes);
        for row in &checkpoint.ahead {
            put_row(&state, &mut batch, row)?;
        }
        // They may have been put ahead.
        let mut deleted = 0;
        for key in checkpoint.changes.deleted() {
            batch.delete_cf(state.rows_of(&key)?, encode_key(&key));
            deleted += 1;
        }
        for row in &checkpoint.changes.put {
            put_row(&state, &mut batch, row)?;
        }
        self.write_history(&state, &mut batch, &checkpoint.ended, &checkpoint.removed)?;
        audit::put(&state, &mut batch, &checkpoint.audited, checkpoint.changes.put.iter())?;
        self.shared
            .read(stats::put(&state, &mut batch, &checkpoint.changes.minutes))?;
        batch.put(generation::META_KEY, encode_meta(&meta)?);
        let bytes = batch.size_in_bytes();
        failpoint!("checkpoint.write.before", Error::injected);
        let written = state
            .db
            .write_without_wal(batch)
            .map_err(Error::database("writing a checkpoint"));
        writing.note(&self.shared.alarm, written)?;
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
        // The log has it all; a flush that finds no room would end the node.
        let room = |space: &SpaceGuard| space.look().map_or(true, |space| space.room != SpaceLevel::Out);
        let flushed = due && room(&self.shared.space);
        if flushed {
            self.flush_locked(&mut writing, &state)?;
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

    /// Position up to which the state survives a power cut: the log may be purged up to here.
    pub fn durable_applied(&self) -> Option<LogPosition> {
        *self.shared.durable.lock()
    }

    /// Makes an ended job readable in the history at once; a later checkpoint with it in `ended` writes it.
    pub fn note_ended(&self, row: Arc<JobRow>) {
        self.shared.overlay.lock().add(row);
    }

    /// Makes the record of a call readable at once; a later checkpoint with it in `audited` writes it.
    pub fn note_audited(&self, record: Arc<AuditRecord>) {
        self.shared.overlay.lock().audited.push_back(record);
    }

    /// Records of calls with these numbers, at most `limit`: in their order, or the last first. Blocks on the disk.
    pub fn audit(&self, numbers: Range<u64>, last_first: bool, limit: usize) -> Result<Vec<Arc<AuditRecord>>> {
        let (written, mut unwritten) = {
            let overlay = self.shared.overlay.lock();
            let written = overlay.audited.front().map_or(u64::MAX, |record| record.number);
            let wanted = overlay.audited.iter().filter(|record| numbers.contains(&record.number));
            (written, wanted.cloned().collect::<Vec<_>>())
        };
        let on_disk = numbers.start..numbers.end.min(written);
        let read = |limit| self.shared.read(audit::read(&self.state(), on_disk, last_first, limit));
        if last_first {
            unwritten.reverse();
            unwritten.truncate(limit);
            unwritten.extend(read(limit - unwritten.len())?);
            return Ok(unwritten);
        }
        let mut records = read(limit)?;
        records.extend(unwritten);
        records.truncate(limit);
        Ok(records)
    }

    /// Notes the state's time: what was to leave the history by then has left it, on all nodes at the same log entry.
    pub fn note_time(&self, time: Timestamp) {
        self.shared.time.store(time, Ordering::Release);
    }

    fn time(&self) -> Timestamp {
        self.shared.time.load(Ordering::Acquire)
    }

    /// An ended job, until it leaves the history.
    pub fn history_job(&self, id: JobId) -> Result<Option<Arc<JobRow>>> {
        let (unwritten, gone) = {
            let mut overlay = self.shared.overlay.lock();
            (overlay.job(id), self.gone(&overlay))
        };
        let row = match unwritten {
            Some(row) => Some(row),
            None => self
                .shared
                .read(history::job(&self.state(), id, gone.time))?
                .map(Arc::new),
        };
        Ok(row.and_then(|row| gone.show(row)))
    }

    fn gone(&self, overlay: &Overlay) -> Gone {
        Gone {
            time: self.time(),
            removals: overlay.removals.clone(),
        }
    }

    /// Takes jobs out of the history at once; a later checkpoint with it in `removed` carries it out.
    pub fn note_removal(&self, removal: Arc<Removal>) {
        self.shared.overlay.lock().removals.add(removal);
    }

    /// About how many bytes the history takes on the disk.
    pub fn history_bytes(&self) -> u64 {
        history::Sizes::of(&self.state()).map_or(0, |sizes| sizes.total())
    }

    /// Until when jobs must leave for the history to take at most `limit` bytes; `None` if it does not take more, or has none that ever leave.
    pub fn history_excess(&self, limit: u64) -> Result<Option<Timestamp>> {
        Ok(history::Sizes::of(&self.state())?.until(limit))
    }

    /// Whether something may have left the history by this time that has not left yet.
    pub fn history_leaves_by(&self, time: Timestamp) -> bool {
        let leaves = |bucket: &history::Bucket| {
            !bucket.is_over(self.time()) && bucket.begin().is_some_and(|begin| begin <= time)
        };
        self.state().buckets().iter().any(leaves)
    }

    /// What is known of an ended job as long as its id is not free, also when it has left the history.
    pub fn known_job(&self, id: JobId) -> Result<Option<KnownJob>> {
        if let Some(row) = self.shared.overlay.lock().job(id) {
            return Ok(Some(KnownJob::from(&*row)));
        }
        self.shared.read(history::known(&self.state(), id, self.time()))
    }

    /// Frees the disk of what has left the history. Call it now and then. Blocks on the disk.
    pub fn sweep(&self) -> Result<usize> {
        let durable = self.durable_applied().map_or(0, |applied| applied.index);
        let state = self.state();
        let begun = Instant::now();
        while begun.elapsed() < PURGE_TIME && self.purge(&state, durable)? {}
        self.shared.alarm.write(history::sweep(&state, durable))
    }

    /// Goes on with the oldest purge, if there is one.
    fn purge(&self, state: &Generation, durable: LogIndex) -> Result<bool> {
        let Some(removal) = history::next_purge(&self.shared.overlay.lock().removals, durable) else {
            return Ok(false);
        };
        // No checkpoint, so that a job that ends once more is not taken for the one that is removed.
        let _writing = self.shared.writing.lock();
        let mut purging = self.shared.purging.lock();
        let from = purging
            .take()
            .filter(|(begun, _)| Arc::ptr_eq(begun, &removal))
            .map(|(_, from)| from);
        let next = history::purge(state, &removal, from, self.time());
        let next = self.shared.alarm.write(next)?;
        *purging = next.map(|next| (Arc::clone(&removal), next));
        if next.is_none() {
            self.shared.overlay.lock().removals.purged(&removal);
        }
        Ok(true)
    }

    /// The ended job that held an idempotency key last.
    pub fn history_key(&self, tenant: TenantId, key: &str) -> Result<Option<JobId>> {
        Ok(self.history_key_holder(tenant, key)?.map(|holder| holder.job))
    }

    /// The same, with the time from which the key binds.
    pub fn history_key_holder(&self, tenant: TenantId, key: &str) -> Result<Option<KeyHolder>> {
        let in_overlay = self.shared.overlay.lock().holder(tenant, key);
        let on_disk = self.shared.read(history::holder(&self.state(), tenant, key))?;
        Ok([in_overlay, on_disk]
            .into_iter()
            .flatten()
            .max_by_key(|holder| holder.enqueued_at))
    }

    /// Ended jobs of a tenant that match, newest first, from after `page`: at most `limit`, looking at no more than
    /// `budget`. Returns the jobs and, if there is more to look at, where to go on.
    pub fn history_list(
        &self,
        tenant: TenantId,
        filter: &JobFilter,
        page: Option<HistoryCursor>,
        limit: usize,
        budget: usize,
    ) -> Result<(Vec<Arc<JobRow>>, Option<HistoryCursor>)> {
        let (limit, budget) = (limit.max(1), budget.max(1));
        let from = page.map_or(history::HistoryPosition::FIRST, HistoryCursor::after);
        // One more than can be looked at, to know whether there is more.
        let (unwritten, gone) = {
            let mut overlay = self.shared.overlay.lock();
            let unwritten = overlay.from(tenant, from, budget.saturating_add(1));
            (unwritten, self.gone(&overlay))
        };
        let mut page = history::Page {
            tenant,
            filter,
            gone,
            limit,
            budget,
            rows: Vec::new(),
        };
        let next = self.shared.read(page.fill(&self.state(), unwritten, from))?;
        Ok((page.rows, next))
    }

    /// The groups of a tenant's dead jobs. False: there are too many, and some are missing. Blocks on the disk.
    pub fn dead_groups(&self, tenant: TenantId) -> Result<(BTreeMap<GroupId, DeadGroup>, bool)> {
        // No checkpoint and no purge: each job is either written or not.
        let _writing = self.shared.writing.lock();
        let (unwritten, gone) = {
            let mut overlay = self.shared.overlay.lock();
            let unwritten = overlay.from(tenant, history::HistoryPosition::FIRST, usize::MAX);
            (unwritten, self.gone(&overlay))
        };
        self.shared
            .read(history::groups(&self.state(), tenant, unwritten, &gone))
    }

    /// Pins what the last checkpoint wrote, flushed.
    pub fn pin_snapshot(&self) -> Result<Arc<PinnedSnapshot>> {
        let dir = self.shared.snapshots.lock().next_pin();
        let mut writing = self.shared.writing.lock();
        writing.usable()?;
        let state = self.state();
        failpoint!("snapshot.pin.before_flush", Error::injected);
        self.flush_locked(&mut writing, &state)?;
        failpoint!("snapshot.pin.before_link", Error::injected);
        let linked = rocksdb::checkpoint::Checkpoint::new(&state.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(&dir))
            .map_err(Error::database("pinning a snapshot"));
        let meta = writing.meta.clone();
        drop(writing);
        failpoint!("snapshot.pin.after_link", Error::injected);
        let pinned = linked.and_then(|()| PinnedSnapshot::new(dir.clone(), meta));
        if pinned.is_err() {
            snapshot::remove(&dir);
        }
        Ok(Arc::new(pinned?))
    }

    /// A snapshot that contains the entry at `least`: the one kept for transfers, or a new one that is kept from now
    /// on. `None` when nothing was ever written.
    pub fn snapshot_with(&self, least: LogIndex) -> Result<Option<Arc<PinnedSnapshot>>> {
        if let Some(kept) = self.shared.snapshots.lock().kept(least) {
            return Ok(Some(kept));
        }
        if self.shared.writing.lock().meta.applied.is_none() {
            return Ok(None);
        }
        let pinned = self.pin_snapshot()?;
        self.shared.snapshots.lock().keep(&pinned);
        Ok(Some(pinned))
    }

    /// Lets go of what was kept for a transfer or an install that nobody has gone on with for ten minutes. Call it now and then. Blocks on
    /// the disk.
    pub fn expire_snapshot(&self) {
        // Held for seconds while a snapshot is read: then what is there is not old.
        let Some(prepared) = self.shared.prepared.try_lock() else {
            return;
        };
        let installing = prepared.as_ref().map(|prepared| prepared.from.as_path());
        self.shared.snapshots.lock().expire(Instant::now(), installing);
    }

    /// Reads the whole state in force: each record decodes, lies under its own key, and is found by the indexes. Damage that is
    /// found ends the node, as any that is met.
    pub fn verify(&self) -> Result<StateCounts> {
        let mut fault = None;
        let mut first = |error| {
            fault = Some(error);
            ControlFlow::Break(())
        };
        let state = self.state();
        let counts = check::records(&state, &mut first, &mut |_| {})
            .and_then(|counts| check::indexes(&state, &mut first).map(|()| counts));
        self.shared.read(fault.map_or(counts, Err))
    }

    /// Where the packed form of the snapshot `id` of node `from` is received before [`StateStore::install_snapshot`]. A
    /// transfer that broke goes on at the end of that file, also after a restart. It is removed when another snapshot is received, and
    /// when nothing has come for ten minutes.
    pub fn receiving_path(&self, from: u64, id: u64) -> Result<PathBuf> {
        self.shared.snapshots.lock().receiving(from, id)
    }

    /// Unpacks a received snapshot beside the state in force and reads all of it: every checksum, every record. One
    /// that is damaged is removed, and nothing has changed. Blocks on the disk for as long as that takes; one that was
    /// prepared before is not read again.
    pub fn prepare_snapshot(&self, path: &Path) -> Result<SnapshotInfo> {
        let options = &self.shared.options;
        let mut prepared = self.shared.prepared.lock();
        if let Some(ready) = prepared.as_ref().filter(|prepared| prepared.from == path) {
            return Ok(ready.info());
        }
        // Dropped first: one that was never installed has the same directory.
        if let Some(unused) = prepared.take() {
            unused.state.retire();
        }
        let number = self.shared.writing.lock().number + 1;
        let dir = options.dir.join(generation::name(number));
        snapshot::remove(&dir);
        failpoint!("snapshot.prepare.before_unpack", Error::injected);
        let opened = pack::unpack(path, &dir).and_then(|meta| {
            failpoint!("snapshot.prepare.before_check", Error::injected);
            let state = Generation::open(&dir, options.cache_bytes, options.state_files_max(), false)?;
            if state.meta()? != meta {
                return Err(Error::damaged("snapshot", "its position does not match its state"));
            }
            // Decodes every row without retaining any.
            let level = load::rows(&state, |rows| {
                rows.fold(0, |level, row| match row {
                    Row::Meta(meta) => meta.level,
                    _ => level,
                })
            })?;
            let mut fault = None;
            let mut first = |error| {
                fault = Some(error);
                ControlFlow::Break(())
            };
            check::ended(&state, &mut first)?;
            fault.map_or(Ok((state, meta, level)), Err)
        });
        match opened {
            Ok((state, meta, level)) => {
                let ready = prepared.insert(Prepared {
                    from: path.to_owned(),
                    number,
                    state,
                    meta,
                    level,
                });
                Ok(ready.info())
            }
            Err(error) => {
                snapshot::remove(&dir);
                snapshot::remove(path);
                Err(error)
            }
        }
    }

    /// Builds the core of a prepared snapshot, as [`StateStore::restore`] will once it is installed.
    pub fn restore_prepared(&self, path: &Path) -> Result<Restored> {
        let prepared = self.shared.prepared.lock();
        let Some(ready) = prepared.as_ref().filter(|prepared| prepared.from == path) else {
            return Err(Error::damaged("snapshot", "it was replaced by another snapshot"));
        };
        load::restore(&ready.state, Some(&self.shared.pager))
    }

    /// Swaps the whole state, history and overlay for a received snapshot, which is prepared first if it was not. A crash
    /// in the middle leaves either the old state or the new. The file is removed.
    pub fn install_snapshot(&self, path: &Path) -> Result<SnapshotInfo> {
        let options = &self.shared.options;
        let ready = |prepared: &mut Option<Prepared>| prepared.take_if(|prepared| prepared.from == path);
        let mut prepared = ready(&mut self.shared.prepared.lock());
        if prepared.is_none() {
            self.prepare_snapshot(path)?;
            prepared = ready(&mut self.shared.prepared.lock());
        }
        let Some(Prepared {
            number, state, meta, ..
        }) = prepared
        else {
            return Err(Error::damaged("snapshot", "it was replaced by another snapshot"));
        };
        let mut writing = self.shared.writing.lock();
        writing.usable()?;
        failpoint!("snapshot.install.before_pointer", Error::injected);
        let pointed = generation::point(&options.dir, number);
        writing.note(&self.shared.alarm, pointed)?;
        failpoint!("snapshot.install.after_pointer", Error::injected);
        let (time, overlay) = (state.time()?, Overlay::begin(&state)?);
        let old = std::mem::replace(&mut *self.shared.state.write(), Arc::new(state));
        self.note_time(time);
        old.retire();
        *self.shared.overlay.lock() = overlay;
        writing.number = number;
        writing.meta = meta.clone();
        writing.unflushed_bytes = 0;
        writing.flushed_at = Instant::now();
        *self.shared.durable.lock() = meta.applied;
        drop(writing);
        failpoint!("snapshot.install.before_remove", Error::injected);
        snapshot::remove(path);
        Ok(snapshot::info(meta))
    }
}
