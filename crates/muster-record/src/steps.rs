//! Test history records for the steps and signals of durable functions.

use muster_core::{
    AttemptOutcome, AttemptReport, JobSpec, JobState, Name, NewStep, NewWait, Reply, ReportReply, Step, StepCommand,
    StepSource, StepState,
};
use serde::{Deserialize, Serialize};

use crate::{Effect, Id, digest};

/// Identifies a step within its job: its name, and its number if it is a signal or else 0.
pub type StepKey = (Name, u32);

/// The type of a step, which determines what completes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepType {
    /// The handler ran a function.
    Function,
    /// The step completes at a given time.
    Timer,
    /// The step receives an event with this name and key.
    Event((Name, Name)),
    /// The step receives the outcome of a child job.
    Child {
        /// The child job.
        job: Id,
        /// Whether the child continues after its parent has finished.
        detached: bool,
    },
    /// The step receives a signal.
    Signal,
}

/// A step or signal of a job, as recorded in a test history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// The step's name and signal number.
    pub key: StepKey,
    /// The step's type.
    pub source: StepType,
    /// The step's state.
    pub state: StepState,
    /// The step's position in its job's order of completion. It is 0 while the step is pending, and for an inherited
    /// step whose child succeeded after the original job had finished.
    pub position: u32,
    /// The digest of the step's result.
    pub result: u64,
    /// The step's size for quota purposes.
    pub bytes: u64,
    /// The log time at which the timer completes or the wait times out; 0 means never. Checked runs have no timers for
    /// wall-clock times.
    pub until: u64,
    /// The id of the event or signal that the step received.
    pub message: Option<Name>,
}

impl StepRecord {
    /// Converts a step of a handler. Returns `None` for the cluster's internal records.
    pub(crate) fn of(step: &Step) -> Option<Self> {
        Some(Self {
            key: (step.name.clone(), step.signal_number()),
            source: match &step.source {
                StepSource::Function => StepType::Function,
                StepSource::Timer { .. } => StepType::Timer,
                StepSource::Event { name, key } => StepType::Event((name.clone(), key.clone())),
                StepSource::Child { job, detached, .. } => StepType::Child {
                    job: (*job).into(),
                    detached: *detached,
                },
                StepSource::Signal { .. } => StepType::Signal,
                StepSource::FormerChild { .. } | StepSource::FailedJob(_) | StepSource::FormerWait => return None,
            },
            state: step.state,
            position: step.position,
            result: digest(&step.result),
            bytes: step.bytes() as u64,
            until: step.until,
            message: step.envelope.as_ref().map(|envelope| envelope.id.clone()),
        })
    }

    /// Returns whether the step is a wait that has not completed.
    pub fn is_pending(&self) -> bool {
        self.state == StepState::Pending
    }
}

/// The step that started a child job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentStep {
    /// The parent job.
    pub job: Id,
    /// The step's name.
    pub name: Name,
    /// Whether the child continues after its parent has finished.
    pub detached: bool,
}

/// A signal that was accepted, either as new or as a retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signalled {
    /// The job that received the signal.
    pub job: Id,
    /// The id that the sender gave the signal.
    pub id: Name,
    /// The signal's name, and its number according to the reply.
    pub key: StepKey,
    /// The digest of the signal's payload.
    pub payload: u64,
    /// Whether the job had already received the signal, according to the reply.
    pub existed: bool,
}

/// Returns the steps that a redrive must inherit from its request: all except the failures that killed the original job
/// and the pending waits for events and signals.
pub(crate) fn inherited(spec: &JobSpec) -> Vec<StepRecord> {
    let is_dropped = |step: &Step| {
        let waits_for_message = matches!(step.source, StepSource::Event { .. } | StepSource::Signal { .. });
        step.is_fatal || (waits_for_message && step.state == StepState::Pending)
    };
    let steps = spec.extras.iter().flat_map(|extras| &extras.steps);
    steps
        .filter(|step| !is_dropped(step))
        .filter_map(StepRecord::of)
        .collect()
}

/// Adds the steps that the children of a redriven parent inherit from its former children.
pub(crate) fn add_inherited_steps(effects: &mut [Effect], command: &StepCommand) {
    let StepCommand::Open(open) = command else { return };
    for effect in effects {
        if let Effect::Accepted(job) = effect
            && let Some(child) = open.children.iter().find(|child| job.job == child.id.into())
        {
            job.extras.steps = inherited(child);
        }
    }
}

/// Returns the step that started the job. A redrive of a child job was not started by a step.
pub(crate) fn parent_step(spec: &JobSpec) -> Option<ParentStep> {
    let name = spec.parent_step().filter(|_| spec.origin == crate::Origin::Parent)?;
    Some(ParentStep {
        job: spec.parent()?.into(),
        name: name.clone(),
        detached: spec.owning_parent().is_none(),
    })
}

fn delay(step: &NewStep) -> Option<(StepKey, u64)> {
    let (NewWait::Sleep(delay) | NewWait::Event { timeout: delay, .. } | NewWait::Signal { timeout: delay, .. }) =
        step.wait
    else {
        return None;
    };
    Some(((step.name.clone(), step.id().signal), delay))
}

pub(crate) fn command_effect(command: &StepCommand, reply: &Reply) -> Option<Effect> {
    match (command, reply) {
        (StepCommand::Open(open), Reply::Steps(_) | Reply::Done) => Some(Effect::StepsOpened {
            job: open.job.into(),
            fence: open.lease.fence(),
            children: open.children.iter().map(|child| child.id.into()).collect(),
            delays: open.steps.iter().filter_map(delay).collect(),
        }),
        (StepCommand::Signal(signal), Reply::Signalled { number, existed }) => {
            Some(Effect::Signalled(Box::new(Signalled {
                job: signal.job.into(),
                id: signal.id.clone(),
                key: (signal.name.clone(), *number),
                payload: digest(&signal.payload.data),
                existed: *existed,
            })))
        }
        _ => None,
    }
}

/// Returns the record of a report that suspended its job. A job whose cancellation was requested finishes instead.
pub(crate) fn suspension(report: &AttemptReport, reply: ReportReply) -> Option<Effect> {
    match (&report.outcome, reply) {
        (
            AttemptOutcome::Suspended { steps, count, activity },
            ReportReply::Accepted(JobState::Blocked | JobState::Available),
        ) => Some(Effect::JobSuspended {
            job: report.job.into(),
            steps: steps.iter().map(|step| (step.name.clone(), step.signal)).collect(),
            count: *count,
            recheck_after: activity.as_ref().map_or(0, |activity| activity.recheck_after),
        }),
        _ => None,
    }
}
