//! Durable steps, whose results are stored with the job so that later attempts do not repeat them.

use std::collections::{HashMap, HashSet};
use std::future::Future;

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Code;

use super::context::Context;
use super::failure::JobError;
use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::encryption::codec::Codec;

/// The stored results of a job's completed steps, which later attempts skip, and the client that stores new results.
#[derive(Debug)]
pub(super) struct Steps {
    client: Client,
    done: Mutex<HashMap<String, Bytes>>,
    /// The names of the handler's steps that are running or have succeeded in this attempt, for rejecting a repeated
    /// name.
    used: Mutex<HashSet<String>>,
}

/// A guard that reserves the name of a handler's step. It frees the name if the step fails or is dropped, so that the
/// handler can try the step again.
struct Reservation<'a> {
    steps: &'a Steps,
    name: &'a str,
    succeeded: bool,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        if !self.succeeded {
            self.steps.used.lock().remove(self.name);
        }
    }
}

impl Steps {
    pub(super) fn new(client: Client, steps: Vec<v1::Step>) -> Self {
        let done = steps.into_iter().map(|step| (step.name, step.result));
        Self {
            client,
            done: Mutex::new(done.collect()),
            used: Mutex::default(),
        }
    }

    fn reserve<'a>(&'a self, name: &'a str) -> Result<Reservation<'a>, JobError> {
        if !self.used.lock().insert(name.to_owned()) {
            let message =
                format!("the step name {name:?} was already used in this attempt; give each step its own name");
            return Err(JobError::permanent(message).with_class("StepNotKept"));
        }
        Ok(Reservation {
            steps: self,
            name,
            succeeded: false,
        })
    }

    pub(super) fn free_names(&self) {
        self.used.lock().clear();
    }

    pub(super) fn results(&self) -> HashMap<String, Bytes> {
        self.done.lock().clone()
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) fn codec(&self) -> &Codec {
        self.client.codec()
    }
}

impl Context {
    /// Runs a named step and stores its result, so that later attempts skip the step.
    ///
    /// The result is synced to disk on a majority of nodes before this method returns. Later attempts, including those
    /// of a redriven job, receive the stored result instead of running the step again. A failure is not stored.
    ///
    /// The step itself runs at least once: if the worker crashes after the step completes but before the result is
    /// acknowledged, the next attempt runs it again.
    ///
    /// A step's name must be unique within the job and is limited to 128 bytes. A job can have up to 100 steps, whose
    /// JSON results total at most 64 KiB. A step that exceeds these limits, or repeats the name of a step that
    /// succeeded in this attempt, fails the job permanently.
    ///
    /// ```
    /// # use muster_client::{Context, JobError};
    /// # async fn charge(fence: u64) -> Result<String, std::io::Error> { Ok(String::new()) }
    /// # async fn handler(ctx: Context) -> Result<(), JobError> {
    /// let receipt = ctx.step("charge", async || charge(ctx.fence()).await).await?;
    /// # Ok(()) }
    /// ```
    pub async fn step<T, E, Fut>(&self, name: &str, run: impl FnOnce() -> Fut) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        Fut: Future<Output = Result<T, E>>,
        JobError: From<E>,
    {
        let mut reservation = self.steps().reserve(name)?;
        let result = self.run_or_read_step(name, run).await;
        reservation.succeeded = result.is_ok();
        result
    }

    async fn run_or_read_step<T, E, Fut>(&self, name: &str, run: impl FnOnce() -> Fut) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        Fut: Future<Output = Result<T, E>>,
        JobError: From<E>,
    {
        let steps = self.steps();
        let codec = steps.client.codec();
        let known = steps.done.lock().get(name).cloned();
        if let Some(known) = known {
            let plain = codec.open_result(self.tenant(), self.kind(), known).map_err(|error| {
                let message = format!("the result of step {name:?} cannot be read: {error}");
                JobError::retry(message).with_class("StepEncrypted")
            })?;
            return serde_json::from_slice(&plain).map_err(|error| {
                let message = format!("the result of step {name:?} cannot be read: {error}");
                JobError::permanent(message).with_class("StepUnreadable")
            });
        }
        let result = run().await?;
        let plain = serde_json::to_vec(&result).map_err(|error| {
            let message = format!("the result of step {name:?} cannot be serialised: {error}");
            JobError::permanent(message).with_class("StepUnreadable")
        })?;
        let id = self.job_id().to_string();
        let kept = codec.seal_result(self.tenant(), self.kind(), &id, plain.into());
        let message = v1::KeepStepRequest {
            job_id: id,
            fence: self.fence(),
            step: Some(v1::Step {
                name: name.to_owned(),
                result: kept.clone(),
            }),
        };
        let failed = |error: crate::Error| {
            let message = format!("step {name:?} could not be stored: {error}");
            // An invalid name or size would be rejected on every retry, each time after the step has run again, so it
            // fails the job permanently. An insufficient feature level is retryable.
            let rejection = error.reason().filter(|reason| reason.code == Code::InvalidArgument);
            let is_invalid = rejection.is_some_and(|reason| reason.field.as_deref() != Some("level"));
            let failure = if is_invalid {
                JobError::permanent(message)
            } else {
                JobError::retry(message)
            };
            failure.with_class("StepNotKept")
        };
        let client = steps.client.with_tenant(self.tenant()).map_err(failed)?;
        let sent = client.call(rpc!(WorkerServiceClient::keep_step), message);
        sent.await.map_err(failed)?;
        steps.done.lock().insert(name.to_owned(), kept);
        Ok(result)
    }
}
