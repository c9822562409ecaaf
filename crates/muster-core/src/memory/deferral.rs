//! Deferred jobs, which have been accepted but do not start until their tenant has room for them.
//!
//! A job with its own limit keys or labels needs a lane and limiters, which cannot be evicted. A deferred job is instead
//! in a lane that it shares with all deferred jobs of its queue and kind, and that is not offered to workers.

use std::collections::{BTreeSet, VecDeque};

use super::Claim;
use super::pacing::RECHECK_AFTER;
use crate::cold::LOAD_BYTES_MAX;
use crate::collections::refs::{JobRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::dispatch::Lane;
use crate::jobs::job::Origin;
use crate::jobs::live::Job;
use crate::level::Feature;
use crate::protocol::ids::{LogIndex, TenantId, Timestamp};

/// The maximum number of jobs that one log entry releases, or defers instead of starting them.
const MOVES_MAX: u32 = 1_000;

/// The limit for which a job is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The tenant has used its share of the memory.
    Memory,
    /// The tenant's jobs that have already started need the rest of its share of the backlog.
    Backlog,
}

impl Shortage {
    /// Returns the value that takes the place of a rollout's mark in a deferred job and its lane.
    fn mark(self) -> LogIndex {
        LogIndex::MAX - self as LogIndex
    }

    pub(crate) fn of_mark(mark: LogIndex) -> Option<Self> {
        [Self::Memory, Self::Backlog]
            .into_iter()
            .find(|shortage| shortage.mark() == mark)
    }
}

impl Job {
    /// Returns the reason why the job is deferred, if it is.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        Shortage::of_mark(self.rare.as_ref()?.canary)
    }
}

impl Lane {
    /// Returns the reason why the lane's jobs are deferred, if they are.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        Shortage::of_mark(self.canary)
    }
}

impl Core {
    /// Defers a waiting job if that can save memory and its tenant has no room for `claim`.
    #[inline]
    pub(crate) fn defer_if_short(&mut self, number: JobRef, claim: Claim) {
        let spec = &self.jobs[number].spec;
        let options = &spec.options;
        let needs_lane = !(options.limits.keys.is_empty()
            && options.required_labels.is_empty()
            && options.preferred_labels.is_empty());
        if (needs_lane || (spec.origin == Origin::Cancel && spec.has_large_payload()))
            && self.has(Feature::Pacing)
            && spec.sqs().is_none()
            && self.jobs[number].shortage().is_none()
            && !self.has_room(self.tenant_of_job(number), claim)
        {
            self.move_to_marked_lane(number, Shortage::Memory.mark());
        }
    }

    /// Returns true if the lane's next job must not start, after deferring that job or pausing its tenant's starts.
    #[inline]
    pub(crate) fn delay_start(&mut self, lane: LaneRef) -> bool {
        if !self.has(Feature::Pacing) {
            return false;
        }
        let tenant = self.dispatch.lanes()[lane].tenant;
        if !self.may_run_more(tenant) {
            self.pause_starts(tenant, RECHECK_AFTER);
            return true;
        }
        self.tenants[tenant].backlog.size.growth > 0
            && self.check_growth(tenant, Claim::Derived, 1).is_err()
            && self.defer_first_start(tenant, lane)
    }

    /// Defers the lane's next job unless it continues work that has started, and returns whether it must not start.
    fn defer_first_start(&mut self, tenant: TenantRef, lane: LaneRef) -> bool {
        let Some(number) = self.first_of(tenant, lane) else {
            return false;
        };
        let job = &self.jobs[number];
        if job.started_at != 0 || job.spec.origin == Origin::Parent || job.spec.sqs().is_some() {
            return false;
        }
        if self.may_move_more() {
            self.move_counted(number, Shortage::Backlog.mark());
        } else {
            self.pause_starts(tenant, 1);
        }
        true
    }

    /// Returns available deferred jobs to their own lanes while their tenants have room. The lanes take turns.
    pub(crate) fn release_deferred_jobs(&mut self) {
        if self.dispatch.deferred.is_empty() {
            return;
        }
        let next = |lane: &LaneRef| Some((self.dispatch.lanes()[*lane].next(0)?, *lane));
        let lanes: BTreeSet<_> = self.dispatch.deferred.iter().filter_map(next).collect();
        let mut lanes: VecDeque<LaneRef> = lanes.into_iter().map(|(_, lane)| lane).collect();
        while self.may_move_more()
            && let Some(number) = lanes.pop_front()
        {
            let lane = &self.dispatch.lanes()[number];
            let (tenant, has_more) = (lane.tenant, lane.available() > 1);
            if self.may_release_from(lane)
                && let Some(job) = self.first_of(tenant, number)
            {
                self.move_counted(job, 0);
                lanes.extend(has_more.then_some(number));
            }
        }
    }

    fn may_release_from(&self, lane: &Lane) -> bool {
        self.has_room(lane.tenant, Claim::Progress)
// This claim is smaller than the one that defers jobs, so that they do not move back and forth.
&& (lane.shortage() == Some(Shortage::Memory) || self.check_growth(lane.tenant, Claim::New, 1).is_ok())
    }

    fn may_move_more(&self) -> bool {
        self.entry.moved.0 < MOVES_MAX && self.entry.moved.1 <= LOAD_BYTES_MAX
    }

    fn move_counted(&mut self, number: JobRef, mark: LogIndex) {
        self.entry.moved.0 += 1;
        self.entry.moved.1 += self.load_size(&self.jobs[number]);
        self.move_to_marked_lane(number, mark);
    }

    /// Returns when a log entry is needed to release deferred jobs.
    pub(crate) fn next_deferral_check(&self) -> Option<Timestamp> {
        let mut lanes = self.dispatch.deferred.iter();
        lanes
            .any(|lane| self.dispatch.lanes()[*lane].available() > 0)
            .then(|| self.meta.now.saturating_add(RECHECK_AFTER))
    }

    /// Returns the number of a tenant's available jobs that are waiting for memory or for room in the backlog.
    pub fn paced_jobs(&self, tenant: TenantId) -> u64 {
        let Some(owner) = self.tenant_by_id(tenant) else {
            return 0;
        };
        if self.are_starts_paused(TenantRef::of(tenant)) {
            return owner.live.available;
        }
        let lanes = self.dispatch.deferred.iter().map(|lane| &self.dispatch.lanes()[*lane]);
        lanes
            .filter(|lane| lane.tenant.id() == tenant)
            .map(|lane| lane.available() as u64)
            .sum()
    }
}
