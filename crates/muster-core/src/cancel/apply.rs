//! Cancels jobs.

use bytes::Bytes;

use super::command::CancelCommand;
use super::row::GraceRow;
use crate::apply::out_of_range;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::jobs::live::Job;
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{JobId, Millis, Name, Timestamp};
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::ranges::{CANCELS_MAX, GRACES_MAX, check_cancel_grace};
use crate::storage::stored_text::worded;
use crate::tenants::limit::LimitLevel;

impl Job {
    /// Returns whether the job is waiting for the log entry that completes its cancellation.
    pub(crate) fn awaits_cancellation(&self) -> bool {
        self.cancel_asked && self.run.is_none()
    }
}

impl Core {
    pub(crate) fn cancel(&mut self, tenant: &Name, id: JobId, grace: Option<Millis>) -> Result<JobState, Refusal> {
        let tenant = self.tenant_number(tenant)?;
        let known = self.known(id).filter(|(owner, ..)| *owner == tenant);
        let Some((_, state, _)) = known.filter(|_| self.merged_into(id).is_none()) else {
            return Err(Refusal::UnknownJob(id));
        };
        Ok(match self.live_number(id) {
            Some(number) => self.cancel_live(tenant, number, grace),
            None => state,
        })
    }

    /// Cancels a waiting job, or asks the worker of a running job to stop. Returns the job's resulting state.
    pub(crate) fn cancel_live(&mut self, tenant: TenantRef, number: JobRef, grace: Option<Millis>) -> JobState {
        let job = &self.jobs[number];
        if job.state != JobState::Running {
            if self.postpone_cancellation(tenant, number) {
                return JobState::Running;
            }
            self.end_job(number, JobState::Cancelled, Bytes::new(), None);
            return JobState::Cancelled;
        }
        let id = job.spec.id;
        let latest = self.take_deadline(number);
        let job = &mut self.jobs[number];
        if !std::mem::replace(&mut job.cancel_asked, true)
            && let Some(run) = &job.run
        {
            self.effects.note(Effect::CancelAsked, (id.0 >> 64) as u64, id.0 as u64);
            self.entry.events.push(Event::CancelAsked {
                session: run.holder,
                job: id,
                lease: run.lease,
            });
            self.mark_job(number);
        }
        if self.has(Feature::CancelGrace) {
            let grace = grace.or_else(|| self.grace_of(tenant, number));
            let until = grace.map(|grace| self.meta.now.saturating_add(grace).max(1));
            if let Some(until) = until.into_iter().chain(latest).min() {
                self.limit_grace_period(number, until);
            }
        }
        JobState::Running
    }

    /// Blocks a waiting job and leaves its cancellation to a later log entry, if this entry cannot load its steps. For the
    /// caller, it is like a running job that has been asked to stop. Returns false if the job can be cancelled at once.
    fn postpone_cancellation(&mut self, tenant: TenantRef, number: JobRef) -> bool {
        let job = &self.jobs[number];
        let (id, lane, waited) = (job.spec.id, job.lane, job.state == JobState::Available);
        // Another enqueue could still be merged into a job that has a unique key and has never waited.
        let accepts_merges = job.spec.unique().is_some() && !self.steps.has_waits(id);
        if self.admit_bulk(tenant, self.separate_saved_work(job)).is_ok() || accepts_merges {
            return false;
        }
        self.take_deadline(number);
        self.move_job(number, JobState::Blocked, |job| job.cancel_asked = true);
        self.lane_changed(id, lane, lane, waited);
        self.steps.orphans.add(id, &[]);
        true
    }

    /// Returns the cancellation grace period of the job's kind, or else that of its queue.
    pub(crate) fn grace_of(&self, tenant: TenantRef, number: JobRef) -> Option<Millis> {
        if self.graces.len() == 0 {
            return None;
        }
        let (owner, spec) = (self.tenants[tenant].row.id, &self.jobs[number].spec);
        self.cancel_grace(owner, LimitLevel::Kind, &spec.kind)
            .or_else(|| self.cancel_grace(owner, LimitLevel::Queue, &spec.queue))
    }

    /// Makes a running job lose its lease at `until`, unless an earlier time is already set. A repeated cancel
    /// therefore cannot extend the grace period.
    fn limit_grace_period(&mut self, number: JobRef, until: Timestamp) {
        let job = &self.jobs[number];
        if job.cancel_until().is_some_and(|earlier| earlier <= until) {
            return;
        }
        self.set_cancel_until(number, until);
    }

    /// Lets a cancelled job keep its lease until `earliest`, because its worker could not report during an outage.
    pub(crate) fn postpone_cancel(&mut self, number: JobRef, earliest: Timestamp) {
        if self.jobs[number].cancel_until().is_some_and(|until| until < earliest) {
            self.set_cancel_until(number, earliest);
        }
    }

    fn set_cancel_until(&mut self, number: JobRef, until: Timestamp) {
        self.remove_timer(number);
        self.change_rare_fields(number, |rare| rare.cancel_until = until);
        self.add_timer(number);
        let id = self.jobs[number].spec.id;
        self.effects
            .note(Effect::CancelBound, (id.0 >> 64) as u64 ^ id.0 as u64, until);
        self.mark_job(number);
    }

    pub(crate) fn cancel_command(&mut self, command: CancelCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::CancelGrace)?;
        match command {
            CancelCommand::Jobs { tenant, jobs, grace } => {
                self.tenant_number(&tenant)?;
                check_cancel_grace(grace)?;
                if jobs.len() > CANCELS_MAX {
                    return Err(out_of_range("jobs", jobs.len(), "at most 1,000 jobs"));
                }
                let states = jobs.into_iter().map(|job| self.cancel(&tenant, job, grace).ok());
                Ok(Reply::CancelledEach(states.collect()))
            }
            CancelCommand::SetGrace {
                tenant,
                level,
                name,
                grace,
            } => self.set_grace(&tenant, level, name, grace),
        }
    }

    fn set_grace(
        &mut self,
        tenant: &Name,
        level: LimitLevel,
        name: Name,
        grace: Option<Millis>,
    ) -> Result<Reply, Refusal> {
        let owner = self.tenant_number(tenant)?;
        let tenant = self.tenants[owner].row.id;
        check_cancel_grace(grace)?;
        if !matches!(level, LimitLevel::Queue | LimitLevel::Kind) {
            return Err(out_of_range("level", level.as_str(), "queue or kind"));
        }
        let key = (tenant, level, name.clone());
        if grace.is_some() && !self.graces.contains(&key) && self.cancel_graces(tenant).count() >= GRACES_MAX {
            return Err(out_of_range(
                "grace",
                &worded!(self, "one more", "over the limit"),
                &worded!(
                    self,
                    "at most 1,000 queues and kinds with one",
                    "at most 1,000 queues and kinds with a grace period"
                ),
            ));
        }
        self.effects
            .note(Effect::GraceSet, digest(&(tenant, level, &name)), digest(&grace));
        match grace {
            Some(grace) => self.graces.insert(GraceRow {
                tenant,
                level,
                name,
                grace,
            }),
            None => drop(self.graces.remove(&key)),
        }
        Ok(Reply::Done)
    }

    /// Arranges for a cancelled job's cleanup (`on_cancel`) job to be enqueued at the end of the log entry. A replayed
    /// job that no worker received has nothing to undo, and gets none.
    pub(crate) fn schedule_on_cancel_job(&mut self, job: &Job) {
        let Some(next) = job.spec.extras.as_ref().and_then(|extras| extras.on_cancel.as_deref()) else {
            return;
        };
        let has_started = job.rare.as_ref().is_some_and(|rare| !rare.past.is_empty());
        if has_started || !self.treats_as_replay(&job.spec) {
            let mut next = next.clone();
            self.inherit_replay_mark(&job.spec, &mut next);
            next.inherit_payload_age(&job.spec, self.level());
            self.entry.followers.push(next);
        }
    }

    /// Enqueues the cleanup (`on_cancel`) jobs of the jobs that were cancelled in this log entry. Quotas do not apply,
    /// because each job was admitted together with the cancelled job.
    pub(crate) fn enqueue_on_cancel_jobs(&mut self) {
        self.update_delayed_hooks();
        let mut followers = std::mem::take(&mut self.entry.followers);
        // Sort the jobs, so that their order does not depend on the order of the cancellations.
        followers.sort_by_key(|spec| spec.id);
        for spec in followers {
            // A job is cancelled only once, but a caller may have used the same id for another job.
            if !self.is_id_taken(spec.id) {
                self.accept_promised(spec);
            }
        }
    }
}
