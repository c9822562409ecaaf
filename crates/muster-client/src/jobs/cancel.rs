//! Cancelling jobs and configuring cancellation grace periods.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::{duration_to_proto, optional};
use crate::error::{Error, Result};
use crate::history::JobSearch;
use crate::jobs::id::JobId;
use crate::jobs::states::JobState;
use crate::limits::LimitLevel;

/// Maximum number of job IDs in one cancellation request.
const IDS_MAX: usize = 1_000;

/// The outcome of a cancellation request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CancelOutcome {
    /// The job was not running, or its handler stopped as requested.
    Cancelled,
    /// The job's handler completed successfully despite the cancellation request.
    Succeeded,
    /// The job was cancelled, but its last attempt never reported an outcome. The attempt's side effects may or may not
    /// have occurred.
    Unknown,
}

impl CancelOutcome {
    /// Returns the name of the outcome in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cancelled => "cancelled",
            Self::Succeeded => "succeeded",
            Self::Unknown => "unknown",
        }
    }

    pub(crate) fn from_proto(outcome: i32) -> Option<Self> {
        match v1::CancelOutcome::try_from(outcome) {
            Ok(v1::CancelOutcome::Cancelled) => Some(Self::Cancelled),
            Ok(v1::CancelOutcome::Succeeded) => Some(Self::Succeeded),
            Ok(v1::CancelOutcome::Unspecified) => None,
            Ok(v1::CancelOutcome::Unknown) | Err(_) => Some(Self::Unknown),
        }
    }
}

/// The result of cancelling multiple jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Cancelled {
    /// Number of jobs that were not running and are now cancelled, including jobs cancelled by an earlier call.
    pub cancelled: u64,
    /// Number of running jobs whose workers are being asked to stop.
    pub running: u64,
    /// State of each requested job after the call, in request order. `None` if the tenant has no such job or the job
    /// finished long ago.
    pub states: Vec<Option<JobState>>,
    /// The cluster's time when a cancellation by filter started. `None` before release 0.5.
    #[serde(skip)]
    pub started_at: Option<SystemTime>,
}

/// The time that running jobs in a queue or of a kind have to stop after they are cancelled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CancelGrace {
    /// Either [`LimitLevel::Queue`] or [`LimitLevel::Kind`].
    pub level: LimitLevel,
    /// Name of the queue or kind.
    pub name: String,
    /// Time after which a cancelled job that is still running loses its lease.
    pub grace: Duration,
}

impl Client {
    /// Cancels a job and returns its new state.
    ///
    /// A waiting job is cancelled immediately. For a running job, the worker is asked to stop and [`JobState::Running`]
    /// is returned; use [`Self::wait`] to wait until the job has finished.
    pub async fn cancel(&self, id: JobId) -> Result<JobState> {
        self.cancel_one(id, None).await
    }

    /// Cancels a job with a grace period. If the job is still running after `grace`, it loses its lease and is marked
    /// as cancelled.
    pub async fn cancel_within(&self, id: JobId, grace: Duration) -> Result<JobState> {
        self.cancel_one(id, Some(grace)).await
    }

    /// Cancels a job, waits up to `timeout` for it to finish, and returns the outcome.
    ///
    /// Fails with [`Error::StillLive`] if the timeout elapses, and with [`Error::JobEnded`] if the job had already
    /// finished unsuccessfully for another reason.
    pub async fn cancel_and_wait(&self, id: JobId, grace: Duration, timeout: Duration) -> Result<CancelOutcome> {
        self.cancel_within(id, grace).await?;
        let job = self.wait(id, timeout).await?;
        match (job.cancel_outcome, job.state) {
            (Some(outcome), _) => Ok(outcome),
            // The job succeeded before the cancellation request arrived.
            (None, JobState::Succeeded) => Ok(CancelOutcome::Succeeded),
            (None, state) => Err(Error::JobEnded {
                id: job.id,
                state,
                failure: job.failure,
            }),
        }
    }

    async fn cancel_one(&self, id: JobId, grace: Option<Duration>) -> Result<JobState> {
        let message = v1::CancelJobRequest {
            id: id.to_string(),
            grace: optional("grace", grace)?,
        };
        let response = self.call(rpc!(JobServiceClient::cancel_job), message).await?;
        Ok(JobState::from_proto(response.state))
    }

    /// Cancels multiple jobs. If `grace` is `None`, each job uses the grace period of its kind or queue, if one is set.
    pub async fn cancel_many(&self, ids: &[JobId], grace: Option<Duration>) -> Result<Cancelled> {
        let mut all = Cancelled::default();
        for ids in ids.chunks(IDS_MAX) {
            let request = v1::CancelJobsRequest {
                ids: ids.iter().map(ToString::to_string).collect(),
                grace: optional("grace", grace)?,
                ..v1::CancelJobsRequest::default()
            };
            self.send_cancel(request, &mut all).await?;
        }
        Ok(all)
    }

    /// Cancels all live jobs that match a filter, using as many calls as needed.
    ///
    /// The filter may specify only the queue, kind, states, tag, correlation ID, batch, parent and origin. Results are
    /// accumulated in `done`, so they are available even if the operation fails partway through.
    pub async fn cancel_where(&self, filter: &JobSearch, grace: Option<Duration>, done: &mut Cancelled) -> Result<()> {
        self.cancel_pages(filter, grace, false, done).await
    }

    /// Counts the jobs that [`Self::cancel_where`] would currently cancel.
    pub async fn count_cancel(&self, filter: &JobSearch) -> Result<Cancelled> {
        let mut counted = Cancelled::default();
        self.cancel_pages(filter, None, true, &mut counted).await?;
        Ok(counted)
    }

    async fn cancel_pages(
        &self,
        filter: &JobSearch,
        grace: Option<Duration>,
        dry_run: bool,
        done: &mut Cancelled,
    ) -> Result<()> {
        let mut request = v1::CancelJobsRequest {
            filter: Some(filter.to_filter()?),
            grace: optional("grace", grace)?,
            dry_run,
            ..v1::CancelJobsRequest::default()
        };
        loop {
            request.page_token = self.send_cancel(request.clone(), done).await?;
            if request.page_token.is_empty() {
                return Ok(());
            }
        }
    }

    /// Sends one cancellation request, adds its results to `all`, and returns the token of the next page.
    async fn send_cancel(&self, message: v1::CancelJobsRequest, all: &mut Cancelled) -> Result<String> {
        let response = self.call(rpc!(JobServiceClient::cancel_jobs), message).await?;
        all.cancelled += u64::from(response.cancelled);
        all.running += u64::from(response.running);
        all.started_at = all
            .started_at
            .or(response.started_at.and_then(|time| time.try_into().ok()));
        let state = |state: i32| (state != 0).then(|| JobState::from_proto(state));
        all.states.extend(response.states.into_iter().map(state));
        Ok(response.next_page_token)
    }

    /// Sets the default grace period for a queue or kind, which applies to cancellations that do not specify one.
    ///
    /// `None` removes the setting. Without any grace period, a cancelled job can run until its attempt times out.
    pub async fn set_cancel_grace(&self, level: LimitLevel, name: &str, grace: Option<Duration>) -> Result<()> {
        let message = v1::SetCancelGraceRequest {
            level: level.to_proto(),
            name: name.to_owned(),
            grace: grace.map(|grace| duration_to_proto("grace", grace)).transpose()?,
        };
        self.change(rpc!(JobServiceClient::set_cancel_grace), message)
            .await
            .map(drop)
    }

    /// Lists the tenant's queues and kinds that have a default grace period.
    pub async fn cancel_graces(&self) -> Result<Vec<CancelGrace>> {
        let response = self
            .query(
                rpc!(JobServiceClient::list_cancel_graces),
                v1::ListCancelGracesRequest {},
            )
            .await?;
        let grace = |row: v1::CancelGrace| CancelGrace {
            level: LimitLevel::from_proto(row.level()),
            name: row.name,
            grace: row.grace.and_then(|grace| grace.try_into().ok()).unwrap_or_default(),
        };
        Ok(response.graces.into_iter().map(grace).collect())
    }
}
