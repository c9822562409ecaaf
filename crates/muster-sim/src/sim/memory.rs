//! The memory and backlog limits of simulated nodes.

use muster_core::Feature;

use crate::sim::world::World;

/// The bytes that live jobs may use in a simulator run with a memory limit. A few hundred client calls reach it.
const BUDGET: u64 = 64_000;
/// The simulated `memory_limit`. It includes the memory that running jobs, waits and lanes may use even if none is free.
const LIMIT: u64 = BUDGET + (96 << 10);
/// The simulated `backlog_limit`. It is lower than `BUDGET`, because only jobs count towards it.
const BACKLOG_LIMIT: u64 = 30_000;

impl World<'_> {
    /// Returns the memory available to live jobs, or 0 if the run has no memory limit.
    pub(super) fn memory_budget(&self) -> u64 {
        if self.options.limits_memory() && self.backlog_limit() == 0 {
            BUDGET
        } else {
            0
        }
    }

    /// Returns the backlog limit, or 0 if there is none. It replaces the memory limit in half of the limited runs.
    pub(super) fn backlog_limit(&self) -> u64 {
        if self.options.limits_memory() && self.options.seed.is_multiple_of(2) {
            BACKLOG_LIMIT
        } else {
            0
        }
    }

    /// Returns the memory that admission limits. A real node would evict the rest, but simulated nodes never evict.
    fn limited_memory(&self, node: usize) -> u64 {
        let core = &self.nodes[node].core;
        if core.has(Feature::Pacing) {
            core.memory() - core.evictable_memory()
        } else {
            core.memory()
        }
    }

    /// Fails the simulator run if a node's state exceeds the memory limit.
    pub(super) fn check_memory(&mut self, node: usize) {
        let used = self.limited_memory(node);
        if self.memory_budget() != 0 && used > LIMIT {
            self.failures.push(format!(
                "memory: node {node} uses {used} bytes, and the limit is {LIMIT}"
            ));
        }
    }

    /// Checks the memory use of a node that has just restored its state from a checkpoint or a snapshot, and counts
    /// restarts that happen near the limit.
    pub(super) fn check_restored_memory(&mut self, node: usize) {
        self.check_memory(node);
        let is_near = self.memory_budget() != 0 && self.limited_memory(node) > BUDGET / 4 * 3;
        self.stats.restarts_near_memory_limit += u64::from(is_near);
    }
}
