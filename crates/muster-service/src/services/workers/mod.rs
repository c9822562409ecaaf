//! `WorkerService`: delivers jobs to workers and receives their reports.

pub(crate) mod children;
pub(crate) mod fetch;
pub(crate) mod heartbeat;
pub(crate) mod inspect;
mod lease_end;
mod open_steps;
mod steps;
pub(crate) mod stream;
pub(crate) mod suspects;

use muster_core::{AttemptOutcome, AttemptReport, Core, Feature, JobError};

use crate::api::Api;
use crate::errors::{Reason, Violation};
use crate::validate;

/// Returns whether a report may need a newer feature level. Plain successes skip that check, which takes the state lock.
fn may_need_level(report: &AttemptReport) -> bool {
    !matches!(report.outcome, AttemptOutcome::Succeeded { .. })
}

/// Converts a crash to a failure, for a feature level at which workers cannot report crashes. The job is not retried
/// if this was its last permitted crash, but the converted crash does not reduce the crashes that remain.
/// `crashes_left` includes this crash, and is `None` if the job is unknown.
fn crash_as_failure(error: JobError, crashes_left: Option<u32>) -> AttemptOutcome {
    AttemptOutcome::Failed {
        error,
        retryable: crashes_left.is_none_or(|left| left > 1),
        retry_after: 0,
    }
}

/// Returns the failure that replaces an outcome that the cluster's feature level does not have.
fn needs_upgrade(field: &str) -> AttemptOutcome {
    let allowed = "no value until `muster cluster upgrade` has been run";
    validate::invalid_report(&Violation::new(Reason::OutOfRange, field, "given", allowed), true)
}

/// Converts an outcome for a feature level at which suspensions are final and jobs cannot continue. The children of a
/// success have not been added yet.
fn without_rechecks_and_mailboxes(outcome: &mut AttemptOutcome) {
    match outcome {
        AttemptOutcome::Suspended { activity, .. } => *activity = None,
        AttemptOutcome::Completed(success) if success.continuation.is_some() => *outcome = needs_upgrade("continued"),
        AttemptOutcome::Completed(success) => {
            let result = std::mem::take(&mut success.result);
            *outcome = AttemptOutcome::Succeeded { result };
        }
        _ => {}
    }
}

/// Replaces the outcomes of durable functions with failures, for a feature level that does not have them.
fn without_steps(outcome: &mut AttemptOutcome) {
    match outcome {
        AttemptOutcome::Suspended { .. } => *outcome = needs_upgrade("suspended"),
        AttemptOutcome::StepsFailed { error, .. } => {
            *outcome = AttemptOutcome::Failed {
                error: std::mem::take(error),
                retryable: false,
                retry_after: 0,
            };
        }
        _ => {}
    }
}

impl Api {
    /// Downgrades attempt reports to the cluster's feature level, so that nodes of an older release can read them. They
    /// are not rejected, because that would lose the outcome.
    fn adapt_reports_to_level(&self, reports: &mut [AttemptReport]) {
        let level = self.raft().read(Core::level);
        for report in reports {
            if let AttemptOutcome::Crashed { error } = &mut report.outcome
                && !Feature::Suspects.is_active_at(level)
            {
                let job = self.raft().read(|core| core.resident_job(report.job));
                let crashes_left = job.map(|job| job.spec.options.max_crashes.saturating_sub(job.crashes));
                report.outcome = crash_as_failure(std::mem::take(error), crashes_left);
            }
            if !Feature::Mailboxes.is_active_at(level) {
                without_rechecks_and_mailboxes(&mut report.outcome);
            }
            if !Feature::DurableFunctions.is_active_at(level) {
                without_steps(&mut report.outcome);
            }
            if !Feature::ErrorDetails.is_active_at(level) {
                report.outcome.remove_details();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_permitted_crash_is_not_retried_before_upgrade() {
        let is_retried = |crashes_left| {
            let outcome = crash_as_failure(JobError::default(), crashes_left);
            matches!(outcome, AttemptOutcome::Failed { retryable: true, .. })
        };
        assert_eq!([Some(1), Some(2), None].map(is_retried), [false, true, true]);
    }
}
