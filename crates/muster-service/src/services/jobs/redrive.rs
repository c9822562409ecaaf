//! Redrives a job that finished unsuccessfully.

use muster_core::ranges::STEP_NAME_MAX;
use muster_core::{Command, Core, Enqueued, JobId, JobRow, JobSpec, LogIndex, ReasonCount, Refusal, Reply};
use muster_proto::v1;

use super::redrive_warnings::{Handled, warnings_to_proto};
use crate::admission::pending::count_accepted;
use crate::admission::search::unless_stale;
use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::{Error, Violation};
use crate::{convert, validate};

impl Api {
    pub(crate) async fn redrive_job(
        &self,
        caller: Caller,
        request: v1::RedriveJobRequest,
    ) -> Result<v1::RedriveJobResponse, Error> {
        let from = validate::job_id("id", &request.id)?;
        let new_id = validate::optional_id("new_id", &request.new_id)?;
        validate::within_bytes("from_step", request.from_step.len(), STEP_NAME_MAX)?;
        self.linearize(caller.deadline).await?;
        let (caller, request) = (&caller, &request);
        let attempt =
            |(), applied| async move { unless_stale(self.redrive_once(caller, from, new_id, request, applied).await) };
        let (job, warnings) = self.search_and_propose(caller.deadline, (), attempt).await?;
        Ok(v1::RedriveJobResponse {
            job: Some(convert::enqueued(&job)),
            warnings: warnings_to_proto(if job.existed { &[] } else { &warnings }),
        })
    }

    async fn redrive_once(
        &self,
        caller: &Caller,
        from: JobId,
        new_id: Option<JobId>,
        request: &v1::RedriveJobRequest,
        applied: LogIndex,
    ) -> Result<(Enqueued, Vec<ReasonCount>), Error> {
        // The seed comes from the request id, so a retry of the call can recognise the job that its first attempt
        // created.
        let (seed, deadline) = (caller.request.0 as u64, caller.deadline);
        let tenant = self.tenant_id(&caller.tenant, deadline).await?;
        let dead = self.find(tenant, from, deadline).await?;
        if !dead.state.is_redrivable() {
            return Err(Error::JobNotDead {
                job: from,
                state: dead.state,
            });
        }
        let id = new_id.unwrap_or(from.redriven());
        if let Some(workflow) = dead.retried_with(id) {
            return Err(Error::JobOfWorkflow { job: from, workflow });
        }
        let build = || {
            with_steps(
                &dead,
                dead.redriven(id, seed, applied, self.raft().read(Core::level)),
                request,
            )
        };
        let handled = Handled {
            newer_jobs: false,
            hooks: request.keep_steps || !request.from_step.is_empty(),
        };
        // Without `new_id`, a job is redriven only once, even if the first redrive used a custom id.
        let earlier = new_id.or(dead.redriven_as).unwrap_or(id);
        if let Some(first) = self.find_known_job(tenant, earlier, deadline).await? {
            if first.redriven_from != Some(from) {
                let what = "new_id".into();
                return Err(Refusal::Conflict { first: earlier, what }.into());
            }
            let job = Enqueued {
                job: earlier,
                state: first.state,
                existed: first.seed != seed,
                sequence: 0,
            };
            // The response to the call's first attempt may have been lost.
            return Ok(match build() {
                Ok(mut spec) if !job.existed => {
                    self.settle_children(tenant, &mut spec, deadline).await?;
                    (job, self.redrive_warnings(&dead, &spec, handled, deadline).await.0)
                }
                _ => (job, Vec::new()),
            });
        }
        self.check_parent_can_adopt(&dead, deadline).await?;
        let mut spec = build()?;
        self.check_hooks_finished(&dead, deadline).await?;
        self.settle_children(tenant, &mut spec, deadline).await?;
        let (warnings, _) = self.redrive_warnings(&dead, &spec, handled, deadline).await;
        if !self.copy_payload(&mut spec, deadline).await? {
            return Err(Error::PayloadLost(from));
        }
        match self.propose(Command::Redrive { from, spec, by: 0 }, deadline).await? {
            Reply::Enqueued(mut job) => {
                // If the proposal was resent, its first copy may have created the existing job.
                job.existed = job.existed
                    && (self.linearize(deadline).await.is_err()
                        || !self.was_created_with_seed(tenant, id, seed, deadline).await);
                count_accepted(u64::from(!job.existed));
                Ok((job, warnings))
            }
            other => Err(unexpected(&other)),
        }
    }
}

/// Applies the request's choice of steps to `spec`, the redrive of `dead`.
fn with_steps(dead: &JobRow, mut spec: JobSpec, request: &v1::RedriveJobRequest) -> Result<Box<JobSpec>, Error> {
    if !request.from_step.is_empty() && request.keep_steps {
        spec.retry_step(&request.from_step).map_err(Violation::from)?;
    } else if !request.from_step.is_empty() {
        spec.restart_from_step(&request.from_step).map_err(Violation::from)?;
    } else if dead.may_have_undone_steps() && !request.keep_steps {
        return Err(Error::FailureHandled(dead.spec.id));
    }
    Ok(Box::new(spec))
}
