//! Marks jobs that are suspected of crashing workers, and records a worker's confirmation that it is starting one.

use super::{Precaution, Suspect};
use crate::collections::refs::{JobRef, SessionRef};
use crate::core::Core;
use crate::jobs::live::Job;
use crate::level::Feature;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{JobId, LeaseId, Name};
use crate::protocol::reply::{Refusal, Reply};

impl Job {
    fn suspect(&self) -> Option<Suspect> {
        self.rare.as_ref()?.suspect
    }

    /// Returns the precaution that the worker must take in the job's current or next attempt, if any.
    pub(crate) fn precaution(&self) -> Option<Precaution> {
        Precaution::of(self.suspect(), &self.spec, self.crashes)
    }

    /// Returns whether the job is leased to a worker that has yet to confirm its start.
    fn is_unconfirmed(&self) -> bool {
        let confirmed = self.suspect().and_then(|suspect| suspect.confirmed);
        self.precaution().is_some() && self.run.as_ref().is_some_and(|run| confirmed != Some(run.lease))
    }
}

impl Core {
    /// Marks a job as suspected of crashing workers, after one of its attempts was lost. `worker_lost` is false if only
    /// its handler's process was lost.
    pub(crate) fn mark_suspect(&mut self, number: JobRef, worker_lost: bool) {
        if self.has(Feature::Suspects) {
            let suspect = self.jobs[number].rare().suspect.get_or_insert_default();
            suspect.worker_lost |= worker_lost;
            self.effects.note(Effect::Suspected, suspect.worker_lost.into(), 0);
        }
    }

    /// Removes the confirmation of a finishing attempt of a job with `fail_on_timeout`, so that it does not make the job a
    /// suspect. A job that has crashed before remains one.
    pub(crate) fn forget_confirmation(&mut self, number: JobRef) {
        let job = &mut self.jobs[number];
        if job.crashes == 0 && job.suspect().is_some_and(|suspect| !suspect.worker_lost) {
            job.rare().suspect = None;
        }
    }

    /// Returns whether a leased job that is suspected of crashing workers is known not to have started, because its
    /// worker would have confirmed the start first.
    pub(crate) fn has_not_started(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        let confirms = |session: SessionRef| self.sessions[session].row.spec.confirms_starts;
        job.is_unconfirmed() && job.run.as_ref().is_some_and(|run| confirms(run.session))
    }

    /// Returns whether a job that is suspected of crashing workers must run alone on its worker, and the worker has
    /// confirmed starting it.
    pub(crate) fn runs_alone(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        job.precaution() == Some(Precaution::Alone) && !job.is_unconfirmed()
    }

    /// Records a worker's confirmation that it is starting a job that is suspected of crashing workers. The job's
    /// timeouts restart, because it may have waited for the worker's other jobs.
    pub(crate) fn confirm_start(&mut self, tenant: &Name, id: JobId, lease: LeaseId) -> Result<Reply, Refusal> {
        self.needs(Feature::Suspects)?;
        let number = self.leased_job(tenant, id, lease)?;
        if self.jobs[number].is_unconfirmed() {
            let job = &mut self.jobs[number];
            job.rare().suspect.get_or_insert_default().confirmed = Some(lease);
            let timeout = job.spec.options.attempt_timeout;
            self.effects.note(Effect::StartConfirmed, lease.fence(), 0);
            self.postpone_timeout(number, timeout);
            self.extend_lease(number);
            self.mark_job(number);
        }
        let deadline = self.jobs[number].run.as_ref().map_or(0, |run| run.deadline);
        Ok(Reply::StartConfirmed { deadline })
    }
}
