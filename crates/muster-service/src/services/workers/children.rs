//! Child jobs, which a worker enqueues atomically with the success of their parent.

use std::time::Duration;

use muster_core::{AttemptOutcome, AttemptReport, CHILD_REFUSED, JobError, JobId, JobSpec, Right, TenantView};
use muster_proto::v1;
use tokio::time::Instant;

use crate::admission::pending::check_size;
use crate::api::Api;
use crate::caller::access::Access;
use crate::errors::{Error, Violation};
use crate::validate::{self, Context};

/// The timeout for validating and preparing the child jobs in one frame from a worker. It is short because the worker's
/// later frames, including its heartbeats, wait meanwhile.
const FRAME_TIMEOUT: Duration = Duration::from_secs(3);

/// The child jobs in a frame from a worker, grouped by the index of the success report that carries them.
pub(crate) type FrameChildren = Vec<(usize, Vec<v1::JobSpec>)>;

/// Removes and returns the child jobs in a worker's success report. They can be validated only once the parent's tenant
/// is known.
pub(crate) fn take(report: &mut v1::AttemptReport) -> Option<Vec<v1::JobSpec>> {
    let children = match report.outcome.as_mut()? {
        v1::attempt_report::Outcome::Succeeded(done) => &mut done.children,
        v1::attempt_report::Outcome::Continued(next) => &mut next.children,
        _ => return None,
    };
    (!children.is_empty()).then(|| std::mem::take(children))
}

/// Removes and returns the child jobs of all reports in a frame from a worker.
pub(crate) fn take_all(frame: &mut v1::WorkerFrame) -> FrameChildren {
    frame
        .reports
        .iter_mut()
        .enumerate()
        .filter_map(|(at, report)| Some((at, take(report)?)))
        .collect()
}

impl Api {
    /// Validates `given` and attaches the jobs to a success report as its children.
    ///
    /// If the parent has finished or the caller may not run it, the report gets no children, because it will have no
    /// effect.
    pub(crate) async fn add_children(
        &self,
        access: &Access,
        report: &mut AttemptReport,
        given: Vec<v1::JobSpec>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let field = match &report.outcome {
            AttemptOutcome::Completed(success) if success.continuation.is_some() => "continued.children",
            AttemptOutcome::Succeeded { .. } | AttemptOutcome::Completed(_) => "succeeded.children",
            _ => return Ok(()),
        };
        if report.job == JobId(0) {
            return Err(validate::required("job_id", "a UUID, which is required when the report has children").into());
        }
        check_size(field, &given)?;
        let owner = self.live_owner(report.job, deadline).await?;
        let Some(owner) = owner.filter(|owner| access.may(Right::Work, owner.id)) else {
            return Ok(());
        };
        let mut context = self.validation_context(&owner, access);
        context.large = self.large_payloads();
        let children = given.into_iter().enumerate().map(|(at, job)| {
            child(job, &owner.name, &mut context).map_err(|violation| violation.within(&format!("{field}[{at}]")))
        });
        let mut children = children.collect::<Result<Vec<_>, _>>()?;
        // Check capacity here, because the leader admits all reports on the assumption that they free capacity.
        if !self.raft().accepts_jobs() {
            return Err(Error::NotDone(
                "this node does not have enough disk space or memory for more jobs".to_owned(),
            ));
        }
        self.prepare_with(Self::check_continuation, &owner, &mut children, deadline)
            .await?;
        match &mut report.outcome {
            AttemptOutcome::Completed(success) => success.children = children,
            AttemptOutcome::Succeeded { result } => {
                let result = std::mem::take(result);
                report.outcome = AttemptOutcome::SucceededWith { result, children };
            }
            _ => {}
        }
        Ok(())
    }

    /// Validates child jobs and attaches them to the reports from a worker's stream, like `add_children`. A stream
    /// cannot reject a report, so an error fails or snoozes the attempt instead.
    pub(crate) async fn add_all_children(
        &self,
        access: &Access,
        reports: &mut [AttemptReport],
        children: FrameChildren,
    ) {
        let deadline = Instant::now() + FRAME_TIMEOUT;
        for (at, given) in children {
            if let Err(error) = self.add_children(access, &mut reports[at], given, deadline).await {
                reports[at].outcome = outcome_for_rejected_children(&error);
            }
        }
    }

    /// Returns the tenant of a live job. If the job is unknown, this node first catches up with the leader, because
    /// another node may have just delivered the job.
    async fn live_owner(&self, job: JobId, deadline: Instant) -> Result<Option<TenantView>, Error> {
        let find = || self.look_up(deadline, move |core| core.job_states([job]));
        let mut live = find().await?[0];
        if live.is_none() {
            self.linearize(deadline).await?;
            live = find().await?[0];
        }
        Ok(live.and_then(|(owner, _)| self.raft().read(|core| core.tenant(owner))))
    }
}

/// Validates a child job of a parent that belongs to `tenant`.
pub(super) fn child(job: v1::JobSpec, tenant: &str, context: &mut Context) -> Result<JobSpec, Violation> {
    let names = [
        ("id", !job.id.is_empty()),
        ("idempotency_key", !job.idempotency_key.is_empty()),
    ];
    validate::absent(&names, "no value, because child jobs are already enqueued exactly once")?;
    let other = !job.tenant.is_empty() && job.tenant != tenant;
    validate::absent(
        &[("tenant", other)],
        "no value, because a child job inherits the tenant of its parent",
    )?;
    validate::job_spec(job, context)
}

fn outcome_for_rejected_children(error: &Error) -> AttemptOutcome {
    let why = JobError {
        class: CHILD_REFUSED.into(),
        message: error.to_string().into(),
        details: "".into(),
    };
    match error {
        // Do not retry, because the next attempt would produce the same invalid children.
        Error::Invalid(_) => AttemptOutcome::Failed {
            error: why,
            retryable: false,
            retry_after: 0,
        },
        _ => AttemptOutcome::Snoozed { delay: 0, why },
    }
}
