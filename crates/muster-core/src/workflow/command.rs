//! Commands for workflows.

use serde::{Deserialize, Serialize};

use super::row::{EndCounts, ParentRow};
use crate::event::NewEvent;
use crate::jobs::job::JobSpec;
use crate::protocol::command::Command;
use crate::protocol::hash::digest;
use crate::protocol::ids::{JobId, Millis, Name};

/// A command that manages a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowCommand {
    /// Accepts all jobs of a workflow atomically. Proposed by the API on behalf of a client. If the id already exists,
    /// the command succeeds if the graph is the same, and is otherwise rejected with
    /// [`crate::Refusal::WorkflowConflict`].
    Run {
        /// The caller's tenant, taken from its credentials.
        tenant: Name,
        /// The workflow's id, from which the ids of its jobs are derived.
        id: JobId,
        /// The workflow's display name.
        name: Name,
        /// The workflow's jobs in order of their position in the workflow, each with its dependencies
        /// ([`super::WorkflowJob`]).
        jobs: Vec<JobSpec>,
    },
    /// Cancels the jobs of a workflow as [`Command::Cancel`] does, except for the `Finally` steps, which always run.
    /// Proposed by the API. Succeeds even if the workflow has finished.
    Cancel {
        /// The tenant that owns the workflow.
        tenant: Name,
        /// The workflow to cancel.
        id: JobId,
        /// The grace period after which running jobs lose their leases. If `None`, the grace period of each job's kind
        /// or queue applies, and without one the leases are not revoked.
        grace: Option<Millis>,
    },
    /// Reruns jobs of a finished workflow. Proposed by the API, which reads the jobs from the history. Rejected if the
    /// workflow still has live steps that the retry does not replace.
    Retry(Box<WorkflowRetry>),
    /// Stores, under its `key`, an event that a workflow job had received, so that a workflow retry that is too large
    /// for one command can refer to it. Proposed by the API before that retry.
    Stage(Box<NewEvent>),
}

/// The jobs of a workflow that should run again, and the outcomes of the other jobs that they need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowRetry {
    /// The tenant that owns the workflow.
    pub tenant: Name,
    /// The workflow to retry.
    pub id: JobId,
    /// The number of earlier retries of the workflow, which makes the command idempotent.
    pub retries: u32,
    /// The jobs to rerun, in order of position and with new ids.
    pub jobs: Vec<JobSpec>,
    /// For each job in `jobs`, the unsuccessful job of the previous run that it redrives, if any.
    pub revives: Vec<Option<JobId>>,
    /// The number of the workflow's finished jobs that are not rerun, by outcome.
    pub ended: EndCounts,
    /// The outcomes of the jobs that are not rerun, but on which the rerun jobs depend.
    pub parents: Vec<ParentRow>,
    /// How often each job of the workflow will have been rerun after this retry, by position: the new
    /// [`super::WorkflowRow::reruns`]. Empty below `THIRD_RELEASE`.
    pub reruns: Vec<u8>,
    /// The number of the workflow's unfinished jobs that the retry cancels and replaces. None of them may have started.
    pub replaces: u32,
    /// The rerun jobs whose previously received event was sent in a separate command because of its size: the job's
    /// index in `jobs`, and the key under which [`WorkflowCommand::Stage`] stored the event.
    pub staged: Vec<(u32, Name)>,
}

impl WorkflowRetry {
    /// Returns the fingerprint of a request to retry a workflow, for use in [`Command::Once`]. It does not cover the
    /// command, which differs each time it is built.
    pub fn request_fingerprint(tenant: &str, id: JobId) -> u64 {
        digest(&("RetryWorkflow", tenant, id))
    }
}

impl Command {
    /// Returns whether the command retries a workflow.
    pub fn is_workflow_retry(&self) -> bool {
        matches!(self, Self::Workflow(command) if matches!(**command, WorkflowCommand::Retry(_)))
    }
}

impl WorkflowCommand {
    /// Returns the job specs that the command carries.
    pub(crate) fn jobs(&self) -> &[JobSpec] {
        match self {
            Self::Run { jobs, .. } => jobs,
            Self::Retry(retry) => &retry.jobs,
            Self::Stage(event) => std::slice::from_ref(&event.call),
            Self::Cancel { .. } => &[],
        }
    }

    /// Returns the size in bytes of the data that a workflow retry carries besides its jobs, mainly the results of
    /// their dependencies.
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
