//! `WorkflowService`: runs, reads, cancels and retries workflows.

mod graph;
mod retry;
mod retry_plan;

use std::sync::Arc;

use muster_core::{
    JobId, JobRow, JobSpec, LogIndex, Name, Need, Refusal, Reply, TenantId, WorkflowCommand, WorkflowJob, WorkflowRow,
};
use muster_proto::v1;
use muster_store::StateStore;
use tokio::time::Instant;

use self::graph::{Graph, graph};
use crate::admission::pending::count_accepted;
use crate::admission::search::unless_stale;
use crate::api::{Api, unexpected};
use crate::bounds::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX, TITLE_BYTES_MAX};
use crate::caller::Caller;
use crate::convert::{self, TimeOfDay};
use crate::errors::Error;
use crate::ids::IdGenerator;
use crate::services::jobs::cancel::grace;
use crate::validate;

/// The maximum number of a workflow's live jobs that are read per acquisition of the state lock, which blocks applying
/// log entries.
const READ_MAX: usize = 500;

impl Api {
    pub(crate) async fn run_workflow(
        &self,
        caller: Caller,
        request: v1::RunWorkflowRequest,
    ) -> Result<v1::RunWorkflowResponse, Error> {
        let id = match request.id.as_str() {
            "" => IdGenerator::new().job_id(self.raft().clock()),
            given => validate::job_id("id", given)?,
        };
        let name = validate::text("name", &request.name, TITLE_BYTES_MAX)?;
        let owner = self.tenant(&caller.tenant, caller.deadline).await?;
        let mut context = self.validation_context(&owner, &caller.access);
        context.large = self.large_payloads();
        let mut graph = graph(request.jobs, id, &caller.tenant, &mut context)?;
        self.prepare(&owner, &mut graph.jobs, caller.deadline).await?;
        let (caller, graph, name, tenant) = (&caller, &graph, &name, owner.id);
        let attempt = |(), applied| async move {
            unless_stale(self.run_workflow_once(caller, tenant, (id, name), graph, applied).await)
        };
        Ok(v1::RunWorkflowResponse {
            existed: self.search_and_propose(caller.deadline, (), attempt).await?,
            id: id.to_string(),
        })
    }

    /// Searches the history for the workflow, and proposes it if it is not there. Returns whether the workflow existed
    /// before this call.
    async fn run_workflow_once(
        &self,
        caller: &Caller,
        tenant: TenantId,
        (id, name): (JobId, &Name),
        graph: &Graph,
        applied: LogIndex,
    ) -> Result<bool, Error> {
        let (first, deadline) = (&graph.jobs[0], caller.deadline);
        if let Some(job) = self.find_in_history(tenant, id, &graph.jobs, deadline).await? {
            // A workflow that the state machine no longer holds is recognised by its first job.
            let known = self.find_known_job(tenant, job, deadline).await?;
            if job == first.id && known.is_some_and(|known| known.fingerprint == first.fingerprint()) {
                return Ok(true);
            }
            return Err(Refusal::WorkflowConflict(id).into());
        }
        let searched = |spec: &JobSpec| JobSpec {
            history_searched: applied,
            ..spec.clone()
        };
        let command = WorkflowCommand::Run {
            tenant: caller.tenant.clone(),
            id,
            name: name.clone(),
            jobs: graph.jobs.iter().map(searched).collect(),
        };
        match self.propose(command.into(), deadline).await? {
            Reply::WorkflowRun { existed: false } => {
                count_accepted(graph.jobs.len() as u64);
                Ok(false)
            }
            // If the proposal was resent, its first copy may have created the existing workflow.
            Reply::WorkflowRun { existed: true } => Ok(self.linearize(deadline).await.is_err()
                || !self.was_created_with_seed(tenant, first.id, first.seed, deadline).await),
            Reply::EnqueuedMany(items) => {
                let (position, error) = first_rejection(items);
                let at = graph.given.get(position).copied().unwrap_or_default();
                Err(error.within(&format!("jobs[{at}].job")))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the id of one of a new workflow's `jobs` that is already in the history, which means that the id has
    /// been used before. Returns `None` if the state machine still holds the workflow.
    async fn find_in_history(
        &self,
        tenant: TenantId,
        id: JobId,
        jobs: &[JobSpec],
        deadline: Instant,
    ) -> Result<Option<JobId>, Error> {
        let ids: Vec<JobId> = self.raft().read(|core| {
            if core.workflow(tenant, id).is_some() {
                return Vec::new();
            }
            let ids = jobs.iter().map(|spec| spec.id);
            ids.filter(|id| core.may_have_forgotten(*id)).collect()
        });
        if ids.is_empty() {
            return Ok(None);
        }
        let look = move |store: &StateStore| {
            for id in ids {
                if store.known_job(id)?.is_some() {
                    return Ok(Some(id));
                }
            }
            Ok(None)
        };
        self.read_history(deadline, look).await
    }

    pub(crate) async fn get_workflow(
        &self,
        caller: Caller,
        request: v1::GetWorkflowRequest,
    ) -> Result<v1::GetWorkflowResponse, Error> {
        let id = validate::job_id("id", &request.id)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let row = self.workflow(tenant, id)?;
        let members = self.members(&row, caller.deadline).await?;
        let mut shown = self.workflow_to_proto(&row);
        for (position, job) in (0..).zip(&members) {
            let forgotten = || {
                let end = self.raft().read(|core| core.parent_end(tenant, id, position).cloned());
                end.map_or_else(v1::WorkflowMember::default, |end| v1::WorkflowMember {
                    name: end.name.to_string(),
                    state: convert::state(end.state),
                    job_id: end.job.to_string(),
                    kind: end.kind.to_string(),
                    ..v1::WorkflowMember::default()
                })
            };
            let member = job.as_deref().map_or_else(forgotten, |job| member(job, &members));
            shown.members.push(member);
        }
        let is_stalled = self.is_stalled(&row, &members, caller.deadline).await?;
        let obstacle = self.plan_retry(&row, &members, is_stalled).err();
        Ok(v1::GetWorkflowResponse {
            workflow: Some(shown),
            retry_obstacle: obstacle.map_or_default(|obstacle| obstacle.to_string()),
        })
    }

    fn workflow(&self, tenant: TenantId, id: JobId) -> Result<WorkflowRow, Error> {
        let row = self.raft().read(|core| core.workflow(tenant, id).cloned());
        row.ok_or_else(|| Refusal::UnknownWorkflow(id).into())
    }

    /// Returns the latest run of each job of a workflow, by position. An entry is `None` if the job is no longer in the
    /// history.
    async fn members(&self, row: &WorkflowRow, deadline: Instant) -> Result<Vec<Option<Arc<JobRow>>>, Error> {
        let mut members = vec![None; row.jobs as usize];
        // Read the live jobs first, because a job moves from the live state to the history.
        let mut from = 0;
        loop {
            let live = self.raft().read(|core| core.workflow_jobs(row.id, from, READ_MAX));
            let Some((last, _)) = live.last() else { break };
            from = last + 1;
            for (position, job) in live {
                members[position as usize] = Some(job);
            }
        }
        let row = row.clone();
        let look = move |store: &StateStore| {
            for (position, member) in (0..).zip(&mut members) {
                if member.is_none() {
                    let job = store.history_job(last_run(store, &row, position)?)?;
                    *member = job.filter(|job| job.tenant == row.tenant);
                }
            }
            Ok(members)
        };
        self.read_history(deadline, look).await
    }

    pub(crate) async fn list_workflows(
        &self,
        caller: Caller,
        request: v1::ListWorkflowsRequest,
    ) -> Result<v1::ListWorkflowsResponse, Error> {
        let size = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)? as usize;
        let after = validate::optional_id("after", &request.after)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let mut rows: Vec<WorkflowRow> = self
            .raft()
            .read(|core| core.workflows(tenant, after).take(size + 1).cloned().collect());
        let more = rows.len() > size;
        rows.truncate(size);
        Ok(v1::ListWorkflowsResponse {
            workflows: rows.iter().map(|row| self.workflow_to_proto(row)).collect(),
            more,
        })
    }

    pub(crate) async fn cancel_workflow(
        &self,
        caller: Caller,
        request: v1::CancelWorkflowRequest,
    ) -> Result<v1::CancelWorkflowResponse, Error> {
        let command = WorkflowCommand::Cancel {
            id: validate::job_id("id", &request.id)?,
            grace: grace(request.grace.as_ref())?,
            tenant: caller.tenant,
        };
        match self
            .propose_once(caller.request, command.into(), caller.deadline)
            .await?
        {
            Reply::WorkflowCancelled { cancelled, running } => Ok(v1::CancelWorkflowResponse { cancelled, running }),
            other => Err(unexpected(&other)),
        }
    }

    fn workflow_to_proto(&self, row: &WorkflowRow) -> v1::Workflow {
        let time = TimeOfDay(self.raft().read(muster_core::Core::clock_offset));
        let ended = &row.ended;
        let state = match () {
            () if row.ended_at == 0 => v1::WorkflowState::Running,
            () if ended.dead + ended.expired > 0 => v1::WorkflowState::Failed,
            () if ended.cancelled > 0 => v1::WorkflowState::Cancelled,
            () => v1::WorkflowState::Succeeded,
        };
        v1::Workflow {
            id: row.id.to_string(),
            name: row.name.to_string(),
            state: state.into(),
            created_at: time.of(row.created_at),
            ended_at: time.of(row.ended_at),
            jobs: row.jobs,
            succeeded: ended.succeeded,
            dead: ended.dead,
            cancelled: ended.cancelled,
            expired: ended.expired,
            skipped: ended.skipped,
            retries: row.retries,
            members: Vec::new(),
        }
    }
}

/// Returns the job id of the latest run of the workflow step at `position`. A step gets a new job id each time it is
/// retried.
fn last_run(store: &StateStore, row: &WorkflowRow, position: u32) -> muster_store::Result<JobId> {
    let mut last = row.step(position);
    if row.tracks_runs() {
        return Ok(last);
    }
    // Release 0.2 did not record which steps it ran again. The history knows their ids for at least a day, even after a deletion.
    let mut run = last;
    for _ in 0..row.retries {
        let is_redriven = store
            .history_job(run)?
            .is_some_and(|job| job.redriven_as == Some(run.retried()));
        run = run.retried();
        if is_redriven || store.known_job(run)?.is_some() {
            last = run;
        }
    }
    Ok(last)
}

/// Returns the position and error of the first workflow job that was rejected for its own reason, rather than because
/// another job was rejected.
fn first_rejection(items: Vec<Result<muster_core::Enqueued, Refusal>>) -> (usize, Error) {
    let mut refusals = items
        .into_iter()
        .enumerate()
        .filter_map(|(at, item)| Some((at, item.err()?)));
    match refusals.find(|(_, refusal)| !matches!(refusal, Refusal::OtherItemRefused { .. })) {
        Some((at, refusal)) => (at, refusal.into()),
        None => (
            0,
            Error::Internal("a workflow was rejected without a reason".to_owned()),
        ),
    }
}

/// Converts a job to a node of the workflow's graph. `members` contains all jobs of the workflow.
fn member(job: &JobRow, members: &[Option<Arc<JobRow>>]) -> v1::WorkflowMember {
    let shown = convert::job_without_data(job);
    let name_of = |position: u32| {
        let parent = members.get(position as usize).and_then(Option::as_ref);
        let name = parent.and_then(|parent| Some(parent.spec.member()?.name.to_string()));
        name.unwrap_or_default()
    };
    let parents = job.spec.member().map_or(&[][..], |member| &member.parents);
    let (when, parents) = match job.spec.member().and_then(WorkflowJob::condition) {
        None => (v1::WorkflowCondition::Unspecified, parents),
        Some(Need::Finally) => (v1::WorkflowCondition::Finally, &[][..]),
        Some(_) => (v1::WorkflowCondition::AnyFailed, &[][..]),
    };
    v1::WorkflowMember {
        when: when.into(),
        name: shown.workflow_job,
        state: shown.state,
        job_id: shown.id,
        kind: shown.kind,
        after: parents
            .iter()
            .map(|parent| v1::WorkflowParent {
                name: name_of(parent.position),
                need: need(parent.need).into(),
            })
            .collect(),
        error: shown.error,
        started_at: shown.started_at,
        ended_at: shown.ended_at,
    }
}

fn need(need: Need) -> v1::ParentNeed {
    match need {
        Need::Succeeded => v1::ParentNeed::Succeeded,
        Need::Ended | Need::AnyFailed | Need::Finally => v1::ParentNeed::Ended,
        Need::Failed => v1::ParentNeed::Failed,
    }
}
