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

/// Time between two rounds.
const EVERY: Duration = Duration::from_secs(1);
/// How often the pause between two rounds checks for heartbeats that cannot wait.
const URGENT_EVERY: Duration = Duration::from_millis(100);
/// Bytes of one command; what is left of the round follows at once.
const COMMAND_BYTES_MAX: usize = 4 << 20;
/// Bytes that may wait. Streams are not read further until there is room again.
const WAITING_BYTES_MAX: usize = 64 << 20;
/// Notes looked at under one lock of the state.
const LOOK_MAX: usize = 2_000;

/// Who is told whether the lease is in force.
#[derive(Debug)]
pub(crate) enum NoteRecipient {
    /// Only if it is not.
    Session(SessionId),
    Caller(oneshot::Sender<NoteReply>),
}

/// An attempt: a lease alone could be claimed for another job.
type Attempt = (LeaseId, JobId);

/// What an attempt said since the last command.
#[derive(Debug)]
struct PendingNote {
    note: Note,
    hearers: Vec<NoteRecipient>,
}

#[derive(Debug, Default)]
pub(crate) struct Notes {
    state: Mutex<State>,
    /// An attempt has ended whose last words are to be heard before its report.
    hurry: Notify,
    /// Something was answered: there is room, and last words are heard.
    landed: Notify,
}

#[derive(Debug, Default)]
struct State {
    waiting: BTreeMap<Attempt, PendingNote>,
    bytes: usize,
    /// Jobs with waiting notes whose leases have not been checked for urgency.
    unchecked: Vec<JobId>,
    /// Where a round goes on that one command could not carry. Else those in front might say so much that the last ones are never heard.
    rest: Option<Attempt>,
    /// On their way.
    flying: BTreeSet<Attempt>,
    /// There is a task that carries them.
    carried: bool,
    said_at: Timestamp,
}

/// Takes in what an attempt says. Waits while too much is on its way.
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

/// Waits until the log has heard all that these attempts said.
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
        // The session of one that says much is told once.
        if !matches!((&hearer, said.hearers.last()), (NoteRecipient::Session(a), Some(NoteRecipient::Session(b))) if a == b)
        {
            said.hearers.push(hearer);
        }
        let before = said.note.bytes();
        said.note.add(note);
        self.bytes = self.bytes + said.note.bytes() - before;
    }

    /// What goes with the next command. `None`: there is nothing, and the task may end.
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

/// When Raft stops or the task crashes, those who wait are told by the end of their channels, and the next word starts another task.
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

/// Completes when a note waits whose lease could expire before the next regular round commits.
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

/// Answers signs of life that change nothing; returns the others.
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
                // It may have given up.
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
    fn attempts_that_say_much_keep_no_later_one_from_being_heard() {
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
