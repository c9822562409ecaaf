//! The commands that store and open steps, and send signals.

use serde::{Deserialize, Serialize};

use super::recheck::Amendment;
use super::row::{Step, StepId, check_data, check_name};
use crate::jobs::job::{JobSpec, Payload};
use crate::protocol::command::Command;
use crate::protocol::hash::digest;
use crate::protocol::ids::{JobId, LeaseId, LogIndex, Millis, Name, Timestamp};
use crate::ranges::OutOfRange;

/// A worker's report that a job's handler has completed a function step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepReport {
    /// The caller's tenant, taken from its credentials.
    pub tenant: Name,
    /// The job whose handler completed the step.
    pub job: JobId,
    /// The attempt's lease.
    pub lease: LeaseId,
    /// The completed step. Only its name, its result or error, `ordered`, `duration` and `retried` are used.
    pub step: Step,
    /// If set, the reply contains the step, and the job's other steps that completed after this position. Requires
    /// [`crate::Feature::Rechecks`].
    pub after: Option<u32>,
}

/// A command that opens waits, sends a signal or amends suspensions. Requires [`crate::Feature::DurableFunctions`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepCommand {
    /// Opens waits for a running job. Proposed by the API for its handler. Steps that already exist are left unchanged.
    /// If any step or child job is rejected, the whole command is.
    Open(OpenSteps),
    /// Stores a signal for a live job. Proposed by the API. A duplicate id has no effect if the name and payload are the
    /// same, and is otherwise rejected with [`crate::Refusal::SignalConflict`].
    Signal(NewSignal),
    /// Resumes suspended jobs, or removes their rechecks. Proposed by the API for a worker. An amendment is ignored if a
    /// later attempt of its job has been reported. Requires [`crate::Feature::Rechecks`].
    Amend {
        /// The caller's tenant, taken from its credentials.
        tenant: Name,
        /// The amendments, which are applied in order.
        amendments: Vec<Amendment>,
    },
    /// Stores a signal for the holder of a job's unique key, or enqueues the job with the signal if the key is free.
    /// Proposed by the API. Duplicates are treated as for `Signal`. Requires [`crate::Feature::Mailboxes`].
    SignalWithStart {
        /// The signal. Its `job` is not used.
        signal: NewSignal,
        /// A job that holds its unique key until it finishes, and has the conflict policy `Reject`.
        job: Box<JobSpec>,
    },
}

/// A handler's request to open waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSteps {
    /// The caller's tenant, taken from its credentials.
    pub tenant: Name,
    /// The job whose handler opens the waits.
    pub job: JobId,
    /// The attempt's lease.
    pub lease: LeaseId,
    /// The waits to open.
    pub steps: Vec<NewStep>,
    /// One job for each [`NewWait::Child`] in `steps`, in the same order, with ids that were generated for this command.
    pub children: Vec<JobSpec>,
    /// The reply also contains the job's other waits that completed after this position.
    pub after: u32,
    /// Whether the reply also contains the functions that completed after that position.
    pub with_functions: bool,
}

/// A wait that a handler opens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewStep {
    /// The name of the step or signal.
    pub name: Name,
    /// The condition that completes the step.
    pub wait: NewWait,
    /// See [`Step::ordered`].
    pub ordered: bool,
    /// See [`Step::arguments_digest`].
    pub arguments_digest: u64,
}

impl NewStep {
    /// Creates a wait that is not ordered and has no digest.
    pub fn new(name: Name, wait: NewWait) -> Self {
        Self {
            name,
            wait,
            ordered: false,
            arguments_digest: 0,
        }
    }

    /// Returns the id that the step has within its job.
    pub fn id(&self) -> StepId {
        let signal = match self.wait {
            NewWait::Signal { number, .. } => number,
            _ => 0,
        };
        let name = self.name.clone();
        StepId { signal, name }
    }
}

/// The condition that completes a new step. A timeout of 0 means none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewWait {
    /// This delay has elapsed.
    Sleep(Millis),
    /// This wall-clock time has been reached.
    SleepUntil(Timestamp),
    /// An event has been published.
    Event {
        /// The event's name.
        name: Name,
        /// The key that the event must have. May be empty.
        key: Name,
        /// How long the step waits.
        timeout: Millis,
        /// Whether to ignore a retained event, and `continues`.
        only_new: bool,
        /// The name of a step whose event the handler has not read, because it lost a race. May be empty.
        continues: Name,
    },
    /// The next job in [`OpenSteps::children`] has finished.
    Child {
        /// Whether the child continues after its parent has finished.
        detached: bool,
    },
    /// A signal with the step's name has arrived.
    Signal {
        /// The signal's number among the job's signals of that name, starting at 1.
        number: u32,
        /// How long the step waits.
        timeout: Millis,
    },
}

/// A signal as submitted by its sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSignal {
    /// The caller's tenant, taken from its credentials.
    pub tenant: Name,
    /// The job that receives the signal.
    pub job: JobId,
    /// Identifies the signal within the job. A retry has the same id.
    pub id: Name,
    /// The signal's name.
    pub name: Name,
    /// The signal's payload.
    pub payload: Payload,
    /// The log index up to which the history was searched for the signal's receipt, or 0 if it was not.
    pub history_searched: LogIndex,
}

impl NewSignal {
    /// Checks the signal's name and size, without regard to the job's other signals.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check_name("name", &self.name)?;
        check_data("payload.data", self.payload.data.len())
    }

    /// Returns the hash of the signal's name and payload, which distinguishes a retry from another signal with the same
    /// id.
    pub fn fingerprint(&self) -> u64 {
        match self.payload.digest {
            0 => digest(&(&self.name, &self.payload)),
            plaintext => digest(&(&self.name, plaintext)),
        }
    }
}

impl StepCommand {
    /// Returns the jobs that the command can create.
    pub(crate) fn jobs(&self) -> &[JobSpec] {
        match self {
            Self::Open(open) => &open.children,
            Self::SignalWithStart { job, .. } => std::slice::from_ref(job),
            Self::Signal(_) | Self::Amend { .. } => &[],
        }
    }

    /// Returns the approximate encoded size in bytes, excluding those jobs.
    pub(crate) fn bytes(&self) -> usize {
        let step = |step: &NewStep| match &step.wait {
            NewWait::Event {
                name, key, continues, ..
            } => 16 + step.name.len() + name.len() + key.len() + continues.len(),
            _ => 16 + step.name.len(),
        };
        match self {
            Self::Open(open) => open.steps.iter().map(step).sum(),
            Self::Signal(signal) | Self::SignalWithStart { signal, .. } => {
                signal.id.len() + signal.name.len() + signal.payload.data.len()
            }
            Self::Amend { amendments, .. } => amendments.iter().map(|amendment| 48 + amendment.busy.len()).sum(),
        }
    }
}

impl From<StepCommand> for Command {
    fn from(command: StepCommand) -> Self {
        Self::Step(Box::new(command))
    }
}
