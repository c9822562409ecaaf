//! Chooses the jobs to evict before a checkpoint.

use crate::collections::refs::{JobRef, Position};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::jobs::order::{NO_ORDER, place};
use crate::level::Feature;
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
/// The number of lanes whose first jobs are too few to be worth an inexact estimate of their size.
const FEW_LANES: usize = 16;

/// The stages of an eviction, in order. Changed jobs come first, because the checkpoint must write them anyway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Changed jobs that will not start soon, in lanes that already have cold jobs.
    ChangedInColdLanes,
    /// Any jobs that will not start soon.
    Distant,
    /// Any changed jobs.
    Changed,
    /// Any jobs.
    All,
}

const STAGES: [Stage; 4] = [Stage::ChangedInColdLanes, Stage::Distant, Stage::Changed, Stage::All];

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
    /// Returns the approximate memory of the resident jobs that can be evicted, in bytes.
    pub fn evictable_memory(&self) -> u64 {
        if !self.has(Feature::ColdJobs) {
            return 0;
        }
        let unpinned = self.backlog.size.total() - self.backlog.pinned - self.cold.totals.size.total();
        let lanes = self.dispatch.lanes().len().saturating_sub(FEW_LANES) as u64;
        unpinned.saturating_sub(self.backlog.lane_heads(self.live, lanes.min(self.live.available)))
    }

    /// Examines up to `max` jobs and evicts the suitable ones. Returns false once the eviction is complete. The caller
    /// may apply log entries between calls.
    pub fn evict_some(&mut self, eviction: &mut Eviction, max: usize) -> bool {
        for _ in 0..max {
            self.cold.is_behind = self.cold.store.pending_bytes() > BUFFER_BYTES_MAX;
            let Some(&stage) = STAGES.get(eviction.stage).filter(|_| !self.cold.is_behind) else {
                return false;
            };
            // A long backlog leaves an eighth of the memory free, so that it does not push short queues to disk.
            let target = match stage {
                Stage::ChangedInColdLanes | Stage::Distant => eviction.resident_max / 8 * 7,
                Stage::Changed | Stage::All => eviction.resident_max,
            };
            let candidate = (self.evictable_memory() > target).then(|| self.next_candidate(stage, eviction));
            match candidate.flatten() {
                Some(job) if self.jobs.get(job).is_some() && self.suits(stage, job) && self.may_evict(job) => {
                    self.evict(job);
                }
                Some(_) => eviction.misses += 1,
                None if self.evictable_memory() <= eviction.resident_max => return false,
                None => {
                    *eviction = Eviction {
                        stage: eviction.stage + 1,
                        ..Eviction::new(eviction.resident_max)
                    }
                }
            }
        }
        true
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
            Stage::Changed | Stage::All => true,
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
