//! Queries for a job's progress and estimated completion.

use bytes::Bytes;

use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::JobRow;
use crate::protocol::ids::{JobId, Timestamp};

use super::row::SaidRow;

impl Core {
    /// What the next attempt of a live job receives; empty: nothing.
    pub fn checkpoint_of(&self, job: JobId) -> Bytes {
        self.notes.checkpoint(job)
    }

    /// Adds to a row that is shown what its job said, and when it is expected to end.
    pub(crate) fn show_notes(&self, number: JobRef, row: &mut JobRow) {
        let job = &self.jobs[number];
        let said = job.rare.as_ref().and_then(|_| self.notes.said.get(&row.spec.id));
        if let Some(said) = said {
            said.tell(row);
        }
        if job.run.is_some() {
            let lane = &self.dispatch.lanes()[job.lane];
            let mean = self.tenants[lane.tenant].kinds.mean_run(lane.kind);
            // One that is late already tells nothing.
            let usual = mean.map(|mean| job.started_at.saturating_add(mean));
            let usual = usual.filter(|at| *at > self.meta.now);
            row.expected_end = said.and_then(SaidRow::expected_end).or(usual).unwrap_or(0);
        }
    }
}

impl SaidRow {
    /// Adds how far the job is.
    pub(crate) fn tell(&self, row: &mut JobRow) {
        row.progress = Some(Box::new(self.progress.clone()));
        row.progress_at = self.progress_at;
        row.changed_index = row.changed_index.max(self.changed_index);
    }

    /// When all is done if it goes on as fast as until now.
    fn expected_end(&self) -> Option<Timestamp> {
        let done = self.progress.done - self.first_done;
        let left = self.progress.total.checked_sub(self.progress.done)?;
        let took = self.progress_at - self.first_at;
        if self.progress.total == 0 || done == 0 || took == 0 {
            return None;
        }
        let wait = u128::from(left) * u128::from(took) / u128::from(done);
        Some(self.progress_at.saturating_add(u64::try_from(wait).unwrap_or(u64::MAX)))
    }
}
