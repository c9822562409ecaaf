//! Cold jobs: waiting jobs that this node has *evicted* from memory to its disk.
//!
//! Which jobs are *resident* in memory is local to a node. No command, reply, event or hash depends on it, because
//! these invariants hold:
//!
//! 1. A live job is either resident or cold, both in memory and in each checkpoint.
//! 2. A cold job never changes. `apply` *loads* it first, and nothing is evicted during a log entry.
//! 3. The first job of each ordering key in memory is resident. The first job of each lane and priority is resident,
//!    or is at the lower bound of its cold list.
//! 4. A failed read stops the node. It never means that a job does not exist.
//!
//! Evicting and loading only move index entries. They change no job count and emit no event.
//! `docs/internals/cold-jobs.md` describes the design.

mod buffer;
mod evict;
mod held_orders;
mod key;
mod lists;
mod load;
mod lookup;
mod policy;
mod read_ahead;
mod record;
mod steps;
mod store;
mod summary;
#[cfg(test)]
mod tests;
mod timers;
mod twins;
mod verify;

use std::collections::{BTreeMap, BTreeSet};

pub use buffer::ColdChanges;
pub use key::ColdFamily;
pub(crate) use lists::ColdList;
pub use lookup::Lookup;
pub use policy::Eviction;
pub(crate) use policy::FEW_LANES;
pub use store::{ColdEntries, ColdError, ColdStore, Direction, MemoryColdStore};
pub(crate) use summary::{COLD_LANE_MEMORY, ColdLane, ColdTotals};
pub use twins::{EvictingTwins, Twin};

pub use verify::verify_cold_jobs;

use crate::collections::refs::{LaneRef, TenantRef};
use crate::core::Core;
use crate::protocol::query::Acceptance;

/// The total size of jobs at which a tick, a purge, a batch cancellation or the assignment of large jobs pauses until
/// the next log entry, because the jobs may have to be read from the disk.
pub(crate) const LOAD_BYTES_MAX: u64 = 8 << 20;

/// The in-memory state through which the core finds and counts its cold jobs.
#[derive(Debug, Default)]
pub(crate) struct Cold {
    store: buffer::BufferedStore,
    summary: summary::Summary,
    pub(crate) totals: ColdTotals,
    /// The tenants that have cold jobs.
    tenants: BTreeMap<TenantRef, ColdTenant>,
    /// The lanes that have cold jobs, by the number under which their entries are stored.
    lanes: BTreeMap<u64, LaneRef>,
    /// The sum of [`ColdLane::memory`] over those lanes.
    lane_memory: u64,
    /// The numbers of the lanes whose summaries the next checkpoint must write or delete.
    changed_lanes: BTreeSet<u64>,
    /// The position in the job table at which the search for jobs to evict continues.
    sweep_from: u32,
    /// Whether the last eviction stopped because the buffer was full, so that another checkpoint is due.
    is_behind: bool,
    /// The key ranges of index entries that are likely to be loaded next, and the number of entries in each.
    upcoming: Vec<(std::ops::Range<Vec<u8>>, usize)>,
    pub(crate) timers: timers::ColdTimers,
    /// The same position in the table of ordering keys.
    orders_from: u32,
    /// The number of held ordering keys that are cold.
    pub(crate) held_orders: u64,
    /// The memory that the cold steps of pinned jobs would use.
    pub(crate) steps_memory: u64,
    /// The evictable memory beyond its target that the last eviction left.
    pub(crate) unevicted: u64,
    evictions: u64,
    loads: u64,
}

#[derive(Debug, Default)]
struct ColdTenant {
    jobs: u64,
    /// A lower bound of the tenant's records, with which a purge skips the records that it has already deleted.
    first: Acceptance,
}

/// The cold jobs of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ColdStats {
    /// The number of cold jobs.
    pub jobs: u64,
    /// The part of the backlog that is cold, in bytes.
    pub bytes: u64,
    /// The number of jobs evicted since the state was restored.
    pub evictions: u64,
    /// The number of jobs loaded since the state was restored.
    pub loads: u64,
}

impl Cold {
    pub(crate) fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    pub(crate) fn has_jobs_of(&self, tenant: TenantRef) -> bool {
        self.tenants.contains_key(&tenant)
    }

    /// Returns the memory that the lanes with cold jobs use or reserve, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.lane_memory
    }

    /// Returns the approximate number of entries that the next checkpoint must write or delete.
    pub(crate) fn changes_len(&self) -> usize {
        self.store.pending_len() + usize::from(self.is_behind)
    }
}

impl Core {
    /// Returns the number and size of this node's cold jobs.
    pub fn cold_stats(&self) -> ColdStats {
        ColdStats {
            jobs: self.cold.totals.jobs.total(),
            bytes: self.cold.totals.size.total(),
            evictions: self.cold.evictions,
            loads: self.cold.loads,
        }
    }

    /// Returns whether `apply` may have to read from the disk.
    pub fn has_cold_state(&self) -> bool {
        !self.cold.is_empty() || self.cold.held_orders > 0 || self.cold.steps_memory > 0
    }

    /// Returns the approximate size of the cold jobs that were loaded since the last checkpoint, and of the paged payloads
    /// whose jobs have changed. The next checkpoint needs that much memory, even if the jobs have finished.
    pub fn loaded_memory(&self) -> u64 {
        self.dirty.loaded
    }

    /// Records that the [`ColdStore`] now contains all changes that [`Core::take_changes`] has returned. Returns the
    /// core's copy of them, so that the caller can free it after releasing the state.
    pub fn checkpoint_written(&mut self) -> ColdChanges {
        self.cold.store.release_taken()
    }
}

/// Returns the result of a read that the state machine cannot continue without.
///
/// # Panics
///
/// Panics if the read failed. The state may then be partially modified, so the node must stop.
fn required<T>(read: Result<T, ColdError>) -> T {
    read.unwrap_or_else(|error| panic!("{error}"))
}
