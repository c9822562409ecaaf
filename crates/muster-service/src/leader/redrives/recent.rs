//! Finds the finished jobs that can supersede those of a bulk replay or of a redrive with `skip_superseded`, so that
//! neither runs an old payload after a newer job with the same unique key.

use muster_core::{JobFilter, JobRow, LogIndex, RedriveRow, index_of_sequence};
use muster_store::{HistoryCursor, StateStore};

use super::superseded::Newest;
use crate::services::jobs::list::HISTORY_BUDGET;

/// The maximum number of finished jobs in memory at a time.
const READ_MAX: usize = 100;

/// The progress of a series of scans, each from the newest finished job back to where the previous scan started. The
/// first scan reads all jobs that [`Self::is_recent`] accepts, so a new leader needs no stored state.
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
    /// The lowest log index at which a job can have finished that is newer than one of the compared jobs.
    since: Option<LogIndex>,
}

impl Recent {
    /// Adds a job to those for which the scans look for newer jobs. All jobs must be added before the first scan.
    pub(super) fn compare_with(&mut self, job: &JobRow) {
        let index = index_of_sequence(job.payload_sequence().unwrap_or(job.first_sequence()));
        self.since = Some(index.min(self.since.unwrap_or(LogIndex::MAX)));
    }

    /// Makes the next scan find the relevant jobs again, for another set of unique keys.
    pub(super) fn rewind(&mut self) {
        self.read_before = self.read_before.min(self.first_relevant.unwrap_or(LogIndex::MAX));
        self.cursor = None;
    }

    /// Starts or continues a scan, and records in `newest` the jobs that ran. Reads at most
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
                if job.changed_index < self.read_before || !self.is_recent(job, row) {
                    self.cursor = None;
                    break;
                }
                // A bulk replay must not be superseded by its own jobs.
                let can_supersede = row.what.skip_superseded || !job.spec.is_replay();
                if job.started_at != 0 && can_supersede && job.spec.unique_or_yielded().is_some() {
                    self.first_relevant = Some(job.changed_index.min(self.first_relevant.unwrap_or(LogIndex::MAX)));
                    newest.observe(job, &row.what);
                }
            }
            if self.cursor.is_none() {
                self.read_before = self.highest;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// With `skip_superseded`, every job that can be newer than a compared job is recent. For a bulk replay, it is
    /// every job that has finished since the replay started.
    fn is_recent(&self, job: &JobRow, row: &RedriveRow) -> bool {
        if row.what.skip_superseded {
            self.since.is_some_and(|since| job.changed_index >= since)
        } else {
            !precedes_replay(job, row)
        }
    }
}

/// Returns whether the job finished before the replay started and, if the replay is limited to the jobs of an earlier
/// count, before that count.
fn precedes_replay(job: &JobRow, replay: &RedriveRow) -> bool {
    match replay.what.jobs.as_of {
        0 => job.ended_at < replay.begun_at,
        as_of => job.changed_index <= as_of && job.ended_at <= replay.begun_at,
    }
}
