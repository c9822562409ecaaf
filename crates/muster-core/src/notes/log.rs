//! The most recent log lines of each attempt.

use serde::{Deserialize, Serialize};

use super::Notes;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::JobRow;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{JobId, LeaseId, LogIndex, Name, Timestamp};
use crate::protocol::reply::Event;

/// What the lines that are kept of an attempt may take.
pub const LOG_BYTES_MAX: usize = 16 << 10;
/// What those of all attempts of a job may take.
const JOB_BYTES_MAX: usize = 64 << 10;
/// Attempts of a job whose lines are kept.
const ATTEMPTS_MAX: usize = 20;
/// Memory of a line besides its text.
const LINE_MEMORY: usize = 48;

/// A line that a handler logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// When, by the clock of its worker.
    pub at: Timestamp,
    /// The line.
    pub text: Name,
}

/// The latest lines of an attempt. They follow each other without a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    /// So many lines before them were left out.
    pub before: u64,
    /// The lines, oldest first.
    pub lines: Vec<LogLine>,
}

/// Lines that an attempt adds to its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewLines {
    /// The worker counts its lines: `log.before` is how many the attempt logged before these, and a repeat adds nothing. Otherwise these follow
    /// what is there, and `log.before` were left out in between.
    pub counted: bool,
    /// The lines.
    pub log: Log,
}

/// The log of one attempt of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptLog {
    /// The lease of the attempt.
    pub lease: LeaseId,
    /// Its lines.
    pub log: Log,
}

/// The log of one attempt of a live job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobLogRow {
    /// The job.
    pub job: JobId,
    /// The lease of the attempt.
    pub lease: LeaseId,
    /// Log index of the last change.
    pub changed_index: LogIndex,
    /// When its node sent the last lines on, by which a repeat of lines that are not counted is known.
    pub said_at: Timestamp,
    /// The lines.
    pub log: Log,
}

impl LogLine {
    /// What a line counts besides its text, so that many short ones have a bound, too.
    pub const BASE: usize = 16;

    fn bytes(&self) -> usize {
        Self::BASE + self.text.len()
    }
}

impl Log {
    /// What its lines take of [`LOG_BYTES_MAX`].
    pub fn bytes(&self) -> usize {
        self.lines.iter().map(LogLine::bytes).sum()
    }

    /// How many lines there were.
    pub fn end(&self) -> u64 {
        self.before.saturating_add(self.lines.len() as u64)
    }

    /// Adds lines; `later.before` counts from the first line of all. Those that are there already are passed over, and those before a gap leave.
    fn join(&mut self, later: Self) {
        if later.end() <= self.end() {
            return;
        }
        match self.end().checked_sub(later.before) {
            Some(known) => self.lines.extend(later.lines.into_iter().skip(known as usize)),
            None => *self = later,
        }
        self.trim(LOG_BYTES_MAX);
    }

    /// Leaves out the oldest lines until the others take no more than this.
    fn trim(&mut self, bytes_max: usize) {
        let mut bytes = self.bytes();
        let over = |line: &&LogLine| {
            let over = bytes > bytes_max;
            bytes -= line.bytes();
            over
        };
        let gone = self.lines.iter().take_while(over).count();
        self.lines.drain(..gone);
        self.before = self.before.saturating_add(gone as u64);
    }

    /// Bytes of memory, about.
    fn memory(&self) -> u64 {
        let lines = self.lines.iter().map(|line| LINE_MEMORY + line.text.len());
        lines.sum::<usize>() as u64
    }
}

impl NewLines {
    /// Adds what the same attempt logged later.
    pub fn add(&mut self, later: Self) {
        if later.counted && !self.counted {
            // No worker counts now and then.
            *self = later;
            return;
        }
        self.log.join(later.after(self.log.end()));
    }

    /// The lines, counted from the first of the attempt, of which `known` are known.
    fn after(self, known: u64) -> Log {
        let before = if self.counted { 0 } else { known };
        Log {
            before: self.log.before.saturating_add(before),
            ..self.log
        }
    }
}

impl JobLogRow {
    pub(super) fn memory(&self) -> u64 {
        self.log.memory()
    }
}

impl Notes {
    fn set_log(&mut self, row: JobLogRow) {
        self.forget_log(row.job, row.lease);
        self.bytes += row.memory();
        self.logs.insert(row);
    }

    fn forget_log(&mut self, job: JobId, lease: LeaseId) -> Option<JobLogRow> {
        let row = self.logs.remove(&(job, lease.fence()))?;
        self.bytes -= row.memory();
        Some(row)
    }

    /// Of a job, oldest attempt first.
    fn logs_of(&self, job: JobId) -> impl Iterator<Item = &JobLogRow> {
        // No lease has the token 0.
        let rows = self.logs.after(Some((job, 0)));
        rows.take_while(move |row| row.job == job)
    }

    /// Makes room for the latest lines of a job.
    fn trim_logs(&mut self, job: JobId) {
        let rows: Vec<(LeaseId, usize)> = self.logs_of(job).map(|row| (row.lease, row.log.bytes())).collect();
        let mut over = rows.iter().map(|(_, bytes)| bytes).sum::<usize>();
        over = over.saturating_sub(JOB_BYTES_MAX);
        for (at, (lease, bytes)) in rows.iter().enumerate() {
            let too_many = rows.len() - at > ATTEMPTS_MAX;
            if !too_many && over == 0 {
                return;
            }
            let Some(mut row) = self.forget_log(job, *lease) else {
                continue;
            };
            if too_many {
                over = over.saturating_sub(*bytes);
                continue;
            }
            row.log.trim(bytes.saturating_sub(over));
            over = over.saturating_sub(bytes - row.log.bytes());
            self.set_log(row);
        }
    }

    /// The job has ended: returns what its attempts logged.
    pub(crate) fn take_logs(&mut self, job: JobId) -> Vec<AttemptLog> {
        let leases: Vec<LeaseId> = self.logs_of(job).map(|row| row.lease).collect();
        let rows = leases.into_iter().filter_map(|lease| self.forget_log(job, lease));
        rows.map(AttemptLog::from).collect()
    }
}

impl From<JobLogRow> for AttemptLog {
    fn from(row: JobLogRow) -> Self {
        Self {
            lease: row.lease,
            log: row.log,
        }
    }
}

impl Core {
    pub(super) fn keep_lines(&mut self, number: JobRef, lease: LeaseId, said_at: Timestamp, lines: NewLines) {
        let job = self.jobs[number].spec.id;
        let before = self.notes.logs.get(&(job, lease.fence()));
        let repeats = before.is_some_and(|before| before.said_at == said_at) && !lines.counted;
        let known = before.map_or(0, |before| before.log.end());
        let lines = lines.after(known);
        if repeats || lines.end() <= known {
            return;
        }
        self.jobs[number].rare();
        self.effects
            .note(Effect::LinesKept, (job.0 >> 64) as u64 ^ job.0 as u64, digest(&lines));
        let mut log = self
            .notes
            .forget_log(job, lease)
            .map_or_else(Log::default, |before| before.log);
        log.join(lines);
        self.notes.set_log(JobLogRow {
            job,
            lease,
            changed_index: self.entry.index,
            said_at,
            log,
        });
        self.notes.trim_logs(job);
        self.entry.events.push(Event::ProgressMade { job });
    }

    /// Adds to a row that is shown what its attempts logged.
    pub(crate) fn show_logs(&self, number: JobRef, row: &mut JobRow) {
        if self.jobs[number].rare.is_some() {
            for log in self.notes.logs_of(row.spec.id) {
                row.changed_index = row.changed_index.max(log.changed_index);
                row.logs.push(log.clone().into());
            }
        }
    }
}
