//! Stores the outcomes of a running job's function steps, returns its steps to its worker, and amends suspensions.

use muster_core::{Command, Feature, JobId, LeaseId, Name, Refusal, Reply, Step, StepCommand, StepId, StepReport};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

/// Selects the steps in a response to the worker of a running job. See [`muster_core::Core::steps_for_worker`].
pub(super) struct StepsQuery {
    pub(super) tenant: Name,
    pub(super) job: JobId,
    pub(super) lease: LeaseId,
    pub(super) requested: Vec<StepId>,
    pub(super) after: u32,
    pub(super) with_functions: bool,
}

impl Api {
    pub(crate) async fn keep_step(
        &self,
        caller: Caller,
        request: v1::KeepStepRequest,
    ) -> Result<v1::KeepStepResponse, Error> {
        let job = validate::job_id("job_id", &request.job_id)?;
        let (lease, mut after) = (LeaseId::from_fence(request.fence), request.after_position);
        let mut step = validate::function_step(request)?;
        if !self.has(Feature::Rechecks) {
            (step.ordered, step.duration, step.retried, after) = (false, 0, false, None);
        }
        let (id, tenant) = (step.id(), caller.tenant);
        let report = StepReport {
            tenant: tenant.clone(),
            job,
            lease,
            step,
            after,
        };
        let reply = self.propose(Command::KeepStep(Box::new(report)), caller.deadline).await;
        let reply = reply.map_err(|error| self.step_error(error))?;
        let Some(after) = after else {
            return Ok(v1::KeepStepResponse::default());
        };
        let query = StepsQuery {
            tenant,
            job,
            lease,
            requested: vec![id],
            after,
            with_functions: true,
        };
        let steps = self.steps_of_reply(reply, &query, caller.deadline).await?;
        Ok(v1::KeepStepResponse {
            position: steps.first().map_or(0, |step| step.position),
            steps: self.step_records(job, &steps),
        })
    }

    /// Adapts the rejection of a function step to the cluster's feature level.
    fn step_error(&self, error: Error) -> Error {
        match error {
            Error::Refused(Refusal::OutOfRange { field, value, allowed })
                if field.starts_with("step.") && !self.has(Feature::DurableFunctions) =>
            {
                let allowed = format!("{allowed}, until `muster cluster upgrade` has been run").into();
                Refusal::OutOfRange { field, value, allowed }.into()
            }
            // Workers retry these for the rest of the attempt, which helps only if the cluster paces its tenants.
            Error::Refused(Refusal::MemoryFull(memory)) if self.has(Feature::Pacing) => Error::StepAwaitsMemory(memory),
            Error::Refused(Refusal::BacklogFull(backlog)) if self.has(Feature::Pacing) => {
                Error::StepAwaitsBacklog(backlog)
            }
            other => other,
        }
    }

    pub(crate) async fn amend_suspensions(
        &self,
        caller: Caller,
        request: v1::AmendSuspensionsRequest,
    ) -> Result<v1::AmendSuspensionsResponse, Error> {
        let (tenant, amendments) = (caller.tenant, validate::amendments(&request.amendments)?);
        let command = StepCommand::Amend { tenant, amendments };
        self.propose(command.into(), caller.deadline).await?;
        Ok(v1::AmendSuspensionsResponse {})
    }

    /// Returns the steps in a reply, or reads them from this node if they were too large for it.
    pub(super) async fn steps_of_reply(
        &self,
        reply: Reply,
        query: &StepsQuery,
        deadline: Instant,
    ) -> Result<Vec<Step>, Error> {
        match reply {
            Reply::Steps(steps) => Ok(steps),
            Reply::Done => {
                self.linearize(deadline).await?;
                self.read_steps(query)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Reads steps from this node, which must have applied the log entry that granted the lease.
    pub(super) fn read_steps(&self, query: &StepsQuery) -> Result<Vec<Step>, Error> {
        let (job, lease) = (query.job, query.lease);
        let steps = self.raft().read(|core| {
            core.is_leased(&query.tenant, job, lease)
                .then(|| core.steps_for_worker(job, &query.requested, query.after, query.with_functions))
        });
        Ok(steps.ok_or(Refusal::LeaseLost { job, lease })?)
    }

    pub(super) fn step_records(&self, job: JobId, steps: &[Step]) -> Vec<v1::StepRecord> {
        let (suspensions, time) = (self.suspensions(job, steps), self.time_of_day());
        let records = steps.iter().map(|step| convert::steps::record(step, suspensions, time));
        records.collect()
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
