//! Forwards groups of calls from a follower to the leader.
//!
//! New jobs and other commands use separate streams on one connection, so reports do not wait behind a large job.

use std::collections::HashMap;

use bytes::Bytes;
use muster_core::{CommandBatch, NodeId};
use muster_failpoint::failpoint;
use muster_proto::peer as wire;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::peer::{Channels, Lane};
use crate::proposer::Signal;
use crate::proposer::call::{Call, Group};
use crate::proposer::entry::into_uncertain_calls;

/// The capacity of the request channel of a stream that forwards commands to the leader. The proposer has fewer
/// requests than this in flight.
const STREAM_DEPTH: usize = 64;

/// The two streams on which a follower forwards commands to one leader: one for new jobs and one for other commands.
/// Dropping the link closes them.
pub(super) struct LeaderLink {
    pub(super) leader: NodeId,
    /// The link's sequence number, which lets the proposer ignore replies and failures from an earlier link.
    pub(super) generation: u64,
    channels: Channels,
    jobs: mpsc::Sender<wire::ProposeRequest>,
    others: mpsc::Sender<wire::ProposeRequest>,
    next_id: u64,
    in_flight: HashMap<u64, Group>,
    _end: DropGuard,
}

impl LeaderLink {
    /// Opens the streams to the leader in the background. Replies and failures are sent to the proposer through
    /// `signals`. If either stream closes, the whole link is closed.
    pub(super) fn open(channels: &Channels, leader: NodeId, generation: u64, signals: UnboundedSender<Signal>) -> Self {
        let end = CancellationToken::new();
        let stream = || {
            let (requests, received) = mpsc::channel(STREAM_DEPTH);
            let (channels, end, signals) = (channels.clone(), end.clone(), signals.clone());
            tokio::spawn(async move {
                let running = run(&channels, leader, generation, received, &signals);
                let reason = tokio::select! {
                    reason = running => reason,
                    () = end.cancelled() => return,
                };
                tracing::debug!(leader, reason, "a command stream to the leader closed");
                let _ended = signals.send(Signal::LinkEnded { generation });
            });
            requests
        };
        let (jobs, others) = (stream(), stream());
        Self {
            leader,
            generation,
            channels: channels.clone(),
            jobs,
            others,
            next_id: 0,
            in_flight: HashMap::new(),
            _end: end.drop_guard(),
        }
    }

    /// Returns the number of forwarded groups of calls that await a reply and add new jobs or, if `jobs` is false, do
    /// not. Floods are counted separately, so that other tenants' jobs do not wait for them.
    pub(super) fn depth(&self, jobs: bool, is_flood: bool) -> usize {
        self.in_flight
            .values()
            .filter(|group| group.has_new_jobs() == jobs && (group.flooded > 0) == is_flood)
            .count()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Forwards a group of calls to the leader. Returns the group as the error if it cannot be encoded, or if the
    /// stream is full or closed.
    pub(super) fn send(&mut self, group: Group) -> Result<(), Group> {
        let mut group = group;
        let batch = CommandBatch {
            stamped_at: 0,
            commands: std::mem::take(&mut group.commands),
            memory: None,
        };
        let encoded = muster_store::codec::encode_batch(&batch);
        group.commands = batch.commands;
        let Ok(batch) = encoded else { return Err(group) };
        let id = self.next_id;
        let stream = if group.has_new_jobs() { &self.jobs } else { &self.others };
        let request = wire::ProposeRequest {
            header: Some(self.channels.header(self.leader)),
            id,
            batch,
            divisible: !group.calls.iter().any(|call| call.whole),
        };
        failpoint!("proposal.forward.before_send");
        if stream.try_send(request).is_err() {
            return Err(group);
        }
        self.next_id += 1;
        self.in_flight.insert(id, group);
        Ok(())
    }

    /// Removes and returns the group of calls that was forwarded in the request with this id.
    pub(super) fn take(&mut self, id: u64) -> Option<Group> {
        self.in_flight.remove(&id)
    }

    /// Closes the link to the leader and returns the calls that were in flight, marked as having an unknown outcome.
    pub(super) fn close(mut self) -> Vec<Call> {
        let mut groups: Vec<_> = self.in_flight.drain().collect();
        groups.sort_unstable_by_key(|(id, _)| *id);
        groups
            .into_iter()
            .flat_map(|(_, group)| into_uncertain_calls(group))
            .collect()
    }
}

async fn run(
    channels: &Channels,
    leader: NodeId,
    generation: u64,
    requests: mpsc::Receiver<wire::ProposeRequest>,
    signals: &UnboundedSender<Signal>,
) -> String {
    let mut client = match channels.client(leader, None, Lane::Commands) {
        Ok(client) => client,
        Err(error) => return error.to_string(),
    };
    let mut replies = match client.propose(ReceiverStream::new(requests)).await {
        Ok(replies) => replies.into_inner(),
        Err(status) => return status.to_string(),
    };
    loop {
        match replies.message().await {
            Ok(Some(reply)) => {
                if signals.send(Signal::LinkReplied { generation, reply }).is_err() {
                    return "the proposer has stopped".to_owned();
                }
            }
            Ok(None) => return "closed by the leader".to_owned(),
            Err(status) => return status.to_string(),
        }
    }
}

/// Decodes the leader's replies to a group of forwarded commands.
pub(super) fn replies(bytes: &Bytes) -> Result<Vec<muster_core::Reply>, muster_store::Error> {
    muster_store::codec::decode_replies(bytes)
}
