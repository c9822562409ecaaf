//! Proposes the notes of all running jobs on this node once per second, usually in one command.
//!
//! Notes from one attempt are merged between rounds. The background task starts with the first note and exits when none
//! are pending.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use muster_core::{AttemptReport, Command, JobId, LeaseId, Note, NoteReply, Reply, SessionId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::consensus::read;
use crate::context::Context;
use crate::propose::{Answer, insist};

/// The interval between two rounds.
const EVERY: Duration = Duration::from_secs(1);
/// How often the pause between two rounds checks for heartbeats that cannot wait.
const URGENT_EVERY: Duration = Duration::from_millis(100);
/// Maximum size of one command. The rest of a larger round is proposed immediately afterwards.
const COMMAND_BYTES_MAX: usize = 4 << 20;
/// Maximum size of all pending notes. Above it, streams are not read until there is capacity again.
const WAITING_BYTES_MAX: usize = 64 << 20;
/// Maximum number of notes checked per acquisition of the state lock.
const LOOK_MAX: usize = 2_000;

/// The recipient of a note's reply, which reports whether the lease is still active.
#[derive(Debug)]
pub(crate) enum NoteRecipient {
    /// A session, which is notified only if the lease is lost.
    Session(SessionId),
    Caller(oneshot::Sender<NoteReply>),
}

/// Identifies an attempt. The lease alone is not enough, because a caller could pair it with another job.
type Attempt = (LeaseId, JobId);

/// An attempt's merged notes since the last command.
#[derive(Debug)]
struct PendingNote {
    note: Note,
    hearers: Vec<NoteRecipient>,
}

#[derive(Debug, Default)]
pub(crate) struct Notes {
    state: Mutex<State>,
    /// Starts the next round early, because a finished attempt's notes must be committed before its report.
    hurry: Notify,
    /// Notified when a command completes, which frees capacity and may unblock reports.
    landed: Notify,
}

#[derive(Debug, Default)]
struct State {
    waiting: BTreeMap<Attempt, PendingNote>,
    bytes: usize,
    /// Jobs with waiting notes whose leases have not been checked for urgency.
    unchecked: Vec<JobId>,
    /// Where the next command continues a round that did not fit into one command. Without this cursor, attempts that
    /// sort first could starve the others.
    rest: Option<Attempt>,
    /// The attempts whose notes are in flight.
    flying: BTreeSet<Attempt>,
    /// True while the flush task is running.
    carried: bool,
    said_at: Timestamp,
}

/// Queues a note for the next round. Waits while too many bytes are pending.
pub(crate) async fn say(context: &Arc<Context>, note: Note, hearer: NoteRecipient) {
    let mut next = Some((note, hearer));
    while let Some((note, hearer)) = next.take() {
        let landed = context.notes.landed.notified();
        let begins = {
            let mut state = context.notes.state.lock();
            if state.bytes > 0 && state.bytes + note.bytes() > WAITING_BYTES_MAX {
                next = Some((note, hearer));
                false
            } else {
                state.put(note, hearer);
                !std::mem::replace(&mut state.carried, true)
            }
        };
        if begins {
            tokio::spawn(carry(Arc::clone(context)));
        }
        if next.is_some() {
            landed.await;
        }
    }
}

/// Waits until all pending notes of the reported attempts have been committed.
pub(crate) async fn settle(context: &Context, reports: &[AttemptReport]) {
    let notes = &context.notes;
    loop {
        let landed = notes.landed.notified();
        let open = {
            let state = notes.state.lock();
            let is_open = |report: &AttemptReport| {
                let attempt = (report.lease, report.job);
                state.waiting.contains_key(&attempt) || state.flying.contains(&attempt)
            };
            state.carried && reports.iter().any(is_open)
        };
        if !open {
            return;
        }
        notes.hurry.notify_one();
        landed.await;
    }
}

impl State {
    fn put(&mut self, note: Note, hearer: NoteRecipient) {
        if !self.waiting.contains_key(&(note.lease, note.job)) {
            self.unchecked.push(note.job);
        }
        let said = self
            .waiting
            .entry((note.lease, note.job))
            .or_insert_with(|| PendingNote {
                note: Note::heartbeat(note.job, note.lease),
                hearers: Vec::new(),
            });
        // Notify a session only once, however many notes it sends.
        if !matches!((&hearer, said.hearers.last()), (NoteRecipient::Session(a), Some(NoteRecipient::Session(b))) if a == b)
        {
            said.hearers.push(hearer);
        }
        let before = said.note.bytes();
        said.note.add(note);
        self.bytes = self.bytes + said.note.bytes() - before;
    }

    /// Takes the notes for the next command. Returns `None` if there are none, in which case the flush task must exit.
    fn take(&mut self) -> Option<Vec<PendingNote>> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        self.unchecked.clear();
        let mut round = match self.rest {
            Some(from) => self.waiting.split_off(&from),
            None => std::mem::take(&mut self.waiting),
        };
        while bytes < COMMAND_BYTES_MAX
            && let Some((attempt, said)) = round.pop_first()
        {
            bytes += said.note.bytes();
            self.flying.insert(attempt);
            taken.push(said);
        }
        self.rest = round.keys().next().copied();
        self.waiting.append(&mut round);
        if self.waiting.is_empty() {
            self.bytes = 0;
        } else {
            self.bytes = self.bytes.saturating_sub(bytes);
        }
        self.carried = !taken.is_empty();
        self.carried.then_some(taken)
    }
}

/// Resets the state if Raft stops or the flush task panics. Waiting callers then see their channels close, and the next
/// note starts a new task.
struct Carrier {
    context: Arc<Context>,
    done: bool,
}

impl Drop for Carrier {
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
        notes.landed.notify_waiters();
    }
}

async fn carry(context: Arc<Context>) {
    let mut carrier = Carrier { context, done: false };
    loop {
        let context = &carrier.context;
        let taken = context.notes.state.lock().take();
        let Some(taken) = taken else {
            carrier.done = true;
            return;
        };
        let news = tell_idle(context, taken);
        if news.is_empty() {
            land(context);
            continue;
        }
        let begun = Instant::now();
        let said_at = {
            let mut state = context.notes.state.lock();
            state.said_at = context.consensus.clock().max(state.said_at + 1);
            state.said_at
        };
        let notes = news.iter().map(|said| said.note.clone()).collect();
        let Answer::Reply(reply) = insist(context, Command::Notes { said_at, notes }, None).await else {
            return;
        };
        match reply {
            Reply::Noted(replies) => {
                for (said, reply) in news.into_iter().zip(replies) {
                    tell(context, said, reply);
                }
            }
            other => tracing::error!(?other, "unexpected reply to job progress and logs"),
        }
        land(context);
        if context.notes.state.lock().rest.is_some() {
            continue;
        }
        tokio::select! {
            () = tokio::time::sleep_until(begun + EVERY) => {}
            () = urgent_note(context) => {}
            () = context.notes.hurry.notified() => {}
        }
    }
}

/// Completes when a pending note's lease could expire before the next regular round commits.
async fn urgent_note(context: &Context) {
    loop {
        tokio::time::sleep(URGENT_EVERY).await;
        let jobs = std::mem::take(&mut context.notes.state.lock().unchecked);
        let soon = context.consensus.clock() + 2 * EVERY.as_millis() as u64;
        let has_urgent = |jobs: &[JobId]| {
            read(context.consensus.as_ref(), |core| {
                jobs.iter().any(|job| (1..soon).contains(&core.lease_ends(*job)))
            })
        };
        if jobs.chunks(LOOK_MAX).any(|jobs| has_urgent(jobs) == Some(true)) {
            return;
        }
    }
}

fn land(context: &Context) {
    context.notes.state.lock().flying.clear();
    context.notes.landed.notify_waiters();
}

/// Replies directly to heartbeats that would not change the state, and returns the other notes.
fn tell_idle(context: &Context, taken: Vec<PendingNote>) -> Vec<PendingNote> {
    let mut news = Vec::new();
    let mut taken = taken.into_iter();
    loop {
        let some: Vec<PendingNote> = taken.by_ref().take(LOOK_MAX).collect();
        if some.is_empty() {
            return news;
        }
        let answers = read(context.consensus.as_ref(), |core| {
            let answers = some.iter().map(|said| core.answer_idle_note(&said.note));
            answers.collect::<Vec<_>>()
        });
        let answers = answers.unwrap_or_default().into_iter().chain(std::iter::repeat(None));
        for (said, answer) in some.into_iter().zip(answers) {
            match answer {
                Some(answer) => tell(context, said, answer),
                None => news.push(said),
            }
        }
    }
}

fn tell(context: &Context, said: PendingNote, reply: NoteReply) {
    for hearer in said.hearers {
        match hearer {
            NoteRecipient::Caller(answer) => {
                // The caller may have given up.
                let _gone = answer.send(reply);
            }
            NoteRecipient::Session(session) => {
                if reply == NoteReply::LeaseLost
                    && let Some(link) = context.hub.link(session)
                {
                    link.lease_lost(said.note.job, said.note.lease);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_notes_do_not_starve_later_attempts() {
        const ATTEMPTS: u32 = 100;
        let (mut state, mut heard) = (State::default(), BTreeSet::new());
        for _ in 0..2 {
            for position in 0..ATTEMPTS {
                let mut note = Note::heartbeat(JobId(1), LeaseId { index: 1, position });
                note.checkpoint = Some(vec![0; 64 << 10].into());
                state.put(note, NoteRecipient::Session(SessionId(1)));
            }
            heard.extend(state.take().unwrap().iter().map(|said| said.note.lease));
        }
        assert_eq!(heard.len(), ATTEMPTS as usize);
    }
}
