//! Handles of open waits, and the calls that read their outcomes.

use std::collections::HashSet;
use std::fmt;
use std::ops::Deref;

use muster_proto::v1;

use super::calls::signal_wait;
use super::open::type_name;
use crate::encryption::marker;
use crate::events::ReceivedEvent;
use crate::jobs::id::JobId;
use crate::jobs::states::JobState;
use crate::worker::context::Context;
use crate::worker::failure::JobError;
use crate::worker::step::{encrypted, unreadable};

/// Converts the decrypted record of a step that did not fail to the step's result.
pub(super) type Decode<T> = fn(v1::StepRecord) -> Result<T, JobError>;

/// An open wait for a timer, an event, a signal or a child job, whose result has the type `T`.
///
/// Dropping the handle does not close the wait. A wait that the handler never awaits does not keep the job alive.
pub struct StepHandle<T> {
    step: AnyStep,
    decode: Decode<T>,
}

/// An open wait with any type of result. A reference to a [`StepHandle`] coerces to a reference to this type.
#[derive(Clone)]
pub struct AnyStep {
    context: Context,
    id: v1::StepId,
    /// The index of the takeover, if this wait for a signal continues another one with its own timeout.
    takeover: Option<usize>,
}

/// Passes the unread signals of these waits on to the next waits for their names, unless the call finishes.
struct Abandoned<'a>(&'a [&'a AnyStep]);

impl Drop for Abandoned<'_> {
    fn drop(&mut self) {
        for step in self.0 {
            for id in step.parts() {
                let waits = step.context.steps().waits();
                waits.timeline(|timeline| timeline.release_signal(&id));
            }
        }
    }
}

/// The stored failure of a step. See [`JobError::step_failure`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StepFailed {
    /// Name of the step.
    pub name: String,
    /// Class of the error with which the step or its child job failed.
    pub class: String,
    /// Message of that error.
    pub message: String,
    /// The step's child job, if the step failed because that job did not succeed.
    pub child: Option<ChildFailed>,
}

/// A child job that did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChildFailed {
    /// ID of the child job.
    pub id: JobId,
    /// The child's terminal state: dead, cancelled or expired.
    pub state: JobState,
}

impl<T> StepHandle<T> {
    pub(super) fn new(context: &Context, id: v1::StepId, takeover: Option<usize>, decode: Decode<T>) -> Self {
        let context = context.clone();
        Self {
            step: AnyStep { context, id, takeover },
            decode,
        }
    }

    /// Returns the step's result, and suspends the job until it is available.
    ///
    /// If the step has failed, the error has a [`JobError::step_failure`].
    pub async fn result(&self) -> Result<T, JobError> {
        self.step.context.first_of(&[&self.step]).await?;
        self.read()
    }

    fn read(&self) -> Result<T, JobError> {
        (self.decode)(self.step.context.read_step(&self.step)?)
    }
}

impl<T> Clone for StepHandle<T> {
    fn clone(&self) -> Self {
        Self::new(
            &self.step.context,
            self.step.id.clone(),
            self.step.takeover,
            self.decode,
        )
    }
}

impl<T> Deref for StepHandle<T> {
    type Target = AnyStep;

    fn deref(&self) -> &AnyStep {
        &self.step
    }
}

impl<T> fmt::Debug for StepHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.step, f)
    }
}

impl AnyStep {
    /// Returns the name of the step or signal.
    pub fn name(&self) -> &str {
        &self.id.name
    }

    /// Returns the ID of the child job, if the step started one.
    pub fn child_id(&self) -> Option<JobId> {
        let waits = self.context.steps().waits();
        waits.timeline(|timeline| timeline.get(&self.id)?.child_id.parse().ok())
    }

    /// Returns the steps whose first completion completes this wait.
    fn parts(&self) -> Vec<v1::StepId> {
        let waits = self.context.steps().waits();
        match self.takeover {
            Some(index) => waits.timeline(|timeline| timeline.takeover_steps(index)),
            None => vec![self.id.clone()],
        }
    }
}

impl fmt::Debug for AnyStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StepHandle")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl Context {
    /// Waits for all of the steps, and returns their results in order.
    ///
    /// It waits for every step even if one has failed, and then returns the first failure in the list. For steps with
    /// different result types, use [`Self::wait_all`].
    pub async fn gather<T>(&self, steps: &[StepHandle<T>]) -> Result<Vec<T>, JobError> {
        let any: Vec<&AnyStep> = steps.iter().map(|handle| &handle.step).collect();
        self.wait_all(&any).await?;
        steps.iter().map(StepHandle::read).collect()
    }

    /// Like [`Self::gather`], but for steps with different result types. Afterwards, [`StepHandle::result`] returns each
    /// result without suspending the job.
    pub async fn wait_all(&self, steps: &[&AnyStep]) -> Result<(), JobError> {
        let mut abandoned = Abandoned(steps);
        let ids = distinct(steps.iter().filter(|step| step.takeover.is_none()).map(|step| &step.id));
        self.steps().waits().wait(ids.clone(), ids.len()).await?;
        for step in steps {
            if step.takeover.is_some() {
                self.first_of(std::slice::from_ref(step)).await?;
            }
        }
        abandoned.0 = &[];
        let mut seen = HashSet::new();
        let steps = steps.iter().filter(|step| seen.insert((&step.id, step.takeover)));
        let errors: Vec<JobError> = steps.filter_map(|step| self.read_step(step).err()).collect();
        errors
            .into_iter()
            .reduce(JobError::with_failed_steps_of)
            .map_or(Ok(()), Err)
    }

    /// Waits for the first of the steps to complete or fail, and returns its index in `steps`. Every replay has the same
    /// winner, whose [`StepHandle::result`] does not suspend the job.
    ///
    /// The other steps stay open. A wait for a signal that loses the race is continued by the next
    /// [`Self::listen`] or [`Self::receive`] for that name, which keeps the loser's end time only if it has the same
    /// timeout. A wait for an event passes its event on to the next wait for it. Race against a timer instead of using
    /// `tokio::time::timeout`, whose outcome a replay does not repeat.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn handler(ctx: muster_client::Context) -> Result<bool, muster_client::JobError> {
    /// let approval = ctx.listen("approval", None).await?;
    /// let limit = ctx.timer("limit", Duration::from_hours(72)).await?;
    /// let is_approved = ctx.race(&[&approval, &limit]).await? == 0;
    /// # Ok(is_approved) }
    /// ```
    pub async fn race(&self, steps: &[&AnyStep]) -> Result<usize, JobError> {
        let winner = self.first_of(steps).await?;
        // Reading the winner last keeps a loser that has received the same event from passing it on.
        let kept = steps[winner].parts();
        for id in steps.iter().flat_map(|step| step.parts()) {
            if !kept.contains(&id) {
                self.steps().waits().timeline(|timeline| timeline.release(&id));
            }
        }
        self.read_outcome(steps[winner]);
        Ok(winner)
    }

    /// Waits until one of the steps has completed, and returns the index of the first.
    async fn first_of(&self, steps: &[&AnyStep]) -> Result<usize, JobError> {
        let waits = self.steps().waits();
        let mut abandoned = Abandoned(steps);
        loop {
            for step in steps {
                if let Some(index) = step.takeover {
                    Box::pin(self.open_next_signal(index)).await?;
                }
            }
            let (mut owners, mut ids) = (Vec::new(), Vec::new());
            for (owner, step) in steps.iter().enumerate() {
                ids.extend(step.parts());
                owners.resize(ids.len(), owner);
            }
            waits.wait(distinct(ids.iter()), ids.len().min(1)).await?;
            let Some(first) = waits.timeline(|timeline| timeline.first_completed(&ids)) else {
                return Err(JobError::permanent("race needs at least 1 step, got 0").with_class("EmptyRace"));
            };
            let has_timed_out = waits
                .status(&ids[first])
                .is_some_and(|(_, state)| state == v1::StepState::TimedOut);
            let Some(index) = steps[owners[first]].takeover.filter(|_| has_timed_out) else {
                abandoned.0 = &[];
                return Ok(owners[first]);
            };
            self.mark_read(&ids[first]);
            waits.timeline(|timeline| {
                // Another branch that awaits the same handle may have moved it already.
                if timeline.takeovers.get(index).signal == ids[first] {
                    let next = timeline.next_signal(&ids[first].name);
                    timeline.takeovers.move_to(index, next);
                }
            });
        }
    }

    /// Opens the wait for the number to which a takeover has moved.
    async fn open_next_signal(&self, index: usize) -> Result<(), JobError> {
        let waits = self.steps().waits();
        let takeover = waits.timeline(|timeline| timeline.takeovers.get(index).clone());
        if !takeover.is_open {
            let id = &takeover.signal;
            self.open_wait(id, v1::StepType::Signal, true, || signal_wait(id, None))
                .await?;
            waits.timeline(|timeline| timeline.takeovers.get(index).is_open = true);
        }
        Ok(())
    }

    /// Returns the record of a completed wait. If a takeover has timed out, its signal goes to the next wait.
    fn read_outcome(&self, step: &AnyStep) -> v1::StepRecord {
        let Some(index) = step.takeover else {
            return self.mark_read(&step.id);
        };
        let (waits, parts) = (self.steps().waits(), step.parts());
        let first = waits.timeline(|timeline| timeline.first_completed(&parts));
        let mut record = self.mark_read(&parts[first.unwrap_or(0)]);
        if record.r#type() == v1::StepType::Timer {
            record.set_state(v1::StepState::TimedOut);
            waits.timeline(|timeline| {
                if let Some(signal) = timeline.takeovers.expire(index) {
                    timeline.release_signal(&signal);
                }
            });
        }
        record
    }

    /// Returns the decrypted record of a completed step, or its failure.
    fn read_step(&self, step: &AnyStep) -> Result<v1::StepRecord, JobError> {
        let record = self.decrypted(self.read_outcome(step));
        if record.state() == v1::StepState::Failed {
            return Err(self.failure_of(record));
        }
        Ok(record)
    }

    /// Returns the error for a function step that was stored as failed.
    pub(in crate::worker) fn read_failure(&self, id: &v1::StepId) -> JobError {
        self.failure_of(self.decrypted(self.mark_read(id)))
    }

    pub(super) fn mark_read(&self, id: &v1::StepId) -> v1::StepRecord {
        let read = self.steps().waits().timeline(|timeline| timeline.read(id));
        let (record, is_first) = read.unwrap_or_default();
        if id.signal_number != 0 && record.state() == v1::StepState::Succeeded {
            let waits = self.steps().waits();
            waits.checkpoint_guard(super::CheckpointGuard::note_received_signal);
        }
        if is_first && record.r#type() != v1::StepType::Function {
            crate::spans::wait(type_name(record.r#type()), &record);
        }
        record
    }

    fn decrypted(&self, mut record: v1::StepRecord) -> v1::StepRecord {
        self.steps().codec().open_step(self.tenant(), self.kind(), &mut record);
        record
    }

    fn failure_of(&self, record: v1::StepRecord) -> JobError {
        let state = JobState::from_proto(record.child_state);
        // The state is unknown if a redrive no longer found the child, which may have succeeded.
        let has_failed = !matches!(state, JobState::Succeeded | JobState::Unknown);
        let child = record.child_id.parse().ok().filter(|_| has_failed);
        let error = record.error.unwrap_or_default();
        let calls = self.steps().waits().calls_at_first_read(&record.name);
        let failure = StepFailed {
            name: record.name,
            class: error.class,
            message: error.message,
            child: child.map(|id| ChildFailed { id, state }),
        };
        JobError::step_failed(failure, calls)
    }
}

fn distinct<'a>(ids: impl Iterator<Item = &'a v1::StepId>) -> Vec<v1::StepId> {
    let mut seen = HashSet::new();
    ids.filter(|id| seen.insert(*id)).cloned().collect()
}

/// Returns the result of a child job, unless it is still encrypted.
pub(super) fn child_result(record: v1::StepRecord) -> Result<bytes::Bytes, JobError> {
    if let Some((key, _)) = marker::result(&record.result) {
        return Err(undecrypted(&record.name, key));
    }
    Ok(record.result)
}

/// Returns the event or signal that a step received, or `None` if the wait timed out.
pub(super) fn message(record: v1::StepRecord) -> Result<Option<ReceivedEvent>, JobError> {
    if record.state() == v1::StepState::TimedOut {
        return Ok(None);
    }
    let payload = record.payload.unwrap_or_default();
    if let Some(key) = marker::payload_key(&payload.content_type) {
        return Err(undecrypted(&record.name, key));
    }
    let encoding = payload.encoding();
    let data = crate::compression::decode(payload.data, encoding).map_err(|error| unreadable(&record.name, &error))?;
    Ok(Some(ReceivedEvent {
        name: if record.signal_number == 0 {
            record.event
        } else {
            record.name
        },
        id: record.message_id,
        payload: data,
        content_type: payload.content_type,
    }))
}

fn undecrypted(name: &str, key: &str) -> JobError {
    encrypted(name, &format!("this worker cannot decrypt it with key {key}"))
}
