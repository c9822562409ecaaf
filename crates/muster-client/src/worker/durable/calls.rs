//! The calls with which a handler opens timers, waits for events and signals, and starts child jobs.

use std::fmt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::new_step::Wait;

use super::handle::{Decode, StepHandle, child_result, message};
use super::sorted_sets::SortedSets;
use super::timeline::step_id;
use super::waits::SignalReservation;
use crate::duration::{duration_to_proto, optional};
use crate::error::{Error, Result};
use crate::events::{ReceivedEvent, WaitFor};
use crate::jobs::definition::{Job, RawJob, decode_output};
use crate::jobs::new_job::NewJob;
use crate::jobs::options::Enqueue;
use crate::worker::children::child_rejected;
use crate::worker::context::Context;
use crate::worker::failure::JobError;
use crate::worker::step::unreadable;

/// A child job with options, for [`Context::start_with`] and [`Context::call_with`]. Its result has the type `T`.
///
/// A child cannot have its own ID, idempotency key or tenant, and its unique key must reject conflicts.
#[must_use]
pub struct ChildJob<T> {
    job: Box<NewJob>,
    /// The plain payload, with the items of each `HashSet` in a stable order.
    arguments: Bytes,
    detach: bool,
    decode: Decode<T>,
}

impl<T> ChildJob<T> {
    /// Creates a child from a value that implements [`Job`].
    pub fn typed<J: Job<Output = T>>(job: &J, options: Enqueue) -> Result<Self, JobError> {
        let arguments = serde_json::to_vec(&SortedSets(job)).map_err(|source| Error::Encode { kind: J::KIND, source });
        Ok(Self {
            job: Box::new(NewJob::typed(job, options).map_err(child_rejected)?),
            arguments: arguments.map_err(child_rejected)?.into(),
            detach: false,
            decode: child_output::<J>,
        })
    }

    /// Lets the child continue after its parent has finished. By default, it is cancelled then.
    pub fn detach(mut self) -> Self {
        self.detach = true;
        self
    }
}

impl ChildJob<Bytes> {
    /// Creates a child without a Rust type, whose result is not decoded.
    pub fn raw(job: RawJob, options: Enqueue) -> Result<Self, JobError> {
        Ok(Self {
            arguments: job.payload.clone(),
            job: Box::new(NewJob::raw(job, options).map_err(child_rejected)?),
            detach: false,
            decode: child_result,
        })
    }
}

impl<T> fmt::Debug for ChildJob<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildJob")
            .field("job", &self.job)
            .field("detach", &self.detach)
            .finish_non_exhaustive()
    }
}

fn child_output<J: Job>(record: v1::StepRecord) -> Result<J::Output, JobError> {
    let name = record.name.clone();
    decode_output::<J>(&child_result(record)?).map_err(|error| unreadable(&name, &error))
}

/// Converts the timeout of a wait. The cluster's shortest timeout is 1 millisecond.
fn timeout_to_proto(timeout: Option<Duration>) -> Result<Option<prost_types::Duration>> {
    optional("timeout", timeout.map(|timeout| timeout.max(Duration::from_millis(1))))
}

pub(super) fn timer_wait(delay: Duration) -> Result<Wait> {
    let delay = Some(duration_to_proto("delay", delay)?);
    Ok(Wait::Timer(v1::TimerStep { delay, at: None }))
}

pub(super) fn signal_wait(id: &v1::StepId, timeout: Option<Duration>) -> Result<Wait> {
    Ok(Wait::Signal(v1::SignalStep {
        number: id.signal_number,
        timeout: timeout_to_proto(timeout)?,
    }))
}

/// # Durable functions
///
/// These methods let an asynchronous handler wait without holding a worker slot. When the handler needs a step that is
/// still pending, the worker lets running steps finish, drops the handler's future, and suspends the job. Once the step
/// has completed, the handler runs again from the start, and its completed steps return their stored results. Put side
/// effects, clock readings and random numbers in a [`Context::step`].
///
/// Each step needs a name that is unique within the job, of at most 128 bytes. Signals have their own namespace. A wait
/// lasts at most 3,650 days.
///
/// Every run receives the outcomes of its steps one at a time, in the order in which the cluster recorded them, so
/// concurrent branches can use `join!`, `select!` and the combinators of `futures`. If a branch may still be busy outside
/// a step, the suspension is provisional, and the job runs again later to let that branch continue. Blocking handlers,
/// group handlers and the functions of steps cannot wait. `docs/guides/durable-functions.md` is the guide.
///
/// ```
/// use std::time::Duration;
/// use muster_client::{Context, JobError};
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Invoice { order: u64 }
/// # impl muster_client::Job for Invoice { const KIND: &'static str = "invoice"; type Output = String; }
///
/// async fn fulfil(order: u64, ctx: Context) -> Result<String, JobError> {
///     if ctx.receive("approval", Some(Duration::from_hours(72))).await?.is_none() {
///         return Ok("not approved".to_owned());
///     }
///     ctx.sleep_for("cooling-off", Duration::from_hours(14 * 24)).await?;
///     ctx.call("invoice", Invoice { order }).await
/// }
/// ```
impl Context {
    /// Opens a timer that completes after `delay`, in cluster time.
    pub async fn timer(&self, name: &str, delay: Duration) -> Result<StepHandle<()>, JobError> {
        self.open_named(name, v1::StepType::Timer, || timer_wait(delay), |_| Ok(()))
            .await
    }

    /// Opens a timer that completes at the given time, or immediately if that time has passed.
    pub async fn timer_at(&self, name: &str, at: SystemTime) -> Result<StepHandle<()>, JobError> {
        let wait = || {
            let at = Some(at.into());
            Ok(Wait::Timer(v1::TimerStep { delay: None, at }))
        };
        self.open_named(name, v1::StepType::Timer, wait, |_| Ok(())).await
    }

    /// Suspends the job until `delay` has elapsed since the handler first reached this step.
    pub async fn sleep_for(&self, name: &str, delay: Duration) -> Result<(), JobError> {
        let timer = self.timer(name, delay).await?;
        timer.result().await
    }

    /// Suspends the job until the given time.
    pub async fn sleep_until(&self, name: &str, at: SystemTime) -> Result<(), JobError> {
        let timer = self.timer_at(name, at).await?;
        timer.result().await
    }

    /// Opens a wait for an event. Open it before the action that causes the event.
    ///
    /// The wait receives the retained event, unless this job has already received it, and otherwise the next event. Set
    /// a timeout with [`WaitFor::or_run`]. After a timeout, the result is `None`; a step never makes its job expire.
    pub async fn expect(&self, name: &str, event: WaitFor) -> Result<StepHandle<Option<ReceivedEvent>>, JobError> {
        let wait = move || {
            let waits = self.steps().waits();
            Ok(Wait::Event(v1::EventStep {
                continues: waits.timeline(|timeline| timeline.lost_event_wait(&event.name, &event.key)),
                name: event.name,
                key: event.key,
                timeout: timeout_to_proto(event.timeout)?,
                only_new: event.only_new,
            }))
        };
        self.open_named(name, v1::StepType::Event, wait, message).await
    }

    /// Suspends the job until an event is published. Returns `None` if the wait times out. See [`Self::expect`].
    pub async fn wait_for(&self, name: &str, event: WaitFor) -> Result<Option<ReceivedEvent>, JobError> {
        let event = self.expect(name, event).await?;
        event.result().await
    }

    /// Opens a wait for the job's next signal with this name. After a timeout, the result is `None`.
    ///
    /// The job stores its signals in order, so a signal that was sent before the wait is received too. The job
    /// fails permanently if a concurrent branch of the handler is receiving the same name.
    pub async fn listen(
        &self,
        name: &str,
        timeout: Option<Duration>,
    ) -> Result<StepHandle<Option<ReceivedEvent>>, JobError> {
        let waits = self.steps().waits();
        let _receiving = waits.begin_listening(name).await?;
        let id = waits.timeline(|timeline| timeline.next_signal(name));
        let reservation = SignalReservation(waits, std::slice::from_ref(&id));
        waits.timeline(|timeline| timeline.takeovers.note_wait(&id, timeout));
        self.open_wait(&id, v1::StepType::Signal, true, || signal_wait(&id, timeout))
            .await?;
        let (takeover, timer) = waits.timeline(|timeline| {
            let (ordered, state) = timeline
                .get(&id)
                .map_or_default(|record| (record.ordered, record.state()));
            let takeover = timeline.takeovers.for_wait(&id, timeout, ordered);
            let timer = takeover.and_then(|index| timeline.takeovers.get(index).timer.clone());
            let is_needed = |timer: &v1::StepId| state != v1::StepState::Succeeded || timeline.get(timer).is_some();
            (takeover, timer.filter(is_needed))
        });
        if let Some((timer, timeout)) = timer.as_ref().zip(timeout) {
            self.open_wait(timer, v1::StepType::Timer, true, || timer_wait(timeout))
                .await?;
        }
        let opened = timer.into_iter().chain([id.clone()]).collect();
        waits.until_released(opened, 0).await?;
        reservation.keep();
        Ok(StepHandle::new(self, id.clone(), takeover, message))
    }

    /// Suspends the job until its next signal with this name arrives. Returns `None` if the wait times out. See
    /// [`Self::listen`].
    pub async fn receive(&self, name: &str, timeout: Option<Duration>) -> Result<Option<ReceivedEvent>, JobError> {
        let signal = self.listen(name, timeout).await?;
        signal.result().await
    }

    /// Starts a child job exactly once, and returns a handle for its result. If this job finishes first, the child is
    /// cancelled.
    pub async fn start<J: Job>(&self, name: &str, job: J) -> Result<StepHandle<J::Output>, JobError> {
        let child = ChildJob::typed(&job, Enqueue::new())?;
        self.start_with(name, child).await
    }

    /// Like [`Self::start`], but for a child that has options, is detached, or has no Rust type.
    pub async fn start_with<T>(&self, name: &str, child: ChildJob<T>) -> Result<StepHandle<T>, JobError> {
        let ChildJob {
            job,
            arguments,
            detach,
            decode,
        } = child;
        let arguments_digest = self.check_child_arguments(name, arguments);
        let wait = move || {
            let job: NewJob = *job;
            self.check_options(&job.spec)?;
            let call = job.spec.id.clone();
            let job = Some(job.into_sealed_spec(self.steps().codec(), self.tenant(), &call)?);
            Ok(Wait::Child(v1::ChildStep {
                job,
                detach,
                arguments_digest,
            }))
        };
        self.open_named(name, v1::StepType::Child, wait, decode).await
    }

    /// Starts a child job exactly once, and suspends this job until the child has finished.
    ///
    /// If the child does not succeed, the error has a [`JobError::step_failure`].
    pub async fn call<J: Job>(&self, name: &str, job: J) -> Result<J::Output, JobError> {
        let child = self.start(name, job).await?;
        child.result().await
    }

    /// Like [`Self::call`], but for a child that has options or has no Rust type.
    pub async fn call_with<T>(&self, name: &str, child: ChildJob<T>) -> Result<T, JobError> {
        let child = self.start_with(name, child).await?;
        child.result().await
    }

    async fn open_named<T>(
        &self,
        name: &str,
        step_type: v1::StepType,
        wait: impl FnOnce() -> Result<Wait>,
        decode: Decode<T>,
    ) -> Result<StepHandle<T>, JobError> {
        let mut reservation = self.steps().reserve(name)?;
        let waits = self.steps().waits();
        let _unfinished = (step_type != v1::StepType::Event).then(|| waits.prevent_continuation(name));
        let id = step_id(name);
        let opened = self.open_wait(&id, step_type, true, wait).await;
        reservation.is_stored = opened.is_ok();
        opened.map(|()| StepHandle::new(self, id, None, decode))
    }
}
