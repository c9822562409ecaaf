//! Suspends, resumes and purges tenants.

use std::time::Duration;

use muster_core::{JobFilter, Name, PurgeReceipt, Reply, TenancyCommand, TenantId};
use muster_proto::v1;
use muster_raft::blocking;
use tokio::time::Instant;

use crate::api::{Api, unexpected};
use crate::bounds::NOTE_BYTES_MAX;
use crate::caller::Caller;
use crate::errors::Error;
use crate::services::jobs::list::HISTORY_BUDGET;
use crate::validate;

/// How long one `PurgeTenant` call deletes data before it returns the remaining count.
const PURGE_TIME_PER_CALL: Duration = Duration::from_secs(2);
/// How long before its deadline a tenant purge stops counting finished jobs, so that the call can still complete.
const DEADLINE_RESERVE: Duration = Duration::from_secs(2);

impl Api {
    pub(crate) async fn suspend_tenant(
        &self,
        caller: Caller,
        request: v1::SuspendTenantRequest,
    ) -> Result<v1::SuspendTenantResponse, Error> {
        let name = validate::name("name", &request.name)?;
        let note = validate::text("note", &request.note, NOTE_BYTES_MAX)?;
        let deadline = caller.deadline;
        let suspend = TenancyCommand::Suspend {
            name: name.clone(),
            note,
        };
        self.propose_admin(suspend.into(), caller).await?;
        while request.cancel_running
            && self
                .run_tenancy_step(TenancyCommand::StopJobs { name: name.clone() }, deadline)
                .await?
                > 0
        {}
        let tenant = self.read_back_tenant(&name, deadline).await?;
        Ok(v1::SuspendTenantResponse { tenant: Some(tenant) })
    }

    pub(crate) async fn resume_tenant(
        &self,
        caller: Caller,
        request: v1::ResumeTenantRequest,
    ) -> Result<v1::ResumeTenantResponse, Error> {
        let name = validate::name("name", &request.name)?;
        let deadline = caller.deadline;
        self.propose_admin(TenancyCommand::Resume { name: name.clone() }.into(), caller)
            .await?;
        let tenant = self.read_back_tenant(&name, deadline).await?;
        Ok(v1::ResumeTenantResponse { tenant: Some(tenant) })
    }

    pub(crate) async fn purge_tenant(
        &self,
        caller: Caller,
        request: v1::PurgeTenantRequest,
    ) -> Result<v1::PurgeTenantResponse, Error> {
        let name = validate::name("name", &request.name)?;
        let (deadline, pause) = (caller.deadline, Instant::now() + PURGE_TIME_PER_CALL);
        let part = |left| v1::PurgeTenantResponse { left, receipt: None };
        self.linearize(deadline).await?;
        // A retry finds no tenant with that name, but must return the original receipt.
        let answered = self.raft().read(|core| core.reply_to_request(caller.request).cloned());
        if let Some(Reply::Purged(receipt)) = answered {
            return self.purge_response(&receipt, deadline).await;
        }
        loop {
            let left = self
                .run_tenancy_step(TenancyCommand::Empty { name: name.clone() }, deadline)
                .await?;
            if left == 0 {
                break;
            }
            if Instant::now() >= pause {
                return Ok(part(left));
            }
        }
        self.linearize(deadline).await?;
        let id = self.tenant_id(&name, deadline).await?;
        let ended_jobs = self.count_ended(id, deadline).await?;
        let remove = TenancyCommand::Remove { name, ended_jobs };
        match self.propose_once(caller.request, remove.into(), deadline).await? {
            Reply::Purged(receipt) => self.purge_response(&receipt, deadline).await,
            Reply::Left { count } => Ok(part(count)),
            other => Err(unexpected(&other)),
        }
    }

    /// Proposes one step of a tenant's purge, or of the cancellation of its running jobs, and returns the number of
    /// items that remain. The call as a whole is audited, not its individual steps.
    async fn run_tenancy_step(&self, step: TenancyCommand, deadline: Instant) -> Result<u64, Error> {
        match self.raft().propose(step.into(), deadline).await? {
            Reply::Left { count } => Ok(count),
            Reply::Refused(refusal) => Err(refusal.into()),
            other => Err(unexpected(&other)),
        }
    }

    /// Counts a tenant's finished jobs. The count is incomplete if time runs out.
    async fn count_ended(&self, tenant: TenantId, deadline: Instant) -> Result<u64, Error> {
        let (mut count, mut cursor) = (0, None);
        while Instant::now() + DEADLINE_RESERVE < deadline {
            let store = self.history().clone();
            let filter = JobFilter::default();
            let part = blocking(move || store.history_list(tenant, &filter, cursor, HISTORY_BUDGET, HISTORY_BUDGET));
            let part = part
                .await
                .map_err(|error| Error::Internal(format!("reading the history: {error}")))?;
            let (jobs, next) = part?;
            count += jobs.len() as u64;
            if next.is_none() {
                break;
            }
            cursor = next;
        }
        Ok(count)
    }

    /// Builds the response for a completed tenant purge, including its audit record.
    async fn purge_response(
        &self,
        receipt: &PurgeReceipt,
        deadline: Instant,
    ) -> Result<v1::PurgeTenantResponse, Error> {
        // The purge is complete, so a failure to read its record must not be reported as "not done".
        let seen = self.linearize(deadline).await;
        seen.map_err(|error| Error::Unknown(format!("reading the receipt: {error}")))?;
        let record = self.audit_record(receipt.record, deadline).await?;
        let receipt = v1::PurgeReceipt {
            live_jobs: receipt.live_jobs,
            ended_jobs: receipt.ended_jobs,
            keys: receipt.keys,
            limits: receipt.limits,
            at: self.time_of_day().of(receipt.at),
            record,
        };
        Ok(v1::PurgeTenantResponse {
            left: 0,
            receipt: Some(receipt),
        })
    }

    /// Reads a tenant after a change has been applied.
    async fn read_back_tenant(&self, name: &Name, deadline: Instant) -> Result<v1::Tenant, Error> {
        let read_back = async {
            self.linearize(deadline).await?;
            self.tenant(name, deadline).await
        };
        let view = read_back.await;
        let view = view.map_err(|error| Error::Unknown(format!("reading the stored value: {error}")))?;
        Ok(self.describe_tenant(&view))
    }
}
