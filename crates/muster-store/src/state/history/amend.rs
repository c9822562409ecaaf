//! Updates the rows of finished jobs when a dead job's ordering key is released, when the job is redriven, or when its
//! workflow finishes or is retried.

use std::collections::BTreeMap;
use std::sync::Arc;

use muster_core::{JobId, JobRow, LogIndex, Removal, Removed};
use rocksdb::WriteBatch;

use super::super::generation::Generation;
use super::groups::Counts;
use super::id_index::{self, KnownJob};
use super::position::{known_key, row_key};
use super::postings::{self, Postings};
use super::removals::Removals;
use crate::Result;
use crate::codec::{encode_job, encode_known};

/// The changes that one checkpoint makes to jobs that have already finished: new retention times, and marks that they
/// were redriven.
#[derive(Default)]
pub(in crate::state) struct Amendments<'a> {
    jobs: BTreeMap<JobId, Amendment<'a>>,
    /// The removals from the history that are not yet applied on disk, mainly purges. Jobs that they cover are not
    /// updated.
    removals: Removals,
}

#[derive(Default)]
struct Amendment<'a> {
    index: LogIndex,
    /// The changes to the finished job's retention period, in log order.
    retention: Vec<&'a Removal>,
    redriven_by: Option<JobId>,
}

/// Returns a copy of a row that is marked as redriven by the job `by`.
pub(super) fn mark_redriven(row: &JobRow, by: JobId) -> JobRow {
    JobRow {
        group: 0,
        redriven_as: Some(by),
        ..row.clone()
    }
}

impl Amendment<'_> {
    fn apply_to(&self, row: &JobRow) -> JobRow {
        let mut row = match self.redriven_by {
            Some(by) => mark_redriven(row, by),
            None => row.clone(),
        };
        for removal in &self.retention {
            row.leaves_at = match &removal.jobs {
                _ if removal.index < row.changed_index => continue,
                Removed::Released(release) if row.leaves_at == 0 => release.leaves_at(&row),
                Removed::Retained(retained) => retained.leaves_at(&row),
                _ => continue,
            };
        }
        row
    }
}

impl<'a> Amendments<'a> {
    pub fn of(new: &'a [Arc<Removal>], removals: Removals) -> Self {
        let mut jobs: BTreeMap<JobId, Amendment<'a>> = BTreeMap::new();
        for removal in new {
            let mut retain = |id: JobId| {
                let job = jobs.entry(id).or_default();
                job.index = removal.index;
                job.retention.push(removal);
            };
            match &removal.jobs {
                Removed::Released(release) => retain(release.job),
                Removed::Retained(retained) => retained.jobs.iter().copied().for_each(retain),
                Removed::Revived(revived) => {
                    for revived in revived {
                        let job = jobs.entry(revived.job).or_default();
                        (job.index, job.redriven_by) = (removal.index, Some(revived.by));
                    }
                }
                Removed::Next { .. } | Removed::Matching(_) => {}
            }
        }
        Self { jobs, removals }
    }

    /// Returns the pending change to this finished job, unless an earlier purge removed the job.
    fn of_row(&self, row: &JobRow) -> Option<&Amendment<'a>> {
        let amendment = self.jobs.get(&row.spec.id)?;
        let there = row.changed_index <= amendment.index && !self.removals.purge_before(row, amendment.index);
        there.then_some(amendment)
    }

    /// Applies the pending change to a job that finished since the last checkpoint and is not on disk yet. Returns
    /// `None` if there is no change for the job.
    pub(super) fn fresh(&self, row: &JobRow) -> Option<JobRow> {
        Some(self.of_row(row)?.apply_to(row))
    }

    /// Adds to `batch` the changes to the finished jobs that are already on disk. Jobs that are added in the same batch
    /// are not visible here.
    pub fn write(&self, state: &Generation, batch: &mut WriteBatch, counts: &mut Counts) -> Result<()> {
        let history = state.history()?;
        let mut postings = Postings::default();
        for id in self.jobs.keys() {
            let Some(known) = id_index::find(state, *id, 0)?.filter(|known| !known.removed) else {
                continue;
            };
            let Some(row) = super::row(state, known.bucket(), known.position())? else {
                continue;
            };
            let Some(next) = self.of_row(&row).map(|amendment| amendment.apply_to(&row)) else {
                continue;
            };
            counts.take(known.bucket(), &row);
            let mut place = known.clone();
            if next.leaves_at != row.leaves_at {
                place = KnownJob {
                    released: true,
                    ..KnownJob::from(&next)
                };
                state.add_buckets([place.bucket(), place.own_bucket()]);
                batch.delete_cf(history, row_key(known.bucket(), known.position()));
                batch.delete_cf(history, known_key(known.own_bucket(), *id));
                postings::remove(state, batch, known.bucket(), &row)?;
                batch.put_cf(history, known_key(place.own_bucket(), *id), encode_known(&place)?);
                postings.add(&[(place.bucket(), &next)]);
            }
            batch.put_cf(history, row_key(place.bucket(), place.position()), encode_job(&next)?);
            counts.add(place.bucket(), &next);
        }
        postings.write(state, batch)
    }
}
