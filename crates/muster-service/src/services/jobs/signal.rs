//! Sends a signal to a job, or to the job that has taken its place.

use muster_core::{JobId, Refusal, Reply, StepCommand};
use muster_proto::v1;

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
        let mut signal = validate::signal(request, &caller.tenant, caller.request)?;
        let (requested, deadline) = (signal.job, caller.deadline);
        let tenant = self.tenant_id(&caller.tenant, deadline).await?;
        // Signals help jobs to finish, so the leader admits them like reports. This limits each tenant's share.
        let _permit = self
            .job_bytes()
            .enter_with_jobs(&caller.tenant, signal.payload.data.len())?;
        for _ in 0..SEARCHES_MAX {
            let command = StepCommand::Signal(signal.clone());
            match self.propose(command.into(), deadline).await {
                Ok(Reply::Signalled { number, existed }) => return Ok(response(signal.job, number, existed)),
                Ok(other) => return Err(unexpected(&other)),
                Err(Error::JobNotFound(_) | Error::Refused(Refusal::JobFinished { .. })) => {}
                Err(error) => return Err(error),
            }
            self.linearize(deadline).await?;
            let latest = self.latest_run(tenant, signal.job, deadline).await?;
            let latest = latest.ok_or(Error::JobNotFound(requested))?;
            let (job, state) = (latest.id, latest.state);
            if state.is_terminal() {
                // The job may have finished because of an earlier try of this call.
                return match signal.find_in(latest.row.iter().flat_map(|row| &row.steps))? {
                    Some(number) => Ok(response(job, number, true)),
                    None => Err(Refusal::JobFinished { job, state }.into()),
                };
            }
            signal.job = job;
        }
        Err(Error::NotDone(
            "the job was redriven while the signal was sent".to_owned(),
        ))
    }
}

fn response(job: JobId, signal_number: u32, existed: bool) -> v1::SignalJobResponse {
    v1::SignalJobResponse {
        job_id: job.to_string(),
        signal_number,
        existed,
    }
}
