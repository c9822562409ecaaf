//! Workers that poll with `FetchJobs`.
//!
//! A fetch is one command with a session of its own, which lives as long as its leases. In addition, each polling worker has a
//! *poller*: a session without slots that outlasts its calls by a minute. The poller keeps the worker's class matched with the lanes,
//! so that a node can see without a log entry whether a fetch would find jobs, and it makes the worker visible between calls.

use std::collections::BTreeSet;

use super::Detachment;
use super::lease::check_lease_for;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::command::{SessionSpec, WorkerClass};
use crate::protocol::command_size::session_bytes;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{LeaseId, Millis, Name, SessionId, Timestamp};
use crate::protocol::reply::{Assignment, Refusal};
use crate::ranges::RESULT_BYTES_MAX;
use crate::step::Step;
use crate::storage::row::SessionRow;
use crate::workflow::{PARENT_RESULTS_MAX, ParentEnd};

/// How long the session that represents a polling worker between calls (its poller) is retained after its last fetch
/// command. A worker without jobs renews its poller after half of this time.
pub(crate) const POLLER_TTL: Millis = 60_000;
/// The memory limit for all pollers (the sessions that represent polling workers between calls). Above it, the oldest
/// pollers are removed early.
const POLLERS_BYTES_MAX: usize = 16 << 20;
/// The maximum total size of the jobs in one `FetchJobs` response. The first job is returned even if it is larger.
const FETCH_BYTES_MAX: u64 = 1 << 20;

/// The expiry times and memory usage of pollers: the sessions without slots that represent polling workers between
/// calls.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Pollers {
    by_expiry: BTreeSet<(Timestamp, SessionId)>,
    bytes: usize,
}

impl Pollers {
    pub(crate) fn add(&mut self, row: &SessionRow) {
        if row.poller {
            self.by_expiry.insert((row.vouched_at + POLLER_TTL, row.spec.session));
            self.bytes += memory(row);
        }
    }

    pub(crate) fn remove(&mut self, row: &SessionRow) {
        if row.poller {
            self.by_expiry.remove(&(row.vouched_at + POLLER_TTL, row.spec.session));
            self.bytes -= memory(row);
        }
    }

    pub(crate) fn first_expiry(&self) -> Option<Timestamp> {
        self.by_expiry.first().map(|(at, _)| *at)
    }
}

/// Estimates the memory usage of the session that represents a polling worker. The row, the class and the fleet each
/// have a list of the worker's kinds.
fn memory(row: &SessionRow) -> usize {
    1_024 + 4 * session_bytes(&row.spec)
}

/// Returns the id of the session that represents a polling worker between calls (its poller). The id ignores the number
/// of slots, which changes from call to call.
pub fn poller_id(worker: &Name, class: &WorkerClass) -> SessionId {
    let identity = (worker, &class.tenants, &class.queues, &class.kinds, &class.labels);
    let half = |part: u8| u128::from(digest(&(part + 2 * u8::from(class.sqs_only), identity)));
    SessionId(half(0) << 64 | half(1))
}

impl Core {
    pub(super) fn fetch(&mut self, mut spec: SessionSpec, lease_for: Millis) -> Result<(), Refusal> {
        check_lease_for(lease_for)?;
        let (session, slots) = (spec.session, spec.class.slots);
        if self.session_of.contains_key(&session) {
            return Ok(());
        }
        self.check_not_closed(&spec)?;
        spec.class.slots = self.renew_poller(&spec);
        self.open_session(spec)?;
        let number = self.session_of[&session];
        self.add_credits(number, slots.into());
        self.assign();
        self.settle_fetch(number);
        let leases = self.leases_for_one_response(session);
        self.detach(&Detachment {
            session,
            leases,
            lease_for,
        })?;
        Ok(())
    }

    pub(super) fn fetch_repeatably(&mut self, spec: SessionSpec, lease_for: Millis) -> Result<(), Refusal> {
        self.needs(Feature::SqsQueues)?;
        check_lease_for(lease_for)?;
        let id = spec.session;
        if let Some(number) = self.session_of.get(&id).copied() {
            for (_, job) in self.leases_of(number) {
                self.keep_without_session(job, lease_for);
            }
            return Ok(());
        }
        if spec.proposed_after >= self.meta.closed_floor {
            self.meta.closed.retain(|closed| closed.session != id);
        }
        self.fetch(spec, lease_for)?;
        // A session with this id that was removed since the last checkpoint still has a stored row.
        self.sessions[self.session_of[&id]].written = self.dirty.sessions.deleted.remove(&id);
        Ok(())
    }

    fn leases_for_one_response(&self, session: SessionId) -> Vec<LeaseId> {
        let mut bytes = 0;
        let jobs = self.assignments(session).into_iter().enumerate();
        let fitting = jobs.take_while(|(at, job)| {
            bytes += data_bytes(job)
                + if self.has(Feature::Pacing) {
                    omitted_bytes(job)
                } else {
                    0
                };
            *at == 0 || bytes <= FETCH_BYTES_MAX
        });
        fitting.map(|(_, job)| job.lease).collect()
    }

    /// Creates or renews the session that represents a polling worker between calls. Returns the slots of its class:
    /// the most that the worker has offered, so that a worker whose free slots vary still has one class.
    fn renew_poller(&mut self, fetch: &SessionSpec) -> u32 {
        let (id, now) = (poller_id(&fetch.worker, &fetch.class), self.meta.now);
        self.effects.note(Effect::Vouched, id.0 as u64, now);
        if let Some(number) = self.session_of.get(&id).copied() {
            let row = &mut self.sessions[number].row;
            let slots = row.spec.class.slots;
            if slots >= fetch.class.slots {
                self.long.pollers.remove(row);
                // Purging a tenant drains its workers, but a new tenant of that name may be polled.
                (row.vouched_at, row.drained) = (now, false);
                self.long.pollers.add(row);
                self.mark_session(number);
                return slots;
            }
            self.drop_session(number);
        }
        let spec = SessionSpec {
            session: id,
            node: 0,
            ..fetch.clone()
        };
        let row = SessionRow {
            quiet: true,
            detached: true,
            poller: true,
            ..SessionRow::opened(spec, now)
        };
        // A poller that was removed since the last checkpoint still has a stored row.
        let written = self.dirty.sessions.deleted.remove(&id);
        let number = self.add_session(row, written);
        self.mark_session(number);
        while self.long.pollers.bytes > POLLERS_BYTES_MAX && self.expire_poller(Timestamp::MAX) {}
        fetch.class.slots
    }

    /// Removes the oldest session that represents a polling worker between calls, if it expires by `now`. Returns
    /// whether a session was removed.
    pub(crate) fn expire_poller(&mut self, now: Timestamp) -> bool {
        let due = self.long.pollers.by_expiry.first().filter(|(at, _)| *at <= now);
        let number = due.and_then(|(_, id)| self.session_of.get(id).copied());
        number.and_then(|number| self.drop_session(number)).is_some()
    }

    pub(super) fn abandon_fetch(&mut self, session: SessionId) {
        match self.session_of.get(&session).copied() {
            Some(number) if self.is_detached(session) => {
                for (lease, job) in self.leases_of(number) {
                    self.revoke_undelivered(session, lease, job);
                }
            }
            Some(_) => {}
            // The fetch may still be in flight.
            None => self.remember_as_closed(session),
        }
    }

    /// Returns a lower bound on the number of jobs that a polling worker's fetch with `slots` slots could try to start.
    /// Returns `None` if `poller`, the session that represents the worker, must first be created or renewed by a fetch.
    pub fn fetchable(&self, poller: SessionId, slots: u32, now: Timestamp) -> Option<u64> {
        let session = &self.sessions[*self.session_of.get(&poller)?];
        let is_current = now < session.row.vouched_at + POLLER_TTL / 2 && session.row.spec.class.slots >= slots;
        is_current.then(|| self.startable(session.class, slots))
    }

    /// Returns the jobs that a session holds, in the order in which they were leased.
    pub fn assignments(&self, session: SessionId) -> Vec<Assignment> {
        let leases = self.session_of.get(&session).map(|number| self.leases_of(*number));
        let jobs = leases.unwrap_or_default().into_iter();
        jobs.filter_map(|(_, job)| self.assignment(job)).collect()
    }
}

fn data_bytes(job: &Assignment) -> u64 {
    // A step without an index was stored at a lower feature level, where only its result counts.
    let step_bytes = |step: &Step| {
        if step.index == 0 {
            step.result.len()
        } else {
            step.encoded_bytes()
        }
    };
    let steps: usize = job.steps.iter().map(step_bytes).sum();
    let parents: usize = job.parents.iter().map(ParentEnd::bytes).sum();
    job.spec.bytes() + job.spec.bytes_to_fetch() + (job.checkpoint.len() + steps + parents) as u64
}

/// Returns an upper bound on the size of the parents' results that a node adds to a job from the history.
fn omitted_bytes(job: &Assignment) -> u64 {
    let omitted = job.parents.iter().filter(|parent| parent.left_out).count();
    (omitted * RESULT_BYTES_MAX).min(PARENT_RESULTS_MAX) as u64
}
