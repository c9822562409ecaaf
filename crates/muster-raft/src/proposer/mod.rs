//! Proposes commands to the log.
//!
//! The leader encodes all waiting commands as one entry. The next batch forms while the current entry is synced, and
//! during a short wait for returning callers ([`linger`]). A follower forwards groups in the same way, without that wait.
//! Small groups do not wait for a slow commit ([`pipeline`]).
//! A failed group is retried while its callers wait, which is safe because all commands are idempotent.

mod admission;
mod call;
mod capacity;
mod entry;
mod flood;
mod forward;
mod gather;
mod linger;
mod proposed;
mod slices;
mod submit;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use muster_core::{MemoryBudget, NodeId};
use muster_failpoint::failpoint;
use muster_proto::peer as wire;
use parking_lot::Mutex;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use admission::{Admission, for_jobs};
#[cfg(test)]
pub(crate) use call::testing;
pub(crate) use call::{Call, CallResult, Full, ProposalStatus, has_new_jobs, new_jobs};
pub(crate) use submit::Submitter;
pub(crate) use waiting::Line;

use crate::error::Waits;
use crate::node::Started;
use crate::options::RaftOptions;
use crate::peer::Channels;
use crate::pipeline;
pub(crate) use crate::proposer::capacity::Capacity;
use crate::proposer::flood::FloodLimit;
use crate::proposer::forward::LeaderLink;
use crate::proposer::gather::{Destination, SMALL_GROUP_BYTES, Size};
use crate::proposer::linger::Linger;
pub(crate) use crate::proposer::proposed::Proposed;
use crate::proposer::waiting::Waiting;
use crate::status::contact::Contact;
use crate::status::leadership::CurrentLeader;
use crate::storage::{AppliedState, lock_yielding};
use crate::time::clock::ReplicatedClock;
use crate::types::OpenRaft;

/// The number of log entries that may be in flight even if few commands are waiting. The same limit applies to the
/// requests on each stream that forwards commands to the leader.
const SMALL_IN_FLIGHT: usize = 2;
/// The number of waiting commands at which an additional log entry in flight is worth its disk sync.
const LARGE_BATCH_COMMANDS: usize = 256;
/// The maximum number of large requests in flight on each stream that forwards commands to the leader.
const FORWARDS_MAX: usize = 8;
/// The delay before the proposer retries calls that Raft or the leader returned, unless the leader changes first.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The interval at which the proposer removes queued calls whose callers are no longer waiting.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);

/// An event that reports to the proposer the outcome of a log entry, or of commands forwarded to the leader.
pub(crate) enum Signal {
    EntryApplied { items: usize, probe: Option<Instant> },
    EntryReturned { calls: Vec<Call> },
    LinkReplied { generation: u64, reply: wire::ProposeReply },
    LinkEnded { generation: u64 },
}

/// The task that batches calls and proposes or forwards them. Each node runs one on its Raft thread.
pub(crate) struct Proposer {
    options: RaftOptions,
    raft: OpenRaft,
    channels: Channels,
    lead: watch::Receiver<CurrentLeader>,
    calls: UnboundedReceiver<Call>,
    signals: (UnboundedSender<Signal>, UnboundedReceiver<Signal>),
    waiting: Waiting,
    swept_at: Instant,
    entries_in_flight: usize,
    flood_limit: FloodLimit,
    linger: Linger,
    /// The time until which queued calls are held back, so that more can arrive and share a log entry.
    linger_until: Option<Instant>,
    /// The time at which the last group was proposed or forwarded.
    sent_at: Instant,
    /// The number of jobs, reports and other commands in that group.
    sent_items: usize,
    link: Option<LeaderLink>,
    links_opened: u64,
    pause_until: Option<Instant>,
    clock: Arc<ReplicatedClock>,
    state: Arc<Mutex<AppliedState>>,
    proposed: Proposed,
    capacity: Capacity,
    last_budget: Option<MemoryBudget>,
    /// The time at which an entry proposed by this node was last applied.
    applied_at: Option<Instant>,
    /// The time at which this node last received a message from a leader.
    contact: Contact,
}

impl Proposer {
    pub(crate) fn new(
        options: RaftOptions,
        node: &Started,
        channels: Channels,
        calls: UnboundedReceiver<Call>,
        capacity: Capacity,
    ) -> Self {
        Self {
            flood_limit: FloodLimit::new(options.flood_jobs),
            options,
            raft: node.raft.clone(),
            channels,
            lead: node.lead.clone(),
            calls,
            signals: mpsc::unbounded_channel(),
            waiting: Waiting::default(),
            swept_at: Instant::now(),
            entries_in_flight: 0,
            linger: Linger::default(),
            linger_until: None,
            sent_at: Instant::now(),
            sent_items: 0,
            link: None,
            links_opened: 0,
            pause_until: None,
            clock: node.clock.clone(),
            state: node.state.clone(),
            proposed: node.proposed.clone(),
            capacity,
            last_budget: None,
            applied_at: None,
            contact: node.membership.contact.clone(),
        }
    }

    /// Runs until `stop` is cancelled. The remaining calls are then dropped, which closes their reply channels.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut arrived = Vec::new();
        loop {
            if self.swept_at.elapsed() >= SWEEP_INTERVAL {
                self.sweep();
            }
            if !self.advance().await {
                return;
            }
            let wake_at = self
                .pause_until
                .or(self.linger_until)
                .unwrap_or(self.swept_at + SWEEP_INTERVAL);
            let needs_timer = self.pause_until.is_some() || !self.waiting.is_empty();
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(signal) = self.signals.1.recv() => {
                    self.handle(signal);
                    while let Ok(signal) = self.signals.1.try_recv() {
                        self.handle(signal);
                    }
                    while let Ok(call) = self.calls.try_recv() {
                        self.enqueue(call);
                    }
                }
                changed = self.lead.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    self.pause_until = None;
                }
                count = self.calls.recv_many(&mut arrived, self.options.entry_commands_max) => {
                    if count == 0 {
                        return;
                    }
                    for call in arrived.drain(..) {
                        self.enqueue(call);
                    }
                }
                () = tokio::time::sleep_until(wake_at), if needs_timer => self.pause_until = None,
            }
        }
    }

    fn enqueue(&mut self, call: Call) {
        self.flood_limit.on_arrived(&call);
        let flood_jobs = self.flood_limit.jobs(call.since);
        if call.has_new_jobs()
            && call.status.certain()
            && let Some(full) = self.late(&call, flood_jobs)
        {
            capacity::count_refused("late");
            call.refuse(full);
            return;
        }
        self.linger.on_arrived(linger::items(&call.commands));
        self.waiting.push_before_floods(call, flood_jobs);
    }

    /// Returns calls to the front of the proposal queue for a retry, preserving their order.
    fn put_back(&mut self, calls: Vec<Call>) {
        let now = Instant::now();
        // A slice is retried as part of its call.
        for mut call in calls.into_iter().rev().filter(|call| !call.is_slice()) {
            // Restart the lag measurement, because the earlier wait was not caused by this queue.
            call.since = now;
            call.restore_slices();
            self.waiting.put_back(call);
        }
    }

    /// Restores the waiting calls that have been partly proposed, because their slices may have been lost.
    fn restore_sliced(&mut self) {
        let is_sliced = |call: &Call| call.sliced.is_some();
        if self.waiting.iter().any(is_sliced) {
            let sliced = self.waiting.take_out(is_sliced);
            self.put_back(sliced);
        }
    }

    fn sweep(&mut self) {
        let now = Instant::now();
        self.swept_at = now;
        let gone = |call: &Call| call.abandoned() || (call.forwarded && call.deadline <= now);
        if self.waiting.iter().any(gone) {
            drop(self.waiting.take_out(gone));
        }
        self.waiting.forget();
        if self.waiting.peek(true).is_some()
            && let Some(state) = self.state.try_lock()
        {
            self.flood_limit.check_running(&state.core, now);
        }
    }

    /// Proposes or forwards as many calls as the in-flight limits allow. Returns false if Raft has stopped.
    async fn advance(&mut self) -> bool {
        self.linger_until = None;
        if self.pause_until.is_some_and(|until| until > Instant::now()) {
            return true;
        }
        let lead = *self.lead.borrow_and_update();
        match lead {
            CurrentLeader::Me { .. } => {
                self.drop_link();
                self.reject_new_jobs();
                if self.waiting.is_empty() || self.is_cut_off() {
                    return true;
                }
                if !self.clock.is_settled() {
                    self.pause();
                    return true;
                }
                self.linger_until = self.linger.wait_until(Instant::now());
                if self.linger_until.is_some() {
                    return true;
                }
                while let Some(jobs) = self.waiting.next_has_new_jobs()
                    && let Some(size) =
                        self.allowed_size(jobs, self.entries_in_flight, self.options.entries_in_flight_max)
                {
                    // Take the timestamp before the deadlines are checked, so that no call is stamped after its
                    // deadline even if the process is paused.
                    let stamp = self.clock.stamp();
                    let Some(group) = self.gather(Destination::Log, size, self.entries_in_flight == 0) else {
                        break;
                    };
                    let memory = self.memory_budget().await;
                    self.entries_in_flight += 1;
                    (self.sent_at, self.sent_items) = (Instant::now(), group.items);
                    self.linger.on_proposed();
                    if !entry::propose(&self.raft, group, stamp, memory, &self.proposed, &self.signals.0).await {
                        return false;
                    }
                }
            }
            CurrentLeader::Other { node, .. } => {
                self.reject_forwarded();
                self.restore_sliced();
                // Do not forward to a leader that may be gone, because the outcome of the calls would be unknown.
                if self.contact.silence() <= self.contact_timeout() {
                    self.forward(node);
                }
            }
            CurrentLeader::Nobody { .. } => {
                self.reject_forwarded();
                self.drop_link();
            }
        }
        true
    }

    /// Returns the memory budget to record in the next log entry. While a large entry is being applied on another
    /// thread, this reuses the budget of the last entry in flight, because waiting for the state would block
    /// replication.
    async fn memory_budget(&mut self) -> Option<MemoryBudget> {
        let state = match self.entries_in_flight {
            0 => Some(lock_yielding(&self.state).await),
            _ => self.state.try_lock(),
        };
        if let Some(state) = state {
            let memory = self.capacity.memory.now();
            self.last_budget = state.core.memory_budget_for_entry(memory.limit, memory.backlog_limit);
        }
        self.last_budget
    }

    /// Returns the size of the log entry or forwarded request that may be sent while `in_flight` are outstanding, starting
    /// with the next call that has new jobs (`jobs`) or has none. Large groups have the limit `max`. If the group only
    /// has to wait for its turn in the pipeline, sets the time to try again.
    fn allowed_size(&mut self, jobs: bool, in_flight: usize, max: usize) -> Option<Size> {
        if in_flight < SMALL_IN_FLIGHT.min(max) {
            return Some(Size::Any);
        }
        let now = Instant::now();
        let is_flood = self.limit_for_next(now).is_some();
        if self.waiting.commands() >= LARGE_BATCH_COMMANDS && !is_flood {
            return (in_flight < max).then_some(Size::Any);
        }
        if (is_flood && jobs) || self.waiting.peek(jobs)?.bytes > SMALL_GROUP_BYTES {
            return None;
        }
        let next = pipeline::next_send(in_flight, self.sent_at, pipeline::interval(in_flight, self.sent_items))?;
        if next > now {
            self.linger_until = Some(next);
        }
        (next <= now).then_some(Size::Small)
    }

    /// Fails the calls that were forwarded by nodes that mistook this node for the leader. Those nodes find the new
    /// leader themselves.
    fn reject_forwarded(&mut self) {
        if !self.waiting.iter().any(|call| call.forwarded) {
            return;
        }
        for call in self.waiting.take_out(|call| call.forwarded) {
            call.fail("this node is not the leader");
        }
    }

    fn forward(&mut self, leader: NodeId) {
        if self.link.as_ref().is_some_and(|link| link.leader != leader) {
            self.drop_link();
        }
        while let Some((jobs, size)) = self.next_to_forward() {
            let is_idle = self.link.as_ref().is_none_or(LeaderLink::is_idle);
            let Some(group) = self.gather(Destination::Leader { jobs }, size, is_idle) else {
                continue;
            };
            if self.link.is_none() {
                self.links_opened += 1;
                self.link = Some(LeaderLink::open(
                    &self.channels,
                    leader,
                    self.links_opened,
                    self.signals.0.clone(),
                ));
            }
            let Some(link) = &mut self.link else { return };
            (self.sent_at, self.sent_items) = (Instant::now(), group.items);
            if let Err(group) = link.send(group) {
                self.put_back(entry::into_unsent_calls(group));
                self.pause();
                return;
            }
        }
    }

    /// Returns whether the next group to forward consists of new jobs (`true`) or other commands, and its size, or `None`
    /// if neither can be sent. The two are forwarded separately because the leader rejects a group as a whole, and reports must
    /// neither be rejected with new jobs nor wait behind them.
    fn next_to_forward(&mut self) -> Option<(bool, Size)> {
        let next = self.waiting.next_has_new_jobs()?;
        [next, !next].into_iter().find_map(|jobs| {
            self.waiting.peek(jobs)?;
            let is_flood = jobs && self.limit_for_next(Instant::now()).is_some();
            let in_flight = self.link.as_ref().map_or(0, |link| link.depth(jobs, is_flood));
            Some((jobs, self.allowed_size(jobs, in_flight, FORWARDS_MAX)?))
        })
    }

    fn drop_link(&mut self) {
        if let Some(link) = self.link.take() {
            let calls = link.close();
            self.put_back(calls);
        }
    }

    fn pause(&mut self) {
        self.pause_until = Some(Instant::now() + RETRY_DELAY);
    }

    fn handle(&mut self, signal: Signal) {
        match signal {
            Signal::EntryApplied { items, probe } => {
                let now = Instant::now();
                self.flood_limit.on_committed(probe);
                self.entries_in_flight -= 1;
                self.applied_at = Some(now);
                self.linger.on_applied(items, now);
            }
            Signal::EntryReturned { calls } => {
                self.entries_in_flight -= 1;
                self.restore_sliced();
                self.put_back(calls);
                self.pause();
            }
            Signal::LinkReplied { generation, reply } => self.link_replied(generation, reply),
            Signal::LinkEnded { generation } => {
                if self.link.as_ref().is_some_and(|link| link.generation == generation) {
                    self.drop_link();
                    self.pause();
                }
            }
        }
    }

    fn link_replied(&mut self, generation: u64, reply: wire::ProposeReply) {
        let Some(link) = self.link.as_mut().filter(|link| link.generation == generation) else {
            return;
        };
        let Some(group) = link.take(reply.id) else { return };
        match reply.outcome() {
            wire::ProposeOutcome::Done => match forward::replies(&reply.replies) {
                Ok(replies) => {
                    self.flood_limit.on_committed(group.probe);
                    failpoint!("proposal.forward.before_answer");
                    group.answer(replies);
                }
                Err(error) => {
                    tracing::error!(%error, "could not decode the leader's replies");
                    self.put_back(entry::into_uncertain_calls(group));
                    self.pause();
                }
            },
            wire::ProposeOutcome::NotLeader => {
                self.put_back(entry::into_unsent_calls(group));
                self.pause();
            }
            wire::ProposeOutcome::Overloaded => {
                let what = if reply.in_bytes { Waits::Bytes } else { Waits::Commands };
                let (value, limit) = (reply.value, reply.limit);
                self.rejected_by_leader(group, Full::Waiting { what, value, limit });
            }
            wire::ProposeOutcome::DiskFull => self.rejected_by_leader(group, Full::Disk),
            wire::ProposeOutcome::MemoryFull => {
                let (used, limit) = (reply.value, reply.limit);
                self.rejected_by_leader(group, Full::Memory { used, limit });
            }
            wire::ProposeOutcome::Late => {
                let (waited, lag_max) = (Duration::from_millis(reply.value), Duration::from_millis(reply.limit));
                self.rejected_by_leader(group, Full::Late { waited, lag_max });
            }
            wire::ProposeOutcome::Unknown | wire::ProposeOutcome::Unspecified => {
                self.put_back(entry::into_uncertain_calls(group));
                self.pause();
            }
        }
    }
}

/// The retry delay suggested to callers when too many commands are waiting. It is about the time of a few syncs.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The retry delay suggested to callers when commands have waited longer than `lag_max`.
const RETRY_LATE: Duration = Duration::from_millis(500);
