//! The Raft log, in its own RocksDB instance with one writer thread.
//!
//! Callers add entries to the in-memory index and the write queue under one lock, so both have the same order. The
//! thread writes all queued entries as one synced batch. Entries form a hash chain, and a separate high-water mark
//! reveals a missing tail.
//!
//! **A failed write or sync is fatal.** The contents of the disk are then unknown, and a second sync may report success
//! for pages that the kernel has dropped. All later operations fail with [`Error::Failed`], and the node must exit.

mod background_sync;
mod disk;
mod extent;
#[cfg(test)]
pub(crate) mod fixture;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
pub(crate) mod high_water_mark;
mod index;
pub(crate) mod inspect;
mod queue;
pub(crate) mod record;
mod types;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use muster_failpoint::failpoint;
use parking_lot::Mutex;
use rocksdb::DB;

use self::high_water_mark::{HighWaterMark, HighWaterMarkFiles, Owner};
use self::index::Index;
use self::queue::{HighWaterMarkChange, Op, Queue};
use self::record::{ChainEnd, Record, VOTE_BYTES_MAX, Vote, entry_key};
pub use self::types::{AppendDone, EntryKind, LogBounds, LogEntry, LogPosition};
use self::writer::Writer;
use crate::alarm::Alarm;
use crate::codec::BATCH_BYTES_MAX;
use crate::database::FEW_FILES;
use crate::{Error, Result, StoreOptions};

/// The log's directory in the data directory.
pub(crate) const DIR: &str = "log";

/// A handle to the node's durable Raft log and vote, and to the high-water mark files that reveal if synced entries are
/// lost. Cheap to clone.
#[derive(Clone)]
pub struct LogStore {
    handle: Arc<Handle>,
}

/// The state of the Raft log that callers share with its writer thread.
struct Shared {
    options: StoreOptions,
    db: DB,
    index: Mutex<Index>,
    queue: Queue,
    failed: OnceLock<Arc<str>>,
    alarm: Arc<Alarm>,
    /// The log index up to which entries have been purged by a write that is synced, or 0 if there is none.
    purged_on_disk: AtomicU64,
    /// The index up to which the files of purged entries have been deleted.
    reclaimed: AtomicU64,
    /// Makes the next sync fail; set by tests only.
    fail_next_sync: AtomicBool,
}

/// Owns the Raft log's writer thread, and stops it when dropped.
struct Handle {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl fmt::Debug for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogStore")
            .field("bounds", &self.bounds())
            .finish_non_exhaustive()
    }
}

impl LogStore {
    /// Opens the log of a data directory, verifies its newest entries and checks that it reaches the synced position
    /// and vote recorded in `mark`. If `mark` is `None`, the directory is new, and both the log and the mark are
    /// created.
    pub(crate) fn open(
        options: &StoreOptions,
        files: HighWaterMarkFiles,
        mark: Option<HighWaterMark>,
        alarm: Arc<Alarm>,
    ) -> Result<Self> {
        let path = options.dir.join(DIR);
        failpoint!("log.open.before_open", Error::injected);
        let db = disk::open(&path, options.log_buffer_bytes, options.log_files_max(), mark.is_none())?;
        failpoint!("log.open.before_recover", Error::injected);
        let recovered = disk::recover(&db, options.verify_bytes, options.tail_bytes_max)?;
        failpoint!("log.open.before_check", Error::injected);
        let mark = check_mark(&db, &recovered, mark, &files)?;
        let purged = recovered.purged.map_or(0, |purged| purged.position.index);
        let index = Index::new(recovered, disk::bytes(&db)?);
        let shared = Arc::new(Shared {
            options: options.clone(),
            db,
            index: Mutex::new(index),
            queue: Queue::default(),
            failed: OnceLock::new(),
            alarm,
            purged_on_disk: AtomicU64::new(purged),
            reclaimed: AtomicU64::new(0),
            fail_next_sync: AtomicBool::new(false),
        });
        let thread = start(shared.clone(), files, mark, &path)?;
        let thread = Mutex::new(Some(thread));
        Ok(Self {
            handle: Arc::new(Handle { shared, thread }),
        })
    }

    /// Creates an empty log that contains only `vote`. The log is synced on return.
    pub(crate) fn make_empty(dir: &Path, vote: Option<&Vote>) -> Result<()> {
        // A small write buffer is enough for a single row.
        let db = disk::open(&dir.join(DIR), 1 << 20, FEW_FILES, true)?;
        failpoint!("log.make.before_vote", Error::injected);
        disk::put_vote(&db, vote)
    }

    /// Appends entries to the end of the log. They are readable when this returns, and the writer thread calls `done`
    /// once they are synced. All queued appends share one sync. Blocks while more than
    /// [`crate::StoreOptions::queue_bytes_max`] bytes are queued.
    ///
    /// An error passed to `done` is fatal, except for [`Error::NotContiguous`] and [`Error::TooLarge`], which mean that
    /// nothing was appended.
    pub fn append(&self, entries: Vec<LogEntry>, done: AppendDone) {
        let shared = &self.handle.shared;
        shared.queue.wait_for_capacity(shared.options.queue_bytes_max);
        let mut index = shared.index.lock();
        let records = match chain(&index, entries) {
            Ok(records) => records,
            Err(error) => {
                drop(index);
                return done(Err(error));
            }
        };
        if let Err(error) = shared.usable() {
            drop(index);
            return done(Err(error));
        }
        let number = index.push(&records);
        failpoint!("log.append.before_queue");
        let queued = shared.queue.push(Op::Append { records, number, done });
        drop(index);
        failpoint!("log.append.after_queue");
        if let Err(op) = queued {
            op.fail(&shared.closed());
        }
    }

    /// Reads consecutive entries of `from..to`, starting at `from`. Returns as many as fit in `bytes_max`, but at least
    /// one, or none if `from` is beyond the last entry. Entries that are read from disk are verified.
    pub fn read(&self, from: u64, to: u64, bytes_max: usize) -> Result<Vec<LogEntry>> {
        let shared = &self.handle.shared;
        shared.usable()?;
        shared.alarm.read(shared.read(from, to, bytes_max))
    }

    /// Returns the position of the entry at `index`, or `None` if it was purged or is beyond the last entry.
    pub fn position_at(&self, index: u64) -> Result<Option<LogPosition>> {
        let entry = match self.read(index, index.saturating_add(1), 0) {
            Err(Error::Purged { .. }) => return Ok(None),
            other => other?.pop(),
        };
        Ok(entry.map(|entry| entry.position))
    }

    /// Returns the bounds of the log.
    pub fn bounds(&self) -> LogBounds {
        self.handle.shared.index.lock().bounds()
    }

    /// Returns the approximate size of all entries in bytes.
    pub fn bytes(&self) -> u64 {
        self.handle.shared.index.lock().extent.bytes()
    }

    /// Returns the database's current RocksDB properties. May block briefly.
    pub fn properties(&self) -> crate::DatabaseProperties {
        let db = &self.handle.shared.db;
        crate::DatabaseProperties::read(|name| db.property_int_value(name).ok().flatten().into_iter().collect())
    }

    /// Returns the position up to which the log can be purged, or `None` if no purge is needed.
    ///
    /// An entry can be purged once at least `keep_bytes` follow it or it is older than `keep_for`. The position
    /// advances in steps of about 1 MiB or 10 s, and all entries from before the process started form one step.
    pub fn purge_point(&self, keep_bytes: u64, keep_for: Duration) -> Option<LogPosition> {
        let index = self.handle.shared.index.lock();
        index.extent.purge_point(keep_bytes, keep_for, Instant::now())
    }

    /// Removes all entries after `position`, or all entries if it is `None`. The change is durable on return.
    pub fn truncate_after(&self, position: Option<LogPosition>) -> Result<()> {
        let shared = &self.handle.shared;
        shared.usable()?;
        let mut index = shared.index.lock();
        let Some(last) = index.end.map(|end| end.position.index) else {
            return Ok(());
        };
        let purged = index.purged;
        let end = match (position, purged) {
            (Some(position), Some(purged)) if position.index < purged.position.index => {
                return Err(Error::Purged {
                    index: position.index,
                    purged: purged.position.index,
                });
            }
            (Some(position), _) if position.index >= last => return Ok(()),
            (Some(position), Some(purged)) if position.index == purged.position.index => Some(purged),
            (Some(position), _) => Some(shared.alarm.read(shared.link_at(&index, position.index))?),
            (None, purged) => purged,
        };
        let from = match (end, index.tail_first()) {
            (Some(end), _) => end.position.index + 1,
            (None, _) => 0,
        };
        let (done, wait) = sync_channel(1);
        let op = Op::Truncate {
            from: from.max(shared.first_on_disk(&index, from)?),
            to: last,
            end,
            done,
        };
        failpoint!("log.truncate.before_queue", Error::injected);
        index.truncate(from, end);
        let queued = shared.queue.push(op);
        drop(index);
        if let Err(op) = queued {
            op.fail(&shared.closed());
        }
        let truncated = wait.recv().unwrap_or_else(|_| Err(shared.closed()));
        failpoint!("log.truncate.after_sync", Error::injected);
        truncated
    }

    /// Makes all log entries up to `position` unreadable. The position may be beyond the last entry after a snapshot
    /// was installed. The purge takes effect immediately and is durable with the next sync. [`Self::reclaim`] frees the
    /// space.
    pub fn purge(&self, position: LogPosition) -> Result<()> {
        let shared = &self.handle.shared;
        shared.usable()?;
        let mut index = shared.index.lock();
        if index
            .purged
            .is_some_and(|purged| position.index <= purged.position.index)
        {
            return Ok(());
        }
        let inside = index.end.is_some_and(|end| position.index <= end.position.index);
        let purged = if inside {
            shared.alarm.read(shared.link_at(&index, position.index))?
        } else {
            record::begin_at(position)
        };
        if purged.position != position {
            return shared.alarm.read(Err(Error::LogDamaged {
                index: position.index,
                detail: format!("it is {}, but the snapshot has {position}", purged.position),
            }));
        }
        failpoint!("log.purge.before_queue", Error::injected);
        index.purge(purged);
        shared.queue.push(Op::Purge { purged }).map_err(|_| shared.closed())
    }

    /// Returns whether entries have been purged since [`Self::reclaim`] last deleted their files.
    pub fn is_reclaimable(&self) -> bool {
        let shared = &self.handle.shared;
        shared.reclaimed.load(Ordering::Acquire) < shared.purged_on_disk.load(Ordering::Acquire)
    }

    /// Deletes the files that contain only purged entries. It is separate from [`Self::purge`] so that no append waits for
    /// it, because it syncs the database's manifest. Blocks on the disk.
    pub fn reclaim(&self) -> Result<()> {
        let shared = &self.handle.shared;
        shared.usable()?;
        let purged = shared.purged_on_disk.load(Ordering::Acquire);
        failpoint!("log.reclaim.before", Error::injected);
        let removed = shared.db.delete_file_in_range(entry_key(0), entry_key(purged));
        shared
            .alarm
            .write(removed.map_err(Error::database("removing purged log files")))?;
        failpoint!("log.reclaim.after", Error::injected);
        shared.reclaimed.fetch_max(purged, Ordering::AcqRel);
        Ok(())
    }

    /// Stores a vote of at most 64 bytes in both the log and the high-water mark. The write is ordered with appends and
    /// is durable on return.
    pub fn save_vote(&self, vote: Bytes) -> Result<()> {
        let shared = &self.handle.shared;
        shared.usable()?;
        if vote.len() > VOTE_BYTES_MAX {
            return Err(Error::TooLarge {
                what: "vote",
                size: vote.len(),
                max: VOTE_BYTES_MAX,
            });
        }
        let (done, wait) = sync_channel(1);
        let mut index = shared.index.lock();
        failpoint!("log.vote.before_queue", Error::injected);
        let number = index.vote.as_ref().map_or(0, |vote| vote.number) + 1;
        let vote = Vote { number, data: vote };
        index.vote = Some(vote.clone());
        let queued = shared.queue.push(Op::Vote { vote, done });
        drop(index);
        if let Err(op) = queued {
            op.fail(&shared.closed());
        }
        wait.recv().unwrap_or_else(|_| Err(shared.closed()))
    }

    /// Records the cluster and node that own the data directory in the high-water mark files.
    pub(crate) fn bind(&self, owner: Owner) -> Result<()> {
        self.change_mark(HighWaterMarkChange::Owner(owner))
    }

    /// Records in the high-water mark files that the node has regained its data from its peers and may vote again, once
    /// all appends are synced.
    pub(crate) fn end_refill(&self) -> Result<()> {
        self.change_mark(HighWaterMarkChange::Refilled)
    }

    /// Records in the high-water mark that data of this feature level is about to be written.
    pub(crate) fn raise_level(&self, level: u32) -> Result<()> {
        self.change_mark(HighWaterMarkChange::Level(level))
    }

    fn change_mark(&self, change: HighWaterMarkChange) -> Result<()> {
        let shared = &self.handle.shared;
        shared.usable()?;
        let (done, wait) = sync_channel(1);
        if let Err(op) = shared.queue.push(Op::HighWaterMark { change, done }) {
            op.fail(&shared.closed());
        }
        wait.recv().unwrap_or_else(|_| Err(shared.closed()))
    }

    /// Returns the most recently stored vote.
    pub fn vote(&self) -> Result<Option<Bytes>> {
        self.handle.shared.usable()?;
        let index = self.handle.shared.index.lock();
        Ok(index.vote.as_ref().map(|vote| vote.data.clone()))
    }

    /// Stops the writer thread after it has completed all queued operations.
    pub(crate) fn close(&self) -> Result<()> {
        self.handle.stop();
        match self.handle.shared.failed.get() {
            Some(_) => Err(self.handle.shared.closed()),
            None => Ok(()),
        }
    }
}

impl Shared {
    fn usable(&self) -> Result<()> {
        match self.failed.get() {
            Some(_) => Err(self.closed()),
            None => Ok(()),
        }
    }

    /// Returns the error that explains why the log no longer accepts operations.
    fn closed(&self) -> Error {
        self.failed
            .get()
            .map_or(Error::Closed, |reason| Error::Failed { reason: reason.clone() })
    }

    /// Fails all queued and future operations.
    fn fail(&self, error: &Error) {
        // Only the first failure is reported.
        drop(self.failed.set(error.to_string().into()));
        drop(self.alarm.write::<()>(Err(error.clone())));
        for op in self.queue.drain() {
            op.fail(&self.closed());
        }
    }

    fn mark_synced(&self, number: u64) {
        self.index.lock().mark_synced(number, self.options.tail_bytes_max);
    }

    fn read(&self, from: u64, to: u64, bytes_max: usize) -> Result<Vec<LogEntry>> {
        let mut entries = Vec::new();
        let (disk_to, above) = {
            let index = self.index.lock();
            if !readable(&index, from)? {
                return Ok(entries);
            }
            match index.tail_first() {
                Some(first) if from >= first => {
                    from_tail(&index, from, to, bytes_max, &mut entries);
                    return Ok(entries);
                }
                Some(first) => (first.min(to), (first <= to).then(|| index.tail_previous()).flatten()),
                None => (to, None),
            }
        };
        failpoint!("log.read.before_disk", Error::injected);
        let records = disk::read(&self.db, from, disk_to, bytes_max)?;
        let index = self.index.lock();
        let Some(last) = records.last() else {
            // Unless the entry was purged or truncated during the read, it is missing.
            return if readable(&index, from)? && from < to {
                Err(Error::LogDamaged {
                    index: from,
                    detail: "it is missing".into(),
                })
            } else {
                Ok(entries)
            };
        };
        let next = last.entry.position.index + 1;
        let joins = above.is_none_or(|previous| next != disk_to || previous == last.hash);
        let unchanged = index.tail_previous() == above && index.tail_first() == Some(next);
        if !joins && unchanged {
            return Err(Error::LogDamaged {
                index: next,
                detail: "it does not follow the previous entry".into(),
            });
        }
        entries.extend(records.into_iter().map(|record| record.entry));
        if unchanged {
            let used: usize = entries.iter().map(|entry| entry.data.len()).sum();
            if used < bytes_max {
                from_tail(&index, next, to, bytes_max - used, &mut entries);
            }
        }
        Ok(entries)
    }

    /// Returns the position and hash of an existing entry. An entry that is not cached is on disk and synced.
    fn link_at(&self, index: &Index, at: u64) -> Result<ChainEnd> {
        if let Some(record) = index.get(at) {
            return Ok(record.link());
        }
        let record = disk::read_one(&self.db, at)?;
        record.map(|record| record.link()).ok_or_else(|| Error::LogDamaged {
            index: at,
            detail: "it is missing".into(),
        })
    }

    /// Returns the index of the first log entry at or after `from`, on disk or in the cache, so that truncating the
    /// whole log does not iterate from index 0.
    fn first_on_disk(&self, index: &Index, from: u64) -> Result<u64> {
        let tail = index.tail_first().unwrap_or(u64::MAX);
        let disk = disk::first(&self.db, from)?.unwrap_or(u64::MAX);
        Ok(tail.min(disk))
    }
}

impl Handle {
    fn stop(&self) {
        self.shared.queue.close();
        let Some(thread) = self.thread.lock().take() else {
            return;
        };
        // If a callback drops the last clone, this runs on the writer thread, which cannot join itself.
        if thread.thread().id() != std::thread::current().id() && thread.join().is_err() {
            tracing::error!("the log's writer thread panicked");
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.stop();
    }
}

fn start(shared: Arc<Shared>, files: HighWaterMarkFiles, mark: HighWaterMark, path: &Path) -> Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name("log-writer".into())
        .spawn(move || {
            let mut writer = Writer::new(shared.clone(), files, mark);
            if catch_unwind(AssertUnwindSafe(|| writer.run())).is_err() {
                shared.fail(&Error::io("writing the log")(std::io::Error::other(
                    "the writer thread panicked",
                )));
            }
        })
        .map_err(Error::io(format!("starting the writer thread of {}", path.display())))
}

/// Checks that the log found on disk has not lost entries or a vote that the high-water mark records as synced. Creates
/// the mark if the log is new.
fn check_mark(
    db: &DB,
    recovered: &disk::Recovered,
    mark: Option<HighWaterMark>,
    files: &HighWaterMarkFiles,
) -> Result<HighWaterMark> {
    let Some(mark) = mark else {
        if recovered.end.is_some() || recovered.vote.is_some() {
            return Err(Error::MarkLost {
                detail: "they are missing, although the log is not empty".into(),
            });
        }
        let mark = HighWaterMark {
            sequence: 1,
            ..HighWaterMark::default()
        };
        files.sync(&mark)?;
        return Ok(mark);
    };
    mark.check_vote(recovered.vote.as_ref())?;
    let Some(expected) = mark.end else {
        return Ok(mark);
    };
    let below = |found: Option<LogPosition>| Error::LogBelowMark {
        found,
        expected: expected.position,
    };
    let found = recovered.end.map(|end| end.position);
    if found.is_none_or(|found| found.index < expected.position.index) {
        return Err(below(found));
    }
    if recovered
        .purged
        .is_some_and(|purged| expected.position.index <= purged.position.index)
    {
        return Ok(mark);
    }
    let record = disk::read_one(db, expected.position.index)?;
    if record.as_ref().is_none_or(|record| record.link() != expected) {
        return Err(below(record.map(|record| record.entry.position)));
    }
    Ok(mark)
}

/// Validates entries and links them to the end of the hash chain.
fn chain(index: &Index, entries: Vec<LogEntry>) -> Result<Vec<Record>> {
    let mut next = index.next();
    let mut previous = index.end.map_or(0, |end| end.hash);
    let mut records = Vec::with_capacity(entries.len());
    for entry in entries {
        let found = entry.position.index;
        if let Some(expected) = next
            && expected != found
        {
            return Err(Error::NotContiguous { expected, found });
        }
        if entry.data.len() > BATCH_BYTES_MAX {
            return Err(Error::TooLarge {
                what: "log entry",
                size: entry.data.len(),
                max: BATCH_BYTES_MAX,
            });
        }
        next = Some(found + 1);
        let record = Record::new(entry, previous);
        previous = record.hash;
        records.push(record);
    }
    Ok(records)
}

/// Returns whether the log has an entry at or after `from`. Fails if `from` was purged.
fn readable(index: &Index, from: u64) -> Result<bool> {
    if let Some(purged) = index.purged
        && from <= purged.position.index
    {
        return Err(Error::Purged {
            index: from,
            purged: purged.position.index,
        });
    }
    Ok(index.end.is_some_and(|end| from <= end.position.index))
}

/// Adds the cached entries of `from..to` to `entries`, up to `bytes_max`.
fn from_tail(index: &Index, from: u64, to: u64, bytes_max: usize, entries: &mut Vec<LogEntry>) {
    let mut bytes = 0;
    for at in from..to {
        let Some(record) = index.get(at) else {
            return;
        };
        bytes += record.entry.data.len();
        if bytes > bytes_max && !entries.is_empty() {
            return;
        }
        entries.push(record.entry.clone());
    }
}
