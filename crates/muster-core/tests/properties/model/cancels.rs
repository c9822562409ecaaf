//! Models cancellation, and the jobs that a cancellation enqueues.

use muster_core::{
    CancelCommand, JobId, JobSpec, JobState, LimitLevel, Millis, Name, Refusal, Reply, SECOND_RELEASE, ranges,
};

use super::commands::{MemoryFloors, expect};
use super::{Check, Model};

impl Model {
    pub fn cancel(&mut self, tenant: &Name, id: JobId, reply: &Reply, known: MemoryFloors) -> Check {
        if self.tenant(tenant).is_none() {
            return expect(
                matches!(reply, Reply::Refused(Refusal::UnknownTenant(_))),
                "UnknownTenant",
                reply,
            );
        }
        match self.cancel_one(tenant, id, None, known) {
            None => expect(*reply == Reply::Refused(Refusal::UnknownJob(id)), "UnknownJob", reply),
            Some(state) => expect(*reply == Reply::Cancelled(state), &format!("{state:?}"), reply),
        }
    }

    /// Cancels one job in the model and returns its resulting state, or `None` if the tenant has no such job. A running
    /// job stays running, with a cancellation request.
    fn cancel_one(&mut self, tenant: &Name, id: JobId, grace: Option<Millis>, known: MemoryFloors) -> Option<JobState> {
        let owner = self.tenant(tenant).map(|tenant| tenant.id)?;
        let job = self.known(id, known).filter(|job| job.tenant == owner)?;
        if !job.is_live() {
            return Some(job.state());
        }
        if job.lease.is_none() {
            let at = self.jobs.iter().position(|job| job.spec.id == id).expect("known");
            self.finish(at, JobState::Cancelled);
            return Some(JobState::Cancelled);
        }
        let set = |level, name: &Name| self.graces.get(&(tenant.clone(), level, name.clone())).copied();
        let grace = grace
            .or_else(|| set(LimitLevel::Kind, &job.spec.kind))
            .or_else(|| set(LimitLevel::Queue, &job.spec.queue));
        let until = grace.filter(|_| self.level >= 3).map(|grace| self.now + grace);
        let job = self.job_mut(id);
        job.cancel_asked = true;
        if let Some(until) = until
            && (job.cancel_until == 0 || until < job.cancel_until)
        {
            job.cancel_until = until;
        }
        Some(JobState::Running)
    }

    pub fn cancelling(&mut self, command: &CancelCommand, reply: &Reply, known: MemoryFloors) -> Check {
        if self.level < SECOND_RELEASE {
            return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
        }
        let (CancelCommand::Jobs { tenant, grace, .. } | CancelCommand::SetGrace { tenant, grace, .. }) = command;
        if self.tenant(tenant).is_none() || grace.is_some_and(|grace| grace > ranges::SPAN_MAX) {
            return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
        }
        match command {
            CancelCommand::Jobs { jobs, .. } => {
                let states = jobs.iter().map(|job| self.cancel_one(tenant, *job, *grace, known));
                let states = Reply::CancelledEach(states.collect());
                expect(*reply == states, &format!("{states:?}"), reply)
            }
            CancelCommand::SetGrace { level, name, .. } => {
                let key = (tenant.clone(), *level, name.clone());
                match grace {
                    Some(grace) => self.graces.insert(key, *grace),
                    None => self.graces.remove(&key),
                };
                expect(*reply == Reply::Done, "Done", reply)
            }
        }
    }

    /// Enqueues the `on_cancel` jobs of the jobs that this entry cancelled, in order of id, and returns them. Called at
    /// the end of an entry.
    pub fn follow(&mut self) -> Vec<JobSpec> {
        let mut followers = std::mem::take(&mut self.followers);
        followers.sort_by_key(|spec| spec.id);
        for spec in &followers {
            self.accept(spec, None);
        }
        followers
    }
}
