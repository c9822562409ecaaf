//! A lane: the jobs that are equivalent for scheduling purposes.

use smallvec::SmallVec;

use crate::collections::fifo::{Fifo, FifoKey};
use crate::collections::refs::{
    ClassRef, GateRef, JobRef, KindRef, LaneRef, LineRef, Position, QueueRef, RouteRef, TenantRef,
};
use crate::collections::shared::Shared;
use crate::jobs::job::{JobOptions, Priority};
use crate::protocol::ids::{LogIndex, Millis, Timestamp};
use crate::rollout::RolloutKey;
use crate::stats::StatsSlot;
use crate::tenants::limit::JobLimits;

/// The sort key of a job or lane within its line: (`available_at + level × aging`, sequence). The smallest is served
/// first.
pub(crate) type Turn = (u64, u64);

/// The line that all unweighted queues share.
pub(crate) const COMMON: LineRef = LineRef::LAST;

/// Whether a lane with an available job is ready or parked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LaneState {
    /// The lane is listed for the classes that serve it.
    #[default]
    Ready,
    /// The lane is in the wait list of this gate.
    Parked(GateRef),
    /// The lane is in the wait list of this gate, whose burst is smaller than the cost of the lane's jobs.
    ExceedsBurst(GateRef),
}

/// The jobs that have the same tenant, route, cost, limit keys and canary mark. A lane is created with its first live
/// job and removed with its last.
///
/// Each priority level has its own FIFO in order of availability, so that a change of the tenant's aging affects only
/// one job per level.
#[derive(Debug)]
pub(crate) struct Lane {
    pub(crate) tenant: TenantRef,
    pub(crate) queue: QueueRef,
    pub(crate) route: RouteRef,
    /// The number of the kind within the tenant.
    pub(crate) kind: KindRef,
    /// The number of worker slots that each job takes.
    pub(crate) slots: u32,
    /// The lane's line within its tenant: the number of its queue if the queue has a weight, or else `COMMON`.
    pub(crate) line: LineRef,
    /// The cost and limit keys of each job.
    pub(crate) limits: JobLimits,
    /// The options of the most recently added job. Most jobs in a lane have equal options and share this allocation.
    pub(crate) options: Option<Shared<JobOptions>>,
    /// The gates of the limit keys, in the same order as the keys.
    pub(crate) key_gates: Box<[GateRef]>,
    /// The next lane with the same hash.
    pub(crate) next: Option<LaneRef>,
    /// The lane's index in its queue's list of lanes.
    pub(crate) held: u32,
    /// The number of live jobs in any state.
    pub(crate) jobs: u32,
    /// The number of running jobs.
    pub(crate) running: u32,
    /// The mark that a rollout gave the lane's jobs (`RolloutRow::mark`), or 0 for stable jobs.
    pub(crate) canary: LogIndex,
    /// The rollout that applies to the lane's queue or kind.
    pub(crate) rollout: Option<Box<RolloutKey>>,
    /// The statistics slot in which the lane's jobs are counted.
    pub(crate) stats: StatsSlot,
    /// When an attempt that a polling worker had fetched last ended. It is used only by views and is not persisted.
    pub(crate) fetcher_seen_at: Timestamp,
    /// The classes that serve the lane.
    pub(crate) classes: SmallVec<[ClassRef; 4]>,
    /// The turn of the lane's next job, or `None` if no job is available.
    pub(crate) head: Option<Turn>,
    pub(crate) state: LaneState,
    /// The available jobs of each priority that has occurred in the lane, sorted by priority.
    levels: SmallVec<[(Priority, Fifo); 1]>,
}

impl Lane {
    pub(crate) fn new(tenant: TenantRef, queue: QueueRef, route: RouteRef, limits: JobLimits) -> Self {
        Self {
            tenant,
            queue,
            route,
            kind: KindRef::FIRST,
            slots: 1,
            line: COMMON,
            limits,
            options: None,
            key_gates: Box::default(),
            next: None,
            held: 0,
            jobs: 0,
            running: 0,
            canary: 0,
            rollout: None,
            stats: StatsSlot::default(),
            fetcher_seen_at: 0,
            classes: SmallVec::new(),
            head: None,
            state: LaneState::default(),
            levels: SmallVec::new(),
        }
    }

    pub(crate) fn insert(&mut self, priority: Priority, place: FifoKey) {
        let at = match self
            .levels
            .binary_search_by_key(&(priority as usize), |(own, _)| *own as usize)
        {
            Ok(at) => at,
            Err(at) => {
                self.levels.insert(at, (priority, Fifo::default()));
                at
            }
        };
        self.levels[at].1.insert(place);
    }

    pub(crate) fn remove(&mut self, priority: Priority, place: FifoKey) {
        if let Some((_, jobs)) = self.levels.iter_mut().find(|(own, _)| *own == priority) {
            jobs.remove(place);
        }
    }

    /// Returns the turn and number of the next job.
    pub(crate) fn first(&self, aging: Millis) -> Option<(Turn, JobRef)> {
        let firsts = self.levels.iter().filter_map(|(priority, jobs)| {
            let (at, sequence, job) = jobs.first()?;
            Some((
                (at.saturating_add(priority.level().saturating_mul(aging)), sequence),
                job,
            ))
        });
        firsts.min()
    }

    /// Returns the turns and numbers of the first `few` jobs of each priority, in no particular order.
    pub(crate) fn first_few(&self, aging: Millis, few: usize) -> Vec<(Turn, JobRef)> {
        let levels = self.levels.iter().flat_map(|(priority, jobs)| {
            let turn = move |(at, sequence, job): FifoKey| {
                (
                    (at.saturating_add(priority.level().saturating_mul(aging)), sequence),
                    job,
                )
            };
            jobs.iter().take(few).map(turn)
        });
        levels.collect()
    }

    /// Returns the number of available jobs that come before `turn`.
    pub(crate) fn before(&self, turn: Turn, aging: Millis) -> u64 {
        let of_level = |(priority, jobs): &(Priority, Fifo)| {
            let at = turn.0.checked_sub(priority.level().saturating_mul(aging))?;
            Some(jobs.before((at, turn.1, JobRef::FIRST)))
        };
        self.levels.iter().filter_map(of_level).sum()
    }

    /// Returns the time at which the longest-waiting job became available.
    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.levels.iter().filter_map(|(_, jobs)| Some(jobs.first()?.0)).min()
    }

    /// Returns the number of available jobs.
    pub(crate) fn available(&self) -> usize {
        self.levels.iter().map(|(_, jobs)| jobs.len()).sum()
    }

    /// Returns the available jobs and their priorities.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Priority, FifoKey)> {
        self.levels
            .iter()
            .flat_map(|(priority, jobs)| jobs.iter().map(|place| (*priority, place)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aging_orders_jobs_across_priorities() {
        let job = JobRef::from_raw;
        let mut lane = Lane::new(TenantRef::FIRST, QueueRef::FIRST, RouteRef::FIRST, JobLimits::default());
        lane.insert(Priority::Bulk, (0, 1, job(1)));
        lane.insert(Priority::Normal, (15, 2, job(2)));
        lane.insert(Priority::Critical, (45, 3, job(3)));
        for (aging, expected) in [(0, 1), (1, 1), (10, 2), (30, 3)] {
            assert_eq!(lane.first(aging).unwrap().1, job(expected), "aging {aging}");
        }
        assert_eq!((lane.oldest(), lane.available()), (Some(0), 3));
        for (aging, expected) in [(0, [0, 1, 2]), (10, [1, 0, 2]), (30, [2, 1, 0])] {
            let turns = [(4 * aging, 1), (15 + 2 * aging, 2), (45, 3)];
            assert_eq!(turns.map(|turn| lane.before(turn, aging)), expected);
        }
        assert_eq!(lane.first(u64::MAX).unwrap().1, job(3));
    }
}
