//! A lane: the jobs that are equivalent for scheduling purposes.

use smallvec::SmallVec;

use super::gates::SharedLimit;
use crate::cold::{ColdLane, ColdList};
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

/// The sort key that orders jobs that compete for the same share of a tenant's time: (`available_at + level × aging`,
/// sequence), where `level` is the priority level. The smallest is served first.
pub(crate) type Turn = (u64, u64);

/// The line (fair-share group within a tenant) that contains all queues without a weight.
pub(crate) const COMMON: LineRef = LineRef::LAST;

/// Whether a lane's available jobs can be offered to workers, or are waiting for a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LaneState {
    /// The lane's jobs are offered to the worker classes that serve it.
    #[default]
    Ready,
    /// The lane's jobs are blocked by this gate (limiter), and the lane is in the gate's wait list.
    Parked(GateRef),
    /// The lane's jobs cannot start because each costs more than the burst of this gate's rate limit. The lane is in
    /// the gate's wait list.
    ExceedsBurst(GateRef),
}

/// A group of jobs that are equivalent for scheduling: they have the same tenant, worker requirements (route), cost,
/// limit keys and canary mark. A lane is created with its first live job and removed with its last.
///
/// Each priority level has its own FIFO in order of availability, so that a change of the tenant's aging affects only
/// one job per level.
#[derive(Debug)]
pub(crate) struct Lane {
    pub(crate) tenant: TenantRef,
    pub(crate) queue: QueueRef,
    pub(crate) route: RouteRef,
    /// The position of the jobs' kind in the tenant's table of kinds.
    pub(crate) kind: KindRef,
    /// The number of worker slots that each job takes.
    pub(crate) slots: u32,
    /// The group within the tenant whose fair share these jobs use: their queue if the queue has a weight, or else
    /// `COMMON`.
    pub(crate) line: LineRef,
    /// The cost and limit keys of each job.
    pub(crate) limits: JobLimits,
    /// The options of the most recently added job. Most jobs in a lane have equal options and share this allocation.
    pub(crate) options: Option<Shared<JobOptions>>,
    /// The limiters of the jobs' limit keys, in the same order as the keys.
    pub(crate) key_gates: Box<[GateRef]>,
    /// The limits that the jobs share with those of other tenants.
    pub(crate) shared: Box<[SharedLimit]>,
    /// The next lane in the same chain of the hash index that is used to look up lanes.
    pub(crate) next: Option<LaneRef>,
    /// The lane's index in its queue's list of lanes.
    pub(crate) held: u32,
    /// The number of live jobs in this lane, in any state.
    pub(crate) jobs: u32,
    /// The number of running jobs in this lane.
    pub(crate) running: u32,
    /// The number of blocked jobs in this lane.
    pub(crate) blocked: u32,
    /// The mark with which a rollout selected the lane's jobs as canaries for a new build (`RolloutRow::mark`), or 0
    /// for jobs routed to the stable build.
    pub(crate) canary: LogIndex,
    /// The rollout of a new worker build that covers the lane's queue or kind, if any.
    pub(crate) rollout: Option<Box<RolloutKey>>,
    /// The statistics slot in which the lane's jobs are counted.
    pub(crate) stats: StatsSlot,
    /// When an attempt that a polling worker had fetched last ended. It is used only by views and is not persisted.
    pub(crate) fetcher_seen_at: Timestamp,
    /// The classes of worker sessions that can receive the lane's jobs.
    pub(crate) classes: SmallVec<ClassRef, 4>,
    /// The sort key of the lane's next job to start, or `None` if no job is available.
    pub(crate) head: Option<Turn>,
    pub(crate) state: LaneState,
    /// The counts and bounds of the lane's cold jobs, if it has any.
    pub(crate) cold: Option<Box<ColdLane>>,
    /// The resident available jobs of each priority that has occurred in the lane, sorted by priority.
    levels: SmallVec<(Priority, Fifo), 1>,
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
            shared: Box::default(),
            next: None,
            held: 0,
            jobs: 0,
            running: 0,
            blocked: 0,
            canary: 0,
            rollout: None,
            stats: StatsSlot::default(),
            fetcher_seen_at: 0,
            classes: SmallVec::new(),
            head: None,
            state: LaneState::default(),
            cold: None,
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

    fn level(&self, priority: Priority) -> Option<&Fifo> {
        self.levels
            .iter()
            .find(|(own, _)| *own == priority)
            .map(|(_, jobs)| jobs)
    }

    fn cold_level(&self, priority: Priority) -> ColdList {
        self.cold.as_ref().map_or_default(|cold| cold.levels[priority as usize])
    }

    /// Returns one bit for each priority of which the lane has had a resident available job.
    pub(crate) fn priorities(&self) -> u8 {
        self.levels.iter().map(|(priority, _)| 1 << *priority as u8).sum()
    }

    /// Returns the first resident available job of a priority.
    pub(crate) fn first_of(&self, priority: Priority) -> Option<FifoKey> {
        self.level(priority)?.first()
    }

    /// Returns whether an available job is among the first `count` resident jobs of its priority.
    pub(crate) fn is_among_first(&self, priority: Priority, place: FifoKey, count: usize) -> bool {
        self.level(priority)
            .is_some_and(|jobs| jobs.is_among_first(place, count))
    }

    /// Returns the sort key and table position of the resident job that would start first.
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

    /// Returns the sort key and the priority of the lane's next job to start, which may be cold.
    pub(crate) fn next(&self, aging: Millis) -> Option<(Turn, Priority)> {
        let turn = |priority: Priority, (at, sequence): (Timestamp, u64)| {
            (
                (at.saturating_add(priority.level().saturating_mul(aging)), sequence),
                priority,
            )
        };
        let resident = self
            .levels
            .iter()
            .filter_map(|(priority, jobs)| jobs.first().map(|(at, sequence, _)| turn(*priority, (at, sequence))))
            .min();
        let Some(cold) = &self.cold else { return resident };
        let bound = |priority| {
            Some(turn(
                priority,
                cold.levels[priority as usize].lower()?.time_and_sequence(),
            ))
        };
        Priority::ALL.into_iter().filter_map(bound).chain(resident).min()
    }

    /// Returns the sort keys and table positions of the first `few` available jobs of each priority, in no particular
    /// order. Omits the jobs that a cold job may precede.
    pub(crate) fn first_few(&self, aging: Millis, few: usize) -> Vec<(Turn, JobRef)> {
        let levels = self.levels.iter().flat_map(|(priority, jobs)| {
            let turn = move |(at, sequence, job): FifoKey| {
                (
                    (at.saturating_add(priority.level().saturating_mul(aging)), sequence),
                    job,
                )
            };
            let cold = self.cold_level(*priority);
            let is_next = move |place: &FifoKey| cold.before((*place).into()) == Some(0);
            jobs.iter().take(few).take_while(is_next).map(turn)
        });
        levels.collect()
    }

    /// Returns the number of the lane's available jobs that would start before a job with the sort key `turn`.
    /// It is a minimum unless `is_position_known` is true.
    pub(crate) fn before(&self, turn: Turn, aging: Millis) -> u64 {
        self.before_by_level(turn, aging)
            .map(|(resident, cold)| resident + cold.unwrap_or(0))
            .sum()
    }

    /// Returns whether the number of jobs before `turn` is known without counting cold jobs on disk.
    pub(crate) fn is_position_known(&self, turn: Turn, aging: Millis) -> bool {
        self.cold.is_none() || self.before_by_level(turn, aging).all(|(_, cold)| cold.is_some())
    }

    /// Returns the number of resident jobs before `turn` for each priority, and the number of cold ones if it is known.
    fn before_by_level(&self, turn: Turn, aging: Millis) -> impl Iterator<Item = (u64, Option<u64>)> {
        Priority::ALL.into_iter().filter_map(move |priority| {
            let at = turn.0.checked_sub(priority.level().saturating_mul(aging))?;
            let place = (at, turn.1, JobRef::FIRST);
            let resident = self.level(priority).map_or(0, |jobs| jobs.before(place));
            Some((resident, self.cold_level(priority).before(place.into())))
        })
    }

    /// Returns the time at which the longest-waiting job became available.
    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.next(0).map(|((at, _), _)| at)
    }

    /// Returns the time at which the longest-waiting job for which `is_selected` returns true became available.
    /// Cold jobs count as selected.
    pub(crate) fn oldest_of(&self, is_selected: impl Fn(JobRef) -> bool) -> Option<Timestamp> {
        let first = |jobs: &Fifo| jobs.iter().find(|(_, _, job)| is_selected(*job));
        let cold = Priority::ALL
            .into_iter()
            .filter_map(|priority| Some(self.cold_level(priority).lower()?.0));
        self.levels
            .iter()
            .filter_map(|(_, jobs)| Some(first(jobs)?.0))
            .chain(cold)
            .min()
    }

    /// Returns the number of available jobs.
    pub(crate) fn available(&self) -> usize {
        self.levels.iter().map(|(_, jobs)| jobs.len()).sum::<usize>() + self.cold_available()
    }

    pub(super) fn cold_available(&self) -> usize {
        self.cold.as_ref().map_or(0, |cold| cold.totals.jobs.available as usize)
    }

    /// Returns the resident available jobs and their priorities.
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
