//! Recounts live jobs by tenant, queue and state from the effects of log entries.

use std::collections::HashMap;

use crate::facts::Fast;
use crate::history::{Counts, Effect, Id, JobState, Name};

/// The live job counts of each tenant and queue, recomputed from the log entries seen so far.
#[derive(Default)]
pub(super) struct Recount {
    jobs: HashMap<Id, (Name, Name, JobState), Fast>,
    tenants: HashMap<Name, Counts, Fast>,
    queues: HashMap<(Name, Name), Counts, Fast>,
}

impl Recount {
    pub(super) fn see(&mut self, effect: &Effect) {
        match effect {
            Effect::Accepted(job) => {
                let (tenant, queue) = (job.tenant.clone(), job.queue.clone());
                self.shift(&tenant, &queue, None, job.state);
                self.jobs.insert(job.job, (tenant, queue, job.state));
            }
            Effect::Entered { job, state } | Effect::Ended { job, state, .. } => {
                if let Some((tenant, queue, from)) = self.jobs.remove(job) {
                    self.shift(&tenant, &queue, Some(from), *state);
                    self.jobs.insert(*job, (tenant, queue, *state));
                }
            }
            _ => {}
        }
    }

    fn shift(&mut self, tenant: &Name, queue: &Name, from: Option<JobState>, to: JobState) {
        let tenants = self.tenants.entry(tenant.clone()).or_default();
        let queues = self.queues.entry((tenant.clone(), queue.clone())).or_default();
        for counts in [tenants, queues] {
            if let Some(count) = from.and_then(|from| counter_for(counts, from)) {
                *count = count.saturating_sub(1);
            }
            if let Some(count) = counter_for(counts, to) {
                *count += 1;
            }
        }
    }

    pub(super) fn of_tenant(&self, tenant: &Name) -> Counts {
        self.tenants.get(tenant).copied().unwrap_or_default()
    }

    pub(super) fn of_queue(&self, tenant: &Name, queue: &Name) -> Counts {
        let both = (tenant.clone(), queue.clone());
        self.queues.get(&both).copied().unwrap_or_default()
    }
}

/// Returns the field of `counts` that counts the jobs in `state`, or `None` if the state is final.
pub(super) fn counter_for(counts: &mut Counts, state: JobState) -> Option<&mut u64> {
    match state {
        JobState::Scheduled => Some(&mut counts.scheduled),
        JobState::Available => Some(&mut counts.available),
        JobState::Running => Some(&mut counts.running),
        JobState::Retrying => Some(&mut counts.retrying),
        JobState::Blocked => Some(&mut counts.blocked),
        _ => None,
    }
}
