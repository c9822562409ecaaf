//! Confirms the start of jobs that are suspected of crashing their workers.

use muster_core::{LeaseCommand, LeaseId, Reply};
use muster_proto::v1;

use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

impl Api {
    pub(crate) async fn confirm_start(
        &self,
        caller: Caller,
        request: v1::ConfirmStartRequest,
    ) -> Result<v1::ConfirmStartResponse, Error> {
        let command = LeaseCommand::ConfirmStart {
            tenant: caller.tenant.clone(),
            job: validate::job_id("job_id", &request.job_id)?,
            lease: LeaseId::from_fence(request.fence),
        };
        match self.propose(command.into(), caller.deadline).await? {
            Reply::StartConfirmed { deadline } => Ok(v1::ConfirmStartResponse {
                time_left: (deadline != 0).then(|| convert::millis(deadline.saturating_sub(self.raft().clock()))),
            }),
            other => Err(unexpected(&other)),
        }
    }
}
