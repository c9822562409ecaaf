//! The new jobs in a command, and its approximate size. The match is exhaustive, so a new command that creates jobs
//! cannot bypass the disk, memory and lag checks unnoticed.

use crate::audit::AuditCommand;
use crate::cancel::CancelCommand;
use crate::history::HistoryCommand;
use crate::jobs::job::JobSpec;
use crate::long_running::LeaseCommand;
use crate::manual_actions::OperateCommand;
use crate::notes::Note;
use crate::protocol::command::{AttemptOutcome, Command, SessionSpec};
use crate::protocol::ids::Name;
use crate::step::{Step, StepId};
use crate::tenants::patterns::PatternChange;

/// The estimated fixed size in bytes of an encoded command, and of each attempt outcome in a report.
const BASE_BYTES: usize = 48;
/// The encoded size in bytes of a job, session or lease id in a command's list of ids.
const ID_BYTES: usize = 17;

impl Command {
    /// Returns the jobs that the command creates, which all belong to one tenant.
    ///
    /// The other commands either remove state or are infrequent. A report frees capacity and is therefore never
    /// rejected; the API checks separately whether there is capacity for its child jobs.
    pub fn new_jobs(&self) -> &[JobSpec] {
        match self {
            Self::Enqueue(spec) | Self::Redrive { spec, .. } | Self::WriteRecord(spec) => std::slice::from_ref(&**spec),
            Self::EnqueueMany { jobs, .. } => jobs,
            Self::StoreRecords(command) => &command.records,
            // The template stands for the jobs that the schedule will create.
            Self::Schedule(command) => command.template(),
            Self::Workflow(command) => command.jobs(),
            Self::Batch(command) => command.jobs(),
            Self::Event(command) => command.jobs(),
            Self::Step(command) => command.jobs(),
            Self::Once { command, .. } | Self::Audited { command, .. } => command.new_jobs(),
            Self::Bootstrap { .. }
            | Self::Cancel { .. }
            | Self::OpenSession(_)
            | Self::Report { .. }
            | Self::QuietSession { .. }
            | Self::CloseSession { .. }
            | Self::LoseSession { .. }
            | Self::Vouch { .. }
            | Self::SetTenant { .. }
            | Self::PauseQueue { .. }
            | Self::Tick
            | Self::SetLimit(_)
            | Self::DeleteLimit(_)
            | Self::OpenKey { .. }
            | Self::ReleaseOrder { .. }
            | Self::Cluster(_)
            | Self::SetLevel { .. }
            | Self::PauseKind { .. }
            | Self::SetPriority { .. }
            | Self::SetQueueWeight { .. }
            | Self::ChangeTenant { .. }
            | Self::Identity(_)
            | Self::History(_)
            | Self::Notes { .. }
            | Self::Cancelling(_)
            | Self::KeepStep(_)
            | Self::Dead(_)
            | Self::Audit(_)
            | Self::Tenancy(_)
            | Self::SetDefaults(_)
            | Self::Detach(_)
            | Self::Lease(_)
            | Self::Alert(_)
            | Self::Rollout(_)
            | Self::Debug(_)
            | Self::Settings(_)
            | Self::Sqs(_)
            | Self::SqsHandles(_)
            | Self::Pattern(_)
            | Self::Operate(_) => &[],
        }
    }

    /// Returns the estimated encoded size in bytes, before compression.
    pub fn encoded_bytes(&self) -> usize {
        BASE_BYTES
            + match self {
                Self::Enqueue(_)
                | Self::Redrive { .. }
                | Self::EnqueueMany { .. }
                | Self::WriteRecord(_)
                | Self::StoreRecords(_)
                | Self::Batch(_)
                | Self::Event(_) => self.new_jobs().iter().map(spec_bytes).sum(),
                Self::Report { results, .. } => results.iter().map(|report| report.outcome.encoded_bytes()).sum(),
                Self::Vouch { sessions } => sessions.len() * ID_BYTES,
                Self::SetPriority { jobs, .. } => jobs.len() * ID_BYTES,
                Self::Notes { notes, .. } => notes.iter().map(Note::bytes).sum(),
                Self::Cancelling(command) => match &**command {
                    CancelCommand::Jobs { jobs, .. } => jobs.len() * ID_BYTES,
                    CancelCommand::SetGrace { .. } => BASE_BYTES,
                },
                Self::KeepStep(report) => report.step.bytes(),
                Self::Step(command) => command.bytes() + command.jobs().iter().map(spec_bytes).sum::<usize>(),
                Self::Workflow(command) => {
                    command.jobs().iter().map(spec_bytes).sum::<usize>() + command.result_bytes()
                }
                Self::Once { command, .. } => command.encoded_bytes(),
                Self::Schedule(command) => {
                    command.template().iter().map(spec_bytes).sum::<usize>() + command.list_bytes()
                }
                Self::Audited { call, command } => call.detail.len() + BASE_BYTES + command.encoded_bytes(),
                Self::Audit(command) => match &**command {
                    AuditCommand::Note { notes, .. } => {
                        notes.iter().map(|note| note.call.detail.len() + 3 * BASE_BYTES).sum()
                    }
                    AuditCommand::Set(_) => BASE_BYTES,
                },
                Self::OpenSession(spec) => session_bytes(spec),
                Self::Dead(command) => BASE_BYTES + command.payload_bytes(),
                Self::SetDefaults(command) => {
                    2 * BASE_BYTES
                        + pairs_bytes(&command.set.required_labels)
                        + pairs_bytes(&command.set.preferred_labels)
                }
                Self::Pattern(command) => match &command.change {
                    PatternChange::Pause(note) => 2 * BASE_BYTES + note.len(),
                    PatternChange::Resume => 2 * BASE_BYTES,
                    PatternChange::Defaults { set, .. } => {
                        3 * BASE_BYTES + pairs_bytes(&set.required_labels) + pairs_bytes(&set.preferred_labels)
                    }
                },
                Self::Detach(detachment) => ID_BYTES + detachment.leases.len() * ID_BYTES,
                Self::Lease(command) => match &**command {
                    LeaseCommand::Resume { session, leases } => session_bytes(session) + leases.len() * ID_BYTES,
                    LeaseCommand::Fetch { session, .. } | LeaseCommand::RepeatableFetch { session, .. } => {
                        session_bytes(session)
                    }
                    _ => BASE_BYTES,
                },
                Self::Operate(command) => match &**command {
                    OperateCommand::RunNow { jobs, .. } => jobs.len() * ID_BYTES,
                    OperateCommand::DrainWorker { .. } => BASE_BYTES,
                },
                Self::History(command) => match &**command {
                    HistoryCommand::Delete { jobs, .. } => jobs.len() * ID_BYTES,
                    _ => BASE_BYTES,
                },
                Self::Alert(command) => 4 * BASE_BYTES + command.specs().into_iter().map(spec_bytes).sum::<usize>(),
                Self::Rollout(command) => 2 * BASE_BYTES + command.bytes(),
                Self::Sqs(command) => 2 * BASE_BYTES + command.bytes(),
                Self::SqsHandles(command) => BASE_BYTES + command.requests.len() * 2 * ID_BYTES,
                // These commands contain only names and numbers.
                Self::Bootstrap { .. }
                | Self::Cancel { .. }
                | Self::QuietSession { .. }
                | Self::CloseSession { .. }
                | Self::LoseSession { .. }
                | Self::SetTenant { .. }
                | Self::PauseQueue { .. }
                | Self::Tick
                | Self::SetLimit(_)
                | Self::DeleteLimit(_)
                | Self::OpenKey { .. }
                | Self::ReleaseOrder { .. }
                | Self::Cluster(_)
                | Self::SetLevel { .. }
                | Self::PauseKind { .. }
                | Self::SetQueueWeight { .. }
                | Self::ChangeTenant { .. }
                | Self::Identity(_)
                | Self::Debug(_)
                | Self::Settings(_)
                | Self::Tenancy(_) => BASE_BYTES,
            }
    }
}

impl AttemptOutcome {
    /// Returns the estimated encoded size in bytes, before compression.
    pub fn encoded_bytes(&self) -> usize {
        BASE_BYTES
            + match self {
                Self::SucceededWith { result, children } => {
                    result.len() + children.iter().map(spec_bytes).sum::<usize>()
                }
                Self::Succeeded { result } => result.len(),
                Self::Failed { error, .. } | Self::Crashed { error } => error.bytes(),
                Self::Snoozed { why, .. } | Self::Throttled { why, .. } => why.details.len(),
                Self::Suspended { steps, activity, .. } => {
                    ids_bytes(steps) + activity.as_ref().map_or(0, |activity| activity.busy.len())
                }
                Self::Completed(success) => {
                    let read = success.read_signals.as_deref().map_or(0, ids_bytes);
                    let next = success.continuation.as_ref().map_or(0, |next| next.bytes());
                    success.result.len() + success.children.iter().map(spec_bytes).sum::<usize>() + read + next
                }
                Self::StepsFailed { error, steps } => {
                    error.bytes() + steps.iter().map(|name| name.len()).sum::<usize>()
                }
                Self::Preempted | Self::Cancelled => 0,
            }
    }

    /// Removes the stack trace from the outcome's error, because nodes that run release 0.2 cannot decode it.
    pub fn remove_details(&mut self) {
        if let Self::Failed { error, .. } | Self::Snoozed { why: error, .. } | Self::Throttled { why: error, .. } = self
        {
            *error = std::mem::take(error).without_details();
        }
    }
}

pub(crate) fn session_bytes(spec: &SessionSpec) -> usize {
    let class = &spec.class;
    let names = class.tenants.iter().chain(&class.queues).map(|name| name.len() + 4);
    let kinds = class.kinds.iter().map(|kind| kind.kind.len() + 12);
    names.chain(kinds).sum::<usize>() + pairs_bytes(&class.labels)
}

fn spec_bytes(spec: &JobSpec) -> usize {
    let options = &spec.options;
    let extras = spec.extras.as_ref().map_or(0, |extras| {
        let steps: usize = extras.steps.iter().map(Step::encoded_bytes).sum();
        let member = extras.member.as_ref();
        let member = member.map_or(0, |member| ID_BYTES + 8 + member.name.len() + 4 * member.parents.len());
        let batch = extras
            .batch
            .as_ref()
            .map_or(0, |place| ID_BYTES * (2 + place.within.len()));
        let wait = extras
            .wait
            .as_ref()
            .map_or(0, |wait| ID_BYTES + wait.name.len() + wait.bytes());
        let message = extras.sqs.as_ref().map_or(0, |message| BASE_BYTES + message.bytes());
        let function = extras.function.as_deref();
        let events = function.map_or(0, crate::FunctionState::events_bytes);
        let restart = function.and_then(|function| function.restart.as_deref());
        steps + member + batch + wait + message + events + extras.hooks().chain(restart).map(spec_bytes).sum::<usize>()
    });
    150 + extras
        + spec.payload.data.len()
        + spec.tenant.len()
        + spec.queue.len()
        + spec.kind.len()
        + pairs_bytes(&spec.metadata)
        + pairs_bytes(&options.required_labels)
        + pairs_bytes(&options.preferred_labels)
}

fn ids_bytes(steps: &[StepId]) -> usize {
    steps.iter().map(|step| step.name.len() + 4).sum()
}

fn pairs_bytes(pairs: &[(Name, Name)]) -> usize {
    pairs.iter().map(|(key, value)| key.len() + value.len() + 8).sum()
}
