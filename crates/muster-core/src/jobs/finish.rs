//! Finishes a job: updates the counts, builds its final row and notifies the features that depend on it.
//!
//! The order of these steps determines the order of events and the state hash.

use std::sync::Arc;

use bytes::Bytes;

use crate::attempt::{Attempts, SoleWorker};
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobRow, JobSpec, JobState, Origin};
use crate::jobs::live::Job;
use crate::jobs::order::NO_ORDER;
use crate::level::Feature;
use crate::protocol::ids::{LeaseId, TenantId};
use crate::protocol::reply::Event;
use crate::storage::row::EndedJob;

/// Identifies the worker's report with which a job succeeded, so that a duplicate of the report can be recognised.
pub(crate) struct LastReport {
    pub(crate) lease: LeaseId,
    pub(crate) digest: u64,
    pub(crate) sole_worker: Option<SoleWorker>,
}

impl Core {
    /// Finishes a job: removes it from every index, adds it to the recently finished jobs, and emits its row for the
    /// history.
    pub(crate) fn end_job(&mut self, number: JobRef, state: JobState, result: Bytes, report: Option<LastReport>) {
        if self.jobs.get(number).is_some_and(|job| job.rare.is_some()) {
            self.load_steps(number);
            self.abandon_children(number);
        }
        let Some(mut job) = self.unload_job(number) else {
            return;
        };
        let (id, lane) = (job.spec.id, job.lane);
        let tenant = self.dispatch.lanes()[lane].tenant;
        let lane_before = self.before_change(lane);
        // This completes a postponed cancellation, in which no worker was asked to stop.
        let was_postponed = job.state == JobState::Blocked && std::mem::take(&mut job.cancel_asked);
        let waited = job.state == JobState::Available;
        if waited {
            self.load_lane_front(lane, job.spec.priority);
        }
        self.uncount_state(lane, job.state);
        job.state = state;
        job.changed_index = self.entry.index;
        if job.order != NO_ORDER {
            self.load_order_front(job.order);
            self.hold_order_if_dead(&job);
        }
        self.forget_lease(id);
        self.count_as_finished(tenant, &job);
        if state == JobState::Cancelled {
            self.schedule_on_cancel_job(&job);
        }
        let mut row = self.final_row(tenant, &job, report);
        if job.spec.extras.is_some() {
            self.schedule_failure_hook(&row);
        }
        if was_postponed {
            self.remove_orphan(id);
        }
        let group = if self.has(Feature::DeadGroups) { row.group } else { 0 };
        self.effects
            .job(id, state, job.attempts, xxhash_rust::xxh3::xxh3_64(&result) ^ group);
        row.result = result;
        self.count_finished(lane, &row);
        self.count_for_history_quota(&row);
        self.remember_finished(number, &job, &row);
        self.after_change(lane, lane_before);
        self.mark_tenant(tenant);
        self.notify_finished(tenant, number, &job, row);
        self.job_gone(id, lane, waited);
    }

    /// Subtracts a finished job's size from the memory and quota usage, and counts the job in its tenant's totals and
    /// charts.
    fn count_as_finished(&mut self, number: TenantRef, job: &Job) {
        self.discharge(number, job);
        let (tenant, state) = (&mut self.tenants[number], job.state);
        tenant.bytes -= job.spec.bytes();
        tenant.row.finishing.retain(|(id, _)| *id != job.spec.id);

        let totals = &mut tenant.row.totals;
        match state {
            JobState::Succeeded => totals.succeeded += 1,
            JobState::Dead => totals.dead += 1,
            JobState::Cancelled => totals.cancelled += 1,
            _ => totals.expired += 1,
        }
        self.chart(number, |counts| match state {
            JobState::Succeeded => counts.succeeded += 1,
            JobState::Dead => counts.dead += 1,
            JobState::Cancelled => counts.cancelled += 1,
            _ => counts.expired += 1,
        });
    }

    /// Builds a finished job's row for the history, except for its result. Moves the job's notes, such as progress and
    /// log lines, into the row, and assigns a dead job to the group of jobs with the same error.
    fn final_row(&mut self, tenant: TenantRef, job: &Job, report: Option<LastReport>) -> JobRow {
        let (id, state, order) = (job.spec.id, job.state, job.order);
        let mut row = job.row(self.tenants[tenant].row.id);
        if let Some(job_notes) = job.rare.as_ref().and_then(|_| self.notes.forget(id)) {
            job_notes.copy_to_row(&mut row);
        }
        if job.rare.is_some() {
            row.logs = self.notes.take_logs(id);
            self.move_steps_to_row(tenant, &mut row);
        }
        row.cancel_until = 0;
        if job.shortage().is_some() {
            row.canary = 0;
        }
        row.ended_at = self.meta.now;
        row.clock_offset = self.meta.clock_offset;
        // A dead job that holds its ordering key does not expire, because a redrive must be able to read it from the
        // history.
        if order == NO_ORDER || self.orders[order].held.is_none_or(|(by, _)| by != id) {
            row.leaves_at = self.leaves_at(tenant, &row.spec, state);
        }
        if state == JobState::Dead {
            row.group = self.group_dead(tenant, &row.spec, row.error.as_ref());
        }
        if let Some(report) = report {
            row.last_report = Some(report.lease);
            row.report_digest = report.digest;
            if let Some(worker) = report.sole_worker {
                (row.sole_worker, row.sole_build) = (Some((worker.name, worker.node)), worker.build);
            }
        }
        row
    }

    /// Builds the history row of a job that succeeds and expires as soon as it is accepted.
    pub(crate) fn row_without_attempts(&mut self, tenant: TenantId, spec: JobSpec, fingerprint: u64) -> JobRow {
        let (now, index) = (self.meta.now, self.entry.index);
        let sequence = self.next_sequence();
        self.entry.accepted += 1;
        JobRow {
            spec: Arc::new(spec),
            tenant,
            fingerprint,
            state: JobState::Succeeded,
            enqueued_at: now,
            available_at: now,
            sequence,
            attempts: 0,
            failures: 0,
            crashes: 0,
            lease: None,
            last_report: None,
            cancel_asked: false,
            changed_index: index,
            started_at: 0,
            ended_at: now,
            error: None,
            result: Bytes::new(),
            redriven_from: None,
            report_digest: 0,
            returned: None,
            clock_offset: self.meta.clock_offset,
            leaves_at: now,
            progress: None,
            progress_at: 0,
            expected_end: 0,
            past: Attempts::default(),
            cancel_until: 0,
            steps: Vec::new(),
            awaits_key: false,
            merged_into: None,
            group: 0,
            redriven_as: None,
            logs: Vec::new(),
            sole_worker: None,
            sole_build: None,
            canary: 0,
            suspect: None,
            suspensions: 0,
            awaited_steps: 0,
            function: None,
        }
    }

    /// Adds the job to the recently finished jobs, so that duplicate calls and reports are still recognised.
    fn remember_finished(&mut self, number: JobRef, job: &Job, row: &JobRow) {
        let (id, state) = (job.spec.id, job.state);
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
    }

    /// Emits `JobEnded`, and notifies the job's schedule, workflow, batch, event wait, parent, ordering key and unique key.
    fn notify_finished(&mut self, tenant: TenantRef, number: JobRef, job: &Job, row: JobRow) {
        let (state, order) = (job.state, job.order);
        if matches!(job.spec.origin, Origin::Schedule | Origin::Redrive) {
            self.scheduled_job_ended(row.tenant, &job.spec, state);
        }
        if job.spec.extras.is_some() {
            self.leave_workflow(&job.spec, &row);
            self.leave_batch(row.tenant, &job.spec, state);
            self.waits.remove(row.tenant, job, number);
        }
        let row = Arc::new(row);
        self.entry.events.push(Event::JobEnded(Arc::clone(&row)));
        if job.spec.parent_step().is_some() {
            self.child_finished(&row);
        }
        if order != NO_ORDER {
            self.promote(order);
            self.drop_order_if_idle(order);
        }
        if job.spec.unique().is_some() {
            self.release_key_on_finish(tenant, &job.spec, number, state);
        }
    }
}
