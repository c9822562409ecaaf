//! The simulated replicated log, with one leader and majority commit.
//!
//! All nodes hold prefixes of one log. On a leader change, entries that the new leader lacks are truncated everywhere
//! at once. The election rules guarantee that none of them is committed.

use std::rc::Rc;

use muster_core::{Command, CommandBatch, Event, LEVEL_MAX, LeaseCommand, LogIndex, Reply};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::history::{self, Applied, FaultKind, Micros, Record, effects};
use crate::sim::bug::LogBug;
use crate::sim::handler::learned_steps;
use crate::sim::schedules;
use crate::sim::workers::WorkerEvent;
use crate::sim::world::{Origin, SimEvent, World};
use crate::workload::mix;

const BEAT: Micros = 10_000;
const FLUSH_AFTER: Micros = 1_500;
const ELECTION_AFTER: Micros = 150_000;
/// The number of log entries between two checks of a simulated node's counters and indexes against its jobs.
const RECOUNT_EVERY: u64 = 211;
/// The time after which a silent worker session is considered lost, in milliseconds.
pub(crate) const TTL_MS: u64 = 1_500;

/// An entry of the simulated Raft log.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) term: u64,
    /// The leader that created the entry.
    by: usize,
    pub(crate) batch: CommandBatch,
    origins: Vec<Origin>,
    digest: u64,
}

impl World<'_> {
    /// Returns whether both nodes are running and can reach each other. During an outage, no node can be reached.
    pub(crate) fn linked(&self, one: usize, other: usize) -> bool {
        if self.outages > 0 {
            return false;
        }
        let (one, other) = (&self.nodes[one], &self.nodes[other]);
        one.is_running() && other.is_running() && one.side == other.side
    }

    fn has_quorum(&self, node: usize) -> bool {
        let side = (0..self.nodes.len()).filter(|other| self.linked(node, *other)).count();
        side * 2 > self.nodes.len()
    }

    /// Returns the leader if it is running and can reach a majority.
    pub(crate) fn leader_with_quorum(&self) -> Option<usize> {
        self.leader.filter(|leader| self.has_quorum(*leader))
    }

    pub(crate) fn beat(&mut self) {
        self.beats += 1;
        self.after(BEAT, SimEvent::Beat);
        let Some(leader) = self.leader_with_quorum() else {
            let since = *self.leaderless.get_or_insert(self.now);
            if self.now - since >= ELECTION_AFTER {
                self.vote(None);
            }
            return;
        };
        if self.leaderless.take().is_some() {
            // The leader has regained its quorum.
            self.last_seen.clear();
            self.append(vec![(LeaseCommand::ExtendAfterOutage.into(), Origin::Internal)]);
        }
        for node in 0..self.nodes.len() {
            if node == leader || !self.linked(node, leader) {
                continue;
            }
            if self.nodes[node].held < self.log.len() as LogIndex {
                self.replicate(node);
            }
            if self.nodes[node].committed < self.commit {
                self.send_commit_index(node);
            }
        }
        let due = self.nodes[leader].core.next_due();
        let caught_up = self.nodes[leader].applied() == self.log.len() as LogIndex;
        if caught_up && due.is_some_and(|due| due <= self.clock(leader)) {
            self.append(vec![(Command::Tick, Origin::Internal)]);
        }
        if caught_up {
            self.tick_schedules(leader);
            self.run_redrives(leader);
        }
        if self.beats.is_multiple_of(10) {
            self.watch_sessions(leader);
        }
    }

    /// Holds a simulated election among the nodes other than `not`, and makes the winner the leader. Returns `false` if
    /// no node can win.
    pub(crate) fn vote(&mut self, not: Option<usize>) -> bool {
        let quorum = self.nodes.len() / 2 + 1;
        let mut eligible: Vec<usize> = Vec::new();
        for node in (0..self.nodes.len()).filter(|node| Some(*node) != not) {
            let any = self.bug == Some(LogBug::VoteIgnoresLog);
            let behind =
                |other: &usize| self.linked(node, *other) && (any || self.nodes[*other].held <= self.nodes[node].held);
            if (0..self.nodes.len()).filter(behind).count() >= quorum {
                eligible.push(node);
            }
        }
        if eligible.is_empty() {
            return false;
        }
        let winner = self.rng.pick(&eligible);
        self.elect(winner);
        true
    }

    /// Makes a node the leader.
    pub(crate) fn elect(&mut self, node: usize) {
        self.term += u64::from(self.term == 0 || self.bug != Some(LogBug::TermNotRaised));
        let term = self.term;
        self.leader = Some(node);
        self.leaderless = None;
        self.pending.clear();
        let held = self.nodes[node].held;
        self.log.truncate(held as usize);
        for other in &mut self.nodes {
            other.held = other.held.min(held);
        }
        self.last_seen.clear();
        self.note(|at| {
            Record::Leader(history::Leader {
                at,
                node: node as u64,
                term,
            })
        });
        // A new cluster starts at the highest feature level that its members support.
        let level = Command::SetLevel { level: LEVEL_MAX };
        let mut first = Vec::new();
        if self.log.is_empty() {
            first.push((level, Origin::Internal));
            first.extend(schedules::first());
        } else {
            first.push((LeaseCommand::ExtendAfterOutage.into(), Origin::Internal));
        }
        self.append(first);
        self.ready_from = self.log.len() as LogIndex;
    }

    /// Forwards commands from the node `via` to the leader, if it is reachable.
    pub(crate) fn deliver(&mut self, via: usize, commands: Vec<(Command, Origin)>) {
        let Some(leader) = self.leader.filter(|leader| self.linked(via, *leader)) else {
            if self.nodes[via].is_running() {
                self.effect(FaultKind::Partition);
            }
            return;
        };
        for (command, origin) in commands {
            if let Some((command, origin)) = self.search_history(leader, command, origin) {
                self.pending.push((command, origin));
            }
        }
        if !self.flush_due {
            self.flush_due = true;
            self.after(FLUSH_AFTER, SimEvent::Flush);
        }
    }

    pub(crate) fn flush(&mut self) {
        self.flush_due = false;
        let pending = std::mem::take(&mut self.pending);
        if self.leader.is_none_or(|leader| !self.nodes[leader].is_running()) {
            return;
        }
        if !pending.is_empty() {
            self.append(pending);
        }
    }

    /// Appends an entry to the leader's log and replicates it.
    pub(crate) fn append(&mut self, commands: Vec<(Command, Origin)>) {
        let Some(leader) = self.leader else { return };
        let (commands, origins): (Vec<_>, Vec<_>) = commands.into_iter().unzip();
        if self.nodes[leader].skew != 0 && !commands.is_empty() {
            self.effect(FaultKind::ClockJump);
        }
        self.stats.commands += commands.len() as u64;
        let batch = CommandBatch {
            stamped_at: self.clock(leader),
            commands,
            memory: self.nodes[leader]
                .core
                .memory_budget_for_entry(self.memory_budget(), self.backlog_limit()),
        };
        let digest = if self.facts.is_some() { digest(&batch) } else { 0 };
        self.log.push(Rc::new(Entry {
            term: self.term,
            by: leader,
            batch,
            origins,
            digest,
        }));
        self.nodes[leader].held = self.log.len() as LogIndex;
        for node in (0..self.nodes.len()).filter(|node| *node != leader) {
            self.replicate(node);
        }
    }

    fn replicate(&mut self, node: usize) {
        if let Some(trip) = self.message_latency() {
            self.after(trip, SimEvent::Ack(node, self.log.len() as LogIndex, self.term));
        }
    }

    fn send_commit_index(&mut self, node: usize) {
        if let Some(trip) = self.message_latency() {
            self.after(trip, SimEvent::Learn(node, self.commit, self.term));
        }
    }

    /// Handles a follower's acknowledgement that it has the log up to index `upto`.
    pub(crate) fn acknowledged(&mut self, node: usize, upto: LogIndex, term: u64) {
        let Some(leader) = self.leader.filter(|_| term == self.term) else {
            return;
        };
        if !self.linked(node, leader) {
            self.unreachable(node);
            return;
        }
        self.nodes[node].held = self.nodes[node].held.max(upto);
        let mut held: Vec<LogIndex> = self.nodes.iter().map(|node| node.held).collect();
        held.sort_unstable();
        let quorum = if self.bug == Some(LogBug::AckBeforeQuorum) {
            held.len() - 1
        } else {
            (held.len() - 1) / 2
        };
        let majority = held[quorum];
        if majority <= self.commit {
            return;
        }
        self.commit = majority;
        self.nodes[leader].committed = majority;
        self.apply(leader);
        for other in (0..self.nodes.len()).filter(|other| *other != leader) {
            self.send_commit_index(other);
        }
    }

    fn unreachable(&mut self, node: usize) {
        if self.nodes[node].frozen {
            self.effect(FaultKind::Pause);
        } else if self.nodes[node].up {
            self.effect(FaultKind::Partition);
        }
    }

    pub(crate) fn learned(&mut self, node: usize, upto: LogIndex, term: u64) {
        let Some(leader) = self.leader.filter(|_| term == self.term) else {
            return;
        };
        if !self.linked(node, leader) {
            self.unreachable(node);
            return;
        }
        let known = &mut self.nodes[node];
        known.committed = known.committed.max(upto.min(known.held));
        self.apply(node);
    }

    /// Applies the entries that a node knows to be committed.
    pub(crate) fn apply(&mut self, node: usize) {
        loop {
            let index = self.nodes[node].applied() + 1;
            if index > self.nodes[node].committed.min(self.nodes[node].held) {
                return;
            }
            let entry = Rc::clone(&self.log[index as usize - 1]);
            self.apply_entry(node, index, &entry);
        }
    }

    fn apply_entry(&mut self, node: usize, index: LogIndex, entry: &Entry) {
        let skipped = self.leader != Some(node) && index.is_multiple_of(89) && self.bug == Some(LogBug::EntrySkipped);
        let twice = index == self.nodes[node].applied_at_start + 1 && self.bug == Some(LogBug::AppliedTwice);
        let core = &mut self.nodes[node].core;
        let commands = entry.batch.commands.len() as u64;
        if twice && commands > 0 {
            core.apply(index, entry.batch.clone());
        }
        let mut applied = if commands == 0 || skipped {
            core.skip(index);
            muster_core::Applied::default()
        } else {
            core.apply(index, entry.batch.clone())
        };
        self.stats.applied += commands;
        let first = self.hashes.len() < index as usize;
        let hash = core.meta().hash;
        if first {
            self.hashes.push(hash);
            self.trace = mix(self.trace ^ hash);
            if let Err(fault) = self.check_residency(node, index, &entry.batch, &applied) {
                self.failures.push(format!("residency: at index {index}: {fault}"));
            }
        } else if self.hashes[index as usize - 1] != hash && self.facts.is_none() {
            self.failures
                .push(format!("I28: node {node} differs from another at index {index}"));
        }
        if self.facts.is_some() {
            let core = &self.nodes[node].core;
            let now = core.meta().now;
            let counted = index.is_multiple_of(64);
            // Duplicates are detected by the position of each request's first occurrence, independently of the core.
            let requests = &mut self.requests;
            for (position, command) in entry.batch.commands.iter().enumerate() {
                // A rejected workflow retry does not use up its request id.
                if let Command::Once { request, command, .. } = command
                    && (!command.is_workflow_retry()
                        || matches!(applied.replies.get(position), Some(Reply::WorkflowRetried { .. })))
                {
                    requests.entry(*request).or_insert((index, position));
                }
            }
            let repeat = |position, request| requests.get(&request) != Some(&(index, position));
            // Recording effects is slow, so only some runs record them on all nodes for comparison.
            let effects = if first || self.options.seed % 4 == 1 {
                effects(core, &entry.batch.commands, &applied, repeat, counted)
            } else {
                Vec::new()
            };
            let life = self.nodes[node].life;
            let (term, digest) = (entry.term, entry.digest);
            self.note(|at| {
                Record::Applied(Applied {
                    at,
                    node: node as u64,
                    life,
                    index,
                    term,
                    digest,
                    now,
                    hash,
                    effects,
                })
            });
        }
        let ours = self.leader == Some(node) && entry.by == node && entry.term == self.term;
        for event in applied.events {
            self.route(node, index, first, event);
        }
        if ours && self.bug == Some(LogBug::RepliesSwapped) {
            swap_replies(&mut applied.replies);
        }
        if ours {
            for ((origin, reply), command) in entry.origins.iter().zip(applied.replies).zip(&entry.batch.commands) {
                self.answer(node, index, *origin, reply, command);
            }
        }
        self.check_memory(node);
        self.checkpoint_and_recount(node, index);
    }

    /// At intervals of log indexes, writes a simulated node's changed rows to its disk and checks the invariants of its
    /// state machine.
    fn checkpoint_and_recount(&mut self, node: usize, index: LogIndex) {
        // The interval varies by seed, and by node so that the nodes write their checkpoints at different indexes.
        let every = (12 << (self.options.seed % 5)) + 7 * node as u64;
        let recounts = self.options.judged && self.options.recounts;
        if index.is_multiple_of(every) {
            let compare = recounts && index.is_multiple_of(every * 16);
            if let Err(fault) = self.nodes[node].checkpoint(compare) {
                self.failures
                    .push(format!("checkpoint: node {node} at index {index}: {fault}"));
            }
        }
        if recounts
            && (index + node as u64).is_multiple_of(RECOUNT_EVERY)
            && let Err(fault) = self.nodes[node].core.check_invariants()
        {
            self.failures
                .push(format!("recount: node {node} at index {index}: {fault}"));
        }
    }

    /// Delivers an event from a node's state machine to the simulated worker that it concerns, or to the simulated
    /// history of finished jobs.
    fn route(&mut self, node: usize, index: LogIndex, first: bool, event: Event) {
        match event {
            Event::Assigned(assignment) => {
                if let Some(worker) = self.worker_at(node, assignment.session) {
                    self.send_worker(worker, WorkerEvent::Start(assignment));
                }
            }
            Event::CancelAsked { session, lease, .. } => {
                if let Some(worker) = self.worker_at(node, session) {
                    self.send_worker(worker, WorkerEvent::Stop(lease.fence(), true));
                }
            }
            Event::LeaseRevoked { session, lease, .. } => {
                if let Some(worker) = self.worker_at(node, session) {
                    self.send_worker(worker, WorkerEvent::Stop(lease.fence(), false));
                }
            }
            Event::HistoryRemoved(removal) if first => self.removals.push(removal),
            Event::CallMerged(row) if first => {
                self.merged.insert(row.spec.id, row);
            }
            Event::JobEnded(row) if first => {
                let id = row.spec.id;
                if let Some(key) = &row.spec.idempotency_key {
                    self.ended_keys.insert((row.spec.tenant.clone(), key.clone()), id);
                }
                if row.state == muster_core::JobState::Dead {
                    self.dead.push(id);
                }
                if self.ended.insert(id, row).is_some() && self.options.recounts {
                    self.failures
                        .push(format!("history: job {id} ended twice, again at index {index}"));
                }
            }
            _ => {}
        }
    }

    fn answer(&mut self, leader: usize, index: LogIndex, origin: Origin, reply: Reply, command: &Command) {
        match origin {
            Origin::Call { client, number } => self.answer_call(leader, index, (client, number), reply, command),
            Origin::Report { worker, job, fence } => {
                if let Reply::Reported(replies) = reply {
                    let accepted = !matches!(replies.first(), Some(muster_core::ReportReply::LeaseLost) | None);
                    self.send_worker(worker, WorkerEvent::ReportAck { job, fence, accepted });
                }
            }
            Origin::Open { worker, session } => {
                let open = !matches!(reply, Reply::Refused(_));
                if let Reply::Resumed(missed) = &reply {
                    for (leases, cancel) in [(&missed.lost, false), (&missed.cancelled, true)] {
                        for lease in leases {
                            self.send_worker(worker, WorkerEvent::Stop(lease.fence(), cancel));
                        }
                    }
                }
                self.send_worker(worker, WorkerEvent::Opened(session, open));
            }
            Origin::Confirm { worker, fence } => {
                let accepted = matches!(reply, Reply::StartConfirmed { .. });
                self.send_worker(worker, WorkerEvent::Confirmed(fence, accepted));
            }
            Origin::Step { worker, fence, request } => {
                let steps = learned_steps(command, reply);
                self.send_worker(worker, WorkerEvent::StepReply(fence, request, steps));
            }
            Origin::Internal => {}
        }
    }

    /// Heals all nodes, commits the whole log and applies it on every node.
    pub(crate) fn settle(&mut self) {
        for node in 0..self.nodes.len() {
            if !self.nodes[node].up
                && let Err(fault) = self.nodes[node].restart()
            {
                self.failures.push(format!("restore: node {node}: {fault}"));
                return;
            }
            self.nodes[node].frozen = false;
            self.nodes[node].side = 0;
        }
        if self.leader.is_none() && !self.vote(None) {
            self.failures.push("no node can lead".into());
            return;
        }
        let all = self.log.len() as LogIndex;
        self.commit = all;
        for node in 0..self.nodes.len() {
            self.nodes[node].held = all;
            self.nodes[node].committed = all;
            self.apply(node);
        }
    }
}

/// Swaps the replies to the first two accepted enqueues of an entry, which implements the deliberate bug
/// `RepliesSwapped`.
fn swap_replies(replies: &mut [Reply]) {
    let accepted = replies
        .iter()
        .enumerate()
        .filter(|(_, reply)| matches!(reply, Reply::Enqueued(_)));
    let first: Vec<usize> = accepted.map(|(at, _)| at).take(2).collect();
    if let [one, other] = first[..] {
        replies.swap(one, other);
    }
}

/// Returns the digest of an entry's contents.
fn digest(batch: &CommandBatch) -> u64 {
    xxh3_64_with_seed(format!("{:?}", batch.commands).as_bytes(), batch.stamped_at)
}
