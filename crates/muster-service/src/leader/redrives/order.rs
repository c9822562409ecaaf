//! The order in which a bulk redrive visits jobs.
//!
//! The history lists jobs by the time they finished, newest first. A first pass visits the jobs without an ordering key in that order. A second
//! pass visits the jobs with an ordering key in the order of their original enqueue, so that a redrive, even a partial one, keeps each key's
//! order. The leader sorts those jobs with one scan of the history; a new leader sorts them again and continues from [`RedriveRow::seen`].
//!
//! A replay or a redrive with `skip_superseded` also visits the jobs with a unique key in the second pass, so that it
//! compares a bounded set of keys at a time. The latter does the same with the jobs that have a parent.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use muster_core::{JobFilter, JobId, JobRow, Redrive, RedriveRow, Seen};
use muster_store::{HistoryCursor, StateStore};

use super::recent::Recent;
use super::sorter::Sorter;
use super::superseded::{Key, Newest, Recency, key_of, other_run, recency_of, with_redriven};
use super::undo::{Undo, Verdict};
use crate::errors::Error;
use crate::services::jobs::list::HISTORY_BUDGET;

/// The maximum number of sorted jobs that a bulk redrive loads into memory at a time.
const LOADED_MAX: usize = 50_000;
/// The minimum number of finished jobs that a bulk redrive reads at once. It makes separate passes for jobs with and
/// without an ordering key, and each pass must skip the other's jobs quickly.
const READ_MIN: usize = 100;

/// The position at which a bulk redrive starts its second pass.
const ORDERED: Seen = Seen {
    ended_index: 0,
    sequence: 0,
};

/// The next finished jobs that a bulk redrive must process.
pub(super) struct Page {
    pub(super) jobs: Vec<Candidate>,
    /// The bulk redrive's position after these jobs; `None` if they are the last ones.
    pub(super) next: Option<Seen>,
}

/// A finished job that matches the filter of a bulk redrive.
pub(super) struct Candidate {
    /// The position that the redrive has reached once the job is processed.
    pub(super) position: Seen,
    pub(super) job: Arc<JobRow>,
    /// The reason to skip this job, if another job supersedes it or has acted on its cancellation.
    pub(super) superseded: Option<Error>,
}

/// The leader's progress in sorting the jobs of a bulk redrive's second pass into their original enqueue order.
#[derive(Default)]
pub(super) struct Sorting {
    /// The scanned jobs that only run if they are the newest of their unique key, grouped by key and newest first:
    /// `[key, !recency, rank, id]`.
    by_key: Sorter<4>,
    /// The last key that was taken from `by_key`, and its newest job.
    compared: Option<(Key, Recency, JobId)>,
    /// The jobs that are not loaded yet: `[rank, id, key, recency of the key's newest job, id of that job]`. The last
    /// three are 0 for a job that did not come from `by_key`.
    by_rank: Sorter<5>,
    /// The number of jobs that the scan has added.
    scanned: u64,
    /// The ids of the next jobs' runs, latest first, by original sequence number. A job with an ordering key and its
    /// redrives share that number.
    jobs: BTreeMap<u64, Vec<JobId>>,
    /// The newest job for each unique key in `jobs`, among the matching jobs and the jobs that `recent` has found.
    newest: Newest,
    recent: Recent,
    cursor: Option<HistoryCursor>,
    is_scanned: bool,
}

impl Sorting {
    /// Reads up to `most` finished jobs after the bulk redrive's position, and their earlier runs. Returns `None` if it
    /// only prepared the second pass. If `newest_only` is true, each unique key's newest job
    /// supersedes its other jobs. Temporary files are created in `dir`. Blocks on the disk.
    pub(super) fn page(
        &mut self,
        store: &StateStore,
        dir: &Path,
        row: &RedriveRow,
        most: usize,
        newest_only: bool,
    ) -> Result<Option<Page>, Error> {
        if row.seen.ended_index != ORDERED.ended_index {
            return Ok(Some(unordered(store, row, most, newest_only)?));
        }
        let (after, filter) = (row.seen.sequence, finished_before_start(row));
        while self.jobs.first_key_value().is_some_and(|(first, _)| *first <= after) {
            self.jobs.pop_first();
        }
        let failed = |error: io::Error| Error::Internal(format!("sorting the jobs of a bulk redrive: {error}"));
        if !self.is_scanned {
            let compared = with_redriven(&filter, &row.what);
            let (found, next) = store.history_list(row.tenant, &compared, self.cursor, READ_MIN, HISTORY_BUDGET)?;
            for job in found.iter().filter(|job| is_sorted(job, &row.what, newest_only)) {
                let unique = key_of(job).filter(|_| newest_only).map(|key| {
                    self.recent.compare_with(job);
                    (key, *recency_of(job, &row.what).start())
                });
                self.insert(dir, job.first_sequence(), job.spec.id, unique)
                    .map_err(failed)?;
            }
            (self.cursor, self.is_scanned) = (next, next.is_none());
            return Ok(None);
        }
        if self.by_key.peek().is_some() {
            self.compare_keys(dir).map_err(failed)?;
            return Ok(None);
        }
        if self.jobs.is_empty() && self.by_rank.peek().is_some() {
            self.load().map_err(failed)?;
            return Ok(None);
        }
        if !self.newest.is_empty() && !self.recent.scan(store, row, &mut self.newest)? {
            return Ok(None);
        }
        let (mut jobs, mut position) = (Vec::new(), row.seen);
        let mut undo = Undo::new(store, &row.what);
        'part: for (&sequence, runs) in self.jobs.iter().take(most) {
            let mut latest: Option<JobId> = None;
            for id in runs {
                // The job may have been deleted or redriven since the scan.
                let Some(job) = store.history_job(*id)?.filter(|job| filter.fits_ended(job)) else {
                    continue;
                };
                let mut superseded = match latest {
                    Some(by) => Some(Error::SupersededByRun { job: *id, by }),
                    None => other_run(store, &filter, &job, &row.what)?,
                };
                if superseded.is_none() {
                    match undo.decide(&job, self.newest.newer_than(&job, &row.what))? {
                        Verdict::Redrive => {}
                        Verdict::Skip(reason) => superseded = Some(reason),
                        Verdict::NextPart => break 'part,
                    }
                }
                latest = latest.or(Some(*id));
                jobs.push(Candidate {
                    position: Seen { sequence, ..position },
                    job,
                    superseded,
                });
            }
            position.sequence = sequence;
            if undo.has_used_budget() {
                break;
            }
        }
        let has_more = (self.jobs.last_key_value()).is_some_and(|(last, _)| *last > position.sequence);
        let next = (self.by_rank.peek().is_some() || has_more).then_some(position);
        Ok(Some(Page { jobs, next }))
    }

    /// Adds a scanned job. Its rank is its sequence number, followed by its position in the scan, which finds the latest
    /// run first.
    fn insert(&mut self, dir: &Path, sequence: u64, job: JobId, unique: Option<(Key, Recency)>) -> io::Result<()> {
        self.scanned += 1;
        let rank = u128::from(sequence) << 64 | u128::from(self.scanned);
        match unique {
            Some((key, recency)) => self.by_key.push(dir, [key, !recency, rank, job.0]),
            None => self.by_rank.push(dir, [rank, job.0, 0, 0, 0]),
        }
    }

    /// Moves a limited number of jobs from `by_key` to `by_rank`, each with the newest job of its key.
    fn compare_keys(&mut self, dir: &Path) -> io::Result<()> {
        for _ in 0..LOADED_MAX {
            let Some([key, age, rank, id]) = self.by_key.pop()? else {
                break;
            };
            self.compared.take_if(|(previous, ..)| *previous != key);
            let (_, recency, newest) = *self.compared.get_or_insert((key, !age, JobId(id)));
            self.by_rank.push(dir, [rank, id, key, recency, newest.0])?;
        }
        Ok(())
    }

    /// Loads the next sorted jobs, each with all of its runs.
    fn load(&mut self) -> io::Result<()> {
        self.newest = Newest::default();
        self.recent.rewind();
        while let Some([rank, id, key, recency, newest]) = self.by_rank.peek() {
            let sequence = (rank >> 64) as u64;
            if self.jobs.len() >= LOADED_MAX && !self.jobs.contains_key(&sequence) {
                break;
            }
            self.by_rank.pop()?;
            self.jobs.entry(sequence).or_default().push(JobId(id));
            if key != 0 {
                self.newest.insert(key, recency, JobId(newest));
            }
        }
        Ok(())
    }
}

/// Returns whether a bulk redrive visits the job in its second pass.
fn is_sorted(job: &JobRow, redrive: &Redrive, newest_only: bool) -> bool {
    job.spec.ordering.is_some()
        || (newest_only && job.spec.unique_or_yielded().is_some())
        || (redrive.skip_superseded && job.spec.parent().is_some())
}

/// Reads the next jobs of a bulk redrive's first pass, newest first.
fn unordered(store: &StateStore, row: &RedriveRow, most: usize, newest_only: bool) -> muster_store::Result<Page> {
    let from = HistoryCursor {
        ended_index: row.seen.ended_index,
        sequence: row.seen.sequence,
    };
    let (mut found, next) = store.history_list(
        row.tenant,
        &row.what.jobs,
        Some(from),
        most.max(READ_MIN),
        HISTORY_BUDGET,
    )?;
    found.retain(|job| !is_sorted(job, &row.what, newest_only));
    let position = |ended_index, sequence| Seen { ended_index, sequence };
    let next = if found.len() > most {
        found.truncate(most);
        found.last().map(|last| position(last.changed_index, last.sequence))
    } else {
        Some(next.map_or(ORDERED, |next| position(next.ended_index, next.sequence)))
    };
    let (filter, mut jobs) = (finished_before_start(row), Vec::with_capacity(found.len()));
    let mut undo = Undo::new(store, &row.what);
    for job in found {
        let position = position(job.changed_index, job.sequence);
        let mut superseded = other_run(store, &filter, &job, &row.what)?;
        // The jobs of this pass have no parent on which the verdict could depend.
        if superseded.is_none()
            && let Verdict::Skip(reason) = undo.decide(&job, None)?
        {
            superseded = Some(reason);
        }
        jobs.push(Candidate {
            position,
            job,
            superseded,
        });
        if undo.has_used_budget() {
            let next = Some(position);
            return Ok(Page { jobs, next });
        }
    }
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
    fn one_scan_sorts_more_jobs_than_are_loaded_at_a_time() {
        let (mut sorting, dir, last) = (Sorting::default(), std::env::temp_dir(), LOADED_MAX as u64);
        let (newest, earlier_run) = (JobId(u128::from(last) + 1), JobId(0));
        for sequence in (1..=last + 1).rev() {
            let number = u128::from(sequence);
            let unique = (sequence % last == 1).then_some((7, number));
            sorting.insert(&dir, sequence, JobId(number), unique).unwrap();
        }
        sorting.insert(&dir, last, earlier_run, None).unwrap();
        sorting.compare_keys(&dir).unwrap();
        assert_eq!(sorting.by_rank.peek().unwrap()[1..], [1, 7, newest.0, newest.0]);

        sorting.load().unwrap();
        assert!(sorting.jobs.keys().copied().eq(1..=last));
        assert_eq!(sorting.jobs[&last], [JobId(last.into()), earlier_run]);
        sorting.jobs.clear();
        sorting.load().unwrap();
        assert_eq!(sorting.jobs, BTreeMap::from([(last + 1, vec![newest])]));
    }
}
