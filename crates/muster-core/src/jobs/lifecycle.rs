//! Maintains the indexes as a job enters and leaves states and memory.

use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobError, JobState};
use crate::jobs::live::{Job, Persistence, RareFields};
use crate::jobs::order::{NO_ORDER, place};
use crate::jobs::timer::timer_owner;
use crate::protocol::ids::{JobId, TenantId};
use crate::protocol::reply::Event;
use crate::storage::row::EndedJob;

impl Core {
    /// Returns the table position of the job with this id, if the job has not finished. Loads the job if it is cold.
    pub(crate) fn live_number(&mut self, id: JobId) -> Option<JobRef> {
        self.load_job(id);
        self.resident_number(id)
    }

    /// Returns the table position of the job with this id, if the job is resident. Running jobs always are.
    pub(crate) fn resident_number(&self, id: JobId) -> Option<JobRef> {
        self.known_number(id)?.live()
    }

    /// Returns the summary of a job that finished recently enough to be remembered in memory.
    pub(crate) fn recently_finished(&self, id: JobId) -> Option<&EndedJob> {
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
        self.make_resident(tenant, number);
        let job = &self.jobs[number];
        self.tenants[tenant].bytes += job.spec.bytes();
        self.waits.add(tenant.id(), job, number);
        self.hold_lane(job.lane);
        self.index(number);
    }

    /// Adds a new, restored or loaded job to the in-memory indexes that do not depend on its state.
    pub(crate) fn make_resident(&mut self, tenant: TenantRef, number: JobRef) {
        let job = &self.jobs[number];
        if let Some(key) = &job.spec.idempotency_key {
            self.keys.insert((tenant, key.clone()), job.spec.id);
        }
        if job.order != NO_ORDER {
            self.orders[job.order].line.insert(place(job, number));
        }
        self.known.insert(job.spec.id, number.into());
        self.job_bytes += job.memory();
        self.tenants[tenant].jobs.insert(job.accepted(), number);
        self.correlations.insert(tenant, job, number);
        self.add_deadline(number);
    }

    /// Adds the job to the counts, indexes and timer for its current state.
    pub(crate) fn index(&mut self, number: JobRef) {
        self.add_timer(number);
        self.enter_state(number);
    }

    /// Removes the job from the counts, indexes and timer for its current state, which reverses `index`. The effects on
    /// other jobs are applied later, once the job has entered its next state or has been removed.
    pub(crate) fn unindex(&mut self, number: JobRef) {
        self.remove_timer(number);
        self.leave_state(number);
    }

    /// Moves a live job to another live state. `change` updates the fields that change with the state.
    pub(crate) fn move_job(&mut self, number: JobRef, state: JobState, change: impl FnOnce(&mut Job)) {
        let lane = self.jobs[number].lane;
        let tenant = self.dispatch.lanes()[lane].tenant;
        let lane_before = self.before_change(lane);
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
        self.after_change(lane, lane_before);
        self.mark_job(number);
        let tenant = self.tenants[tenant].row.id;
        self.entry.events.push(Event::JobChanged {
            tenant,
            job: id,
            state,
            attempts,
        });
    }

    /// Removes the current attempt from the job and its session, and charges its run time to the tenant's fair share.
    /// The job still counts as running until it changes state or finishes.
    pub(crate) fn stop_attempt(&mut self, number: JobRef, learn: bool) {
        self.remove_timer(number);
        let job = &mut self.jobs[number];
        if let Some(run) = job.run.take() {
            let (lane, started_at) = (job.lane, job.started_at);
            self.attempt_ended(lane, &run, started_at, learn);
        }
    }

    /// Removes a job from memory without finishing it, and schedules the deletion of its stored row.
    ///
    /// The job leaves the table and the indexes that determine what runs next. Counts, the state hash and events are not
    /// affected. The job still holds its lane, its keys and its place in any workflow, batch or event wait, and the caller
    /// must replace its entry in `known`. No cold job is loaded to take its place.
    pub(crate) fn unload_job(&mut self, number: JobRef) -> Option<Job> {
        self.remove_timer(number);
        self.leave_lane_queue(number);
        self.take_deadline(number);
        let job = self.jobs.remove(number)?;
        if job.order != NO_ORDER {
            self.orders[job.order].line.remove(place(&job, number));
        }
        let is_stored = job.kept != Persistence::Nothing;
        self.dirty.loaded += job.unread_payload();
        self.dirty.jobs.mark_removed(job.spec.id, job.dirty, is_stored);
        if job.kept == Persistence::Paged {
            self.paged -= job.spec.payload.data.len() as u64;
        }
        let tenant = self.dispatch.lanes()[job.lane].tenant;
        self.tenants[tenant].jobs.remove(&job.accepted());
        self.correlations.remove(tenant, &job);
        self.job_bytes -= job.memory();
        Some(job)
    }

    /// Returns the tenant in whose order the job's timer and deadline fire.
    pub(crate) fn timer_owner(&self, number: JobRef) -> TenantId {
        timer_owner(
            self.meta.fair_timers_from,
            self.tenant_of_job(number).id(),
            self.jobs[number].accepted_index(),
        )
    }

    pub(crate) fn add_timer(&mut self, number: JobRef) {
        if let Some(timer) = self.jobs[number].timer(number) {
            self.timers.insert(self.timer_owner(number), timer);
        }
    }

    pub(crate) fn remove_timer(&mut self, number: JobRef) {
        if let Some(timer) = self.jobs[number].timer(number) {
            self.timers.remove(self.timer_owner(number), &timer);
        }
    }

    /// Stores the job's most recent error.
    pub(crate) fn set_error(&mut self, number: JobRef, error: JobError) {
        self.change_rare_fields(number, |rare| rare.error = Some(error));
    }

    /// Modifies the job's rarely used fields and updates the memory accounting.
    pub(crate) fn change_rare_fields(&mut self, number: JobRef, change: impl FnOnce(&mut RareFields)) {
        let job = &mut self.jobs[number];
        self.job_bytes -= job.memory();
        change(job.rare());
        self.job_bytes += job.memory();
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    #[test]
    fn unloading_removes_index_entries_but_keeps_counts_and_emits_no_event() {
        let mut bed = Harness::new();
        let mut spec = strict(job(1));
        spec.options.expires_in = 1_000;
        spec.extras = Some(Box::new(JobExtras {
            deadline: 60_000,
            ..JobExtras::default()
        }));
        bed.enqueue(spec);
        let core = &mut bed.core;
        core.take_changes();
        let number = core.live_number(JobId(1)).unwrap();
        let (lane, order) = (core.jobs[number].lane, core.jobs[number].order);
        let tenant = core.dispatch.lanes()[lane].tenant;
        let entries = |core: &Core| {
            [
                core.jobs.len(),
                core.timers.queues[0].of(TenantId(1)).count(),
                usize::from(core.long.first_timer().is_some()),
                core.dispatch.lanes()[lane].available(),
                core.orders[order].line.len(),
                core.tenants[tenant].jobs.len(),
            ]
        };
        let counts = |core: &Core| {
            let owner = &core.tenants[tenant];
            (core.live, core.backlog, owner.live, owner.bytes, owner.row())
        };
        let before = counts(core);
        assert_eq!(entries(core), [1; 6]);

        assert_eq!(core.unload_job(number).unwrap().state, JobState::Available);

        assert_eq!(entries(core), [0; 6]);
        assert_eq!(counts(core), before);
        assert!(core.entry.events.is_empty());
        assert_eq!(core.take_changes().delete_jobs, [JobId(1)].into());
    }
}
