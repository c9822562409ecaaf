//! Writes checkpoints of the applied state to the store.

use super::eviction;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::Histogram;
use muster_core::{Eviction, JobRow, NodeId};
use muster_failpoint::failpoint;
use muster_store::{PinnedSnapshot, SnapshotInfo, Store};
use parking_lot::{Mutex, MutexGuard};

use crate::error::Error;
use crate::handle::CheckpointStats;
use crate::resources::memory::Memory;
use crate::storage::lock_metrics::StateUser;
use crate::storage::snapshot::SnapshotData;
use crate::storage::state::{AppliedState, StateFacts};

/// The number of changed jobs that a checkpoint collects, or pages out, each time it locks the state. Collecting them
/// takes about a millisecond.
const ROWS_PER_PART: usize = 2_000;
/// The maximum number of times that one checkpoint locks the state to collect a part of the changed jobs. The remaining
/// changes are then collected at once, so that the checkpoint finishes however fast jobs change.
const PARTS_MAX: usize = 2_000;
/// The number of jobs that are considered for eviction each time the state is locked.
const EVICTIONS_PER_PART: usize = 500;

/// An on-disk snapshot of the whole state at one log entry, which is retained while it is in use, with a summary of its
/// contents.
#[derive(Clone, Debug)]
pub struct PinnedState {
    /// The snapshot's files.
    pub snapshot: Arc<PinnedSnapshot>,
    /// A summary of the snapshot's contents.
    pub facts: StateFacts,
}

/// Serialises all writes to the state store. A checkpoint that was taken before a snapshot was installed must not be
/// written after the installation.
#[derive(Clone)]
pub(crate) struct CheckpointWriter {
    store: Store,
    state: Arc<Mutex<AppliedState>>,
    write_lock: Arc<Mutex<()>>,
    memory: Memory,
    /// Records how long a checkpoint holds the state lock each time it collects changed rows.
    held_for_rows: Histogram,
    /// Records how long the state lock is held each time job payloads are moved from memory to files.
    held_for_paging: Histogram,
}

impl CheckpointWriter {
    pub(crate) fn new(store: Store, state: Arc<Mutex<AppliedState>>, memory: Memory) -> Self {
        Self {
            store,
            state,
            write_lock: Arc::default(),
            memory,
            held_for_rows: StateUser::Checkpoint.histogram(),
            held_for_paging: StateUser::Paging.histogram(),
        }
    }

    /// Writes the changes to the in-memory state since the last checkpoint to the store, blocking on disk I/O. After an
    /// error, the changes are lost to this process, which must exit and replay the log.
    pub(crate) fn write(&self) -> Result<CheckpointStats, Error> {
        let _guard = self.write_lock.lock();
        self.write_locked(|_| ()).map(|(stats, ())| stats)
    }

    /// Writes a checkpoint, and calls `inspect` on exactly the state that it contains. The caller must hold the write
    /// lock.
    fn write_locked<R>(&self, inspect: impl FnOnce(&AppliedState) -> R) -> Result<(CheckpointStats, R), Error> {
        failpoint!("checkpoint.take.before", Error::injected);
        let started = Instant::now();
        self.evict()?;
        let mut ahead = Vec::new();
        let mut locked = Duration::ZERO;
        let mut held = |since: Instant| {
            let held = since.elapsed();
            locked += held;
            self.held_for_rows.record(held);
        };
        let mut parts = 0;
        let pager = self.store.state().pager();
        let (checkpoint, applied, seen, needs_paging) = loop {
            let mut state = self.state.lock();
            let since = Instant::now();
            state.check_intact()?;
            // Before the first entry, there is no log position for the checkpoint. The rows must not be taken either:
            // rows that are taken but not written are lost, and these rows may never change again.
            let Some(applied) = state.last else {
                return Ok((CheckpointStats::default(), inspect(&state)));
            };
            let part = (parts < PARTS_MAX)
                .then(|| state.core.take_some(ROWS_PER_PART))
                .flatten();
            if let Some(rows) = part {
                // Hand the lock to the apply thread if it is waiting. Otherwise, that thread would have to wait for all
                // parts.
                MutexGuard::unlock_fair(state);
                held(since);
                ahead.extend(rows);
                parts += 1;
                failpoint!("checkpoint.take.between_parts", Error::injected);
                continue;
            }
            let seen = inspect(&state);
            let needs_paging = pager.is_due(state.core.in_memory());
            let checkpoint = state.take_checkpoint(ahead);
            drop(state);
            held(since);
            break (checkpoint, applied, seen, needs_paging);
        };
        failpoint!("checkpoint.take.after", Error::injected);
        let rows = checkpoint.ahead.iter().chain(&checkpoint.changes.put);
        let waiting = if needs_paging {
            pager.candidates(rows)
        } else {
            Vec::new()
        };
        let has_cold_changes = !checkpoint.changes.cold.is_empty();
        let written = self.store.state().write(checkpoint)?;
        if has_cold_changes {
            let buffered = self.state.lock().core.checkpoint_written();
            // The buffer is freed after the lock has been released.
            drop(buffered);
        }
        self.page_out(waiting);
        metrics::histogram!("muster_checkpoint_seconds").record(started.elapsed());
        let stats = CheckpointStats {
            applied: applied.index,
            locked,
            took: started.elapsed(),
            written,
        };
        Ok((stats, seen))
    }

    /// Evicts waiting jobs until the resident ones fit into their share of the memory, or the checkpoint is full.
    fn evict(&self) -> Result<(), Error> {
        let mut state = self.state.lock();
        state.check_intact()?;
        let resident_max = self.resident_max(&state);
        let mut eviction = Eviction::new(resident_max);
        let mut since = Instant::now();
        while state.change(|core| core.evict_some(&mut eviction, EVICTIONS_PER_PART)) == Some(true) {
            self.held_for_rows.record(since.elapsed());
            MutexGuard::bump(&mut state);
            since = Instant::now();
        }
        state.check_intact()?;
        self.memory.observe(&state.core);
        state.checkpoint_above =
            eviction::checkpoint_threshold(state.core.evictable_memory(), resident_max, self.memory.now());
        Ok(())
    }

    fn resident_max(&self, state: &AppliedState) -> u64 {
        eviction::resident_max(self.store.state().resident_max(), self.memory.now().limit, &state.core)
    }

    /// Returns whether jobs are entering memory faster than checkpoints remove them.
    pub(super) fn is_overdue(&self, state: &AppliedState) -> bool {
        let evictable = state.core.evictable_memory();
        (evictable > state.checkpoint_above && evictable > self.resident_max(state))
            || state.core.loaded_memory() > eviction::loaded_max(self.memory.own())
    }

    /// Waits for a checkpoint that is in progress, and then writes another one if it is still overdue.
    pub(super) fn write_if_overdue(&self) -> Result<(), Error> {
        let _guard = self.write_lock.lock();
        if self.is_overdue(&self.state.lock()) {
            self.write_locked(|_| ())?;
        }
        Ok(())
    }

    /// Moves the payloads of jobs that have just been checkpointed from the heap to memory-mapped files.
    fn page_out(&self, jobs: Vec<Arc<JobRow>>) {
        if jobs.is_empty() {
            return;
        }
        let paged = self.state.lock().core.paged();
        let moved = self.store.state().pager().take(jobs, paged);
        for part in moved.chunks(ROWS_PER_PART) {
            // Allocate the new job specifications, and free the old ones, outside the lock, so that entries can still
            // be applied.
            let moved = part
                .iter()
                .map(|(spec, payload)| Arc::new(spec.with_payload_at(payload.clone())));
            let moved: Vec<_> = moved.collect();
            let mut state = self.state.lock();
            let since = Instant::now();
            for ((spec, _), moved) in part.iter().zip(moved) {
                state.core.page(spec, moved);
            }
            // Otherwise a node whose memory was full would reject every new job, and so never measure it again.
            self.memory.observe(&state.core);
            MutexGuard::unlock_fair(state);
            self.held_for_paging.record(since.elapsed());
        }
    }

    /// Writes a checkpoint and pins it as a snapshot, blocking on disk I/O.
    pub(crate) fn snapshot(&self) -> Result<Arc<PinnedSnapshot>, Error> {
        let _guard = self.write_lock.lock();
        self.write_locked(|_| ())?;
        Ok(self.store.state().pin_snapshot()?)
    }

    /// Like `snapshot`, but also returns the summary that a backup records. Returns `None` before the first entry.
    pub(crate) fn pin(&self) -> Result<Option<PinnedState>, Error> {
        let _guard = self.write_lock.lock();
        let (_, facts) = self.write_locked(AppliedState::facts)?;
        let Some(facts) = facts else { return Ok(None) };
        let snapshot = self.store.state().pin_snapshot()?;
        Ok(Some(PinnedState { snapshot, facts }))
    }

    /// Replaces the whole state with a received snapshot, blocking on disk I/O. Fails if the snapshot's feature level
    /// exceeds `level_max`. Readers see the old state until the new one is complete, unless both might not fit into
    /// `jobs_memory` (0 means no limit), in which case readers wait.
    pub(crate) fn install(
        &self,
        snapshot: &SnapshotData,
        node: NodeId,
        level_max: u32,
        jobs_memory: u64,
    ) -> Result<SnapshotInfo, Error> {
        let _guard = self.write_lock.lock();
        let path = match snapshot {
            SnapshotData::Received(path) => path.clone(),
            SnapshotData::Own(pinned) => self.packed(pinned)?,
        };
        let prepared = self.store.state().prepare_snapshot(&path)?;
        if prepared.level > level_max {
            return Err(Error::LevelTooHigh {
                node,
                index: prepared.applied.map_or(0, |applied| applied.index),
                needed: prepared.level,
                newest: level_max,
            });
        }
        let started = Instant::now();
        failpoint!("snapshot.install.before_restore", Error::injected);
        // The node's memory plan leaves a quarter of `jobs_memory` unused, so a larger old state may not fit alongside
        // the new one.
        let mut locked = Some(self.state.lock()).filter(|old| jobs_memory != 0 && old.core.memory() > jobs_memory / 4);
        if let Some(old) = &mut locked {
            // A failure from here on stops the node, which then starts from its saved state.
            **old = AppliedState::default();
        }
        let restored = AppliedState::restore(self.store.state().restore_prepared(&path)?)?;
        // Record the feature level first, so that an older version cannot open the new state.
        self.store.raise_level(prepared.level)?;
        let info = self.store.state().install_snapshot(&path)?;
        failpoint!("snapshot.install.before_swap", Error::injected);
        let old = std::mem::replace(&mut *locked.unwrap_or_else(|| self.state.lock()), restored);
        // Drop the old state after releasing the lock, because it can consist of millions of allocations.
        drop(old);
        tracing::info!(node, applied = info.applied.map(|applied| applied.index), took = ?started.elapsed(), "snapshot installed");
        Ok(info)
    }

    /// Packs a snapshot from a node in this process into a file, as if it had been received.
    fn packed(&self, pinned: &PinnedSnapshot) -> Result<PathBuf, Error> {
        let path = self.store.state().receiving_path(0, pinned.id)?;
        let failed = |error: std::io::Error| Error::Storage(format!("writing {}: {error}", path.display()));
        let mut file = std::fs::File::create(&path).map_err(failed)?;
        pinned.pack(&mut file)?;
        Ok(path)
    }
}
