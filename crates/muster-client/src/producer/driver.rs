//! The background task that sends enqueued jobs in batches, retries them and switches between nodes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use muster_proto::v1;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};

use super::connection::{Connection, OpenFailure, open, stream_ended};
use super::ticket::{Next, Ticket};
use super::{FRAME_BYTES_MAX, FRAME_JOBS_MAX};
use crate::connection::members::{LEADER_CHECK_INTERVAL, Members};
use crate::connection::metadata::Caller;
use crate::error::{Attempt, Reason, local, no_response};

/// Interval at which the deadlines of enqueue calls are checked while any of them is pending.
const SWEEP_INTERVAL: Duration = Duration::from_millis(20);
/// Number of consecutive batches of jobs that a node may reject before the client tries another node.
const REJECTED_FRAMES_MAX: u32 = 2;
/// Minimum interval between moves of the enqueue stream to a newly reported leader, because two nodes may briefly
/// report each other as the leader.
const FOLLOW_PAUSE: Duration = Duration::from_millis(500);

enum ConnectionState {
    Down,
    Opening(BoxFuture<'static, Result<Box<Connection>, OpenFailure>>),
    Up(Box<Connection>),
}

enum Event {
    Opened(Result<Box<Connection>, OpenFailure>),
    Response(v1::EnqueueStreamResponse),
    Broken(Attempt),
}

impl ConnectionState {
    /// Waits until the enqueue stream opens, delivers a response or fails. Never completes while the connection is
    /// down. Cancel-safe.
    async fn next(&mut self) -> Event {
        match self {
            Self::Down => std::future::pending().await,
            Self::Opening(opening) => Event::Opened(opening.await),
            Self::Up(connection) => match connection.next().await {
                Ok(Some(response)) => Event::Response(response),
                Ok(None) => Event::Broken(stream_ended(&connection.address)),
                Err(status) => Event::Broken(Attempt::from_status(&status)),
            },
        }
    }
}

pub(super) struct Driver {
    members: Arc<Members>,
    caller: Caller,
    incoming: mpsc::UnboundedReceiver<Ticket>,
    /// Enqueue calls (tickets) that are waiting to be sent, oldest first. `jobs` and `bytes` are their totals.
    queue: VecDeque<Ticket>,
    jobs: usize,
    bytes: usize,
    /// Enqueue calls (tickets) that are backing off after a retryable error, each with the time of its retry.
    delayed: Vec<(Instant, Ticket)>,
    link: ConnectionState,
    /// Number of consecutive batches in which the node rejected every job with an error that another node might not
    /// return.
    rejected_frames: u32,
    followed_at: Option<Instant>,
    /// The error from the last attempt to open a stream, if that attempt failed.
    open_error: Option<Reason>,
    /// Set while the stream's node is not responding. Completes when another node is known to be the leader.
    leader_check: Option<BoxFuture<'static, ()>>,
}

/// Waits until the background check `leader_check` finds that another node is the leader, or forever if no check is
/// running. Cancel-safe.
async fn leader_changed(leader_check: &mut Option<BoxFuture<'static, ()>>) {
    match leader_check {
        Some(leader_check) => leader_check.await,
        None => std::future::pending().await,
    }
}

impl Driver {
    pub(super) fn new(members: Arc<Members>, caller: Caller, incoming: mpsc::UnboundedReceiver<Ticket>) -> Self {
        Self {
            members,
            caller,
            incoming,
            queue: VecDeque::new(),
            jobs: 0,
            bytes: 0,
            delayed: Vec::new(),
            link: ConnectionState::Down,
            rejected_frames: 0,
            followed_at: None,
            open_error: None,
            leader_check: None,
        }
    }

    /// Sends enqueued jobs to the cluster until all client handles have been dropped and every enqueue call has
    /// completed or failed.
    pub(super) async fn run(mut self) {
        let mut sweep = tokio::time::interval(SWEEP_INTERVAL);
        sweep.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut arrived = Vec::new();
        let mut open = true;
        while open || self.has_work() {
            // A wait that ends after `send` has checked it still needs its timer.
            let checked_at = Instant::now();
            self.send();
            let has_work = self.has_work();
            let batches_until = match &self.link {
                ConnectionState::Up(connection) if !self.queue.is_empty() => connection.batches_until(checked_at),
                _ => None,
            };
            tokio::select! {
                biased;
                event = self.link.next() => self.on_event(event),
                count = self.incoming.recv_many(&mut arrived, FRAME_JOBS_MAX), if open => {
                    open = count > 0;
                    // One caller woke this task, and the other callers that the same response woke are about to enqueue
                    // too. Yielding lets all of their jobs share one frame.
                    tokio::task::yield_now().await;
                    while arrived.len() < 2 * FRAME_JOBS_MAX && let Ok(ticket) = self.incoming.try_recv() {
                        arrived.push(ticket);
                    }
                    for ticket in arrived.drain(..) {
                        self.jobs += ticket.jobs();
                        self.bytes += ticket.bytes();
                        self.queue.push_back(ticket);
                    }
                }
                () = leader_changed(&mut self.leader_check) => self.abandon_unresponsive(LEADER_CHECK_INTERVAL),
                _ = sweep.tick(), if has_work => self.sweep(Instant::now()),
                Some(()) = OptionFuture::from(batches_until.map(tokio::time::sleep_until)) => {}
            }
        }
    }

    fn has_work(&self) -> bool {
        let in_flight = matches!(&self.link, ConnectionState::Up(connection) if !connection.is_idle());
        in_flight || !self.queue.is_empty() || !self.delayed.is_empty()
    }

    /// Sends the jobs of queued enqueue calls while the stream's in-flight limit allows, and opens a stream if there is
    /// none.
    fn send(&mut self) {
        while !self.queue.is_empty() {
            if matches!(&self.link, ConnectionState::Up(connection) if connection.draining && connection.is_idle()) {
                self.link = ConnectionState::Down;
            }
            match &mut self.link {
                ConnectionState::Opening(_) => return,
                ConnectionState::Down => {
                    let pick = self.members.pick();
                    let opening = open(Arc::clone(&self.members), self.caller.clone(), pick.address, pick.wait);
                    self.link = ConnectionState::Opening(Box::pin(opening));
                    return;
                }
                ConnectionState::Up(connection) => {
                    if !connection.can_send(self.jobs, self.bytes) {
                        return;
                    }
                    let tickets = next_frame(&mut self.queue, &mut self.jobs, &mut self.bytes);
                    if tickets.is_empty() {
                        return;
                    }
                    if let Err(tickets) = connection.send(tickets, Instant::now()) {
                        let attempt = stream_ended(&connection.address);
                        for ticket in tickets.into_iter().rev() {
                            self.put_back(ticket);
                        }
                        self.on_broken(attempt, Duration::ZERO);
                    }
                }
            }
        }
    }

    fn put_back(&mut self, ticket: Ticket) {
        self.jobs += ticket.jobs();
        self.bytes += ticket.bytes();
        self.queue.push_front(ticket);
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Opened(Ok(connection)) => {
                self.rejected_frames = 0;
                self.open_error = None;
                self.link = ConnectionState::Up(connection);
            }
            Event::Opened(Err(failure)) => {
                self.link = ConnectionState::Down;
                match failure.attempt {
                    Attempt::Rejected(reason) | Attempt::Foreign(reason) => self.fail_queued(&reason),
                    Attempt::Retry(reason) | Attempt::Unanswered(reason) => {
                        let timed_out = reason.code == tonic::Code::DeadlineExceeded;
                        let pause = if timed_out {
                            self.members.timing().attempt
                        } else {
                            Duration::ZERO
                        };
                        self.members.failed(&failure.address, true, pause, &reason);
                        if self.members.are_all_foreign() {
                            self.fail_queued(&reason);
                        }
                        self.open_error = Some(reason);
                    }
                }
            }
            Event::Response(response) => self.on_response(response),
            Event::Broken(attempt) => self.on_broken(attempt, Duration::ZERO),
        }
    }

    fn on_response(&mut self, response: v1::EnqueueStreamResponse) {
        self.leader_check = None;
        let ConnectionState::Up(connection) = &mut self.link else {
            return;
        };
        let now = Instant::now();
        let mut results = response.results.into_iter();
        let mut made_progress = false;
        for (jobs, ticket) in connection.take(response.sequence, now) {
            let mut ticket_results = results.by_ref().take(jobs);
            let Some(ticket) = ticket else {
                ticket_results.by_ref().for_each(drop);
                made_progress = true;
                continue;
            };
            match ticket.apply_results(ticket_results.by_ref(), now) {
                Next::Finished => made_progress = true,
                Next::Retry { ticket, at, elsewhere } => {
                    made_progress |= !elsewhere;
                    self.delayed.push((at, *ticket));
                }
            }
        }
        if made_progress {
            if self.rejected_frames > 0 {
                self.members.mark_responsive(&connection.address);
            }
            self.rejected_frames = 0;
        } else {
            self.rejected_frames += 1;
        }
        let may_follow = self.followed_at.is_none_or(|at| now - at > FOLLOW_PAUSE);
        if !response.leader.is_empty() && may_follow && self.members.hint(&connection.address, &response.leader) {
            tracing::debug!(from = connection.address, to = response.leader, "following the leader");
            self.followed_at = Some(now);
            connection.draining = true;
        } else if self.rejected_frames >= REJECTED_FRAMES_MAX {
            let reason = self.delayed.last().and_then(|(_, ticket)| ticket.last().cloned());
            let reason =
                reason.unwrap_or_else(|| local(tonic::Code::Internal, "BAD_ANSWER", "response to an unknown frame"));
            self.members.failed(&connection.address, false, Duration::ZERO, &reason);
            self.rejected_frames = 0;
            connection.draining = true;
        }
    }

    /// Handles a broken enqueue stream. If the error is retryable, the calls in flight are requeued and later resent
    /// with the same job IDs. Otherwise, all pending calls fail.
    fn on_broken(&mut self, attempt: Attempt, avoid_for: Duration) {
        self.leader_check = None;
        let ConnectionState::Up(connection) = std::mem::replace(&mut self.link, ConnectionState::Down) else {
            return;
        };
        let address = connection.address.clone();
        // A stream error does not identify the rejected frame. If several frames were in flight, the cluster may have
        // accepted the others.
        let certain = matches!(attempt, Attempt::Rejected(_)) && connection.frames_in_flight() == 1;
        match attempt {
            Attempt::Rejected(reason) | Attempt::Foreign(reason) => {
                for ticket in connection.into_in_flight() {
                    if certain {
                        ticket.give_up(Some(&reason), false);
                    } else {
                        ticket.fail_as_unknown(&reason);
                    }
                }
                self.fail_queued(&reason);
            }
            Attempt::Retry(reason) | Attempt::Unanswered(reason) => {
                tracing::debug!(address, %reason, "enqueue stream broken");
                self.members.failed(&address, true, avoid_for, &reason);
                for mut ticket in connection.into_in_flight().rev() {
                    ticket.mark_response_lost(&reason);
                    self.put_back(ticket);
                }
            }
        }
    }

    /// Abandons the stream's node after it has not responded for `time`. The unacknowledged jobs are resent to another
    /// node, and this node is avoided for one attempt timeout.
    fn abandon_unresponsive(&mut self, time: Duration) {
        if let ConnectionState::Up(connection) = &self.link {
            let attempt = Attempt::Unanswered(no_response(time, &connection.address));
            self.on_broken(attempt, self.members.timing().attempt);
        }
    }

    /// Fails all enqueue calls that are waiting to be sent or retried with `reason`, after an error that retrying
    /// cannot fix.
    fn fail_queued(&mut self, reason: &Reason) {
        let delayed = self.delayed.drain(..).map(|(_, ticket)| ticket);
        for ticket in self.queue.drain(..).chain(delayed) {
            ticket.give_up(Some(reason), false);
        }
        (self.jobs, self.bytes) = (0, 0);
    }

    /// Fails the enqueue calls whose deadline has passed, requeues the calls whose backoff has elapsed, and abandons an
    /// unresponsive node.
    fn sweep(&mut self, now: Instant) {
        if let ConnectionState::Up(connection) = &mut self.link {
            connection.expire(now);
            let limit = self.members.timing().attempt_with(connection.awaited_bytes());
            let stalled_for = |time| {
                now.checked_sub(time)
                    .is_some_and(|since| connection.is_stalled_since(since))
            };
            if stalled_for(limit) {
                self.abandon_unresponsive(limit);
            } else if self.leader_check.is_none() && stalled_for(LEADER_CHECK_INTERVAL) {
                let (members, address) = (Arc::clone(&self.members), connection.address.clone());
                self.leader_check = Some(Box::pin(async move { members.wait_for_other_leader(&address).await }));
            }
        }
        if self.queue.iter().any(|ticket| ticket.is_expired(now)) {
            for ticket in std::mem::take(&mut self.queue) {
                if ticket.is_expired(now) {
                    self.jobs -= ticket.jobs();
                    self.bytes -= ticket.bytes();
                    ticket.give_up(self.open_error.as_ref(), false);
                } else {
                    self.queue.push_back(ticket);
                }
            }
        }
        for (at, ticket) in std::mem::take(&mut self.delayed) {
            if ticket.is_expired(now) {
                ticket.give_up(self.open_error.as_ref(), false);
            } else if at <= now {
                self.jobs += ticket.jobs();
                self.bytes += ticket.bytes();
                self.queue.push_back(ticket);
            } else {
                self.delayed.push((at, ticket));
            }
        }
    }
}

/// Removes from the queue as many enqueue calls (tickets) as fit into one stream message. The first call is taken even
/// if it exceeds the size limits. Calls whose caller has stopped waiting are dropped.
fn next_frame(queue: &mut VecDeque<Ticket>, jobs_left: &mut usize, bytes_left: &mut usize) -> Vec<Ticket> {
    let mut frame = Vec::new();
    let (mut jobs, mut bytes) = (0, 0);
    while let Some(ticket) = queue.front() {
        let fits = jobs + ticket.jobs() <= FRAME_JOBS_MAX && bytes + ticket.bytes() <= FRAME_BYTES_MAX;
        if !fits && !frame.is_empty() {
            break;
        }
        let Some(ticket) = queue.pop_front() else { break };
        *jobs_left -= ticket.jobs();
        *bytes_left -= ticket.bytes();
        if ticket.is_abandoned() {
            continue;
        }
        jobs += ticket.jobs();
        bytes += ticket.bytes();
        frame.push(ticket);
    }
    frame
}
