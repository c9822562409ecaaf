//! The handlers that a local worker runs for jobs.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::BoxFuture;
use muster_core::{AttemptOutcome, JobError, JobSpec, KindVersions, Name, ParentEnd, WorkerClass};
use tokio_util::sync::CancellationToken;

/// The context that a handler receives for one attempt.
#[derive(Clone, Debug)]
pub struct JobContext {
    /// The job to run, including its payload and options.
    pub job: Arc<JobSpec>,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// Fencing token; greater than that of every earlier attempt of any job.
    pub fence: u64,
    /// The job's position among the jobs with its ordering key. Meaningless if the job has no ordering key.
    pub sequence: u64,
    /// When the attempt times out.
    pub deadline: Option<SystemTime>,
    /// Cancelled when a client requests cancellation of the job. The handler should return promptly, and is dropped 10
    /// s later.
    pub cancelled: CancellationToken,
    /// For a job in a workflow, the outcomes of the jobs that it depends on.
    pub parents: Vec<ParentEnd>,
}

/// An unsuccessful outcome of a handler.
#[derive(Clone, Debug)]
pub enum HandlerError {
    /// The attempt failed.
    Failed {
        /// The error to record.
        error: JobError,
        /// If false, the job becomes dead without further attempts.
        retryable: bool,
        /// Overrides the backoff when not zero.
        retry_after: Duration,
    },
    /// Run the job again after this delay, without counting the attempt.
    Snoozed(Duration),
    /// A downstream service is throttling requests, so no job with this limit key (the name of a limited resource)
    /// starts until `retry_after` has passed. The attempt is not counted.
    Throttled {
        /// The throttled resource, which must be one of the job's limit keys.
        key: Name,
        /// How long jobs with this limit key must wait before they start.
        retry_after: Duration,
    },
    /// The handler stopped because cancellation was requested.
    Cancelled,
}

impl HandlerError {
    /// Creates a failure that is retried after the job's backoff.
    pub fn retry(class: impl Into<Name>, message: impl Into<Name>) -> Self {
        Self::Failed {
            error: JobError {
                class: class.into(),
                message: message.into(),
                details: "".into(),
            },
            retryable: true,
            retry_after: Duration::ZERO,
        }
    }

    /// Creates a permanent failure, which is not retried.
    pub fn fatal(class: impl Into<Name>, message: impl Into<Name>) -> Self {
        Self::Failed {
            error: JobError {
                class: class.into(),
                message: message.into(),
                details: "".into(),
            },
            retryable: false,
            retry_after: Duration::ZERO,
        }
    }
}

/// Returns the outcome of an attempt that has timed out on this node.
pub(super) fn timed_out(job: &JobSpec, message: String) -> AttemptOutcome {
    let mut outcome = HandlerError::retry("timeout", message).into();
    if let AttemptOutcome::Failed { retryable, .. } = &mut outcome {
        *retryable = !job.options.fail_on_timeout;
    }
    outcome
}

impl From<HandlerError> for AttemptOutcome {
    fn from(error: HandlerError) -> Self {
        match error {
            HandlerError::Failed {
                error,
                retryable,
                retry_after,
            } => Self::Failed {
                error,
                retryable,
                retry_after: millis(retry_after),
            },
            HandlerError::Snoozed(delay) => Self::Snoozed {
                delay: millis(delay),
                why: JobError::default(),
            },
            HandlerError::Throttled { key, retry_after } => Self::Throttled {
                key,
                retry_after: millis(retry_after),
                why: JobError::default(),
                shared: false,
            },
            HandlerError::Cancelled => Self::Cancelled,
        }
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Runs job attempts for a worker inside the node. A panic in a handler fails the attempt.
pub(crate) trait Handler: Send + Sync + 'static {
    fn run(&self, job: JobContext) -> BoxFuture<'static, AttemptOutcome>;
}

impl<F, R> Handler for F
where
    F: Fn(JobContext) -> R + Send + Sync + 'static,
    R: Future<Output = Result<Bytes, HandlerError>> + Send + 'static,
{
    fn run(&self, job: JobContext) -> BoxFuture<'static, AttemptOutcome> {
        let result = self(job);
        Box::pin(async move {
            match result.await {
                Ok(result) => AttemptOutcome::Succeeded { result },
                Err(error) => error.into(),
            }
        })
    }
}

/// An in-process worker that maps job kinds to Rust functions.
#[derive(Clone)]
pub struct EmbeddedWorker {
    name: Name,
    tenants: Vec<Name>,
    queues: Vec<Name>,
    concurrency: u32,
    handlers: BTreeMap<Name, Arc<dyn Handler>>,
}

impl EmbeddedWorker {
    /// Creates a worker for all tenants and queues, with a concurrency of 4 and no handlers.
    pub fn new(name: impl Into<Name>) -> Self {
        Self {
            name: name.into(),
            tenants: Vec::new(),
            queues: Vec::new(),
            concurrency: 4,
            handlers: BTreeMap::new(),
        }
    }

    /// Restricts the worker to these tenants.
    #[must_use]
    pub fn tenants(mut self, tenants: impl IntoIterator<Item = impl Into<Name>>) -> Self {
        self.tenants = tenants.into_iter().map(Into::into).collect();
        self
    }

    /// Restricts the worker to these queues. A trailing `*` matches any suffix.
    #[must_use]
    pub fn queues(mut self, queues: impl IntoIterator<Item = impl Into<Name>>) -> Self {
        self.queues = queues.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the number of concurrent jobs. The minimum is 1.
    #[must_use]
    pub fn concurrency(mut self, concurrency: u32) -> Self {
        self.concurrency = concurrency.max(1);
        self
    }

    /// Registers `handler` for jobs of `kind`, of any schema version. Its result, of at most 256 KiB, is stored with the
    /// job.
    #[must_use]
    pub fn handle<F, R>(mut self, kind: impl Into<Name>, handler: F) -> Self
    where
        F: Fn(JobContext) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Bytes, HandlerError>> + Send + 'static,
    {
        self.handlers.insert(kind.into(), Arc::new(handler));
        self
    }

    pub(crate) fn definition(&self) -> WorkerDefinition {
        let kinds = self.handlers.keys().map(|kind| &**kind);
        WorkerDefinition {
            name: self.name.clone(),
            class: worker_class(&self.tenants, &self.queues, kinds, self.concurrency),
            concurrency: self.concurrency,
            handler: Arc::new(ByKind(self.handlers.clone())),
        }
    }
}

/// The workers with Rust handlers that a node runs in its own process.
#[derive(Clone, Default)]
pub struct HandlerRegistry {
    workers: Vec<EmbeddedWorker>,
}

impl HandlerRegistry {
    /// Adds a worker.
    #[must_use]
    pub fn with(mut self, worker: EmbeddedWorker) -> Self {
        self.workers.push(worker);
        self
    }

    pub(crate) fn definitions(&self) -> impl Iterator<Item = WorkerDefinition> {
        self.workers.iter().map(EmbeddedWorker::definition)
    }
}

struct ByKind(BTreeMap<Name, Arc<dyn Handler>>);

impl Handler for ByKind {
    fn run(&self, job: JobContext) -> BoxFuture<'static, AttemptOutcome> {
        if let Some(handler) = self.0.get(&job.job.kind) {
            return handler.run(job);
        }
        let error = HandlerError::retry("unknown_kind", format!("no handler for kind {:?}", job.job.kind));
        Box::pin(std::future::ready(error.into()))
    }
}

/// The name, accepted jobs, concurrency and handler of a worker that runs inside the node, either HTTP or embedded.
#[derive(Clone)]
pub(crate) struct WorkerDefinition {
    pub name: Name,
    pub class: WorkerClass,
    pub concurrency: u32,
    pub handler: Arc<dyn Handler>,
}

pub(crate) fn worker_class<'a>(
    tenants: &[Name],
    queues: &[Name],
    kinds: impl Iterator<Item = &'a str>,
    slots: u32,
) -> WorkerClass {
    let sorted = |names: &[Name]| {
        let mut names = names.to_vec();
        names.sort();
        names.dedup();
        names
    };
    let mut kinds: Vec<_> = kinds
        .map(|kind| KindVersions {
            kind: kind.into(),
            min_version: 1,
            max_version: u32::MAX,
        })
        .collect();
    kinds.sort();
    kinds.dedup();
    WorkerClass {
        tenants: sorted(tenants),
        queues: sorted(queues),
        kinds,
        labels: Vec::new(),
        slots,
        sqs_only: false,
    }
}
