//! Stores the outcomes of a running job's function steps, and opens its waits.

use muster_core::{
    Command, Feature, JobId, JobSpec, LeaseId, NewStep, OpenSteps, Refusal, Reply, Step, StepCommand, StepId,
    StepReport,
};
use muster_proto::v1;

use super::children::child;
use crate::admission::pending::{check_size, count_accepted};
use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::convert;
use crate::errors::Error;
use crate::validate::{self, StepChildren};

impl Api {
    pub(crate) async fn keep_step(
        &self,
        caller: Caller,
        request: v1::KeepStepRequest,
    ) -> Result<v1::KeepStepResponse, Error> {
        let report = StepReport {
            tenant: caller.tenant.clone(),
            step: validate::function_step(request.step, request.error)?,
            job: validate::job_id("job_id", &request.job_id)?,
            lease: LeaseId::from_fence(request.fence),
        };
        match self.propose(Command::KeepStep(Box::new(report)), caller.deadline).await {
            Err(Error::Refused(Refusal::OutOfRange { field, value, allowed }))
                if field.starts_with("step.") && !self.has(Feature::DurableFunctions) =>
            {
                let allowed = format!("{allowed}, until `muster cluster upgrade` has been run").into();
                Err(Refusal::OutOfRange { field, value, allowed }.into())
            }
            // Workers retry these for the rest of the attempt, which helps only if the cluster paces its tenants.
            Err(Error::Refused(Refusal::MemoryFull(memory))) if self.has(Feature::Pacing) => {
                Err(Error::StepAwaitsMemory(memory))
            }
            Err(Error::Refused(Refusal::BacklogFull(backlog))) if self.has(Feature::Pacing) => {
                Err(Error::StepAwaitsBacklog(backlog))
            }
            other => other.map(|_| v1::KeepStepResponse {}),
        }
    }

    pub(crate) async fn open_steps(
        &self,
        caller: Caller,
        request: v1::OpenStepsRequest,
    ) -> Result<v1::OpenStepsResponse, Error> {
        let job = validate::job_id("job_id", &request.job_id)?;
        let (steps, children) = validate::new_steps(request.steps)?;
        self.require_feature(Feature::DurableFunctions, "OpenSteps", caller.deadline)
            .await?;
        let (children, _permit) = if children.is_empty() {
            (Vec::new(), None)
        } else {
            let children = self.children_of_steps(&caller, children).await?;
            let bytes: u64 = children.iter().map(JobSpec::memory).sum();
            let permit = self.job_bytes().enter_with_jobs(&caller.tenant, bytes as usize)?;
            (children, Some(permit))
        };
        let proposed: Vec<JobId> = children.iter().map(|spec| spec.id).collect();
        let ids: Vec<StepId> = steps.iter().map(NewStep::id).collect();
        let (lease, after) = (LeaseId::from_fence(request.fence), request.after_position);
        let command = StepCommand::Open(OpenSteps {
            tenant: caller.tenant.clone(),
            job,
            lease,
            steps,
            children,
            after,
        });
        let steps = match self.propose(command.into(), caller.deadline).await? {
            Reply::Steps(steps) => steps,
            Reply::Done => {
                self.linearize(caller.deadline).await?;
                let steps = self.raft().read(|core| core.steps_for_worker(job, &ids, after));
                if steps.len() < ids.len() {
                    return Err(Refusal::LeaseLost { job, lease }.into());
                }
                steps
            }
            other => return Err(unexpected(&other)),
        };
        // A step that already existed keeps the child that it started earlier.
        let started = steps.iter().filter_map(Step::child).filter(|id| proposed.contains(id));
        count_accepted(started.count() as u64);
        let (suspensions, time) = (self.suspensions(job, &steps), self.time_of_day());
        let records = steps.iter().map(|step| convert::steps::record(step, suspensions, time));
        Ok(v1::OpenStepsResponse {
            steps: records.collect(),
        })
    }

    /// Validates the child jobs of new steps, and uploads their large payloads.
    ///
    /// Only the state machine checks the tenant's quota and share of memory. It ignores the children of steps that
    /// already exist, and lets a job's only open child exceed both limits.
    async fn children_of_steps(&self, caller: &Caller, given: StepChildren) -> Result<Vec<JobSpec>, Error> {
        let (positions, jobs): (Vec<usize>, Vec<v1::JobSpec>) = given.into_iter().unzip();
        check_size("steps", &jobs)?;
        let owner = self.tenant(&caller.tenant, caller.deadline).await?;
        let mut context = self.validation_context(&owner, &caller.access);
        context.large = self.large_payloads();
        let mut children = Vec::with_capacity(jobs.len());
        for (at, job) in positions.into_iter().zip(jobs) {
            let spec = child(job, &owner.name, &mut context);
            children.push(spec.map_err(|violation| violation.within(&format!("steps[{at}].child.job")))?);
        }
        self.plan_uploads(&owner, &mut children);
        self.store_all(&mut children, caller.deadline).await?;
        Ok(children)
    }

    /// Returns the number of a running job's most recent suspension, or 0 if the job has never waited for any of `steps`.
    fn suspensions(&self, job: JobId, steps: &[Step]) -> u32 {
        let known = steps.iter().map(|step| step.awaited_by).max().unwrap_or(0);
        if known == 0 {
            return 0;
        }
        // This node may not have applied that suspension yet.
        let row = self.raft().read(|core| core.resident_job(job));
        row.map_or(known, |row| row.suspensions.max(known))
    }
}
