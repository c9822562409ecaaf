//! Operator actions: running jobs early, deleting finished jobs, draining workers and watching multiple jobs.

use std::time::Duration;

use futures_util::{Stream, StreamExt};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::worker_service_client::WorkerServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Attempt, Reason, Result, final_error};
use crate::history::JobSearch;
use crate::jobs::id::JobId;
use crate::jobs::views::JobInfo;

/// Maximum number of job IDs in one request to run jobs early or to delete them.
const IDS_MAX: usize = 1_000;

/// A job that a bulk operation did not change, with the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusedJob {
    /// ID of the job.
    pub id: String,
    /// The reason why the job was not changed.
    pub why: Box<Reason>,
}

/// The result of a bulk operation on jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangedJobs {
    /// Number of jobs that are now due or deleted, as the operation requested.
    pub changed: u64,
    /// The requested jobs that could not be changed.
    pub refused: Vec<RefusedJob>,
}

/// An item in the stream from [`Client::watch_jobs`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum JobEvent {
    /// The state of a job after a change, without its payload and result.
    Changed(Box<JobInfo>),
    /// Some updates were dropped, because they arrived faster than they were read or while the client was disconnected.
    /// Use [`Client::search`] to get the current state of the jobs.
    Missed,
}

impl ChangedJobs {
    fn add(&mut self, changed: u32, refused: Vec<v1::RefusedJob>) {
        self.changed += u64::from(changed);
        self.refused.extend(refused.into_iter().map(|job| {
            let why = match Attempt::from_item(job.error.unwrap_or_default()) {
                Attempt::Rejected(why) | Attempt::Retry(why) | Attempt::Unanswered(why) | Attempt::Foreign(why) => why,
            };
            RefusedJob {
                id: job.id,
                why: Box::new(why),
            }
        }));
    }
}

impl Client {
    /// Makes waiting jobs due immediately by skipping the rest of their delay, `run_at` time or backoff. For a
    /// suspended job, completes the earliest timer that it is waiting for.
    ///
    /// Limits, ordering keys and pauses still apply. Running and finished jobs are reported in
    /// [`ChangedJobs::refused`].
    pub async fn run_now(&self, ids: &[JobId]) -> Result<ChangedJobs> {
        let mut done = ChangedJobs::default();
        for ids in ids.chunks(IDS_MAX) {
            let request = v1::RunJobsNowRequest {
                ids: ids.iter().map(ToString::to_string).collect(),
                ..v1::RunJobsNowRequest::default()
            };
            self.send_run_now(request, &mut done).await?;
        }
        Ok(done)
    }

    /// Like [`Self::run_now`], but for all scheduled and retrying jobs that match a filter, using as many calls as
    /// needed.
    ///
    /// The filter may specify only the queue, kind, states, tag, correlation ID, batch, parent and origin. Results are
    /// accumulated in `done`, so they are available even if the operation fails partway through.
    pub async fn run_now_where(&self, filter: &JobSearch, done: &mut ChangedJobs) -> Result<()> {
        self.run_pages(filter, false, done).await
    }

    /// Counts the jobs that [`Self::run_now_where`] would currently make due.
    pub async fn count_run_now(&self, filter: &JobSearch) -> Result<u64> {
        let mut counted = ChangedJobs::default();
        self.run_pages(filter, true, &mut counted).await?;
        Ok(counted.changed)
    }

    async fn run_pages(&self, filter: &JobSearch, dry_run: bool, done: &mut ChangedJobs) -> Result<()> {
        let mut request = v1::RunJobsNowRequest {
            filter: Some(filter.to_filter()?),
            dry_run,
            ..v1::RunJobsNowRequest::default()
        };
        loop {
            request.page_token = self.send_run_now(request.clone(), done).await?;
            if request.page_token.is_empty() {
                return Ok(());
            }
        }
    }

    /// Sends one request to make jobs due immediately, adds its results to `done`, and returns the token of the next
    /// page.
    async fn send_run_now(&self, message: v1::RunJobsNowRequest, done: &mut ChangedJobs) -> Result<String> {
        let response = self.change(rpc!(JobServiceClient::run_jobs_now), message).await?;
        done.add(response.changed, response.refused);
        Ok(response.next_page_token)
    }

    /// Deletes finished jobs from the history immediately.
    ///
    /// Their IDs and idempotency keys remain reserved for as long as they would have without the deletion. Unfinished
    /// jobs, and dead jobs that are blocking an ordering key, are reported in [`ChangedJobs::refused`].
    pub async fn delete_jobs(&self, ids: &[JobId]) -> Result<ChangedJobs> {
        let mut done = ChangedJobs::default();
        for ids in ids.chunks(IDS_MAX) {
            let message = v1::DeleteJobsRequest {
                ids: ids.iter().map(ToString::to_string).collect(),
            };
            let response = self.call(rpc!(JobServiceClient::delete_jobs), message).await?;
            done.add(response.deleted, response.refused);
        }
        Ok(done)
    }

    /// Stops assigning jobs to a worker and notifies the worker.
    ///
    /// `session_id` comes from [`crate::WorkerInfo`]. The worker's running jobs continue, and their number is returned.
    pub async fn drain_worker(&self, session_id: &str) -> Result<u32> {
        let message = v1::DrainWorkerRequest {
            session_id: session_id.to_owned(),
        };
        let response = self.change(rpc!(WorkerServiceClient::drain_worker), message).await?;
        Ok(response.running)
    }

    /// Streams an update whenever a job that matches the filter changes.
    ///
    /// The stream covers every change from the time this call returns, and continues until it is dropped or fails.
    /// Changes to a job that occur faster than they are read are coalesced into the latest state. The filter may
    /// specify only the queue, kind, states, tag, correlation ID, batch, parent and origin.
    pub async fn watch_jobs(
        &self,
        filter: &JobSearch,
    ) -> Result<impl Stream<Item = Result<JobEvent>> + Send + 'static + use<>> {
        let mut state = WatchJobs {
            client: self.clone(),
            filter: filter.to_filter()?,
            stream: None,
            next: None,
            finished: false,
        };
        state.open().await?;
        let events = futures_util::stream::unfold(state, |mut watch| async move {
            watch.next().await.map(|event| (event, watch))
        });
        Ok(events.fuse())
    }
}

struct WatchJobs {
    client: Client,
    filter: v1::JobFilter,
    stream: Option<tonic::Streaming<v1::WatchJobsResponse>>,
    /// A job update that was received but not yet returned to the caller. It is returned after any `Missed` event from
    /// the same message.
    next: Option<v1::Job>,
    finished: bool,
}

impl WatchJobs {
    async fn next(&mut self) -> Option<Result<JobEvent>> {
        if self.finished {
            return None;
        }
        loop {
            if let Some(job) = self.next.take() {
                let Ok(job) = self.client.require_job(Some(job)) else {
                    continue;
                };
                return Some(Ok(JobEvent::Changed(Box::new(job))));
            }
            let Some(stream) = &mut self.stream else {
                // Changes that occurred between the old stream and the new one were not delivered.
                let opened = self.open().await.map(|()| JobEvent::Missed);
                self.finished = opened.is_err();
                return Some(opened);
            };
            match stream.message().await {
                Ok(Some(response)) => {
                    self.next = response.job;
                    if response.missed {
                        return Some(Ok(JobEvent::Missed));
                    }
                }
                Ok(None) => self.reopen().await,
                Err(status) => match Attempt::from_status(&status) {
                    Attempt::Rejected(reason) | Attempt::Foreign(reason) => {
                        self.finished = true;
                        return Some(Err(final_error(reason, false)));
                    }
                    Attempt::Retry(_) | Attempt::Unanswered(_) => self.reopen().await,
                },
            }
        }
    }

    async fn open(&mut self) -> Result<()> {
        let message = v1::WatchJobsRequest {
            filter: Some(self.filter.clone()),
        };
        let opened = self.client.open(rpc!(JobServiceClient::watch_jobs), message);
        self.stream = Some(opened.await?);
        Ok(())
    }

    /// Drops the watch stream, so that the next read reopens it. The delay prevents a busy loop if a node closes every
    /// stream immediately.
    async fn reopen(&mut self) {
        self.stream = None;
        tokio::time::sleep(crate::connection::members::jittered(Duration::from_millis(100))).await;
    }
}
