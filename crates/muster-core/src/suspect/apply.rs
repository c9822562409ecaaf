//! Marks suspects and records their confirmed starts.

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

    /// Returns the precaution for the job's current or next attempt, or `None` if the job is not a suspect.
    pub(crate) fn precaution(&self) -> Option<Precaution> {
        Some(self.suspect()?.precaution(&self.spec, self.crashes))
    }

    /// Returns whether the job is a running suspect whose start has not been confirmed.
    fn is_unconfirmed(&self) -> bool {
        let both = self.suspect().zip(self.run.as_ref());
        both.is_some_and(|(suspect, run)| suspect.confirmed != Some(run.lease))
    }
}

impl Core {
    /// Marks a job as a suspect. `worker_lost` is false if only its handler's process was lost.
    pub(crate) fn mark_suspect(&mut self, number: JobRef, worker_lost: bool) {
        if self.has(Feature::Suspects) {
            let suspect = self.jobs[number].rare().suspect.get_or_insert_default();
            suspect.worker_lost |= worker_lost;
            self.effects.note(Effect::Suspected, suspect.worker_lost.into(), 0);
        }
    }

    /// Returns whether a running job is known not to have started, because its worker would have confirmed the start
    /// first.
    pub(crate) fn has_not_started(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        let confirms = |session: SessionRef| self.sessions[session].row.spec.confirms_starts;
        job.is_unconfirmed() && job.run.as_ref().is_some_and(|run| confirms(run.session))
    }

    /// Returns whether a running job's worker has confirmed its start and runs no other job.
    pub(crate) fn runs_alone(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        job.precaution() == Some(Precaution::Alone) && !job.is_unconfirmed()
    }

    /// Records the start of a suspect. Its timeouts restart, because it may have waited for the worker's other jobs.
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
