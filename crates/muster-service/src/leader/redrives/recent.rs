//! Follows the jobs that finish while a bulk replay is in progress, so that it does not run an old payload after a newer
//! job with the same unique key.

use muster_core::{JobFilter, JobRow, LogIndex, RedriveRow};
use muster_store::{HistoryCursor, StateStore};

use super::superseded::Newest;
use crate::services::jobs::list::HISTORY_BUDGET;

/// The maximum number of finished jobs in memory at a time.
const READ_MAX: usize = 100;

/// The progress of a series of scans, each from the newest finished job back to where the previous scan started. The
/// first scan goes back to the start of the replay, so a new leader needs no stored state.
#[derive(Default)]
pub(super) struct Recent {
    /// Earlier scans have read all jobs that finished before this log index.
    read_before: LogIndex,
    /// The highest log index at which any job read so far finished.
    highest: LogIndex,
    /// The lowest log index at which a job finished that can supersede another.
    first_relevant: Option<LogIndex>,
    /// The position of the scan in progress.
    cursor: Option<HistoryCursor>,
}

impl Recent {
    /// Makes the next scan find the relevant jobs again, for another set of unique keys.
    pub(super) fn rewind(&mut self) {
        self.read_before = self.read_before.min(self.first_relevant.unwrap_or(LogIndex::MAX));
        self.cursor = None;
    }

    /// Starts or continues a scan, and records in `newest` the jobs that ran and are not replays. Reads at most
    /// [`HISTORY_BUDGET`] jobs, and returns whether the scan is complete. Jobs that finish during a scan are left to the
    /// next one, so a busy tenant cannot prolong it. Blocks on the disk.
    pub(super) fn scan(
        &mut self,
        store: &StateStore,
        row: &RedriveRow,
        newest: &mut Newest,
    ) -> muster_store::Result<bool> {
        // A unique key is scoped to its kind. A newer job need not match the rest of the replay's filter.
        let filter = JobFilter {
            kind: row.what.jobs.kind.clone(),
            ..JobFilter::default()
        };
        for _ in 0..HISTORY_BUDGET / READ_MAX {
            let (found, next) = store.history_list(row.tenant, &filter, self.cursor, READ_MAX, READ_MAX)?;
            self.cursor = next.filter(|next| next.ended_index >= self.read_before);
            for job in &found {
                self.highest = self.highest.max(job.changed_index);
                if job.changed_index < self.read_before || precedes_replay(job, row) {
                    self.cursor = None;
                    break;
                }
                if job.started_at != 0 && !job.spec.is_replay() && job.spec.unique().is_some() {
                    self.first_relevant = Some(job.changed_index.min(self.first_relevant.unwrap_or(LogIndex::MAX)));
                    newest.observe(store, job, &row.what)?;
                }
            }
            if self.cursor.is_none() {
                self.read_before = self.highest;
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns whether the job finished before the replay started and, if the replay is limited to the jobs of an earlier
/// count, before that count. With `skip_superseded`, every job since the start of the filter's period is recent.
fn precedes_replay(job: &JobRow, replay: &RedriveRow) -> bool {
    if replay.what.skip_superseded {
        return job.ended_at < replay.what.jobs.ended_from;
    }
    match replay.what.jobs.as_of {
        0 => job.ended_at < replay.begun_at,
        as_of => job.changed_index <= as_of && job.ended_at <= replay.begun_at,
    }
}
