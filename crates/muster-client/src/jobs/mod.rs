//! Enqueueing, reading and awaiting jobs.

pub(crate) mod attempts;
pub(crate) mod backoff;
pub(crate) mod cancel;
pub(crate) mod definition;
pub(crate) mod details;
pub(crate) mod explain;
pub(crate) mod fields;
pub(crate) mod hooks;
pub(crate) mod id;
pub(crate) mod new_job;
pub(crate) mod operate;
pub(crate) mod options;
pub(crate) mod origin;
pub(crate) mod priority;
pub(crate) mod redrive;
pub(crate) mod signal_with_start;
pub(crate) mod signals;
pub(crate) mod stale_reads;
pub(crate) mod states;
pub(crate) mod steps;
pub(crate) mod unique;
pub(crate) mod views;

use std::marker::PhantomData;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use tokio::time::Instant;
use tonic::Code;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::after;
use crate::error::{Attempt, Error, Result, final_error, local};
use crate::history::JobSearch;
use crate::jobs::definition::{Job, RawJob, decode_output};
use crate::jobs::hooks::{level_6_option, unsupported_option};
use crate::jobs::id::JobId;
use crate::jobs::options::Enqueue;
use crate::jobs::stale_reads::{Consistency, WithFreshness};
use crate::jobs::states::JobState;
use crate::jobs::views::{JobInfo, JobPage};
use crate::producer::Entry;
use crate::spans;

/// Maximum number of jobs in one atomic (all-or-nothing) enqueue call.
const MANY_MAX: usize = 10_000;
/// Maximum duration of each long-poll call while the client waits for a job to finish, so that an unresponsive node is
/// detected.
const WAIT_SLICE: Duration = Duration::from_secs(20);

/// The result of a successful enqueue. The job has been synced to disk on a majority of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Enqueued {
    /// ID of the job. For a duplicate, this is the ID of the original job.
    pub id: JobId,
    /// State of the job when it was accepted.
    pub state: JobState,
    /// True if the job existed before this call: it has the same ID or idempotency key, or it holds the same unique
    /// key.
    pub existed: bool,
}

impl Enqueued {
    /// Converts an enqueue response. `sent_id` is the ID from the request, which avoids parsing the returned ID in the
    /// usual case that the job is new.
    pub(crate) fn from_proto(enqueued: &v1::Enqueued, sent_id: JobId) -> Self {
        let id = if enqueued.existed {
            enqueued.id.parse().unwrap_or(sent_id)
        } else {
            sent_id
        };
        Self {
            id,
            state: JobState::from_proto(enqueued.state),
            existed: enqueued.existed,
        }
    }
}

/// A handle to an enqueued job of type `J`.
pub struct JobHandle<J> {
    client: Client,
    enqueued: Enqueued,
    kind: PhantomData<fn() -> J>,
}

impl<J> Clone for JobHandle<J> {
    fn clone(&self) -> Self {
        Self {
            client: self.client.clone(),
            enqueued: self.enqueued,
            kind: PhantomData,
        }
    }
}

impl<J> std::fmt::Debug for JobHandle<J> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.enqueued.fmt(f)
    }
}

impl<J: Job> JobHandle<J> {
    fn new(client: Client, enqueued: Enqueued) -> Self {
        Self {
            client,
            enqueued,
            kind: PhantomData,
        }
    }

    /// Returns the job's ID.
    pub fn id(&self) -> JobId {
        self.enqueued.id
    }

    /// Returns true if the job existed before the enqueue call.
    pub fn existed(&self) -> bool {
        self.enqueued.existed
    }

    /// Returns the result of the enqueue call.
    pub fn enqueued(&self) -> Enqueued {
        self.enqueued
    }

    /// Fetches the job's current state.
    pub async fn get(&self) -> Result<JobInfo> {
        self.client.get(self.enqueued.id).await
    }

    /// Waits up to `timeout` for the job to finish, and returns the handler's output.
    ///
    /// Fails with [`Error::JobEnded`] if the job finishes without succeeding, and with [`Error::StillLive`] if the
    /// timeout elapses first.
    pub async fn wait(&self, timeout: Duration) -> Result<J::Output> {
        self.client.wait_output::<J>(self.enqueued.id, timeout).await
    }

    /// Cancels the job. See [`Client::cancel`].
    pub async fn cancel(&self) -> Result<JobState> {
        self.client.cancel(self.enqueued.id).await
    }
}

/// A filter for [`Client::list`]. An unset field matches all jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct ListJobs {
    /// Selects jobs in this queue.
    pub queue: Option<String>,
    /// Selects jobs of this kind.
    pub kind: Option<String>,
    /// Selects jobs in any of these states. If empty, matches all states.
    pub states: Vec<JobState>,
    /// Maximum number of jobs per page, from 1 to 1,000. 0 means 100.
    pub page_size: u32,
    /// The [`JobPage::next`] token from the previous page.
    pub page: Option<String>,
}

impl Client {
    /// Enqueues a job. `Ok` means that the job has been synced to disk on a majority of nodes and will run.
    ///
    /// Concurrent calls are batched into shared frames, so many tasks that each await one enqueue achieve high
    /// throughput. If the connection breaks, the call is retried with the same ID until its deadline.
    /// [`Error::Unknown`] means that the job may have been enqueued.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the job may or may not be enqueued; other callers are not affected. To resolve the
    /// outcome, set [`Enqueue::id`] in advance and retry the call with the same ID.
    pub async fn enqueue<J: Job>(&self, job: J) -> Result<JobHandle<J>> {
        self.enqueue_with(job, Enqueue::new()).await
    }

    /// Enqueues a job with the given options. See [`Self::enqueue`].
    pub async fn enqueue_with<J: Job>(&self, job: J, options: Enqueue) -> Result<JobHandle<J>> {
        let deadline = self.deadline_for_call(options.call_deadline());
        let (id, spec) = options.typed(&job)?;
        drop(job);
        let owner = self.tenant_client(&spec)?;
        let enqueued = self.submit(id, spec, deadline).await?;
        Ok(JobHandle::new(owner, enqueued))
    }

    /// Waits for a job's output like [`JobHandle::wait`], for a job that has no handle, such as one created by a
    /// workflow, an event rule or a batch.
    pub async fn wait_output<J: Job>(&self, id: JobId, timeout: Duration) -> Result<J::Output> {
        let job = self.wait(id, timeout).await?;
        if job.state == JobState::Succeeded {
            return decode_output::<J>(&job.result);
        }
        Err(Error::JobEnded {
            id: job.id,
            state: job.state,
            failure: job.failure,
        })
    }

    /// Prepares a job for the client's send queue, encrypting the payload if the client has a keyring.
    fn entry(&self, id: JobId, mut spec: v1::JobSpec) -> Result<Entry> {
        self.codec().seal_job(self.tenant(), &mut spec)?;
        Ok(Entry::new(id, spec))
    }

    async fn submit(&self, id: JobId, mut spec: v1::JobSpec, deadline: Instant) -> Result<Enqueued> {
        self.check_option(level_6_option([&spec])).await?;
        let sending = spans::send([&mut spec]);
        let entry = self.entry(id, spec)?;
        let result = match self.interceptor() {
            None => self.producer().enqueue(entry, deadline).await,
            Some(interceptor) => interceptor.enqueue(self.tenant(), entry.into_spec()).await,
        };
        sending.record(&result);
        result
    }

    async fn submit_many(&self, entries: Vec<Entry>) -> Vec<Result<Enqueued>> {
        let Some(interceptor) = self.interceptor() else {
            return self
                .producer()
                .enqueue_many(entries, self.deadline_for_call(None))
                .await;
        };
        let mut results = Vec::with_capacity(entries.len());
        for entry in entries {
            results.push(interceptor.enqueue(self.tenant(), entry.into_spec()).await);
        }
        results
    }

    /// Returns a client for the tenant that owns the job.
    fn tenant_client(&self, spec: &v1::JobSpec) -> Result<Client> {
        if spec.tenant.is_empty() {
            Ok(self.clone())
        } else {
            self.with_tenant(&spec.tenant)
        }
    }

    /// Enqueues a job without a Rust type.
    pub async fn enqueue_raw(&self, job: RawJob, options: Enqueue) -> Result<Enqueued> {
        let deadline = self.deadline_for_call(options.call_deadline());
        let (id, spec) = options.raw(job)?;
        self.submit(id, spec, deadline).await
    }

    /// Enqueues multiple jobs and returns one result per job, in input order. The jobs are sent in the same batched
    /// messages as those of other callers.
    pub async fn enqueue_many<J: Job>(&self, jobs: impl IntoIterator<Item = J>) -> Result<Vec<Result<JobHandle<J>>>> {
        let (mut specs, mut owners) = (Vec::new(), Vec::new());
        for job in jobs {
            let (id, spec) = Enqueue::new().typed(&job)?;
            owners.push(self.tenant_client(&spec)?);
            specs.push((id, spec));
        }
        let option = level_6_option(specs.iter().map(|(_, spec)| spec));
        self.check_option(option).await?;
        let sending = spans::send(specs.iter_mut().map(|(_, spec)| spec));
        let entries = specs
            .into_iter()
            .map(|(id, spec)| self.entry(id, spec))
            .collect::<Result<Vec<_>>>()?;
        let results = self.submit_many(entries).await;
        for result in &results {
            sending.record(result);
        }
        Ok(results
            .into_iter()
            .zip(owners)
            .map(|(result, owner)| result.map(|enqueued| JobHandle::new(owner, enqueued)))
            .collect())
    }

    /// Like [`Self::enqueue_many`], but for jobs without a Rust type.
    pub async fn enqueue_many_raw(&self, jobs: impl IntoIterator<Item = (RawJob, Enqueue)>) -> Vec<Result<Enqueued>> {
        let mut entries = Vec::new();
        let mut specs: Vec<_> = jobs.into_iter().map(|(job, options)| options.raw(job)).collect();
        let option = level_6_option(specs.iter().flatten().map(|(_, spec)| spec));
        if let Err(error) = self.check_option(option).await {
            let rejection = || {
                error.reason().map_or_else(
                    || unsupported_option(option.unwrap_or_default()),
                    |reason| Error::NotDone(Box::new(reason.clone())),
                )
            };
            for spec in &mut specs {
                if spec.as_ref().is_ok_and(|(_, spec)| spec.on_failure.is_some()) {
                    *spec = Err(rejection());
                }
            }
        }
        let sending = spans::send(specs.iter_mut().flatten().map(|(_, spec)| spec));
        let invalid: Vec<Option<Error>> = specs
            .into_iter()
            .map(|spec| match spec.and_then(|(id, spec)| self.entry(id, spec)) {
                Ok(entry) => {
                    entries.push(entry);
                    None
                }
                Err(error) => Some(error),
            })
            .collect();
        let sent = self.submit_many(entries).await;
        for result in &sent {
            sending.record(result);
        }
        let mut sent = sent.into_iter();
        let result = |invalid: Option<Error>| invalid.map_or_else(|| sent.next(), |error| Some(Err(error)));
        invalid.into_iter().filter_map(result).collect()
    }

    /// Enqueues jobs atomically, in one log entry: either all of them are enqueued or none is. Accepts 1 to 10,000
    /// jobs, with a total size of at most 16 MiB.
    pub async fn enqueue_all(&self, jobs: impl IntoIterator<Item = (RawJob, Enqueue)>) -> Result<Vec<Enqueued>> {
        let jobs = jobs.into_iter().map(|(job, options)| options.raw(job));
        let (ids, mut specs): (Vec<_>, Vec<_>) = jobs.collect::<Result<Vec<_>>>()?.into_iter().unzip();
        self.check_option(level_6_option(&specs)).await?;
        let sending = spans::send(&mut specs);
        for spec in &mut specs {
            self.codec().seal_job(self.tenant(), spec)?;
        }
        if specs.is_empty() || specs.len() > MANY_MAX {
            return Err(Error::Invalid {
                field: "jobs",
                message: format!("must contain 1 to {MANY_MAX} jobs, got {}", specs.len()),
            });
        }
        let request = v1::EnqueueManyRequest {
            jobs: specs,
            all_or_nothing: true,
        };
        let payloads = request.jobs.iter().filter_map(|job| job.payload.as_ref());
        let bytes = payloads.map(|payload| payload.data.len()).sum();
        let attempt = self.members().timing().attempt_with(bytes);
        let result = self
            .call_until(
                self.deadline_for_call(None),
                attempt,
                rpc!(JobServiceClient::enqueue_many),
                request,
            )
            .await;
        sending.record(&result);
        let (response, maybe_done) = result?;
        let mut accepted = Vec::with_capacity(ids.len());
        let mut rejection = None;
        for (result, id) in response.results.into_iter().zip(&ids) {
            match result.result {
                Some(v1::enqueue_result::Result::Job(enqueued)) => accepted.push(Enqueued::from_proto(&enqueued, *id)),
                // If the call was rejected, one item reports the cause and the others report `OTHER_ITEM_REFUSED`.
                Some(v1::enqueue_result::Result::Error(error))
                    if rejection.is_none() || error.reason != "OTHER_ITEM_REFUSED" =>
                {
                    rejection = Some(Attempt::from_item(error));
                }
                _ => {}
            }
        }
        let result = match rejection {
            Some(Attempt::Rejected(reason) | Attempt::Retry(reason)) => Err(final_error(reason, maybe_done)),
            Some(Attempt::Unanswered(reason) | Attempt::Foreign(reason)) => Err(final_error(reason, true)),
            None if accepted.len() == ids.len() => Ok(accepted),
            None => Err(final_error(
                local(Code::Internal, "BAD_ANSWER", "the response has fewer results than jobs"),
                true,
            )),
        };
        sending.record(&result);
        result
    }

    /// Returns one job, which may be live or finished.
    pub async fn get(&self, id: JobId) -> Result<JobInfo> {
        Ok(self.read_job(id, Consistency::Linearizable).await?.0)
    }

    /// Returns the stack trace or other details of the job's most recent error, or `None` if that error has none.
    pub async fn error_details(&self, id: JobId) -> Result<Option<String>> {
        let message = v1::GetJobRequest {
            id: id.to_string(),
            ..v1::GetJobRequest::default()
        };
        let response = self.read(Consistency::Linearizable, rpc!(JobServiceClient::get_job), message);
        let mut job = response.await?.job.unwrap_or_default();
        self.codec().open_job(&mut job);
        Ok(job
            .attempt_error
            .map(|error| error.details)
            .filter(|details| !details.is_empty()))
    }

    pub(crate) async fn read_job(&self, id: JobId, consistency: Consistency) -> Result<WithFreshness<JobInfo>> {
        let message = v1::GetJobRequest {
            id: id.to_string(),
            consistency: consistency.to_proto(),
        };
        let response = self.read(consistency, rpc!(JobServiceClient::get_job), message).await?;
        Ok((self.require_job(response.job)?, response.freshness))
    }

    /// Returns a page of the tenant's jobs, without payloads. Live jobs come before finished jobs, and each group is
    /// sorted newest first.
    pub async fn list(&self, filter: &ListJobs) -> Result<JobPage> {
        self.search(&filter.into()).await
    }

    pub(crate) async fn read_jobs(
        &self,
        search: &JobSearch,
        consistency: Consistency,
    ) -> Result<WithFreshness<JobPage>> {
        let request = search.to_proto(consistency)?;
        let response = self
            .read(consistency, rpc!(JobServiceClient::list_jobs), request)
            .await?;
        search.check_applied(&response.jobs)?;
        let page = JobPage {
            jobs: response.jobs.into_iter().map(|job| self.job_info(job)).collect(),
            next: (!response.next_page_token.is_empty()).then_some(response.next_page_token),
        };
        Ok((page, response.freshness))
    }

    /// Converts a job from a response, decrypting the fields for which this client has keys.
    pub(crate) fn job_info(&self, mut job: v1::Job) -> JobInfo {
        self.codec().open_job(&mut job);
        JobInfo::from(job)
    }

    pub(crate) fn require_job(&self, job: Option<v1::Job>) -> Result<JobInfo> {
        job.map(|job| self.job_info(job)).ok_or_else(|| {
            final_error(
                local(Code::Internal, "BAD_ANSWER", "the response contains no job"),
                false,
            )
        })
    }

    /// Waits for a job to finish and returns it. Fails with [`Error::StillLive`] if `timeout` elapses first.
    pub async fn wait(&self, id: JobId, timeout: Duration) -> Result<JobInfo> {
        let until = after(Instant::now(), timeout);
        loop {
            let slice = WAIT_SLICE
                .min(until.saturating_duration_since(Instant::now()))
                .max(Duration::from_millis(50));
            let response = self
                .call_until(
                    self.deadline_for_call(None)
                        .max(Instant::now() + slice + Duration::from_secs(1)),
                    slice,
                    rpc!(JobServiceClient::wait_job),
                    v1::WaitJobRequest { id: id.to_string() },
                )
                .await;
            let job = match response {
                Ok((response, _)) => self.require_job(response.job)?,
                Err(error) if error.is_unknown() && Instant::now() < until => continue,
                Err(error) => return Err(error),
            };
            if job.state.is_terminal() {
                return Ok(job);
            }
            if Instant::now() >= until {
                return Err(Error::StillLive {
                    id: job.id,
                    state: job.state,
                });
            }
        }
    }

    /// Streams a job's current state, followed by an update after each change until the job finishes.
    ///
    /// Changes that occur in quick succession, or while the client is reconnecting to another node, are coalesced into
    /// the latest state. The terminal state is always delivered.
    pub fn watch(&self, id: JobId) -> impl Stream<Item = Result<JobInfo>> + Send + 'static {
        let client = self.clone();
        let state = Watch {
            client,
            id,
            stream: None,
            last_index: 0,
            finished: false,
        };
        futures_util::stream::unfold(state, |mut watch| async move {
            watch.next().await.map(|item| (item, watch))
        })
        .fuse()
    }
}

struct Watch {
    client: Client,
    id: JobId,
    stream: Option<tonic::Streaming<v1::WatchJobResponse>>,
    last_index: u64,
    finished: bool,
}

impl Watch {
    async fn next(&mut self) -> Option<Result<JobInfo>> {
        if self.finished {
            return None;
        }
        loop {
            let Some(stream) = &mut self.stream else {
                let message = v1::WatchJobRequest {
                    id: self.id.to_string(),
                };
                let opened = self.client.open(rpc!(JobServiceClient::watch_job), message);
                match opened.await {
                    Ok(stream) => self.stream = Some(stream),
                    Err(error) => {
                        self.finished = true;
                        return Some(Err(error));
                    }
                }
                continue;
            };
            match stream.message().await {
                Ok(Some(response)) => {
                    let Ok(job) = self.client.require_job(response.job) else {
                        continue;
                    };
                    self.finished = job.state.is_terminal();
                    // After a reconnect, the stream repeats the state that was already delivered.
                    if job.changed_index > self.last_index || self.finished {
                        self.last_index = job.changed_index;
                        return Some(Ok(job));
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

    /// Drops the watch stream, so that the next read reopens it. The delay prevents a busy loop if a node closes every
    /// stream immediately.
    async fn reopen(&mut self) {
        self.stream = None;
        tokio::time::sleep(crate::connection::members::jittered(Duration::from_millis(100))).await;
    }
}
