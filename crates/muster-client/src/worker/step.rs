//! Durable steps, whose results are stored with the job so that later attempts do not repeat them.

use std::collections::HashMap;
use std::fmt::Display;
use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use tonic::Code;

use super::context::Context;
use super::durable::{IN_STEP_FUNCTION, Linger, Waits, mismatch, needs_upgrade, step_id};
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
    /// name. The value is the step whose function made the call.
    used: Mutex<HashMap<String, Option<String>>>,
    waits: Waits,
}

/// A guard that reserves the name of a handler's step. It frees the name unless the step has been stored, so that the
/// handler can try the step again.
pub(super) struct Reservation<'a> {
    steps: &'a Steps,
    name: &'a str,
    pub(super) is_stored: bool,
}

/// The handling of an error from a step's function.
#[derive(Clone, Copy, Debug)]
pub(super) enum OnError<'a> {
    Return,
    Store,
    /// Store it under this name if another try could succeed, and otherwise as the step's outcome.
    Retry(&'a str),
}

/// The stored outcome of one try of a step.
pub(super) enum Tried<T> {
    /// The step has an outcome. The value is its result, if this try has computed it.
    Finished(Option<T>),
    /// The try failed, and its error may have requested a delay.
    Retry(Option<Duration>),
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        if !self.is_stored {
            self.steps.used.lock().remove(self.name);
        }
    }
}

impl Steps {
    pub(super) fn new(client: Client, steps: Vec<v1::Step>, timeline: Vec<v1::StepRecord>, linger: Linger) -> Self {
        let waits = Waits::new(&steps, timeline, linger);
        let done = steps.into_iter().map(|step| (step.name, step.result));
        Self {
            client,
            done: Mutex::new(done.collect()),
            used: Mutex::default(),
            waits,
        }
    }

    pub(super) fn reserve<'a>(&'a self, name: &'a str) -> Result<Reservation<'a>, JobError> {
        let outer = IN_STEP_FUNCTION.try_with(String::clone).ok();
        if self.used.lock().insert(name.to_owned(), outer).is_some() {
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

    /// Lets the next try of a step call the steps within its function again.
    pub(super) fn free_names_within(&self, name: &str) {
        let (mut used, mut outers) = (self.used.lock(), vec![name.to_owned()]);
        while let Some(name) = outers.pop() {
            let inner = used.extract_if(|_, outer| outer.as_ref() == Some(&name));
            outers.extend(inner.map(|(name, _)| name));
        }
    }

    pub(super) fn results(&self) -> HashMap<String, Bytes> {
        self.done.lock().clone()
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
        self.named_step(name, OnError::Return, run).await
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
        self.named_step(name, OnError::Store, run).await
    }

    async fn named_step<T, E, Fut>(
        &self,
        name: &str,
        on_error: OnError<'_>,
        run: impl FnOnce() -> Fut,
    ) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        Fut: Future<Output = Result<T, E>>,
        JobError: From<E>,
    {
        let reservation = self.steps().reserve(name)?;
        let _unfinished = self.steps().waits().prevent_continuation(name);
        let value = match self.try_step(name, on_error, run).await? {
            Tried::Finished(value) => value,
            Tried::Retry(_) => None,
        };
        self.deliver_step(reservation, value).await
    }

    /// Runs a step's function and stores its outcome, unless the job already has that of the step or of this try.
    pub(super) async fn try_step<T, E, Fut>(
        &self,
        name: &str,
        on_error: OnError<'_>,
        run: impl FnOnce() -> Fut,
    ) -> Result<Tried<T>, JobError>
    where
        T: Serialize,
        Fut: Future<Output = Result<T, E>>,
        JobError: From<E>,
    {
        let (waits, id) = (self.steps().waits(), step_id(name));
        let _call = self.start_call(&id)?;
        match waits.status(&id) {
            Some((v1::StepType::Function, v1::StepState::Failed)) => return Ok(Tried::Finished(None)),
            // This run lacks the result of a step whose call it has dropped, so the function runs again.
            Some((v1::StepType::Function, _)) if !self.steps().done.lock().contains_key(name) => {}
            Some((v1::StepType::Function, _)) => return Ok(Tried::Finished(None)),
            Some((stored, _)) => return Err(mismatch(name, stored, v1::StepType::Function)),
            None if matches!(on_error, OnError::Retry(name) if waits.status(&step_id(name)).is_some()) => {
                return Ok(Tried::Retry(None));
            }
            None => {}
        }
        self.wait_for_replay(&id).await?;
        waits.end_replay();
        let admitted = self.admit(id).await?;
        let started = Instant::now();
        // The function is called inside the scope, because it may do work before it returns its future.
        let running = IN_STEP_FUNCTION.scope(name.to_owned(), async move { run().await });
        let tried = match running.await.map_err(JobError::from) {
            Ok(value) => self.store_result(name, value, started.elapsed()).await,
            Err(error) => self.store_error(name, error, on_error, started.elapsed()).await,
        };
        admitted.finish(tried.is_ok());
        if let Err(error) = &tried
            && waits.has_exited()
        {
            // The spawned task may handle the error, so the attempt still succeeds.
            let class = error.class();
            tracing::warn!(job = %self.job_id(), step = name, class, "a step failed after the handler returned");
        }
        tried
    }

    /// Returns the stored outcome of a function step on its turn. `value` is the result if this run has computed it.
    pub(super) async fn deliver_step<T: DeserializeOwned>(
        &self,
        mut reservation: Reservation<'_>,
        value: Option<T>,
    ) -> Result<T, JobError> {
        let (steps, name) = (self.steps(), reservation.name);
        steps.waits.note_stored(name);
        steps.waits.wait_for_function(name).await?;
        let stored = steps.done.lock().get(name).cloned();
        let result = match (value, stored) {
            (Some(value), _) => Ok(value),
            (None, None) => Err(self.read_failure(&step_id(name))),
            (None, Some(stored)) => {
                let plain = steps.codec().open_result(self.tenant(), self.kind(), stored);
                let plain = plain.map_err(|error| encrypted(name, &error))?;
                Ok(serde_json::from_slice(&plain).map_err(|error| unreadable(name, &error))?)
            }
        };
        reservation.is_stored = true;
        result
    }

    async fn store_result<T: Serialize>(&self, name: &str, value: T, duration: Duration) -> Result<Tried<T>, JobError> {
        let plain = serde_json::to_vec(&value).map_err(|error| {
            let message = format!("the result of step {name:?} cannot be serialised: {error}");
            JobError::permanent(message).with_class("StepUnreadable")
        })?;
        let (steps, id) = (self.steps(), self.job_id().to_string());
        let kept = steps.codec().seal_result(self.tenant(), self.kind(), &id, plain.into());
        self.keep_step(name, Ok(kept.clone()), duration, false).await?;
        steps.done.lock().insert(name.to_owned(), kept);
        Ok(Tried::Finished(Some(value)))
    }

    /// Stores the error of a step's function. Returns an error that must not be stored.
    async fn store_error<T>(
        &self,
        name: &str,
        error: JobError,
        on_error: OnError<'_>,
        duration: Duration,
    ) -> Result<Tried<T>, JobError> {
        self.steps().waits.note_function_error();
        if matches!(on_error, OnError::Return) || self.stop_reason().is_some() {
            return Err(error);
        }
        let error = self.snooze_if_batch_rejected(error);
        let Some(mut stored) = error.to_step_error() else {
            return Err(error);
        };
        let codec = self.steps().codec();
        stored.message = codec.seal_error(self.tenant(), self.kind(), stored.message);
        if let (OnError::Retry(try_name), Some(delay)) = (on_error, error.retry_delay()) {
            self.keep_step(try_name, Err(stored), duration, true).await?;
            return Ok(Tried::Retry(delay));
        }
        self.keep_step(name, Err(stored), duration, false).await?;
        Ok(Tried::Finished(None))
    }

    async fn keep_step(
        &self,
        name: &str,
        outcome: Result<Bytes, v1::JobError>,
        duration: Duration,
        retried: bool,
    ) -> Result<(), JobError> {
        let waits = self.steps().waits();
        let (result, error) = match outcome {
            Ok(result) => (result, None),
            Err(error) if self.has_level_6() => (Bytes::new(), Some(error)),
            Err(error) => (vec![0; ERROR_FILLER_BYTES].into(), Some(error)),
        };
        let message = v1::KeepStepRequest {
            job_id: self.job_id().to_string(),
            fence: self.fence(),
            step: Some(v1::Step {
                ordered: !retried && waits.is_ordered(),
                ..function_result(name.to_owned(), result)
            }),
            error,
            after_position: self.has_level_6().then(|| waits.position()),
            duration: duration.try_into().ok(),
            retried,
        };
        let failed = |error: Error| not_kept(name, message.error.is_some(), &error);
        let client = self.steps().client.with_tenant(self.tenant()).map_err(failed)?;
        let call = || client.call_unless_full(rpc!(WorkerServiceClient::keep_step), message.clone());
        let request = Box::pin(self.call_with_capacity(call));
        let response = waits.send(request).await.map_err(failed)?;
        waits.add_function(name, message.error, response);
        Ok(())
    }
}

/// Returns the result of a function step, without the position that the cluster assigns.
pub(super) fn function_result(name: String, result: Bytes) -> v1::Step {
    v1::Step {
        name,
        result,
        ..v1::Step::default()
    }
}

/// Converts the error of a request to store a step's result or, if `has_error` is true, its error.
fn not_kept(name: &str, has_error: bool, error: &Error) -> JobError {
    let message = format!("step {name:?} could not be stored: {error}");
    let is_level = |reason: &Reason| reason.field.as_deref() == Some("level");
    let is_filler = |reason: &Reason| reason.message.contains(&format!(" {ERROR_FILLER_BYTES} bytes"));
    let failure = match error.reason() {
        Some(reason) if reason.reason == "STEP_MISMATCH" => return JobError::retry(message).with_class("StepMismatch"),
        Some(reason) if has_error && (reason.is_unsupported() || is_filler(reason)) => {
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
