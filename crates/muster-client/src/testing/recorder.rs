//! A test double that responds to an application's calls in place of a cluster, and records them.

use std::collections::{HashMap, VecDeque};
use std::fmt::Write as _;
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use muster_proto::v1;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::Endpoint;

use super::recorded::{RecordedEvent, RecordedJob, lease};
use crate::client::Client;
use crate::connection::interceptor::{Interceptor, Message};
use crate::error::{Error, Result, local};
use crate::jobs::Enqueued;
use crate::jobs::definition::Job;
use crate::jobs::id::JobId;
use crate::jobs::states::JobState;
use crate::worker::{InlineWorker, Worker};

/// Maximum number of recorded jobs, which stops handlers that enqueue jobs endlessly.
const JOBS_MAX: usize = 100_000;
/// Maximum number of jobs, and of bytes per payload, that a failed assertion prints.
const LISTED_JOBS_MAX: usize = 50;
const LISTED_BYTES_MAX: usize = 200;

/// Records the jobs and events that its [client](Self::client) sends, without a cluster. Clones share their records.
///
/// The recorder honours IDs and idempotency keys. It ignores delays, limits, unique keys and retries; test those with a
/// [`super::TestServer`]. Calls other than enqueueing, publishing, `get` and `wait` fail with [`Error::Invalid`].
/// To run a handler that waits for timers, signals, events or child jobs, use [`super::TestContext::run`].
///
/// ```
/// use muster_client::testing::Recorder;
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Welcome { user: u64 }
/// # impl muster_client::Job for Welcome { const KIND: &'static str = "welcome"; type Output = (); }
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() {
/// let recorder = Recorder::new();
/// recorder.client().enqueue(Welcome { user: 7 }).await.unwrap();
/// recorder.assert_enqueued(|job: &Welcome| job.user == 7);
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Recorder(Arc<Mutex<Records>>);

#[derive(Default)]
struct Records {
    jobs: Vec<RecordedJob>,
    states: HashMap<JobId, v1::Job>,
    /// The ID of the recorded job that holds each idempotency key, by tenant and key.
    keys: HashMap<(String, String), JobId>,
    /// The jobs that have not run, oldest first.
    pending: VecDeque<(JobId, v1::JobSpec)>,
    events: Vec<RecordedEvent>,
    inline: Option<InlineWorker>,
}

impl std::fmt::Debug for Recorder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recorder")
            .field("jobs", &self.jobs())
            .finish_non_exhaustive()
    }
}

impl Recorder {
    /// Creates an empty recorder.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a client whose calls go to this recorder. It never opens a connection.
    pub fn client(&self) -> Client {
        Self::client_of(Arc::new(self.clone()))
    }

    /// Returns a client whose calls go to `interceptor`.
    pub(crate) fn client_of(interceptor: Arc<dyn Interceptor>) -> Client {
        let reject =
            |_| async { Err::<TokioIo<TcpStream>, _>(io::Error::other("a recorder has no cluster; use a TestServer")) };
        let connect =
            move |endpoint: Endpoint| async move { endpoint.connect_with_connector(tower::service_fn(reject)).await };
        let mut builder = Client::builder()
            .addresses(["http://recorder.invalid:1"])
            .connector(connect);
        builder.reads_key_variable = false;
        match builder.build(Some(interceptor)) {
            Ok(client) => client,
            Err(error) => unreachable!("the recorder's client settings are valid: {error}"),
        }
    }

    /// Returns all recorded jobs, in the order in which they were enqueued.
    pub fn jobs(&self) -> Vec<RecordedJob> {
        self.0.lock().jobs.clone()
    }

    /// Returns the payloads of the recorded jobs of type `J`, in order.
    pub fn jobs_of<J: Job>(&self) -> Vec<J> {
        self.jobs().iter().filter_map(RecordedJob::decode).collect()
    }

    /// Returns all published events, in order.
    pub fn events(&self) -> Vec<RecordedEvent> {
        self.0.lock().events.clone()
    }

    /// Asserts that exactly one job of type `J` matches, and returns it.
    #[track_caller]
    pub fn assert_enqueued<J: Job>(&self, matches: impl Fn(&J) -> bool) -> RecordedJob {
        self.expect_count(1, matches).remove(0)
    }

    /// Asserts that no job of type `J` matches.
    #[track_caller]
    pub fn assert_not_enqueued<J: Job>(&self, matches: impl Fn(&J) -> bool) {
        self.expect_count(0, matches);
    }

    #[track_caller]
    fn expect_count<J: Job>(&self, count: usize, matches: impl Fn(&J) -> bool) -> Vec<RecordedJob> {
        let mut found = self.jobs();
        let mut listing = String::new();
        for job in found.iter().take(LISTED_JOBS_MAX) {
            let payload = String::from_utf8_lossy(&job.payload[..job.payload.len().min(LISTED_BYTES_MAX)]);
            let _ = write!(listing, "\n  {} {payload}", job.kind);
        }
        found.retain(|job| job.decode().is_some_and(|job| matches(&job)));
        assert!(
            found.len() == count,
            "expected {count} matching jobs of kind {:?}, found {} among:{listing}",
            J::KIND,
            found.len()
        );
        found
    }

    /// Runs each pending job once with the worker's handlers, in order, including the jobs that they create. Returns
    /// the number of jobs that ran.
    ///
    /// If a handler fails, its job is not retried, and this method returns [`Error::JobEnded`] with the failure.
    pub async fn run_all(&self, worker: &Worker) -> Result<usize> {
        let worker = InlineWorker::new(worker);
        let mut count = 0;
        loop {
            let Some(id) = self.0.lock().pending.front().map(|(id, _)| *id) else {
                return Ok(count);
            };
            self.run(&worker, id).await?;
            count += 1;
        }
    }

    /// Makes every later enqueue run its job and that job's children before it returns. If a handler fails, the enqueue
    /// returns [`Error::JobEnded`] with the failure.
    pub fn run_inline(&self, worker: &Worker) {
        self.0.lock().inline = Some(InlineWorker::new(worker));
    }

    /// Runs a job if it is pending, and returns the IDs of its children.
    async fn run(&self, worker: &InlineWorker, id: JobId) -> Result<Vec<JobId>> {
        let Some(spec) = self.0.lock().start(id) else {
            return Ok(Vec::new());
        };
        let tenant = spec.tenant.clone();
        let outcome = worker.run(self.client(), id, lease(spec)).await;
        let mut records = self.0.lock();
        let job = records.states.entry(id).or_default();
        match outcome {
            Ok((result, children)) => {
                job.set_state(v1::JobState::Succeeded);
                job.result = result;
                let children = children.into_iter().map(|spec| Ok(records.accept(&tenant, spec)?.id));
                children.collect()
            }
            Err(error) => {
                let error = v1::JobError {
                    class: error.class().to_owned(),
                    message: error.message().to_owned(),
                    details: error.details().to_owned(),
                };
                job.set_state(v1::JobState::Dead);
                job.error = Some(error.clone());
                Err(Error::JobEnded {
                    id: id.to_string(),
                    state: JobState::Dead,
                    failure: Some(error.into()),
                })
            }
        }
    }

    async fn submit(&self, tenant: &str, spec: v1::JobSpec) -> Result<Enqueued> {
        let enqueued = self.0.lock().accept(tenant, spec)?;
        let inline = self.0.lock().inline.clone();
        if let Some(worker) = inline {
            let mut ids = VecDeque::from([enqueued.id]);
            while let Some(id) = ids.pop_front() {
                ids.extend(self.run(&worker, id).await?);
            }
        }
        Ok(enqueued)
    }

    async fn submit_all(&self, tenant: &str, specs: &[v1::JobSpec]) -> Result<Vec<v1::Enqueued>> {
        let mut accepted = Vec::new();
        for spec in specs {
            let Enqueued { id, state, existed } = self.submit(tenant, spec.clone()).await?;
            let (id, state) = (id.to_string(), state.to_proto());
            accepted.push(v1::Enqueued { id, state, existed });
        }
        Ok(accepted)
    }

    async fn handle_request(&self, tenant: &str, request: Message) -> Result<Option<Message>> {
        let response: Message = if let Some(request) = request.downcast_ref::<v1::EnqueueManyRequest>() {
            let accepted = self.submit_all(tenant, &request.jobs).await?.into_iter();
            let results = accepted.map(|job| v1::EnqueueResult {
                result: Some(v1::enqueue_result::Result::Job(job)),
            });
            Box::new(v1::EnqueueManyResponse {
                results: results.collect(),
            })
        } else if let Some(request) = request.downcast_ref::<v1::ExtendBatchRequest>() {
            let jobs = self.submit_all(tenant, &request.jobs).await?;
            Box::new(v1::ExtendBatchResponse { jobs })
        } else if request.is::<v1::KeepStepRequest>() {
            Box::new(v1::KeepStepResponse::default())
        } else if let Some(request) = request.downcast_ref::<v1::PublishEventRequest>() {
            self.0.lock().events.push(RecordedEvent {
                name: request.name.clone(),
                key: request.key.clone(),
                payload: request.payload.clone().unwrap_or_default().data,
            });
            Box::new(v1::PublishEventResponse {
                id: request.id.clone(),
                ..v1::PublishEventResponse::default()
            })
        } else if let Some(request) = request.downcast_ref::<v1::GetJobRequest>() {
            let job = Some(self.0.lock().find(tenant, &request.id)?);
            Box::new(v1::GetJobResponse { job, freshness: None })
        } else if let Some(request) = request.downcast_ref::<v1::WaitJobRequest>() {
            let job = self.0.lock().find(tenant, &request.id)?;
            if !JobState::from_proto(job.state).is_terminal() {
                return Err(invalid(format!(
                    "job {} has not run, so this wait cannot end; call run_all first",
                    job.id
                )));
            }
            Box::new(v1::WaitJobResponse { job: Some(job) })
        } else {
            return Ok(None);
        };
        Ok(Some(response))
    }
}

impl Records {
    fn accept(&mut self, tenant: &str, mut spec: v1::JobSpec) -> Result<Enqueued> {
        if self.jobs.len() >= JOBS_MAX {
            return Err(invalid(format!(
                "the limit of {JOBS_MAX} recorded jobs has been reached"
            )));
        }
        let job = RecordedJob::new(tenant, spec.clone());
        let id = match &job.idempotency_key {
            Some(key) => *self.keys.entry((job.tenant.clone(), key.clone())).or_insert(job.id),
            None => job.id,
        };
        if let Some(original) = self.states.get(&id) {
            let state = JobState::from_proto(original.state);
            return Ok(Enqueued {
                id,
                state,
                existed: true,
            });
        }
        (spec.id, spec.tenant) = (id.to_string(), job.tenant.clone());
        let state = v1::Job {
            id: spec.id.clone(),
            tenant: spec.tenant.clone(),
            queue: spec.queue.clone(),
            kind: spec.kind.clone(),
            payload: spec.payload.clone(),
            metadata: spec.metadata.clone(),
            state: v1::JobState::Available.into(),
            ..v1::Job::default()
        };
        self.states.insert(id, state);
        self.pending.push_back((id, spec));
        self.jobs.push(job);
        let state = JobState::Available;
        Ok(Enqueued {
            id,
            state,
            existed: false,
        })
    }

    fn start(&mut self, id: JobId) -> Option<v1::JobSpec> {
        let position = self.pending.iter().position(|(pending, _)| *pending == id)?;
        let job = self.states.get_mut(&id)?;
        job.set_state(v1::JobState::Running);
        job.attempts = 1;
        self.pending.remove(position).map(|(_, spec)| spec)
    }

    fn find(&self, tenant: &str, id: &str) -> Result<v1::Job> {
        let job = self.states.get(&id.parse()?).filter(|job| job.tenant == tenant);
        let missing = || local(Code::NotFound, "JOB_NOT_FOUND", format!("job {id} was not recorded"));
        job.cloned().ok_or_else(|| Error::NotDone(Box::new(missing())))
    }
}

impl Interceptor for Recorder {
    fn enqueue<'a>(&'a self, tenant: &'a str, spec: v1::JobSpec) -> BoxFuture<'a, Result<Enqueued>> {
        Box::pin(self.submit(tenant, spec))
    }

    fn respond<'a>(&'a self, tenant: &'a str, request: Message) -> BoxFuture<'a, Result<Option<Message>>> {
        Box::pin(self.handle_request(tenant, request))
    }
}

fn invalid(message: String) -> Error {
    let field = "recorder";
    Error::Invalid { field, message }
}
