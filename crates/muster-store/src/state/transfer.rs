//! Creates snapshots of the state for other nodes, and verifies and installs the snapshots that this node receives.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use muster_core::{LogIndex, Row};
use muster_failpoint::failpoint;

use super::generation::Generation;
use super::overlay::Overlay;
use super::{
    PinnedSnapshot, Prepared, Restored, SnapshotInfo, StateCounts, StateStore, check, generation, load, pack, snapshot,
};
use crate::{Error, Result};

impl StateStore {
    /// Flushes the last written checkpoint, and creates a snapshot of it from hard links to the database's files.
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

    /// Returns a snapshot that includes the log entry at the index `least`. Reuses the snapshot retained for transfers
    /// if possible, and otherwise creates and retains a new one. Returns `None` if no checkpoint was ever written.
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

    /// Checks every record of a snapshot that this node created. A corrupt snapshot is no longer offered for transfers,
    /// and stops the node if a new snapshot of the state is corrupt too. Blocks on disk I/O.
    pub fn verify_snapshot(&self, pinned: &PinnedSnapshot) -> Result<StateCounts> {
        self.check_snapshot(pinned).or_else(|error| {
            tracing::warn!(%error, "a snapshot of this node failed verification; verifying a new snapshot");
            self.shared.snapshots.lock().release();
            let current = self.pin_snapshot()?;
            self.shared.read(self.check_snapshot(&current))
        })
    }

    fn check_snapshot(&self, pinned: &PinnedSnapshot) -> Result<StateCounts> {
        // RocksDB's info log must not become a file of the snapshot.
        let scratch = self.shared.snapshots.lock().next_pin();
        let counts = Generation::open_read_only(&pinned.dir, &scratch)
            .and_then(|state| check::until_fault(|report| check::records(&Arc::new(state), report, &mut |_| {})));
        snapshot::remove(&scratch);
        counts
    }

    /// Releases the retained snapshot and deletes partly received snapshots once they have been unused for ten minutes.
    /// Call this periodically. Blocks on disk I/O.
    pub fn expire_snapshot(&self) {
        // The lock is held for seconds while a snapshot is being verified, and in that case the received file is not
        // stale.
        let Some(prepared) = self.shared.prepared.try_lock() else {
            return;
        };
        let installing = prepared.as_ref().map(|prepared| prepared.from.as_path());
        self.shared.snapshots.lock().expire(Instant::now(), installing);
    }

    /// Returns the file in which to receive the packed snapshot `id` from node `from`, before
    /// [`StateStore::install_snapshot`].
    ///
    /// An interrupted transfer resumes at the end of this file, even after a restart. The file is deleted when another
    /// snapshot is received, together with its unpacked copy, or when no data has arrived for ten minutes.
    pub fn receiving_path(&self, from: u64, id: u64) -> Result<PathBuf> {
        let path = self.shared.snapshots.lock().receiving(from, id)?;
        if let Some(mut prepared) = self.shared.prepared.try_lock()
            && let Some(unused) = prepared.take_if(|prepared| prepared.from != path)
        {
            unused.state.retire();
        }
        Ok(path)
    }

    /// Returns whether this received snapshot has been unpacked and verified, and is waiting to be installed.
    pub fn is_prepared(&self, path: &Path) -> bool {
        let prepared = self.shared.prepared.try_lock();
        prepared.is_some_and(|prepared| prepared.as_ref().is_some_and(|prepared| prepared.from == path))
    }

    /// Unpacks a received snapshot alongside the current state, and verifies every checksum and record. A corrupt
    /// snapshot is deleted and leaves the state unchanged. Blocks until verification is complete, unless the snapshot
    /// has already been prepared.
    pub fn prepare_snapshot(&self, path: &Path) -> Result<SnapshotInfo> {
        let options = &self.shared.options;
        let mut prepared = self.shared.prepared.lock();
        if let Some(ready) = prepared.as_ref().filter(|prepared| prepared.from == path) {
            return Ok(ready.info());
        }
        // Drop an uninstalled snapshot first, because it uses the same directory.
        if let Some(unused) = prepared.take() {
            unused.state.retire();
        }
        let number = self.shared.writing.lock().number + 1;
        let dir = options.dir.join(generation::name(number));
        snapshot::remove(&dir);
        failpoint!("snapshot.prepare.before_unpack", Error::injected);
        let opened = pack::unpack(path, &dir).and_then(|meta| {
            failpoint!("snapshot.prepare.before_check", Error::injected);
            let caches = (options.cache_bytes, options.cold_cache_bytes);
            let state = Arc::new(Generation::open(&dir, caches, options.state_files_max(), false)?);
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
            super::cold::verify(&state, &mut || {})?;
            check::until_fault(|report| check::ended(&state, report))?;
            Ok((state, meta, level))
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

    /// Builds the state machine from a received snapshot that has been verified but not installed, as
    /// [`StateStore::restore`] will once it is installed.
    pub fn restore_prepared(&self, path: &Path) -> Result<Restored> {
        let prepared = self.shared.prepared.lock();
        let Some(ready) = prepared.as_ref().filter(|prepared| prepared.from == path) else {
            return Err(Error::damaged("snapshot", "it was replaced by another snapshot"));
        };
        self.restore_from(&ready.state)
    }

    /// Replaces the state and the job history, including unwritten jobs in memory, with a received snapshot, verifying
    /// it first if necessary, and deletes the file. A crash leaves either the old state or the new one.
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
        let pointed = generation::set_current(&options.dir, number);
        writing.note(&self.shared.alarm, pointed)?;
        failpoint!("snapshot.install.after_pointer", Error::injected);
        let (time, overlay) = (state.time()?, Overlay::begin(&state)?);
        let old = std::mem::replace(&mut *self.shared.state.write(), state);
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
