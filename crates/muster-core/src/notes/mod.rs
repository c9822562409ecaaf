//! Notes from running jobs: heartbeats, progress, log lines and checkpoints.
//!
//! They have their own rows, so frequent notes do not rewrite the job and its payload. Jobs that send no notes have no
//! such rows.

mod apply;
mod command;
mod job_notes;
mod log;
mod row;
#[cfg(test)]
mod tests;
mod view;

use bytes::Bytes;

pub use command::{Note, NoteReply, Progress};
pub(crate) use job_notes::JobNotes;
pub use log::{AttemptLog, JobLogRow, LOG_BYTES_MAX, Log, LogLine, NewLines};
pub use row::{JobCheckpointRow, SaidRow, Success};

/// The memory overhead of a row of notes, in bytes.
const ROW_MEMORY: u64 = 192;

use crate::check::{holds, same};
use crate::core::Core;
use crate::protocol::ids::JobId;
use crate::storage::restore::{RestoreError, wrong};
use crate::storage::row::{Changes, Row};
use crate::storage::rows::Rows;

/// The progress, job checkpoints and log lines that running attempts have reported for live jobs. Every job that has
/// any of them also has `RareFields`, so no lookup is needed for other jobs.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    progress: Rows<SaidRow>,
    checkpoints: Rows<JobCheckpointRow>,
    logs: Rows<JobLogRow>,
    /// The total size of all job checkpoints, progress texts and log lines, in bytes.
    bytes: u64,
}

impl Notes {
    /// Returns the approximate memory usage of the progress, checkpoints and log lines of all live jobs.
    pub(crate) fn memory(&self) -> u64 {
        self.bytes + (self.progress.len() + self.checkpoints.len() + self.logs.len()) as u64 * ROW_MEMORY
    }

    pub(crate) fn restore_progress(&mut self, row: SaidRow) -> Result<(), String> {
        self.bytes += row.bytes();
        self.progress.restore(row)
    }

    pub(crate) fn restore_checkpoint(&mut self, row: JobCheckpointRow) -> Result<(), String> {
        self.bytes += row.bytes();
        self.checkpoints.restore(row)
    }

    pub(crate) fn restore_log(&mut self, row: JobLogRow) -> Result<(), String> {
        self.bytes += row.memory();
        self.logs.restore(row)
    }

    fn set_progress(&mut self, row: SaidRow) {
        self.forget_progress(row.job);
        self.bytes += row.bytes();
        self.progress.insert(row);
    }

    /// Prepares a job's notes for a new attempt. The checkpoint is kept, and so is the progress if the attempt `resumes` a
    /// durable function. Their timestamps and numbers are reset, so that any note of the new attempt replaces them.
    pub(crate) fn begin_attempt(&mut self, job: JobId, resumes: bool) {
        if resumes {
            self.progress.change(&job, |row| row.said_at = 0);
        } else {
            self.forget_progress(job);
        }
        self.checkpoints.change(&job, |row| {
            row.said_at = 0;
            row.sequence = 0;
        });
    }

    fn forget_progress(&mut self, job: JobId) -> Option<SaidRow> {
        let row = self.progress.remove(&job)?;
        self.bytes -= row.bytes();
        Some(row)
    }

    fn set_checkpoint(&mut self, row: JobCheckpointRow) {
        self.forget_checkpoint(row.job);
        self.bytes += row.bytes();
        self.checkpoints.insert(row);
    }

    pub(crate) fn forget_checkpoint(&mut self, job: JobId) -> Option<JobCheckpointRow> {
        let row = self.checkpoints.remove(&job)?;
        self.bytes -= row.bytes();
        Some(row)
    }

    /// Adds a success to the job's checkpoint, which must be resident.
    pub(crate) fn put_success(&mut self, job: JobId, success: Success) {
        self.set_checkpoint(JobCheckpointRow {
            job,
            said_at: 0,
            data: self.checkpoint(job),
            success: Some(Box::new(success)),
            sequence: 0,
        });
    }

    pub(crate) fn success(&self, job: JobId) -> Option<&Success> {
        self.checkpoints.get(&job)?.success.as_deref()
    }

    pub(crate) fn forget_success(&mut self, job: JobId) {
        if let Some(row) = self.forget_checkpoint(job).filter(|row| !row.data.is_empty()) {
            self.set_checkpoint(JobCheckpointRow { success: None, ..row });
        }
    }

    /// Removes the checkpoint and progress of a job that has finished, and returns its last progress.
    pub(crate) fn forget(&mut self, job: JobId) -> Option<SaidRow> {
        self.forget_checkpoint(job);
        self.forget_progress(job)
    }

    /// Returns the checkpoint that the job's next attempt receives, which is empty if there is none.
    pub(crate) fn checkpoint(&self, job: JobId) -> Bytes {
        self.checkpoints.get(&job).map_or_default(|row| row.data.clone())
    }

    pub(crate) fn changes_len(&self) -> usize {
        self.progress.changes_len() + self.checkpoints.changes_len() + self.logs.changes_len()
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        self.progress.take_changes(changes);
        self.checkpoints.take_changes(changes);
        self.logs.take_changes(changes);
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        let rows = self.progress.rows().chain(self.checkpoints.rows());
        rows.chain(self.logs.rows())
    }
}

impl Core {
    /// After a restore, allocates the `RareFields` of each job that has stored progress, a checkpoint or log lines.
    /// Those rows are looked up only for jobs that have these fields.
    pub(crate) fn restore_notes(&mut self) -> Result<(), RestoreError> {
        let with_progress = self.notes.progress.iter().map(|row| row.job);
        let with_checkpoint = self.notes.checkpoints.iter().map(|row| row.job);
        let with_logs = self.notes.logs.iter().map(|row| row.job);
        let jobs: Vec<JobId> = with_progress.chain(with_checkpoint).chain(with_logs).collect();
        for job in jobs {
            match self.resident_number(job) {
                Some(number) => {
                    self.jobs[number].rare();
                }
                None => return wrong(format!("job {job} has progress or logs but does not exist")),
            }
        }
        Ok(())
    }

    pub(crate) fn check_notes(&self) -> Result<(), String> {
        let notes = &self.notes;
        let with_progress = notes.progress.iter().map(|row| (row.job, row.bytes()));
        let with_checkpoint = notes.checkpoints.iter().map(|row| (row.job, row.bytes()));
        let with_logs = notes.logs.iter().map(|row| (row.job, row.memory()));
        let mut bytes = 0;
        for (job, own) in with_progress.chain(with_checkpoint).chain(with_logs) {
            let live = self.resident_number(job).map(|number| &self.jobs[number]);
            holds(live.is_some_and(|job| job.rare.is_some()), || {
                format!("job {job} has progress or logs but is not marked as having them")
            })?;
            bytes += own;
        }
        same("bytes of job progress and logs", notes.bytes, bytes)?;
        for row in notes.progress.iter() {
            holds(row.is_sound(), || {
                format!("the progress or logs of job {} moved backwards: {row:?}", row.job)
            })?;
        }
        for row in notes.logs.iter() {
            holds(row.log.bytes() <= LOG_BYTES_MAX, || {
                format!("job {} has a log of {} bytes", row.job, row.log.bytes())
            })?;
        }
        Ok(())
    }
}
