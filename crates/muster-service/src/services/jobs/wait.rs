//! Waits for a job to finish, or streams its changes.

use muster_core::{JobId, JobState, TenantId};
use muster_node::{JobChange, JobWatch};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::Api;
use crate::bounds::{STREAM_SILENCE_MAX, WAIT_MAX};
use crate::caller::access::Access;
use crate::caller::deadline;
use crate::caller::{CallContext, ResponseStream};
use crate::errors::{Error, StreamError};
use crate::validate;

impl Api {
    pub(crate) async fn wait_job(
        &self,
        context: CallContext,
        request: v1::WaitJobRequest,
    ) -> Result<v1::WaitJobResponse, Error> {
        let CallContext { access, headers } = context;
        let _permit = self.waits().enter(&access.tenant)?;
        let until = deadline::of_call(&headers, WAIT_MAX);
        let id = validate::job_id("id", &request.id)?;
        let soon = until.min(Instant::now() + self.call_timeout());
        // Subscribe before reading the job, so that no change in between is missed.
        let mut watch = self.node().watch_job(id);
        self.linearize(soon).await?;
        let tenant = self.tenant_id(&access.tenant, soon).await?;
        let mut invalidated = std::pin::pin!(access.clone().credential_invalidated());
        let mut job = self.find(tenant, id, soon).await?;
        while !job.state.is_terminal() {
            let change = tokio::select! {
                change = tokio::time::timeout_at(until, watch.next()) => change,
                error = &mut invalidated => return Err(error),
            };
            match change {
                Ok(Some(JobChange::Ended(row))) => job = row,
                Ok(Some(JobChange::State { .. } | JobChange::Progress)) => {}
                Ok(Some(JobChange::StateReplaced)) => job = self.find(tenant, id, until).await?,
                Ok(None) => return Err(Error::Stopping),
                // The wait has timed out, so return the job's current state.
                Err(_) => {
                    job = self.find(tenant, id, until + self.call_timeout()).await?;
                    break;
                }
            }
        }
        Ok(v1::WaitJobResponse {
            job: Some(self.job_view(&job, &access)?),
        })
    }

    pub(crate) async fn watch_job(
        &self,
        context: CallContext,
        request: v1::WatchJobRequest,
    ) -> Result<ResponseStream<v1::WatchJobResponse>, Error> {
        let caller = self.caller(context)?;
        let permit = self.waits().enter(&caller.tenant)?;
        let id = validate::job_id("id", &request.id)?;
        let watch = self.node().watch_job(id);
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let job = self.find(tenant, id, caller.deadline).await?;
        let next = if job.state.is_terminal() {
            WatchState::Over
        } else {
            WatchState::Watch(watch)
        };
        let first = v1::WatchJobResponse {
            job: Some(self.job_view(&job, &caller.access)?),
        };
        let last_sent = version(&job);
        let access = caller.access.clone();
        let changes = futures::stream::unfold((self.clone(), next, last_sent), move |(api, step, last_sent)| {
            // Hold the permit until the stream is dropped.
            let _ = &permit;
            let access = access.clone();
            async move {
                let WatchState::Watch(watch) = step else {
                    return None;
                };
                let (response, next, last_sent) = api.next_change(watch, &access, tenant, id, last_sent).await;
                Some((response, (api, next, last_sent)))
            }
        });
        let responses = futures::StreamExt::chain(futures::stream::iter([Ok(first)]), changes);
        Ok(caller.access.while_authorized(responses))
    }

    /// Returns the job after its next change, or unchanged after [`STREAM_SILENCE_MAX`]. Clients recognise a repeated
    /// state by its `changed_index`, whereas they may not expect a message without a job.
    async fn next_change(
        &self,
        mut watch: JobWatch,
        access: &Access,
        tenant: TenantId,
        id: JobId,
        last_sent: Version,
    ) -> (Result<v1::WatchJobResponse, StreamError>, WatchState, Version) {
        let repeat_at = Instant::now() + STREAM_SILENCE_MAX;
        loop {
            let job = match tokio::time::timeout_at(repeat_at, watch.next()).await {
                Ok(Some(JobChange::Ended(row))) => Ok(row),
                Ok(Some(JobChange::State { state, attempts })) if Some((state, attempts)) == last_sent => continue,
                Ok(Some(JobChange::State { .. } | JobChange::Progress | JobChange::StateReplaced)) | Err(_) => {
                    self.find(tenant, id, Instant::now() + self.call_timeout()).await
                }
                Ok(None) => Err(Error::Stopping),
            };
            return match job.and_then(|job| Ok((self.job_view(&job, access)?, job))) {
                Ok((view, job)) => {
                    let next = if job.state.is_terminal() {
                        WatchState::Over
                    } else {
                        WatchState::Watch(watch)
                    };
                    let response = v1::WatchJobResponse { job: Some(view) };
                    (Ok(response), next, version(&job))
                }
                Err(error) => (Err(error.into()), WatchState::Over, last_sent),
            };
        }
    }
}

/// The state and attempt count that identify a job's latest update, if they do.
type Version = Option<(JobState, u32)>;

/// Each suspension or continuation resets the attempt count, so such a job can return to the same values.
fn version(job: &muster_core::JobRow) -> Version {
    (job.suspensions == 0 && job.generation() == 0).then_some((job.state, job.attempts))
}

enum WatchState {
    Watch(JobWatch),
    Over,
}
