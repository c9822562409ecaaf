//! Decides whether a workflow can be retried, and which of its steps run again.

use std::fmt;
use std::sync::Arc;

use muster_core::{Core, Feature, JobId, JobRow, JobState, Need, Refusal, WorkflowRow};
use tokio::time::Instant;

use crate::api::Api;
use crate::errors::{Error, Reason, Violation};

/// The maximum number of retries of one workflow.
pub(super) const RETRIES_MAX: u32 = 100;

/// The steps of a workflow that can be retried.
pub(super) struct Plan {
    /// The latest run of each step, by position.
    pub(super) members: Vec<Arc<JobRow>>,
    /// Whether the step at each position runs again.
    pub(super) again: Vec<bool>,
}

/// The reason why a workflow cannot be retried. `GetWorkflow` displays it, and `RetryWorkflow` returns it as an error.
#[derive(Clone, Copy, Debug)]
pub(super) enum Obstacle {
    Running,
    RetryLimit,
    NothingFailed,
    StepMissing(JobId),
    ConditionsUnmet,
}

impl Obstacle {
    pub(super) fn into_error(self, workflow: JobId) -> Error {
        let invalid =
            |given: &str, allowed: &str| Error::from(Violation::new(Reason::OutOfRange, "id", given, allowed));
        match self {
            Self::Running => Refusal::WorkflowGoesOn(workflow).into(),
            Self::RetryLimit => invalid(
                &format!("a workflow that has already been retried {RETRIES_MAX} times"),
                "a workflow below the retry limit",
            ),
            Self::NothingFailed | Self::ConditionsUnmet => {
                invalid("a workflow with no failed jobs", "a workflow with jobs to retry")
            }
            Self::StepMissing(job) => Error::JobNotFound(job),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Running => f.write_str("it is still running"),
            Self::RetryLimit => write!(f, "it has already been retried {RETRIES_MAX} times, which is the limit"),
            Self::NothingFailed => f.write_str("none of its steps died, expired or was cancelled"),
            Self::StepMissing(job) => write!(f, "one of its steps (job {job}) is no longer retained"),
            Self::ConditionsUnmet => {
                f.write_str("its unsuccessful steps would be skipped, because their conditions can no longer be met")
            }
        }
    }
}

impl Api {
    /// Plans the retry of a workflow from the latest run of each of its steps.
    pub(super) fn plan_retry(
        &self,
        row: &WorkflowRow,
        members: &[Option<Arc<JobRow>>],
        is_stalled: bool,
    ) -> Result<Plan, Obstacle> {
        let has_failures = row.ended.dead + row.ended.expired + row.ended.cancelled > 0;
        let can_replace_steps = || Feature::WorkflowReruns.is_active_at(self.raft().read(Core::level));
        if row.ended_at == 0 && !(has_failures && can_replace_steps() && is_stalled) {
            return Err(Obstacle::Running);
        }
        if row.retries >= RETRIES_MAX {
            return Err(Obstacle::RetryLimit);
        }
        if !has_failures {
            return Err(Obstacle::NothingFailed);
        }
        let missing = members.iter().zip(0..).find(|(job, _)| job.is_none());
        if let Some((_, position)) = missing {
            return Err(Obstacle::StepMissing(row.step(position)));
        }
        let members: Vec<Arc<JobRow>> = members.iter().flatten().cloned().collect();
        let again = runs_again(&members);
        if !again.contains(&true) {
            return Err(Obstacle::ConditionsUnmet);
        }
        Ok(Plan { members, again })
    }

    /// Returns whether a dead step of an unfinished workflow holds a strict ordering key while none of the live steps
    /// has started. Steps behind that key run only after a retry, so the retry cannot wait for the workflow to finish.
    pub(super) async fn is_stalled(
        &self,
        row: &WorkflowRow,
        members: &[Option<Arc<JobRow>>],
        deadline: Instant,
    ) -> Result<bool, Error> {
        let steps = || members.iter().flatten();
        let ids: Vec<JobId> = steps()
            .filter(|job| job.state == JobState::Dead)
            .map(|job| job.spec.id)
            .collect();
        if row.ended_at != 0 || ids.is_empty() {
            return Ok(false);
        }
        let holders = self
            .look_up(deadline, |core| core.order_holders(row.tenant, Some(&ids)))
            .await?;
        Ok(!holders.is_empty() && steps().all(|job| job.state.is_terminal() || job.started_at == 0))
    }
}

/// Returns for each job of a workflow whether a retry runs it again, either because it did not succeed or because a
/// parent runs again. A job whose dependency can no longer be met stays skipped.
fn runs_again(members: &[Arc<JobRow>]) -> Vec<bool> {
    let mut again: Vec<bool> = Vec::with_capacity(members.len());
    for job in members {
        let parents = job.spec.member().map_or(&[][..], |member| &member.parents);
        let (mut follows, mut ruled_out) = (false, false);
        for parent in parents {
            let position = parent.position as usize;
            follows |= again[position];
            ruled_out |= !again[position] && !parent.need.is_met_by(members[position].state);
        }
        // Failed steps always run again, so if no parent runs again, none has failed and `any_failed` is not met.
        ruled_out |= !follows && parents.first().is_some_and(|parent| parent.need == Need::AnyFailed);
        again.push(!ruled_out && (follows || job.state != JobState::Succeeded));
    }
    again
}
