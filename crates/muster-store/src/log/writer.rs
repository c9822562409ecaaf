//! The log's writer thread, which combines all queued operations into one batch and one sync.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use muster_failpoint::failpoint;
use rocksdb::{WriteBatch, WriteOptions};

use super::Shared;
use super::high_water_mark::{HighWaterMark, HighWaterMarkFiles, Refill};
use super::queue::{HighWaterMarkChange, Op, Taken};
use super::record::{ChainEnd, PURGED_KEY, VOTE_KEY, encode_link, entry_key};
use crate::{Error, Result};

/// The result of writing one batch of queued operations to the Raft log.
#[derive(Default)]
struct Written {
    /// Whether the write was synced.
    synced: bool,
    /// Whether the batch changed the vote or another field that must be synced to the high-water mark files before any
    /// of its operations completes.
    mark: bool,
    /// The new end of the log.
    end: Option<ChainEnd>,
}

pub(super) struct Writer {
    shared: Arc<Shared>,
    files: HighWaterMarkFiles,
    mark: HighWaterMark,
    /// The number of copies of the high-water mark that have not been synced since it last changed.
    stale_copies: u8,
    /// Whether a sync of the high-water mark is due or its result has not been checked.
    mark_due: bool,
    mark_synced: Instant,
    buffer: Vec<u8>,
}

impl Writer {
    pub fn new(shared: Arc<Shared>, files: HighWaterMarkFiles, mark: HighWaterMark) -> Self {
        Self {
            shared,
            files,
            mark,
            stale_copies: 0,
            mark_due: false,
            mark_synced: Instant::now(),
            buffer: Vec::new(),
        }
    }

    /// Processes operations until the queue is closed and empty, or a write fails.
    pub fn run(&mut self) {
        loop {
            let idle = self.mark_due.then(|| self.mark_wait());
            let result = match self.shared.queue.take(self.shared.options.group_bytes_max, idle) {
                Taken::Group(group) => self.group(group),
                Taken::Idle => self.sync_next_copy(),
                Taken::Closed => break,
            };
            if let Err(error) = result {
                tracing::error!(%error, "the log is no longer writable");
                self.shared.fail(&error);
                return;
            }
        }
        if self.mark_due
            && let Err(error) = self.sync_mark()
        {
            tracing::error!(%error, "could not write the high-water mark on close");
            self.shared.fail(&error);
        }
    }

    fn mark_wait(&self) -> Duration {
        (self.shared.options.mark_interval / 2).saturating_sub(self.mark_synced.elapsed())
    }

    /// Writes a batch of queued log operations and notifies their callers. After an error, the contents of the disk can
    /// no longer be trusted.
    fn group(&mut self, group: Vec<Op>) -> Result<()> {
        let written = self.write(&group).and_then(|written| {
            // This sync started before the log's, so it has usually finished. Its failure prevents the acknowledgement.
            self.files.finish_sync()?;
            // A vote, and the entries appended with it, are acknowledged only once the high-water mark contains them.
            if written.mark {
                failpoint!("log.vote.before_mark", Error::injected);
                self.raise_mark(&written)?;
                failpoint!("log.vote.after_mark", Error::injected);
            }
            failpoint!("log.group.before_answer", Error::injected);
            Ok(written)
        });
        let written = match written {
            Ok(written) => written,
            Err(error) => {
                // Fail the log before notifying the callers, so that every later operation is certain to fail.
                self.shared.fail(&error);
                for op in group {
                    op.fail(&error);
                }
                return Err(error);
            }
        };
        for op in group {
            match op {
                Op::Append { number, done, .. } => {
                    self.shared.mark_synced(number);
                    done(Ok(()));
                }
                // Sending fails only if the waiting thread has exited.
                Op::Truncate { done, .. } | Op::Vote { done, .. } | Op::HighWaterMark { done, .. } => {
                    drop(done.send(Ok(())));
                }
                Op::Purge { .. } => {}
            }
        }
        failpoint!("log.group.after_answer", Error::injected);
        if written.mark {
            Ok(())
        } else {
            self.raise_mark(&written)
        }
    }

    /// Writes queued log operations to RocksDB as one batch with one sync.
    fn write(&mut self, group: &[Op]) -> Result<Written> {
        let mut batch = WriteBatch::default();
        let mut written = Written::default();
        let mut purged = None;
        for op in group {
            match op {
                Op::Append { records, .. } => {
                    failpoint!("log.append.before_write", Error::injected);
                    for record in records {
                        record.encode_into(&mut self.buffer);
                        batch.put(entry_key(record.entry.position.index), &self.buffer);
                        written.end = Some(record.link());
                        written.synced = true;
                    }
                }
                Op::Truncate { from, to, end, .. } => {
                    failpoint!("log.truncate.before_mark", Error::injected);
                    self.lower_mark(*end)?;
                    failpoint!("log.truncate.before_write", Error::injected);
                    for index in *from..=*to {
                        batch.delete(entry_key(index));
                    }
                    written.synced = true;
                }
                Op::Purge { purged: link } => {
                    failpoint!("log.purge.before_write", Error::injected);
                    // Readers ignore purged entries until `reclaim` deletes their files. A range tombstone would overlap all
                    // retained entries, and compaction would rewrite them after every purge.
                    batch.put(PURGED_KEY, encode_link(link));
                    purged = Some(*link);
                    let end = written.end.or(self.mark.end).map(|end| end.position.index);
                    if end.is_none_or(|end| end < link.position.index) {
                        // After a snapshot is installed, the log ends at its position, and the state contains all
                        // earlier entries.
                        written.end = Some(*link);
                    }
                    // Files are deleted after this write, so it must be synced. Otherwise a power failure could lose
                    // both the files and the purge position.
                    written.synced = true;
                }
                Op::Vote { vote, .. } => {
                    failpoint!("log.vote.before_write", Error::injected);
                    batch.put(VOTE_KEY, vote.encode());
                    self.mark.vote = Some(vote.clone());
                    (written.synced, written.mark) = (true, true);
                }
                Op::HighWaterMark { change, .. } => {
                    match change {
                        HighWaterMarkChange::Owner(owner) => self.mark.owner = Some(*owner),
                        HighWaterMarkChange::Refilled => self.mark.refill = Refill::No,
                        HighWaterMarkChange::Level(level) => self.mark.level = self.mark.level.max(*level),
                    }
                    (written.synced, written.mark) = (true, true);
                }
            }
        }
        if self.shared.fail_next_sync.swap(false, Ordering::Relaxed) {
            return Err(Error::io("syncing the log")(std::io::Error::other(
                "failure injected by a test",
            )));
        }
        failpoint!("log.group.before_sync", Error::injected);
        let mut options = WriteOptions::default();
        options.set_sync(written.synced);
        let db = &self.shared.db;
        db.write_opt(batch, &options)
            .map_err(Error::database("writing the log"))?;
        failpoint!("log.group.after_sync", Error::injected);
        if let Some(purged) = purged {
            self.shared
                .purged_on_disk
                .store(purged.position.index, Ordering::Release);
        }
        Ok(written)
    }

    fn raise_mark(&mut self, written: &Written) -> Result<()> {
        if written.end.is_some() {
            self.mark.end = written.end;
        }
        if written.mark {
            return self.sync_mark();
        }
        if written.end.is_none() {
            return Ok(());
        }
        (self.stale_copies, self.mark_due) = (2, true);
        if self.mark_wait().is_zero() {
            return self.sync_next_copy();
        }
        self.mark.sequence += 1;
        self.files.write_unsynced(&self.mark)
    }

    /// Starts the periodic sync of one copy of the high-water mark, or checks the last one if both copies are current.
    fn sync_next_copy(&mut self) -> Result<()> {
        if self.stale_copies == 0 {
            self.mark_due = false;
            return self.files.finish_sync();
        }
        self.mark.sequence += 1;
        self.stale_copies -= 1;
        self.files.start_sync(&self.mark)?;
        self.mark_synced = Instant::now();
        Ok(())
    }

    /// Lowers the recorded synced end of the log to `end` and syncs that record. This must happen before a truncation
    /// deletes entries, or they would appear to be lost.
    fn lower_mark(&mut self, end: Option<ChainEnd>) -> Result<()> {
        self.mark.end = end;
        self.sync_mark()
    }

    fn sync_mark(&mut self) -> Result<()> {
        self.mark.sequence += 1;
        self.files.finish_sync()?;
        self.files.sync(&self.mark)?;
        (self.stale_copies, self.mark_due) = (0, false);
        self.mark_synced = Instant::now();
        Ok(())
    }
}
