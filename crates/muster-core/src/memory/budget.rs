//! Memory admission: the single check that everything a command creates must pass.
//!
//! Only the state machine knows what a command expands to, because that depends on stored events, rules and schedules.
//! Available memory differs between machines, so the leader records a [`MemoryBudget`] in each log entry, and all
//! replicas use that budget.

use serde::{Deserialize, Serialize};

use super::Growth;
use crate::core::Core;
use crate::jobs::job::{JobSpec, Origin};
use crate::level::Feature;
use crate::protocol::ids::{Name, TenantId};
use crate::protocol::reply::Refusal;

/// Once half of the memory is in use, a tenant may hold at most this multiple of the remaining free memory (dynamic
/// thresholds, as in network switch buffers). One greedy tenant gets four fifths, ten get 98 % together, and small
/// tenants are admitted until almost nothing is left.
const SHARE: u64 = 4;
/// The number of extra times that a payload copied from an event or schedule is charged to the memory budget until a
/// checkpoint has written it. Jobs share such a payload in memory, but a checkpoint encodes it once per job and buffers
/// it again in the store. Payloads that a command carries are paced by the log instead.
const COPY_SURCHARGE: u64 = 2;
/// The reserve is the last `1 / RESERVE` of the memory. A tenant beyond its share cannot fill it with its reports.
const RESERVE: u64 = 10;

/// How much memory the commands of a log entry may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryBudget {
    /// The number of bytes that live jobs may use on the smallest node.
    pub limit: u64,
    /// The value of the memory count that all replicas share (`replicated_memory`) at which the leader's actual usage
    /// would reach `limit`.
    pub ceiling: u64,
    /// The limit on the size of all live jobs, whether resident or cold; 0 means unlimited.
    pub backlog: u64,
}

/// Returns how much a tenant may hold of the `room` that the other tenants have left: the largest amount that is at most
/// `SHARE` times the remainder.
pub(super) fn allowance(room: u64) -> u64 {
    room / (SHARE + 1) * SHARE
}

/// The reason why a tenant may not use more memory. All numbers are in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "{free} of the {limit} bytes that memory_limit leaves for live jobs are free, so a tenant may hold {allowed}; tenant {tenant:?} \
     holds {held} and requests {wanted} more"
)]
pub struct MemoryShortage {
    /// The tenant whose request was rejected.
    pub tenant: Name,
    /// The memory that the tenant is using.
    pub held: u64,
    /// The additional memory that the request needs.
    pub wanted: u64,
    /// The total memory that the tenant may use.
    pub allowed: u64,
    /// The part of the memory limit that no tenant is using.
    pub free: u64,
    /// The memory limit for all live jobs.
    pub limit: u64,
}

/// The number of bytes of the memory budget that a command needs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand(u64);

impl Demand {
    /// Returns the memory needed to store `bytes` that the command itself carries.
    pub(crate) fn carried(bytes: u64) -> Self {
        Self(bytes)
    }

    /// Returns the memory needed for `bytes` that the state machine copies into jobs from an event or a schedule,
    /// including the extra memory for writing the copies to disk.
    pub(crate) fn copied(bytes: u64) -> Self {
        Self(bytes * (1 + COPY_SURCHARGE))
    }

    /// Returns the memory that the command still needs if it also frees `bytes`.
    pub(crate) fn less(self, bytes: u64) -> Self {
        Self(self.0.saturating_sub(bytes))
    }
}

impl std::ops::Add for Demand {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

impl JobSpec {
    /// Returns the number of payload bytes that the state machine copied into this job from an event or a schedule.
    fn copied_bytes(&self) -> u64 {
        let is_copy = matches!(self.origin, Origin::Schedule | Origin::Event);
        let event = self.wait().and_then(|wait| wait.event.as_ref());
        (if is_copy { self.payload.data.len() } else { 0 } + event.map_or(0, |event| event.bytes())) as u64
    }
}

impl Core {
    /// Returns the memory budget for new commands, based on this node's usage and the cluster's memory `limit` for live
    /// jobs, and on its `backlog` limit. A limit of 0 means unlimited, and the result is `None` if nothing is limited.
    pub fn memory_budget(&self, limit: u64, backlog: u64) -> Option<MemoryBudget> {
        let used = self.memory() + self.dirty.copied * COPY_SURCHARGE;
        let ceiling = if limit == 0 {
            u64::MAX
        } else {
            (limit + self.replicated_memory()).saturating_sub(used)
        };
        let backlog = if self.has(Feature::ColdJobs) { backlog } else { 0 };
        (limit != 0 || backlog != 0).then_some(MemoryBudget {
            limit,
            ceiling,
            backlog,
        })
    }

    /// Returns the memory budget that a leader records in its next log entry, or `None` below the feature level
    /// `THIRD_RELEASE`, because release 0.2 cannot decode a budget.
    pub fn memory_budget_for_entry(&self, limit: u64, backlog: u64) -> Option<MemoryBudget> {
        self.memory_budget(limit, backlog)
            .filter(|_| self.has(Feature::ReplicatedMemoryBudget))
    }

    /// Returns the bytes of memory that accepting this job requires, including a retained event that it would receive.
    pub fn memory_needed(&self, tenant: TenantId, spec: &JobSpec) -> u64 {
        let event = self.waits.retained_event_for(tenant, spec, self.meta.now);
        let event = Demand::copied(event.map_or(0, |event| event.bytes() as u64));
        let has_step_rows = spec.extras.is_some() && self.has(Feature::DurableFunctions);
        let steps = if has_step_rows { spec.inherited_memory() } else { 0 };
        spec.memory() + spec.copied_bytes() * COPY_SURCHARGE + event.0 + steps
    }

    pub(crate) fn demand_of(&self, tenant: TenantId, spec: &JobSpec) -> Demand {
        Demand(self.memory_needed(tenant, spec))
    }

    /// Checks whether the tenant may use `wanted` more bytes of memory and backlog under `budget`.
    pub fn admit_memory(&self, budget: MemoryBudget, tenant: TenantId, wanted: u64) -> Result<(), Refusal> {
        let MemoryBudget {
            limit,
            ceiling,
            backlog,
        } = budget;
        self.admit_to_backlog(backlog, tenant, wanted)?;
        let free = ceiling.saturating_sub(self.replicated_memory());
        if wanted == 0 || free.saturating_sub(wanted) >= limit / 2 {
            return Ok(());
        }
        let mut held = self.memory_of(tenant);
        if self.has(Feature::ColdJobs) {
            // `held` includes paged payloads, but a tenant cannot use more memory than all tenants together.
            held = held.min(limit.saturating_sub(free));
        }
        let allowed = allowance(held + free);
        if held + wanted <= allowed {
            return Ok(());
        }
        Err(Refusal::MemoryFull(Box::new(MemoryShortage {
            tenant: self.tenant_name(tenant).cloned().unwrap_or_default(),
            held,
            wanted,
            allowed,
            free,
            limit,
        })))
    }

    /// Checks that the tenant may use the memory that a command needs, under the memory budget of the log entry that is
    /// being applied.
    pub(crate) fn check_memory(&self, tenant: TenantId, demand: Demand) -> Result<(), Refusal> {
        match self.entry.memory {
            Some(budget) if !self.entry.admitted => self.admit_memory(budget, tenant, demand.0),
            _ => Ok(()),
        }
    }

    /// Returns whether a command that lets waiting jobs finish may exceed its tenant's shares of the memory and the backlog.
    pub(crate) fn has_room_for_progress(&self, demand: Demand) -> bool {
        let fits = |budget: MemoryBudget| {
            let backlog_max = budget.backlog.saturating_mul(Growth::Progress as u64);
            self.replicated_memory() + demand.0 <= budget.ceiling
                && (budget.backlog == 0 || self.backlog_bytes() < backlog_max)
        };
        self.has(Feature::ColdJobs) && self.entry.memory.is_none_or(fits)
    }

    /// Runs `create` with memory checks disabled, for jobs that have already passed admission together. They may take
    /// slightly more than estimated, and must not fail halfway.
    pub(crate) fn as_admitted<T>(&mut self, create: impl FnOnce(&mut Self) -> T) -> T {
        let before = std::mem::replace(&mut self.entry.admitted, true);
        let created = create(self);
        self.entry.admitted = before;
        created
    }

    /// Charges the memory budget for the payloads that were copied from an event or a schedule into a job that is being
    /// accepted.
    pub(crate) fn charge_copies_in(&mut self, spec: &JobSpec) {
        self.charge_copies(spec.copied_bytes());
    }

    pub(crate) fn charge_copies(&mut self, bytes: u64) {
        self.dirty.copied += bytes;
        if let Some(budget) = &mut self.entry.memory {
            budget.ceiling = budget.ceiling.saturating_sub(bytes * COPY_SURCHARGE);
        }
    }

    /// Returns whether the current log entry's memory budget is completely used. Attempt reports are still accepted,
    /// because they finish jobs, but less of their data is stored.
    pub(crate) fn is_memory_exhausted(&self) -> bool {
        self.entry
            .memory
            .is_some_and(|budget| self.replicated_memory() >= budget.ceiling)
    }

    /// Returns whether `bytes` of an attempt's report would take a tenant beyond its share and into the reserve. Reports
    /// cannot be rejected, so they could otherwise fill the memory that other tenants and finishing jobs need.
    pub(crate) fn needs_reserve(&self, tenant: TenantId, bytes: u64) -> bool {
        let budget = self.entry.memory.filter(|_| self.has(Feature::ColdJobs));
        budget.is_some_and(|budget| {
            let budget = MemoryBudget { backlog: 0, ..budget };
            self.replicated_memory() + bytes + budget.limit / RESERVE > budget.ceiling
                && self.admit_memory(budget, tenant, bytes).is_err()
        })
    }
}
