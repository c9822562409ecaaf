//! Records the completed steps of running jobs.

use muster_core::{Command, LeaseId, Step, StepReport};
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Error;
use crate::validate;

impl Api {
    pub(crate) async fn keep_step(
        &self,
        caller: Caller,
        request: v1::KeepStepRequest,
    ) -> Result<v1::KeepStepResponse, Error> {
        let Some(step) = request.step else {
            return Err(validate::required("step", "a step with a name").into());
        };
        let report = StepReport {
            tenant: caller.tenant.clone(),
            job: validate::job_id("job_id", &request.job_id)?,
            lease: LeaseId::from_fence(request.fence),
            step: Step {
                name: step.name.into(),
                // Copy the result, because a slice would keep the whole message in memory for the lifetime of the job.
                result: bytes::Bytes::copy_from_slice(&step.result),
            },
        };
        report.step.check().map_err(crate::errors::Violation::from)?;
        self.propose(Command::KeepStep(Box::new(report)), caller.deadline)
            .await?;
        Ok(v1::KeepStepResponse {})
    }
}
