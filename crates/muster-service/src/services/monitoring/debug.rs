//! Turns debug mode on for jobs and kinds.

use muster_core::ranges::DEBUG_FOR_MAX;
use muster_core::{Command, DebugCommand, Millis};
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::{Error, Reason, Violation};
use crate::validate;

const DURATION_DEFAULT: Millis = 15 * 60_000;

impl Api {
    pub(crate) async fn set_debug(
        &self,
        caller: Caller,
        request: v1::SetDebugRequest,
    ) -> Result<v1::SetDebugResponse, Error> {
        let tenant = caller.tenant.clone();
        let command = if let Some(job) = validate::optional_id("job_id", &request.job_id)? {
            let given = [
                ("kind", !request.kind.is_empty()),
                ("duration", request.duration.is_some()),
            ];
            validate::absent(&given, "no value when job_id is set")?;
            let command = DebugCommand::Job {
                tenant: tenant.clone(),
                job,
            };
            // A missing upgrade takes precedence over errors about the job.
            self.check_level(Command::from(command.clone()).required_level(), caller.deadline)
                .await?;
            self.linearize(caller.deadline).await?;
            let row = self.find(self.tenant_of_read(&tenant)?, job, caller.deadline).await?;
            if row.state.is_terminal() {
                let allowed = "a job that has not finished; put its kind into debug mode and replay it instead";
                return Err(Violation::new(Reason::OutOfRange, "job_id", job.to_string(), allowed).into());
            }
            command
        } else if request.kind.is_empty() {
            return Err(validate::required("kind", "a kind, unless job_id is set").into());
        } else {
            DebugCommand::Kind {
                tenant,
                kind: validate::name("kind", &request.kind)?,
                duration: validate::span(
                    "duration",
                    request.duration.as_ref(),
                    0,
                    DEBUG_FOR_MAX,
                    DURATION_DEFAULT,
                )?,
            }
        };
        self.propose_admin(command.into(), caller).await?;
        Ok(v1::SetDebugResponse {})
    }

    pub(crate) async fn list_debug_kinds(
        &self,
        caller: Caller,
        _: v1::ListDebugKindsRequest,
    ) -> Result<v1::ListDebugKindsResponse, Error> {
        self.linearize(caller.deadline).await?;
        let (tenant, time, now) = (
            self.tenant_of_read(&caller.tenant)?,
            self.time_of_day(),
            self.raft().clock(),
        );
        let kinds = self.raft().read(|core| {
            let active = core.debug_kinds(tenant).filter(|row| row.until > now);
            active
                .map(|row| v1::DebugKind {
                    kind: row.kind.to_string(),
                    until: time.of(row.until),
                })
                .collect()
        });
        Ok(v1::ListDebugKindsResponse { kinds })
    }
}
