//! The steps that the worker of a running job receives.

use bytes::Bytes;

use super::row::{Step, StepId, StepSource};
use super::table::key;
use crate::core::Core;
use crate::protocol::ids::{JobId, LeaseId, Name};
use crate::protocol::reply::Reply;

/// The maximum size of the steps in a reply. The replies to thousands of commands travel between nodes in one message.
const REPLY_BYTES_MAX: usize = 4 << 10;

impl Core {
    /// Returns the requested steps, followed by the others that completed after a position. A worker therefore always
    /// knows a prefix of the order of completion. Functions are listed without their results, which the worker has.
    pub fn steps_for_worker(&self, job: JobId, requested: &[StepId], after: u32, with_functions: bool) -> Vec<Step> {
        let own = requested.iter().filter_map(|id| self.steps.of_handler(job, id));
        let is_news = |step: &&Step| {
            step.position > after
                && (with_functions || step.source != StepSource::Function)
                && !step.is_internal()
                && !requested.contains(&step.id())
        };
        let others = (self.steps.totals(job).last_position > after).then(|| self.steps.of(job).filter(is_news));
        let mut steps: Vec<Step> = own.chain(others.into_iter().flatten()).cloned().collect();
        for function in steps.iter_mut().filter(|step| step.source == StepSource::Function) {
            function.result = Bytes::new();
        }
        steps
    }

    /// Returns [`Core::steps_for_worker`] as a reply, or `Done` if the caller must read the steps from its own node.
    pub(super) fn steps_reply(&self, job: JobId, requested: &[StepId], after: u32, with_functions: bool) -> Reply {
        let steps = self.steps_for_worker(job, requested, after, with_functions);
        let is_small = steps.iter().map(Step::encoded_bytes).sum::<usize>() <= REPLY_BYTES_MAX;
        if is_small { Reply::Steps(steps) } else { Reply::Done }
    }

    /// Returns whether the tenant's job is running under this lease.
    pub fn is_leased(&self, tenant: &Name, job: JobId, lease: LeaseId) -> bool {
        self.leased_job(tenant, job, lease).is_ok()
    }

    /// Returns the child that a running job's step had before the job was redriven, and the digest of its arguments.
    pub fn former_child(&self, job: JobId, step: &StepId) -> Option<(JobId, u64)> {
        let step = self.steps.get(&key(job, step))?;
        match step.source {
            StepSource::FormerChild { job } => Some((job, step.arguments_digest)),
            _ => None,
        }
    }
}
