//! The limits on memory and the backlog below [`crate::Feature::Pacing`].

use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobRow};
use crate::jobs::live::Job;
use crate::level::Feature;
use crate::memory::{
    BacklogSize, BacklogUse, Claim, Demand, JOB_MEMORY, LANE_MEMORY, MemoryBudget, ORDER_MEMORY, QUEUE_MEMORY,
};
use crate::protocol::ids::{JobId, TenantId};
use crate::protocol::query::LiveCounts;
use crate::protocol::reply::Refusal;
use crate::step::Step;
use crate::tenants::quota::QuotaBound;

/// The reserve is the last `1 / RESERVE` of the memory. A tenant beyond its share cannot fill it with its reports.
const RESERVE: u64 = 10;
/// The size of steps and signals that a job may store even if its tenant has used its share of the memory.
pub(crate) const BYTES_BEYOND_SHARE: u64 = 64 << 10;
/// The size up to which a step's data is also exempt from the share.
const SMALL_STEP_BYTES: usize = 256;

/// A reason for an accepted job to grow. Its value is the multiple of the backlog limit at which such growth stops.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Growth {
    /// Stack traces, log lines, and signals for which the job is not waiting.
    Optional = 1,
    /// Steps, children and checkpoints, which jobs need in order to finish and free their space.
    Progress = 2,
}

impl BacklogUse {
    /// Returns the whole size of the pinned and the running jobs.
    pub(super) fn legacy_pinned(&self) -> u64 {
        self.pinned + self.saved_work + self.running
    }

    /// Estimates the size of the first jobs of `lanes` lanes, which stay resident once they are available. It matters if
    /// there are nearly as many lanes as jobs, for example with one limit key per job.
    pub(crate) fn lane_heads(&self, jobs: LiveCounts, lanes: u64) -> u64 {
        (self.size.total() - self.legacy_pinned()) / jobs.total().max(1) * lanes.min(jobs.total())
    }
}

impl Core {
    pub(crate) fn legacy_memory(&self) -> u64 {
        self.legacy_replicated_memory() - self.paged - self.cold.totals.size.total() + self.cold.memory()
    }

    pub(crate) fn legacy_replicated_memory(&self) -> u64 {
        let jobs = if self.has(Feature::ColdJobs) {
            self.backlog_bytes() + self.overhead.held_orders * ORDER_MEMORY
        } else {
            self.live.total() * JOB_MEMORY
                + self.job_bytes
                + self.notes.memory()
                + self.orders.len() as u64 * ORDER_MEMORY
        };
        jobs + self.overhead.lane_memory + self.legacy_rows_memory(None) + self.queues.len() as u64 * QUEUE_MEMORY
    }

    /// Returns the memory that counts towards a tenant's share, given that all tenants have `used` bytes.
    pub(crate) fn legacy_memory_of(&self, id: TenantId, used: u64) -> u64 {
        let Some(tenant) = self.tenant_by_id(id) else { return 0 };
        let rows = tenant.overhead.lane_memory + self.legacy_rows_memory(Some(id));
        if !self.has(Feature::ColdJobs) {
            return rows + tenant.live.total() * JOB_MEMORY + tenant.bytes;
        }
        let heads = tenant
            .backlog
            .lane_heads(tenant.live, tenant.overhead.lane_memory / LANE_MEMORY);
        (rows + tenant.backlog.legacy_pinned() + heads).min(used)
    }

    /// Returns the room that the other tenants' jobs, including their growth, leave of three times the backlog limit.
    pub(crate) fn legacy_backlog_room(&self, limit: u64, others: BacklogSize) -> u64 {
        if self.has(Feature::Pacing) {
            u64::MAX
        } else {
            limit.saturating_mul(3).saturating_sub(others.total())
        }
    }

    fn legacy_rows_memory(&self, tenant: Option<TenantId>) -> u64 {
        let tables = [
            &self.schedules.owned.memory,
            &self.workflows.memory,
            self.batches.memory(),
            self.waits.memory(),
            &self.unique.memory,
            &self.sqs.memory,
        ];
        let parts = tables
            .into_iter()
            .map(|table| tenant.map_or(table.total(), |id| table.of(id)));
        parts.sum::<u64>() + self.event_rules.memory(tenant)
    }

    /// Checks that a job may grow by `wanted` bytes. That is permitted beyond its tenant's share, until the backlog of
    /// all tenants reaches the limit of the current log entry, or a multiple of it.
    pub(crate) fn check_legacy_growth(&self, number: JobRef, growth: Growth, wanted: u64) -> Result<(), Refusal> {
        let limit = self.entry.memory.map_or(0, |budget| budget.backlog);
        if self.backlog_bytes() < limit.saturating_mul(growth as u64) {
            return Ok(());
        }
        self.admit_to_backlog(
            limit,
            self.dispatch.lanes()[self.jobs[number].lane].tenant.id(),
            Claim::New,
            wanted,
        )
    }

    /// Returns whether neither the memory nor the backlog prevents a job from growing.
    pub(crate) fn may_grow(&self, number: JobRef, growth: Growth) -> bool {
        let needs_reserve =
            matches!(growth, Growth::Optional) && self.needs_reserve(self.tenant_of_job(number).id(), 1);
        !self.is_memory_exhausted() && !needs_reserve && self.check_legacy_growth(number, growth, 1).is_ok()
    }

    /// Returns the budget for a job's steps and children. They may exceed the tenant's share of the backlog, because a
    /// full backlog can drain only if its jobs can finish.
    pub(crate) fn budget_for_progress(&self, number: JobRef) -> Option<MemoryBudget> {
        let mut budget = self.entry.memory?;
        if self.check_legacy_growth(number, Growth::Progress, 1).is_ok() {
            budget.backlog = 0;
        }
        Some(budget)
    }

    /// Runs the admission `check` for the children of a running job under `budget_for_progress`.
    pub(crate) fn as_growth_of<T>(&mut self, parent: JobRef, check: impl FnOnce(&mut Self) -> T) -> T {
        let budget = self.entry.memory;
        self.entry.memory = self.budget_for_progress(parent);
        let result = check(self);
        self.entry.memory = budget;
        result
    }

    /// Returns whether a command that lets waiting jobs finish may exceed its tenant's shares of the memory and the backlog.
    pub(crate) fn has_room_for_progress(&self, demand: Demand) -> bool {
        let fits = |budget: MemoryBudget| {
            let backlog_max = budget.backlog.saturating_mul(Growth::Progress as u64);
            self.replicated_memory() + demand.memory <= budget.ceiling
                && (budget.backlog == 0 || self.backlog_bytes() < backlog_max)
        };
        self.has(Feature::ColdJobs) && self.entry.memory.is_none_or(fits)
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

    /// Returns whether a job may store `bytes` more bytes of step data even if its tenant has used its share of the memory.
    pub(crate) fn is_small(&self, job: JobId, bytes: usize) -> bool {
        bytes <= SMALL_STEP_BYTES || self.steps.bytes_of(job) + bytes as u64 <= BYTES_BEYOND_SHARE
    }

    /// Returns whether a running job may store a result beyond its tenant's share, because partly finished jobs could
    /// otherwise fill it and all wait for each other. That job is the one with the largest steps. It may be waiting for a
    /// long time or for another job, so the largest running job may also proceed, but not into the reserve.
    pub(crate) fn may_exceed_share(&self, number: JobRef, memory: u64) -> bool {
        let (id, tenant) = (self.jobs[number].spec.id, self.tenant_of_job(number).id());
        // Jobs that are not pinned may be cold on some replicas.
        let is_largest_of = |counts: fn(&Job) -> bool| {
            let mut jobs = self.steps.largest(tenant).filter_map(|job| self.resident_number(job));
            jobs.find(|number| counts(&self.jobs[*number]))
                .is_none_or(|largest| self.jobs[largest].spec.id == id)
        };
        self.may_grow(number, Growth::Progress)
            && (is_largest_of(|job| job.is_pinned || job.run.is_some())
                || (is_largest_of(|job| job.run.is_some()) && !self.needs_reserve(tenant, memory)))
    }

    /// Checks that a job may use `memory` more bytes for steps or signals that have `bytes` bytes of data.
    pub(crate) fn check_step_memory(&self, number: JobRef, bytes: usize, memory: u64) -> Result<(), Refusal> {
        if self.is_small(self.jobs[number].spec.id, bytes) && self.may_grow(number, Growth::Progress) {
            return Ok(());
        }
        self.check_step_share(number, memory)
    }

    /// Checks that `memory` more bytes for a job's steps fit into its tenant's share of the memory.
    pub(crate) fn check_step_share(&self, number: JobRef, memory: u64) -> Result<(), Refusal> {
        let tenant = self.tenants[self.tenant_of_job(number)].row.id;
        let budget = self.budget_for_progress(number).filter(|_| !self.entry.admitted);
        budget.map_or(Ok(()), |budget| self.admit_memory(budget, tenant, memory))
    }

    pub(crate) fn legacy_check_result(&self, number: JobRef, step: &Step) -> Result<(), Refusal> {
        match self.check_step_memory(number, step.result.len(), step.memory()) {
            Err(_) if self.may_exceed_share(number, step.memory()) => Ok(()),
            result => result,
        }
    }

    /// Returns the name of the limit because of which the error of an attempt is truncated.
    pub(crate) fn legacy_truncation(&self, number: JobRef) -> Option<&'static str> {
        let is_backlog =
            || !self.is_memory_exhausted() && self.check_legacy_growth(number, Growth::Optional, 1).is_err();
        (!self.may_grow(number, Growth::Optional)).then(|| if is_backlog() { "backlog" } else { "memory" })
    }

    /// Returns the error with which a parent's step fails if there is no memory for its child's result.
    pub(crate) fn legacy_child_error(&self, parent: JobId, child: &JobRow) -> Option<JobError> {
        let is_full = || self.is_memory_exhausted() || self.needs_reserve(child.tenant, child.result.len() as u64);
        (!self.has(Feature::Pacing) && is_full() && !self.is_small(parent, child.result.len()))
            .then(|| memory_full(child))
    }
}

fn memory_full(child: &JobRow) -> JobError {
    let message = format!(
        "the tenant had no memory left for the child's result of {} bytes; a redrive reads it from the history",
        child.result.len()
    );
    JobError {
        class: "MemoryFull".into(),
        message: message.into(),
        details: "".into(),
    }
}

/// Returns whether a step's child was rejected by `jobs_max` or `bytes_max`, but would fit into an unused quota.
pub(crate) fn is_full_quota(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::QuotaExceeded { excess, .. } if excess.bound != QuotaBound::EnqueueRate && excess.retry_after != 0)
}
