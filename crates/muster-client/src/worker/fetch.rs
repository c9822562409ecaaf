//! Fetching jobs with unary calls, for short-lived processes such as scripts and serverless functions. A long-running
//! process should use a [`Worker`](crate::Worker).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use tokio::time::Instant;

use super::children::Children;
use super::failure::JobError;
use super::secret;
use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::{after, optional};
use crate::error::Result;
use crate::events::ReceivedEvent;
use crate::jobs::hooks::level_6_option;
use crate::jobs::new_job::NewJob;
use crate::jobs::states::JobState;
use crate::workflows::ParentResult;

/// How long the cluster waits by default for a job to become available before a fetch call returns no jobs.
const DEFAULT_WAIT: Duration = Duration::from_secs(20);

/// Selects the jobs to lease with [`Client::fetch_jobs`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct FetchJobs {
    /// Job kinds that the caller handles. At least one is required.
    pub kinds: Vec<String>,
    /// Queues to fetch from. Each entry is a name, or a prefix followed by `*`. If empty, all queues are used.
    pub queues: Vec<String>,
    /// Number of job slots that the caller has free, up to 100. 0 means 1. Most jobs occupy one slot.
    pub slots: u32,
    /// Maximum time to wait for the first job, up to 60 seconds. Defaults to 20 seconds.
    pub wait: Option<Duration>,
    /// How long each lease lasts without a [`Client::heartbeat`], from 1 second to 31 days. By default, the lease lasts
    /// until the attempt times out.
    pub lease_for: Option<Duration>,
    /// Human-readable name of the worker, such as its host name and process ID.
    pub name: String,
}

/// A job that has been leased for one attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedJob {
    /// ID of the job.
    pub id: String,
    /// The tenant that owns the job.
    pub tenant: String,
    /// Name of the job's queue.
    pub queue: String,
    /// Kind of the job.
    pub kind: String,
    /// Version of the payload's schema.
    pub schema_version: u32,
    /// The payload, which has been decrypted if the client has the key.
    pub payload: Bytes,
    /// Media type of the payload.
    pub content_type: String,
    /// The job's limit keys, which name the rate-limited resources that it uses. One of them can be reported with
    /// [`JobError::throttled`].
    pub limit_keys: Vec<String>,
    /// The metadata with which the job was enqueued.
    pub metadata: BTreeMap<String, String>,
    /// The fencing token, which is greater than that of every earlier attempt of any job.
    pub fence: u64,
    /// Attempt number, starting at 1.
    pub attempt: u32,
    /// The checkpoint that an earlier attempt saved. Empty if there is none.
    pub checkpoint: Bytes,
    /// Maximum time between heartbeats before the job is reassigned. `None` if the job does not require heartbeats.
    pub heartbeat_timeout: Option<Duration>,
    /// Time until the attempt times out. `None` if it has no timeout.
    pub time_left: Option<Duration>,
    /// For a job in a workflow, the outcomes of the jobs that it depends on.
    pub parents: Vec<ParentResult>,
    /// ID of the batch that contains the job, if any. If batches are nested, this is the innermost batch.
    pub batch: Option<String>,
    /// The event that the job waited for, if it was published in time.
    pub event: Option<ReceivedEvent>,
}

impl Client {
    /// Leases jobs to run, waiting until at least one is available. Returns an empty list if the wait times out.
    ///
    /// If a response is lost, the call is retried and leases other jobs. The jobs in the lost response are reassigned
    /// when their leases expire.
    pub async fn fetch_jobs(&self, wanted: &FetchJobs) -> Result<Vec<FetchedJob>> {
        let kind = |kind: &String| v1::WorkerKind {
            kind: kind.clone(),
            ..v1::WorkerKind::default()
        };
        let request = v1::FetchJobsRequest {
            kinds: wanted.kinds.iter().map(kind).collect(),
            queues: wanted.queues.clone(),
            labels: std::collections::HashMap::new(),
            slots: wanted.slots,
            wait: optional("wait", wanted.wait)?,
            lease_for: optional("lease_for", wanted.lease_for)?,
            name: wanted.name.clone(),
            confirms_starts: false,
            reports_signals: false,
            reports: Vec::new(),
        };
        // Allow extra time for the cluster to lease the jobs and send the response.
        let time = wanted
            .wait
            .unwrap_or(DEFAULT_WAIT)
            .saturating_add(self.members().timing().attempt);
        let deadline = self.deadline_for_call(None).max(after(Instant::now(), time));
        let (response, _) = self
            .call_until(deadline, time, rpc!(WorkerServiceClient::fetch_jobs), request)
            .await?;
        Ok(response.jobs.into_iter().map(|job| self.fetched(job)).collect())
    }

    fn fetched(&self, mut job: v1::LeasedJob) -> FetchedJob {
        let checkpoint = secret::open_checkpoint(self.codec(), &mut job);
        let payload = job.payload.unwrap_or_default();
        let encoding = payload.encoding();
        let (data, content_type) = (payload.data, payload.content_type);
        let opened = self.codec().open_job_payload(
            &job.tenant,
            &job.kind,
            &job.metadata,
            data.clone(),
            content_type.clone(),
        );
        let (payload, content_type) = match opened {
            Ok((plain, content_type)) => match crate::compression::decode(plain.clone(), encoding) {
                Ok(decoded) => (decoded, content_type),
                // The media type tells the caller that the data is still compressed.
                Err(_) => (plain, "application/zstd".to_owned()),
            },
            Err(_) => (data, content_type),
        };
        let length = |length: Option<prost_types::Duration>| Duration::try_from(length?).ok();
        let parent = |parent| ParentResult::decrypt_from_proto(parent, &job.tenant, self.codec());
        FetchedJob {
            parents: job.parents.into_iter().map(parent).collect(),
            batch: Some(job.batch).filter(|id| !id.is_empty()),
            event: job
                .event
                .map(|event| self.codec().open_event(&job.tenant, *event).into()),
            id: job.id,
            tenant: job.tenant,
            queue: job.queue,
            kind: job.kind,
            schema_version: job.schema_version,
            payload,
            content_type,
            limit_keys: job.limit_keys,
            metadata: job.metadata.into_iter().collect(),
            fence: job.fence,
            attempt: job.attempt,
            checkpoint,
            heartbeat_timeout: length(job.heartbeat_timeout),
            time_left: length(job.time_left),
        }
    }

    /// Reports the outcome of a fetched job. Fails with `LEASE_LOST` if the caller no longer holds the lease. Safe to
    /// retry.
    pub async fn report(&self, job: &FetchedJob, ended: Result<impl Into<Bytes>, JobError>) -> Result<()> {
        let outcome = match ended {
            Ok(result) => Outcome::Succeeded(v1::Succeeded {
                result: result.into(),
                ..v1::Succeeded::default()
            }),
            Err(error) => error.into_outcome(&job.limit_keys),
        };
        self.report_outcome(job, outcome).await.map(drop)
    }

    /// Reports that a fetched job succeeded, and atomically enqueues its children.
    ///
    /// Returns the job's new state, which is not [`JobState::Succeeded`] if a child was rejected. Returns `None` if the
    /// report had already been accepted.
    pub async fn report_with_children(
        &self,
        job: &FetchedJob,
        result: impl Into<Bytes>,
        children: impl IntoIterator<Item = NewJob>,
    ) -> Result<Option<JobState>> {
        let mut all = Children::default();
        for child in children {
            all.add(self.codec(), &job.tenant, child)?;
        }
        let client = self.with_tenant(&job.tenant)?;
        client.check_option(level_6_option(&all.jobs)).await?;
        let done = v1::Succeeded {
            result: result.into(),
            result_json: None,
            children: all.jobs,
            read_signals: None,
        };
        let state = self.report_outcome(job, Outcome::Succeeded(done)).await?.state;
        Ok((state != 0).then(|| JobState::from_proto(state)))
    }

    async fn report_outcome(&self, job: &FetchedJob, outcome: Outcome) -> Result<v1::ReportAttemptResponse> {
        let message = v1::ReportAttemptRequest {
            report: Some(v1::AttemptReport {
                job_id: job.id.clone(),
                fence: job.fence,
                outcome: Some(secret::seal(
                    self.codec(),
                    (&job.tenant, &job.kind),
                    &job.limit_keys,
                    &job.id,
                    outcome,
                )),
            }),
        };
        let client = self.with_tenant(&job.tenant)?;
        let sent = client.call(rpc!(WorkerServiceClient::report_attempt), message);
        sent.await
    }

    /// Sends a heartbeat for a fetched job.
    ///
    /// Returns true if cancellation has been requested, in which case the caller should stop and report
    /// [`JobError::cancelled`]. Fails with `LEASE_LOST` if the caller no longer holds the lease.
    pub async fn heartbeat(&self, job: &FetchedJob) -> Result<bool> {
        let message = v1::HeartbeatRequest {
            note: Some(v1::JobNote {
                job_id: job.id.clone(),
                fence: job.fence,
                ..v1::JobNote::default()
            }),
        };
        let client = self.with_tenant(&job.tenant)?;
        let sent = client.call(rpc!(WorkerServiceClient::heartbeat), message);
        Ok(sent.await?.cancel_asked)
    }
}
