//! Linearizable reads. All waiting readers share one quorum round, and slow rounds overlap ([`pipeline`]).

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use muster_core::LogIndex;
use muster_failpoint::failpoint;
use muster_proto::peer as wire;
use openraft::ReadPolicy;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Request;

use crate::error::ReadError;
use crate::peer::{Channels, Lane};
use crate::pipeline;
use crate::status::freshness::Confirmations;
use crate::status::leadership::CurrentLeader;
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// The timeout of one attempt to confirm a linearizable read with the leader or a quorum.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay between attempts to confirm a linearizable read while the leader stays the same.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// The interval at which a node requests a read index even without readers, so that it can bound the age of a stale
/// read.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);
/// The maximum number of reads that share one quorum round.
const ROUND_CALLS_MAX: usize = 4_096;

/// A request for the read index, which the node must apply before it serves a linearizable read.
pub(crate) struct ReadCall {
    pub(crate) deadline: Instant,
    /// True if the request came from another node that regards this node as the leader.
    pub(crate) forwarded: bool,
    pub(crate) reply: oneshot::Sender<Result<LogIndex, ReadError>>,
}

/// The task that obtains read indexes. Each node runs one on its Raft thread.
pub(crate) struct Reader {
    pub(crate) raft: OpenRaft,
    pub(crate) channels: Channels,
    pub(crate) lead: watch::Receiver<CurrentLeader>,
    /// Records each read index that a leader confirms, from which the node bounds the staleness of its state.
    pub(crate) confirmations: Confirmations,
}

/// Requests a Raft read index periodically, so that the node can bound the staleness of its state even without readers.
/// Runs until `stop` is cancelled.
pub(crate) async fn confirm(reads: UnboundedSender<ReadCall>, stop: CancellationToken) {
    let mut next = housekeeping::every(CONFIRM_EVERY);
    loop {
        tokio::select! {
            _ = next.tick() => {}
            () = stop.cancelled() => return,
        }
        let (reply, answer) = oneshot::channel();
        let call = ReadCall {
            deadline: Instant::now() + CONFIRM_EVERY,
            forwarded: false,
            reply,
        };
        if reads.send(call).is_err() {
            return;
        }
        // The `Reader` has already recorded the result.
        drop(answer.await);
    }
}

impl Reader {
    pub(crate) async fn run(self, mut received: UnboundedReceiver<ReadCall>, stop: CancellationToken) {
        let (mut calls, mut rounds, mut started_at) = (Vec::new(), FuturesUnordered::new(), Instant::now());
        loop {
            let next = pipeline::next_send(rounds.len(), started_at, pipeline::PIPELINE_INTERVAL);
            if !calls.is_empty() && (rounds.is_empty() || next.is_some_and(|at| at <= Instant::now())) {
                while calls.len() < ROUND_CALLS_MAX
                    && let Ok(call) = received.try_recv()
                {
                    calls.push(call);
                }
                // These calls all arrived before the round starts, so its read index is valid for each of them.
                rounds.push(self.round(std::mem::take(&mut calls)));
                started_at = Instant::now();
            }
            tokio::select! {
                () = stop.cancelled() => return,
                Some(unconfirmed) = rounds.next() => calls.extend(unconfirmed),
                count = received.recv_many(&mut calls, ROUND_CALLS_MAX), if calls.is_empty() => if count == 0 { return },
                () = tokio::time::sleep_until(next.unwrap_or(started_at)), if !calls.is_empty() && next.is_some() => {}
            }
        }
    }

    /// Tries to obtain one read index for these linearizable reads. Returns the reads that need another round.
    async fn round(&self, mut calls: Vec<ReadCall>) -> Vec<ReadCall> {
        let mut leader = self.lead.clone();
        let lead = *leader.borrow_and_update();
        if !matches!(lead, CurrentLeader::Me { .. }) {
            for call in calls.extract_if(.., |call| call.forwarded) {
                respond(call, Err("this node is not the leader"));
            }
        }
        let requested_at = Instant::now();
        for call in calls.extract_if(.., |call| call.deadline <= requested_at || call.reply.is_closed()) {
            respond(call, Err("no leader confirmed the read"));
        }
        let Some(longest) = calls.iter().map(|call| call.deadline).max() else {
            return calls;
        };
        let limit = longest.min(requested_at + ATTEMPT_TIMEOUT);
        let attempt = attempt(&self.raft, &self.channels, lead, limit);
        let outcome = tokio::select! {
            outcome = tokio::time::timeout_at(limit, attempt) => outcome.ok().flatten(),
            changed = leader.changed() => return changed.map_or_else(|_| Vec::new(), |()| calls),
        };
        let Some(index) = outcome else {
            tokio::time::sleep(RETRY_DELAY).await;
            return calls;
        };
        failpoint!("read.confirm.after");
        self.confirmations.add(requested_at, index);
        for call in calls {
            respond(call, Ok(index));
        }
        Vec::new()
    }
}

fn respond(call: ReadCall, result: Result<LogIndex, &str>) {
    let result = result.map_err(|reason| ReadError::Unconfirmed {
        reason: reason.to_owned(),
    });
    let _gone = call.reply.send(result);
}

async fn attempt(raft: &OpenRaft, channels: &Channels, lead: CurrentLeader, limit: Instant) -> Option<LogIndex> {
    failpoint!("read.confirm.before");
    match lead {
        CurrentLeader::Me { .. } => confirm_as_leader(raft).await,
        CurrentLeader::Other { node, .. } => {
            let mut client = channels.client(node, None, Lane::Control).ok()?;
            let mut request = Request::new(wire::ReadIndexRequest {
                header: Some(channels.header(node)),
            });
            request.set_timeout(limit.saturating_duration_since(Instant::now()));
            match client.read_index(request).await {
                Ok(reply) => Some(reply.into_inner().index),
                Err(status) => {
                    tracing::debug!(%status, leader = node, "the leader did not confirm a read");
                    None
                }
            }
        }
        // The caller cancels this wait when the leader changes.
        CurrentLeader::Nobody { .. } => std::future::pending().await,
    }
}

async fn confirm_as_leader(raft: &OpenRaft) -> Option<LogIndex> {
    let read = raft.get_read_log_id(ReadPolicy::ReadIndex).await;
    let (read, _applied) = read
        .inspect_err(|error| tracing::debug!(%error, "a linearizable read was not confirmed"))
        .ok()?;
    Some(read.index())
}
