//! Decides how many jobs stay in memory, and when `apply` must wait for them to be evicted.

use muster_core::Core;

use crate::resources::memory::MemoryUse;

/// The range of the amount by which the evictable jobs may grow between two checkpoints.
const GROWTH: (u64, u64) = (1 << 20, 64 << 20);
/// The permitted growth while the last eviction was incomplete. It is less than one checkpoint evicts.
const GROWTH_WHILE_BEHIND: u64 = 8 << 20;

/// Returns the memory of the jobs loaded since the last checkpoint above which `apply` waits for the next one. Otherwise
/// a backlog that expires or is cancelled could move into memory faster than it moves to the history. The checkpoint
/// needs several times as much, which a node with a small `limit` does not have.
pub(super) fn loaded_max(limit: u64) -> u64 {
    const RANGE: (u64, u64) = (6 << 20, 48 << 20);
    if limit == 0 {
        RANGE.1
    } else {
        (limit / 8).clamp(RANGE.0, RANGE.1)
    }
}

/// Returns the memory that evictable jobs may use. It depends on the cluster's smallest limit, because that node may
/// receive this node's resident jobs in a snapshot.
pub(super) fn resident_max(configured: u64, limit: u64, core: &Core) -> u64 {
    if limit == 0 {
        return configured;
    }
    // Evictable jobs give way when the rest of the state needs the memory.
    let unevictable = core.memory().saturating_sub(core.evictable_memory());
    configured.min((limit.saturating_sub(unevictable) / 4).max(limit / 64))
}

/// Returns the memory of evictable jobs above which `apply` waits for a checkpoint, after an eviction has left
/// `remaining` bytes of them.
pub(super) fn checkpoint_threshold(remaining: u64, resident_max: u64, memory: MemoryUse) -> u64 {
    let most = if remaining > resident_max {
        GROWTH_WHILE_BEHIND
    } else {
        GROWTH.1
    };
    remaining
        .max(resident_max)
        .saturating_add((memory.free() / 4).clamp(GROWTH.0, most))
}
