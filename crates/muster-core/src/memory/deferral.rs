//! Deferred jobs, which have been accepted but do not start until their tenant has space for them.
//!
//! A job with its own limit keys or labels needs a lane and limiters, which cannot be evicted. A deferred job is instead
//! in a lane that it shares with all deferred jobs of its queue and kind, and that is not offered to workers.

use std::collections::BTreeMap;

use super::Claim;
use super::pacing::{PROGRESS_MIN, RECHECK_AFTER};
use crate::cold::LOAD_BYTES_MAX;
use crate::collections::refs::{JobRef, LaneRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::Lane;
use crate::jobs::job::{JobSpec, Origin};
use crate::jobs::live::Job;
use crate::level::Feature;
use crate::memory::MemoryCause;
use crate::protocol::hash::digest;
use crate::protocol::ids::{LogIndex, TenantId, Timestamp};

/// The maximum number of jobs that one log entry releases, or defers instead of starting them.
const MOVES_MAX: u32 = 1_000;
/// The number of available jobs of a queue or kind that keeps its workers busy until the next log entry.
const SUPPLY: u64 = 64;
/// The number of jobs above which their lane is too small a part of their memory to defer them.
const SHARERS_MAX: u32 = 8;
/// The number of deferred lanes that are examined per log entry, on average.
const LANES_PER_ENTRY: usize = 256;

/// The number of jobs of one queue and kind that may run to completion in a full backlog.
const FINISHING_PER_KIND: usize = 32;
/// The same number for all jobs of a tenant.
const FINISHING_MAX: usize = 1_024;

/// The marks that deferred jobs and their lanes have in place of a rollout's mark. This one is for jobs that lack memory.
const NO_MEMORY: LogIndex = LogIndex::MAX;
/// The mark of jobs that have not grown yet, and wait until the backlog has space for that.
const NOT_GROWN: LogIndex = LogIndex::MAX - 1;
/// The mark of jobs that have grown, and wait for their turn to finish.
const GROWN: LogIndex = LogIndex::MAX - 2;
/// The mark of jobs that have reported a success, and lack the memory for its children.
pub(crate) const STORED_SUCCESS: LogIndex = LogIndex::MAX - 3;

/// The limit for which a job is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The tenant has used its share of the memory.
    Memory,
    /// The tenant's jobs that have already started need the rest of its share of the backlog.
    Backlog,
}

impl Shortage {
    pub(crate) fn of_mark(mark: LogIndex) -> Option<Self> {
        match mark {
            NO_MEMORY | STORED_SUCCESS => Some(Self::Memory),
            NOT_GROWN | GROWN => Some(Self::Backlog),
            _ => None,
        }
    }
}

impl Job {
    /// Returns the reason why the job is deferred, if it is.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        Shortage::of_mark(self.rare.as_ref()?.canary)
    }

    /// Returns whether the job has run successfully, and only waits for memory for its children.
    pub(crate) fn has_stored_success(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.canary == STORED_SUCCESS)
    }
}

impl Lane {
    /// Returns the reason why the lane's jobs are deferred, if they are.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        Shortage::of_mark(self.canary)
    }
}

impl Core {
    /// Defers a waiting job if that can save memory and its tenant is short of it.
    #[inline]
    pub(crate) fn defer_if_short(&mut self, number: JobRef) {
        let spec = &self.jobs[number].spec;
        let options = &spec.options;
        let needs_lane = !(options.limits.keys.is_empty()
            && options.required_labels.is_empty()
            && options.preferred_labels.is_empty());
        if ((needs_lane && self.dispatch.lanes()[self.jobs[number].lane].jobs <= SHARERS_MAX)
            || (matches!(spec.origin, Origin::Cancel | Origin::Parent) && spec.has_large_payload()))
            && self.has(Feature::Pacing)
            && spec.sqs().is_none()
            && self.jobs[number].shortage().is_none()
            && !self.has_room(self.tenant_of_job(number), Claim::Derived)
        {
            self.move_to_marked_lane(number, NO_MEMORY);
        }
    }

    /// Returns true if the lane's next job must not start, after deferring that job or pausing further starts.
    #[inline]
    pub(crate) fn delay_start(&mut self, lane: LaneRef) -> bool {
        if !self.has(Feature::Pacing) {
            return false;
        }
        let tenant = self.dispatch.lanes()[lane].tenant;
        if !self.may_run_more(tenant) || !self.may_run_more_pinned(tenant) {
            self.pause_starts(tenant, None, RECHECK_AFTER);
            return true;
        }
        self.pause_for_follow_ups(lane) || (!self.may_double_growth(tenant) && self.defer_for_backlog(tenant, lane))
    }

    /// Defers the lane's next job unless the backlog has space for it, and returns whether it must not start.
    fn defer_for_backlog(&mut self, tenant: TenantRef, lane: LaneRef) -> bool {
        let Some(number) = self.first_of(tenant, lane) else {
            return false;
        };
        if self.jobs[number].spec.sqs().is_some() || self.is_finishing(tenant, number) {
            return false;
        }
        let spec = &self.jobs[number].spec;
        // Errors alone must not give a job precedence, or keep the pool full while it is deferred.
        if self.jobs[number].charged().growth > 0 && spec.origin != Origin::Parent && self.saved_work_of(spec.id) == 0 {
            self.discard_diagnostics(number);
        }
        let mark = if self.jobs[number].charged().growth > 0 {
            GROWN
        } else {
            NOT_GROWN
        };
        if self.admit_next(lane, mark) {
            return false;
        }
        if self.may_move_more() {
            self.move_counted(number, mark);
        } else {
            self.pause_starts(tenant, None, 1);
        }
        true
    }

    /// Returns whether a job, or an ancestor that may be waiting for it, was chosen to run to completion.
    fn is_finishing(&mut self, tenant: TenantRef, number: JobRef) -> bool {
        if self.tenants[tenant].row.finishing.is_empty() {
            return false;
        }
        self.load_ancestors(number);
        let finishing = &self.tenants[tenant].row.finishing;
        self.ancestors(number, |_, _| true)
            .iter()
            .any(|job| finishing.iter().any(|(id, _)| *id == self.jobs[*job].spec.id))
    }

    /// Returns the claim of a job that a running job adds to its batch. The waiting loaders may be what fills the backlog.
    pub(crate) fn claim_of_extension(&mut self, added: &JobSpec) -> Claim {
        match added.parent().and_then(|loader| self.resident_number(loader)) {
            Some(loader)
                if self.jobs[loader].run.is_some() && self.is_finishing(self.tenant_of_job(loader), loader) =>
            {
                Claim::Wait
            }
            _ => Claim::Derived,
        }
    }

    /// Returns whether the backlog has space for an attempt of the lane's next job.
    fn admit_next(&mut self, number: LaneRef, mark: LogIndex) -> bool {
        let lane = &self.dispatch.lanes()[number];
        let (tenant, owner) = (lane.tenant, &self.tenants[lane.tenant]);
        let kind = &owner.kinds[lane.kind];
        if owner.row.overgrown.contains(&digest(&kind.name)) && self.check_growth(tenant, Claim::Wait, 1).is_err() {
            return false;
        }
        let (claim, places) = match mark {
            NOT_GROWN if self.may_double_growth(tenant) => return true,
            NOT_GROWN if kind.running > 0 => return false,
            // An idle kind gets one job at a time, because the started jobs may be waiting for it.
            NOT_GROWN => (Claim::New, usize::from(owner.live.running == 0)),
            _ => (Claim::Derived, FINISHING_PER_KIND),
        };
        if self.check_growth(tenant, claim, 1).is_ok() {
            return true;
        }
        // If all jobs took turns, they would all grow and none would finish. A few therefore run to completion.
        let (group, finishing) = (
            digest(&(&self.queues[lane.queue].name, &kind.name, mark)),
            &owner.row.finishing,
        );
        let has_place =
            finishing.len() < FINISHING_MAX && finishing.iter().filter(|(_, own)| *own == group).count() < places;
        let Some(job) = self.first_of(tenant, number) else {
            return false;
        };
        let is_finishing = self.is_finishing(tenant, job);
        if is_finishing || !has_place {
            return is_finishing;
        }
        self.tenants[tenant].row.finishing.push((self.jobs[job].spec.id, group));
        self.mark_tenant(tenant);
        true
    }

    /// Returns whether the current log entry examines the deferred lanes.
    #[inline]
    pub(crate) fn examines_deferred_lanes(&self) -> bool {
        let lanes = self.dispatch.deferred.len();
        lanes > 0 && self.entry.index.is_multiple_of(lanes.div_ceil(LANES_PER_ENTRY) as u64)
    }

    /// Returns available deferred jobs to their own lanes while their tenants have room. Each log entry starts with a
    /// different lane.
    pub(crate) fn release_deferred_jobs(&mut self) {
        if !self.examines_deferred_lanes() {
            return;
        }
        let deferred = &self.dispatch.deferred;
        let (mut lanes, mut waiting) = (Vec::new(), BTreeMap::<_, u64>::new());
        for (number, lane) in deferred
            .iter()
            .map(|(_, number)| (*number, &self.dispatch.lanes()[*number]))
        {
            lanes.extend(
                lane.next(0)
                    .map(|(turn, _)| (digest(&(self.entry.index, turn)), number)),
            );
            *waiting.entry((lane.tenant, lane.kind)).or_default() += lane.available() as u64;
        }
        lanes.sort_unstable();
        for (_, number) in lanes {
            let lane = &self.dispatch.lanes()[number];
            let (tenant, of_kind) = (lane.tenant, waiting.entry((lane.tenant, lane.kind)).or_default());
            let mark = lane.canary;
            let most = match mark {
                STORED_SUCCESS => 0,
                NO_MEMORY => MOVES_MAX.into(),
                NOT_GROWN if !self.may_double_growth(tenant) => 1,
                _ => SUPPLY,
            };
            for _ in 0..most.min(lane.available() as u64) {
                let may_release = self.may_move_more()
                    && self.may_release_from(number, *of_kind)
                    && (mark == NO_MEMORY || self.admit_next(number, mark));
                let Some(job) = may_release.then(|| self.first_of(tenant, number)).flatten() else {
                    break;
                };
                self.move_counted(job, 0);
                *of_kind -= 1;
            }
        }
    }

    /// Returns whether there is memory for the next job of a deferred lane, given the number of `deferred` jobs of its kind.
    /// Beyond its share, a tenant gets only as many as its workers need, so that the released jobs have room to finish.
    fn may_release_from(&self, number: LaneRef, deferred: u64) -> bool {
        let lane = &self.dispatch.lanes()[number];
        let tenant = &self.tenants[lane.tenant];

        let supply = (tenant.kinds[lane.kind].available - deferred)
            .min(self.queues[lane.queue].live.available - lane.available() as u64);
        let has_few_lanes = self.charged(MemoryCause::Routing, Some(tenant)) <= PROGRESS_MIN;
        self.has_room(lane.tenant, Claim::New)
            || (supply < SUPPLY && (has_few_lanes || self.has_room(lane.tenant, Claim::Progress)))
    }

    pub(crate) fn may_move_more(&self) -> bool {
        self.entry.moved.0 < MOVES_MAX && self.entry.moved.1 <= LOAD_BYTES_MAX
    }

    pub(crate) fn count_move(&mut self, number: JobRef) {
        self.entry.moved.0 += 1;
        self.entry.moved.1 += self.load_size(&self.jobs[number]);
    }

    fn move_counted(&mut self, number: JobRef, mark: LogIndex) {
        self.count_move(number);
        self.move_to_marked_lane(number, mark);
    }

    /// Returns when a log entry is needed to release deferred jobs.
    pub(crate) fn next_deferral_check(&self) -> Option<Timestamp> {
        let mut lanes = self.dispatch.deferred.iter();
        lanes
            .any(|(_, lane)| self.dispatch.lanes()[*lane].available() > 0)
            .then(|| self.meta.now.saturating_add(RECHECK_AFTER))
    }

    /// Returns the number of a tenant's available jobs that are waiting for memory or for room in the backlog.
    pub fn paced_jobs(&self, tenant: TenantId) -> u64 {
        let Some(owner) = self.tenant_by_id(tenant) else {
            return 0;
        };
        if self.is_paced(owner.gate) {
            return owner.live.available;
        }
        let number = TenantRef::of(tenant);
        let own = self
            .dispatch
            .deferred
            .range((number, LaneRef::FIRST)..=(number, LaneRef::LAST));
        let lanes = own.map(|(_, lane)| &self.dispatch.lanes()[*lane]);
        let deferred = lanes.filter(|lane| !self.is_paced(owner.kinds[lane.kind].gate));
        let paused = owner.reserving_kinds().filter(|(kind, _)| self.is_paced(kind.gate));
        deferred
            .map(|lane| lane.available() as u64)
            .chain(paused.map(|(kind, _)| kind.available))
            .sum()
    }
}
