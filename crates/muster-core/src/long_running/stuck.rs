//! Detects attempts that run much longer than is usual for their kind.

use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::protocol::ids::{JobId, Millis, Timestamp};

/// An attempt may be stuck after so many times the mean run time of its kind,
const TIMES: u64 = 10;
/// but not before it has run for so long.
const LEAST: Millis = 60_000;

impl Core {
    /// Whether a running job has run for so long by this time that it may be stuck. Of a kind whose run time is not known, nobody can tell.
    pub fn is_stuck(&self, job: JobId, now: Timestamp) -> bool {
        self.live_number(job)
            .is_some_and(|number| self.may_be_stuck(number, now))
    }

    pub(crate) fn may_be_stuck(&self, number: JobRef, now: Timestamp) -> bool {
        let job = &self.jobs[number];
        if job.run.is_none() {
            return false;
        }
        let lane = &self.dispatch.lanes()[job.lane];
        let mean = self.tenants[lane.tenant].kinds.mean_run(lane.kind);
        let usual = |mean: Millis| mean.saturating_mul(TIMES).max(LEAST);
        mean.is_some_and(|mean| now.saturating_sub(job.started_at) > usual(mean))
    }
}
