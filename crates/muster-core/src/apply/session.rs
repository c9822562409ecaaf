//! Opens, closes and expires worker sessions, and updates their credits.

use crate::collections::refs::{JobRef, SessionRef};
use crate::core::Core;
use crate::jobs::job::{JobError, JobState};
use crate::level::Feature;
use crate::protocol::command::SessionSpec;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{LeaseId, LogIndex, NodeId, SessionId};
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::storage::row::{ClosedSession, SessionRow};
use crate::storage::stored_text::worded;

use super::report::{Crash, Ending};

/// The number of closed worker sessions whose ids are remembered, so that a late command cannot reopen them.
const CLOSED_MAX: usize = 1024;

/// How a session ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The worker disconnected cleanly.
    Closed,
    /// The state now belongs to a new cluster, which has none of the old sessions.
    Restored,
    /// The worker disappeared.
    Lost,
    /// The node to which the worker was connected failed, after it had received the log up to this index.
    NodeLost { received: LogIndex },
    /// The worker was lost after the leases up to this log index had been delivered to it.
    WorkerLost { delivered: LogIndex },
}

impl Core {
    pub(crate) fn open_session(&mut self, spec: SessionSpec) -> Result<Reply, Refusal> {
        let id = spec.session;
        if self.session_of.contains_key(&id) {
            return Ok(Reply::Done);
        }
        self.check_not_closed(&spec)?;
        let node = spec.node;
        let number = self.add_session(SessionRow::opened(spec, self.meta.now), false);
        self.mark_session(number);
        self.note_session(Effect::SessionOpened, id, node);
        self.entry.events.push(Event::SessionOpened { session: id, node });
        Ok(Reply::Done)
    }

    /// Rejects a session that was or may have been closed. Session ids are never reused, so a late or duplicate open
    /// must not reopen one.
    pub(crate) fn check_not_closed(&self, spec: &SessionSpec) -> Result<(), Refusal> {
        let closed = self.meta.closed.iter().any(|closed| closed.session == spec.session);
        if closed || spec.proposed_after < self.meta.closed_floor {
            return Err(Refusal::SessionClosed);
        }
        Ok(())
    }

    /// Records a worker session that is not open as closed, so that an open command that is still in flight cannot
    /// create it.
    pub(crate) fn remember_as_closed(&mut self, id: SessionId) {
        if !self.meta.closed.iter().any(|closed| closed.session == id) {
            self.note_session(Effect::SessionClosed, id, 1);
            self.remember_closed(id, false);
        }
    }

    fn note_session(&mut self, effect: Effect, id: SessionId, detail: u64) {
        self.effects.note(effect, (id.0 >> 64) as u64 ^ id.0 as u64, detail);
    }

    pub(crate) fn add_credits(&mut self, number: SessionRef, credit_total: u64) {
        if credit_total > self.sessions[number].row.credit_total {
            self.change_session(number, |session| session.row.credit_total = credit_total);
            let id = self.sessions[number].row.spec.session;
            self.note_session(Effect::Credits, id, credit_total);
        }
    }

    pub(crate) fn quiet_session(&mut self, id: SessionId) -> Reply {
        if let Some(number) = self.session_of.get(&id).copied()
            && !self.sessions[number].row.quiet
        {
            self.make_quiet(number);
            self.note_session(Effect::Quiet, id, 0);
        }
        Reply::Done
    }

    /// Stops assigning jobs to a worker session, and cancels its reservation of slots for a multi-slot job.
    pub(crate) fn make_quiet(&mut self, number: SessionRef) {
        if self.sessions[number].row.gathers.is_some() {
            self.end_gather(self.sessions[number].class);
        }
        self.change_session(number, |session| session.row.quiet = true);
    }

    pub(super) fn vouch(&mut self, sessions: Vec<SessionId>) -> Reply {
        let now = self.meta.now;
        for id in sessions {
            if let Some(number) = self.session_of.get(&id).copied() {
                self.sessions[number].row.vouched_at = now;
                self.mark_session(number);
                self.note_session(Effect::Vouched, id, now);
            }
        }
        Reply::Done
    }

    /// Closes a session and revokes its leases, oldest first. A session that is not open is still recorded as closed,
    /// so that an open that is still in flight cannot create it.
    pub(crate) fn end_session(&mut self, id: SessionId, end: End) -> Reply {
        let Some(number) = self.session_of.get(&id).copied() else {
            self.remember_as_closed(id);
            return Reply::Done;
        };
        // Prevent new leases while the existing ones are revoked.
        self.make_quiet(number);
        for (lease, job) in self.leases_of(number) {
            let spec_id = self.jobs[job].spec.id;
            self.entry.events.push(Event::LeaseRevoked {
                session: id,
                job: spec_id,
                lease,
            });
            let ending = match end {
                End::Restored if self.is_received(job) && self.has(Feature::RestoreCountsReceives) => {
                    Ending::VisibilityExpired
                }
                _ if self.has_not_started(job) => Ending::Preempted,
                End::Closed | End::Restored => Ending::Preempted,
                End::WorkerLost { delivered } if lease.index > delivered => Ending::Preempted,
                End::Lost | End::WorkerLost { .. } => Ending::Crashed(Crash::WorkerLost {
                    alone: self.runs_alone(job),
                }),
                End::NodeLost { received } if lease.index > received => Ending::Preempted,
                End::NodeLost { .. } => Ending::Crashed(Crash::NodeLost(self.sessions[number].row.spec.node)),
            };
            self.end_attempt(job, ending, None);
        }
        if let Some(node) = self.drop_session(number) {
            self.entry.events.push(Event::SessionClosed { session: id, node });
        }
        Reply::Done
    }

    /// Returns a worker session's leases, each with its job's table position, oldest first.
    pub(crate) fn leases_of(&self, number: SessionRef) -> Vec<(LeaseId, JobRef)> {
        let jobs = self.sessions[number].leases.iter();
        let mut leases: Vec<_> = jobs
            .filter_map(|job| Some((self.jobs[*job].run.as_ref()?.lease, *job)))
            .collect();
        leases.sort_unstable();
        leases
    }

    /// Removes a session that has no leases, and returns the node that held it.
    pub(crate) fn drop_session(&mut self, number: SessionRef) -> Option<NodeId> {
        let session = self.sessions.remove(number)?;
        let id = session.row.spec.session;
        self.session_of.remove(&id);
        self.long.pollers.remove(&session.row);
        self.leave_class(&session);
        self.dirty.sessions.mark_removed(id, session.dirty, session.written);
        self.remember_closed(id, session.row.resumable && session.row.drained);
        let node = session.row.spec.node;
        self.note_session(Effect::SessionClosed, id, node);
        Some(node)
    }

    fn remember_closed(&mut self, session: SessionId, drained: bool) {
        let closed = &mut self.meta.closed;
        if closed.len() >= CLOSED_MAX {
            let forgotten = closed.remove(0);
            self.meta.closed_floor = forgotten.index.saturating_add(1);
        }
        self.meta.closed.push(ClosedSession {
            index: self.entry.index,
            session,
            drained,
        });
    }
}

/// Returns the error for a job whose worker was lost. `alone` is true if the worker ran no other job at the time.
pub(super) fn worker_lost(core: &Core, crashes: u32, alone: bool) -> JobError {
    let is_singular = crashes == 1 && core.has(Feature::SingularCrashMessage);
    let attempts = if is_singular { "attempt" } else { "attempts" };
    let mut message = worded!(
        core,
        "the worker vanished during {crashes} {attempts}",
        "the worker was lost during {crashes} {attempts}"
    );
    if alone {
        message.push_str(", and ran no other job during the last one");
    }
    JobError {
        class: "crashed".into(),
        message: message.into(),
        details: "".into(),
    }
}

/// Returns the error for an attempt whose worker was connected to a node that failed.
///
/// Rollouts recognise such an attempt in a job's history by this error, so its text affects routing.
pub(crate) fn node_lost(node: NodeId) -> JobError {
    JobError {
        class: "crashed".into(),
        message: format!("node {node} failed or lost contact with the worker during the attempt").into(),
        details: "".into(),
    }
}

/// Returns `Available` if `available_at` has been reached, and `otherwise` if it has not.
pub(super) fn waiting(available_at: u64, now: u64, otherwise: JobState) -> JobState {
    if available_at > now {
        otherwise
    } else {
        JobState::Available
    }
}
