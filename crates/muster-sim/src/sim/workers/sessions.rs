//! Opens, resumes and ends the sessions of simulated workers.

use muster_core::{Command, Detachment, LeaseCommand, LeaseId, SessionId, SessionSpec};

use super::{WorkerEvent, confirms_starts, resumes};
use crate::sim::log::TTL_MS;
use crate::sim::script::Mode;
use crate::sim::world::{Origin, SimEvent, World};
use crate::workload::mix;

impl World<'_> {
    pub(super) fn connect(&mut self, number: usize) {
        let gateway = self.rng.below(self.nodes.len() as u64) as usize;
        let retry = WorkerEvent::Connect(self.workers[number].incarnation);
        if !self.nodes[gateway].is_running() {
            self.after(20_000, SimEvent::Work(number, retry));
            return;
        }
        let seed = self.options.seed;
        let worker = &mut self.workers[number];
        if worker.session.is_none() {
            worker.connections += 1;
            if !resumes(number) || worker.first_connection == 0 {
                worker.first_connection = worker.connections;
            }
            let id = mix(seed ^ mix(worker.first_connection << 8 | number as u64));
            worker.session = Some(SessionId(u128::from(id) << 32 | u128::from(worker.connections)));
            worker.opened = false;
            worker.credit_total = 0;
            worker.gateway = gateway;
        }
        let (Some(session), gateway) = (worker.session, worker.gateway) else {
            return;
        };
        let spec = SessionSpec {
            session,
            node: gateway as u64,
            worker: worker.name.clone(),
            class: worker.class.clone(),
            ttl: TTL_MS,
            proposed_after: self.nodes[gateway].applied(),
            confirms_starts: confirms_starts(number),
        };
        let command = if resumes(number) {
            // The worker also lists a neighbour's leases, which the cluster must not move.
            let fences = self.workers[number - 1..=number]
                .iter()
                .flat_map(|worker| worker.runs.keys());
            let leases = fences.copied().map(LeaseId::from_fence).collect();
            LeaseCommand::Resume { session: spec, leases }.into()
        } else {
            Command::OpenSession(Box::new(spec))
        };
        self.worker_of.insert(session, number);
        let origin = Origin::Open {
            worker: number,
            session,
        };
        self.propose(gateway, command, origin);
        self.after(300_000, SimEvent::Work(number, WorkerEvent::Opened(session, false)));
    }

    pub(super) fn opened(&mut self, number: usize, open: bool) {
        let worker = &mut self.workers[number];
        if worker.opened {
            return;
        }
        if !open {
            // The request timed out or was rejected, so start again with a new session.
            self.disconnect(number);
            return;
        }
        worker.opened = true;
        // Attempts from an earlier session occupy their slots until they finish.
        let running = worker.runs.values().filter(|run| run.outcome.is_none());
        let taken = running.map(|run| run.slots).sum();
        worker.credit_total = worker.capacity.saturating_sub(taken);
        self.send_credits(number);
    }

    pub(super) fn send_credits(&mut self, number: usize) {
        let worker = &self.workers[number];
        let Some(session) = worker.session else { return };
        let command = Command::Report {
            session,
            results: Vec::new(),
            credit_total: worker.credit_total,
        };
        self.propose(worker.gateway, command, Origin::Internal);
    }

    /// Drops the worker's stream and schedules a reconnection. Its attempts keep running.
    pub(crate) fn disconnect(&mut self, number: usize) {
        let worker = &mut self.workers[number];
        worker.session = None;
        worker.opened = false;
        worker.suspects.clear();
        let incarnation = worker.incarnation;
        self.after(10_000, SimEvent::Work(number, WorkerEvent::Connect(incarnation)));
    }

    /// Performs the leader's session checks. Sessions that have been silent for too long are declared lost, and their
    /// workers reconnect.
    pub(crate) fn watch_sessions(&mut self, leader: usize) {
        let mut lost = Vec::new();
        let mut vouched = Vec::new();
        let mut short = Vec::new();
        let mut drained = Vec::new();
        for view in self.nodes[leader].core.sessions() {
            let id = view.row.spec.session;
            let node = view.row.spec.node as usize;
            let alive = self
                .worker_at(node, id)
                .filter(|worker| self.workers[*worker].frozen_until <= self.now);
            let last_seen = *self.last_seen.entry(id).or_insert(self.now);
            if let Some(worker) = alive.filter(|_| self.linked(leader, node)) {
                self.last_seen.insert(id, self.now);
                vouched.push(id);
                drained.extend(view.row.drained.then_some(worker));
                if self.workers[worker].credit_total > view.row.credit_total {
                    short.push(worker);
                }
            } else if self.now - last_seen > TTL_MS * 1000 {
                lost.push(id);
            }
        }
        for session in lost {
            self.deliver(leader, vec![(Command::LoseSession { session }, Origin::Internal)]);
        }
        // A supervisor restarts a drained worker.
        for worker in drained {
            self.workers[worker].first_connection = 0;
            self.lose_stream(worker, 0);
        }
        for worker in short {
            self.send_credits(worker);
        }
        if self.beats.is_multiple_of(100) {
            self.deliver(leader, vec![(Command::Vouch { sessions: vouched }, Origin::Internal)]);
            self.disconnect_closed_sessions(leader);
        }
    }

    /// Disconnects the workers whose sessions the cluster has closed.
    fn disconnect_closed_sessions(&mut self, leader: usize) {
        let open: Vec<SessionId> = self.nodes[leader]
            .core
            .sessions()
            .iter()
            .map(|view| view.row.spec.session)
            .collect();
        for number in 0..self.workers.len() {
            let worker = &self.workers[number];
            let gone = worker.opened && worker.session.is_some_and(|session| !open.contains(&session));
            if gone && worker.up && worker.frozen_until <= self.now && self.linked(leader, worker.gateway) {
                self.disconnect(number);
            }
        }
    }

    /// Drops the worker streams of a node that was killed.
    pub(crate) fn drop_streams(&mut self, node: usize) {
        for number in 0..self.workers.len() {
            let worker = &self.workers[number];
            if worker.up
                && worker.gateway == node
                && let Some(session) = worker.session
            {
                // A simulated leader measures silence from its election, and in this mode no leader lasts long enough
                // to time the session out.
                if self.options.mode == Mode::Ticks {
                    let lost = vec![(Command::LoseSession { session }, Origin::Internal)];
                    self.after(700_000, SimEvent::Deliver(node, lost));
                }
                self.disconnect(number);
            }
        }
    }

    /// Ends a worker's stream in one of three ways: the worker closes its session cleanly, it detaches and keeps its
    /// leases like a polling worker, or the stream breaks. Returns `false` if the worker had no stream.
    pub(crate) fn lose_stream(&mut self, number: usize, seed: u64) -> bool {
        let worker = &self.workers[number];
        let Some(session) = worker.session.filter(|_| worker.up && worker.opened) else {
            return false;
        };
        let gateway = worker.gateway;
        if seed % 3 == 1 {
            let leases = worker.runs.keys().copied().map(LeaseId::from_fence).collect();
            let detachment = Detachment {
                session,
                leases,
                lease_for: 1_000,
            };
            self.propose(gateway, Command::Detach(Box::new(detachment)), Origin::Internal);
        } else if seed.is_multiple_of(3) {
            self.propose(gateway, Command::QuietSession { session }, Origin::Internal);
            self.after(
                3_000,
                SimEvent::Deliver(gateway, vec![(Command::CloseSession { session }, Origin::Internal)]),
            );
        } else if resumes(number) {
            self.propose(
                gateway,
                LeaseCommand::Release { session, received: 0 }.into(),
                Origin::Internal,
            );
        }
        self.disconnect(number);
        true
    }
}
