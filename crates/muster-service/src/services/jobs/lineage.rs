//! Follows a job to its most recent redrive, and keeps redriven parents and children connected.

use std::collections::VecDeque;
use std::sync::Arc;

use muster_core::{Core, Feature, JobId, JobRow, JobSpec, JobState, StepSource, StepState, TenantId};
use tokio::time::Instant;

use crate::api::Api;
use crate::errors::Error;

/// The maximum number of consecutive redrives that a lookup follows.
pub(crate) const RUNS_MAX: usize = 1_000;
/// The maximum number of descendants whose failure hooks or unique keys a redrive checks.
pub(crate) const DESCENDANTS_MAX: usize = 2_000;

/// A job, or the most recent job that has taken its place.
pub(crate) struct LatestRun {
    pub(crate) id: JobId,
    pub(crate) state: JobState,
    /// The job's row, unless it has been removed from the history.
    pub(crate) row: Option<Arc<JobRow>>,
}

/// Returns whether a job has finished without any worker receiving it.
pub(crate) fn never_started(job: &JobRow) -> bool {
    job.state.is_terminal() && job.started_at == 0 && job.past.is_empty()
}

/// Returns the children of a job that have not succeeded, each with whether the job's end will cancel it.
fn unsuccessful_children(job: &JobRow) -> impl Iterator<Item = (JobId, bool)> {
    let steps = job.steps.iter().filter(|step| step.state != StepState::Succeeded);
    steps.filter_map(|step| match step.source {
        StepSource::Child {
            job: child, detached, ..
        } => Some((child, !detached && !job.state.is_terminal())),
        _ => None,
    })
}

impl Api {
    /// Looks up a job of the tenant, following its redrives and the merge of its enqueue into another job. Returns
    /// `None` if the job is unknown.
    pub(crate) async fn latest_run(
        &self,
        tenant: TenantId,
        mut id: JobId,
        deadline: Instant,
    ) -> Result<Option<LatestRun>, Error> {
        let mut latest = None;
        for _ in 0..RUNS_MAX {
            let next = match self.find(tenant, id, deadline).await {
                Ok(row) => {
                    let (state, next) = (row.state, row.redriven_as);
                    let row = Some(row);
                    latest = Some(LatestRun { id, state, row });
                    next
                }
                Err(Error::JobNotFound(_)) => {
                    let known = self.find_known_job(tenant, id, deadline).await?;
                    latest = known.as_ref().map(|known| LatestRun {
                        id,
                        state: known.state,
                        row: None,
                    });
                    match known.and_then(|known| known.merged_into) {
                        None => self.derived_redrive(tenant, id, deadline).await?,
                        merged_into => merged_into,
                    }
                }
                Err(error) => return Err(error),
            };
            let Some(next) = next else { break };
            id = next;
        }
        Ok(latest)
    }

    /// Returns the redrive that has the id derived from `job`, if it exists. It can outlive the job's row.
    async fn derived_redrive(&self, tenant: TenantId, job: JobId, deadline: Instant) -> Result<Option<JobId>, Error> {
        let known = self.find_known_job(tenant, job.redriven(), deadline).await?;
        let is_redrive = known.is_some_and(|known| known.redriven_from == Some(job));
        Ok(is_redrive.then(|| job.redriven()))
    }

    /// Updates the steps that a redrive inherits with the current state of their child jobs. The state machine rejects
    /// the redrive with `SearchHistoryAgain` if an adopted child finishes in the meantime.
    pub(crate) async fn settle_children(
        &self,
        tenant: TenantId,
        redrive: &mut JobSpec,
        deadline: Instant,
    ) -> Result<(), Error> {
        for child in redrive.unsettled_children() {
            let latest = self.latest_run(tenant, child, deadline).await?;
            let row = latest.and_then(|latest| latest.row);
            redrive.settle_child(child, row.as_deref(), self.raft().read(Core::level));
        }
        Ok(())
    }

    /// Rejects the redrive of a job while its failure hook, or that of a descendant, could still undo what the redrive does.
    /// A finished hook stays finished, so the state machine need not repeat this check. Returns the number of lookups.
    pub(crate) async fn check_hooks_finished(&self, job: &JobRow, deadline: Instant) -> Result<usize, Error> {
        if !self.has(Feature::FailureHooks) {
            return Ok(0);
        }
        self.check_hook_finished(job, deadline).await?;
        let (mut children, mut lookups) = (unsuccessful_children(job).collect::<VecDeque<_>>(), 0);
        while let Some((child, will_be_cancelled)) = children.pop_front() {
            lookups += 1;
            let latest = self.latest_run(job.tenant, child, deadline).await?;
            let row = latest.and_then(|latest| latest.row);
            let is_unsuccessful = |row: &Arc<JobRow>| match row.state {
                JobState::Succeeded => false,
                state => state.is_terminal() || row.cancel_asked || will_be_cancelled,
            };
            if let Some(row) = row.filter(is_unsuccessful) {
                self.check_hook_finished(&row, deadline).await?;
                children.extend(unsuccessful_children(&row));
                children.truncate(DESCENDANTS_MAX - lookups);
            }
        }
        Ok(lookups)
    }

    /// Checks the hook of a job that has finished unsuccessfully or is stopping.
    async fn check_hook_finished(&self, row: &JobRow, deadline: Instant) -> Result<(), Error> {
        let job = row.spec.id;
        let unfinished = match row.enqueued_hook() {
            Some(hook) => {
                let latest = self.latest_run(row.tenant, hook, deadline).await?;
                latest.filter(|run| !run.state.is_terminal()).map(|run| run.id)
            }
            None => (!row.state.is_terminal() && row.spec.on_failure().is_some()).then(|| job.failure_hook()),
        };
        unfinished.map_or(Ok(()), |hook| Err(Error::HookUnfinished { job, hook }))
    }

    /// Returns false if the job and all of its redrives have finished without starting.
    async fn may_have_run(&self, tenant: TenantId, mut id: JobId, deadline: Instant) -> Result<bool, Error> {
        for _ in 0..RUNS_MAX {
            match self.find(tenant, id, deadline).await {
                Ok(run) if never_started(&run) => match run.redriven_as {
                    Some(later) => id = later,
                    None => return Ok(false),
                },
                Ok(_) | Err(Error::JobNotFound(_)) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Gives a new child the steps of `former`, the child that its step had before the parent was redriven.
    pub(crate) async fn inherit_from_former_child(
        &self,
        tenant: TenantId,
        former: JobId,
        child: &mut JobSpec,
        deadline: Instant,
    ) -> Result<(), Error> {
        if let Some(mut row) = self
            .latest_run(tenant, former, deadline)
            .await?
            .and_then(|latest| latest.row)
        {
            // A hook that never ran has undone no steps.
            if row.has_enqueued_failure_hook()
                && !self.may_have_run(tenant, row.spec.id.failure_hook(), deadline).await?
                && let Some(extras) = &mut Arc::make_mut(&mut Arc::make_mut(&mut row).spec).extras
            {
                extras.on_failure = None;
            }
            child.inherit_from_child(&row, self.raft().read(Core::level));
        }
        self.settle_children(tenant, child, deadline).await
    }

    /// Rejects the redrive of a child job unless a later redrive of its parent would adopt the new job. Otherwise, the
    /// child would run twice, or no job would read its result.
    pub(super) async fn check_parent_can_adopt(&self, child: &JobRow, deadline: Instant) -> Result<(), Error> {
        let (Some(original), job) = (child.spec.owning_parent(), child.spec.id) else {
            return Ok(());
        };
        let latest = self.latest_run(child.tenant, original, deadline).await?;
        let Some(parent) = latest.and_then(|latest| latest.row) else {
            return Ok(());
        };
        if !parent.state.is_redrivable() {
            let (parent, state) = (parent.spec.id, parent.state);
            return Err(Error::ParentCannotAdopt { job, parent, state });
        }
        let mut steps = parent.steps.iter().filter(|step| step.child().is_some());
        let step = steps.find(|step| Some(&step.name) == child.spec.parent_step());
        let is_own = match step.and_then(muster_core::Step::child) {
            _ if parent.spec.id == original => true,
            Some(own) if own != job => {
                let latest = self.latest_run(child.tenant, own, deadline).await?;
                latest.is_some_and(|latest| latest.id == job)
            }
            own => own.is_some(),
        };
        let parent = parent.spec.id;
        is_own.then_some(()).ok_or(Error::JobOfParent { job, parent })
    }
}
