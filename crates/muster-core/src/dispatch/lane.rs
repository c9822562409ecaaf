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

/// Turn of a job or lane within its line of its tenant: (`available_at + level × aging`, sequence). Least first.
pub(crate) type Turn = (u64, u64);

/// The line of the queues without weights.
pub(crate) const COMMON: LineRef = LineRef::LAST;

/// Where a lane stands that could start a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LaneState {
    /// Before the classes that serve it.
    #[default]
    Ready,
    /// In the room of this gate.
    Parked(GateRef),
    /// In the room of this gate, whose burst is smaller than what its jobs cost.
    Never(GateRef),
}

/// The jobs of one tenant, route, cost, set of limit keys and canary mark. Made with the first live job, gone with the last.
///
/// Each priority level has its own line in order of availability, so that a change of the tenant's aging touches one
/// job per level and not all of them.
#[derive(Debug)]
pub(crate) struct Lane {
    pub(crate) tenant: TenantRef,
    pub(crate) queue: QueueRef,
    pub(crate) route: RouteRef,
    /// Number of the kind within the tenant.
    pub(crate) kind: KindRef,
    /// Slots of a worker that each of its jobs takes.
    pub(crate) slots: u32,
    /// The line within its tenant: the number of its queue if that has a weight, else `COMMON`.
    pub(crate) line: LineRef,
    /// What its jobs take of limits.
    pub(crate) limits: JobLimits,
    /// Options of the job that came last: most of its jobs have the same, and share them.
    pub(crate) options: Option<Shared<JobOptions>>,
    /// Gates of the limit keys, in their order.
    pub(crate) key_gates: Box<[GateRef]>,
    /// The next lane with the same hash.
    pub(crate) next: Option<LaneRef>,
    /// Position among the queue's lanes.
    pub(crate) held: u32,
    /// Live jobs, whether they may start or not.
    pub(crate) jobs: u32,
    /// How many of them are running.
    pub(crate) running: u32,
    /// The mark that a rollout gave its jobs (`RolloutRow::mark`); 0 for stable jobs.
    pub(crate) canary: LogIndex,
    /// The rollout that applies to its queue or kind.
    pub(crate) rollout: Option<Box<RolloutKey>>,
    /// Where its jobs are counted.
    pub(crate) stats: StatsSlot,
    /// When an attempt ended last whose worker had fetched it, for views alone. It is not stored.
    pub(crate) fetcher_seen_at: Timestamp,
    /// Classes that serve it.
    pub(crate) classes: SmallVec<[ClassRef; 4]>,
    /// The turn of its next job; `None` while it has none that is available.
    pub(crate) head: Option<Turn>,
    pub(crate) stand: LaneState,
    /// Jobs that may start, of each priority that there has been one of, in the order of the priorities.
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
            stand: LaneState::default(),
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

    /// The next job: its turn and number.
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

    /// The next few jobs: their turns and numbers, in no order.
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

    /// How many jobs have an earlier turn.
    pub(crate) fn before(&self, turn: Turn, aging: Millis) -> u64 {
        let of_level = |(priority, jobs): &(Priority, Fifo)| {
            let at = turn.0.checked_sub(priority.level().saturating_mul(aging))?;
            Some(jobs.before((at, turn.1, JobRef::FIRST)))
        };
        self.levels.iter().filter_map(of_level).sum()
    }

    /// Since when the oldest job waits.
    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.levels.iter().filter_map(|(_, jobs)| Some(jobs.first()?.0)).min()
    }

    /// Jobs that may start.
    pub(crate) fn available(&self) -> usize {
        self.levels.iter().map(|(_, jobs)| jobs.len()).sum()
    }

    /// Jobs that may start, with their levels.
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
    fn levels_age() {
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
