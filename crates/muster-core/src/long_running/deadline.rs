//! Deadlines that cover all attempts of a job.

use bytes::Bytes;

use super::row::LeaseRow;
use crate::apply::out_of_range;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobSpec, JobState};
use crate::jobs::live::Job;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{JobId, Millis, TenantId, Timestamp};
use crate::protocol::reply::Refusal;
use crate::storage::stored_text::worded;

/// How long a running job may continue after its deadline, unless its kind or queue sets another grace period. It also
/// bounds a job that was cancelled before its deadline.
const DEADLINE_GRACE: Millis = 10_000;

impl Job {
    /// Returns the job's absolute deadline, or `None` if it has none, has been asked to stop or has already succeeded.
    pub(crate) fn deadline_at(&self) -> Option<Timestamp> {
        let extras = self.spec.extras.as_ref()?;
        let from = self.enqueued_at.max(extras.deadline_from);
        (extras.deadline != 0 && !self.cancel_asked && !self.has_stored_success())
            .then(|| from.saturating_add(extras.deadline))
    }
}

impl Core {
    /// Rejects a job whose deadline would pass before its start time. The API makes this check only for an explicit
    /// deadline combined with a delay.
    pub(crate) fn check_deadline(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let (deadline, wait) = (spec.deadline(), self.start_of(spec) - self.meta.now);
        if deadline == 0 || deadline > wait {
            return Ok(());
        }
        let allowed = worded!(
            self,
            "more than the {wait} ms for which the job waits first",
            "more than the job's initial delay of {wait} ms"
        );
        Err(out_of_range("deadline", format!("{deadline} ms"), &allowed))
    }

    /// Indexes the deadline of a new job, if it has one.
    pub(crate) fn add_deadline(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        if let Some(at) = job.deadline_at() {
            self.long
                .deadlines
                .insert(self.timer_owner(number), (at, job.sequence, number));
        }
    }

    /// Removes a job's deadline from the index when the job is removed or asked to stop. If the deadline was still
    /// pending, returns the latest time until which the job may run.
    pub(crate) fn take_deadline(&mut self, number: JobRef) -> Option<Timestamp> {
        let job = &self.jobs[number];
        let at = job.deadline_at()?;
        let was_pending = self
            .long
            .deadlines
            .remove(self.timer_owner(number), &(at, job.sequence, number));
        was_pending.then(|| at.saturating_add(DEADLINE_GRACE))
    }

    /// Handles an owner's earliest deadline that has passed, and returns whether there was one. A waiting job
    /// expires. A running job is asked to stop, and loses its lease after a grace period.
    pub(crate) fn end_overdue(&mut self, owner: TenantId) -> bool {
        let first = self.long.deadlines.first_of(owner).copied();
        let Some((_, _, number)) = first.filter(|(at, ..)| *at <= self.meta.now) else {
            return false;
        };
        self.take_deadline(number);
        self.count_due(number);
        if self.extend_retention(number) {
            return true;
        }
        let job = &self.jobs[number];
        let (id, tenant) = (job.spec.id, self.dispatch.lanes()[job.lane].tenant);
        if job.state != JobState::Running {
            let error = deadline_error(self, job.spec.deadline());
            self.set_error(number, error);
            self.end_job(number, JobState::Expired, Bytes::new(), None);
            return true;
        }
        let before = self.long.leases.get(&id).cloned();
        self.long.leases.insert(LeaseRow {
            overdue: true,
            ..before.unwrap_or(LeaseRow::ordinary(id))
        });
        self.effects
            .note(Effect::Overdue, (id.0 >> 64) as u64 ^ id.0 as u64, self.meta.now);
        let grace = self.grace_of(tenant, number).unwrap_or(DEADLINE_GRACE);
        self.cancel_live(tenant, number, Some(grace));
        true
    }

    pub(super) fn is_overdue(&self, job: JobId) -> bool {
        self.long.leases.get(&job).is_some_and(|row| row.overdue)
    }

    /// Returns the final state of a job that was asked to stop and did not succeed: expired if its deadline caused the
    /// request, or else cancelled. Also sets the error of an expired job.
    pub(crate) fn stopped_state(&mut self, number: JobRef) -> JobState {
        let spec = &self.jobs[number].spec;
        if !self.is_overdue(spec.id) {
            self.explain_stop(number);
            return JobState::Cancelled;
        }
        let error = deadline_error(self, spec.deadline());
        self.set_error(number, error);
        JobState::Expired
    }
}

fn deadline_error(core: &Core, deadline: Millis) -> JobError {
    JobError {
        class: "deadline".into(),
        message: worded!(
            core,
            "not done within {deadline} ms of its acceptance",
            "the job did not finish within {deadline} ms of being enqueued"
        )
        .into(),
        details: "".into(),
    }
}
