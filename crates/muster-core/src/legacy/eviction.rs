//! Eviction below [`crate::Feature::FullEviction`], which writes only what release 0.4 can read.

use crate::cold::FEW_LANES;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::level::Feature;

impl Core {
    /// Returns whether a job is the first of its lane and priority or of a held ordering key, or a rate limiter is saving
    /// tokens for it.
    pub(crate) fn stays_resident_in_release_0_4(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        let lane = &self.dispatch.lanes()[job.lane];
        if job.state == JobState::Available {
            let is_shut_for_job = |(gate, _)| self.dispatch.gates()[gate].shut_for == Some(job.spec.id);
            return lane.is_among_first(job.spec.priority, job.place(number), 1)
                || self.gates_of(lane).any(is_shut_for_job);
        }
        self.orders
            .get(job.order)
            .is_some_and(|order| order.held.is_some() && order.line.len() == 1)
    }

    pub(crate) fn legacy_evictable_memory(&self) -> u64 {
        if !self.has(Feature::ColdJobs) {
            return 0;
        }
        let unpinned = self.backlog.size.total() - self.backlog.legacy_pinned() - self.cold.totals.size.total();
        let lanes = self.dispatch.lanes().len().saturating_sub(FEW_LANES) as u64;
        unpinned.saturating_sub(self.backlog.lane_heads(self.live, lanes.min(self.live.available)))
    }
}
