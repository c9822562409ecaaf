//! The backlog: the size of all live jobs, whether they are resident or cold. It is the same on all replicas, and
//! `backlog_limit` applies to it.

use std::ops::{AddAssign, SubAssign};

use serde::{Deserialize, Serialize};

use super::budget::{MemoryBudget, allowance};
use crate::check::same;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::Origin;
use crate::jobs::live::Job;
use crate::protocol::ids::{Name, TenantId};
use crate::protocol::query::LiveCounts;
use crate::protocol::reply::Refusal;

/// Jobs with a larger inline payload are pinned, so that one log entry cannot load gigabytes.
const COLD_PAYLOAD_MAX: usize = 16 << 10;
/// Jobs that are larger with their errors, notes and steps are pinned for the same reason.
const COLD_JOB_MAX: u64 = 256 << 10;
/// The multiple of the backlog limit that all tenants share for their jobs including their growth.
const LIMITS_WITH_GROWTH: u64 = 3;

/// The size of a set of live jobs in bytes, which is the memory that they use while they are resident.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BacklogSize {
    /// The size of the jobs as they were enqueued, except for child jobs.
    enqueued: u64,
    /// The size that accepted jobs have added: errors, attempts, notes, steps and children.
    growth: u64,
}

impl BacklogSize {
    pub(crate) fn total(self) -> u64 {
        self.enqueued + self.growth
    }
}

impl AddAssign for BacklogSize {
    fn add_assign(&mut self, other: Self) {
        self.enqueued += other.enqueued;
        self.growth += other.growth;
    }
}

impl SubAssign for BacklogSize {
    fn sub_assign(&mut self, other: Self) {
        self.enqueued -= other.enqueued;
        self.growth -= other.growth;
    }
}

/// A reason for an accepted job to grow. Its value is the multiple of the backlog limit at which such growth stops.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Growth {
    /// Stack traces, log lines, and signals for which the job is not waiting.
    Optional = 1,
    /// Steps, children and checkpoints, which jobs need in order to finish and free their space.
    Progress = 2,
}

/// The backlog of a tenant or of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BacklogUse {
    pub(crate) size: BacklogSize,
    /// The total size of the *pinned* jobs, which no node can evict.
    pub(crate) pinned: u64,
}

impl BacklogUse {
    /// Estimates the size of the first jobs of `lanes` lanes, which stay resident once they are available. It matters if
    /// there are nearly as many lanes as jobs, for example with one limit key per job.
    pub(crate) fn lane_heads(&self, jobs: LiveCounts, lanes: u64) -> u64 {
        (self.size.total() - self.pinned) / jobs.total().max(1) * lanes.min(jobs.total())
    }

    fn add(&mut self, job: &Job) {
        self.size += job.charged();
        self.pinned += if job.is_pinned { job.charged().total() } else { 0 };
    }

    fn remove(&mut self, job: &Job) {
        self.size -= job.charged();
        self.pinned -= if job.is_pinned { job.charged().total() } else { 0 };
    }
}

/// The reason why a tenant's backlog may not grow. All numbers are in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "the backlog of tenant {tenant:?} is full: its live jobs use {held} bytes and the request needs {wanted} more, but its \
     share of backlog_limit ({limit} bytes) is {allowed}; run or cancel jobs, or raise the limit"
)]
pub struct BacklogShortage {
    /// The tenant whose request was rejected.
    pub tenant: Name,
    /// The size of the tenant's backlog.
    pub held: u64,
    /// The additional size that the request needs.
    pub wanted: u64,
    /// The size that the tenant's backlog may have.
    pub allowed: u64,
    /// The limit for the backlog of all tenants.
    pub limit: u64,
}

impl Job {
    /// Returns the job's size, given the memory of its notes and step rows.
    pub(crate) fn size_with(&self, rows: u64) -> BacklogSize {
        self.size(self.spec.memory(), self.rare_memory() + rows)
    }

    fn size(&self, spec: u64, rest: u64) -> BacklogSize {
        let enqueued = if self.spec.origin == Origin::Parent { 0 } else { spec };
        BacklogSize {
            enqueued,
            growth: spec + rest - enqueued,
        }
    }

    fn charged_rest(&self) -> u64 {
        self.rare.as_ref().map_or(0, |rare| rare.charged_growth)
    }

    /// Returns the size with which the job is counted in the backlog.
    pub(crate) fn charged(&self) -> BacklogSize {
        self.size(self.charged_spec.into(), self.charged_rest())
    }

    /// Records the job's size. A job with notes or steps thereby gets the rare fields that mark it as having them.
    pub(crate) fn set_charged(&mut self, size: BacklogSize) {
        // A specification fits into a log entry, which is far smaller than 4 GiB.
        self.charged_spec = self.spec.memory() as u32;
        let rest = size.total() - u64::from(self.charged_spec);
        if rest != self.charged_rest() {
            self.rare().charged_growth = rest;
        }
    }
}

impl Core {
    /// Returns the size of all live jobs in bytes.
    pub fn backlog_bytes(&self) -> u64 {
        self.backlog.size.total()
    }

    /// Updates the backlog after a job was created, or after the job, its notes or its steps have changed.
    pub(crate) fn recharge(&mut self, number: JobRef) {
        let (size, is_pinned) = self.measure(&self.jobs[number]);
        let job = &mut self.jobs[number];
        let own = &mut self.tenants[self.dispatch.lanes()[job.lane].tenant].backlog;
        own.remove(job);
        self.backlog.remove(job);
        job.set_charged(size);
        job.is_pinned = is_pinned;
        own.add(job);
        self.backlog.add(job);
    }

    /// Removes a finished job from the backlog.
    pub(crate) fn discharge(&mut self, tenant: TenantRef, job: &Job) {
        self.tenants[tenant].backlog.remove(job);
        self.backlog.remove(job);
    }

    /// Counts cold jobs during a restore.
    pub(crate) fn add_to_backlog(&mut self, tenant: TenantRef, size: BacklogSize) {
        self.tenants[tenant].backlog.size += size;
        self.backlog.size += size;
    }

    /// Returns a job's size and whether it is pinned. A job is pinned if it is large, or if a structure without a
    /// counterpart on disk refers to it.
    fn measure(&self, job: &Job) -> (BacklogSize, bool) {
        let spec = &job.spec;
        let (rows, is_waiter) = job.rare.as_ref().map_or((0, false), |rare| {
            let rows = self.notes.memory_of(spec.id) + self.steps.memory_of(spec.id);
            (rows, rare.awaits_key || self.steps.awaits_event(spec.id))
        });
        let size = job.size_with(rows);
        let is_pinned = job.run.is_some()
            || is_waiter
            || spec.payload.data.len() > COLD_PAYLOAD_MAX
            || size.total() > COLD_JOB_MAX
            || (spec.extras.as_ref())
                .is_some_and(|extras| extras.member.is_some() || extras.outside_order || job.awaits_event())
            || spec.run_of().is_some()
            || spec.is_notification();
        (size, is_pinned)
    }

    /// Checks whether the tenant's backlog may grow by `wanted` bytes. A `limit` of 0 means unlimited.
    pub(super) fn admit_to_backlog(&self, limit: u64, tenant: TenantId, wanted: u64) -> Result<(), Refusal> {
        let Some(owner) = self.tenant_by_id(tenant).filter(|_| limit != 0 && wanted != 0) else {
            return Ok(());
        };
        // Accepted jobs must be able to grow, so their growth counts against other tenants only under a higher limit.
        // Otherwise a tenant whose jobs all fail with stack traces would take the space that was left for the others.
        let (held, mut others) = (owner.backlog.size.total(), self.backlog.size);
        others -= owner.backlog.size;
        let with_growth = limit.saturating_mul(LIMITS_WITH_GROWTH).saturating_sub(others.total());
        let allowed = allowance(limit.saturating_sub(others.enqueued).min(with_growth));
        if held + wanted <= allowed {
            return Ok(());
        }
        let tenant = owner.row.name.clone();
        Err(Refusal::BacklogFull(Box::new(BacklogShortage {
            tenant,
            held,
            wanted,
            allowed,
            limit,
        })))
    }

    /// Checks that a job may grow by `wanted` bytes. That is permitted beyond its tenant's share, until the backlog of
    /// all tenants reaches the limit of the current log entry, or a multiple of it.
    pub(crate) fn check_growth(&self, number: JobRef, growth: Growth, wanted: u64) -> Result<(), Refusal> {
        let limit = self.entry.memory.map_or(0, |budget| budget.backlog);
        if self.backlog_bytes() < limit.saturating_mul(growth as u64) {
            return Ok(());
        }
        self.admit_to_backlog(limit, self.dispatch.lanes()[self.jobs[number].lane].tenant.id(), wanted)
    }

    /// Returns whether neither the memory nor the backlog prevents a job from growing.
    pub(crate) fn may_grow(&self, number: JobRef, growth: Growth) -> bool {
        let needs_reserve =
            matches!(growth, Growth::Optional) && self.needs_reserve(self.tenant_of_job(number).id(), 1);
        !self.is_memory_exhausted() && !needs_reserve && self.check_growth(number, growth, 1).is_ok()
    }

    /// Returns the budget for a job's steps and children. They may exceed the tenant's share of the backlog, because a
    /// full backlog can drain only if its jobs can finish.
    pub(crate) fn budget_for_progress(&self, number: JobRef) -> Option<MemoryBudget> {
        let mut budget = self.entry.memory?;
        if self.check_growth(number, Growth::Progress, 1).is_ok() {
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

    pub(crate) fn check_backlog(&self) -> Result<(), String> {
        let (mut all, mut tenants) = (BacklogUse::default(), self.tenants.map(|_| BacklogUse::default()));
        for (_, job) in self.jobs.iter() {
            same(
                "size and pinning of a job",
                (job.charged(), job.is_pinned),
                self.measure(job),
            )?;
            all.add(job);
            tenants[self.dispatch.lanes()[job.lane].tenant].add(job);
        }
        for (_, lane, cold) in self.dispatch.cold_lanes() {
            all.size += cold.totals.size;
            tenants[lane.tenant].size += cold.totals.size;
        }
        same("the backlog", self.backlog, all)?;
        (self.tenants.iter())
            .try_for_each(|(number, tenant)| same("a tenant's backlog", tenant.backlog, tenants[number]))
    }
}
