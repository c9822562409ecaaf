//! Durable steps, whose results are stored with the job so that later attempts do not repeat them.

use std::collections::{HashMap, HashSet};
use std::fmt::Display;
use std::future::Future;

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Code;

use super::context::Context;
use super::durable::{IN_STEP_FUNCTION, Waits, is_unsupported, mismatch, needs_upgrade, step_id};
use super::failure::JobError;
use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::encryption::codec::Codec;
use crate::error::{Error, Reason};

/// The size of the result that is sent with a step's error. Release 0.3 ignores the error and would store the step as
/// succeeded, but rejects a result of this size. Later releases ignore the result.
const ERROR_FILLER_BYTES: usize = (64 << 10) + 1;

/// The stored results of a job's completed steps, which later attempts skip, and the client that stores new results.
#[derive(Debug)]
pub(super) struct Steps {
    client: Client,
    done: Mutex<HashMap<String, Bytes>>,
    /// The names of the handler's steps that are running or have been stored in this attempt, for rejecting a repeated
    /// name.
    used: Mutex<HashSet<String>>,
    waits: Waits,
}

/// A guard that reserves the name of a handler's step. It frees the name unless the step has been stored, so that the
/// handler can try the step again.
pub(super) struct Reservation<'a> {
    steps: &'a Steps,
    name: &'a str,
    pub(super) is_stored: bool,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        if !self.is_stored {
            self.steps.used.lock().remove(self.name);
        }
    }
}

impl Steps {
    pub(super) fn new(client: Client, steps: Vec<v1::Step>, timeline: Vec<v1::StepRecord>) -> Self {
        let done = steps.into_iter().map(|step| (step.name, step.result));
        Self {
            client,
            done: Mutex::new(done.collect()),
            used: Mutex::default(),
            waits: Waits::new(timeline),
        }
    }

    pub(super) fn reserve<'a>(&'a self, name: &'a str) -> Result<Reservation<'a>, JobError> {
        if !self.used.lock().insert(name.to_owned()) {
            let message =
                format!("the step name {name:?} was already used in this attempt; give each step its own name");
            return Err(JobError::permanent(message).with_class("StepNotKept"));
        }
        Ok(Reservation {
            steps: self,
            name,
            is_stored: false,
        })
    }

    pub(super) fn free_names(&self) {
        self.used.lock().clear();
    }

    pub(super) fn results(&self) -> HashMap<String, Bytes> {
        self.done.lock().clone()
    }

    /// Returns the type of a step that the job has stored or opened.
    pub(super) fn step_type(&self, id: &v1::StepId) -> Option<v1::StepType> {
        if id.signal_number == 0 && self.done.lock().contains_key(&id.name) {
            return Some(v1::StepType::Function);
        }
        self.waits.step_type(id)
    }

    pub(super) fn waits(&self) -> &Waits {
        &self.waits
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
    /// After a shutdown or a lost lease, a new step returns an error instead of running. After a cancellation, only the
    /// first one does, unless the handler has already observed the cancellation, so later steps can clean up. If a stop
    /// leaves a step unfinished, the job is handed back or cancelled, whatever the handler returns.
    ///
    /// A step's name must be unique within the job and is limited to 128 bytes. A job can have up to 1,000 steps, whose
    /// JSON results are at most 256 KiB each and 2 MiB in total. A step that exceeds these limits, or repeats the name of
    /// a step that succeeded in this attempt, fails the job permanently.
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
        self.named_step(name, false, run).await
    }

    /// Like [`Self::step`], but also stores an error that the function returns, so that the step does not run again.
    ///
    /// This attempt and all later ones receive an error with a [`JobError::step_failure`]. Use this method if the
    /// handler handles the step's error, so that every replay takes the same path. Panics, errors that postpone the job,
    /// and errors after the attempt was asked to stop are not stored.
    ///
    /// ```
    /// # use muster_client::{Context, JobError};
    /// # async fn book() -> Result<String, std::io::Error> { Ok(String::new()) }
    /// # async fn refund() -> Result<(), std::io::Error> { Ok(()) }
    /// # async fn handler(ctx: Context) -> Result<(), JobError> {
    /// match ctx.step_recording_errors("book", book).await {
    ///     Ok(booking) => ctx.log(booking),
    ///     Err(error) if error.step_failure().is_some() => ctx.step("refund", refund).await?,
    ///     Err(error) => return Err(error),
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn step_recording_errors<T, E, Fut>(&self, name: &str, run: impl FnOnce() -> Fut) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        Fut: Future<Output = Result<T, E>>,
        JobError: From<E>,
    {
        self.named_step(name, true, run).await
    }

    async fn named_step<T, E, Fut>(
        &self,
        name: &str,
        record_errors: bool,
        run: impl FnOnce() -> Fut,
    ) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        Fut: Future<Output = Result<T, E>>,
        JobError: From<E>,
    {
        let steps = self.steps();
        let _call = steps.waits.begin_call()?;
        let mut reservation = steps.reserve(name)?;
        let mut admitted = None;
        let result = if steps.waits.step_type(&step_id(name)) == Some(v1::StepType::Function) {
            Err(self.read_failure(&step_id(name)).await)
        } else if let Some(stored) = self.stored_result(name) {
            stored
        } else {
            steps.waits.end_replay();
            admitted = Some(self.admit(step_id(name)).await?);
            // The function is called inside the scope, because it may do work before it returns its future.
            let running = IN_STEP_FUNCTION.scope(name.to_owned(), async move { run().await });
            let result = running.await.map_err(JobError::from);
            self.store_outcome(name, result, record_errors).await
        };
        reservation.is_stored = match &result {
            Ok(_) => true,
            Err(error) => error.step_failure().is_some_and(|failure| failure.name == name),
        };
        if reservation.is_stored {
            steps.waits.note_stored(name);
        }
        if let Some(admitted) = admitted {
            admitted.finish(reservation.is_stored);
            if let Err(error) = &result
                && steps.waits.is_finishing()
            {
                // The spawned task may handle the error, so the attempt still succeeds.
                let class = error.class();
                tracing::warn!(job = %self.job_id(), step = name, class, "a step failed after the handler returned");
            }
        }
        result
    }

    /// Returns the result that the job has stored for a function step, or an error if a wait has the name.
    fn stored_result<T: DeserializeOwned>(&self, name: &str) -> Option<Result<T, JobError>> {
        let steps = self.steps();
        let known = steps.done.lock().get(name).cloned();
        let Some(known) = known else {
            let stored = steps.waits.step_type(&step_id(name))?;
            return Some(Err(mismatch(name, stored, v1::StepType::Function)));
        };
        Some(match steps.codec().open_result(self.tenant(), self.kind(), known) {
            Ok(plain) => serde_json::from_slice(&plain).map_err(|error| unreadable(name, &error)),
            Err(error) => Err(encrypted(name, &error)),
        })
    }

    async fn store_outcome<T: Serialize>(
        &self,
        name: &str,
        result: Result<T, JobError>,
        record_errors: bool,
    ) -> Result<T, JobError> {
        let value = match result {
            Ok(value) => value,
            Err(error) if record_errors && self.stop_reason().is_none() => {
                return Err(self.store_error(name, self.snooze_if_batch_rejected(error)).await);
            }
            Err(error) => return Err(error),
        };
        let plain = serde_json::to_vec(&value).map_err(|error| {
            let message = format!("the result of step {name:?} cannot be serialised: {error}");
            JobError::permanent(message).with_class("StepUnreadable")
        })?;
        let (steps, id) = (self.steps(), self.job_id().to_string());
        let kept = steps.codec().seal_result(self.tenant(), self.kind(), &id, plain.into());
        self.keep_step(name, kept.clone(), None).await?;
        steps.done.lock().insert(name.to_owned(), kept);
        Ok(value)
    }

    /// Stores the error of a step's function, and returns the error that the handler receives.
    async fn store_error(&self, name: &str, error: JobError) -> JobError {
        let Some(mut stored) = error.to_step_error() else {
            return error;
        };
        stored.message = self
            .steps()
            .codec()
            .seal_error(self.tenant(), self.kind(), stored.message);
        let filler = Bytes::from(vec![0; ERROR_FILLER_BYTES]);
        if let Err(error) = self.keep_step(name, filler, Some(stored.clone())).await {
            return error;
        }
        self.steps().waits.merge(vec![v1::StepRecord {
            name: name.to_owned(),
            r#type: v1::StepType::Function.into(),
            state: v1::StepState::Failed.into(),
            error: Some(stored),
            ..v1::StepRecord::default()
        }]);
        self.read_failure(&step_id(name)).await
    }

    async fn keep_step(&self, name: &str, result: Bytes, error: Option<v1::JobError>) -> Result<(), JobError> {
        let has_error = error.is_some();
        let message = v1::KeepStepRequest {
            job_id: self.job_id().to_string(),
            fence: self.fence(),
            step: Some(function_result(name.to_owned(), result)),
            error,
            after_position: None,
            duration: None,
            retried: false,
        };
        let failed = |error: Error| not_kept(name, has_error, &error);
        let client = self.steps().client.with_tenant(self.tenant()).map_err(failed)?;
        let call = || client.call_unless_full(rpc!(WorkerServiceClient::keep_step), message.clone());
        Box::pin(self.call_with_capacity(call)).await.map_err(failed)
    }
}

/// Returns the result of a function step, without the position that the cluster assigns.
pub(super) fn function_result(name: String, result: Bytes) -> v1::Step {
    v1::Step {
        name,
        result,
        position: 0,
        ordered: false,
    }
}

/// Converts the error of a request to store a step's result or, if `has_error` is true, its error.
fn not_kept(name: &str, has_error: bool, error: &Error) -> JobError {
    let message = format!("step {name:?} could not be stored: {error}");
    let is_level = |reason: &Reason| reason.field.as_deref() == Some("level");
    let is_filler = |reason: &Reason| reason.message.contains(&format!(" {ERROR_FILLER_BYTES} bytes"));
    let failure = match error.reason() {
        Some(reason) if reason.reason == "STEP_MISMATCH" => return JobError::retry(message).with_class("StepMismatch"),
        Some(reason) if has_error && (is_unsupported(reason) || is_filler(reason)) => {
            needs_upgrade(&format!("the error of step {name:?} could not be stored"))
        }
        // An invalid name or size would be rejected on every retry, each time after the step has run again, so it fails
        // the job permanently. An insufficient feature level is retryable.
        Some(reason) if reason.code == Code::InvalidArgument && !is_level(reason) => JobError::permanent(message),
        _ => JobError::retry(message),
    };
    failure.with_class("StepNotKept")
}

/// Returns the error for a stored result that this worker cannot decrypt. Another worker may have the key.
pub(super) fn encrypted(name: &str, cause: &impl Display) -> JobError {
    JobError::retry(format!("the result of step {name:?} cannot be read: {cause}")).with_class("StepEncrypted")
}

/// Returns the error for a stored result that cannot be decoded. A rollback of the handler may repair it.
pub(super) fn unreadable(name: &str, cause: &impl Display) -> JobError {
    JobError::retry(format!("the result of step {name:?} cannot be read: {cause}")).with_class("StepUnreadable")
}
