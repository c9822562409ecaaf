//! Opens the waits of a running job, and waits for its steps to complete.

use std::time::Duration;

use muster_core::{Feature, JobId, JobSpec, LeaseId, NewStep, OpenSteps, Reply, Step, StepCommand};
use muster_proto::v1;
use tokio::time::Instant;

use super::children::child;
use super::steps::StepsQuery;
use crate::admission::pending::{check_size, count_accepted};
use crate::api::Api;
use crate::bounds::{JOBS_BYTES_MAX, STEPS_WAIT_MAX};
use crate::caller::Caller;
use crate::errors::Error;
use crate::validate::{self, StepChildren};

/// The size of the steps that the children in one command may inherit, unless there is only one child.
const INHERITED_BYTES_MAX: u64 = JOBS_BYTES_MAX as u64 / 8;

impl Api {
    pub(crate) async fn open_steps(
        &self,
        caller: Caller,
        request: v1::OpenStepsRequest,
    ) -> Result<v1::OpenStepsResponse, Error> {
        let job = validate::job_id("job_id", &request.job_id)?;
        let wait = validate::span("wait", request.wait.as_ref(), 0, STEPS_WAIT_MAX, 0)?;
        let only_waits = request.steps.is_empty() && request.wait.is_some();
        let (mut steps, children) = if only_waits {
            self.require_feature(Feature::Rechecks, "wait", caller.deadline).await?;
            (Vec::new(), Vec::new())
        } else {
            validate::new_steps(request.steps)?
        };
        self.require_feature(Feature::DurableFunctions, "OpenSteps", caller.deadline)
            .await?;
        let has_order = self.has(Feature::Rechecks);
        for step in steps.iter_mut().filter(|_| !has_order) {
            (step.ordered, step.arguments_digest) = (false, 0);
        }
        let query = StepsQuery {
            tenant: caller.tenant.clone(),
            job,
            lease: LeaseId::from_fence(request.fence),
            requested: steps.iter().map(NewStep::id).collect(),
            after: request.after_position,
            with_functions: request.with_functions && has_order,
        };
        let mut found = if only_waits {
            self.await_lease(&query, caller.deadline).await?;
            self.read_steps(&query)?
        } else {
            self.open_waits(&caller, &query, steps, children).await?
        };
        if wait > 0 && has_order && found.iter().all(|step| step.position <= query.after) {
            let until = caller.deadline.min(Instant::now() + Duration::from_millis(wait));
            found = self.await_completion(&query, until).await?.unwrap_or(found);
        }
        Ok(v1::OpenStepsResponse {
            steps: self.step_records(job, &found),
        })
    }

    /// Catches up with the leader unless this node knows the lease, which another node may have just delivered.
    async fn await_lease(&self, query: &StepsQuery, deadline: Instant) -> Result<(), Error> {
        if !self
            .raft()
            .read(|core| core.is_leased(&query.tenant, query.job, query.lease))
        {
            self.linearize(deadline).await?;
        }
        Ok(())
    }

    /// Returns the steps of the query as soon as one of them has completed after its position, or `None` at `until`.
    async fn await_completion(&self, query: &StepsQuery, until: Instant) -> Result<Option<Vec<Step>>, Error> {
        let _permit = self.waits().enter(&query.tenant)?;
        // Subscribe before reading the steps, so that no change in between is missed.
        let mut watch = self.node().watch_job(query.job);
        loop {
            // This node may not have applied the lease or the opening of the steps yet.
            let steps = self.read_steps(query).unwrap_or_default();
            let has_all = query
                .requested
                .iter()
                .zip(&steps)
                .filter(|(id, step)| step.id() == **id)
                .count()
                == query.requested.len();
            if has_all && steps.iter().any(|step| step.position > query.after) {
                return Ok(Some(steps));
            }
            match tokio::time::timeout_at(until, watch.next()).await {
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => return Ok(None),
            }
        }
    }

    /// Opens the steps of the query, and returns them together with the completions after its position.
    async fn open_waits(
        &self,
        caller: &Caller,
        query: &StepsQuery,
        steps: Vec<NewStep>,
        children: StepChildren,
    ) -> Result<Vec<Step>, Error> {
        let positions: Vec<usize> = children.iter().map(|(at, _)| *at).collect();
        let (mut children, _permit) = if children.is_empty() {
            (Vec::new(), None)
        } else {
            let children = self.children_of_steps(caller, query, &steps, children).await?;
            let bytes: u64 = children.iter().map(JobSpec::memory).sum();
            let permit = self.job_bytes().enter_with_jobs(&caller.tenant, bytes as usize)?;
            (children, Some(permit))
        };
        let proposed: Vec<JobId> = children.iter().map(|spec| spec.id).collect();
        if children.len() > 1 && children.iter().map(JobSpec::inherited_memory).sum::<u64>() > INHERITED_BYTES_MAX {
            // The last command then finds these steps open, and ignores their children.
            for (at, child) in positions.into_iter().zip(&mut children) {
                if child.inherited_memory() > 0 {
                    let alone = (vec![steps[at].clone()], vec![child.clone()]);
                    self.propose_steps(query, alone, caller.deadline).await?;
                    child.extras.get_or_insert_default().steps = Vec::new();
                }
            }
        }
        let reply = self.propose_steps(query, (steps, children), caller.deadline).await?;
        let steps = self.steps_of_reply(reply, query, caller.deadline).await?;
        // A step that already existed keeps the child that it started earlier.
        let started = steps.iter().filter_map(Step::child).filter(|id| proposed.contains(id));
        count_accepted(started.count() as u64);
        Ok(steps)
    }

    async fn propose_steps(
        &self,
        query: &StepsQuery,
        (steps, children): (Vec<NewStep>, Vec<JobSpec>),
        deadline: Instant,
    ) -> Result<Reply, Error> {
        let open = OpenSteps {
            tenant: query.tenant.clone(),
            job: query.job,
            lease: query.lease,
            steps,
            children,
            after: query.after,
            with_functions: query.with_functions,
        };
        self.propose(StepCommand::Open(open).into(), deadline).await
    }

    /// Validates the child jobs of new steps, gives them the steps of their former children, and uploads their large
    /// payloads.
    ///
    /// Only the state machine checks the tenant's quota and share of memory. It ignores the children of steps that
    /// already exist, and lets a job's only open child exceed both limits.
    async fn children_of_steps(
        &self,
        caller: &Caller,
        query: &StepsQuery,
        steps: &[NewStep],
        given: StepChildren,
    ) -> Result<Vec<JobSpec>, Error> {
        let (positions, jobs): (Vec<usize>, Vec<v1::JobSpec>) = given.into_iter().unzip();
        check_size("steps", &jobs)?;
        let owner = self.tenant(&caller.tenant, caller.deadline).await?;
        let mut context = self.validation_context(&owner, &caller.access);
        context.large = self.large_payloads();
        self.await_lease(query, caller.deadline).await?;
        let mut children = Vec::with_capacity(jobs.len());
        for (at, job) in positions.into_iter().zip(jobs) {
            let spec = child(job, &owner.name, &mut context);
            let mut spec = spec.map_err(|violation| violation.within(&format!("steps[{at}].child.job")))?;
            let (id, digest) = (steps[at].id(), steps[at].arguments_digest);
            let former = self.raft().read(|core| core.former_child(query.job, &id));
            if let Some((former, _)) = former.filter(|(_, other)| digest == *other || digest == 0 || *other == 0) {
                self.inherit_from_former_child(owner.id, former, &mut spec, caller.deadline)
                    .await?;
            }
            children.push(spec);
        }
        let required = children.iter().find_map(JobSpec::required_level);
        self.check_level(required, caller.deadline).await?;
        self.plan_uploads(&owner, &mut children);
        self.store_all(&mut children, caller.deadline).await?;
        Ok(children)
    }
}
