//! Job properties that [`JobInfo`] does not include.

use std::time::Duration;

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;

use crate::client::Client;
use crate::compression;
use crate::connection::rpc::rpc;
use crate::encryption::marker;
use crate::error::Result;
use crate::jobs::id::JobId;
use crate::jobs::stale_reads::{Consistency, Stale, StaleReads, WithFreshness};
use crate::jobs::steps::StepInfo;
use crate::jobs::views::{JobInfo, NextJob};

/// The metadata key whose value is `true` for a job in debug mode.
pub(crate) const DEBUG: &str = "muster-debug";
/// The metadata key that holds the ID of the original job, on a job that was created by replaying it.
pub(crate) const REPLAY_OF: &str = "muster-replay-of";

/// A job together with its enqueuer, its checkpoint and other properties that job lists omit. Returned by
/// [`Client::get_details`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobDetails {
    /// The job. Its payload is decompressed if the client can read it.
    pub job: JobInfo,
    /// Size of the payload before this client decompressed it.
    pub compressed_bytes: Option<u64>,
    /// Name of the API key or user that enqueued the job. `None` if the caller did not authenticate.
    pub enqueued_by: Option<String>,
    /// The progress that an attempt last saved, from which the next attempt would resume. Empty once the job has
    /// finished.
    pub checkpoint: Bytes,
    /// The retry delays, if the job's backoff policy is an explicit list, in which case [`JobInfo::backoff`] is `None`.
    /// Empty for other policies.
    pub backoff_list: Vec<Duration>,
    /// All of the job's steps and signals, in the order in which they were recorded. A cluster of release 0.3 reports
    /// none.
    pub timeline: Vec<StepInfo>,
    /// Number of times that the handler has suspended the job. See also [`JobInfo::is_suspended`].
    pub suspensions: u32,
    /// If a step of the job [`JobInfo::parent`] started this job, the name of that step.
    pub parent_step: Option<String>,
    /// Number of times that the handler has continued the job with a new payload.
    pub generation: u32,
    /// Number of signals that the job had not read when it finished. See [`StepInfo::unread`].
    pub unread_signals: u32,
    /// ID of the job that received this job's unread signals. See [`Client::signal_with_start`].
    pub successor: Option<String>,
    /// ID of the job that is enqueued if this job does not succeed.
    pub on_failure: Option<String>,
    /// Specification of the job that `on_failure` identifies.
    pub on_failure_job: Option<Box<NextJob>>,
    /// True if the job becomes dead when an attempt times out.
    pub fail_on_timeout: bool,
}

impl JobDetails {
    /// Returns the ID of the encryption key if the client could not decrypt the checkpoint.
    pub fn checkpoint_key(&self) -> Option<&str> {
        marker::result(&self.checkpoint).map(|(key, _)| key)
    }
}

impl JobInfo {
    /// Returns the ID of the original job if this job is a replay.
    pub fn replay_of(&self) -> Option<&str> {
        self.metadata.get(REPLAY_OF).map(String::as_str)
    }
}

impl Client {
    /// Like [`Client::get`], but also returns who enqueued the job, its timeline of steps, its saved checkpoint and its
    /// list of retry delays, and decompresses the payload.
    pub async fn get_details(&self, id: JobId) -> Result<JobDetails> {
        Ok(self.read_details(id, Consistency::Linearizable).await?.0)
    }

    async fn read_details(&self, id: JobId, consistency: Consistency) -> Result<WithFreshness<JobDetails>> {
        let request = v1::GetJobRequest {
            id: id.to_string(),
            consistency: consistency.to_proto(),
        };
        let mut response: v1::GetJobResponse = self.read(consistency, rpc!(JobServiceClient::get_job), request).await?;
        let timeline = response
            .job
            .as_mut()
            .map_or_else(Vec::new, |job| self.take_timeline(job));
        let message = response.job.as_ref();
        let suspensions = message.map_or(0, |job| job.suspensions);
        let parent_step = message
            .map(|job| job.parent_step.clone())
            .filter(|name| !name.is_empty());
        let enqueued_by = message
            .map(|job| job.enqueued_by.clone())
            .filter(|name| !name.is_empty());
        let (generation, unread_signals) = message.map_or((0, 0), |job| (job.generation, job.unread_signals));
        let fail_on_timeout = message.is_some_and(|job| job.fail_on_timeout);
        let successor = message.map(|job| job.successor.clone()).filter(|id| !id.is_empty());
        let on_failure = message.map(|job| job.on_failure.clone()).filter(|id| !id.is_empty());
        let on_failure_job = message.and_then(|job| {
            let mut hook = job.on_failure_job.clone()?;
            self.codec().open_hook(&job.tenant, &mut hook);
            Some(Box::new(NextJob::from(hook)))
        });
        let checkpoint = message.map_or_default(|job| job.checkpoint.clone());
        let backoff_list = match message.and_then(|job| job.backoff.as_ref()?.policy.as_ref()) {
            Some(v1::backoff::Policy::List(list)) => list
                .delays
                .iter()
                .filter_map(|delay| Duration::try_from(*delay).ok())
                .collect(),
            _ => Vec::new(),
        };
        let mut job = self.require_job(response.job)?;
        let mut compressed_bytes = None;
        if job.encoding.is_some()
            && job.payload_key().is_none()
            && let Ok(payload) = compression::decompress(&job.payload)
        {
            compressed_bytes = Some(job.payload.len() as u64);
            (job.payload, job.encoding) = (payload, None);
        }
        let decrypted = self.codec().open_result(&job.tenant, &job.kind, checkpoint.clone());
        let checkpoint = decrypted.unwrap_or(checkpoint);
        let details = JobDetails {
            job,
            compressed_bytes,
            enqueued_by,
            checkpoint,
            backoff_list,
            timeline,
            suspensions,
            parent_step,
            generation,
            unread_signals,
            successor,
            on_failure,
            on_failure_job,
            fail_on_timeout,
        };
        Ok((details, response.freshness))
    }
}

impl StaleReads<'_> {
    /// Returns a job with its enqueuer, timeline, checkpoint and retry delays, possibly out of date. See
    /// [`Client::get_details`].
    pub async fn get_details(&self, id: JobId) -> Result<Stale<JobDetails>> {
        self.client.read_details(id, Consistency::Stale).await.map(Stale::new)
    }
}
