//! Runs a worker's handlers without a cluster, for [`crate::testing::Recorder`].

use std::sync::Arc;

use bytes::Bytes;
use muster_proto::v1;
use tracing::Instrument;

use super::attempt;
use super::builder::{Handlers, Worker, find_handler};
use super::context::Context;
use super::durable::Availability;
use super::failure::JobError;
use super::state::State;
use super::stats::Counters;
use crate::client::Client;
use crate::jobs::id::JobId;

/// The limit that stops a handler that continues endlessly.
const GENERATIONS_MAX: u32 = 10_000;

/// The handlers, middleware and state of a [`Worker`], for running jobs in unit tests without a cluster.
#[derive(Clone)]
pub(crate) struct InlineWorker {
    handlers: Arc<Handlers>,
    state: Arc<State>,
}

impl InlineWorker {
    pub(crate) fn new(worker: &Worker) -> Self {
        Self {
            handlers: Arc::clone(&worker.handlers),
            state: Arc::clone(&worker.state),
        }
    }

    /// Runs one attempt of each generation of a job without a cluster, and returns its result and the child jobs that
    /// the handler enqueued.
    pub(crate) async fn run(
        &self,
        client: Client,
        id: JobId,
        mut job: v1::LeasedJob,
    ) -> Result<(Bytes, Vec<v1::JobSpec>), JobError> {
        let mut children = Vec::new();
        loop {
            let context = Context::new(id, job.clone(), Arc::clone(&self.state), Arc::default(), client.clone());
            let result = self.run_attempt(&context, job.payload.take().unwrap_or_default()).await;
            let mut added = context.children().lock();
            children.append(&mut added.jobs);
            match (result, added.take_continuation()) {
                (Err(error), Some(next)) if error.is_continuation() && job.generation < GENERATIONS_MAX => {
                    (job.payload, job.schema_version) = (next.payload, next.schema_version.max(1));
                    job.generation += 1;
                }
                (result, _) => return Ok((result?, children)),
            }
        }
    }

    async fn run_attempt(&self, context: &Context, payload: v1::Payload) -> Result<Bytes, JobError> {
        let Some(handler) = find_handler(&self.handlers, context) else {
            return Err(JobError::retry(format!("no handler for kind {:?}", context.kind())).with_class("NoHandler"));
        };
        let task_context = context.clone();
        let task = async move {
            attempt::run(
                &handler,
                payload,
                &task_context,
                &Counters::default(),
                &Availability::default(),
            )
            .await
        };
        let result = tokio::spawn(task.instrument(attempt::span(context))).await;
        result.unwrap_or_else(|_| Err(JobError::retry("the runtime is shutting down")))
    }
}
