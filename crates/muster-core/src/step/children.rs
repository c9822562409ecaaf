//! The child jobs that steps start: their admission and their results.

use bytes::Bytes;

use super::row::{Step, StepSource};
use super::table::Key;
use crate::apply::out_of_range;
use crate::batch::Entrance;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobError, JobRow, JobSpec, JobState, OrderingKey, OrderingPolicy};
use crate::jobs::order::NO_ORDER;
use crate::legacy;
use crate::level::Feature;
use crate::memory::Claim;
use crate::protocol::ids::{JobId, Name};
use crate::protocol::reply::Refusal;
use crate::ranges::{CHILD_DEPTH_MAX, STEPS_BYTES_MAX};
use crate::unique::OnConflict;

impl Step {
    /// Completes the step with the outcome of its finished child, in a job whose steps have `used` bytes.
    pub(super) fn finish_with(&mut self, child: &JobRow, used: usize) {
        if let StepSource::Child { state, .. } = &mut self.source {
            *state = Some(child.state);
        }
        // A message is not truncated, because it may be encrypted.
        let fits = |message: &&str| used + message.len() <= STEPS_BYTES_MAX;
        let cause = |class: &str, message: &str| JobError {
            class: class.into(),
            message: Some(message)
                .filter(fits)
                .unwrap_or("(omitted: the job's steps are full)")
                .into(),
            details: "".into(),
        };
        match (child.state, &child.error) {
            (JobState::Succeeded, _) => self.succeed_if_it_fits(&child.result, used),
            (JobState::Cancelled, _) => self.fail(cause("cancelled", "the job was cancelled")),
            (_, Some(error)) => self.fail(cause(&error.class, &error.message)),
            (_, None) => self.fail(cause("expired", "the job did not start in time")),
        }
    }
}

impl JobSpec {
    /// Returns the name of the step of the parent job that started this job.
    pub fn parent_step(&self) -> Option<&Name> {
        self.extras.as_ref()?.parent_step.as_ref()
    }

    /// Returns the parent job if one of its steps started this job and did not detach it. A redrive of that parent
    /// starts this job again.
    pub fn owning_parent(&self) -> Option<JobId> {
        let extras = self.extras.as_ref()?;
        extras
            .parent
            .filter(|_| extras.parent_step.is_some() && !extras.detached)
    }
}

impl Core {
    /// Prepares `child` as the child job of a new step. It joins its parent's batch only if it names that batch.
    pub(super) fn as_child_of_step(&self, parent: JobRef, step: &Step, mut child: JobSpec) -> JobSpec {
        self.link_to_parent(parent, &mut child);
        let extras = child.extras.get_or_insert_default();
        extras.parent_step = Some(step.name.clone());
        extras.detached = matches!(step.source, StepSource::Child { detached: true, .. });
        let batch = child.batch().map(|place| place.batch);
        if let Some(batch) = batch.filter(|batch| self.jobs[parent].spec.is_in_batch(*batch)) {
            child.put_in_batch(batch, Entrance::Inside);
        }
        child
    }

    /// Checks that a job can start all of these children.
    pub(super) fn check_children(&mut self, parent: JobRef, children: &[JobSpec]) -> Result<(), Refusal> {
        if children.is_empty() {
            return Ok(());
        }
        self.load_ancestors(parent);
        let ancestors = self.ancestors(parent, |number, step| {
            let is_detached = matches!(step.source, StepSource::Child { detached: true, .. });
            !is_detached || self.jobs[number].is_suspended_on(step)
        });
        if ancestors.len() > CHILD_DEPTH_MAX {
            let given = format!("nested {} levels deep", ancestors.len());
            let allowed = format!("at most {CHILD_DEPTH_MAX} levels");
            return Err(out_of_range("steps.child.job", given, &allowed));
        }
        for child in children {
            for ancestor in &ancestors {
                self.check_deadlock(*ancestor, child)?;
            }
            check_options(child)?;
        }
        let refusal = if self.has(Feature::Pacing) || children.iter().all(|child| child.owning_parent().is_none()) {
            self.as_children_of(parent, Claim::Derived, |core| core.first_refusal(children, None))
        } else {
            self.first_refusal(children, None)
        };
        match refusal {
            None => Ok(()),
            Some((_, refusal))
                if children.len() == 1 && self.may_start_single_child(parent, &children[0], &refusal) =>
            {
                self.check_enqueue_rate(self.tenant_of_job(parent))
            }
            Some((_, refusal)) => Err(refusal),
        }
    }

    /// Returns a job and its live ancestors, for as long as `follows` accepts an ancestor and its pending step. The list
    /// ends one level beyond the maximum depth.
    pub(crate) fn ancestors(&self, job: JobRef, follows: impl Fn(JobRef, &Step) -> bool) -> Vec<JobRef> {
        let chain = std::iter::successors(Some(job), |number| {
            let key = self.steps.parents_of(self.jobs[*number].spec.id).next()?;
            let (parent, step) = self.resident_number(key.0).zip(self.steps.get(key))?;
            follows(parent, step).then_some(parent)
        });
        chain.take(CHILD_DEPTH_MAX + 1).collect()
    }

    /// Loads the jobs that `ancestors` can return.
    pub(crate) fn load_ancestors(&mut self, number: JobRef) {
        let (tenant, mut job) = (self.tenant_of_job(number), self.jobs[number].spec.id);
        for _ in 0..CHILD_DEPTH_MAX {
            self.load_parent_of(tenant, job);
            let Some(key) = self.steps.parents_of(job).next() else {
                return;
            };
            job = key.0;
        }
    }

    /// Rejects a child that could start only after `ancestor`, which is waiting for it, has finished.
    fn check_deadlock(&self, ancestor: JobRef, child: &JobSpec) -> Result<(), Refusal> {
        let job = &self.jobs[ancestor];
        let deadlock = |what: &str, key: &Name| Refusal::Deadlock {
            ancestor: job.spec.id,
            what: what.into(),
            key: key.clone(),
        };
        if let (Some(own), Some(held)) = (&child.ordering, &job.spec.ordering)
            && job.order != NO_ORDER
            && (own.key == held.key && child.queue == job.spec.queue)
        {
            return Err(deadlock("ordering key", &own.key));
        }
        if child.unique().is_some()
            && let Err(Refusal::UniqueConflict { holder, key }) =
                self.resolve_unique_conflict(self.tenant_of_job(ancestor), child, false)
            && holder == job.spec.id
        {
            return Err(deadlock("unique key", &key));
        }
        Ok(())
    }

    /// Returns whether a job may start a child although its tenant has used its share. Otherwise, parents that fill
    /// the share would all wait for children that can never be accepted.
    fn may_start_single_child(&mut self, parent: JobRef, child: &JobSpec, refusal: &Refusal) -> bool {
        let is_full = match refusal {
            Refusal::MemoryFull(_) | Refusal::BacklogFull(_) => self.has_room_for_one_child(parent, child),
            _ => legacy::is_full_quota(refusal),
        };
        is_full && self.ancestors(parent, |_, _| true).len() <= CHILD_DEPTH_MAX && !self.is_fanning_out(parent, child)
    }

    /// Returns whether a job has started another child since one of its waits last completed. An older child, such as the
    /// loser of a race, may not finish before its parent does. A detached child counts only against another detached one.
    fn is_fanning_out(&self, parent: JobRef, child: &JobSpec) -> bool {
        let steps = || self.steps.of(self.jobs[parent].spec.id);
        let waits = steps().filter(|step| step.source != StepSource::Function);
        // A wait that continues another one has that step's position, but completed when it was opened.
        let completed = |step: &Step| match step.source {
            StepSource::Event { .. } if !step.is_pending() => step.position.max(step.opened),
            _ => step.position,
        };
        let last_completed = waits.map(completed).max().unwrap_or(0);
        steps().any(|step| match step.source {
            StepSource::Child { detached, .. } => {
                step.opened > last_completed && (!detached || child.owning_parent().is_none())
            }
            _ => false,
        })
    }

    /// Accepts a child job that has passed `check_children`.
    pub(super) fn accept_child(&mut self, child: JobSpec) {
        if let Ok(tenant) = self.tenant_number(&child.tenant) {
            self.displace_key_holders(tenant, &child);
            let fingerprint = child.fingerprint();
            let made = self.accept(tenant, child, fingerprint, None);
            self.emit_job_made(made);
        }
    }

    /// Completes the steps that wait for a job that has just finished.
    pub(crate) fn child_finished(&mut self, child: &JobRow) {
        if child.state == JobState::Succeeded {
            self.note_success_of_orphan(child);
        }
        self.remove_orphan(child.spec.id);
        self.load_parent_of(TenantRef::of(child.tenant), child.spec.id);
        let waiting: Vec<Key> = self.steps.parents_of(child.spec.id).cloned().collect();
        for key in waiting {
            let error = self.legacy_child_error(key.0, child);
            self.complete_step(&key, |step, used| {
                step.finish_with(child, used);
                if let Some(error) = error {
                    step.result = Bytes::new();
                    step.fail(error);
                }
            });
        }
    }
}

/// Rejects the options that a child job cannot have. The parent's redrive replaces a dead child, which would still hold
/// its strict ordering key and count as a failure of its batch.
fn check_options(child: &JobSpec) -> Result<(), Refusal> {
    let is_owned = child.owning_parent().is_some();
    let is_strict = |ordering: &OrderingKey| ordering.policy == OrderingPolicy::Strict;
    let (field, value, allowed) = if child
        .unique()
        .is_some_and(|unique| unique.on_conflict != OnConflict::Reject)
    {
        (
            "unique.on_conflict",
            "another policy",
            "reject, because the step needs a job of its own",
        )
    } else if is_owned && child.ordering.as_deref().is_some_and(is_strict) {
        ("ordering_policy", "strict", "skip-dead, unless the child is detached")
    } else if is_owned && child.batch().is_some() {
        (
            "batch",
            "given",
            "no value, unless the child is detached; add the parent to the batch instead",
        )
    } else {
        return Ok(());
    };
    Err(out_of_range(&format!("steps.child.job.{field}"), value, allowed))
}
