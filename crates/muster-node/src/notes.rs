//! Proposes the notes (heartbeats, progress reports, job checkpoints and log lines) of all running jobs on this node
//! once per second, usually in one command.
//!
//! Notes from one attempt are merged between rounds. The background task starts with the first note and exits when none
//! are pending.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use muster_core::{AttemptReport, Command, Feature, JobId, LeaseId, Note, NoteReply, Reply, SessionId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::consensus::read;
use crate::context::Context;
use crate::propose::{RetryOutcome, propose_with_retries};

/// The interval at which a node proposes the pending heartbeats, progress reports and logs of its running jobs.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node checks for job heartbeats that must be proposed early, because their leases are about to expire.
const URGENT_EVERY: Duration = Duration::from_millis(100);
/// Maximum size of one command with heartbeats, progress and logs from running jobs. Any remainder is proposed
/// immediately afterwards.
const COMMAND_BYTES_MAX: usize = 4 << 20;
/// Maximum total size of the progress reports, job checkpoints and log lines that are waiting to be proposed. Above it,
/// workers' streams are not read until there is capacity again.
const WAITING_BYTES_MAX: usize = 64 << 20;
/// Maximum number of pending job heartbeats and progress reports checked per acquisition of the state lock.
const NOTES_PER_LOCK: usize = 2_000;

/// The recipient of the reply to a job's heartbeat or progress report. The reply reports whether the lease is still
/// active.
#[derive(Debug)]
pub(crate) enum NoteRecipient {
    /// A worker session, which is notified only if the lease is lost.
    Session(SessionId),
    Caller(oneshot::Sender<NoteReply>),
}

/// Identifies an attempt. The lease alone is not enough, because a caller could pair it with another job.
type Attempt = (LeaseId, JobId);

/// The heartbeats, progress, checkpoint and log lines that one attempt has sent since the last proposal, merged into
/// one note.
#[derive(Debug)]
struct PendingNote {
    note: Note,
    recipients: Vec<NoteRecipient>,
}

#[derive(Debug, Default)]
pub(crate) struct Notes {
    state: Mutex<State>,
    /// Triggers the next proposal early, because a finished attempt's progress and logs must be committed before its
    /// outcome.
    flush_now: Notify,
    /// Notified when a proposal of pending progress and logs completes, which frees capacity and may unblock reports of
    /// outcomes.
    flushed: Notify,
}

#[derive(Debug, Default)]
struct State {
    waiting: BTreeMap<Attempt, PendingNote>,
    bytes: usize,
    /// The jobs with pending heartbeats or progress that have not yet been checked for a lease that is about to expire.
    unchecked: Vec<JobId>,
    /// The attempt at which the next command starts, if the pending progress and logs did not fit into the last
    /// command. Without this cursor, attempts that sort first could starve the others.
    resume_at: Option<Attempt>,
    /// The attempts whose heartbeats, progress or logs are being proposed.
    in_flight: BTreeSet<Attempt>,
    /// True while the background task that proposes pending heartbeats, progress and logs is running.
    task_running: bool,
    said_at: Timestamp,
}

/// Queues a running attempt's heartbeat, progress, checkpoint or log lines for the next periodic proposal. Waits while
/// too many bytes are pending.
pub(crate) async fn queue_note(context: &Arc<Context>, note: Note, recipient: NoteRecipient) {
    let mut next = Some((note, recipient));
    while let Some((note, recipient)) = next.take() {
        let flushed = context.notes.flushed.notified();
        let must_spawn = {
            let mut state = context.notes.state.lock();
            if state.bytes > 0 && state.bytes + note.bytes() > WAITING_BYTES_MAX {
                next = Some((note, recipient));
                false
            } else {
                state.put(note, recipient);
                !std::mem::replace(&mut state.task_running, true)
            }
        };
        if must_spawn {
            tokio::spawn(flush_loop(Arc::clone(context)));
        }
        if next.is_some() {
            flushed.await;
        }
    }
}

/// Waits until the pending progress, checkpoints and log lines of the attempts in `reports` have been committed.
pub(crate) async fn flush_notes_of(context: &Context, reports: &[AttemptReport]) {
    let notes = &context.notes;
    loop {
        let flushed = notes.flushed.notified();
        let open = {
            let state = notes.state.lock();
            let is_open = |report: &AttemptReport| {
                let attempt = (report.lease, report.job);
                state.waiting.contains_key(&attempt) || state.in_flight.contains(&attempt)
            };
            state.task_running && reports.iter().any(is_open)
        };
        if !open {
            return;
        }
        notes.flush_now.notify_one();
        flushed.await;
    }
}

impl State {
    fn put(&mut self, note: Note, recipient: NoteRecipient) {
        if !self.waiting.contains_key(&(note.lease, note.job)) {
            self.unchecked.push(note.job);
        }
        let pending = self
            .waiting
            .entry((note.lease, note.job))
            .or_insert_with(|| PendingNote {
                note: Note {
                    sequence: note.sequence,
                    ..Note::heartbeat(note.job, note.lease)
                },
                recipients: Vec::new(),
            });
        // Notify a session only once, however many notes it sends.
        if !matches!((&recipient, pending.recipients.last()), (NoteRecipient::Session(a), Some(NoteRecipient::Session(b))) if a == b)
        {
            pending.recipients.push(recipient);
        }
        let before = pending.note.bytes();
        pending.note.add(note);
        self.bytes = self.bytes + pending.note.bytes() - before;
    }

    /// Takes as many pending notes (heartbeats, progress and logs) as fit into one command. Returns `None` if there are
    /// none, in which case the proposing task must exit.
    fn take(&mut self) -> Option<Vec<PendingNote>> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        self.unchecked.clear();
        let mut round = match self.resume_at {
            Some(from) => self.waiting.split_off(&from),
            None => std::mem::take(&mut self.waiting),
        };
        while bytes < COMMAND_BYTES_MAX
            && let Some((attempt, pending)) = round.pop_first()
        {
            bytes += pending.note.bytes();
            self.in_flight.insert(attempt);
            taken.push(pending);
        }
        self.resume_at = round.keys().next().copied();
        self.waiting.append(&mut round);
        if self.waiting.is_empty() {
            self.bytes = 0;
        } else {
            self.bytes = self.bytes.saturating_sub(bytes);
        }
        self.task_running = !taken.is_empty();
        self.task_running.then_some(taken)
    }
}

/// Discards the pending notes (job heartbeats, progress and logs) if Raft stops or the task that proposes them panics.
/// Waiting callers then see their channels close, and the next note starts a new task.
struct FlushGuard {
    context: Arc<Context>,
    done: bool,
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        let notes = &self.context.notes;
        let said_at = notes.state.lock().said_at;
        *notes.state.lock() = State {
            said_at,
            ..State::default()
        };
        notes.flushed.notify_waiters();
    }
}

async fn flush_loop(context: Arc<Context>) {
    let mut guard = FlushGuard { context, done: false };
    loop {
        let context = &guard.context;
        let taken = context.notes.state.lock().take();
        let Some(taken) = taken else {
            guard.done = true;
            return;
        };
        let to_propose = reply_to_idle_notes(context, taken);
        if to_propose.is_empty() {
            finish_flush(context);
            continue;
        }
        let started = Instant::now();
        let said_at = {
            let mut state = context.notes.state.lock();
            state.said_at = context.consensus.clock().max(state.said_at + 1);
            state.said_at
        };
        let mut notes: Vec<Note> = to_propose.iter().map(|pending| pending.note.clone()).collect();
        if !context.has(Feature::NumberedNotes) {
            // Nodes of release 0.4 could not decode the command.
            notes.iter_mut().for_each(Note::clear_sequences);
        }
        let RetryOutcome::Reply(reply) = propose_with_retries(context, Command::Notes { said_at, notes }, None).await
        else {
            return;
        };
        match reply {
            Reply::Noted(replies) => {
                for (pending, reply) in to_propose.into_iter().zip(replies) {
                    send_reply(context, pending, reply);
                }
            }
            other => tracing::error!(?other, "unexpected reply to job progress and logs"),
        }
        finish_flush(context);
        if context.notes.state.lock().resume_at.is_some() {
            continue;
        }
        tokio::select! {
            () = tokio::time::sleep_until(started + ROUND_INTERVAL) => {}
            () = urgent_note(context) => {}
            () = context.notes.flush_now.notified() => {}
        }
    }
}

/// Completes when a job with a pending heartbeat or progress report could lose its lease before the next regular
/// proposal commits.
async fn urgent_note(context: &Context) {
    loop {
        tokio::time::sleep(URGENT_EVERY).await;
        let jobs = std::mem::take(&mut context.notes.state.lock().unchecked);
        let soon = context.consensus.clock() + 2 * ROUND_INTERVAL.as_millis() as u64;
        let has_urgent = |jobs: &[JobId]| {
            read(context.consensus.as_ref(), |core| {
                jobs.iter().any(|job| (1..soon).contains(&core.lease_ends(*job)))
            })
        };
        if jobs.chunks(NOTES_PER_LOCK).any(|jobs| has_urgent(jobs) == Some(true)) {
            return;
        }
    }
}

fn finish_flush(context: &Context) {
    context.notes.state.lock().in_flight.clear();
    context.notes.flushed.notify_waiters();
}

/// Replies directly to job heartbeats that would not change the state, and returns the remaining notes, which must be
/// proposed.
fn reply_to_idle_notes(context: &Context, taken: Vec<PendingNote>) -> Vec<PendingNote> {
    let mut to_propose = Vec::new();
    let mut taken = taken.into_iter();
    loop {
        let some: Vec<PendingNote> = taken.by_ref().take(NOTES_PER_LOCK).collect();
        if some.is_empty() {
            return to_propose;
        }
        let answers = read(context.consensus.as_ref(), |core| {
            let answers = some.iter().map(|pending| core.reply_to_idle_note(&pending.note));
            answers.collect::<Vec<_>>()
        });
        let answers = answers.unwrap_or_default().into_iter().chain(std::iter::repeat(None));
        for (pending, answer) in some.into_iter().zip(answers) {
            match answer {
                Some(answer) => send_reply(context, pending, answer),
                None => to_propose.push(pending),
            }
        }
    }
}

fn send_reply(context: &Context, pending: PendingNote, reply: NoteReply) {
    for recipient in pending.recipients {
        match recipient {
            NoteRecipient::Caller(answer) => {
                // The caller may have given up.
                let _gone = answer.send(reply);
            }
            NoteRecipient::Session(session) => {
                if reply == NoteReply::LeaseLost
                    && let Some(link) = context.hub.link(session)
                {
                    link.lease_lost(pending.note.job, pending.note.lease);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn numbers_are_proposed_only_from_their_feature_level() {
        let (node, fake) = crate::testing::start().await;
        let plain = Note {
            checkpoint: Some("page 7".into()),
            ..Note::heartbeat(JobId(1), LeaseId { index: 1, position: 0 })
        };
        let numbered = Note {
            sequence: 3,
            checkpoint_sequence: 3,
            ..plain.clone()
        };
        for level in [Feature::NumberedNotes.level() - 1, Feature::NumberedNotes.level()] {
            fake.apply(Command::SetLevel { level });
            node.submit_note(numbered.clone()).await.unwrap();
        }
        assert_eq!(*fake.notes.lock(), [plain, numbered]);
    }

    #[test]
    fn large_notes_do_not_starve_later_attempts() {
        const ATTEMPTS: u32 = 100;
        let (mut state, mut proposed) = (State::default(), BTreeSet::new());
        for _ in 0..2 {
            for position in 0..ATTEMPTS {
                let mut note = Note::heartbeat(JobId(1), LeaseId { index: 1, position });
                note.checkpoint = Some(vec![0; 64 << 10].into());
                state.put(note, NoteRecipient::Session(SessionId(1)));
            }
            proposed.extend(state.take().unwrap().iter().map(|pending| pending.note.lease));
        }
        assert_eq!(proposed.len(), ATTEMPTS as usize);
    }
}
