//! Delays the accepted work of a tenant that has used its share of the memory or the backlog.
//!
//! Its running jobs may still use a part of the free memory, because they return it when their attempts end. Further
//! starts wait at a quarter of the free memory, so that the results of the running jobs fit.

use super::Claim;
use crate::attempt::Attempts;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobError, JobSpec};
use crate::legacy::Growth;
use crate::level::Feature;
use crate::memory::MemoryShortage;
use crate::protocol::ids::{Millis, TenantId};
use crate::protocol::reply::Event;
use crate::protocol::reply::Refusal;
use crate::step::Step;

/// The memory that a tenant may use for running jobs even if none is free, and likewise for waits and schedule runs.
pub(super) const PROGRESS_MIN: u64 = 32 << 10;
/// The size of loaded steps and copied events at which a log entry accepts no more of them.
const BULK_BYTES_MAX: u64 = 16 << 20;
/// The time after which delayed work is examined again, in case a limit was raised.
pub(super) const RECHECK_AFTER: Millis = 250;

impl Core {
    fn free_memory(&self) -> u64 {
        self.entry.memory.map_or(u64::MAX, |budget| {
            budget.ceiling.saturating_sub(self.replicated_memory())
        })
    }

    /// Returns whether a tenant's running jobs leave space for another one, or for their log lines.
    pub(super) fn may_run_more(&self, tenant: TenantRef) -> bool {
        let running = self.tenants[tenant].backlog.running;
        running <= PROGRESS_MIN || running <= self.free_memory() / 4 || self.has_room(tenant, Claim::New)
    }

    /// Returns whether a tenant's running pinned jobs leave space for more. Their payloads may be in files, but a checkpoint
    /// needs all of them in memory if they finish together.
    pub(super) fn may_run_more_pinned(&self, tenant: TenantRef) -> bool {
        let limit = self.entry.memory.map_or(0, |budget| budget.limit);
        let most = (limit / 4).max(BULK_BYTES_MAX);
        self.backlog.running_pinned <= most || limit == 0 || self.tenants[tenant].backlog.running_pinned <= most / 16
    }

    /// Checks that a running job may store a step, signal or checkpoint. The tenant's largest running job always has the
    /// memory, so that partly finished jobs cannot all wait for each other.
    fn check_result(&mut self, number: JobRef, memory: u64) -> Result<(), Refusal> {
        let tenant = self.tenant_of_job(number);
        // The backlog limits other jobs when they start, but a message cannot be deferred.
        if self.jobs[number].spec.sqs().is_some() {
            self.check_growth(tenant, Claim::Progress, memory)?;
        }
        let running = self.tenants[tenant].backlog.running + memory;
        match self.check_claim(tenant, Claim::Progress, memory) {
            Err(_)
                if running + memory <= self.free_memory().max(4 * PROGRESS_MIN) || self.is_largest_running(number) =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// Returns whether a job was its tenant's largest running job when this log entry first needed to know.
    fn is_largest_running(&mut self, number: JobRef) -> bool {
        if self.entry.largest_running.is_empty() {
            for job in self.running_jobs().collect::<Vec<_>>() {
                let (tenant, job) = (self.tenant_of_job(job), &self.jobs[job]);
                let own = (job.charged().total() - job.pinned_size(), job.spec.id);
                let largest = self.entry.largest_running.entry(tenant).or_insert(own);
                *largest = own.max(*largest);
            }
        }
        self.entry
            .largest_running
            .get(&self.tenant_of_job(number))
            .is_some_and(|(_, id)| *id == self.jobs[number].spec.id)
    }

    /// Checks that a job may store the result of a function. After a rejection, a failure of the attempt does not count.
    pub(crate) fn admit_step(&mut self, number: JobRef, step: &Step) -> Result<(), Refusal> {
        if !self.has(Feature::Pacing) {
            return self.legacy_check_result(number, step);
        }
        let result = self.check_result(number, step.memory());
        self.set_starved(number, result.is_err());
        result
    }

    pub(crate) fn check_signal(&mut self, number: JobRef, signal: &Step, is_awaited: bool) -> Result<(), Refusal> {
        let tenant = self.tenant_of_job(number);
        if !is_awaited {
            self.check_optional_growth(tenant, signal.memory())?;
        }
        if !self.has(Feature::Pacing) {
            return self.check_step_memory(number, signal.result.len(), signal.memory());
        }
        match self.jobs[number].run {
            Some(_) => self.check_result(number, signal.memory()),
            None => self.check_growth(tenant, Claim::Progress, signal.memory()),
        }
    }

    pub(crate) fn has_room_for_checkpoint(&mut self, number: JobRef, more: u64) -> bool {
        if self.has(Feature::Pacing) {
            self.check_result(number, more).is_ok()
        } else {
            self.may_grow(number, Growth::Progress)
        }
    }

    /// Checks that a job may open waits that use `memory` bytes and receive `events` bytes at once. `pins` is true if the job
    /// will wait for an event.
    pub(crate) fn check_waits_fit(
        &mut self,
        number: JobRef,
        memory: u64,
        events: usize,
        pins: bool,
    ) -> Result<(), Refusal> {
        let (job, tenant, all) = (&self.jobs[number], self.tenant_of_job(number), memory + events as u64);
        if !self.has(Feature::Pacing) {
            return if pins {
                self.check_step_share(number, all)
            } else {
                self.check_step_memory(number, events, all)
            };
        }
        let pinned = job.charged().total() - self.saved_work_of(job.spec.id) + memory;
        let is_pinned = pins || job.is_pinned || job.spec.pins_job_of(pinned);
        if is_pinned && self.tenants[tenant].backlog.pinned_growth > PROGRESS_MIN {
            self.check_claim(tenant, Claim::Wait, pinned - job.pinned_size())?;
        }
        self.check_result(number, all)
    }

    /// Runs `admit` for the jobs that a running job creates.
    pub(crate) fn as_children_of<T>(&mut self, parent: JobRef, claim: Claim, admit: impl FnOnce(&mut Self) -> T) -> T {
        if self.has(Feature::Pacing) {
            self.with_claim(claim, admit)
        } else {
            self.as_growth_of(parent, admit)
        }
    }

    /// Returns whether a job may start a single child although its tenant has no space for several.
    pub(crate) fn has_room_for_one_child(&mut self, parent: JobRef, child: &JobSpec) -> bool {
        if !self.has(Feature::Pacing) {
            return self.may_grow(parent, Growth::Progress);
        }
        let tenant = self.tenant_of_job(parent).id();
        self.with_claim(Claim::Wait, |core| {
            core.check_memory(tenant, core.demand_of(tenant, child)).is_ok()
        })
    }

    /// Runs `admit` for a due run of one of the tenant's schedules.
    pub(crate) fn as_scheduled_run<T>(&mut self, tenant: TenantId, admit: impl FnOnce(&mut Self) -> T) -> T {
        if self.has(Feature::Pacing) && self.tenants[TenantRef::of(tenant)].backlog.pinned <= PROGRESS_MIN {
            return self.as_admitted(admit);
        }
        self.with_claim(Claim::Derived, admit)
    }

    /// Returns whether a workflow may hold a result in memory for the jobs that depend on it. Otherwise nodes read it from
    /// the history. A small result needs less memory than its finished job has freed.
    pub(crate) fn has_room_for_workflow_result(&self, tenant: TenantId, bytes: u64) -> bool {
        let is_small = bytes <= 256;
        if !self.has(Feature::Pacing) {
            return !self.is_memory_exhausted() && (is_small || !self.needs_reserve(tenant, bytes));
        }
        is_small || self.check_claim(TenantRef::of(tenant), Claim::Derived, bytes).is_ok()
    }

    pub(crate) fn has_room_for_logs(&self, number: JobRef) -> bool {
        if !self.has(Feature::Pacing) {
            return self.may_grow(number, Growth::Optional);
        }
        let tenant = self.tenant_of_job(number);
        self.check_optional_growth(tenant, 1).is_ok()
            && (self.has_room(tenant, Claim::Derived) || (!self.jobs[number].is_pinned && self.may_run_more(tenant)))
    }

    /// Returns the name of the limit because of which the error of an attempt is truncated.
    pub(crate) fn error_truncation(&self, number: JobRef) -> Option<&'static str> {
        if !self.has(Feature::Pacing) {
            return self.legacy_truncation(number);
        }
        self.check_optional_growth(self.tenant_of_job(number), 1)
            .is_err()
            .then_some("backlog")
    }

    /// Frees the space that a job does not need while it waits for its next attempt, if its tenant is short of it.
    pub(crate) fn shrink_if_short(&mut self, number: JobRef) {
        if !self.has(Feature::Pacing) {
            return;
        }
        let tenant = self.tenant_of_job(number);
        let lacks_memory = self.jobs[number].is_pinned && !self.has_room(tenant, Claim::Derived);
        if lacks_memory || !self.may_double_growth(tenant) {
            self.discard_diagnostics(number);
        }
        self.defer_if_short(number);
    }

    /// Discards the errors, attempts, logs and progress of a waiting job.
    pub(super) fn discard_diagnostics(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        let Some(rare) = &job.rare else { return };
        // Receive counts, cleanup jobs of replays and retries on the stable build depend on the attempts.
        let needs_attempts = job.spec.sqs().is_some() || job.spec.is_replay() || rare.canary != 0;
        let last = rare.past.last().filter(|_| !needs_attempts);
        self.entry.events.extend(last.map(|last| Event::AttemptDiscarded {
            lease: last.lease,
            end: last.end,
        }));
        self.notes.forget_diagnostics(job.spec.id);
        self.change_rare_fields(number, |rare| {
            rare.error = None;
            if !needs_attempts {
                rare.past = Attempts::default();
            }
            for attempt in &mut rare.past.kept {
                (attempt.error.message, attempt.error.details) = Default::default();
            }
            if let Some(returned) = &mut rare.returned {
                returned.why = JobError::default();
            }
        });
        self.mark_job(number);
    }

    /// Counts `bytes` that a small command makes the node load or copy. Fails if the log entry has reached its limit of them,
    /// except for each tenant's first command.
    pub(crate) fn admit_bulk(&mut self, tenant: TenantRef, bytes: u64) -> Result<(), Refusal> {
        if bytes <= PROGRESS_MIN / 8 || !self.has(Feature::Pacing) {
            return Ok(());
        }
        if !self.entry.bulk_tenants.insert(tenant) && self.is_entry_full() {
            return Err(Refusal::MemoryFull(Box::new(MemoryShortage {
                tenant: self.tenants[tenant].row.name.clone(),
                held: self.entry.bulk_bytes,
                wanted: bytes,
                allowed: BULK_BYTES_MAX,
                free: self.free_memory(),
                limit: self.entry.memory.map_or(0, |budget| budget.limit),
            })));
        }
        self.entry.bulk_bytes += bytes;
        Ok(())
    }

    pub(crate) fn is_entry_full(&self) -> bool {
        self.entry.bulk_bytes > BULK_BYTES_MAX
    }
}
