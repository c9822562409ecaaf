//! Cancelling jobs.

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::{length, optional};
use crate::error::{Error, Result};
use crate::history::JobSearch;
use crate::jobs::id::JobId;
use crate::jobs::states::JobState;
use crate::limits::LimitLevel;

/// Jobs of one call.
const IDS_MAX: usize = 1_000;

/// What became of a cancel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CancelOutcome {
    /// The job did not run, or its handler stopped.
    Cancelled,
    /// Its handler finished all the same.
    Succeeded,
    /// It ended as cancelled, and nobody said how far its last attempt came: what it did outside may have happened or not.
    Unknown,
}

impl CancelOutcome {
    /// In lower case, as in the documentation.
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

/// What came of cancelling many jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Cancelled {
    /// Jobs that did not run and are cancelled now, also by an earlier call.
    pub cancelled: u64,
    /// Jobs that run: their workers are being told.
    pub running: u64,
    /// Of the ids given: how each job stands after it. `None`: the tenant has no such job, or it ended long ago.
    pub states: Vec<Option<JobState>>,
}

/// How long running jobs of a queue or kind have after a cancel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CancelGrace {
    /// Queue or kind.
    pub level: LimitLevel,
    /// Its name.
    pub name: String,
    /// After so long a job that still runs loses its lease.
    pub grace: Duration,
}

impl Client {
    /// Cancels a job: one that waits ends at once; the worker of one that runs is told ([`JobState::Running`] is
    /// returned; [`Self::wait`] for its end).
    pub async fn cancel(&self, id: JobId) -> Result<JobState> {
        self.cancel_one(id, None).await
    }

    /// The same. If the job still runs after `grace`, it loses its lease and ends as cancelled.
    pub async fn cancel_within(&self, id: JobId, grace: Duration) -> Result<JobState> {
        self.cancel_one(id, Some(grace)).await
    }

    /// Cancels a job, waits at most `timeout` for its end and says what became of it. [`Error::StillLive`] when the time passed first,
    /// [`Error::JobEnded`] when it had ended otherwise before.
    pub async fn cancel_and_wait(&self, id: JobId, grace: Duration, timeout: Duration) -> Result<CancelOutcome> {
        self.cancel_within(id, grace).await?;
        let job = self.wait(id, timeout).await?;
        match (job.cancel_outcome, job.state) {
            (Some(outcome), _) => Ok(outcome),
            // It had succeeded before.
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

    /// Cancels many jobs. Without a `grace`, each has that of its kind or queue, if they set one.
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

    /// The same for all live jobs that the filter matches, in as many calls as it takes. It may only have queue, kind, states, tag,
    /// correlation id, batch, parent and origin. `done` has what was done also if this fails midway.
    pub async fn cancel_where(&self, filter: &JobSearch, grace: Option<Duration>, done: &mut Cancelled) -> Result<()> {
        self.cancel_pages(filter, grace, false, done).await
    }

    /// How many jobs [`Self::cancel_where`] would meet now.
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

    /// Returns the token of the next page.
    async fn send_cancel(&self, message: v1::CancelJobsRequest, all: &mut Cancelled) -> Result<String> {
        let response = self.call(rpc!(JobServiceClient::cancel_jobs), message).await?;
        all.cancelled += u64::from(response.cancelled);
        all.running += u64::from(response.running);
        let state = |state: i32| (state != 0).then(|| JobState::from_proto(state));
        all.states.extend(response.states.into_iter().map(state));
        Ok(response.next_page_token)
    }

    /// Says how long running jobs of a queue or kind have after a cancel that names no grace. `None`: as long as their attempts may take.
    pub async fn set_cancel_grace(&self, level: LimitLevel, name: &str, grace: Option<Duration>) -> Result<()> {
        let message = v1::SetCancelGraceRequest {
            level: level.to_proto(),
            name: name.to_owned(),
            grace: grace.map(|grace| length("grace", grace)).transpose()?,
        };
        self.change(rpc!(JobServiceClient::set_cancel_grace), message)
            .await
            .map(drop)
    }

    /// The queues and kinds of the tenant that have one.
    pub async fn cancel_graces(&self) -> Result<Vec<CancelGrace>> {
        let response = self
            .ask(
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
