//! Models the reports with which workers end attempts.

use muster_core::{AttemptOutcome, JobState, LeaseId, ReportReply, SessionId};

use super::commands::{MemoryFloors, expect};
use super::{AcceptedReport, Check, How, Model};

impl Model {
    pub fn report(&mut self, report: &muster_core::AttemptReport, answer: ReportReply, known: MemoryFloors) -> Check {
        // Only the lease token matters, not the session, because a worker may report an attempt that it ran before it
        // reconnected.
        let found = self
            .jobs
            .iter()
            .position(|job| job.spec.id == report.job && job.lease.is_some_and(|lease| lease.id == report.lease));
        let Some(at) = found else {
            // A duplicate of a job's last accepted report must be recognised. For older reports, either reply is
            // permitted.
            let job = self.job(report.job);
            let repeats = |(lease, _, taken): &(LeaseId, SessionId, Option<AcceptedReport>)| {
                let same = |taken: &AcceptedReport| taken.level < 3 || taken.outcome == report.outcome;
                *lease == report.lease && taken.as_ref().is_some_and(same)
            };
            let taken = job.is_some_and(|job| job.leases.iter().any(repeats));
            let last = job.is_some_and(|job| {
                let ended_by_it = job.is(JobState::Succeeded) || job.is(JobState::Dead);
                let remembered = job.ended.is_none_or(|index| ended_by_it && index >= known.ended_floor);
                remembered && job.leases.last().is_some_and(repeats)
            });
            let allowed = match answer {
                ReportReply::Accepted(_) | ReportReply::SuccessStored => false,
                ReportReply::Repeated => taken,
                ReportReply::LeaseLost => !last,
            };
            return expect(allowed, "the lease to be lost or the report known", &answer);
        };
        let (how, wait) = match &report.outcome {
            AttemptOutcome::Succeeded { result } | AttemptOutcome::SucceededWith { result, .. } => {
                self.jobs[at].result = Some(result.clone());
                (How::Succeeded, None)
            }
            AttemptOutcome::Failed { retryable: false, .. } => (How::FailedForGood, None),
            AttemptOutcome::Failed { retry_after, .. } => {
                let given = *retry_after;
                (How::Failed, (given != 0).then_some((given, given)))
            }
            AttemptOutcome::Crashed { .. } => (How::Crashed, None),
            AttemptOutcome::Preempted => (How::Uncounted, None),
            AttemptOutcome::Snoozed { delay, .. } => (How::Uncounted, Some(self.requested_delay_bounds(at, *delay))),
            AttemptOutcome::Throttled {
                key,
                retry_after,
                shared,
                ..
            } => {
                let wait = self.requested_delay_bounds(at, *retry_after);
                let job = &self.jobs[at];
                let carried = job.spec.options.limits.keys.iter().any(|own| own.key == *key);
                for (limiter, _) in self.active_limiters(&job.spec) {
                    if limiter.is_key(key) && (*shared || !limiter.shared) {
                        self.throttle(limiter, self.now + wait.1);
                    }
                }
                // The job moves behind the jobs that are waiting for the throttled limit key. Below feature level 3, it
                // keeps its position.
                let behind = (self.level >= 3).then_some((0, 0));
                (How::Uncounted, if carried { behind } else { Some(wait) })
            }
            AttemptOutcome::Cancelled if self.jobs[at].cancel_asked => (How::Cancelled, None),
            AttemptOutcome::Cancelled => (How::Failed, None),
            AttemptOutcome::Suspended { .. } | AttemptOutcome::StepsFailed { .. } | AttemptOutcome::Completed(_) => {
                return Err("the model does not cover durable functions".into());
            }
        };
        let level = self.level;
        if let Some(last) = self.jobs[at].leases.last_mut() {
            last.2 = Some(AcceptedReport {
                outcome: report.outcome.clone(),
                level,
            });
        }
        self.end_lease(at, how, wait);
        let job = &mut self.jobs[at];
        match answer {
            ReportReply::Accepted(state) if job.is(state) => {
                job.states = vec![state];
                Ok(())
            }
            _ => Err(format!("expected Accepted({:?}), the core said {answer:?}", job.states)),
        }
    }
}
