//! How much memory the live jobs take, and schedules, from which more will come. Counted, not measured: the same on every node at the same
//! log index, but for payloads that a node keeps in files, and for limiters whose limit is gone, which a node that was restored meanwhile does
//! not have.

use crate::core::Core;
use crate::ids::TenantId;
use crate::job::JobError;
use crate::job::JobSpec;
use crate::live::Job;
use crate::step::Step;

/// Memory of a live job besides its own bytes: the job and its places in the indexes, as `examples/core_speed` measures it.
const JOB_MEMORY: u64 = 448;
/// Of an idempotency key: its place in the index.
const KEY_MEMORY: u64 = 128;
/// Of a unique key: who has it.
const UNIQUE_KEY_MEMORY: u64 = 192;
/// Of a place in a workflow: its name, and its parents and children if there are about two.
const MEMBER_MEMORY: u64 = 256;
/// Of a place in a batch, or a parent.
const RELATED_MEMORY: u64 = 256;
/// Of the wait for an event, with its place in the index.
const WAIT_MEMORY: u64 = 576;
/// Of an ordering key that live jobs have, or that a dead one holds: its line, and its place in the index.
const ORDER_MEMORY: u64 = 288;
/// Of a lane: each combination of queue, kind, limit keys and the like that live jobs have.
const LANE_MEMORY: u64 = 320;
/// Of a queue in use.
const QUEUE_MEMORY: u64 = 256;
/// Of a limiter: each limit key in use, and each queue and kind that has a limit.
const GATE_MEMORY: u64 = 384;

// With the counters of its `Arc` it takes 256 bytes; the allocator's next piece has 320. What few jobs have belongs into its `extras`.
const _: () = assert!(size_of::<JobSpec>() <= 240, "each job would take more memory");

impl Core {
    /// Bytes of memory that the live jobs take, and the schedules, about.
    pub fn memory(&self) -> u64 {
        let gates = self.dispatch.gates().of_jobs() as u64;
        let lanes = self.dispatch.lanes().len() as u64;
        let queues = self.queues.len() as u64;
        let orders = self.orders.len() as u64;
        let jobs = self.live.total() * JOB_MEMORY + self.in_memory();
        jobs + self.notes.memory()
            + self.schedules.memory()
            + self.workflows.memory()
            + self.batches.memory()
            + self.waits.memory()
            + self.event_rules.memory()
            + orders * ORDER_MEMORY
            + lanes * LANE_MEMORY
            + queues * QUEUE_MEMORY
            + gates * GATE_MEMORY
    }

    /// The same of one tenant, without its queues and limiters, the places of its keys and the texts of failures.
    pub fn memory_of(&self, tenant: TenantId) -> u64 {
        let Some(tenant) = self.tenant_by_id(tenant) else {
            return 0;
        };
        let id = tenant.row.id;
        let events = self.waits.memory_of(id) + self.event_rules.memory_of(id);
        let sources = self.schedules.owned(id).memory() + self.batches.memory_of(id) + events;
        sources + tenant.live.total() * JOB_MEMORY + tenant.bytes + u64::from(tenant.lanes) * LANE_MEMORY
    }
}

impl JobSpec {
    /// Bytes of memory that the job takes while it lives, about, if others have the same names, but not the same ordering key.
    pub fn memory(&self) -> u64 {
        let order = if self.ordering.is_some() { ORDER_MEMORY } else { 0 };
        JOB_MEMORY + order + self.own_memory()
    }

    /// What only this job takes, whatever else there is.
    fn own_memory(&self) -> u64 {
        let key = if self.idempotency_key.is_some() { KEY_MEMORY } else { 0 };
        if self.extras.is_none() {
            return self.bytes() + key;
        }
        let unique = if self.unique().is_some() { UNIQUE_KEY_MEMORY } else { 0 };
        let member = if self.member().is_some() { MEMBER_MEMORY } else { 0 };
        let related = if self.batch().is_some() || self.parent().is_some() {
            RELATED_MEMORY
        } else {
            0
        };
        let wait = if self.wait().is_some() { WAIT_MEMORY } else { 0 };
        self.bytes() + key + unique + member + related + wait
    }
}

impl Job {
    /// Memory for itself alone: for what it came with, and what went wrong last.
    pub(crate) fn memory(&self) -> u64 {
        let rare = self.rare.as_deref();
        let failure = rare.and_then(|rare| rare.error.as_ref());
        let returned = rare.and_then(|rare| Some(&rare.returned.as_ref()?.why));
        let errors = failure.into_iter().chain(returned);
        let texts: usize = errors.map(JobError::bytes).sum();
        let past = rare.map_or(0, |rare| rare.past.memory());
        let steps: usize = rare.map_or(0, |rare| rare.steps.iter().map(Step::memory).sum());
        self.spec.own_memory() + (texts + past + steps) as u64
    }
}
