//! Deletes purged jobs from the history in small steps. Readers hide the jobs that have not been deleted yet.

use muster_core::{JobRow, KEPT_IDS, Purge, Removal, Removed, Timestamp};
use rocksdb::WriteBatch;

use super::super::generation::Generation;
use super::super::types::HistoryCursor;
use super::groups::Counts;
use super::id_index::{self, KnownJob, has_expired};
use super::position::{HistoryPosition, known_key, row_key};
use super::removals::{Hidden, purge_key};
use super::{Page, legacy, postings};
use crate::codec::encode_known;
use crate::{Error, Result};

/// The maximum number of jobs purged in one step.
const STEP: usize = 1_000;

/// Purges the next jobs, starting at `from`. Returns the cursor for the next step, or `None` if the purge is complete,
/// in which case its record is deleted. Ids that were available for reuse at the last checkpoint are forgotten.
pub(in crate::state) fn step(
    state: &Generation,
    removal: &Removal,
    from: Option<HistoryCursor>,
) -> Result<Option<HistoryCursor>> {
    let time = state.time()?;
    let mut batch = WriteBatch::default();
    let mut counts = Counts::default();
    let mut next = None;
    if let Removed::Matching(purge) = &removal.jobs
        && !purge.only.is_empty()
    {
        for id in &purge.only {
            let row = super::job(state, *id, 0)?.filter(|row| row.changed_index < removal.index && purge.takes(row));
            if let Some(row) = row {
                remove(state, &mut batch, &mut counts, purge, &row, time)?;
            }
        }
    } else if let Removed::Matching(purge) = &removal.jobs {
        let mut page = Page {
            tenant: purge.tenant,
            filter: &purge.filter,
            gone: Hidden::default(),
            limit: STEP,
            budget: 10 * STEP,
            rows: Vec::new(),
            bytes: 0,
        };
        let first = HistoryPosition::at(removal.index.saturating_sub(1), u64::MAX);
        next = page.fill(state, Vec::new(), from.map_or(first, HistoryCursor::after))?;
        for row in page.rows.into_iter().filter(|row| purge.takes(row)) {
            remove(state, &mut batch, &mut counts, purge, &row, time)?;
        }
    }
    counts.write(state, &mut batch)?;
    if next.is_none() {
        batch.delete(purge_key(removal)?);
    }
    let written = state.db.write_without_wal(batch);
    written.map_err(Error::database("purging history"))?;
    Ok(next)
}

/// Deletes a purged job's row from the history. Its id stays reserved for the minimum period after the job finished.
fn remove(
    state: &Generation,
    batch: &mut WriteBatch,
    counts: &mut Counts,
    purge: &Purge,
    row: &JobRow,
    time: Timestamp,
) -> Result<()> {
    let (history, id) = (state.history()?, row.spec.id);
    let position = HistoryPosition::of(row);
    let known = match id_index::find(state, id, 0)? {
        Some(known) if known.position() == position => {
            batch.delete_cf(history, known_key(known.own_bucket(), id));
            batch.delete_cf(history, row_key(known.bucket(), position));
            counts.take(known.bucket(), row);
            postings::remove(state, batch, known.bucket(), row)?;
            known
        }
        _ => {
            batch.delete_cf(history, legacy::key(row.tenant, position));
            batch.delete_cf(state.ids()?, id.0.to_be_bytes());
            KnownJob::from(row)
        }
    };
    // If the job redrove a dead job that stays, its id record must stay too, because it proves that the dead job was
    // redriven.
    let revived = known.redriven_from.map(|dead| super::job(state, dead, time));
    let stays = revived.transpose()?.flatten().is_some_and(|dead| !purge.takes(&dead));
    let known = KnownJob {
        known_until: if stays {
            known.known_until
        } else {
            known.ended_at.saturating_add(KEPT_IDS)
        },
        removed: true,
        ..known
    };
    if !has_expired(known.known_until, time) {
        state.add_buckets([known.own_bucket(); 2]);
        batch.put_cf(history, known_key(known.own_bucket(), id), encode_known(&known)?);
    }
    Ok(())
}
