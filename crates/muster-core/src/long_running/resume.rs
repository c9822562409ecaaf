//! Moves the leases of a worker that has reconnected to its new session.
//!
//! All sessions of one worker share the upper 96 bits of their ids, which nodes derive from the worker's secret token.
//! The state therefore contains no secret, and finds the leases even if the worker never learned of its last session.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::apply::End;
use crate::collections::refs::{JobRef, SessionRef};
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::command::SessionSpec;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{LeaseId, LogIndex, Millis, SessionId};
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::storage::row::ClosedSession;

/// The time that a worker has, after it has resumed, to send the heartbeats that its handlers made in the meantime.
const HEARTBEAT_GRACE: Millis = 2_000;

/// The notifications that a worker may have missed before it resumed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resumed {
    /// The listed leases that have ended or belong to another worker.
    pub lost: Vec<LeaseId>,
    /// The listed leases whose jobs were asked to stop.
    pub cancelled: Vec<LeaseId>,
    /// Whether an operator has drained the worker.
    pub drained: bool,
}

impl SessionId {
    /// Returns the id of the same worker's session with this sequence number.
    #[must_use]
    pub fn with_sequence(self, sequence: u32) -> Self {
        Self(self.0 >> u32::BITS << u32::BITS | u128::from(sequence))
    }
}

impl Core {
    pub(super) fn resume_session(&mut self, spec: SessionSpec, leases: Vec<LeaseId>) -> Result<Reply, Refusal> {
        self.needs(Feature::ResumableSessions)?;
        let (id, listed) = (spec.session, BTreeSet::from_iter(leases));
        let earlier = self.earlier_sessions(&spec)?;
        self.open_session(spec)?;
        let number = self.session_of[&id];
        self.change_session(number, |session| session.row.resumable = true);
        for previous in earlier {
            for (lease, job) in self.leases_of(previous) {
                if listed.contains(&lease) {
                    self.move_lease(job, number);
                    self.await_heartbeat(job);
                    self.effects.note(Effect::LeaseHeld, lease.fence(), id.0 as u64);
                    let job = self.jobs[job].spec.id;
                    self.entry.events.push(Event::LeaseMoved {
                        session: id,
                        job,
                        lease,
                    });
                }
            }
            if self.sessions[previous].row.drained {
                self.drain_worker(id)?;
            }
            self.end_session(self.sessions[previous].row.spec.session, End::Closed);
        }
        // A drain also outlasts a gap in which the worker's session was lost.
        let is_own = |closed: &&ClosedSession| closed.session.with_sequence(0) == id.with_sequence(0);
        if self.meta.closed.iter().filter(is_own).any(|closed| closed.drained) {
            self.drain_worker(id)?;
        }
        Ok(Reply::Resumed(Box::new(self.missed_notifications(number, listed))))
    }

    /// Returns the sessions that `spec` replaces. They have the same class, so the worker is authorised to run their
    /// jobs. Fails if the hello was overtaken by a later one, or was also sent to another node.
    fn earlier_sessions(&self, spec: &SessionSpec) -> Result<Vec<SessionRef>, Refusal> {
        let id = spec.session;
        let mut earlier = Vec::new();
        for (other, number) in self.session_of.range(id.with_sequence(0)..=id.with_sequence(u32::MAX)) {
            let row = &self.sessions[*number].row;
            if *other >= id && row.spec != *spec {
                return Err(Refusal::SessionClosed);
            }
            if *other < id && row.spec.class == spec.class && !row.detached {
                earlier.push(*number);
            }
        }
        Ok(earlier)
    }

    fn missed_notifications(&self, number: SessionRef, mut listed: BTreeSet<LeaseId>) -> Resumed {
        let mut cancelled = Vec::new();
        for (lease, job) in self.leases_of(number) {
            if listed.remove(&lease) && self.jobs[job].cancel_asked {
                cancelled.push(lease);
            }
        }
        Resumed {
            lost: listed.into_iter().collect(),
            cancelled,
            drained: self.sessions[number].row.drained,
        }
    }

    /// Returns whether a running job's worker has no stream on which it could send a heartbeat.
    pub(crate) fn is_reconnecting(&self, job: JobRef) -> bool {
        let run = self.jobs[job].run.as_ref();
        run.is_some_and(|run| self.sessions[run.session].row.released.is_some())
    }

    /// Postpones a heartbeat timeout that is about to expire. Restarting it instead would hide a handler that hangs
    /// behind a proxy that ends its stream regularly.
    pub(crate) fn await_heartbeat(&mut self, job: JobRef) {
        let earliest = self.meta.now + HEARTBEAT_GRACE;
        let row = self.long.leases.get(&self.jobs[job].spec.id);
        if let Some(row) = row.filter(|row| (1..earliest).contains(&row.until)) {
            self.arm_lease(job, row.silence, earliest);
        }
    }

    pub(super) fn release_session(&mut self, id: SessionId, received: LogIndex) -> Result<(), Refusal> {
        self.needs(Feature::ResumableSessions)?;
        if let Some(number) = self.session_of.get(&id).copied() {
            self.quiet_session(id);
            self.change_session(number, |session| {
                // The session may have been opened below this feature level.
                session.row.resumable = true;
                session.row.released.get_or_insert(received);
            });
        }
        Ok(())
    }
}
