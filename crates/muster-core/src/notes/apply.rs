//! Applies notes from running attempts: heartbeats, progress reports, job checkpoints and log lines.

use bytes::Bytes;

use super::command::{Note, NoteReply, Progress};
use super::row::{JobCheckpointRow, SaidRow};
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::hash::{Effect, text};
use crate::protocol::ids::{JobId, LeaseId, Timestamp};
use crate::protocol::reply::{Event, Reply};

impl Core {
    /// Applies heartbeats, progress, job checkpoints and log lines from running attempts. `said_at` is the time at
    /// which the proposing node sent them, by its own clock, and increases with each command from that node.
    pub(crate) fn apply_notes(&mut self, said_at: Timestamp, notes: Vec<Note>) -> Reply {
        let replies = notes.into_iter().map(|note| self.apply_note(said_at, note));
        Reply::Noted(replies.collect())
    }

    fn apply_note(&mut self, said_at: Timestamp, mut note: Note) -> NoteReply {
        let Some(number) = self.number_if_leased(note.job, note.lease) else {
            return NoteReply::LeaseLost;
        };
        if !self.has(Feature::NumberedNotes) {
            note.clear_sequences();
        }
        if self.record_heartbeat(note.job, note.sequence) {
            self.extend_lease(number);
        }
        if let Some(progress) = note.progress {
            self.store_progress(number, said_at, progress);
        }
        if let Some(data) = note.checkpoint {
            self.store_checkpoint(number, said_at, note.checkpoint_sequence, data);
        }
        if let Some(lines) = note.lines.filter(|_| self.has_room_for_logs(number)) {
            self.store_lines(number, note.lease, said_at, *lines);
        }
        self.recharge(number);
        self.note_reply(number)
    }

    /// Returns the table position of the job if it is running under this lease.
    fn number_if_leased(&self, job: JobId, lease: LeaseId) -> Option<JobRef> {
        let number = self.resident_number(job)?;
        let run = self.jobs[number].run.as_ref()?;
        (run.lease == lease).then_some(number)
    }

    fn note_reply(&self, number: JobRef) -> NoteReply {
        let job = &self.jobs[number];
        NoteReply::Taken {
            cancel_asked: job.cancel_asked,
            until: job.lease_ends(),
        }
    }

    /// Returns the reply to a plain heartbeat for a job without a heartbeat timeout, which changes nothing and so does
    /// not have to be written to the Raft log. Returns `None` for any other update, and for a lease that this node does
    /// not know, because the lease may be new.
    pub fn reply_to_idle_note(&self, note: &Note) -> Option<NoteReply> {
        let number = self.number_if_leased(note.job, note.lease)?;
        let changes = self.jobs[number].run.as_ref().is_some_and(|run| run.until != 0);
        (note.is_heartbeat() && !changes).then(|| self.note_reply(number))
    }

    fn store_checkpoint(&mut self, number: JobRef, said_at: Timestamp, sequence: u64, data: Bytes) {
        let job = self.jobs[number].spec.id;
        let before = self.notes.checkpoints.get(&job);
        let more = data.len().saturating_sub(before.map_or(0, |before| before.data.len())) as u64;
        let is_stale = before.is_some_and(|before| match sequence {
            0 => before.said_at > said_at,
            _ => before.sequence > sequence,
        });
        // If the job may not grow, it keeps its earlier checkpoint, as if the note had been lost.
        if is_stale || (more > 0 && !self.has_room_for_checkpoint(number, more)) {
            return;
        }
        self.jobs[number].rare();
        self.effects
            .note(Effect::CheckpointKept, id(job), xxhash_rust::xxh3::xxh3_64(&data));
        self.notes.set_checkpoint(JobCheckpointRow {
            job,
            said_at,
            data,
            success: None,
            sequence,
        });
    }

    fn store_progress(&mut self, number: JobRef, said_at: Timestamp, progress: Progress) {
        let (now, job) = (self.meta.now, self.jobs[number].spec.id);
        let stored = self.notes.progress.get(&job);
        let is_inherited = stored.is_some_and(|row| row.said_at == 0) && self.has(Feature::Rechecks);
        let before = stored.filter(|_| !is_inherited);
        if before.is_some_and(|before| before.said_at > said_at || before.progress.done > progress.done) {
            return;
        }
        let (first_done, first_at) = match before {
            Some(before) => (before.first_done, before.first_at),
            // An attempt that resumes from a checkpoint or a suspension did not do the work so far itself, so measure
            // its rate from here.
            None if is_inherited || !self.notes.checkpoint(job).is_empty() => (progress.done, now),
            None => (0, self.jobs[number].started_at),
        };
        self.jobs[number].rare();
        let texts = text(&progress.unit) ^ text(&progress.message).rotate_left(1);
        self.effects.note(
            Effect::ProgressMade,
            id(job),
            progress.done ^ progress.total.rotate_left(32) ^ texts,
        );
        self.notes.set_progress(SaidRow {
            job,
            changed_index: self.entry.index,
            said_at,
            progress,
            progress_at: now,
            first_done,
            first_at,
        });
        self.entry.events.push(Event::ProgressMade { job });
    }
}

fn id(job: JobId) -> u64 {
    (job.0 >> 64) as u64 ^ job.0 as u64
}
