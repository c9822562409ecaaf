//! Moves all notes of a job out of and into memory.

use serde::{Deserialize, Serialize};

use super::{JobCheckpointRow, JobLogRow, Notes, ROW_MEMORY, SaidRow};
use crate::protocol::ids::{JobId, LeaseId};

/// All notes of one job.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct JobNotes {
    pub(crate) progress: Option<SaidRow>,
    pub(crate) checkpoint: Option<JobCheckpointRow>,
    pub(crate) logs: Vec<JobLogRow>,
}

fn memory<'a>(
    progress: Option<&SaidRow>,
    checkpoint: Option<&JobCheckpointRow>,
    logs: impl Iterator<Item = &'a JobLogRow>,
) -> u64 {
    let rows = logs.map(JobLogRow::memory).chain(progress.map(SaidRow::bytes));
    let rows = rows.chain(checkpoint.map(JobCheckpointRow::bytes));
    rows.map(|bytes| ROW_MEMORY + bytes).sum()
}

impl JobCheckpointRow {
    pub(crate) fn memory(&self) -> u64 {
        ROW_MEMORY + self.bytes()
    }
}

impl JobNotes {
    /// Returns the memory that these notes use while their job is resident.
    pub(crate) fn memory(&self) -> u64 {
        memory(self.progress.as_ref(), self.checkpoint.as_ref(), self.logs.iter())
    }
}

impl Notes {
    /// Returns the memory of a job's progress and logs, and that of its resident checkpoint.
    pub(crate) fn memory_of(&self, job: JobId) -> (u64, u64) {
        (
            memory(self.progress.get(&job), None, self.logs_of(job)),
            self.checkpoints.get(&job).map_or(0, JobCheckpointRow::memory),
        )
    }

    /// Removes a job's progress and logs.
    pub(crate) fn forget_diagnostics(&mut self, job: JobId) {
        self.forget_progress(job);
        self.take_logs(job);
    }

    pub(crate) fn take_all(&mut self, job: JobId) -> JobNotes {
        let leases: Vec<LeaseId> = self.logs_of(job).map(|row| row.lease).collect();
        JobNotes {
            progress: self.forget_progress(job),
            checkpoint: self.forget_checkpoint(job),
            logs: leases
                .into_iter()
                .filter_map(|lease| self.forget_log(job, lease))
                .collect(),
        }
    }

    pub(crate) fn put_all(&mut self, notes: JobNotes) {
        if let Some(row) = notes.progress {
            self.set_progress(row);
        }
        if let Some(row) = notes.checkpoint {
            self.set_checkpoint(row);
        }
        for row in notes.logs {
            self.set_log(row);
        }
    }
}
