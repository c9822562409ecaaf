//! `WorkerService`: delivers jobs to workers and receives their reports.

pub(crate) mod children;
pub(crate) mod fetch;
pub(crate) mod heartbeat;
pub(crate) mod steps;
pub(crate) mod stream;
pub(crate) mod suspects;

use muster_core::{AttemptOutcome, AttemptReport, Core, Feature};

use crate::api::Api;

/// Returns whether an attempt was unsuccessful. Successful attempts skip the check of the feature level, which takes
/// the state lock.
fn has_error(report: &AttemptReport) -> bool {
    !matches!(report.outcome, AttemptOutcome::Succeeded { .. })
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
                report.outcome = AttemptOutcome::Failed {
                    error: std::mem::take(error),
                    retryable: true,
                    retry_after: 0,
                };
            }
            if !Feature::ErrorDetails.is_active_at(level) {
                report.outcome.remove_details();
            }
        }
    }
}
