//! Runs one attempt in its own task.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, Abortable, BoxFuture};
use muster_proto::v1;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tracing::{Instrument, Span};

use super::context::Context;
use super::durable::Availability;
use super::failure::JobError;
use super::handler::{RawPayload, Registered};
use super::stats::{Counters, add};
use crate::compression;
use crate::connection::rpc::rpc;
use crate::encryption::codec::Encrypted;
use crate::spans;

/// The delay before the worker calls `ConfirmStart` again, after the client has given up retrying it. That call
/// announces the start of a job that is suspected of crashing workers.
const CONFIRM_RETRY: Duration = Duration::from_secs(1);

/// A finished attempt. It has no result if its task was aborted or its lease was lost before it started.
pub(super) struct FinishedAttempt {
    pub(super) fence: u64,
    pub(super) result: Option<Result<Bytes, JobError>>,
}

/// Starts attempts on the handlers' runtime, and collects the finished ones.
pub(super) struct Launcher {
    runtime: Handle,
    counters: Arc<Counters>,
    pub(super) availability: Availability,
    /// The attempts that the next call of [`Self::spawn_queued`] starts.
    queued: Mutex<Vec<BoxFuture<'static, ()>>>,
    finished: Mutex<Vec<FinishedAttempt>>,
    wake: Notify,
}

/// Notifies the worker's pool of attempts when an attempt's task finishes or is aborted.
struct CompletionGuard {
    launcher: Arc<Launcher>,
    /// The attempt's fencing token, or `None` once its result has been recorded.
    fence: Option<u64>,
}

impl CompletionGuard {
    fn record(&mut self, result: Option<Result<Bytes, JobError>>) {
        if let Some(fence) = self.fence.take() {
            self.launcher.finished.lock().push(FinishedAttempt { fence, result });
        }
    }
}

impl Drop for CompletionGuard {
    fn drop(&mut self) {
        self.record(None);
        self.launcher.wake.notify_one();
    }
}

impl Launcher {
    pub(super) fn new(runtime: Handle, counters: Arc<Counters>) -> Arc<Self> {
        Arc::new(Self {
            runtime,
            counters,
            availability: Availability::default(),
            queued: Mutex::default(),
            finished: Mutex::default(),
            wake: Notify::new(),
        })
    }

    /// Prepares the task of an attempt, which starts with the next call of [`Self::spawn_queued`].
    pub(super) fn queue(
        self: &Arc<Self>,
        handler: Arc<Registered>,
        payload: v1::Payload,
        context: Context,
    ) -> AbortHandle {
        let span = span(&context);
        let guard = CompletionGuard {
            launcher: Arc::clone(self),
            fence: Some(context.fence()),
        };
        let task = async move {
            // The guard is the first local variable, so it is dropped after the handler.
            let mut guard = guard;
            // Boxed, so that the tasks of other jobs stay small.
            if context.is_suspect() && !Box::pin(confirm_start(&context)).await {
                return;
            }
            if !context.claim() {
                return;
            }
            add(&guard.launcher.counters.started);
            let launcher = &guard.launcher;
            let result = run(&handler, payload, &context, &launcher.counters, &launcher.availability).await;
            guard.record(Some(result));
            // Yield so that other attempts that are about to finish can be reported in the same frame.
            tokio::task::yield_now().await;
        };
        let (handle, registration) = AbortHandle::new_pair();
        let task = Abortable::new(task.instrument(span), registration).map(drop);
        self.queued.lock().push(Box::pin(task));
        handle
    }

    /// Spawns the queued attempts. Every spawn from the worker's thread may have to wake a thread of the handlers'
    /// runtime, so several attempts are passed to a single task that spawns them there.
    pub(super) fn spawn_queued(&self) {
        let mut tasks = std::mem::take(&mut *self.queued.lock());
        if tasks.len() > 1 {
            self.runtime.spawn(async move {
                for task in tasks {
                    tokio::spawn(task);
                }
            });
        } else if let Some(task) = tasks.pop() {
            self.runtime.spawn(task);
        }
    }

    /// Waits until an attempt has finished. Cancel-safe.
    pub(super) async fn wait_for_finished(&self) {
        while self.finished.lock().is_empty() {
            self.wake.notified().await;
        }
    }

    pub(super) fn take_finished(&self) -> Vec<FinishedAttempt> {
        std::mem::take(&mut self.finished.lock())
    }
}

pub(super) fn span(context: &Context) -> Span {
    let id = context.job_id();
    let span = tracing::info_span!("job", %id, kind = context.kind(), attempt = context.attempt());
    #[cfg(feature = "log-layer")]
    super::layer::attach(&span, context);
    span
}

/// Notifies the cluster that a job that is suspected of crashing workers is about to start. Returns false if the lease
/// is lost. Other errors are retried until the task is aborted.
async fn confirm_start(context: &Context) -> bool {
    let request = v1::ConfirmStartRequest {
        job_id: context.job_id().to_string(),
        fence: context.fence(),
    };
    loop {
        let call = async {
            let client = context.steps().client().with_tenant(context.tenant())?;
            client
                .call(rpc!(WorkerServiceClient::confirm_start), request.clone())
                .await
        };
        match call.await {
            Ok(response) => {
                context.restart_timeout(response.time_left.and_then(|left| left.try_into().ok()));
                return true;
            }
            Err(error) if error.reason().is_some_and(|reason| reason.reason == "LEASE_LOST") => return false,
            Err(error) => tracing::warn!(%error, "cannot confirm the start of the attempt; retrying"),
        }
        tokio::time::sleep(CONFIRM_RETRY).await;
    }
}

/// Decrypts and decompresses the payload, and runs the handler.
pub(super) async fn run(
    handler: &Registered,
    payload: v1::Payload,
    context: &Context,
    counters: &Counters,
    availability: &Availability,
) -> Result<Bytes, JobError> {
    let run = async {
        if let Some(key) = context.event().and_then(|event| event.payload_key()) {
            return Err(Encrypted::NoKey { key: key.to_owned() }.into());
        }
        let encoding = payload.encoding();
        let (data, content_type) = context.steps().codec().open_job_payload(
            context.tenant(),
            context.kind(),
            context.metadata(),
            payload.data,
            payload.content_type,
        )?;
        let data = compression::decode(data, encoding)
            .map_err(|error| JobError::invalid_payload(format!("cannot decompress the payload: {error}")))?;
        let start = || handler.run(RawPayload { data, content_type }, context.clone());
        let result = context.drive(handler.can_suspend(), availability, start).await;
        let waits = context.steps().waits();
        result.map_err(|error| context.snooze_if_batch_rejected(error).after_step_calls(waits.calls()))
    };
    spans::process(context, catch_panic(context, counters, run)).await
}

/// Awaits `run` and converts a panic into a failure of the attempt, so that the worker survives.
pub(super) async fn catch_panic(
    context: &Context,
    counters: &Counters,
    run: impl Future<Output = Result<Bytes, JobError>>,
) -> Result<Bytes, JobError> {
    match AssertUnwindSafe(run).catch_unwind().await {
        Ok(result) => result,
        Err(panic) => {
            add(&counters.panicked);
            let error = JobError::panicked(&*panic);
            let job = context.job_id();
            let (kind, attempt) = (context.kind(), context.attempt());
            tracing::error!(%job, kind, attempt, panic = error.message(), "the handler panicked");
            Err(error)
        }
    }
}
