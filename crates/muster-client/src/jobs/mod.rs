//! Calls about jobs.

pub(crate) mod attempts;
pub(crate) mod cancel;
pub(crate) mod definition;
pub(crate) mod explain;
pub(crate) mod id;
pub(crate) mod new_job;
pub(crate) mod operate;
pub(crate) mod origin;
pub(crate) mod priority;
pub(crate) mod stale_reads;
pub(crate) mod states;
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
use crate::error::{Attempt, Error, Result, local, settle};
use crate::history::JobSearch;
use crate::jobs::definition::{Enqueue, Job, RawJob, decode_output};
use crate::jobs::id::JobId;
use crate::jobs::stale_reads::{Answer, Consistency};
use crate::jobs::states::JobState;
use crate::jobs::views::{JobInfo, JobPage};
use crate::producer::Entry;

/// Jobs of one all-or-nothing call at most.
const MANY_MAX: usize = 10_000;
/// A wait is a series of calls no longer than this, so that a silent node is noticed.
const WAIT_SLICE: Duration = Duration::from_secs(20);

/// A job was accepted: synced to disk on a majority of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Enqueued {
    /// Its id; that of the first job when this was a repeat.
    pub id: JobId,
    /// Where it stood when accepted.
    pub state: JobState,
    /// It had been accepted before this call: under this id or idempotency key, or as the holder of this unique key.
    pub existed: bool,
}

impl Enqueued {
    /// `minted` spares parsing the id in the usual case that the server kept it.
    pub(crate) fn from_proto(enqueued: &v1::Enqueued, minted: JobId) -> Self {
        let id = if enqueued.existed {
            enqueued.id.parse().unwrap_or(minted)
        } else {
            minted
        };
        Self {
            id,
            state: JobState::from_proto(enqueued.state),
            existed: enqueued.existed,
        }
    }
}

/// An accepted job of a known type.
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

    /// Its id.
    pub fn id(&self) -> JobId {
        self.enqueued.id
    }

    /// True when it had been accepted before.
    pub fn existed(&self) -> bool {
        self.enqueued.existed
    }

    /// What the acceptance said.
    pub fn enqueued(&self) -> Enqueued {
        self.enqueued
    }

    /// The job as it stands.
    pub async fn get(&self) -> Result<JobInfo> {
        self.client.get(self.enqueued.id).await
    }

    /// Waits at most `timeout` for the handler's output. [`Error::JobEnded`] when the job ended otherwise,
    /// [`Error::StillLive`] when the time passed first.
    pub async fn wait(&self, timeout: Duration) -> Result<J::Output> {
        self.client.wait_output::<J>(self.enqueued.id, timeout).await
    }

    /// See [`Client::cancel`].
    pub async fn cancel(&self) -> Result<JobState> {
        self.client.cancel(self.enqueued.id).await
    }
}

/// Which jobs to list. What is not set matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct ListJobs {
    /// Of this queue.
    pub queue: Option<String>,
    /// Of this kind.
    pub kind: Option<String>,
    /// In one of these states; empty: in any.
    pub states: Vec<JobState>,
    /// Jobs per page, 1–1,000; 0 means 100.
    pub page_size: u32,
    /// [`JobPage::next`] of the page before.
    pub page: Option<String>,
}

impl Client {
    /// Enqueues a job. `Ok`: it is synced to disk on a majority of nodes and will run.
    ///
    /// Concurrent calls share frames, so many tasks that each await one enqueue are fast. A call whose connection breaks
    /// is repeated with the same id until the deadline; [`Error::Unknown`] says that it may have been accepted.
    /// After the future was dropped the job may or may not be accepted; other callers are not hurt. To settle it, choose
    /// [`Enqueue::id`] beforehand and repeat the call with it.
    pub async fn enqueue<J: Job>(&self, job: J) -> Result<JobHandle<J>> {
        self.enqueue_with(job, Enqueue::new()).await
    }

    /// Enqueues a job with options.
    pub async fn enqueue_with<J: Job>(&self, job: J, options: Enqueue) -> Result<JobHandle<J>> {
        let deadline = self.deadline_of(options.call_deadline());
        let (id, spec) = options.typed(&job)?;
        drop(job);
        let owner = self.owner(&spec)?;
        let enqueued = self.producer().enqueue(self.entry(id, spec)?, deadline).await?;
        Ok(JobHandle::new(owner, enqueued))
    }

    /// As [`JobHandle::wait`], for a job that came by something else: a workflow, a rule, a batch.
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

    /// A job on its way to the cluster, encrypted if the client has a keyring.
    fn entry(&self, id: JobId, mut spec: v1::JobSpec) -> Result<Entry> {
        self.codec().seal_job(self.tenant(), &mut spec)?;
        Ok(Entry::new(id, spec))
    }

    /// The client of the tenant that a job is for.
    fn owner(&self, spec: &v1::JobSpec) -> Result<Client> {
        if spec.tenant.is_empty() {
            Ok(self.clone())
        } else {
            self.with_tenant(&spec.tenant)
        }
    }

    /// Enqueues a job without a Rust type.
    pub async fn enqueue_raw(&self, job: RawJob, options: Enqueue) -> Result<Enqueued> {
        let deadline = self.deadline_of(options.call_deadline());
        let (id, spec) = options.raw(job)?;
        self.producer().enqueue(self.entry(id, spec)?, deadline).await
    }

    /// Enqueues many jobs, each with its own result, in the order given. They share frames with other callers.
    pub async fn enqueue_many<J: Job>(&self, jobs: impl IntoIterator<Item = J>) -> Result<Vec<Result<JobHandle<J>>>> {
        let (mut entries, mut owners) = (Vec::new(), Vec::new());
        for job in jobs {
            let (id, spec) = Enqueue::new().typed(&job)?;
            owners.push(self.owner(&spec)?);
            entries.push(self.entry(id, spec)?);
        }
        let results = self.producer().enqueue_many(entries, self.deadline_of(None)).await;
        Ok(results
            .into_iter()
            .zip(owners)
            .map(|(result, owner)| result.map(|enqueued| JobHandle::new(owner, enqueued)))
            .collect())
    }

    /// As [`Self::enqueue_many`], for jobs without a Rust type.
    pub async fn enqueue_many_raw(&self, jobs: impl IntoIterator<Item = (RawJob, Enqueue)>) -> Vec<Result<Enqueued>> {
        let mut entries = Vec::new();
        let invalid: Vec<Option<Error>> = jobs
            .into_iter()
            .map(
                |(job, options)| match options.raw(job).and_then(|(id, spec)| self.entry(id, spec)) {
                    Ok(entry) => {
                        entries.push(entry);
                        None
                    }
                    Err(error) => Some(error),
                },
            )
            .collect();
        let sent = self.producer().enqueue_many(entries, self.deadline_of(None)).await;
        let mut sent = sent.into_iter();
        let result = |invalid: Option<Error>| invalid.map_or_else(|| sent.next(), |error| Some(Err(error)));
        invalid.into_iter().filter_map(result).collect()
    }

    /// Enqueues all of these jobs or none, in one log entry: 1–10,000 jobs, at most 16 MiB.
    pub async fn enqueue_all(&self, jobs: impl IntoIterator<Item = (RawJob, Enqueue)>) -> Result<Vec<Enqueued>> {
        let jobs = jobs.into_iter().map(|(job, options)| options.raw(job));
        let (ids, mut specs): (Vec<_>, Vec<_>) = jobs.collect::<Result<Vec<_>>>()?.into_iter().unzip();
        for spec in &mut specs {
            self.codec().seal_job(self.tenant(), spec)?;
        }
        if specs.is_empty() || specs.len() > MANY_MAX {
            return Err(Error::Invalid {
                field: "jobs",
                message: format!("{} given, allowed are 1 to {MANY_MAX}", specs.len()),
            });
        }
        let request = v1::EnqueueManyRequest {
            jobs: specs,
            all_or_nothing: true,
        };
        let payloads = request.jobs.iter().filter_map(|job| job.payload.as_ref());
        let bytes = payloads.map(|payload| payload.data.len()).sum();
        let attempt = self.members().timing().attempt_with(bytes);
        let (response, maybe_done) = self
            .call_until(
                self.deadline_of(None),
                attempt,
                rpc!(JobServiceClient::enqueue_many),
                request,
            )
            .await?;
        let mut accepted = Vec::with_capacity(ids.len());
        let mut refused = None;
        for (result, id) in response.results.into_iter().zip(&ids) {
            match result.result {
                Some(v1::enqueue_result::Result::Job(enqueued)) => accepted.push(Enqueued::from_proto(&enqueued, *id)),
                // Of a refused call, one item names the cause and the others only point at it.
                Some(v1::enqueue_result::Result::Error(error))
                    if refused.is_none() || error.reason != "OTHER_ITEM_REFUSED" =>
                {
                    refused = Some(Attempt::from_item(error));
                }
                _ => {}
            }
        }
        match refused {
            Some(Attempt::Refused(reason) | Attempt::Retry(reason)) => Err(settle(reason, maybe_done)),
            Some(Attempt::Unanswered(reason) | Attempt::Strange(reason)) => Err(settle(reason, true)),
            None if accepted.len() == ids.len() => Ok(accepted),
            None => Err(settle(
                local(Code::Internal, "BAD_ANSWER", "fewer results than jobs"),
                true,
            )),
        }
    }

    /// A job, live or from history.
    pub async fn get(&self, id: JobId) -> Result<JobInfo> {
        Ok(self.read_job(id, Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_job(&self, id: JobId, consistency: Consistency) -> Result<Answer<JobInfo>> {
        let message = v1::GetJobRequest {
            id: id.to_string(),
            consistency: consistency.to_proto(),
        };
        let response = self.read(consistency, rpc!(JobServiceClient::get_job), message).await?;
        Ok((self.found(response.job)?, response.freshness))
    }

    /// A page of the tenant's jobs, without payloads: live ones first, then ended ones, newest first within each.
    pub async fn list(&self, filter: &ListJobs) -> Result<JobPage> {
        self.search(&filter.into()).await
    }

    pub(crate) async fn read_jobs(&self, search: &JobSearch, consistency: Consistency) -> Result<Answer<JobPage>> {
        let request = search.to_proto(consistency)?;
        let response = self
            .read(consistency, rpc!(JobServiceClient::list_jobs), request)
            .await?;
        let page = JobPage {
            jobs: response.jobs.into_iter().map(|job| self.job_info(job)).collect(),
            next: (!response.next_page_token.is_empty()).then_some(response.next_page_token),
        };
        Ok((page, response.freshness))
    }

    /// A job as the cluster tells it, decrypted as far as this client has the keys.
    fn job_info(&self, mut job: v1::Job) -> JobInfo {
        self.codec().open_job(&mut job);
        JobInfo::from(job)
    }

    pub(crate) fn found(&self, job: Option<v1::Job>) -> Result<JobInfo> {
        job.map(|job| self.job_info(job))
            .ok_or_else(|| settle(local(Code::Internal, "BAD_ANSWER", "the answer has no job"), false))
    }

    /// Waits until the job has ended, at most `timeout`: then [`Error::StillLive`].
    pub async fn wait(&self, id: JobId, timeout: Duration) -> Result<JobInfo> {
        let until = after(Instant::now(), timeout);
        loop {
            let slice = WAIT_SLICE
                .min(until.saturating_duration_since(Instant::now()))
                .max(Duration::from_millis(50));
            let response = self
                .call_until(
                    self.deadline_of(None)
                        .max(Instant::now() + slice + Duration::from_secs(1)),
                    slice,
                    rpc!(JobServiceClient::wait_job),
                    v1::WaitJobRequest { id: id.to_string() },
                )
                .await;
            let job = match response {
                Ok((response, _)) => self.found(response.job)?,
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

    /// The job now, then as it stands after each change until it ends. Changes that follow each other fast, or while a
    /// broken connection is replaced by one to another node, are told as one; the end always is.
    pub fn watch(&self, id: JobId) -> impl Stream<Item = Result<JobInfo>> + Send + 'static {
        let client = self.clone();
        let state = Watch {
            client,
            id,
            stream: None,
            seen: 0,
            ended: false,
        };
        futures_util::stream::unfold(state, |mut watch| async move {
            watch.next().await.map(|item| (item, watch))
        })
        .fuse()
    }

    /// Makes a new job out of a dead one, with fresh budgets. Once: called again it returns that job, which has `existed`.
    pub async fn redrive(&self, id: JobId) -> Result<Enqueued> {
        self.revive(id, String::new()).await
    }

    /// As [`Self::redrive`], with the new job's id given: another one makes another job.
    pub async fn redrive_as(&self, id: JobId, new_id: JobId) -> Result<Enqueued> {
        self.revive(id, new_id.to_string()).await
    }

    /// An empty `new_id` leaves it to the server, which takes the same one each time.
    async fn revive(&self, id: JobId, new_id: String) -> Result<Enqueued> {
        let message = v1::RedriveJobRequest {
            id: id.to_string(),
            new_id,
        };
        let response = self.change(rpc!(JobServiceClient::redrive_job), message).await?;
        let job = response.job.unwrap_or_default();
        let new_id = job
            .id
            .parse()
            .map_err(|_| settle(local(Code::Internal, "BAD_ANSWER", "the answer has no job"), true))?;
        Ok(Enqueued::from_proto(&job, new_id))
    }
}

struct Watch {
    client: Client,
    id: JobId,
    stream: Option<tonic::Streaming<v1::WatchJobResponse>>,
    seen: u64,
    ended: bool,
}

impl Watch {
    async fn next(&mut self) -> Option<Result<JobInfo>> {
        if self.ended {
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
                        self.ended = true;
                        return Some(Err(error));
                    }
                }
                continue;
            };
            match stream.message().await {
                Ok(Some(response)) => {
                    let Ok(job) = self.client.found(response.job) else {
                        continue;
                    };
                    self.ended = job.state.is_terminal();
                    // After a change of node the state already told comes again.
                    if job.changed_index > self.seen || self.ended {
                        self.seen = job.changed_index;
                        return Some(Ok(job));
                    }
                }
                Ok(None) => self.reopen().await,
                Err(status) => match Attempt::from_status(&status) {
                    Attempt::Refused(reason) | Attempt::Strange(reason) => {
                        self.ended = true;
                        return Some(Err(settle(reason, false)));
                    }
                    Attempt::Retry(_) | Attempt::Unanswered(_) => self.reopen().await,
                },
            }
        }
    }

    /// A pause keeps a node that ends every stream at once from being asked without end.
    async fn reopen(&mut self) {
        self.stream = None;
        tokio::time::sleep(crate::connection::members::jittered(Duration::from_millis(100))).await;
    }
}
