//! Workflows: run, look, cancel, retry.

mod graph;
mod retry;

use std::sync::Arc;

use muster_core::{JobId, JobRow, JobSpec, Need, Refusal, Reply, TenantId, WorkflowCommand, WorkflowRow};
use muster_proto::v1;
use muster_store::StateStore;
use tokio::time::Instant;

use self::graph::{Graph, graph};
use crate::admission::pending::count_accepted;
use crate::api::{Api, unexpected};
use crate::bounds::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX, SEARCHES_MAX, TITLE_BYTES_MAX};
use crate::caller::Caller;
use crate::convert::{self, TimeOfDay};
use crate::errors::Error;
use crate::ids::Mint;
use crate::services::jobs::cancel::grace;
use crate::validate;

/// Live jobs that are read in one go: nothing is applied meanwhile.
const READ_MAX: usize = 500;

impl Api {
    pub(crate) async fn run_workflow(
        &self,
        caller: Caller,
        request: v1::RunWorkflowRequest,
    ) -> Result<v1::RunWorkflowResponse, Error> {
        let id = match request.id.as_str() {
            "" => Mint::new().job_id(self.raft().clock()),
            given => validate::job_id("id", given)?,
        };
        let name = validate::text("name", &request.name, TITLE_BYTES_MAX)?;
        let owner = self.tenant(&caller.tenant, caller.deadline).await?;
        let mut context = self.context_of(&owner);
        context.large = self.large_payloads();
        let Graph { mut jobs, given } = graph(request.jobs, id, &caller.tenant, &mut context)?;
        self.prepare(&owner, &mut jobs, caller.deadline).await?;
        self.await_second_release(caller.deadline).await;
        let first = jobs.first().map_or((id, 0), |spec| (spec.id, spec.seed));
        let answer = |existed| v1::RunWorkflowResponse {
            id: id.to_string(),
            existed,
        };
        for _ in 0..SEARCHES_MAX {
            // Read before the history is searched: what ends later, the core knows itself.
            let applied = self.raft().read(|core| core.meta().applied);
            if let Some(job) = self.ended_before(owner.id, id, &jobs, caller.deadline).await? {
                // One that is not listed any more is known by its first job.
                let known = self.known(owner.id, job, caller.deadline).await?;
                if job == first.0 && known.is_some_and(|known| known.fingerprint == jobs[0].fingerprint()) {
                    return Ok(answer(true));
                }
                return Err(Refusal::WorkflowConflict(id).into());
            }
            for spec in &mut jobs {
                spec.history_searched = applied;
            }
            let command = WorkflowCommand::Run {
                tenant: caller.tenant.clone(),
                id,
                name: name.clone(),
                jobs: jobs.clone(),
            };
            match self.propose(command.into(), caller.deadline).await? {
                Reply::WorkflowRun { existed: false } => {
                    count_accepted(jobs.len() as u64);
                    return Ok(answer(false));
                }
                Reply::WorkflowRun { existed: true } => {
                    // A proposal that was repeated met its own first try.
                    let own = self.linearize(caller.deadline).await.is_ok()
                        && self.is_own(owner.id, first.0, first.1, caller.deadline).await;
                    return Ok(answer(!own));
                }
                Reply::EnqueuedMany(items) => match refused(items) {
                    Some((_, Refusal::SearchHistoryAgain { .. })) => self.linearize(caller.deadline).await?,
                    Some((position, refusal)) => {
                        let at = given.get(position).copied().unwrap_or_default();
                        return Err(Error::from(refusal).within(&format!("jobs[{at}].job")));
                    }
                    None => return Err(Error::Internal("a workflow refused for nothing".to_owned())),
                },
                other => return Err(unexpected(&other)),
            }
        }
        Err(Error::NotDone("the history moved while it was searched".to_owned()))
    }

    /// A job with one of these ids that the history alone remembers. None of a workflow that is listed.
    async fn ended_before(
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
        self.ended(deadline, look).await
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
        let mut shown = self.workflow_shown(&row);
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
        Ok(v1::GetWorkflowResponse { workflow: Some(shown) })
    }

    fn workflow(&self, tenant: TenantId, id: JobId) -> Result<WorkflowRow, Error> {
        let row = self.raft().read(|core| core.workflow(tenant, id).cloned());
        row.ok_or_else(|| Refusal::UnknownWorkflow(id).into())
    }

    /// The jobs of a workflow by position, each as it ran last; `None`: the history has forgotten it.
    async fn members(&self, row: &WorkflowRow, deadline: Instant) -> Result<Vec<Option<Arc<JobRow>>>, Error> {
        let mut members = vec![None; row.jobs as usize];
        // Live ones first, since a job goes from there to the history.
        let mut from = 0;
        loop {
            let live = self.raft().read(|core| core.workflow_jobs(row.id, from, READ_MAX));
            let Some((last, _)) = live.last() else { break };
            from = last + 1;
            for (position, job) in live {
                members[position as usize] = Some(job);
            }
        }
        let (id, tenant, retries) = (row.id, row.tenant, row.retries);
        let look = move |store: &StateStore| {
            for (position, member) in (0..).zip(&mut members) {
                if member.is_some() {
                    continue;
                }
                let mut job = id.member(position);
                for _ in 0..=retries {
                    match store.history_job(job)? {
                        Some(found) if found.tenant == tenant => *member = Some(found),
                        // A later run has left the history before this one.
                        _ if member.as_ref().is_some_and(|found| found.redriven_as == Some(job)) => *member = None,
                        _ if member.is_some() => break,
                        _ => {}
                    }
                    job = job.retried();
                }
            }
            Ok(members)
        };
        self.ended(deadline, look).await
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
            workflows: rows.iter().map(|row| self.workflow_shown(row)).collect(),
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

    fn workflow_shown(&self, row: &WorkflowRow) -> v1::Workflow {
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

/// The first item that was refused by itself, and why.
fn refused(items: Vec<Result<muster_core::Enqueued, Refusal>>) -> Option<(usize, Refusal)> {
    let own = |refusal: &Refusal| !matches!(refusal, Refusal::OtherItemRefused { .. });
    let refusals = items.into_iter().enumerate();
    refusals
        .filter_map(|(at, item)| Some((at, item.err()?)))
        .find(|(_, refusal)| own(refusal))
}

/// A job as the graph shows it. `members`: all of the workflow.
fn member(job: &JobRow, members: &[Option<Arc<JobRow>>]) -> v1::WorkflowMember {
    let shown = convert::job_without_data(job);
    let name_of = |position: u32| {
        let parent = members.get(position as usize).and_then(Option::as_ref);
        let name = parent.and_then(|parent| Some(parent.spec.member()?.name.to_string()));
        name.unwrap_or_default()
    };
    let parents = job.spec.member().map_or(&[][..], |member| &member.parents);
    v1::WorkflowMember {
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
        Need::Ended => v1::ParentNeed::Ended,
        Need::Failed => v1::ParentNeed::Failed,
    }
}
