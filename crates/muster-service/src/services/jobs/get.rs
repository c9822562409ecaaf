//! Reads one job from the live state or the history.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{Core, JobId, JobRow, JobState, Lookup, TenantId};
use muster_proto::v1;
use muster_raft::blocking;
use muster_store::{KnownJob, StateStore};
use tokio::time::Instant;

use crate::api::Api;
use crate::caller::Caller;
use crate::convert;
use crate::errors::Error;
use crate::validate;

/// How long this node can be without a leader before it withholds payloads, because the caller's key may have
/// been revoked in the meantime.
const CUT_OFF: Duration = Duration::from_secs(10);

impl Api {
    pub(crate) async fn get_job(
        &self,
        caller: Caller,
        request: v1::GetJobRequest,
    ) -> Result<v1::GetJobResponse, Error> {
        let id = validate::job_id("id", &request.id)?;
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let row = self.find(tenant, id, caller.deadline).await?;
        let mut job = if self.may_be_revoked(&caller) {
            v1::Job {
                data_withheld: true,
                ..convert::job_without_data(&row)
            }
        } else {
            self.job_view(&row, &caller.access)?
        };
        self.fetch_payload(&row.spec, &mut job, caller.deadline).await;
        self.fill_legacy_redrives(
            std::slice::from_ref(&row),
            std::slice::from_mut(&mut job),
            caller.deadline,
        )
        .await?;
        Ok(v1::GetJobResponse {
            job: Some(job),
            freshness: read.freshness(),
        })
    }

    /// Returns whether this node has been without a leader for so long that it may have missed the revocation of the
    /// caller's key.
    pub(super) fn may_be_revoked(&self, caller: &Caller) -> bool {
        caller.access.is_authenticated() && self.raft().freshness().age.is_none_or(|age| age > CUT_OFF)
    }

    /// Looks up a job of the tenant on this node. Live jobs are checked first, because a job moves from the live state
    /// to the history.
    pub(crate) async fn find(&self, tenant: TenantId, id: JobId, deadline: Instant) -> Result<Arc<JobRow>, Error> {
        let row = match self.look_up(deadline, |core| core.job(id)).await? {
            Some(row) => Some(row),
            None => self.read_history(deadline, move |store| store.history_job(id)).await?,
        };
        // Treat another tenant's job as nonexistent.
        row.filter(|row| row.tenant == tenant).ok_or(Error::JobNotFound(id))
    }

    /// Returns the summary of a tenant's job, which is available even after the job's row has been removed from the
    /// history.
    pub(crate) async fn find_known_job(
        &self,
        tenant: TenantId,
        id: JobId,
        deadline: Instant,
    ) -> Result<Option<KnownJob>, Error> {
        let known = match self.look_up(deadline, |core| core.job(id)).await? {
            Some(row) => Some(KnownJob::from(&*row)),
            None => self.read_history(deadline, move |store| store.known_job(id)).await?,
        };
        Ok(known.filter(|known| known.tenant == tenant))
    }

    /// Runs a query of the live jobs, and reads any cold jobs on a blocking thread.
    pub(crate) async fn look_up<T: Send + 'static>(
        &self,
        deadline: Instant,
        query: impl FnOnce(&Core) -> Lookup<T>,
    ) -> Result<T, Error> {
        match self.raft().read_intact(query).map_err(|_| Error::Stopping)? {
            Lookup::Ready(found) => Ok(found),
            Lookup::Pending(read) => read_cold(deadline, move || Ok(read()?)).await,
        }
    }

    /// Returns the state of each of these jobs, or `None` for a job that is not a live job of the tenant.
    pub(crate) async fn live_states(
        &self,
        tenant: TenantId,
        jobs: &[JobId],
        deadline: Instant,
    ) -> Result<Vec<Option<JobState>>, Error> {
        let states = self
            .look_up(deadline, |core| core.job_states(jobs.iter().copied()))
            .await?;
        let own = |(owner, state)| (owner == tenant).then_some(state);
        Ok(states.into_iter().map(|job| job.and_then(own)).collect())
    }

    /// Reads the history on a blocking thread, so that other calls are not delayed.
    pub(crate) async fn read_history<T: Send + 'static>(
        &self,
        deadline: Instant,
        read: impl FnOnce(&StateStore) -> muster_store::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let store = self.history().clone();
        let search = blocking(move || read(&store));
        match tokio::time::timeout_at(deadline, search).await {
            Ok(Ok(found)) => Ok(found?),
            Ok(Err(error)) => Err(Error::Internal(format!("reading the history: {error}"))),
            Err(_) => Err(Error::DeadlinePassed("timed out reading the history")),
        }
    }
}

/// Runs a function that reads cold jobs on a blocking thread.
pub(super) async fn read_cold<T: Send + 'static>(
    deadline: Instant,
    read: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    match tokio::time::timeout_at(deadline, blocking(read)).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => Err(Error::Internal(format!("reading cold jobs: {error}"))),
        Err(_) => Err(Error::DeadlinePassed("timed out reading cold jobs")),
    }
}
