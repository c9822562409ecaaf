//! The [`Worker`] type, and the builder that configures and validates it.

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
use crate::duration::duration_to_proto;
use crate::error::{Error, Result};
use crate::jobs::definition::Job;

/// Limits that the protocol imposes on a worker's name and labels.
const NAME_BYTES_MAX: usize = 128;
const LABELS_MAX: usize = 16;
/// The worker label that holds the ID of the worker's build (application version), by which rollouts route jobs.
const BUILD_LABEL: &str = "muster.build";
/// Maximum time for which a handler that processes jobs in groups may wait for a group to fill. It is limited because a
/// job counts as running while it waits.
const LINGER_MAX: Duration = Duration::from_mins(1);
/// Default timeouts for running jobs to finish at shutdown, for handlers to stop afterwards, and for a handler to count
/// as stuck. The first fits within the 30 seconds that orchestrators give a process to exit.
const DRAIN: Duration = Duration::from_secs(25);
const STOP_GRACE: Duration = Duration::from_millis(500);
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The wildcard kind under which the fallback handler is registered.
pub(super) const ANY_KIND: &str = "*";

/// Registered handlers by job kind.
pub(super) type Handlers = HashMap<String, Arc<Registered>>;

/// Returns the handler of the job's kind and schema version, or else the fallback handler.
pub(super) fn find_handler(handlers: &Handlers, context: &Context) -> Option<Arc<Registered>> {
    let exact = handlers.get(context.kind());
    let fits = exact.filter(|handler| handler.accepts_version(context.schema_version()));
    fits.or_else(|| handlers.get(ANY_KIND)).or(exact).cloned()
}

/// A worker that runs the job kinds for which it has handlers. Create one with [`Worker::builder`].
pub struct Worker {
    pub(super) client: Client,
    pub(super) hello: v1::WorkerHello,
    pub(super) handlers: Arc<Handlers>,
    pub(super) state: Arc<State>,
    pub(super) concurrency: u32,
    pub(super) prefetch: u32,
    pub(super) reconnect_grace: Duration,
    pub(super) drain: Duration,
    pub(super) stop_grace: Duration,
    pub(super) stuck_after: Duration,
    pub(super) health_address: Option<String>,
    pub(super) counters: Arc<Counters>,
    /// A token that is cancelled when an operator drains the worker, so that it receives no more jobs.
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
    /// Returns a builder for a worker that serves the client's tenant, with the client's addresses and credentials.
    pub fn builder(client: &Client) -> WorkerBuilder {
        WorkerBuilder {
            client: client.clone(),
            name: format!("worker-{}", std::process::id()),
            tenants: Vec::new(),
            queues: Vec::new(),
            labels: std::env::var("MUSTER_BUILD")
                .into_iter()
                .filter(|id| !id.is_empty())
                .map(|id| (BUILD_LABEL.to_owned(), id))
                .collect(),
            handlers: Vec::new(),
            hooks: Vec::new(),
            state: State::default(),
            duplicate_state: None,
            concurrency: 16,
            prefetch: 0,
            ttl: Duration::from_secs(10),
            reconnect_grace: Duration::from_secs(5),
            drain: DRAIN,
            stop_grace: STOP_GRACE,
            stuck_after: STUCK_AFTER,
            health_address: None,
            end_when_drained: false,
        }
    }

    /// Returns a future that completes when an operator drains this worker with `muster worker drain`.
    ///
    /// A drained worker receives no more jobs and finishes those that it holds. It stays connected unless
    /// [`WorkerBuilder::end_when_drained`] is set.
    pub fn drained(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        self.drained.clone().cancelled_owned()
    }

    /// Returns the worker's statistics so far. To read them while the worker is running, use [`Self::stats_handle`].
    pub fn stats(&self) -> WorkerStats {
        self.counters.snapshot()
    }

    /// Returns a function that reads the worker's statistics, even while the worker is running or after it has stopped.
    pub fn stats_handle(&self) -> impl Fn() -> WorkerStats + Send + Sync + Clone + 'static {
        let counters = Arc::clone(&self.counters);
        move || counters.snapshot()
    }
}

/// A builder for [`Worker`].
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
    /// The name of a type for which the application registered more than one shared value, which makes `build` fail.
    duplicate_state: Option<&'static str>,
    concurrency: u32,
    prefetch: u32,
    ttl: Duration,
    reconnect_grace: Duration,
    drain: Duration,
    stop_grace: Duration,
    stuck_after: Duration,
    health_address: Option<String>,
    end_when_drained: bool,
}

impl WorkerBuilder {
    /// Sets a human-readable name of up to 128 bytes, such as the host name and process ID. Defaults to `worker-`
    /// followed by the process ID.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Adds a tenant to serve, or `*` for all tenants. By default, the worker serves the client's tenant.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.tenants.push(tenant.into());
        self
    }

    /// Adds a queue to serve, given as a name or as a prefix followed by `*`. By default, the worker serves all queues.
    pub fn queue(mut self, queue: impl Into<String>) -> Self {
        self.queues.push(queue.into());
        self
    }

    /// Adds a label that describes the worker and that jobs can require. At most 16 are allowed.
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.insert(key.into(), value.into());
        self
    }

    /// Sets the ID of the worker's build (application version), by which rollouts route jobs. Defaults to the
    /// environment variable `MUSTER_BUILD`. The ID is reported in the label `muster.build`.
    pub fn build_id(self, id: impl Into<String>) -> Self {
        self.label(BUILD_LABEL, id)
    }

    /// Sets the maximum number of jobs that run concurrently, from 1 to 10,000. Defaults to 16.
    pub fn concurrency(mut self, jobs: u32) -> Self {
        self.concurrency = jobs;
        self
    }

    /// Sets the number of jobs to fetch ahead of the running jobs. Defaults to 0. The sum of this number and the
    /// concurrency must not exceed 10,000.
    ///
    /// With prefetching, a slot that becomes free starts its next job immediately instead of after a round trip to the
    /// cluster. This improves throughput for jobs that take only a few milliseconds.
    ///
    /// A prefetched job counts as running: its timeout is elapsing, it counts towards its limits, and no other worker
    /// can start it while this worker is busy. Rate limits apply when a job is fetched, so prefetched jobs may start
    /// closer together than the rate allows. They also start even if their key is throttled or their kind is paused in
    /// the meantime.
    ///
    /// The worker stops prefetching while it receives jobs under a shared concurrency limit.
    pub fn prefetch(mut self, jobs: u32) -> Self {
        self.prefetch = jobs;
        self
    }

    /// Sets how long the cluster waits without a message from this worker before it reassigns the worker's jobs, from 1
    /// second to 10 minutes. Defaults to 10 seconds.
    pub fn session_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets how long the worker keeps its jobs after its connection breaks, from 0 to 10 minutes. Defaults to 5 seconds. A
    /// value above the [session TTL](Self::session_ttl) is treated as the TTL.
    ///
    /// If the worker reconnects to any node within this time, its jobs continue. The jobs of a killed worker wait just as
    /// long before they run again. With 0, or below feature level 6, the jobs are reassigned when the connection breaks.
    pub fn reconnect_grace(mut self, grace: Duration) -> Self {
        self.reconnect_grace = grace;
        self
    }

    /// Sets how long running jobs have to finish after shutdown is requested.
    ///
    /// The default of 25 seconds lets the worker close its session within the 30 seconds that Kubernetes and similar
    /// systems allow a process. If you increase it, increase that grace period by the same amount.
    pub fn drain(mut self, drain: Duration) -> Self {
        self.drain = drain;
        self
    }

    /// Sets how long handlers have to return when the worker is shutting down, its drain period has elapsed and they
    /// were asked to stop. The worker then hands their jobs back and drops them. Defaults to 500 milliseconds.
    pub fn stop_grace(mut self, grace: Duration) -> Self {
        self.stop_grace = grace;
        self
    }

    /// Sets how long a handler may keep running after its attempt has timed out or lost its lease. Defaults to 30 seconds.
    ///
    /// Only a handler that blocks its thread can do so, and only a new process frees its slots. If such handlers hold at least
    /// half of the slots or keep the worker from taking jobs, the worker shuts down gracefully and **exits the process** with
    /// status 70, so that its process manager restarts it. With [`Duration::MAX`], the worker waits for them indefinitely.
    pub fn stuck_after(mut self, grace: Duration) -> Self {
        self.stuck_after = grace;
        self
    }

    /// Serves `GET /live` and `GET /ready` over HTTP on this address, such as `0.0.0.0:8080`. Each returns 200, or 503 with the
    /// reason as text. [`Worker::run_until`] fails if it cannot listen on the address.
    ///
    /// The worker is live unless a handler has exceeded [`Self::stuck_after`]. It is ready if it is live, has a session, and is
    /// neither blocked, drained nor shutting down.
    pub fn health_address(mut self, address: impl Into<String>) -> Self {
        self.health_address = Some(address.into());
        self
    }

    /// Makes [`Worker::run_until`] return once an operator has drained the worker and all of its jobs have finished.
    ///
    /// By default, a drained worker stays connected without receiving jobs, so that a supervisor does not undo the
    /// drain by restarting it.
    pub fn end_when_drained(mut self) -> Self {
        self.end_when_drained = true;
        self
    }

    /// Registers an asynchronous handler for jobs of type `J`.
    pub fn handler<J, F, Fut>(mut self, handler: F) -> Self
    where
        J: Job,
        F: Fn(J, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<J::Output, JobError>> + Send + 'static,
    {
        self.handlers.push(Registered::typed(handler));
        self
    }

    /// Registers a handler that blocks its thread. By default, a Tokio runtime runs at most 512 blocking tasks at once.
    ///
    /// A blocking handler cannot be interrupted, so it should check [`Context::stop_reason`] periodically and return an
    /// error if a reason is set. Otherwise, it keeps running after its lease is lost, although its result is ignored,
    /// and this worker does not start the job's next attempt until the handler returns. See also
    /// [`Self::stuck_after`].
    ///
    /// A blocking handler also delays process exit, because the runtime waits for blocking threads when `main` returns.
    /// To guarantee a timely exit, call [`std::process::exit`] after [`Worker::run_until`], or create the runtime
    /// yourself and shut it down with `shutdown_timeout`.
    pub fn blocking_handler<J, F>(mut self, handler: F) -> Self
    where
        J: Job,
        F: Fn(J, Context) -> std::result::Result<J::Output, JobError> + Send + Sync + 'static,
    {
        self.handlers.push(Registered::blocking(handler));
        self
    }

    /// Registers a handler that processes up to `max_batch` jobs of type `J` in one call.
    ///
    /// Use it when jobs are faster to process together, for example as the rows of one insert. All jobs in a group
    /// belong to the same tenant. The first job waits up to `linger` (at most 1 minute) for others, and this time
    /// counts towards its timeout.
    ///
    /// The handler reports each job's outcome with [`GroupedJob::end`]. Any job for which it does not report an outcome
    /// fails: with the handler's error if it returned one, and with a generic error if it returned `Ok`.
    ///
    /// Each job occupies its own slot, so [`Self::concurrency`] must be at least `max_batch`. With twice that
    /// concurrency, one group can form while another is running.
    ///
    /// A job that is cancelled or loses its lease does not affect the others; its own [`Context`] reports the stop
    /// request. The handler's future is dropped once all jobs without an outcome have lost their leases.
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

    /// Registers a handler for a job kind without a Rust type. It accepts every schema version.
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

    /// Registers a handler for all jobs that no other handler on this worker accepts, regardless of kind and schema
    /// version.
    ///
    /// Use [`Context::kind`] and [`Context::schema_version`] to identify each job. Because the worker then accepts
    /// every kind, jobs with a mistyped kind are no longer reported as unroutable.
    pub fn fallback_handler<F, Fut>(self, handler: F) -> Self
    where
        F: Fn(RawPayload, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<Bytes, JobError>> + Send + 'static,
    {
        self.raw_handler(ANY_KIND, handler)
    }

    /// Adds a shared value that handlers retrieve by type with [`Context::state`]. Only one value of each type is
    /// allowed.
    pub fn state<T: Any + Send + Sync>(mut self, value: T) -> Self {
        if !self.state.insert(value) {
            self.duplicate_state = Some(std::any::type_name::<T>());
        }
        self
    }

    /// Adds middleware that wraps every handler invocation, for example to record metrics or spans.
    ///
    /// The hook awaits the [`Run`] and returns its result or a replacement. Hooks that are added earlier wrap those
    /// that are added later. If the lease is lost or the job is suspended, the hook is dropped along with the
    /// handler.
    ///
    /// ```no_run
    /// # fn example(client: &muster_client::Client) {
    /// use muster_client::{Context, Run, Worker};
    ///
    /// let worker = Worker::builder(client).around(|context: Context, run: Run| async move {
    ///     let started = std::time::Instant::now();
    ///     let result = run.await;
    ///     println!("{} took {:?}, ok: {}", context.kind(), started.elapsed(), result.is_ok());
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

    /// Validates the settings and creates the worker.
    pub fn build(self) -> Result<Worker> {
        if !(1..=NAME_BYTES_MAX).contains(&self.name.len()) {
            return invalid(
                "name",
                format!("must be 1 to {NAME_BYTES_MAX} bytes, got {}", self.name.len()),
            );
        }
        for tenant in self.tenants.iter().filter(|tenant| *tenant != "*") {
            check_name("tenant", tenant)?;
        }
        for queue in self.queues.iter().filter(|queue| *queue != "*") {
            check_name("queue", queue.strip_suffix('*').unwrap_or(queue))?;
        }
        for handler in self.handlers.iter().filter(|handler| handler.kind.kind != ANY_KIND) {
            check_name("kind", &handler.kind.kind)?;
            if let Some((max_batch, linger)) = handler.group {
                check_group(max_batch, linger, self.concurrency)?;
            }
        }
        if self.labels.len() > LABELS_MAX {
            return invalid(
                "label",
                format!("at most {LABELS_MAX} labels are allowed, got {}", self.labels.len()),
            );
        }
        if let Some(name) = self.duplicate_state {
            return invalid(
                "state",
                format!("only one value of each type is allowed, got two of type {name}"),
            );
        }
        if !(1..=10_000).contains(&self.concurrency) {
            return invalid("concurrency", format!("must be 1 to 10,000, got {}", self.concurrency));
        }
        if self.prefetch > 10_000 - self.concurrency {
            let most = 10_000 - self.concurrency;
            return invalid(
                "prefetch",
                format!(
                    "got {}, but must be 0 to {most} when the concurrency is {}",
                    self.prefetch, self.concurrency
                ),
            );
        }
        if !(Duration::from_secs(1)..=Duration::from_mins(10)).contains(&self.ttl) {
            return invalid("session_ttl", format!("must be 1 s to 10 min, got {:?}", self.ttl));
        }
        if self.reconnect_grace > Duration::from_mins(10) {
            return invalid(
                "reconnect_grace",
                format!("must be 0 to 10 min, got {:?}", self.reconnect_grace),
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
            let handler = Arc::new(handler.with_hooks(&self.hooks, &counters));
            if handlers.insert(kind.clone(), handler).is_some() {
                let of = if kind == ANY_KIND {
                    "all other kinds".to_owned()
                } else {
                    format!("kind {kind:?}")
                };
                return invalid("handler", format!("two handlers are registered for {of}"));
            }
        }
        let hello = v1::WorkerHello {
            name: self.name,
            tenants: self.tenants,
            queues: self.queues,
            kinds,
            labels: self.labels,
            session_ttl: Some(duration_to_proto("session_ttl", self.ttl)?),
            slots: self.concurrency,
            message_bytes_max: MESSAGE_MAX as u32,
            confirms_starts: true,
            reconnect_grace: Some(duration_to_proto("reconnect_grace", self.reconnect_grace)?),
            resume: None,
            reports_signals: true,
        };
        Ok(Worker {
            client: self.client,
            hello,
            handlers: Arc::new(handlers),
            state: Arc::new(self.state),
            concurrency: self.concurrency,
            prefetch: self.prefetch,
            reconnect_grace: self.reconnect_grace,
            drain: self.drain,
            stop_grace: self.stop_grace,
            stuck_after: self.stuck_after,
            health_address: self.health_address,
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
        let message = format!("must be 1 to {concurrency} (the worker's concurrency), got {max_batch}");
        return invalid("max_batch", message);
    }
    if linger > LINGER_MAX {
        return invalid("linger", format!("must be at most 1 min, got {linger:?}"));
    }
    Ok(())
}

fn check_name(field: &'static str, name: &str) -> Result<()> {
    if is_name(name) {
        Ok(())
    } else {
        invalid(field, format!("{NAME_RULE}, got {name:?}"))
    }
}
