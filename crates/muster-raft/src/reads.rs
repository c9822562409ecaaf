//! Linearizable reads. All waiting readers share one quorum round.

use std::time::Duration;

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
    pub(crate) calls: UnboundedReceiver<ReadCall>,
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
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut calls = Vec::new();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                count = self.calls.recv_many(&mut calls, 4_096) => if count == 0 { return },
            }
            // These calls all arrived before the round starts, so its read index is valid for each of them.
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.round(&mut calls) => {}
            }
        }
    }

    /// Obtains one read index for all waiting linearizable reads, and retries until every call has received it, expired
    /// or been cancelled.
    async fn round(&mut self, calls: &mut Vec<ReadCall>) {
        loop {
            let lead = *self.lead.borrow_and_update();
            if !matches!(lead, CurrentLeader::Me { .. }) {
                for call in calls.extract_if(.., |call| call.forwarded) {
                    respond(call, Err("this node is not the leader"));
                }
            }
            let now = Instant::now();
            for call in calls.extract_if(.., |call| call.deadline <= now || call.reply.is_closed()) {
                respond(call, Err("no leader confirmed the read"));
            }
            let Some(longest) = calls.iter().map(|call| call.deadline).max() else {
                return;
            };
            let limit = longest.min(now + ATTEMPT_TIMEOUT);
            let requested_at = Instant::now();
            let attempt = attempt(&self.raft, &self.channels, lead, limit);
            let outcome = tokio::select! {
                outcome = tokio::time::timeout_at(limit, attempt) => outcome.ok().flatten(),
                changed = self.lead.changed() => {
                    if changed.is_err() {
                        calls.clear();
                        return;
                    }
                    continue;
                }
            };
            if let Some(index) = outcome {
                failpoint!("read.confirm.after");
                self.confirmations.add(requested_at, index);
                for call in calls.drain(..) {
                    respond(call, Ok(index));
                }
                return;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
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
