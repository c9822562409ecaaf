//! Models the reports with which workers end attempts.

use muster_core::{AttemptOutcome, JobState, LeaseId, ReportReply, SessionId};

use super::commands::{Answer, expect};
use super::{Check, How, Model, Taken};

impl Model {
    pub fn report(&mut self, report: &muster_core::AttemptReport, answer: ReportReply, known: Answer) -> Check {
        // The token decides, whichever session brings it: a worker may report what it did before it reconnected.
        let found = self
            .jobs
            .iter()
            .position(|job| job.spec.id == report.job && job.lease.is_some_and(|lease| lease.id == report.lease));
        let Some(at) = found else {
            // The last report taken of a job is recognised when it comes again; of older ones that is left open.
            let job = self.job(report.job);
            let repeats = |(lease, _, taken): &(LeaseId, SessionId, Option<Taken>)| {
                let same = |taken: &Taken| taken.level < 3 || taken.outcome == report.outcome;
                *lease == report.lease && taken.as_ref().is_some_and(same)
            };
            let taken = job.is_some_and(|job| job.leases.iter().any(repeats));
            let last = job.is_some_and(|job| {
                let ended_by_it = job.is(JobState::Succeeded) || job.is(JobState::Dead);
                let remembered = job.ended.is_none_or(|index| ended_by_it && index >= known.ended_floor);
                remembered && job.leases.last().is_some_and(repeats)
            });
            let allowed = match answer {
                ReportReply::Accepted(_) => false,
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
            AttemptOutcome::Snoozed { delay, .. } => (How::Uncounted, Some(self.put_off(at, *delay))),
            AttemptOutcome::Throttled { key, retry_after, .. } => {
                let wait = self.put_off(at, *retry_after);
                let job = &self.jobs[at];
                let carried = job.spec.options.limits.keys.iter().any(|own| own.key == *key);
                if carried {
                    let limiter = super::Limiter::key(&job.spec, key);
                    let until = self.now + wait.1;
                    self.throttle(limiter, until);
                }
                // It goes behind those that wait for the key; before level 3 it kept its place.
                let behind = (self.level >= 3).then_some((0, 0));
                (How::Uncounted, if carried { behind } else { Some(wait) })
            }
            AttemptOutcome::Cancelled if self.jobs[at].cancel_asked => (How::Cancelled, None),
            AttemptOutcome::Cancelled => (How::Failed, None),
        };
        let level = self.level;
        if let Some(last) = self.jobs[at].leases.last_mut() {
            last.2 = Some(Taken {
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
