//! Batches: groups of jobs with shared counters and callbacks.
//!
//! A batch is one row of counters. Jobs refer to their batch and not the reverse, so the cost per job is independent of
//! the batch size. Completion and callbacks are decided at the end of the log entry, after the last job's children have
//! been added.

mod apply;
mod check;
mod command;
mod jobs;
mod row;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

pub use command::{BatchChange, BatchChanged, BatchCommand, NewBatch};
pub use row::{BatchCounts, BatchJob, BatchRow, Callback, Entrance, Occasion, Sweep};

use crate::core::Core;
use crate::memory::TenantTotals;
use crate::protocol::ids::{JobId, Millis, TenantId, Timestamp};
use crate::storage::rows::Rows;

/// The retention periods of successful and of other finished batches, which match the default retention of their jobs.
const RETENTION_SUCCEEDED: Millis = 24 * 3_600_000;
const RETENTION_UNSUCCESSFUL: Millis = 14 * RETENTION_SUCCEEDED;
/// The bytes of memory that a batch of jobs uses, excluding its jobs and callbacks.
const BATCH_MEMORY: u64 = 640;
/// The memory that is reserved for a callback, whose job may need a queue and a lane of its own.
const CALLBACK_RESERVE: u64 = 1_024;

type Key = (TenantId, JobId);

/// The job batches of all tenants, with their indexes.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    pub(crate) rows: Rows<BatchRow>,
    index: Index,
}

/// In-memory indexes of the job batches, derived from their stored rows.
#[derive(Debug, Default, PartialEq, Eq)]
struct Index {
    tenants: BTreeMap<TenantId, TenantBatches>,
    /// Finished batches, ordered by the time at which they expire.
    leaving: BTreeSet<(Timestamp, Key)>,
    /// Batches whose cancellation has not reached all of their jobs yet.
    sweeping: BTreeSet<Key>,
    memory: TenantTotals,
    reserved: TenantTotals,
}

/// The batches of one tenant.
#[derive(Debug, Default, PartialEq, Eq)]
struct TenantBatches {
    /// All of the tenant's batches, as pairs of the enclosing batch (if any) and the batch's id.
    tree: BTreeSet<(Option<JobId>, JobId)>,
    /// Finished batches, ordered by finish time.
    ended: BTreeSet<(Timestamp, JobId)>,
}

impl Index {
    fn add(&mut self, row: &BatchRow) {
        let (key, owned) = ((row.tenant, row.id), self.tenants.entry(row.tenant).or_default());
        owned.tree.insert((row.parent(), row.id));
        self.memory.add(row.tenant, memory(row));
        self.reserved.add(row.tenant, reserved(row));
        if row.ended_at != 0 {
            owned.ended.insert((row.ended_at, row.id));
            self.leaving.insert((leaves_at(row), key));
        }
        if row.sweep.is_some() {
            self.sweeping.insert(key);
        }
    }

    fn remove(&mut self, row: &BatchRow) {
        let (key, owned) = ((row.tenant, row.id), self.tenants.entry(row.tenant).or_default());
        owned.tree.remove(&(row.parent(), row.id));
        owned.ended.remove(&(row.ended_at, row.id));
        if owned.tree.is_empty() {
            self.tenants.remove(&row.tenant);
        }
        self.memory.remove(row.tenant, memory(row));
        self.reserved.remove(row.tenant, reserved(row));
        self.leaving.remove(&(leaves_at(row), key));
        self.sweeping.remove(&key);
    }
}

fn memory(row: &BatchRow) -> u64 {
    BATCH_MEMORY + row.callbacks.iter().map(|callback| callback.job.memory()).sum::<u64>()
}

fn reserved(row: &BatchRow) -> u64 {
    let pending = row
        .callbacks
        .iter()
        .filter(|callback| callback.made.is_none() && row.ended_at == 0);
    pending.count() as u64 * CALLBACK_RESERVE
}

fn leaves_at(row: &BatchRow) -> Timestamp {
    let kept = if row.has_succeeded() {
        RETENTION_SUCCEEDED
    } else {
        RETENTION_UNSUCCESSFUL
    };
    row.ended_at.saturating_add(kept)
}

impl Batches {
    pub(crate) fn restore(&mut self, row: BatchRow) -> Result<(), String> {
        self.index.add(&row);
        self.rows.restore(row)
    }

    pub(crate) fn memory(&self) -> &TenantTotals {
        &self.index.memory
    }

    /// Returns the memory that is reserved for the callbacks of unfinished batches.
    pub(crate) fn reserved(&self) -> &TenantTotals {
        &self.index.reserved
    }

    /// Returns whether a cancelled batch still has jobs to cancel, and therefore needs another `Tick` command.
    pub(crate) fn has_pending_sweep(&self) -> bool {
        !self.index.sweeping.is_empty()
    }

    /// Removes all batches of a tenant that is being removed and has no jobs left.
    pub(crate) fn forget_of(&mut self, tenant: TenantId) {
        while let Some((_, id)) = self.index.tenants.get(&tenant).and_then(|owned| owned.tree.first()) {
            self.remove((tenant, *id));
        }
    }

    /// Modifies a batch's stored row and updates the indexes. Use this for any change to an indexed field.
    fn change(&mut self, key: Key, change: impl FnOnce(&mut BatchRow)) {
        self.rows.change(&key, |row| {
            self.index.remove(row);
            change(row);
            self.index.add(row);
        });
    }

    fn remove(&mut self, key: Key) {
        if let Some(row) = self.rows.remove(&key) {
            self.index.remove(&row);
        }
    }
}

impl Core {
    /// Returns a batch that is in progress or finished recently.
    pub fn batch(&self, tenant: TenantId, id: JobId) -> Option<&BatchRow> {
        self.batches.rows.get(&(tenant, id))
    }

    /// Returns the batches directly inside `parent`, or the top-level batches if it is `None`. They are in descending
    /// order of id, starting below `before`.
    pub fn batches(
        &self,
        tenant: TenantId,
        parent: Option<JobId>,
        before: Option<JobId>,
    ) -> impl Iterator<Item = &BatchRow> {
        let first = Bound::Included((parent, JobId(0)));
        let end = before.map_or(Bound::Included((parent, JobId(u128::MAX))), |id| {
            Bound::Excluded((parent, id))
        });
        let owned = self.batches.index.tenants.get(&tenant).into_iter();
        let ids = owned.flat_map(move |owned| owned.tree.range((first, end)).rev());
        ids.filter_map(move |(_, id)| self.batch(tenant, *id))
    }
}
