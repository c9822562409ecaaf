//! Sends a signal to a job, to the job that has taken its place, or to the holder of a unique key.

use std::ops::ControlFlow;

use muster_core::{Feature, JobId, NewSignal, Refusal, Reply, StepCommand, TenantId};
use muster_proto::v1;
use tokio::time::Instant;

use crate::admission::pending::count_accepted;
use crate::admission::search::unless_stale;
use crate::api::{Api, unexpected};
use crate::bounds::SEARCHES_MAX;
use crate::caller::Caller;
use crate::errors::Error;
use crate::validate;

impl Api {
    pub(crate) async fn signal_job(
        &self,
        caller: Caller,
        request: v1::SignalJobRequest,
    ) -> Result<v1::SignalJobResponse, Error> {
        let (requested, deadline) = (validate::job_id("id", &request.id)?, caller.deadline);
        let mut signal = validate::signal(request, requested, &caller.tenant, caller.request)?;
        let tenant = self.tenant_id(&caller.tenant, deadline).await?;
        // Signals help jobs to finish, so the leader admits them like reports. This limits each tenant's share.
        let _permit = self
            .job_bytes()
            .enter_with_jobs(&caller.tenant, signal.payload.data.len())?;
        let mut needs_search = self.raft().read(|core| core.has_continued(requested));
        for _ in 0..SEARCHES_MAX {
            if needs_search {
                signal.history_searched = self.raft().read(|core| core.meta().applied);
                if let Some(job) = self.find_receipt(tenant, signal.receipt(), &signal, deadline).await? {
                    return Ok(response(job, 0, true));
                }
            }
            let command = StepCommand::Signal(signal.clone());
            match self.propose(command.into(), deadline).await {
                Ok(Reply::Signalled { number, existed }) => return Ok(response(signal.job, number, existed)),
                Ok(other) => return Err(unexpected(&other)),
                Err(Error::Refused(Refusal::SearchHistoryAgain { .. })) => needs_search = true,
                Err(Error::JobNotFound(_) | Error::Refused(Refusal::JobFinished { .. })) => {
                    match self.follow_finished_job(tenant, &signal, deadline).await? {
                        ControlFlow::Break(duplicate) => return Ok(duplicate),
                        ControlFlow::Continue(job) => signal.job = job,
                    }
                    continue;
                }
                Err(error) => return Err(error),
            }
            self.linearize(deadline).await?;
        }
        Err(Error::NotDone(
            "the job was redriven while the signal was sent".to_owned(),
        ))
    }

    /// Handles a signal whose job is not live. Returns the response if an earlier try of the call stored the signal, or
    /// else the live job that has taken the job's place.
    async fn follow_finished_job(
        &self,
        tenant: TenantId,
        signal: &NewSignal,
        deadline: Instant,
    ) -> Result<ControlFlow<v1::SignalJobResponse, JobId>, Error> {
        self.linearize(deadline).await?;
        if let Some(job) = self.find_receipt(tenant, signal.receipt(), signal, deadline).await? {
            return Ok(ControlFlow::Break(response(job, 0, true)));
        }
        let latest = self.latest_run(tenant, signal.job, deadline).await?;
        let latest = latest.ok_or(Error::JobNotFound(signal.job))?;
        let (job, state) = (latest.id, latest.state);
        if !state.is_terminal() {
            return Ok(ControlFlow::Continue(job));
        }
        match signal.find_in(latest.row.iter().flat_map(|row| &row.steps))? {
            Some(number) => Ok(ControlFlow::Break(response(job, number, true))),
            None => Err(Refusal::JobFinished { job, state }.into()),
        }
    }

    /// Returns the job that has already received this signal, if the history has its receipt.
    async fn find_receipt(
        &self,
        tenant: TenantId,
        receipt: JobId,
        signal: &NewSignal,
        deadline: Instant,
    ) -> Result<Option<JobId>, Error> {
        let known = self
            .read_history(deadline, move |store| store.known_job(receipt))
            .await?;
        let Some(known) = known.filter(|known| known.tenant == tenant) else {
            return Ok(None);
        };
        signal.check_retry_of(known.fingerprint)?;
        Ok(known.merged_into)
    }

    pub(crate) async fn signal_with_start(
        &self,
        caller: Caller,
        request: v1::SignalWithStartRequest,
    ) -> Result<v1::SignalWithStartResponse, Error> {
        let deadline = caller.deadline;
        let job = request
            .job
            .ok_or_else(|| validate::required("job", "a job with a unique key"))?;
        let owner = self.tenant(&caller.tenant, deadline).await?;
        let mut context = self.validation_context(&owner, &caller.access);
        let job = validate::start_job(job, &owner.name, &mut context).map_err(|violation| violation.within("job"))?;
        let message = v1::SignalJobRequest {
            id: String::new(),
            name: request.name,
            payload: request.payload,
            signal_id: request.signal_id,
        };
        let signal = validate::signal(message, job.id, &owner.name, caller.request)?;
        self.require_feature(Feature::Mailboxes, "SignalWithStart", deadline)
            .await?;
        let bytes = signal.payload.data.len() + job.payload.data.len();
        let _permit = self.job_bytes().enter_with_jobs(&caller.tenant, bytes)?;
        let (tenant, receipt) = (owner.id, signal.receipt_for_key(owner.id, &job));
        let attempt = |(), applied| {
            let (mut signal, mut job) = (signal.clone(), Box::new(job.clone()));
            (signal.history_searched, job.history_searched) = (applied, applied);
            async move {
                if let Some(job) = self.find_receipt(tenant, receipt, &signal, deadline).await? {
                    let (started, existed) = (false, true);
                    return Ok(ControlFlow::Break(Reply::SignalledHolder { job, started, existed }));
                }
                unless_stale(
                    self.propose(StepCommand::SignalWithStart { signal, job }.into(), deadline)
                        .await,
                )
            }
        };
        match self.search_and_propose(deadline, (), attempt).await? {
            Reply::SignalledHolder { job, started, existed } => {
                count_accepted(started.into());
                let job_id = job.to_string();
                Ok(v1::SignalWithStartResponse {
                    job_id,
                    started,
                    existed,
                })
            }
            other => Err(unexpected(&other)),
        }
    }
}

fn response(job: JobId, signal_number: u32, existed: bool) -> v1::SignalJobResponse {
    v1::SignalJobResponse {
        job_id: job.to_string(),
        signal_number,
        existed,
    }
}
