//! Manual operations: run jobs early, delete finished jobs and drain a worker.

use std::collections::HashSet;

use muster_core::{
    Command, HistoryCommand, JobId, JobRow, JobState, OperateCommand, Refusal, Reply, Right, SessionId, Step,
    StepSource, StepState, TenantId,
};
use muster_proto::v1;
use muster_store::StateStore;
use tokio::time::Instant;

use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::services::jobs::selection::{JobSelection, SELECTED_MAX};
use crate::validate;

/// The result of looking up a job that is not live in the history of finished jobs.
enum HistoryStatus {
    /// The job is in the history, with this final state.
    Ended(JobState),
    /// The job existed, but has been deleted or has aged out of the history.
    Gone,
    /// The job never existed in this tenant, or finished too long ago to be remembered.
    Unknown,
}

impl Api {
    pub(crate) async fn run_jobs_now(
        &self,
        caller: Caller,
        request: v1::RunJobsNowRequest,
    ) -> Result<v1::RunJobsNowResponse, Error> {
        let chosen = JobSelection::of(&request.ids, request.filter.as_ref(), &request.page_token)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let mut response = v1::RunJobsNowResponse::default();
        let command = |jobs| {
            let tenant = caller.tenant.clone();
            Command::from(OperateCommand::RunNow { tenant, jobs })
        };
        let jobs = match chosen {
            JobSelection::Ids(mut jobs) => {
                // A duplicate would complete a second timer of a suspended job.
                let mut named = HashSet::new();
                jobs.retain(|job| named.insert(*job));
                jobs
            }
            JobSelection::Filter(mut filter, page) => {
                if filter.states.is_empty() {
                    filter.states = vec![JobState::Scheduled, JobState::Retrying];
                }
                let waits = |row: &JobRow| waits_for_time(row.state).then_some(row.spec.id);
                let (jobs, next) = self.select_jobs(tenant, &filter, &page, caller.deadline, waits).await?;
                response.next_page_token = next;
                response.changed = jobs.len() as u32;
                if !jobs.is_empty() && !request.dry_run {
                    let prior = prior_states(self.propose(command(jobs), caller.deadline).await?)?;
                    response.changed = count(&prior);
                }
                return Ok(response);
            }
        };
        let prior = if request.dry_run {
            let mut prior = Vec::with_capacity(jobs.len());
            for job in &jobs {
                let row = self.look_up(caller.deadline, |core| core.job(*job)).await?;
                prior.push(row.filter(|row| row.tenant == tenant).map(|row| prior_state(&row)));
            }
            prior
        } else {
            let command = command(jobs.clone());
            prior_states(self.propose_once(caller.request, command, caller.deadline).await?)?
        };
        response.changed = count(&prior);
        // A job that is not live may have finished, so look it up in the history.
        let unknown = jobs.iter().zip(&prior).filter(|(_, prior)| prior.is_none());
        let unknown = unknown.map(|(job, _)| *job).collect();
        let mut past = self
            .history_statuses(tenant, unknown, caller.deadline)
            .await?
            .into_iter();
        for (job, prior) in jobs.into_iter().zip(prior) {
            let error = match prior {
                Some(state) if state == JobState::Running || state.is_terminal() => Error::JobNotWaiting { job, state },
                Some(_) => continue,
                None => match past.next() {
                    Some(HistoryStatus::Ended(state)) => Error::JobNotWaiting { job, state },
                    _ => Error::JobNotFound(job),
                },
            };
            response.refused.push(refused(job, &error));
        }
        Ok(response)
    }

    pub(crate) async fn delete_jobs(
        &self,
        caller: Caller,
        request: v1::DeleteJobsRequest,
    ) -> Result<v1::DeleteJobsResponse, Error> {
        if request.ids.is_empty() {
            return Err(validate::required("ids", "ids of finished jobs").into());
        }
        validate::count("ids", request.ids.len(), SELECTED_MAX)?;
        let jobs = request.ids.iter().map(|id| validate::job_id("ids", id));
        let mut jobs: Vec<JobId> = jobs.collect::<Result<_, _>>()?;
        let mut named = HashSet::new();
        jobs.retain(|job| named.insert(*job));
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let live = self.live_states(tenant, &jobs, caller.deadline).await?;
        let holders = self
            .look_up(caller.deadline, |core| core.order_holders(tenant, Some(&jobs)))
            .await?;
        let past = self.history_statuses(tenant, jobs.clone(), caller.deadline).await?;
        let mut response = v1::DeleteJobsResponse::default();
        let mut ended = Vec::new();
        for ((job, live), past) in jobs.into_iter().zip(live).zip(past) {
            let error = match (live, past) {
                (Some(state), _) => Error::JobNotOver { job, state },
                (None, HistoryStatus::Ended(_)) if holders.contains(&job) => Error::JobHoldsOrder(job),
                (None, HistoryStatus::Ended(_)) => {
                    ended.push(job);
                    continue;
                }
                (None, HistoryStatus::Gone) => {
                    response.deleted += 1;
                    continue;
                }
                (None, HistoryStatus::Unknown) => Error::JobNotFound(job),
            };
            response.refused.push(refused(job, &error));
        }
        response.deleted += ended.len() as u32;
        if !ended.is_empty() {
            // Do not deduplicate by request id, because a retry finds fewer jobs and so builds a different command.
            let command = HistoryCommand::Delete {
                tenant: caller.tenant,
                jobs: ended,
            };
            match self.propose(command.into(), caller.deadline).await? {
                Reply::Done => {}
                other => return Err(unexpected(&other)),
            }
        }
        Ok(response)
    }

    /// Looks up, for each job in order, whether it is in the history, has been removed from it, or is unknown.
    async fn history_statuses(
        &self,
        tenant: TenantId,
        jobs: Vec<JobId>,
        deadline: Instant,
    ) -> Result<Vec<HistoryStatus>, Error> {
        if jobs.is_empty() {
            return Ok(Vec::new());
        }
        let read = move |store: &StateStore| {
            let past = |job: JobId| {
                if let Some(row) = store.history_job(job)? {
                    let own = row.tenant == tenant;
                    return Ok(if own {
                        HistoryStatus::Ended(row.state)
                    } else {
                        HistoryStatus::Unknown
                    });
                }
                let known = store.known_job(job)?;
                let was = known.is_some_and(|known| known.tenant == tenant && known.merged_into.is_none());
                Ok(if was {
                    HistoryStatus::Gone
                } else {
                    HistoryStatus::Unknown
                })
            };
            jobs.into_iter().map(past).collect::<muster_store::Result<Vec<_>>>()
        };
        self.read_history(deadline, read).await
    }

    pub(crate) async fn drain_worker(
        &self,
        caller: Caller,
        request: v1::DrainWorkerRequest,
    ) -> Result<v1::DrainWorkerResponse, Error> {
        let session = SessionId(validate::job_id("session_id", &request.session_id)?.0);
        self.linearize(caller.deadline).await?;
        let unknown = || Error::WorkerNotFound(request.session_id.clone());
        let view = self.raft().read(|core| core.session(session)).ok_or_else(unknown)?;
        if let Err(refused) = caller.access.check_all(Right::Operate) {
            let tenants = &view.row.spec.class.tenants;
            if !tenants.is_empty() && !tenants.contains(&caller.tenant) {
                return Err(unknown());
            }
            let may = |tenant| caller.access.check(Right::Operate, tenant).is_ok();
            if tenants.is_empty() || !tenants.iter().all(may) {
                return Err(refused);
            }
        }
        if view.row.detached {
            let value = format!(
                "the worker {}, which polls with FetchJobs",
                validate::shown(&view.row.spec.worker)
            );
            let allowed =
                "a worker with a stream; to drain a polling worker, stop its process, or pause its queue or kind";
            return Err(Violation::new(Reason::OutOfRange, "session_id", value, allowed).into());
        }
        match self
            .propose_admin(OperateCommand::DrainWorker { session }.into(), caller)
            .await
        {
            Err(Error::Refused(Refusal::SessionClosed)) => Err(unknown()),
            other => other.map(|()| v1::DrainWorkerResponse { running: view.running }),
        }
    }
}

fn waits_for_time(state: JobState) -> bool {
    matches!(state, JobState::Scheduled | JobState::Retrying)
}

/// Returns the state that the command would report for a live job. A job that is suspended on a timer counts as
/// scheduled.
fn prior_state(row: &JobRow) -> JobState {
    let is_awaited_timer = |step: &Step| {
        matches!(step.source, StepSource::Timer { .. })
            && step.state == StepState::Pending
            && step.awaited_by == row.suspensions
    };
    if row.awaited_steps > 0 && row.steps.iter().any(is_awaited_timer) {
        JobState::Scheduled
    } else {
        row.state
    }
}

/// Extracts from the reply the state that each job had when the command was applied.
fn prior_states(reply: Reply) -> Result<Vec<Option<JobState>>, Error> {
    match reply {
        Reply::RunNow(prior) => Ok(prior),
        other => Err(unexpected(&other)),
    }
}

fn count(prior: &[Option<JobState>]) -> u32 {
    prior.iter().flatten().filter(|state| waits_for_time(**state)).count() as u32
}

fn refused(job: JobId, error: &Error) -> v1::RefusedJob {
    v1::RefusedJob {
        id: job.to_string(),
        error: Some(error.item()),
    }
}
