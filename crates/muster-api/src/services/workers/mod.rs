//! `WorkerService`: delivers jobs to workers and receives their reports.

pub(crate) mod children;
pub(crate) mod fetch;
pub(crate) mod heartbeat;
pub(crate) mod steps;
pub(crate) mod stream;

use muster_core::{AttemptOutcome, AttemptReport, Core, THIRD_RELEASE};

use crate::api::Api;

/// Successful attempts skip the check of the feature level, which takes the state lock.
fn has_error(report: &AttemptReport) -> bool {
    !matches!(report.outcome, AttemptOutcome::Succeeded { .. })
}

impl Api {
    /// During a rolling upgrade, stack traces are dropped instead of rejected, so that the report itself is not lost.
    fn remove_unsupported_details(&self, reports: &mut [AttemptReport]) {
        if self.raft().read(Core::level) < THIRD_RELEASE {
            for report in reports {
                report.outcome.remove_details();
            }
        }
    }
}
