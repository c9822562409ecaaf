//! `WatchTokenService`, and the two operations that a watch token permits: reading the progress of one job, batch or
//! workflow, and cancelling it. `muster-api` serves those operations to browsers.

mod progress;
mod token;

use std::net::IpAddr;

use muster_core::{
    AuditedCall, BatchCommand, Command, Core, JobId, Millis, Name, Refusal, Right, SettingsCommand, SigningKey,
    TenantId, WorkflowCommand,
};
use muster_proto::v1;
use tokio::time::Instant;

pub use self::progress::Progress;
use self::token::{Claims, Target};
use crate::api::Api;
use crate::caller::Caller;
use crate::errors::{Error, Reason, Violation};
use crate::validate;

const TTL_MIN: Millis = 1_000;
const TTL_DEFAULT: Millis = 15 * 60_000;
const TTL_MAX: Millis = 24 * 3_600_000;

fn target(request: &v1::CreateWatchTokenRequest) -> Result<(Target, JobId), Violation> {
    let all = [
        (Target::Job, "job_id", &request.job_id),
        (Target::Batch, "batch_id", &request.batch_id),
        (Target::Workflow, "workflow_id", &request.workflow_id),
    ];
    let mut given = all.into_iter().filter(|(.., id)| !id.is_empty());
    match (given.next(), given.next()) {
        (Some((target, field, id)), None) => Ok((target, validate::job_id(field, id)?)),
        (_, Some((_, field, _))) => Err(Violation::new(
            Reason::FieldsExclusive,
            field,
            "set together with another id",
            "only one id",
        )),
        (None, None) => Err(validate::required(
            "job_id",
            "a job id, unless batch_id or workflow_id is set",
        )),
    }
}

impl Api {
    pub(crate) async fn create_watch_token(
        &self,
        caller: Caller,
        request: v1::CreateWatchTokenRequest,
    ) -> Result<v1::CreateWatchTokenResponse, Error> {
        let (target, id) = target(&request)?;
        let ttl = validate::span("ttl", request.ttl.as_ref(), TTL_MIN, TTL_MAX, TTL_DEFAULT)?;
        if request.allow_cancel {
            caller.access.check(Right::Cancel, &caller.tenant)?;
        }
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        self.progress(tenant, target, id, caller.deadline).await?;
        let key = self.signing_key(caller.deadline).await?;
        let expires_at = self.raft().clock() + ttl;
        let claims = Claims {
            target,
            may_cancel: request.allow_cancel,
            tenant,
            expires_at,
            id,
        };
        Ok(v1::CreateWatchTokenResponse {
            token: claims.sign(&key, self.raft().read(|core| core.meta().cluster)),
            expires_at: self.time_of_day().of(expires_at),
        })
    }

    /// Returns the key with which the cluster signs watch tokens, creating it for the first token.
    async fn signing_key(&self, deadline: Instant) -> Result<SigningKey, Error> {
        let stored = || self.raft().read(|core| core.settings().token_key);
        if stored().is_none() {
            self.propose(
                SettingsCommand::InitTokenKey(SigningKey(rand::random())).into(),
                deadline,
            )
            .await?;
            self.linearize(deadline).await?;
        }
        stored().ok_or_else(|| Error::Internal("the signing key was not stored".to_owned()))
    }

    async fn progress(
        &self,
        tenant: TenantId,
        target: Target,
        id: JobId,
        deadline: Instant,
    ) -> Result<Progress, Error> {
        let read = |look: fn(&Core, TenantId, JobId) -> Result<Progress, Refusal>| {
            Ok(self.raft().read(|core| look(core, tenant, id))?)
        };
        match target {
            Target::Job => Ok(Progress::of_job(&*self.find(tenant, id, deadline).await?)),
            Target::Batch => read(|core, tenant, id| {
                core.batch(tenant, id)
                    .map(|row| Progress::of_batch(core, row))
                    .ok_or(Refusal::UnknownBatch(id))
            }),
            Target::Workflow => read(|core, tenant, id| {
                core.workflow(tenant, id)
                    .map(Progress::of_workflow)
                    .ok_or(Refusal::UnknownWorkflow(id))
            }),
        }
    }

    /// Checks the signature and expiry of a watch token, and returns its claims and the name of its tenant.
    async fn verified(&self, token: &str, deadline: Instant) -> Result<(Claims, Name), Error> {
        // Another node may have just created the key.
        if self.raft().read(|core| core.settings().token_key.is_none()) {
            self.linearize(deadline).await?;
        }
        let (key, cluster) = self
            .raft()
            .read(|core| (core.settings().token_key, core.meta().cluster));
        let claims = key
            .and_then(|key| Claims::verify(token, &key, cluster))
            .ok_or(Error::WatchTokenInvalid)?;
        if claims.expires_at <= self.raft().clock() {
            return Err(Error::WatchTokenExpired);
        }
        Ok((claims, self.tenant_name(claims.tenant).into()))
    }

    /// Returns the progress of the job, batch or workflow that a watch token names, after cancelling it if `cancel` is
    /// set.
    pub(crate) async fn watch(&self, token: &str, cancel: bool, from: Option<IpAddr>) -> Result<Progress, Error> {
        let deadline = Instant::now() + self.call_timeout();
        let (claims, tenant) = self.verified(token, deadline).await?;
        if cancel && !claims.may_cancel {
            return Err(Error::WatchForbidden(
                "this watch token does not permit cancellation".to_owned(),
            ));
        }
        let _permit = self.calls().enter(&tenant)?;
        let current = async || {
            self.linearize(deadline).await?;
            self.progress(claims.tenant, claims.target, claims.id, deadline).await
        };
        let mut progress = current().await?;
        if cancel && !progress.finished {
            self.propose(cancellation(&claims, tenant, from), deadline).await?;
            progress = current().await?;
        }
        progress.can_cancel = claims.may_cancel && !progress.finished;
        Ok(progress)
    }
}

/// Builds the audited command that cancels the job, batch or workflow that a watch token names.
fn cancellation(claims: &Claims, tenant: Name, from: Option<IpAddr>) -> Command {
    let (id, owner) = (claims.id, tenant.clone());
    let (action, command) = match claims.target {
        Target::Job => ("CancelJob", Command::Cancel { tenant, job: id }),
        Target::Batch => (
            "CancelBatch",
            BatchCommand::Cancel {
                id,
                grace: None,
                tenant,
            }
            .into(),
        ),
        Target::Workflow => (
            "CancelWorkflow",
            WorkflowCommand::Cancel {
                id,
                grace: None,
                tenant,
            }
            .into(),
        ),
    };
    let call = AuditedCall {
        action: action.into(),
        key: 0,
        caller: "watch token".into(),
        from: from.map_or_default(|from| from.to_string().into()),
        tenant: owner,
        object: id.to_string().into(),
        detail: "{}".into(),
        request: Name::default(),
        account: None,
    };
    Command::Audited {
        call: Box::new(call),
        command: Box::new(command),
    }
}
