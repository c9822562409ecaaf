//! Remembers recently finished jobs, so that duplicate calls and reports are recognised without a disk read.

use std::collections::VecDeque;

use crate::collections::refs::{EndedRef, Position};
use crate::protocol::ids::{LogIndex, Millis, Timestamp};
use crate::storage::row::{EndedJob, EndedRow};

/// The minimum time for which a finished job is remembered in memory to detect duplicate calls and reports, unless
/// `RECENT_JOBS_MAX` is exceeded.
pub(crate) const RECENT_JOB_RETENTION: Millis = 60_000;
/// The maximum number of finished jobs that are remembered in memory to detect duplicate calls and reports. It can be
/// exceeded until the next log entry.
pub(crate) const RECENT_JOBS_MAX: usize = 200_000;

/// When the ring buffer of recently finished jobs reaches this size, it reserves memory for `RECENT_JOBS_MAX` jobs.
const RESERVE_THRESHOLD: usize = 4_096;

const NUMBER_MASK: u32 = 0x7fff_ffff;

/// Recently finished jobs in the order in which they finished, identified by 31-bit numbers that wrap around.
#[derive(Debug, Default)]
pub(crate) struct Ring {
    rows: VecDeque<RowHeader>,
    jobs: VecDeque<EndedJob>,
    /// The wrapping 31-bit number that identifies the oldest finished job in the ring.
    base: u32,
    /// The log index up to which the finished jobs have been handed to a checkpoint for writing.
    taken: LogIndex,
    /// The number of rows (one per log entry that finished jobs) that no checkpoint has taken yet. `fresh_jobs` counts
    /// the jobs in those rows.
    fresh: usize,
    fresh_jobs: usize,
}

#[derive(Clone, Copy, Debug)]
struct RowHeader {
    index: LogIndex,
    at: Timestamp,
    jobs: usize,
}

/// The jobs that finished in one log entry, after their eviction from the ring buffer of recently finished jobs.
#[derive(Debug)]
pub(crate) struct EvictedRow {
    pub(crate) index: LogIndex,
    /// The evicted finished jobs, each with its former position in the ring buffer.
    pub(crate) jobs: Vec<(EndedRef, EndedJob)>,
    /// Whether a checkpoint had already taken this row for writing to disk.
    pub(crate) written: bool,
}

/// Returns the ring buffer position of the finished job that is `offset` jobs after the oldest one, which is at `base`.
fn position(base: u32, offset: usize) -> EndedRef {
    EndedRef::from_raw(base.wrapping_add(offset as u32) & NUMBER_MASK)
}

impl Ring {
    /// Adds a job that finished in the log entry `index`, and returns its position in the ring buffer.
    pub(crate) fn push(&mut self, index: LogIndex, at: Timestamp, job: EndedJob) -> EndedRef {
        match self.rows.back_mut() {
            Some(row) if row.index == index => row.jobs += 1,
            _ => {
                self.rows.push_back(RowHeader { index, at, jobs: 1 });
                self.fresh += 1;
            }
        }
        let number = position(self.base, self.jobs.len());
        if self.jobs.len() == RESERVE_THRESHOLD {
            // Reserve the full capacity at once. Incremental growth would copy a hundred thousand jobs while an entry
            // is being applied.
            self.jobs.reserve(RECENT_JOBS_MAX + RECENT_JOBS_MAX / 4);
        }
        self.jobs.push_back(job);
        self.fresh_jobs += 1;
        number
    }

    pub(crate) fn get(&self, number: EndedRef) -> Option<&EndedJob> {
        self.jobs
            .get((number.raw().wrapping_sub(self.base) & NUMBER_MASK) as usize)
    }

    pub(crate) fn len(&self) -> usize {
        self.jobs.len()
    }

    /// Returns whether the oldest finished jobs should be evicted at `now`, because they are too old or the ring buffer
    /// is over its limit.
    pub(crate) fn overdue(&self, now: Timestamp) -> bool {
        self.jobs.len() > RECENT_JOBS_MAX
            || self
                .rows
                .front()
                .is_some_and(|row| row.at.saturating_add(RECENT_JOB_RETENTION) < now)
    }

    pub(crate) fn forget_oldest(&mut self) -> Option<EvictedRow> {
        let row = self.rows.pop_front()?;
        let numbers = (0..).map(|i| position(self.base, i));
        let jobs: Vec<_> = numbers.zip(self.jobs.drain(..row.jobs.min(self.jobs.len()))).collect();
        self.base = self.base.wrapping_add(jobs.len() as u32) & NUMBER_MASK;
        let written = row.index <= self.taken;
        if !written {
            self.fresh -= 1;
            self.fresh_jobs -= jobs.len();
        }
        Some(EvictedRow {
            index: row.index,
            jobs,
            written,
        })
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = EndedRow> {
        let mut from = 0;
        self.rows.iter().map(move |row| {
            let jobs = self.jobs.range(from..from + row.jobs).cloned().collect();
            from += row.jobs;
            EndedRow {
                index: row.index,
                at: row.at,
                jobs,
            }
        })
    }

    /// Returns the number of rows (one per log entry that finished jobs) that no checkpoint has taken yet.
    pub(crate) fn fresh(&self) -> usize {
        self.fresh
    }

    /// Returns the number of recently finished jobs that no checkpoint has taken yet.
    pub(crate) fn fresh_jobs(&self) -> usize {
        self.fresh_jobs
    }

    /// Takes the oldest unwritten rows of finished jobs for a checkpoint, until they contain at least `max` jobs. Must
    /// not be called while a log entry is being applied.
    pub(crate) fn take_fresh(&mut self, max: usize) -> Vec<EndedRow> {
        let mut rows = Vec::new();
        let mut taken = 0;
        while self.fresh > 0 && taken < max {
            let row = self.rows[self.rows.len() - self.fresh];
            let from = self.jobs.len() - self.fresh_jobs;
            rows.push(EndedRow {
                index: row.index,
                at: row.at,
                jobs: self.jobs.range(from..from + row.jobs).cloned().collect(),
            });
            self.taken = row.index;
            self.fresh -= 1;
            self.fresh_jobs -= row.jobs;
            taken += row.jobs;
        }
        rows
    }

    /// Returns all recently finished jobs with their positions in the ring buffer.
    pub(crate) fn numbered(&self) -> impl Iterator<Item = (EndedRef, &EndedJob)> {
        self.jobs
            .iter()
            .enumerate()
            .map(|(i, job)| (position(self.base, i), job))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::job::JobState;
    use crate::protocol::command::Command;
    use crate::protocol::ids::{JobId, TenantId};
    use crate::testing::{Harness, job};

    fn ended(id: u128) -> EndedJob {
        EndedJob {
            job: JobId(id),
            tenant: TenantId(1),
            state: JobState::Succeeded,
            fingerprint: 0,
            idempotency_key: None,
            lease: None,
            report_digest: 0,
            merged_into: None,
        }
    }

    #[test]
    fn job_is_retained_for_one_minute_unless_ring_is_full() {
        let mut ring = Ring::default();
        ring.push(1, 1_000, ended(0));
        assert!(!ring.overdue(1_000 + RECENT_JOB_RETENTION) && ring.overdue(1_001 + RECENT_JOB_RETENTION));
        for id in 1..RECENT_JOBS_MAX {
            ring.push(2, 1_000, ended(id as u128));
        }
        assert!(!ring.overdue(1_000));
        ring.push(3, 1_000, ended(0));
        assert!(ring.overdue(1_000));
    }

    /// A log entry evicts a few thousand recently finished jobs plus twice the number that finished in it, so memory
    /// stays bounded.
    #[test]
    fn eviction_rate_grows_with_finish_rate() {
        let mut bed = Harness::new();
        let come_and_go = |ids: std::ops::Range<u128>| {
            let commands = ids.flat_map(|id| {
                let (tenant, id) = ("default".into(), JobId(id));
                [
                    Command::Enqueue(Box::new(job(id.0))),
                    Command::Cancel { tenant, job: id },
                ]
            });
            commands.collect()
        };
        for from in [0, 2_000, 4_000] {
            bed.all(come_and_go(from..from + 2_000));
        }
        bed.now += RECENT_JOB_RETENTION + 1;
        bed.one(Command::Tick);
        assert_eq!(bed.core.ended.len(), 4_000);
        bed.all(come_and_go(6_000..6_001));
        assert_eq!(bed.core.ended.len(), 1);
    }
}
