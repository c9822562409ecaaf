//! Finds the state that a redrive cannot restore. Redrives by id and bulk redrives both report it.

use std::collections::{HashSet, VecDeque};

use muster_core::{JobId, JobRow, JobSpec, JobState, ReasonCount, Step, StepSource, StepState, TenantId};
use muster_proto::v1;
use tokio::time::Instant;

use super::lineage::DESCENDANTS_MAX;
use crate::api::Api;

/// The risks that the caller's options address.
#[derive(Clone, Copy)]
pub(crate) struct Handled {
    /// The redrive skips jobs whose unique key has a newer job in the history.
    pub(crate) newer_jobs: bool,
    /// The caller has specified how to treat a job whose hook has run.
    pub(crate) hooks: bool,
}

impl Api {
    /// Returns the warnings for running `job` again as `redrive`, and the number of descendants that were looked up.
    pub(crate) async fn redrive_warnings(
        &self,
        job: &JobRow,
        redrive: &JobSpec,
        handled: Handled,
        deadline: Instant,
    ) -> (Vec<ReasonCount>, usize) {
        let (mut older, mut lookups) = (older_payload(job, handled), 0);
        if older.is_none() {
            older = self
                .older_payload_of_descendant(job, redrive, &mut lookups, deadline)
                .await;
        }
        let warnings = [
            older,
            cancellation_handled(job).filter(|_| !handled.hooks),
            signals_discarded(job, redrive),
            event_missed(job, redrive),
            self.parent_notified(job, deadline).await,
        ];
        (warnings.into_iter().flatten().collect(), lookups)
    }

    /// Returns a warning for each skipped job that still blocks its strict ordering key.
    pub(crate) async fn orders_blocked(
        &self,
        tenant: TenantId,
        skipped: &[JobId],
        deadline: Instant,
    ) -> Vec<ReasonCount> {
        let holders = self.look_up(deadline, |core| core.order_holders(tenant, Some(skipped)));
        let blocked = |id| {
            let message = format!(
                "job {id} was skipped and still blocks its ordering key, which `muster queue held` lists; redrive the \
                 job, or continue without it with `muster queue release`"
            );
            warning("ORDER_BLOCKED", id, &message)
        };
        // A failed lookup must not discard the progress of the redrive.
        holders.await.unwrap_or_default().into_iter().map(blocked).collect()
    }

    /// Returns a warning unless it can rule out a unique key among the children that the redrive starts again, and
    /// among their descendants.
    async fn older_payload_of_descendant(
        &self,
        job: &JobRow,
        redrive: &JobSpec,
        lookups: &mut usize,
        deadline: Instant,
    ) -> Option<ReasonCount> {
        let kept = redrive.inherited_steps().iter().filter(|step| step.child().is_some());
        let kept: HashSet<_> = kept.map(|step| &step.name).collect();
        let restarted = job.steps.iter().filter(|step| !kept.contains(&step.name));
        let mut children: VecDeque<_> = restarted.filter_map(child_of).collect();
        let id = job.spec.id;
        while let Some(child) = children.pop_front() {
            let mut row = None;
            if *lookups < DESCENDANTS_MAX {
                *lookups += 1;
                // A failed lookup must not prevent the redrive.
                let latest = self.latest_run(job.tenant, child, deadline).await;
                row = latest.ok().flatten().and_then(|latest| latest.row);
            }
            let message = match row {
                Some(row) if row.spec.unique_or_yielded().is_some() => format!(
                    "job {id} may start its descendant {} again, although a newer job with that descendant's unique \
                     key may have run",
                    row.spec.id
                ),
                // A continuation has discarded the earlier steps.
                Some(row) if row.generation() == 0 => {
                    children.extend(row.steps.iter().filter_map(child_of));
                    children.truncate(DESCENDANTS_MAX);
                    continue;
                }
                _ => format!(
                    "job {id} may start its descendant {child} again, which was deleted or could not be checked; if \
                     it or its children have a unique key, a newer job with that key may have run"
                ),
            };
            return Some(warning("OLDER_PAYLOAD", id, &message));
        }
        None
    }

    /// Only a detached child can be redriven while its parent continues.
    async fn parent_notified(&self, job: &JobRow, deadline: Instant) -> Option<ReasonCount> {
        // A failed lookup must not prevent the redrive.
        let latest = self.latest_run(job.tenant, detached_from(&job.spec)?, deadline).await;
        // The redrive of a cancelled parent adopts the new job.
        let parent = latest.ok()??.row.filter(|row| row.state != JobState::Cancelled)?;
        let id = job.spec.id;
        let has_failed = |step: &Step| step.child() == Some(id) && step.state == StepState::Failed;
        parent.steps.iter().any(has_failed).then(|| {
            let message = format!(
                "job {id} runs again, but its parent {} has already received its failure and may have acted on it",
                parent.spec.id
            );
            warning("PARENT_NOTIFIED", id, &message)
        })
    }
}

/// Returns the parent whose step started this job as a detached child.
pub(crate) fn detached_from(spec: &JobSpec) -> Option<JobId> {
    let is_detached = spec.parent_step().is_some() && spec.owning_parent().is_none();
    spec.parent().filter(|_| is_detached)
}

/// Returns the child that the step has started, in this run of its job or in an earlier one.
const fn child_of(step: &Step) -> Option<JobId> {
    match step.source {
        StepSource::Child { job, .. } | StepSource::FormerChild { job } => Some(job),
        _ => None,
    }
}

fn warning(reason: &str, job: JobId, message: &str) -> ReasonCount {
    ReasonCount {
        reason: reason.into(),
        jobs: 1,
        job,
        message: message.into(),
    }
}

/// Applies to every job with a unique key. The job's own conflict policy says nothing about later enqueues, and a search
/// of the history cannot rule out a newer job, because that job may have been deleted.
fn older_payload(job: &JobRow, handled: Handled) -> Option<ReasonCount> {
    // The key of an SQS message is its deduplication id, which a redrive drops.
    job.spec.unique_or_yielded().filter(|_| job.spec.sqs().is_none())?;
    let advice = if job.is_entity() {
        ""
    } else if handled.newer_jobs {
        "; --skip-superseded found none, but ignores deleted jobs, unfinished jobs and the children of redrives"
    } else {
        "; a bulk redrive with --skip-superseded checks for one"
    };
    let id = job.spec.id;
    let message = format!("job {id} runs again, although a newer job with its unique key may have run{advice}");
    Some(warning("OLDER_PAYLOAD", id, &message))
}

fn cancellation_handled(job: &JobRow) -> Option<ReasonCount> {
    let (id, hook) = (job.spec.id, job.spec.extras.as_ref()?.on_cancel.as_ref()?.id);
    // A replay that no worker received enqueues no hook.
    let has_hook = !job.spec.is_replay() || !job.past.is_empty();
    (job.state == JobState::Cancelled && has_hook).then(|| {
        let message =
            format!("job {id} runs again, although its on_cancel job {hook} may already have compensated for it");
        warning("CANCELLATION_HANDLED", id, &message)
    })
}

fn signals_discarded(job: &JobRow, redrive: &JobSpec) -> Option<ReasonCount> {
    let count = |steps: &[Step]| steps.iter().filter(|step| step.has_signal()).count();
    let (id, all) = (job.spec.id, count(&job.steps));
    let discarded = all.saturating_sub(count(redrive.inherited_steps()));
    (discarded > 0).then(|| {
        let message = format!(
            "job {id} runs again without {discarded} of its {all} signal(s); `muster job get {id}` lists the signals, so \
             that you can send them again"
        );
        warning("SIGNALS_DISCARDED", id, &message)
    })
}

fn event_missed(job: &JobRow, redrive: &JobSpec) -> Option<ReasonCount> {
    let is_kept = |step: &Step| redrive.inherited_steps().iter().any(|kept| kept.id() == step.id());
    let awaited_by_step = job.steps.iter().find_map(|step| match &step.source {
        StepSource::Event { name, .. } if step.is_pending() || !is_kept(step) => Some(name),
        _ => None,
    });
    let awaited_by_job = redrive.wait().filter(|wait| !wait.over).map(|wait| &wait.name);
    let (id, event) = (job.spec.id, awaited_by_step.or(awaited_by_job)?);
    let message = format!(
        "job {id} waits for the event {event:?} again; if it has already been published and is not retained, \
         publish it again"
    );
    Some(warning("EVENT_MISSED", id, &message))
}

/// Returns the warning for a child that an undo leaves to its restored parent.
pub(crate) fn child_reordered(child: &JobRow) -> Option<ReasonCount> {
    let id = child.spec.id;
    child.spec.ordering.as_ref().map(|_| {
        let message = format!(
            "job {id} returns to its ordering key only when its parent starts it again, so later jobs can overtake it"
        );
        warning("CHILD_REORDERED", id, &message)
    })
}

pub(crate) fn warnings_to_proto(warnings: &[ReasonCount]) -> Vec<v1::RedriveWarning> {
    let convert = |count: &ReasonCount| v1::RedriveWarning {
        reason: count.reason.to_string(),
        jobs: count.jobs,
        job_id: count.job.to_string(),
        message: count.message.to_string(),
    };
    warnings.iter().map(convert).collect()
}
