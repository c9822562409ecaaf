//! Models ordering keys, including keys held by dead jobs.

use muster_core::{Feature, JobId, JobSpec, JobState, Name, OrderingPolicy};

use super::Model;

/// Identifies the jobs that share one ordering key.
#[derive(Clone, PartialEq, Eq)]
pub struct Group {
    pub tenant: Name,
    pub queue: Name,
    pub key: Name,
}

/// A dead job that blocks the other jobs of its ordering key.
pub struct Hold {
    pub group: Group,
    pub job: JobId,
    pub order: u64,
}

impl Group {
    pub fn of(spec: &JobSpec) -> Option<Self> {
        Some(Self {
            tenant: spec.tenant.clone(),
            queue: spec.queue.clone(),
            key: spec.ordering.as_ref()?.key.clone(),
        })
    }
}

impl Model {
    /// Returns the position of a new job in the order of acceptance. If the job redrives a dead job that blocks its
    /// ordering key, it takes the dead job's position and removes the block.
    pub fn position_of(&mut self, spec: &JobSpec, redriven_from: Option<JobId>) -> u64 {
        let next = self.jobs.len() as u64;
        let group = Group::of(spec);
        let hold = self
            .holds
            .iter()
            .position(|hold| Some(&hold.group) == group.as_ref() && Some(hold.job) == redriven_from);
        hold.map_or(next, |at| self.holds.remove(at).order)
    }

    /// Returns true if the new job redrives a dead job that is blocking live jobs with the same ordering key. Such a
    /// redrive is exempt from the tenant's quota.
    pub fn unblocks(&self, spec: &JobSpec, redriven_from: Option<JobId>) -> bool {
        let group = Group::of(spec);
        Feature::UnblockingRedrives.is_active_at(self.level)
            && (self.holds.iter()).any(|hold| Some(&hold.group) == group.as_ref() && Some(hold.job) == redriven_from)
            && self
                .jobs
                .iter()
                .any(|job| job.is_live() && Group::of(&job.spec) == group)
    }

    /// Returns true if a job at position `order` in the order of acceptance is not blocked by an earlier live job or a
    /// dead job with the same ordering key.
    pub fn is_first_in_order(&self, spec: &JobSpec, order: u64) -> bool {
        let Some(group) = Group::of(spec) else {
            return true;
        };
        let before =
            |job: &super::Job| job.is_live() && job.order < order && Group::of(&job.spec).as_ref() == Some(&group);
        !self.holds.iter().any(|hold| hold.group == group) && !self.jobs.iter().any(before)
    }

    /// Updates the ordering key of a job that has finished. A dead job with the strict policy blocks the key;
    /// otherwise, the key's next job is unblocked.
    pub fn leave_order(&mut self, at: usize, state: JobState) {
        let job = &self.jobs[at];
        let Some(group) = Group::of(&job.spec) else { return };
        let strict = job
            .spec
            .ordering
            .as_ref()
            .is_some_and(|own| own.policy == OrderingPolicy::Strict);
        if state == JobState::Dead && strict {
            let (job, order) = (job.spec.id, job.order);
            self.holds.push(Hold { group, job, order });
            return;
        }
        self.unblock_next(&group);
    }

    pub fn release(&mut self, tenant: &Name, queue: &Name, key: &Name) {
        let group = Group {
            tenant: tenant.clone(),
            queue: queue.clone(),
            key: key.clone(),
        };
        self.holds.retain(|hold| hold.group != group);
        self.unblock_next(&group);
    }

    fn unblock_next(&mut self, group: &Group) {
        let index = self.index;
        let next = (0..self.jobs.len()).find(|at| {
            let job = &self.jobs[*at];
            job.is_live()
                && Group::of(&job.spec).as_ref() == Some(group)
                && self.is_first_in_order(&job.spec, job.order)
        });
        if let Some(at) = next
            && self.jobs[at].is(JobState::Blocked)
        {
            let job = &mut self.jobs[at];
            job.states.retain(|state| *state != JobState::Blocked);
            job.states.push(JobState::Available);
            job.changed = index;
        }
    }
}
