//! Maintains the indexes as a job enters and leaves states and finishes.

use std::sync::Arc;

use bytes::Bytes;

use crate::attempt::SoleWorker;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobError, JobState, Origin};
use crate::jobs::live::{ColdFields, Job, Persistence};
use crate::jobs::order::{NO_ORDER, place};
use crate::level::Feature;
use crate::protocol::ids::{JobId, LeaseId};
use crate::protocol::reply::Event;
use crate::storage::row::EndedJob;

/// The report with which a job succeeds.
pub(crate) struct LastReport {
    pub(crate) lease: LeaseId,
    pub(crate) digest: u64,
    pub(crate) sole_worker: Option<SoleWorker>,
}

impl Core {
    /// A live job's number.
    pub(crate) fn live_number(&self, id: JobId) -> Option<JobRef> {
        self.known_number(id)?.live()
    }

    /// A lately ended job.
    pub(crate) fn lately_ended(&self, id: JobId) -> Option<&EndedJob> {
        self.ended.get(self.known_number(id)?.ended()?)
    }

    /// Stores a new job and adds it to every index.
    pub(crate) fn place_job(&mut self, tenant: TenantRef, job: Job) -> JobRef {
        let number = self.jobs.insert(job);
        self.enter_job(tenant, number);
        number
    }

    /// Adds a new or restored job to every index.
    pub(crate) fn enter_job(&mut self, tenant: TenantRef, number: JobRef) {
        let job = &self.jobs[number];
        let (id, lane) = (job.spec.id, job.lane);
        if let Some(key) = &job.spec.idempotency_key {
            self.keys.insert((tenant, key.clone()), id);
        }
        if job.order != NO_ORDER {
            self.orders[job.order].line.insert(place(job, number));
        }
        self.known.insert(id, number.into());
        let (bytes, accepted) = (self.jobs[number].spec.bytes(), self.jobs[number].accepted());
        self.job_bytes += self.jobs[number].memory();
        let owner = &mut self.tenants[tenant];
        owner.jobs.insert(accepted, number);
        owner.bytes += bytes;
        self.waits.add(owner.row.id, &self.jobs[number], number);
        self.hold_lane(lane);
        self.index(number);
        self.add_deadline(number);
    }

    /// Counts the job under its state and sets what waits for it.
    pub(crate) fn index(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        if let Some(timer) = job.timer(number) {
            self.timers.insert(timer);
        }
        self.enter_state(number);
    }

    /// The other way round. What comes of it for others is done once the job is in its next state, or gone.
    pub(crate) fn unindex(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        if let Some(timer) = job.timer(number) {
            self.timers.remove(&timer);
        }
        self.leave_state(number);
    }

    /// Moves a live job to another live state; `change` sets the fields that go with it.
    pub(crate) fn move_job(&mut self, number: JobRef, state: JobState, change: impl FnOnce(&mut Job)) {
        let lane = self.jobs[number].lane;
        let tenant = self.dispatch.lanes()[lane].tenant;
        let stood = self.before_change(lane);
        self.unindex(number);
        let job = &mut self.jobs[number];
        job.state = state;
        change(job);
        let (id, attempts) = (job.spec.id, job.attempts);
        self.effects.job(
            id,
            state,
            attempts,
            job.available_at ^ job.run.as_ref().map_or(0, |run| run.digest()),
        );
        self.index(number);
        self.after_change(lane, stood);
        self.mark_job(number);
        let tenant = self.tenants[tenant].row.id;
        self.entry.events.push(Event::JobChanged {
            tenant,
            job: id,
            state,
            attempts,
        });
    }

    /// Takes the attempt in progress off the job and off its session, and charges what it used.
    /// The job is still counted as running until it moves or ends.
    pub(crate) fn stop_attempt(&mut self, number: JobRef, learn: bool) {
        if let Some(timer) = self.jobs[number].timer(number) {
            self.timers.remove(&timer);
        }
        let job = &mut self.jobs[number];
        if let Some(run) = job.run.take() {
            let (lane, started_at) = (job.lane, job.started_at);
            self.attempt_ended(lane, &run, started_at, learn);
        }
    }

    /// Ends a job: out of every index, into the memory of ended ones, and off to history.
    pub(crate) fn end_job(&mut self, number: JobRef, state: JobState, result: Bytes, report: Option<LastReport>) {
        let lane = self.jobs[number].lane;
        let tenant_number = self.dispatch.lanes()[lane].tenant;
        let stood = self.before_change(lane);
        let waited = self.jobs[number].state == JobState::Available;
        self.unindex(number);
        self.take_deadline(number);
        let Some(mut job) = self.jobs.remove(number) else {
            return;
        };
        let order = job.order;
        if order != NO_ORDER {
            self.leave_order(&job, number, state);
        }
        job.state = state;
        job.changed_index = self.entry.index;
        let id = job.spec.id;
        self.forget_lease(id);
        self.dirty.jobs.gone(id, job.dirty, job.kept != Persistence::Nothing);
        if job.kept == Persistence::Paged {
            self.paged -= job.spec.payload.data.len() as u64;
        }
        let tenant = &mut self.tenants[tenant_number];
        tenant.jobs.remove(&job.accepted());
        tenant.bytes -= job.spec.bytes();
        self.job_bytes -= job.memory();
        let totals = &mut tenant.row.totals;
        match state {
            JobState::Succeeded => totals.succeeded += 1,
            JobState::Dead => totals.dead += 1,
            JobState::Cancelled => totals.cancelled += 1,
            _ => totals.expired += 1,
        }
        self.chart(tenant_number, |counts| match state {
            JobState::Succeeded => counts.succeeded += 1,
            JobState::Dead => counts.dead += 1,
            JobState::Cancelled => counts.cancelled += 1,
            _ => counts.expired += 1,
        });
        if state == JobState::Cancelled {
            self.follow_cancel(&job);
        }
        let mut row = job.row(self.tenants[tenant_number].row.id);
        if let Some(said) = job.rare.as_ref().and_then(|_| self.notes.forget(id)) {
            said.tell(&mut row);
        }
        if job.rare.is_some() {
            row.logs = self.notes.take_logs(id);
        }
        row.cancel_until = 0;
        if state == JobState::Succeeded {
            row.steps = Vec::new();
        }
        row.ended_at = self.meta.now;
        row.clock_offset = self.meta.clock_offset;
        // Whoever revives it reads it there.
        if order == NO_ORDER || self.orders[order].held.is_none_or(|(by, _)| by != id) {
            row.leaves_at = self.leaves_at(tenant_number, &row.spec, state);
        }
        if state == JobState::Dead {
            row.group = self.group_dead(tenant_number, &row.spec, row.error.as_ref());
        }
        if let Some(report) = report {
            row.last_report = Some(report.lease);
            row.report_digest = report.digest;
            if let Some(worker) = report.sole_worker {
                (row.sole_worker, row.sole_build) = (Some((worker.name, worker.node)), worker.build);
            }
        }
        let group = if !self.has(Feature::DeadGroups) { 0 } else { row.group };
        self.effects
            .job(id, state, job.attempts, xxhash_rust::xxh3::xxh3_64(&result) ^ group);
        row.result = result;
        self.count_finished(lane, &row);
        self.count_for_history_quota(&row);
        let remembered = EndedJob {
            job: id,
            tenant: row.tenant,
            state,
            fingerprint: job.fingerprint,
            idempotency_key: job.spec.idempotency_key.clone(),
            lease: row.last_report,
            report_digest: row.report_digest,
            merged_into: None,
        };
        let ended = self.ended.push(self.entry.index, self.meta.now, remembered);
        self.known.renumber(id, number.into(), ended.into());
        self.entry.ended += 1;
        self.after_change(lane, stood);
        self.mark_tenant(tenant_number);
        if matches!(job.spec.origin, Origin::Schedule | Origin::Redrive) {
            self.scheduled_job_ended(row.tenant, &job.spec, state);
        }
        if job.spec.extras.is_some() {
            self.leave_workflow(&job.spec, &row);
            self.leave_batch(row.tenant, &job.spec, state);
            self.waits.remove(row.tenant, &job, number);
        }
        self.entry.events.push(Event::JobEnded(Arc::new(row)));
        if order != NO_ORDER {
            self.promote(order);
            self.drop_order_if_idle(order);
        }
        if job.spec.unique().is_some() {
            self.end_frees_key(tenant_number, &job.spec, number, state);
        }
        self.job_gone(id, lane, waited);
    }

    /// Keeps the last failure with the job.
    pub(crate) fn set_error(&mut self, number: JobRef, error: JobError) {
        self.change_rare(number, |rare| rare.error = Some(error));
    }

    /// Changes what few jobs have, and counts its memory anew.
    pub(crate) fn change_rare(&mut self, number: JobRef, change: impl FnOnce(&mut ColdFields)) {
        let job = &mut self.jobs[number];
        self.job_bytes -= job.memory();
        change(job.rare());
        self.job_bytes += job.memory();
    }
}
