//! The timeline of a job: the steps of its handler and the signals that it has received.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;

use crate::client::Client;
use crate::compression;
use crate::encryption::marker;
use crate::jobs::states::JobState;
use crate::jobs::views::{JobFailure, time};

/// Determines what completes a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StepType {
    /// The handler ran a function and stored its result or error.
    Function,
    /// The step completes at a given time.
    Timer,
    /// The step completes when an event is published.
    Event,
    /// The step completes when a child job finishes.
    Child,
    /// The step completes when a signal is sent to the job.
    Signal,
    /// A type that this version of the client does not recognise.
    #[default]
    Unknown,
}

impl StepType {
    /// Returns the name of the type in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Timer => "timer",
            Self::Event => "event",
            Self::Child => "child",
            Self::Signal => "signal",
            Self::Unknown => "unknown",
        }
    }

    fn from_proto(step_type: v1::StepType) -> Self {
        match step_type {
            v1::StepType::Function => Self::Function,
            v1::StepType::Timer => Self::Timer,
            v1::StepType::Event => Self::Event,
            v1::StepType::Child => Self::Child,
            v1::StepType::Signal => Self::Signal,
            v1::StepType::Unspecified => Self::Unknown,
        }
    }
}

/// The state of a step. Every state except `Pending` is final.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StepState {
    /// The step is a wait that has not completed.
    Pending,
    /// The step completed with a result, which may be empty.
    Succeeded,
    /// The function returned an error, the child job did not succeed, or the result exceeded the limits on steps.
    Failed,
    /// The event or signal did not arrive in time.
    TimedOut,
    /// A state that this version of the client does not recognise.
    #[default]
    Unknown,
}

impl StepState {
    /// Returns the name of the state in `snake_case`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::TimedOut => "timed_out",
            Self::Unknown => "unknown",
        }
    }

    fn from_proto(state: v1::StepState) -> Self {
        match state {
            v1::StepState::Pending => Self::Pending,
            v1::StepState::Succeeded => Self::Succeeded,
            v1::StepState::Failed => Self::Failed,
            v1::StepState::TimedOut => Self::TimedOut,
            v1::StepState::Unspecified => Self::Unknown,
        }
    }
}

/// A step of a job's handler, or a signal that was sent to the job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StepInfo {
    /// Name of the step or signal.
    pub name: String,
    /// For a signal, its number among the job's signals of that name, starting at 1.
    pub signal_number: Option<u32>,
    /// What completes the step.
    pub step_type: StepType,
    /// State of the step.
    pub state: StepState,
    /// Position of the step in the job's order of completion. Positions are not consecutive. `None` while the step is
    /// pending.
    pub position: Option<u32>,
    /// Time at which the handler opened the wait. `None` for a function, and for a signal that arrived before its wait.
    pub opened_at: Option<SystemTime>,
    /// Time at which the step completed. `None` while it is pending, and if it was stored before the upgrade to release
    /// 0.4.
    pub completed_at: Option<SystemTime>,
    /// Time at which the timer completes or the wait times out. `None` if there is no timeout.
    pub until: Option<SystemTime>,
    /// True if the job's most recent suspension waits or waited for this step.
    pub awaited: bool,
    /// The result of the function or child job, or the payload of the event or signal. Empty once the job has
    /// succeeded, unless the signal is unread or the job retains its steps, and if [`crate::JobInfo::data_withheld`] is set.
    pub result: Bytes,
    /// Media type of the payload of the event or signal.
    pub content_type: String,
    /// The reason why the step failed. For a child job, this is the child's last error.
    pub failure: Option<JobFailure>,
    /// ID of the event or signal, once it has arrived.
    pub message_id: Option<String>,
    /// Name of the awaited event.
    pub event: Option<String>,
    /// Key of the awaited event, if it has one.
    pub event_key: Option<String>,
    /// ID of the child job.
    pub child_id: Option<String>,
    /// Kind of the child job.
    pub child_kind: Option<String>,
    /// Terminal state of the child job. `None` while the step is pending.
    pub child_state: Option<JobState>,
    /// True if the child job is not cancelled when its parent finishes.
    pub detached: bool,
    /// How long the function ran, if its worker reported it.
    pub duration: Option<Duration>,
    /// True if the step is a failed try of a function that the handler ran again.
    pub retried: bool,
    /// True for a signal that the handler had not received when the job finished.
    pub unread: bool,
    /// True if later runs expect the handler to call this step before it needs a later outcome.
    pub ordered: bool,
    /// A digest of the arguments with which the child job was started.
    pub arguments_digest: Option<u64>,
}

impl StepInfo {
    /// Returns the ID of the encryption key if the client could not decrypt [`Self::result`].
    pub fn result_key(&self) -> Option<&str> {
        marker::payload_key(&self.content_type).or_else(|| marker::result(&self.result).map(|(key, _)| key))
    }
}

impl From<v1::StepRecord> for StepInfo {
    fn from(step: v1::StepRecord) -> Self {
        let non_empty = |text: String| (!text.is_empty()).then_some(text);
        let (step_type, state) = (StepType::from_proto(step.r#type()), StepState::from_proto(step.state()));
        let (result, content_type) = match step.payload {
            Some(payload) if payload.encoding() == v1::Encoding::Zstd => {
                // A payload that is still encrypted cannot be decompressed.
                let decompressed = compression::decompress(&payload.data);
                (decompressed.unwrap_or(payload.data), payload.content_type)
            }
            Some(payload) => (payload.data, payload.content_type),
            None => (step.result, String::new()),
        };
        Self {
            name: step.name,
            signal_number: (step.signal_number != 0).then_some(step.signal_number),
            step_type,
            state,
            position: (step.position != 0).then_some(step.position),
            opened_at: time(step.opened_at),
            completed_at: time(step.completed_at),
            until: time(step.until),
            awaited: step.awaited,
            result,
            content_type,
            failure: step.error.map(JobFailure::from),
            message_id: non_empty(step.message_id),
            event: non_empty(step.event),
            event_key: non_empty(step.event_key),
            child_id: non_empty(step.child_id),
            child_kind: non_empty(step.child_kind),
            child_state: (step.child_state != 0).then(|| JobState::from_proto(step.child_state)),
            detached: step.detached,
            duration: step.duration.and_then(|duration| duration.try_into().ok()),
            retried: step.retried,
            unread: step.unread,
            ordered: step.ordered,
            arguments_digest: (step.arguments_digest != 0).then_some(step.arguments_digest),
        }
    }
}

impl Client {
    /// Removes the timeline from a job in a response and converts it, adding the results of its functions and
    /// decrypting the fields for which this client has keys.
    pub(crate) fn take_timeline(&self, job: &mut v1::Job) -> Vec<StepInfo> {
        let timeline = std::mem::take(&mut job.timeline);
        let results: HashMap<_, _> = job.steps.iter().map(|step| (&step.name, &step.result)).collect();
        let convert = |mut step: v1::StepRecord| {
            if step.r#type() == v1::StepType::Function
                && let Some(&result) = results.get(&step.name)
            {
                step.result.clone_from(result);
            }
            self.codec().open_step(&job.tenant, &job.kind, &mut step);
            StepInfo::from(step)
        };
        timeline.into_iter().map(convert).collect()
    }
}
