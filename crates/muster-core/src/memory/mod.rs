//! Memory accounting. Usage is computed from the state instead of being measured, and every total is maintained
//! incrementally.
//!
//! From the feature level `THIRD_RELEASE` on, the state machine rejects commands based on [`Core::replicated_memory`].
//! Changing what it counts therefore changes how log entries replay, and needs a new feature level. The summaries of
//! cold jobs store their sizes, so such a change also needs a migration.

mod accounts;
mod backlog;
mod budget;
mod deferral;
mod follow_ups;
mod job_size;
mod pacing;

use std::collections::BTreeMap;

#[cfg(test)]
pub(crate) use accounts::Charge;
pub use accounts::MemoryCause;
pub(crate) use accounts::Overhead;
pub use backlog::BacklogShortage;
pub(crate) use budget::{Claim, Demand};
pub use budget::{MemoryBudget, MemoryShortage};
pub(crate) use deferral::STORED_SUCCESS;
pub use deferral::Shortage;
pub(crate) use job_size::{BacklogSize, BacklogUse};

use crate::jobs::job::{JobError, JobExtras, JobSpec};
use crate::jobs::live::Job;
use crate::protocol::ids::TenantId;
use crate::step::Step;

/// The memory overhead of a live job in bytes, excluding its variable-length data: the job itself and its index
/// entries, as measured by `examples/core_speed`.
pub(crate) const JOB_MEMORY: u64 = 448;
/// The memory overhead of an idempotency key's index entry, in bytes.
const KEY_MEMORY: u64 = 128;
/// The memory overhead of recording which job holds a unique key, in bytes.
const UNIQUE_KEY_MEMORY: u64 = 192;
/// The additional bytes of memory for a job in a workflow: its step name, and its parents and children, assuming about
/// two of them.
const MEMBER_MEMORY: u64 = 256;
/// The additional bytes of memory for a job that belongs to a batch or has a parent job.
const RELATED_MEMORY: u64 = 256;
/// The additional bytes of memory for a job that waits for an event, including the index entry.
const WAIT_MEMORY: u64 = 576;
/// The memory overhead in bytes of an ordering key that has live jobs or is held by a dead job: its list of jobs and
/// its index entry.
pub(crate) const ORDER_MEMORY: u64 = 288;
/// The memory overhead of a lane, in bytes. There is one lane for each combination of queue, kind, limit keys and so on
/// among the live jobs.
pub(crate) const LANE_MEMORY: u64 = 320;
/// The memory overhead of a job's metadata pair or label in bytes, in addition to its text.
const PAIR_MEMORY: u64 = 80;
/// The memory overhead of a queue that is in use, in bytes.
pub(crate) const QUEUE_MEMORY: u64 = 256;
/// The memory overhead of a limiter (gate), in bytes. There is one for each limit key in use, and for each queue and
/// kind that has a limit.
const GATE_MEMORY: u64 = 384;
/// The memory of one tenant's part in a shared limit. It includes the limiter, which may have no other member.
pub(crate) const SHARED_LIMIT_MEMORY: u64 = 4 * GATE_MEMORY;

// With the reference counts of its `Arc`, a `JobSpec` takes 256 bytes, and the allocator's next size class is 320
// bytes. Fields that few jobs use belong in `extras`.
const _: () = assert!(size_of::<JobSpec>() <= 240, "each job would take more memory");

/// A running total of memory usage in bytes, overall and per tenant.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TenantTotals {
    total: u64,
    by_tenant: BTreeMap<TenantId, u64>,
}

impl TenantTotals {
    pub(crate) fn add(&mut self, tenant: TenantId, bytes: u64) {
        if bytes == 0 {
            return;
        }
        self.total += bytes;
        *self.by_tenant.entry(tenant).or_default() += bytes;
    }

    pub(crate) fn remove(&mut self, tenant: TenantId, bytes: u64) {
        self.total -= bytes;
        let own = self.by_tenant.entry(tenant).or_default();
        *own -= bytes;
        if *own == 0 {
            self.by_tenant.remove(&tenant);
        }
    }

    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn of(&self, tenant: TenantId) -> u64 {
        self.by_tenant.get(&tenant).copied().unwrap_or_default()
    }
}

impl JobSpec {
    /// Returns the approximate memory usage of the job while it is live, assuming that it shares its names with other
    /// jobs but not its ordering key.
    pub fn memory(&self) -> u64 {
        let order = if self.ordering.is_some() { ORDER_MEMORY } else { 0 };
        JOB_MEMORY + order + self.own_memory()
    }

    /// Returns the memory that this job does not share with any other job.
    fn own_memory(&self) -> u64 {
        let key = if self.idempotency_key.is_some() { KEY_MEMORY } else { 0 };
        let plain = self.bytes() + key + self.metadata.len() as u64 * PAIR_MEMORY;
        plain + self.extras.as_ref().map_or(0, |extras| self.extras_overhead(extras))
    }

    // Inlining would slow down `own_memory` for the jobs without extras.
    #[inline(never)]
    fn extras_overhead(&self, extras: &JobExtras) -> u64 {
        let hooks: u64 = extras.hooks().map(|hook| hook.memory() - hook.bytes()).sum();
        let unique = self.unique_or_yielded().map_or(0, |_| UNIQUE_KEY_MEMORY);
        let member = if self.member().is_some() { MEMBER_MEMORY } else { 0 };
        let related = if self.is_related() { RELATED_MEMORY } else { 0 };
        let wait = if self.wait().is_some() { WAIT_MEMORY } else { 0 };
        let message = extras.sqs.as_ref().map_or(0, |message| message.overhead());
        hooks + unique + member + related + wait + message
    }

    /// Returns the memory usage that this job would have if it had a parent. A finishing job may always create one
    /// child of this size, which takes its place.
    pub(crate) fn memory_as_child(&self) -> u64 {
        self.memory() + if self.is_related() { 0 } else { RELATED_MEMORY }
    }

    fn is_related(&self) -> bool {
        self.batch().is_some() || self.parent().is_some()
    }
}

impl Job {
    /// Returns the memory that this job does not share with other jobs: its spec, its latest errors, its past attempts
    /// and the steps in its row.
    pub(crate) fn memory(&self) -> u64 {
        self.spec.own_memory() + self.rare_memory()
    }

    fn rare_memory(&self) -> u64 {
        let Some(rare) = &self.rare else { return 0 };
        let errors = rare
            .error
            .iter()
            .chain(rare.returned.as_ref().map(|returned| &returned.why));
        let texts: usize = errors.map(JobError::bytes).sum();
        let steps: usize = rare.steps.iter().map(Step::inline_memory).sum();
        let function = rare.function.as_ref().map_or(0, |function| function.memory());
        (texts + rare.past.memory() + steps) as u64 + function
    }
}
