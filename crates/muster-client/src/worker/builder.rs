//! How a worker is put together.

use std::any::Any;
use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use muster_proto::v1;
use tokio_util::sync::CancellationToken;

use super::context::Context;
use super::failure::JobError;
use super::group::GroupedJob;
use super::handler::{Hook, RawPayload, Registered, Run};
use super::state::State;
use super::stats::{Counters, WorkerStats};
use crate::client::Client;
use crate::connection::metadata::{NAME_RULE, is_name};
use crate::connection::rpc::MESSAGE_MAX;
use crate::duration::length;
use crate::error::{Error, Result};
use crate::jobs::definition::Job;

/// The protocol's bounds.
const NAME_BYTES_MAX: usize = 128;
const LABELS_MAX: usize = 16;
/// A job that waits for others counts as running.
const LINGER_MAX: Duration = Duration::from_mins(1);
/// Orchestrators give a process 30 s to end.
const DRAIN: Duration = Duration::from_secs(25);

/// Stands for every kind.
pub(super) const EVERY: &str = "*";

/// By kind.
pub(super) type Handlers = HashMap<String, Arc<Registered>>;

/// Runs jobs of the kinds it has handlers for. Made by [`Worker::builder`].
pub struct Worker {
    pub(super) client: Client,
    pub(super) hello: v1::WorkerHello,
    pub(super) handlers: Arc<Handlers>,
    pub(super) state: Arc<State>,
    pub(super) concurrency: u32,
    pub(super) prefetch: u32,
    pub(super) drain: Duration,
    pub(super) counters: Arc<Counters>,
    /// Cancelled when an operator drains the worker.
    pub(super) drained: CancellationToken,
    pub(super) end_when_drained: bool,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker")
            .field("name", &self.hello.name)
            .field("kinds", &self.handlers.keys().collect::<Vec<_>>())
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}

impl Worker {
    /// A worker for the client's tenant, on the client's connections.
    pub fn builder(client: &Client) -> WorkerBuilder {
        WorkerBuilder {
            client: client.clone(),
            name: format!("worker-{}", std::process::id()),
            tenants: Vec::new(),
            queues: Vec::new(),
            labels: HashMap::new(),
            handlers: Vec::new(),
            hooks: Vec::new(),
            state: State::default(),
            twice: None,
            concurrency: 16,
            prefetch: 0,
            ttl: Duration::from_secs(10),
            drain: DRAIN,
            end_when_drained: false,
        }
    }

    /// Done when an operator drains this worker (`muster worker drain`): it gets no more jobs then, and ends those that it has. It stays
    /// connected; with [`WorkerBuilder::end_when_drained`] its run ends.
    pub fn drained(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        self.drained.clone().cancelled_owned()
    }

    /// Counts so far. Take a [`Self::stats_handle`] to read them while the worker runs.
    pub fn stats(&self) -> WorkerStats {
        self.counters.snapshot()
    }

    /// Reads the counts, also while the worker runs and after.
    pub fn stats_handle(&self) -> impl Fn() -> WorkerStats + Send + Sync + Clone + 'static {
        let counters = Arc::clone(&self.counters);
        move || counters.snapshot()
    }
}

/// Settings of a [`Worker`].
#[derive(Clone)]
#[must_use]
pub struct WorkerBuilder {
    client: Client,
    name: String,
    tenants: Vec<String>,
    queues: Vec<String>,
    labels: HashMap<String, String>,
    handlers: Vec<Registered>,
    hooks: Vec<Hook>,
    state: State,
    /// A type of which two values were given.
    twice: Option<&'static str>,
    concurrency: u32,
    prefetch: u32,
    ttl: Duration,
    drain: Duration,
    end_when_drained: bool,
}

impl WorkerBuilder {
    /// For people, e.g. host and process id; at most 128 bytes. Default: `worker-` and the process id.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// A tenant to serve besides those named before; `*`: all. Default: the client's.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.tenants.push(tenant.into());
        self
    }

    /// A queue to serve besides those named before, by name or with a trailing `*`. Default: all.
    pub fn queue(mut self, queue: impl Into<String>) -> Self {
        self.queues.push(queue.into());
        self
    }

    /// What the worker is; jobs may require labels. At most 16.
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.insert(key.into(), value.into());
        self
    }

    /// Jobs at once, 1–10,000. Default 16.
    pub fn concurrency(mut self, jobs: u32) -> Self {
        self.concurrency = jobs;
        self
    }

    /// Jobs that are fetched ahead, beyond those that run; both together at most 10,000. Default 0.
    ///
    /// A slot that becomes free then has its next job at once instead of after a round trip through the cluster, which pays for jobs
    /// that take a few milliseconds. A job that was fetched counts as running: its timeout runs, its limits are taken, and nobody else
    /// starts it while this worker is busy. A rate counts when a job is fetched, so fetched ones may start closer together than it says;
    /// and they start although their key is throttled or their kind paused meanwhile.
    pub fn prefetch(mut self, jobs: u32) -> Self {
        self.prefetch = jobs;
        self
    }

    /// Silence after which the cluster runs this worker's jobs elsewhere, 1 s–10 min. Default 10 s.
    pub fn session_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Time that running jobs get after a shutdown was asked for. Default 25 s, so that the worker has said goodbye within the 30 s
    /// that Kubernetes and others give a process. Give those as much more as you give here.
    pub fn drain(mut self, drain: Duration) -> Self {
        self.drain = drain;
        self
    }

    /// Ends the run when an operator has drained the worker and all its jobs have ended. Default: it stays connected and gets no more jobs, so
    /// that whoever restarts it when it ends does not undo the drain.
    pub fn end_when_drained(mut self) -> Self {
        self.end_when_drained = true;
        self
    }

    /// A handler for jobs of type `J`.
    pub fn handler<J, F, Fut>(mut self, handler: F) -> Self
    where
        J: Job,
        F: Fn(J, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<J::Output, JobError>> + Send + 'static,
    {
        self.handlers.push(Registered::typed(handler));
        self
    }

    /// A handler that blocks its thread. A runtime runs at most 512 such at once by default.
    ///
    /// It cannot be dropped midway, so it should look at [`Context::stop_reason`] now and then and return an error when there is one.
    /// Otherwise it goes on after its lease is lost, without effect on the job; the same worker does not begin the next attempt
    /// before it has returned. And it holds up the end of the process: a runtime waits for such threads when `main` returns. A program
    /// that must end in time calls [`std::process::exit`] after [`Worker::run_until`], or makes its runtime itself and ends it with
    /// `shutdown_timeout`.
    pub fn blocking_handler<J, F>(mut self, handler: F) -> Self
    where
        J: Job,
        F: Fn(J, Context) -> std::result::Result<J::Output, JobError> + Send + Sync + 'static,
    {
        self.handlers.push(Registered::blocking(handler));
        self
    }

    /// A handler that takes several jobs of type `J` at once: up to `max_batch`, of one tenant. Together they are faster than one by one, e.g. as
    /// rows of one insert. The first job waits at most `linger` (up to a minute) for others; its timeout runs meanwhile.
    ///
    /// The handler says how each job [ends](GroupedJob::end). What it returns counts for those of which it said nothing: an error is theirs, and
    /// after `Ok` they have failed, too. Each job takes its slot, so [`Self::concurrency`] must be at least `max_batch`; with twice as much a group
    /// forms while another one runs.
    ///
    /// A job that is cancelled, or loses its lease, does not touch the others: its own [`Context`] tells it. The handler is dropped when all jobs
    /// without an outcome have lost their leases.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use muster_client::{Client, GroupedJob, Job, JobError, Worker};
    /// # #[derive(serde::Serialize, serde::Deserialize)]
    /// # struct Row { value: u64 }
    /// # impl Job for Row { const KIND: &'static str = "row"; type Output = (); }
    /// # async fn insert(rows: Vec<&Row>) -> Result<Vec<Result<(), String>>, std::io::Error> { Ok(vec![]) }
    /// # fn example(client: &Client) {
    /// let worker = Worker::builder(client).concurrency(200).group_handler(
    ///     100,
    ///     Duration::from_millis(50),
    ///     |rows: Vec<GroupedJob<Row>>| async move {
    ///         let results = insert(rows.iter().map(|row| &row.job).collect()).await?;
    ///         for (row, result) in rows.into_iter().zip(results) {
    ///             row.end(result.map_err(JobError::permanent));
    ///         }
    ///         Ok(())
    ///     },
    /// );
    /// # }
    /// ```
    pub fn group_handler<J, F, Fut>(mut self, max_batch: u32, linger: Duration, handler: F) -> Self
    where
        J: Job,
        F: Fn(Vec<GroupedJob<J>>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<(), JobError>> + Send + 'static,
    {
        self.handlers.push(Registered::grouped(max_batch, linger, handler));
        self
    }

    /// A handler for jobs of this kind without a Rust type, of any schema version.
    pub fn raw_handler<F, Fut>(mut self, kind: impl Into<String>, handler: F) -> Self
    where
        F: Fn(RawPayload, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<Bytes, JobError>> + Send + 'static,
    {
        let kind = v1::WorkerKind {
            kind: kind.into(),
            min_version: 0,
            max_version: 0,
        };
        self.handlers.push(Registered::raw(kind, handler));
        self
    }

    /// A handler for all jobs that no other handler of this worker takes, whatever their kinds and schema versions: [`Context::kind`] and
    /// [`Context::schema_version`] say what it got. With it the worker takes the jobs of every kind, so nobody sees a mistyped kind as
    /// unroutable.
    pub fn fallback_handler<F, Fut>(self, handler: F) -> Self
    where
        F: Fn(RawPayload, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<Bytes, JobError>> + Send + 'static,
    {
        self.raw_handler(EVERY, handler)
    }

    /// Something that all handlers can use, by its type: [`Context::state`]. One of each type.
    pub fn state<T: Any + Send + Sync>(mut self, value: T) -> Self {
        if !self.state.insert(value) {
            self.twice = Some(std::any::type_name::<T>());
        }
        self
    }

    /// Runs `hook` round each run of a handler, for measures, spans and the like. The hook awaits the run and returns its result, or
    /// another one. Hooks given earlier are further out. When the lease is lost, the hook is dropped with the handler.
    ///
    /// ```no_run
    /// # fn example(client: &muster_client::Client) {
    /// use muster_client::{Context, Run, Worker};
    ///
    /// let worker = Worker::builder(client).around(|context: Context, run: Run| async move {
    ///     let begun = std::time::Instant::now();
    ///     let result = run.await;
    ///     println!("{} took {:?}, ok: {}", context.kind(), begun.elapsed(), result.is_ok());
    ///     result
    /// });
    /// # }
    /// ```
    pub fn around<F, Fut>(mut self, hook: F) -> Self
    where
        F: Fn(Context, Run) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<Bytes, JobError>> + Send + 'static,
    {
        self.hooks
            .push(Arc::new(move |context, run| hook(context, run).boxed()));
        self
    }

    /// Checks the settings.
    pub fn build(self) -> Result<Worker> {
        if !(1..=NAME_BYTES_MAX).contains(&self.name.len()) {
            return invalid(
                "name",
                format!("{} bytes given, allowed are 1 to {NAME_BYTES_MAX}", self.name.len()),
            );
        }
        for tenant in self.tenants.iter().filter(|tenant| *tenant != "*") {
            check_name("tenant", tenant)?;
        }
        for queue in self.queues.iter().filter(|queue| *queue != "*") {
            check_name("queue", queue.strip_suffix('*').unwrap_or(queue))?;
        }
        for handler in self.handlers.iter().filter(|handler| handler.kind.kind != EVERY) {
            check_name("kind", &handler.kind.kind)?;
            if let Some((max_batch, linger)) = handler.group {
                check_group(max_batch, linger, self.concurrency)?;
            }
        }
        if self.labels.len() > LABELS_MAX {
            return invalid(
                "label",
                format!("{} given, allowed are at most {LABELS_MAX}", self.labels.len()),
            );
        }
        if let Some(name) = self.twice {
            return invalid(
                "state",
                format!("two values of type {name} given, allowed is one of each type"),
            );
        }
        if !(1..=10_000).contains(&self.concurrency) {
            return invalid(
                "concurrency",
                format!("{} given, allowed are 1 to 10,000", self.concurrency),
            );
        }
        if self.prefetch > 10_000 - self.concurrency {
            let most = 10_000 - self.concurrency;
            return invalid(
                "prefetch",
                format!(
                    "{} given, allowed are 0 to {most} beside a concurrency of {}",
                    self.prefetch, self.concurrency
                ),
            );
        }
        if !(Duration::from_secs(1)..=Duration::from_mins(10)).contains(&self.ttl) {
            return invalid(
                "session_ttl",
                format!("{:?} given, allowed are 1 s to 10 min", self.ttl),
            );
        }
        if self.handlers.is_empty() {
            return invalid("handler", "a worker needs at least one handler".to_owned());
        }
        let kinds = self.handlers.iter().map(|handler| handler.kind.clone()).collect();
        let counters = Arc::<Counters>::default();
        let mut handlers = Handlers::new();
        for handler in self.handlers {
            let kind = handler.kind.kind.clone();
            let handler = Arc::new(handler.within(&self.hooks, &counters));
            if handlers.insert(kind.clone(), handler).is_some() {
                let of = if kind == EVERY {
                    "all other kinds".to_owned()
                } else {
                    format!("kind {kind:?}")
                };
                return invalid("handler", format!("two handlers for {of}"));
            }
        }
        let hello = v1::WorkerHello {
            name: self.name,
            tenants: self.tenants,
            queues: self.queues,
            kinds,
            labels: self.labels,
            session_ttl: Some(length("session_ttl", self.ttl)?),
            slots: self.concurrency,
            message_bytes_max: MESSAGE_MAX as u32,
        };
        Ok(Worker {
            client: self.client,
            hello,
            handlers: Arc::new(handlers),
            state: Arc::new(self.state),
            concurrency: self.concurrency,
            prefetch: self.prefetch,
            drain: self.drain,
            counters,
            drained: CancellationToken::new(),
            end_when_drained: self.end_when_drained,
        })
    }
}

fn invalid<T>(field: &'static str, message: String) -> Result<T> {
    Err(Error::Invalid { field, message })
}

fn check_group(max_batch: u32, linger: Duration, concurrency: u32) -> Result<()> {
    if !(1..=concurrency).contains(&max_batch) {
        let message = format!("{max_batch} given, allowed are 1 to {concurrency}, the worker's concurrency");
        return invalid("max_batch", message);
    }
    if linger > LINGER_MAX {
        return invalid("linger", format!("{linger:?} given, allowed is at most 1 min"));
    }
    Ok(())
}

fn check_name(field: &'static str, name: &str) -> Result<()> {
    if is_name(name) {
        Ok(())
    } else {
        invalid(field, format!("{name:?} given, {NAME_RULE}"))
    }
}
