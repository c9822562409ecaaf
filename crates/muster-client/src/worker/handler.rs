//! Adapts typed, blocking, grouped and raw handlers to one signature.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use muster_proto::v1;

use super::attempt::catch_panic;
use super::context::Context;
use super::failure::JobError;
use super::group::{GroupedJob, Groups};
use super::stats::Counters;
use crate::jobs::definition::{Job, encode_output};

/// Maximum size of a handler's result, which the cluster stores with the job. A cluster with a lower limit fails the
/// job with a message that states that limit.
const RESULT_BYTES_MAX: usize = 256 << 10;

/// The undecoded payload that is passed to a handler for jobs without a Rust type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawPayload {
    /// The payload bytes, as they were enqueued.
    pub data: Bytes,
    /// Media type of the payload. May be empty.
    pub content_type: String,
}

/// A handler invocation, as passed to a [`crate::WorkerBuilder::around`] hook.
///
/// This future resolves to the handler's serialised result. A panic in the handler is returned as an error.
#[must_use = "the handler runs when this is awaited"]
pub struct Run(BoxFuture<'static, Result<Bytes, JobError>>);

impl Future for Run {
    type Output = Result<Bytes, JobError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut std::task::Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().poll(context)
    }
}

impl std::fmt::Debug for Run {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Run")
    }
}

type Running = BoxFuture<'static, Result<Bytes, JobError>>;
type Function = Arc<dyn Fn(RawPayload, Context) -> Running + Send + Sync>;
/// Middleware that wraps a handler invocation.
pub(super) type Hook = Arc<dyn Fn(Context, Run) -> Running + Send + Sync>;

/// A job handler that is registered with the worker, with the job kind and schema versions that it accepts.
#[derive(Clone)]
pub(super) struct Registered {
    pub kind: v1::WorkerKind,
    /// True if the handler runs on a blocking thread and therefore cannot be aborted.
    pub blocking: bool,
    /// For a handler that processes jobs in groups, the maximum group size and the maximum time to wait for a group to
    /// fill.
    pub group: Option<(u32, Duration)>,
    run: Function,
}

impl Registered {
    /// Creates the registration for the job type `J`. It accepts all schema versions up to `J::VERSION`, because added
    /// fields can have serde defaults.
    fn of<J: Job>(blocking: bool, run: Function) -> Self {
        let kind = v1::WorkerKind {
            kind: J::KIND.to_owned(),
            min_version: 1,
            max_version: J::VERSION,
        };
        Self {
            kind,
            blocking,
            group: None,
            run,
        }
    }

    /// Returns true if the worker can stop the handler by dropping its future, as a suspension requires.
    pub(super) fn can_suspend(&self) -> bool {
        !self.blocking && self.group.is_none()
    }

    /// Returns true if the handler accepts this schema version.
    pub(super) fn accepts_version(&self, version: u32) -> bool {
        let max = match self.kind.max_version {
            0 => u32::MAX,
            max => max,
        };
        (self.kind.min_version..=max).contains(&version)
    }

    pub(super) fn typed<J, F, Fut>(handler: F) -> Self
    where
        J: Job,
        F: Fn(J, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<J::Output, JobError>> + Send + 'static,
    {
        Self::of::<J>(
            false,
            Arc::new(move |payload, context| {
                match decode::<J>(&payload) {
                    // The closure's synchronous code runs here, inside the attempt's task, where panics are caught.
                    Ok(job) => handler(job, context).map(|output| encode(&output?)).boxed(),
                    Err(error) => futures_util::future::ready(Err(error)).boxed(),
                }
            }),
        )
    }

    pub(super) fn blocking<J, F>(handler: F) -> Self
    where
        J: Job,
        F: Fn(J, Context) -> Result<J::Output, JobError> + Send + Sync + 'static,
    {
        let handler = Arc::new(handler);
        Self::of::<J>(
            true,
            Arc::new(move |payload, context| {
                let handler = Arc::clone(&handler);
                let span = tracing::Span::current();
                async move {
                    let job = decode::<J>(&payload)?;
                    let run = move || span.in_scope(|| encode(&handler(job, context)?));
                    match tokio::task::spawn_blocking(crate::spans::bind(run)).await {
                        Ok(result) => result,
                        Err(error) => match error.try_into_panic() {
                            Ok(panic) => std::panic::resume_unwind(panic),
                            Err(_) => Err(JobError::retry("the runtime is shutting down")),
                        },
                    }
                }
                .boxed()
            }),
        )
    }

    pub(super) fn grouped<J, F, Fut>(max_batch: u32, linger: Duration, handler: F) -> Self
    where
        J: Job,
        F: Fn(Vec<GroupedJob<J>>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let groups = Arc::new(Groups::new(max_batch, linger, handler));
        let run: Function = Arc::new(move |payload, context| match decode::<J>(&payload) {
            Ok(job) => Arc::clone(&groups).run(job, context).boxed(),
            Err(error) => futures_util::future::ready(Err(error)).boxed(),
        });
        Self {
            group: Some((max_batch, linger)),
            ..Self::of::<J>(false, run)
        }
    }

    pub(super) fn raw<F, Fut>(kind: v1::WorkerKind, handler: F) -> Self
    where
        F: Fn(RawPayload, Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Bytes, JobError>> + Send + 'static,
    {
        let run: Function =
            Arc::new(move |payload, context| handler(payload, context).map(|result| check_size(result?)).boxed());
        Self {
            kind,
            blocking: false,
            group: None,
            run,
        }
    }

    /// Wraps the handler in the middleware `hooks`, with the first hook outermost.
    pub(super) fn with_hooks(mut self, hooks: &[Hook], counters: &Arc<Counters>) -> Self {
        if hooks.is_empty() {
            return self;
        }
        let (handler, counters) = (self.run, Arc::clone(counters));
        let innermost: Function = Arc::new(move |payload, context| {
            let (handler, counters) = (Arc::clone(&handler), Arc::clone(&counters));
            async move {
                let handler_context = context.clone();
                catch_panic(&context, &counters, async { handler(payload, handler_context).await }).await
            }
            .boxed()
        });
        self.run = hooks.iter().rev().fold(innermost, |inner, hook| {
            let hook = Arc::clone(hook);
            let outer: Function = Arc::new(move |payload, context| {
                let run = Run(inner(payload, context.clone()));
                // A hook may replace the result, so check its size again.
                hook(context, run).map(|result| check_size(result?)).boxed()
            });
            outer
        });
        self
    }

    pub(super) fn run(&self, payload: RawPayload, context: Context) -> Running {
        (self.run)(payload, context)
    }
}

fn decode<J: Job>(payload: &RawPayload) -> Result<J, JobError> {
    serde_json::from_slice(&payload.data)
        .map_err(|error| JobError::invalid_payload(format!("cannot decode the payload for kind {}: {error}", J::KIND)))
}

pub(super) fn encode<T: serde::Serialize>(output: &T) -> Result<Bytes, JobError> {
    let result = encode_output(output)
        .map_err(|error| JobError::permanent(format!("the output cannot be encoded: {error}")).with_class("Encode"))?;
    check_size(result)
}

pub(super) fn check_size(result: Bytes) -> Result<Bytes, JobError> {
    if result.len() > RESULT_BYTES_MAX {
        let message = format!(
            "the result is {} bytes, but the limit is {RESULT_BYTES_MAX}",
            result.len()
        );
        return Err(JobError::permanent(message).with_class("ResultTooLarge"));
    }
    Ok(result)
}
