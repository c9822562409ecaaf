//! Rows that change after their jobs ended: nobody waits for a dead job any more, another job revives it, or its workflow finishes
//! or is retried.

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

/// Changes of rows that one batch makes.
#[derive(Default)]
pub(in crate::state) struct Amendments<'a> {
    jobs: BTreeMap<JobId, Amendment<'a>>,
    /// What is noted, purges above all.
    removals: Removals,
}

#[derive(Default)]
struct Amendment<'a> {
    index: LogIndex,
    /// Changes of the row's retention, in log order.
    retention: Vec<&'a Removal>,
    revived_by: Option<JobId>,
}

/// The row of a job that another one revives.
pub(super) fn revived(row: &JobRow, by: JobId) -> JobRow {
    JobRow {
        group: 0,
        redriven_as: Some(by),
        ..row.clone()
    }
}

impl Amendment<'_> {
    fn on(&self, row: &JobRow) -> JobRow {
        let mut row = match self.revived_by {
            Some(by) => revived(row, by),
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
                        (job.index, job.revived_by) = (removal.index, Some(revived.by));
                    }
                }
                Removed::Next { .. } | Removed::Matching(_) => {}
            }
        }
        Self { jobs, removals }
    }

    /// The amendment of this row, unless a purge took the job before.
    fn of_row(&self, row: &JobRow) -> Option<&Amendment<'a>> {
        let amendment = self.jobs.get(&row.spec.id)?;
        let there = row.changed_index <= amendment.index && !self.removals.purge_before(row, amendment.index);
        there.then_some(amendment)
    }

    /// The row of a job that ended since the last checkpoint, if it has changed since.
    pub(super) fn fresh(&self, row: &JobRow) -> Option<JobRow> {
        Some(self.of_row(row)?.on(row))
    }

    /// Changes the rows that are written. One in the same batch is not there yet.
    pub fn write(&self, state: &Generation, batch: &mut WriteBatch, counts: &mut Counts) -> Result<()> {
        let history = state.history()?;
        let mut postings = Postings::default();
        for id in self.jobs.keys() {
            let Some(known) = id_index::find(state, *id, 0)?.filter(|known| !known.removed) else {
                continue;
            };
            let Some(row) = super::row(state, known.bucket(), known.place())? else {
                continue;
            };
            let Some(next) = self.of_row(&row).map(|amendment| amendment.on(&row)) else {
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
                batch.delete_cf(history, row_key(known.bucket(), known.place()));
                batch.delete_cf(history, known_key(known.own_bucket(), *id));
                postings::remove(state, batch, known.bucket(), &row)?;
                batch.put_cf(history, known_key(place.own_bucket(), *id), encode_known(&place)?);
                postings.add(&[(place.bucket(), &next)]);
            }
            batch.put_cf(history, row_key(place.bucket(), place.place()), encode_job(&next)?);
            counts.add(place.bucket(), &next);
        }
        postings.write(state, batch)
    }
}
