//! Cancels jobs and manages cancellation grace periods.

use std::collections::HashMap;

use muster_core::ranges::CANCEL_GRACE;
use muster_core::{CancelCommand, Command, JobId, JobState, LimitLevel, Millis, Reply};
use muster_proto::v1;

use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::services::jobs::selection::JobSelection;
use crate::{convert, validate};

impl Api {
    pub(crate) async fn cancel_job(
        &self,
        caller: Caller,
        request: v1::CancelJobRequest,
    ) -> Result<v1::CancelJobResponse, Error> {
        let job = validate::job_id("id", &request.id)?;
        let grace = grace(request.grace.as_ref())?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let states = if grace.is_some() {
            self.cancel_each(&caller, vec![job], grace).await?
        } else {
            let command = Command::Cancel {
                tenant: caller.tenant,
                job,
            };
            match self.propose(command, caller.deadline).await {
                Ok(Reply::Cancelled(state)) => vec![Some(state)],
                Ok(other) => return Err(unexpected(&other)),
                Err(Error::JobNotFound(_)) => vec![None],
                Err(error) => return Err(error),
            }
        };
        let state = if let Some(state) = states.first().copied().flatten() {
            state
        } else {
            // The job may have finished so long ago that the core no longer has it. Report its state from the history.
            self.linearize(caller.deadline).await?;
            self.find(tenant, job, caller.deadline).await?.state
        };
        Ok(v1::CancelJobResponse {
            state: convert::state(state),
        })
    }

    pub(crate) async fn cancel_jobs(
        &self,
        caller: Caller,
        request: v1::CancelJobsRequest,
    ) -> Result<v1::CancelJobsResponse, Error> {
        let grace = grace(request.grace.as_ref())?;
        let chosen = JobSelection::of(&request.ids, request.filter.as_ref(), &request.page_token)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let mut response = v1::CancelJobsResponse::default();
        let (jobs, by_id) = match chosen {
            JobSelection::Ids(jobs) => (jobs, true),
            JobSelection::Filter(filter, page) => {
                response.started_at = self.time_of_day().of(self.raft().clock());
                let chosen = self
                    .select_jobs(tenant, &filter, &page, caller.deadline, |row| {
                        Some((row.spec.id, row.state))
                    })
                    .await?;
                response.next_page_token = chosen.1;
                if request.dry_run {
                    count(
                        &mut response,
                        chosen.0.iter().map(|(_, state)| state_after_cancel(*state)),
                    );
                    return Ok(response);
                }
                (chosen.0.into_iter().map(|(job, _)| job).collect(), false)
            }
        };
        if jobs.is_empty() {
            return Ok(response);
        }
        let states: Vec<_> = if request.dry_run {
            let states = self.live_states(tenant, &jobs, caller.deadline).await?;
            states.into_iter().map(|state| state.map(state_after_cancel)).collect()
        } else {
            self.cancel_each(&caller, jobs.clone(), grace).await?
        };
        // Count a job that is listed twice only once.
        let distinct: HashMap<_, _> = jobs.iter().zip(&states).collect();
        count(&mut response, distinct.into_values().copied().flatten());
        if by_id {
            response.states = states
                .into_iter()
                .map(|state| state.map_or(0, convert::state))
                .collect();
        }
        Ok(response)
    }

    async fn cancel_each(
        &self,
        caller: &Caller,
        jobs: Vec<JobId>,
        grace: Option<Millis>,
    ) -> Result<Vec<Option<JobState>>, Error> {
        let mut states = HashMap::with_capacity(jobs.len());
        for part in self.split_by_size(&jobs) {
            let command = CancelCommand::Jobs {
                tenant: caller.tenant.clone(),
                jobs: part.clone(),
                grace,
            };
            match self.propose(command.into(), caller.deadline).await {
                Ok(Reply::CancelledEach(own)) => states.extend(part.into_iter().zip(own)),
                Ok(other) => return Err(unexpected(&other)),
                Err(error) if states.is_empty() => return Err(error),
                Err(error) => return Err(Error::Unknown(format!("only some jobs were cancelled ({error})"))),
            }
        }
        Ok(jobs.iter().map(|job| states.get(job).copied().flatten()).collect())
    }

    pub(crate) async fn set_cancel_grace(
        &self,
        caller: Caller,
        request: v1::SetCancelGraceRequest,
    ) -> Result<v1::SetCancelGraceResponse, Error> {
        let level = match request.level() {
            v1::LimitLevel::Queue => LimitLevel::Queue,
            v1::LimitLevel::Kind => LimitLevel::Kind,
            _ => {
                let (given, allowed) = (request.level.to_string(), "3 (queue) or 4 (kind)");
                return Err(Violation::new(Reason::EnumInvalid, "level", given, allowed).into());
            }
        };
        let command = CancelCommand::SetGrace {
            tenant: caller.tenant.clone(),
            level,
            name: validate::name("name", &request.name)?,
            grace: grace(request.grace.as_ref())?,
        };
        self.propose_admin(command.into(), caller).await?;
        Ok(v1::SetCancelGraceResponse {})
    }

    pub(crate) async fn list_cancel_graces(
        &self,
        caller: Caller,
        _: v1::ListCancelGracesRequest,
    ) -> Result<v1::ListCancelGracesResponse, Error> {
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let graces = self.raft().read(|core| {
            let converted = core.cancel_graces(tenant).map(|row| v1::CancelGrace {
                level: convert::level(row.level),
                name: row.name.to_string(),
                grace: Some(convert::millis(row.grace)),
            });
            converted.collect()
        });
        Ok(v1::ListCancelGracesResponse { graces })
    }
}

/// Validates the grace period that a cancellation gives running jobs to stop, if one is given.
pub(crate) fn grace(given: Option<&prost_types::Duration>) -> Result<Option<Millis>, Error> {
    if given.is_none() {
        return Ok(None);
    }
    let grace = validate::span("grace", given, *CANCEL_GRACE.start(), *CANCEL_GRACE.end(), 0)?;
    Ok(Some(grace))
}

/// Returns the state that a live job would have immediately after a cancellation.
fn state_after_cancel(state: JobState) -> JobState {
    if state == JobState::Running {
        state
    } else {
        JobState::Cancelled
    }
}

fn count(response: &mut v1::CancelJobsResponse, states: impl Iterator<Item = JobState>) {
    for state in states {
        match state {
            JobState::Cancelled => response.cancelled += 1,
            JobState::Running => response.running += 1,
            _ => {}
        }
    }
}
