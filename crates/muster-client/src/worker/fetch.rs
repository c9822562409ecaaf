//! Jobs for programs that run a few and end: scripts, functions, tools. A program that stays runs a [`Worker`](crate::Worker).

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
use crate::jobs::new_job::NewJob;
use crate::jobs::states::JobState;
use crate::workflows::ParentResult;

/// Wait of the cluster when not said.
const WAIT: Duration = Duration::from_secs(20);

/// Which jobs to fetch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct FetchJobs {
    /// What the program can run; at least one.
    pub kinds: Vec<String>,
    /// Of these queues, by name or with a trailing `*`; empty: of all.
    pub queues: Vec<String>,
    /// Slots that it has free, up to 100; 0 means 1. Most jobs take one.
    pub slots: u32,
    /// Longest wait for the first job, up to 60 s. Default: 20 s.
    pub wait: Option<Duration>,
    /// How long a job is the program's without a [`Client::heartbeat`], 1 s–31 days. Default: until its attempt times out.
    pub lease_for: Option<Duration>,
    /// For people, e.g. host and process id.
    pub name: String,
}

/// A job with the right to run it once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedJob {
    /// Its id.
    pub id: String,
    /// Owner.
    pub tenant: String,
    /// Queue.
    pub queue: String,
    /// What it is.
    pub kind: String,
    /// Version of the payload's schema.
    pub schema_version: u32,
    /// The payload, decrypted if the client has the key.
    pub payload: Bytes,
    /// Its media type.
    pub content_type: String,
    /// Its limit keys, one of which can be reported with [`JobError::throttled`].
    pub limit_keys: Vec<String>,
    /// Pairs given at the enqueue.
    pub metadata: BTreeMap<String, String>,
    /// Fencing token: greater than that of every earlier attempt of any job.
    pub fence: u64,
    /// From 1.
    pub attempt: u32,
    /// What an earlier attempt left; empty: nothing.
    pub checkpoint: Bytes,
    /// After so long without a heartbeat it is given to another worker; `None`: it needs none.
    pub heartbeat_timeout: Option<Duration>,
    /// Until the attempt times out; `None`: never.
    pub time_left: Option<Duration>,
    /// Of a job of a workflow: how the jobs ended that it waited for.
    pub parents: Vec<ParentResult>,
    /// The innermost batch that it is of.
    pub batch: Option<String>,
    /// The event that it waited for, if that came.
    pub event: Option<ReceivedEvent>,
}

impl Client {
    /// Fetches jobs to run, and waits for the first one. None: nothing came in time. If the answer is lost, its jobs run elsewhere once their
    /// leases have ended, and the call is repeated for others.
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
        };
        // The jobs have to be given out and to travel, too.
        let time = wanted
            .wait
            .unwrap_or(WAIT)
            .saturating_add(self.members().timing().attempt);
        let deadline = self.deadline_of(None).max(after(Instant::now(), time));
        let (response, _) = self
            .call_until(deadline, time, rpc!(WorkerServiceClient::fetch_jobs), request)
            .await?;
        Ok(response.jobs.into_iter().map(|job| self.fetched(job)).collect())
    }

    fn fetched(&self, mut job: v1::LeasedJob) -> FetchedJob {
        let checkpoint = secret::open_checkpoint(self.codec(), &mut job);
        let payload = job.payload.unwrap_or_default();
        let (data, content_type) = (payload.data, payload.content_type);
        let opened = self.codec().open_job_payload(
            &job.tenant,
            &job.kind,
            &job.metadata,
            data.clone(),
            content_type.clone(),
        );
        let (payload, content_type) = opened.unwrap_or((data, content_type));
        let length = |length: Option<prost_types::Duration>| Duration::try_from(length?).ok();
        let parent = |parent| ParentResult::opened(parent, &job.tenant, self.codec());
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

    /// Says how a fetched job ended. Refused with `LEASE_LOST` if it is not the program's any more. A repeat is safe.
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

    /// Says that a fetched job succeeded, and enqueues its children in the same log entry. Returns the job's state, which is another than
    /// succeeded if a child was refused; `None` if the report had been taken before.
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
        let done = v1::Succeeded {
            result: result.into(),
            result_json: None,
            children: all.jobs,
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

    /// Says that a fetched job still runs. True: somebody wants it cancelled, so stop and report [`JobError::cancelled`]. Refused with
    /// `LEASE_LOST` if it is not the program's any more.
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
