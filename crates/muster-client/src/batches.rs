//! Batches: any number of jobs that are counted together, and jobs that follow when they have ended.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::batch_service_client::BatchServiceClient;
use serde::Serialize;
use tokio::time::Instant;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::{after, optional};
use crate::error::Result;
use crate::jobs::id::{JobId, id_text};
use crate::jobs::new_job::NewJob;
use crate::jobs::views::{rfc3339, time};

/// Batches of one page.
const PAGE: usize = 500;
/// Between two looks at a batch that is waited for: at first, and at most.
const LOOK_MIN: Duration = Duration::from_millis(20);
const LOOK_MAX: Duration = Duration::from_secs(1);

/// A batch that is to be opened.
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
    /// People see `name`, up to 128 bytes; it need not be unique.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }

    /// Its id, so that a program that starts again can repeat the call.
    pub fn id(mut self, id: JobId) -> Self {
        self.id = id;
        self
    }

    /// It lies within this open batch, which counts its jobs and callbacks too, and does not end before it.
    pub fn within(mut self, parent: JobId) -> Self {
        self.parent = Some(parent);
        self
    }

    /// Enqueued once, when it is sealed and all its jobs have succeeded, perhaps only after [`Client::retry_batch`].
    pub fn on_success(mut self, job: NewJob) -> Self {
        self.on_success = Some(job.into());
        self
    }

    /// Enqueued once, when it ends for the first time, however it does.
    pub fn on_complete(mut self, job: NewJob) -> Self {
        self.on_complete = Some(job.into());
        self
    }

    /// Enqueued once, when its first job dies or expires.
    pub fn on_failure(mut self, job: NewJob) -> Self {
        self.on_failure = Some(job.into());
        self
    }
}

/// Where a batch stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum BatchState {
    /// It is not sealed. Its jobs run already.
    #[default]
    Open,
    /// It is sealed, and jobs or batches within it have not ended.
    Running,
    /// It was cancelled, and jobs have not ended yet.
    Cancelling,
    /// All jobs succeeded.
    Succeeded,
    /// All jobs have ended, and some died or expired.
    Failed,
    /// All jobs have ended. It was cancelled; or some of them were, and none died or expired.
    Cancelled,
}

impl BatchState {
    /// As people write it.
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

/// A batch as it stands. Its counts include the jobs of the batches within it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BatchInfo {
    /// Its id.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// Where it stands.
    pub state: BatchState,
    /// The batch that it lies within.
    pub parent: Option<String>,
    /// When it was opened.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// When it ended; `None`: it goes on.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// When the jobs that it has may have ended, by their recent pace.
    #[serde(serialize_with = "rfc3339")]
    pub expected_end: Option<SystemTime>,
    /// All its jobs.
    pub jobs: u64,
    /// Jobs that have not ended.
    pub pending: u64,
    /// Jobs that succeeded.
    pub succeeded: u64,
    /// Jobs that died.
    pub dead: u64,
    /// Jobs that were cancelled.
    pub cancelled: u64,
    /// Jobs that expired.
    pub expired: u64,
    /// How often a job took the place of one that had ended without success.
    pub retried: u64,
    /// Batches directly within it that have not ended.
    pub pending_batches: u32,
    /// See [`Batch::on_success`].
    pub on_success: Option<BatchCallback>,
    /// See [`Batch::on_complete`].
    pub on_complete: Option<BatchCallback>,
    /// See [`Batch::on_failure`].
    pub on_failure: Option<BatchCallback>,
}

/// A callback of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BatchCallback {
    /// Name of its handler.
    pub kind: String,
    /// Its job; `None`: it has not become due.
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
    /// Makes an empty batch. Jobs come in by [`Enqueue::batch`](crate::Enqueue::batch). A repeat under the same id finds the first one.
    pub async fn open_batch(&self, batch: Batch) -> Result<JobId> {
        let id = batch.id.to_string();
        let callback = |job: Option<Box<NewJob>>| {
            job.map(|job| job.sealed_in(self.codec(), self.tenant(), &id).map(Box::new))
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

    /// Says that all jobs are in; call it when their enqueues have returned. From now on only its own jobs add to the batch.
    pub async fn seal_batch(&self, id: JobId) -> Result<()> {
        let message = v1::SealBatchRequest { id: id.to_string() };
        self.call(rpc!(BatchServiceClient::seal_batch), message).await.map(drop)
    }

    /// A batch that goes on, or ended lately. [`JobSearch::batch`](crate::JobSearch) finds its jobs.
    pub async fn batch(&self, id: JobId) -> Result<BatchInfo> {
        let message = v1::GetBatchRequest { id: id.to_string() };
        let response = self.ask(rpc!(BatchServiceClient::get_batch), message).await?;
        Ok(response.batch.unwrap_or_default().into())
    }

    /// The batch at its end, or as it stands after `timeout`.
    pub async fn wait_batch(&self, id: JobId, timeout: Duration) -> Result<BatchInfo> {
        let (end, mut pause) = (after(Instant::now(), timeout), LOOK_MIN);
        loop {
            let batch = self.batch(id).await?;
            if batch.ended_at.is_some() || Instant::now() >= end {
                return Ok(batch);
            }
            tokio::time::sleep_until(end.min(Instant::now() + pause)).await;
            pause = LOOK_MAX.min(2 * pause);
        }
    }

    /// The batches directly within one, or the outermost ones: the last ones first, at most `limit`.
    pub async fn batches(&self, within: Option<JobId>, limit: usize) -> Result<Vec<BatchInfo>> {
        let mut batches: Vec<BatchInfo> = Vec::new();
        while batches.len() < limit {
            let message = v1::ListBatchesRequest {
                page_size: PAGE.min(limit - batches.len()) as u32,
                after: batches.last().map(|last| last.id.clone()).unwrap_or_default(),
                parent: id_text(within),
            };
            let response = self.ask(rpc!(BatchServiceClient::list_batches), message).await?;
            batches.extend(response.batches.into_iter().map(BatchInfo::from));
            if !response.more {
                break;
            }
        }
        Ok(batches)
    }

    /// Closes a batch and those within it, and begins to cancel their jobs. `grace`: after so long running ones lose their leases. Returns how
    /// many had not ended.
    pub async fn cancel_batch(&self, id: JobId, grace: Option<Duration>) -> Result<u64> {
        let message = v1::CancelBatchRequest {
            id: id.to_string(),
            grace: optional("grace", grace)?,
        };
        let response = self.change(rpc!(BatchServiceClient::cancel_batch), message).await?;
        Ok(response.jobs)
    }

    /// Begins to redrive the jobs of a batch that died or expired. Returns how many those are.
    pub async fn retry_batch(&self, id: JobId) -> Result<u64> {
        let message = v1::RetryBatchRequest { id: id.to_string() };
        let response = self.change(rpc!(BatchServiceClient::retry_batch), message).await?;
        Ok(response.jobs)
    }
}
