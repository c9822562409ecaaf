//! Batches, which track any number of jobs as a group and enqueue callback jobs when they finish.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::batch_service_client::BatchServiceClient;
use serde::Serialize;
use tokio::time::Instant;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::{after, optional};
use crate::error::Result;
use crate::jobs::hooks::level_6_option;
use crate::jobs::id::{JobId, id_text};
use crate::jobs::new_job::NewJob;
use crate::jobs::views::{rfc3339, time};

/// The number of batches to request per call when listing batches.
const PAGE: usize = 500;
/// Initial and maximum polling interval while waiting for a batch.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The definition of a new batch. Pass it to [`Client::open_batch`].
///
/// ```no_run
/// # async fn example(client: muster_client::Client) -> muster_client::Result<()> {
/// use muster_client::{Batch, Enqueue, NewJob, RawJob};
///
/// let report = NewJob::raw(RawJob::new("report", "{}"), Enqueue::new())?;
/// let batch = client.open_batch(Batch::new("import").on_success(report)).await?;
/// client.enqueue_raw(RawJob::new("import-row", "1"), Enqueue::new().batch(batch)).await?;
/// client.seal_batch(batch).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Batch {
    id: JobId,
    name: String,
    parent: Option<JobId>,
    on_success: Option<Box<NewJob>>,
    on_complete: Option<Box<NewJob>>,
    on_failure: Option<Box<NewJob>>,
}

impl Batch {
    /// Creates a batch definition. `name` is a human-readable name of up to 128 bytes and does not have to be unique.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }

    /// Sets the batch's ID, so that an application can safely retry the call after a restart.
    pub fn id(mut self, id: JobId) -> Self {
        self.id = id;
        self
    }

    /// Nests the batch in an open parent batch. The parent counts this batch's jobs and callbacks, and does not finish
    /// before it.
    pub fn within(mut self, parent: JobId) -> Self {
        self.parent = Some(parent);
        self
    }

    /// Sets a job to enqueue once, when the batch is sealed (marked as fully populated) and all of its jobs have
    /// succeeded. This may happen only after [`Client::retry_batch`].
    pub fn on_success(mut self, job: NewJob) -> Self {
        self.on_success = Some(job.into());
        self
    }

    /// Sets a job to enqueue once, when the batch first finishes, whatever the outcome.
    pub fn on_complete(mut self, job: NewJob) -> Self {
        self.on_complete = Some(job.into());
        self
    }

    /// Sets a job to enqueue once, when the first job in the batch becomes dead or expires.
    pub fn on_failure(mut self, job: NewJob) -> Self {
        self.on_failure = Some(job.into());
        self
    }
}

/// The lifecycle state of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum BatchState {
    /// The batch has not been sealed (marked as fully populated), so more jobs can be added. Its jobs can already run.
    #[default]
    Open,
    /// The batch is sealed (marked as fully populated), and some of its jobs or nested batches have not finished.
    Running,
    /// The batch was cancelled, and some of its jobs have not finished yet.
    Cancelling,
    /// All jobs succeeded.
    Succeeded,
    /// All jobs have finished, and some are dead or expired.
    Failed,
    /// All jobs have finished. Either the batch was cancelled, or some of its jobs were cancelled and none is dead or
    /// expired.
    Cancelled,
}

impl BatchState {
    /// Returns the name of the state in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Running => "running",
            Self::Cancelling => "cancelling",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }

    pub(crate) fn from_proto(number: i32) -> Self {
        match v1::BatchState::try_from(number) {
            Ok(v1::BatchState::Running) => Self::Running,
            Ok(v1::BatchState::Cancelling) => Self::Cancelling,
            Ok(v1::BatchState::Succeeded) => Self::Succeeded,
            Ok(v1::BatchState::Failed) => Self::Failed,
            Ok(v1::BatchState::Cancelled) => Self::Cancelled,
            _ => Self::Open,
        }
    }
}

/// The current state of a batch. The counts include the jobs in nested batches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BatchInfo {
    /// ID of the batch.
    pub id: String,
    /// Human-readable name of the batch.
    pub name: String,
    /// Lifecycle state of the batch.
    pub state: BatchState,
    /// ID of the parent batch, if any.
    pub parent: Option<String>,
    /// Time at which the batch was opened.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// Time at which the batch finished. `None` while it is in progress.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// Estimated time at which the batch's current jobs will have finished, based on recent throughput.
    #[serde(serialize_with = "rfc3339")]
    pub expected_end: Option<SystemTime>,
    /// Total number of jobs.
    pub jobs: u64,
    /// Number of jobs that have not finished.
    pub pending: u64,
    /// Number of jobs that succeeded.
    pub succeeded: u64,
    /// Number of dead jobs.
    pub dead: u64,
    /// Number of cancelled jobs.
    pub cancelled: u64,
    /// Number of expired jobs.
    pub expired: u64,
    /// Number of times that an unsuccessful job was replaced by a redriven job.
    pub retried: u64,
    /// Number of direct child batches that have not finished.
    pub pending_batches: u32,
    /// The callback set with [`Batch::on_success`], if any.
    pub on_success: Option<BatchCallback>,
    /// The callback set with [`Batch::on_complete`], if any.
    pub on_complete: Option<BatchCallback>,
    /// The callback set with [`Batch::on_failure`], if any.
    pub on_failure: Option<BatchCallback>,
}

/// The status of a batch's callback: a job that is enqueued when the batch succeeds, finishes or has its first failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BatchCallback {
    /// Kind of the callback job.
    pub kind: String,
    /// ID of the callback job. `None` until the callback has been triggered.
    pub job: Option<String>,
}

impl From<v1::Batch> for BatchInfo {
    fn from(batch: v1::Batch) -> Self {
        let given = |id: String| Some(id).filter(|id| !id.is_empty());
        let callback = |callback: v1::BatchCallback| BatchCallback {
            kind: callback.kind,
            job: given(callback.job_id),
        };
        Self {
            id: batch.id,
            name: batch.name,
            state: BatchState::from_proto(batch.state),
            parent: given(batch.parent),
            created_at: time(batch.created_at),
            ended_at: time(batch.ended_at),
            expected_end: time(batch.expected_end),
            jobs: batch.jobs,
            pending: batch.pending,
            succeeded: batch.succeeded,
            dead: batch.dead,
            cancelled: batch.cancelled,
            expired: batch.expired,
            retried: batch.retried,
            pending_batches: batch.pending_batches,
            on_success: batch.on_success.map(callback),
            on_complete: batch.on_complete.map(callback),
            on_failure: batch.on_failure.map(callback),
        }
    }
}

impl Client {
    /// Creates an empty batch and returns its ID.
    ///
    /// Add jobs to it with [`Enqueue::batch`](crate::Enqueue::batch). A retry with the same ID returns the original
    /// batch.
    pub async fn open_batch(&self, batch: Batch) -> Result<JobId> {
        let callbacks = [&batch.on_success, &batch.on_complete, &batch.on_failure];
        let option = level_6_option(callbacks.into_iter().flatten().map(|job| &job.spec));
        self.check_option(option).await?;
        let id = batch.id.to_string();
        let callback = |job: Option<Box<NewJob>>| {
            job.map(|job| job.into_sealed_spec(self.codec(), self.tenant(), &id).map(Box::new))
                .transpose()
        };
        let message = v1::OpenBatchRequest {
            on_success: callback(batch.on_success)?,
            on_complete: callback(batch.on_complete)?,
            on_failure: callback(batch.on_failure)?,
            id,
            name: batch.name,
            parent: id_text(batch.parent),
        };
        self.call(rpc!(BatchServiceClient::open_batch), message).await?;
        Ok(batch.id)
    }

    /// Marks a batch as fully populated.
    ///
    /// Call this after all enqueue calls for the batch have returned. Afterwards, only the batch's own jobs can add
    /// jobs to it.
    pub async fn seal_batch(&self, id: JobId) -> Result<()> {
        let message = v1::SealBatchRequest { id: id.to_string() };
        self.call(rpc!(BatchServiceClient::seal_batch), message).await.map(drop)
    }

    /// Returns an active or recently finished batch. Use [`JobSearch::batch`](crate::JobSearch) to find its jobs.
    pub async fn batch(&self, id: JobId) -> Result<BatchInfo> {
        let message = v1::GetBatchRequest {
            id: id.to_string(),
            check_retry: false,
        };
        let response = self.query(rpc!(BatchServiceClient::get_batch), message).await?;
        Ok(response.batch.unwrap_or_default().into())
    }

    /// Waits for a batch to finish and returns it. If `timeout` elapses first, returns the batch in its current state.
    pub async fn wait_batch(&self, id: JobId, timeout: Duration) -> Result<BatchInfo> {
        let (end, mut pause) = (after(Instant::now(), timeout), POLL_INTERVAL_MIN);
        loop {
            let batch = self.batch(id).await?;
            if batch.ended_at.is_some() || Instant::now() >= end {
                return Ok(batch);
            }
            tokio::time::sleep_until(end.min(Instant::now() + pause)).await;
            pause = POLL_INTERVAL_MAX.min(2 * pause);
        }
    }

    /// Lists up to `limit` direct children of the batch `within`, or top-level batches if that is `None`, newest first.
    pub async fn batches(&self, within: Option<JobId>, limit: usize) -> Result<Vec<BatchInfo>> {
        let mut batches: Vec<BatchInfo> = Vec::new();
        while batches.len() < limit {
            let message = v1::ListBatchesRequest {
                page_size: PAGE.min(limit - batches.len()) as u32,
                after: batches.last().map_or_default(|last| last.id.clone()),
                parent: id_text(within),
            };
            let response = self.query(rpc!(BatchServiceClient::list_batches), message).await?;
            batches.extend(response.batches.into_iter().map(BatchInfo::from));
            if !response.more {
                break;
            }
        }
        Ok(batches)
    }

    /// Closes a batch and its nested batches, and starts cancelling their jobs.
    ///
    /// Running jobs lose their leases after `grace`. Returns the number of jobs that had not finished.
    pub async fn cancel_batch(&self, id: JobId, grace: Option<Duration>) -> Result<u64> {
        let message = v1::CancelBatchRequest {
            id: id.to_string(),
            grace: optional("grace", grace)?,
        };
        let response = self.change(rpc!(BatchServiceClient::cancel_batch), message).await?;
        Ok(response.jobs)
    }

    /// Returns why [`Self::retry_batch`] would be rejected or would redrive no job, as a phrase for display. Returns
    /// `None` if the batch can be retried, or if the server is older than 0.4.
    pub async fn batch_retry_obstacle(&self, id: JobId) -> Result<Option<String>> {
        let message = v1::GetBatchRequest {
            id: id.to_string(),
            check_retry: true,
        };
        let response = self.query(rpc!(BatchServiceClient::get_batch), message).await?;
        Ok(Some(response.retry_obstacle).filter(|obstacle| !obstacle.is_empty()))
    }

    /// Starts a redrive of a batch's dead and expired jobs, and returns the number of such jobs.
    pub async fn retry_batch(&self, id: JobId) -> Result<u64> {
        let message = v1::RetryBatchRequest { id: id.to_string() };
        let response = self.change(rpc!(BatchServiceClient::retry_batch), message).await?;
        Ok(response.jobs)
    }
}
