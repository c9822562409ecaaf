//! The stored form of a job's steps.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::jobs::job::{Encoding, JobError, JobState, Payload};
use crate::jobs::timer::replicated;
use crate::protocol::ids::{JobId, LogIndex, Millis, Name, TenantId, Timestamp};
use crate::ranges::{OutOfRange, STEP_BYTES_MAX, STEP_NAME_MAX};

/// An upper bound on the encoded size of a step's numbers, times and ids.
const FIXED_BYTES: usize = 160;

/// Identifies a step within its job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StepId {
    /// For a signal, its number among the job's signals of that name, starting at 1. It is 0 for every other step, so
    /// a signal can never take the place of one.
    pub signal: u32,
    /// The name of the step or signal.
    pub name: Name,
}

impl StepId {
    /// Returns the id of a step that is not a signal.
    pub fn named(name: Name) -> Self {
        Self { signal: 0, name }
    }
}

/// The state of a step. Every state except `Pending` is final and counts as completed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepState {
    /// The step completed with a result, which may be empty.
    #[default]
    Succeeded,
    /// The step is a wait that has not completed.
    Pending,
    /// The function raised an error, the child job did not succeed, or the result exceeded the limits on steps.
    Failed,
    /// The event or signal did not arrive in time.
    TimedOut,
}

/// The source of a step's result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepSource {
    /// The handler ran a function.
    #[default]
    Function,
    /// The step completes at [`Step::until`].
    Timer {
        /// Whether `until` is a wall-clock time instead of replicated time.
        wall_clock: bool,
    },
    /// The step receives an event.
    Event {
        /// The event's name.
        name: Name,
        /// The key that the event must have. May be empty.
        key: Name,
    },
    /// The step receives the outcome of a child job.
    Child {
        /// The child job.
        job: JobId,
        /// The child's kind, which a client needs to decrypt the result.
        kind: Name,
        /// Whether the child continues after its parent has finished.
        detached: bool,
        /// The child's terminal state, once it has finished.
        state: Option<JobState>,
    },
    /// The step receives a signal that has the step's name.
    Signal {
        /// The signal's number among the job's signals of that name, starting at 1.
        number: u32,
    },
    /// A child that did not succeed in the run of which this job is a redrive. If the handler opens a step with the same
    /// name, the new child can inherit this child's steps.
    FormerChild {
        /// The child job.
        job: JobId,
    },
    /// The job for which this `on_failure` job was enqueued. It is stored as a step so that nodes can evict it.
    FailedJob(Box<FailedJob>),
    /// A wait for an event or signal that was pending in the run of which this job is a redrive. It reserves the wait's
    /// position, because the order in which a replay decides its races depends on it.
    FormerWait,
}

/// A job that did not succeed, as its `on_failure` job receives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedJob {
    /// The job's id.
    pub job: JobId,
    /// The job's kind, which a client needs to decrypt its error and steps.
    pub kind: Name,
    /// The job's terminal state.
    pub state: JobState,
    /// The job's last error, without its details.
    pub error: Option<JobError>,
    /// The job's steps and signals, in the order in which they were recorded.
    pub steps: Vec<Step>,
}

impl FailedJob {
    fn bytes(&self) -> usize {
        let steps: u64 = self.steps.iter().map(Step::memory).sum();
        self.kind.len() + self.error.as_ref().map_or(0, JobError::bytes) + steps as usize
    }
}

impl StepSource {
    /// Returns the name of the step's type, as used in messages.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Timer { .. } => "timer",
            Self::Event { .. } => "event",
            Self::Child { .. } | Self::FormerChild { .. } => "child",
            Self::Signal { .. } => "signal",
            Self::FailedJob(_) => "failed job",
            Self::FormerWait => "former wait",
        }
    }
}

/// Describes the event or signal whose payload is a step's result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The id that the sender gave the event or signal.
    pub id: Name,
    /// The payload's media type; empty if unspecified.
    pub content_type: Name,
    /// The payload's compression.
    pub encoding: Encoding,
    /// For a signal, the hash that distinguishes a retry from another signal with the same id.
    pub fingerprint: u64,
    /// For a signal, whether the cluster recognises a retry even after the job has discarded the signal.
    pub has_receipt: bool,
}

/// A step of a job's handler, or a signal that was sent to the job. Below [`crate::Feature::DurableFunctions`], only
/// `name` and `result` are set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The name of the step or signal.
    pub name: Name,
    /// The result of the function or child job, or the payload of the event or signal.
    pub result: Bytes,
    /// The step's state.
    pub state: StepState,
    /// The reason why the step failed.
    pub error: Option<Box<JobError>>,
    /// The position at which the handler stored or opened the step; 0 for a signal that it has not waited for. One
    /// counter per job supplies this and `position`.
    pub opened: u32,
    /// The position at which the step completed; 0 while it is pending.
    pub position: u32,
    /// When the step completed; 0 while it is pending.
    pub completed_at: Timestamp,
    /// The log index at which the step completed, or was opened if it is pending.
    pub index: LogIndex,
    /// The source of the step's result.
    pub source: StepSource,
    /// When the handler opened the wait; 0 for a function, and for a signal that it has not waited for.
    pub opened_at: Timestamp,
    /// When the timer completes or the wait times out; 0 means never. See [`Step::due_at`].
    pub until: Timestamp,
    /// The number of the job's latest suspension that waited for this step; 0 if none has.
    pub awaited_by: u32,
    /// The event or signal that the step received.
    pub envelope: Option<Box<Envelope>>,
    /// Whether the job became dead because its handler did not handle this step's failure.
    pub is_fatal: bool,
    /// Whether the worker that stored or opened the step delivers outcomes in order of position.
    pub ordered: bool,
    /// How long the function ran; 0 if unknown.
    pub duration: Millis,
    /// Whether the step is a failed try of a function that the handler runs again under another name.
    pub retried: bool,
    /// The worker's digest of the child's arguments; 0 if it sent none.
    pub arguments_digest: u64,
    /// Whether this is a signal that the handler had not received when the job finished.
    pub unread: bool,
}

impl Step {
    /// Returns the step's id within its job.
    pub fn id(&self) -> StepId {
        StepId {
            signal: self.signal_number(),
            name: self.name.clone(),
        }
    }

    /// Returns the signal's number, or 0 if the step is not a signal.
    pub fn signal_number(&self) -> u32 {
        match self.source {
            StepSource::Signal { number } => number,
            _ => 0,
        }
    }

    /// Returns whether the step is a function that succeeded. Workers of release 0.3 understand no other step.
    pub fn is_function_result(&self) -> bool {
        self.source == StepSource::Function && self.state == StepState::Succeeded
    }

    /// Returns whether the row is the cluster's own record, which the handler did not create and cannot read as a step.
    pub fn is_internal(&self) -> bool {
        matches!(
            self.source,
            StepSource::FormerChild { .. } | StepSource::FailedJob(_) | StepSource::FormerWait
        )
    }

    /// Returns the step's child job, if it has one.
    pub fn child(&self) -> Option<JobId> {
        match self.source {
            StepSource::Child { job, .. } => Some(job),
            _ => None,
        }
    }

    /// Returns [`Step::until`] in replicated time, given the offset from replicated to wall-clock time.
    pub fn due_at(&self, clock_offset: i64) -> Timestamp {
        if self.waits_for_wall_clock() {
            replicated(self.until, clock_offset)
        } else {
            self.until
        }
    }

    /// Returns the payload of the event or signal that the step received.
    pub fn payload(&self) -> Option<Payload> {
        let envelope = self.envelope.as_ref().filter(|_| self.state == StepState::Succeeded)?;
        Some(Payload {
            data: self.result.clone(),
            content_type: envelope.content_type.clone(),
            encoding: envelope.encoding,
            digest: 0,
        })
    }

    /// Checks the step's name and size, without regard to the job's other steps.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check_name("step.name", &self.name)?;
        check_data("step.result", self.result.len())
    }

    /// Returns the size of the step's name, result and error, which counts towards the job's limits and the tenant's
    /// quota.
    pub fn bytes(&self) -> usize {
        if self.is_internal() {
            return 0;
        }
        self.name.len() + self.result.len() + self.error.as_deref().map_or(0, JobError::bytes)
    }

    /// Returns the size of the step's other text, which the API limits field by field.
    pub fn description_bytes(&self) -> usize {
        let source = match &self.source {
            StepSource::Event { name, key } => name.len() + key.len(),
            StepSource::Child { kind, .. } => kind.len(),
            StepSource::FormerChild { .. } | StepSource::FormerWait => self.name.len(),
            StepSource::FailedJob(failed) => failed.bytes(),
            _ => 0,
        };
        let envelope = self.envelope.as_deref();
        source + envelope.map_or(0, |envelope| envelope.id.len() + envelope.content_type.len())
    }

    /// Returns an upper bound on the step's encoded size in a command, reply or message.
    pub fn encoded_bytes(&self) -> usize {
        FIXED_BYTES + self.bytes() + self.description_bytes()
    }

    pub(super) fn is_failed_job(&self) -> bool {
        matches!(self.source, StepSource::FailedJob(_))
    }

    /// Returns whether the step is a wait that has not completed.
    pub fn is_pending(&self) -> bool {
        self.state == StepState::Pending
    }

    pub(crate) fn waits_for_wall_clock(&self) -> bool {
        self.source == StepSource::Timer { wall_clock: true }
    }

    /// Returns the position at which the handler reached the step, or else at which the signal arrived.
    pub(crate) fn recorded(&self) -> u32 {
        if self.opened == 0 { self.position } else { self.opened }
    }
}

pub(super) fn check_name(field: &str, name: &str) -> Result<(), OutOfRange> {
    if name.is_empty() || name.len() > STEP_NAME_MAX {
        let (given, allowed) = (
            format!("{} bytes long", name.len()),
            format!("1 to {STEP_NAME_MAX} bytes"),
        );
        return Err(OutOfRange::new(field, given, &allowed));
    }
    Ok(())
}

pub(super) fn check_data(field: &str, bytes: usize) -> Result<(), OutOfRange> {
    if bytes > STEP_BYTES_MAX {
        let allowed = format!("at most {STEP_BYTES_MAX} bytes");
        return Err(OutOfRange::new(field, format!("{bytes} bytes long"), &allowed));
    }
    Ok(())
}

/// A step of a live job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRow {
    /// The job that the step belongs to.
    pub job: JobId,
    /// The tenant that owns the job.
    pub tenant: TenantId,
    /// The step.
    pub step: Step,
}

/// A live child job that must be cancelled, because its parent has finished or continued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrphanRow {
    /// The child job.
    pub job: JobId,
    /// Its ancestors that have a failure hook, starting with the nearest. Those hooks wait until it has finished.
    pub ancestors: Vec<JobId>,
    /// Whether the job has been asked to stop. Only the row of a job with `ancestors` remains after that.
    pub is_stopping: bool,
}
