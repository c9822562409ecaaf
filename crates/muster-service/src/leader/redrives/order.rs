//! The order in which a bulk redrive visits jobs.
//!
//! The history lists jobs by the time they finished, newest first. A first pass visits the jobs without an ordering key in that order. A second
//! pass visits the jobs with an ordering key in the order of their original enqueue, so that a redrive, even a partial one, keeps each key's
//! order. The leader sorts those jobs in memory; a new leader sorts them again and continues from [`RedriveRow::seen`].

use std::collections::BTreeMap;
use std::sync::Arc;

use muster_core::{JobFilter, JobId, JobRow, RedriveRow, Seen};
use muster_store::{HistoryCursor, StateStore};

use crate::services::jobs::list::HISTORY_BUDGET;

/// The maximum number of jobs with an ordering key that a bulk redrive sorts in memory at a time. A larger redrive
/// scans the history again for the next jobs.
const SORTED_MAX: usize = 50_000;
/// The minimum number of finished jobs that a bulk redrive reads at once. It makes separate passes for jobs with and
/// without an ordering key, and each pass must skip the other's jobs quickly.
const READ_MIN: usize = 100;

/// The position at which a bulk redrive starts its second pass, over the jobs that have an ordering key.
const ORDERED: Seen = Seen {
    ended_index: 0,
    sequence: 0,
};

/// The next finished jobs that a bulk redrive must process.
pub(super) struct Page {
    /// Each finished job, with the position that the redrive has reached once the job is processed.
    pub(super) jobs: Vec<(Seen, Arc<JobRow>)>,
    /// The bulk redrive's position after these jobs; `None` if they are the last ones.
    pub(super) next: Option<Seen>,
}

/// The leader's progress in sorting a bulk redrive's jobs that have an ordering key into their original enqueue order.
#[derive(Default)]
pub(super) struct Sorting {
    /// The ids of the earliest enqueued jobs found so far, by their original sequence number.
    jobs: BTreeMap<u64, JobId>,
    /// Whether jobs that were enqueued later were dropped to stay within [`SORTED_MAX`], so that another scan is
    /// needed.
    truncated: bool,
    cursor: Option<HistoryCursor>,
    scanned: bool,
}

impl Sorting {
    /// Reads up to `most` finished jobs after the bulk redrive's position. Returns `None` if it only advanced the scan
    /// that sorts the jobs with an ordering key. Blocks on the disk.
    pub(super) fn page(
        &mut self,
        store: &StateStore,
        row: &RedriveRow,
        most: usize,
    ) -> muster_store::Result<Option<Page>> {
        if row.seen.ended_index != ORDERED.ended_index {
            return unordered(store, row, most).map(Some);
        }
        let (after, filter) = (row.seen.sequence, finished_before_start(row));
        while self.jobs.first_key_value().is_some_and(|(first, _)| *first <= after) {
            self.jobs.pop_first();
        }
        if self.scanned && self.truncated && self.jobs.is_empty() {
            *self = Self::default();
        }
        if !self.scanned {
            let (found, next) = store.history_list(row.tenant, &filter, self.cursor, READ_MIN, HISTORY_BUDGET)?;
            let ordered = found.iter().filter(|job| job.spec.ordering.is_some());
            for job in ordered.filter(|job| job.first_sequence() > after) {
                self.insert(job.first_sequence(), job.spec.id);
            }
            (self.cursor, self.scanned) = (next, next.is_none());
            return Ok(None);
        }
        let (mut jobs, mut last) = (Vec::new(), row.seen);
        for (sequence, id) in self.jobs.iter().take(most) {
            last.sequence = *sequence;
            // The job may have been deleted or redriven since the scan.
            jobs.extend(
                store
                    .history_job(*id)?
                    .filter(|job| filter.fits_ended(job))
                    .map(|job| (last, job)),
            );
        }
        let next = (self.truncated || self.jobs.len() > most).then_some(last);
        Ok(Some(Page { jobs, next }))
    }

    /// Adds a job that the scan has found. A job and its redrives share a sequence number, and a replay's filter can match
    /// several of them. Only the first that is found, which is the latest run, is kept.
    fn insert(&mut self, sequence: u64, job: JobId) {
        self.jobs.entry(sequence).or_insert(job);
        if self.jobs.len() > SORTED_MAX {
            self.jobs.pop_last();
            self.truncated = true;
        }
    }
}

/// Reads the next jobs without an ordering key, which a bulk redrive processes first, newest first.
fn unordered(store: &StateStore, row: &RedriveRow, most: usize) -> muster_store::Result<Page> {
    let from = HistoryCursor {
        ended_index: row.seen.ended_index,
        sequence: row.seen.sequence,
    };
    let (found, next) = store.history_list(
        row.tenant,
        &row.what.jobs,
        Some(from),
        most.max(READ_MIN),
        HISTORY_BUDGET,
    )?;
    let position = |ended_index, sequence| Seen { ended_index, sequence };
    let unordered = found.into_iter().filter(|job| job.spec.ordering.is_none());
    let mut jobs: Vec<_> = unordered
        .map(|job| (position(job.changed_index, job.sequence), job))
        .collect();
    let next = if jobs.len() > most {
        jobs.truncate(most);
        jobs.last().map(|(last, _)| *last)
    } else {
        Some(next.map_or(ORDERED, |next| position(next.ended_index, next.sequence)))
    };
    Ok(Page { jobs, next })
}

/// Returns the redrive's filter, limited to the jobs that had finished when the redrive started.
fn finished_before_start(row: &RedriveRow) -> JobFilter {
    let mut filter = row.what.jobs.clone();
    if filter.ended_before == 0 || filter.ended_before > row.begun_at {
        filter.ended_before = row.begun_at + 1;
    }
    filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorting_keeps_latest_run_of_a_job() {
        let mut sorting = Sorting::default();
        // The history lists a redrive before its original.
        sorting.insert(7, JobId(2));
        sorting.insert(7, JobId(1));
        assert_eq!(sorting.jobs, BTreeMap::from([(7, JobId(2))]));
    }
}
