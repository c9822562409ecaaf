//! Chooses the jobs to evict before a checkpoint.

use crate::collections::refs::{JobRef, OrderRef, Position};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::jobs::order::{NO_ORDER, place};
use crate::level::Feature;
use crate::memory::ORDER_MEMORY;
use crate::protocol::ids::Millis;

/// The memory of buffered writes at which eviction pauses until the next checkpoint.
const BUFFER_BYTES_MAX: usize = 32 << 20;
/// The number of unsuitable jobs after which a search of the job table gives up until the next checkpoint.
const MISSES_MAX: usize = 20_000;
/// The number of jobs at the front of a lane that are evicted only under pressure.
const LANE_FRONT: usize = 512;
/// The number of jobs at the front of an ordering key with a running job that are evicted only under pressure.
const ORDER_FRONT: usize = 256;
/// Jobs that are due within this time are evicted only under pressure.
const DUE_SOON: Millis = 10_000;

/// The number of lanes up to which their first jobs stay resident.
pub(crate) const FEW_LANES: usize = 16;

/// The stages of an eviction, in order. Changed jobs precede others, because the checkpoint must write them anyway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Held ordering keys without jobs.
    HeldOrders,
    /// Changed jobs that will not start soon, in lanes that already have cold jobs.
    ChangedInColdLanes,
    /// Any jobs that will not start soon.
    Distant,
    /// Any changed jobs.
    Changed,
    /// Any jobs.
    All,
}

const STAGES: [Stage; 5] = [
    Stage::HeldOrders,
    Stage::ChangedInColdLanes,
    Stage::Distant,
    Stage::Changed,
    Stage::All,
];

/// The progress of the eviction for one checkpoint. See [`Core::evict_some`].
#[derive(Debug)]
pub struct Eviction {
    resident_max: u64,
    /// The index of the current stage in `STAGES`.
    stage: usize,
    /// The number of entries in the list of changed jobs that the stage has not examined.
    unexamined: usize,
    /// The number of jobs that the stage has examined without evicting them.
    misses: usize,
}

impl Eviction {
    /// Starts an eviction that leaves at most `resident_max` bytes of unpinned jobs in memory, if possible.
    pub fn new(resident_max: u64) -> Self {
        Self {
            resident_max,
            stage: 0,
            unexamined: usize::MAX,
            misses: 0,
        }
    }
}

impl Core {
    /// Returns the approximate memory of the resident jobs, steps and ordering keys that can be evicted, in bytes.
    pub fn evictable_memory(&self) -> u64 {
        if !self.has(Feature::FullEviction) {
            return self.legacy_evictable_memory();
        }
        let waiting = self.backlog.size.total() - self.backlog.pinned - self.backlog.running;
        let orders = (self.overhead.held_orders - self.cold.held_orders) * ORDER_MEMORY;
        waiting - self.cold.totals.size.total() - self.cold.steps_memory + orders
    }

    /// Examines up to `max` jobs and evicts the suitable ones. Returns false once the eviction is complete. The caller
    /// may apply log entries between calls.
    pub fn evict_some(&mut self, eviction: &mut Eviction, max: usize) -> bool {
        let continues = (0..max).all(|_| self.evict_next(eviction));
        if !continues {
            self.cold.unevicted = self.evictable_memory().saturating_sub(eviction.resident_max);
        }
        continues
    }

    fn evict_next(&mut self, eviction: &mut Eviction) -> bool {
        self.cold.is_behind = self.cold.store.pending_bytes() > BUFFER_BYTES_MAX;
        let Some(&stage) = STAGES.get(eviction.stage).filter(|_| !self.cold.is_behind) else {
            return false;
        };
        // A long backlog leaves an eighth of the memory free, so that it does not push short queues to disk.
        let target = match stage {
            Stage::HeldOrders | Stage::ChangedInColdLanes | Stage::Distant => eviction.resident_max / 8 * 7,
            Stage::Changed | Stage::All => eviction.resident_max,
        };
        let evicted = (self.evictable_memory() > target).then(|| self.examine_next(stage, eviction));
        match evicted.flatten() {
            Some(was_evicted) => eviction.misses += usize::from(!was_evicted),
            None if stage != Stage::HeldOrders && self.evictable_memory() <= eviction.resident_max => return false,
            None => {
                *eviction = Eviction {
                    stage: eviction.stage + 1,
                    ..Eviction::new(eviction.resident_max)
                }
            }
        }
        true
    }

    /// Returns whether the stage's next candidate was evicted, or `None` if the stage is complete.
    fn examine_next(&mut self, stage: Stage, eviction: &mut Eviction) -> Option<bool> {
        if stage != Stage::HeldOrders {
            let job = self.next_candidate(stage, eviction)?;
            return Some(self.jobs.get(job).is_some() && self.suits(stage, job) && self.try_evict(job));
        }
        if self.overhead.held_orders == self.cold.held_orders || eviction.misses >= MISSES_MAX.min(self.orders.len()) {
            return None;
        }
        let next = self.orders.iter_from(OrderRef::from_raw(self.cold.orders_from)).next();
        let (order, _) = next.or_else(|| self.orders.iter().next())?;
        self.cold.orders_from = order.raw() + 1;
        Some(self.try_evict_order(order))
    }

    /// Returns the next position in the job table to examine, which may be vacant.
    fn next_candidate(&mut self, stage: Stage, eviction: &mut Eviction) -> Option<JobRef> {
        if matches!(stage, Stage::ChangedInColdLanes | Stage::Changed) {
            let marks = self.dirty.jobs.marks();
            eviction.unexamined = eviction.unexamined.min(marks.len()).checked_sub(1)?;
            return Some(marks[eviction.unexamined].0);
        }
        if eviction.misses >= MISSES_MAX.min(self.jobs.len()) {
            return None;
        }
        let next = self.jobs.iter_from(JobRef::from_raw(self.cold.sweep_from)).next();
        let (job, _) = next.or_else(|| self.jobs.iter().next())?;
        self.cold.sweep_from = job.raw() + 1;
        Some(job)
    }

    fn suits(&self, stage: Stage, job: JobRef) -> bool {
        match stage {
            Stage::ChangedInColdLanes => {
                self.dispatch.lanes()[self.jobs[job].lane].cold.is_some() && !self.may_start_soon(job)
            }
            Stage::Distant => !self.may_start_soon(job),
            Stage::HeldOrders | Stage::Changed | Stage::All => {
                let (own, lanes) = (&self.jobs[job], self.dispatch.lanes());
                lanes.len() > FEW_LANES
                    || own.is_pinned
                    || lanes[own.lane].first_of(own.spec.priority) != Some(own.place(job))
            }
        }
    }

    fn may_start_soon(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        match job.state {
            JobState::Available => {
                self.dispatch.lanes()[job.lane].is_among_first(job.spec.priority, job.place(number), LANE_FRONT)
            }
            JobState::Blocked if job.order != NO_ORDER => {
                let line = &self.orders[job.order].line;
                line.first().is_some_and(|(.., first)| self.jobs[first].run.is_some())
                    && line.is_among_first(place(job, number), ORDER_FRONT)
            }
            JobState::Blocked => false,
            _ => self.due_at(job) < self.meta.now.saturating_add(DUE_SOON),
        }
    }
}
