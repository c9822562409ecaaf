//! Turns the actions of the test workload into state machine commands, as the API does.

use muster_core::{
    BatchCommand, CancelCommand, Command, DebugCommand, EventCommand, HistoryCommand, JobFilter, LogIndex,
    OperateCommand, SettingsCommand, StepCommand, TenancyCommand, WorkflowCommand,
};

use crate::history::Operation;
use crate::sim::profile::TENANTS;
use crate::sim::world::World;
use crate::workload::{Action, Target};

/// A simulated client call: the operation that is recorded for the checkers, and the command that performs it. A read
/// has no command.
pub(super) type Call = (Operation, Option<Command>);

impl World<'_> {
    /// Converts a workload action to a client call. Falls back to listing jobs if the action has nothing to act on,
    /// such as a redrive when no job is dead.
    pub(super) fn call(&mut self, action: Action) -> Call {
        self.try_call(action).unwrap_or_else(|| {
            let (tenant, queue) = (TENANTS[0].into(), None);
            (Operation::List { tenant, queue }, None)
        })
    }

    fn try_call(&mut self, action: Action) -> Option<Call> {
        let operation = action.operation();
        let note = "workload".into();
        let command = match action {
            Action::Get(_) | Action::List { .. } | Action::Stats { .. } => return Some((operation, None)),
            Action::Enqueue(spec) => Command::Enqueue(spec),
            Action::EnqueueMany { jobs, all_or_nothing } => Command::EnqueueMany { jobs, all_or_nothing },
            Action::Cancel(Target { tenant, id }, None) => Command::Cancel { tenant, job: id },
            Action::Cancel(Target { tenant, id }, grace) => CancelCommand::Jobs {
                tenant,
                jobs: vec![id],
                grace,
            }
            .into(),
            Action::SetPriority { tenant, jobs, priority } => Command::SetPriority { tenant, jobs, priority },
            Action::RunNow { tenant, jobs } => OperateCommand::RunNow { tenant, jobs }.into(),
            Action::Redrive { tenant, choice, new_id } => return self.redrive(&tenant, choice, new_id),
            Action::RedriveGroup { tenant, choice, limit } => self.redrive_group(tenant, choice, limit)?,
            Action::RunWorkflow(Target { tenant, id }, mut jobs) => {
                // The core detects a duplicate workflow by its id.
                for spec in &mut jobs {
                    spec.history_searched = LogIndex::MAX;
                }
                WorkflowCommand::Run {
                    tenant,
                    id,
                    name: note,
                    jobs,
                }
                .into()
            }
            Action::CancelWorkflow(Target { tenant, id }, grace) => {
                WorkflowCommand::Cancel { tenant, id, grace }.into()
            }
            Action::RetryWorkflow(workflow) => self.retry_workflow(workflow)?,
            Action::OpenBatch(batch) => BatchCommand::Open(batch).into(),
            Action::SealBatch(Target { tenant, id }) => BatchCommand::Seal { tenant, id }.into(),
            Action::CancelBatch(Target { tenant, id }, grace) => BatchCommand::Cancel { tenant, id, grace }.into(),
            Action::RetryBatch(batch) => self.retry_batch(batch),
            Action::Publish(event) => EventCommand::Publish(*event).into(),
            Action::SetEventRule(rule) => EventCommand::SetRule(*rule).into(),
            Action::DeleteEventRule { tenant, name } => EventCommand::DeleteRule { tenant, name }.into(),
            Action::PauseQueue { tenant, queue, paused } => Command::PauseQueue {
                tenant,
                queue,
                paused,
                note,
            },
            Action::PauseKind { tenant, kind, paused } => Command::PauseKind {
                tenant,
                kind,
                paused,
                note,
            },
            Action::SuspendTenant(name) => TenancyCommand::Suspend { name, note }.into(),
            Action::ResumeTenant(name) => TenancyCommand::Resume { name }.into(),
            Action::SetQueueWeight { tenant, queue, weight } => Command::SetQueueWeight { tenant, queue, weight },
            Action::SetTenant(name, settings) => Command::SetTenant {
                name,
                settings,
                create_only: false,
            },
            Action::SetDefaults(defaults) => Command::SetDefaults(defaults),
            Action::SetLimit(rule) => Command::SetLimit(Box::new(rule)),
            Action::DeleteLimit(selector) => Command::DeleteLimit(selector),
            Action::ReleaseOrder { tenant, queue, key } => Command::ReleaseOrder { tenant, queue, key },
            Action::Purge { tenant, queue, states } => {
                let filter = JobFilter {
                    queue: Some(queue),
                    states,
                    ..JobFilter::default()
                };
                HistoryCommand::Purge { tenant, filter }.into()
            }
            Action::DeleteJobs { tenant, jobs } => HistoryCommand::Delete { tenant, jobs }.into(),
            Action::SetHistoryQuota { tenant, bytes_max } => {
                SettingsCommand::SetHistoryQuota { tenant, bytes_max }.into()
            }
            Action::Rollout(command) => command.into(),
            Action::Replay { tenant, choice } => self.replay(&tenant, choice)?,
            Action::ReplayMany { tenant, queue, limit } => self.replay_many(tenant, queue, limit),
            Action::DebugKind { tenant, kind, duration } => DebugCommand::Kind { tenant, kind, duration }.into(),
            Action::Signal(signal) => StepCommand::Signal(signal).into(),
            Action::DrainWorker { choice } => OperateCommand::DrainWorker {
                session: self.some_session(choice)?,
            }
            .into(),
        };
        Some((operation, Some(command)))
    }
}
