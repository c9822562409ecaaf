//! Suspends, resumes and purges tenants.

use std::collections::HashMap;
use std::time::Duration;

use muster_core::{JobFilter, Name, PurgeReceipt, Reply, TenancyCommand, TenantId};
use muster_proto::v1;
use muster_store::HistoryCursor;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::api::{Api, unexpected};
use crate::bounds::NOTE_BYTES_MAX;
use crate::caller::Caller;
use crate::errors::Error;
use crate::services::jobs::list::HISTORY_BUDGET;
use crate::validate;

/// How long one `PurgeTenant` call deletes data before it returns the remaining count.
const PURGE_TIME_PER_CALL: Duration = Duration::from_secs(2);
/// How long before its deadline a tenant purge pauses counting finished jobs, so that the call can still complete.
const DEADLINE_RESERVE: Duration = Duration::from_secs(2);
/// The maximum number of finished jobs that a purge reads at once to count them.
const COUNT_PAGE: usize = 1_000;
/// How long a paused count remains valid. Jobs expire from the history in the meantime.
const COUNT_LIFETIME: Duration = Duration::from_secs(45);

/// The incomplete counts of finished jobs, which the next `PurgeTenant` call on this node continues. The key includes the
/// number of jobs that the tenant has accepted, so that a count restarts if the tenant was resumed and used.
#[derive(Default)]
pub(crate) struct PurgeCounts(Mutex<HashMap<(TenantId, u64), PartialCount>>);

struct PartialCount {
    jobs: u64,
    cursor: HistoryCursor,
    at: Instant,
}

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
        let Some(ended_jobs) = self.count_ended(&name, deadline).await? else {
            // A caller may treat 0 as the end of the purge.
            return Ok(part(1));
        };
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

    /// Counts a tenant's finished jobs. Returns `None` if another call must continue the count.
    async fn count_ended(&self, name: &Name, deadline: Instant) -> Result<Option<u64>, Error> {
        let view = self.tenant(name, deadline).await?;
        let (tenant, counts) = (view.id, &self.purge_counts().0);
        let key = (tenant, view.totals.enqueued);
        counts.lock().retain(|_, count| count.at.elapsed() < COUNT_LIFETIME);
        let (mut jobs, mut from) = counts
            .lock()
            .get(&key)
            .map_or((0, None), |count| (count.jobs, Some(count.cursor)));
        loop {
            let page = self.read_history(deadline, move |store| {
                store.history_list(tenant, &JobFilter::default(), from, COUNT_PAGE, HISTORY_BUDGET)
            });
            let (found, next) = page.await?;
            (jobs, from) = (jobs + found.len() as u64, next);
            let Some(cursor) = next else { return Ok(Some(jobs)) };
            let at = Instant::now();
            counts.lock().insert(key, PartialCount { jobs, cursor, at });
            if at + DEADLINE_RESERVE >= deadline {
                return Ok(None);
            }
        }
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
