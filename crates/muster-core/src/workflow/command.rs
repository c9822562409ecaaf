//! Commands for workflows.

use serde::{Deserialize, Serialize};

use super::row::{EndCounts, ParentRow};
use crate::event::NewEvent;
use crate::jobs::job::JobSpec;
use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Millis, Name};

/// What is done with a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowCommand {
    /// Accepts all jobs of a graph, or none. By the API, for a client. A known id is a success if the graph is the same, and refused
    /// ([`crate::Refusal::WorkflowConflict`]) if not.
    Run {
        /// Owner, as the caller's credential has it.
        tenant: Name,
        /// Identity; those of its jobs follow from it.
        id: JobId,
        /// What people call it.
        name: Name,
        /// The jobs by position, each with its [`super::WorkflowJob`].
        jobs: Vec<JobSpec>,
    },
    /// Cancels all jobs of a workflow, each as [`Command::Cancel`] does. By the API. A success also when it has ended.
    Cancel {
        /// Owner.
        tenant: Name,
        /// The workflow.
        id: JobId,
        /// After so long running ones lose their leases. `None`: as their kind or queue says, else never.
        grace: Option<Millis>,
    },
    /// Runs jobs of an ended workflow again. By the API, which reads them from the history. Rejected if the workflow still has live
    /// steps that the retry does not replace.
    Retry(Box<WorkflowRetry>),
    /// Stores a received event under its `key` for a retry that is too large for one command. Proposed by the API before that retry.
    Stage(Box<NewEvent>),
}

/// The jobs of a workflow that are to run again, and what they need of the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowRetry {
    /// Owner.
    pub tenant: Name,
    /// The workflow.
    pub id: JobId,
    /// How often it was retried before: a repeat changes nothing.
    pub retries: u32,
    /// The jobs by position, under new ids.
    pub jobs: Vec<JobSpec>,
    /// For each of these the one that ended without success and that it revives, if it does.
    pub revives: Vec<Option<JobId>>,
    /// How the jobs ended that stay as they are.
    pub ended: EndCounts,
    /// Those of them that have children among the jobs.
    pub parents: Vec<ParentRow>,
    /// The new [`super::WorkflowRow::reruns`]. Empty below `THIRD_RELEASE`.
    pub reruns: Vec<u8>,
    /// The number of live steps that the retry replaces. None of them may have started.
    pub replaces: u32,
    /// Jobs whose received event was sent ahead: the index in `jobs`, and the key of [`WorkflowCommand::Stage`].
    pub staged: Vec<(u32, Name)>,
}

impl WorkflowCommand {
    /// The jobs that it adds.
    pub(crate) fn jobs(&self) -> &[JobSpec] {
        match self {
            Self::Run { jobs, .. } => jobs,
            Self::Retry(retry) => &retry.jobs,
            Self::Stage(event) => std::slice::from_ref(&event.call),
            Self::Cancel { .. } => &[],
        }
    }

    /// Bytes of results that it carries.
    pub(crate) fn result_bytes(&self) -> usize {
        match self {
            Self::Retry(retry) => {
                let results: usize = retry.parents.iter().map(|parent| parent.end.bytes() + 100).sum();
                results + retry.reruns.len() + retry.staged.iter().map(|(_, key)| key.len() + 8).sum::<usize>()
            }
            Self::Run { .. } | Self::Cancel { .. } | Self::Stage(_) => 0,
        }
    }
}

impl From<WorkflowCommand> for Command {
    fn from(command: WorkflowCommand) -> Self {
        Self::Workflow(Box::new(command))
    }
}
