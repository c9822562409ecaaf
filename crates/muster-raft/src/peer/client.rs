//! Sends Raft messages to peers.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use muster_core::NodeId;
use muster_failpoint::{Injected, failpoint};
use muster_proto::peer as wire;
use muster_store::{PinnedSnapshot, Store};
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption, RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, StreamAppendError, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::blocking::blocking;
use crate::convert;
use crate::peer::channels::{BadAddress, Channels, Client, Lane};
use crate::peer::pacing::{Followers, Pacer};
use crate::peer::transfer::parts;
use crate::storage::{SnapshotData, StateSnapshot};
use crate::types::{Address, TypeConfig, Vote};

type RpcError = RPCError<TypeConfig>;
type AppendResult = openraft::raft::AppendResult<TypeConfig>;

/// The minimum timeout of a heartbeat, vote or leadership transfer request, even if openraft's soft limit is shorter. A
/// busy two-core machine needs this long.
const DEADLINE_MIN: Duration = Duration::from_millis(300);

/// Creates a [`Peer`] for each other member.
pub(crate) struct Network {
    pub(crate) channels: Channels,
    pub(crate) store: Store,
    pub(crate) followers: Followers,
}

impl Network {
    fn peer(&self, target: NodeId, node: &Address, lane: Lane) -> Peer {
        Peer {
            channels: self.channels.clone(),
            store: self.store.clone(),
            followers: self.followers.clone(),
            target,
            node: node.clone(),
            lane,
            heartbeats: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, node: &Address) -> Peer {
        self.peer(target, node, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Address) -> Peer {
        self.peer(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Address) -> Peer {
        self.peer(target, node, Lane::Bulk)
    }
}

/// The Raft client for one type of traffic (log entries, heartbeats or snapshots) to one member.
pub(crate) struct Peer {
    channels: Channels,
    store: Store,
    followers: Followers,
    target: NodeId,
    node: Address,
    lane: Lane,
    /// The heartbeat stream, if the last heartbeat on it succeeded.
    heartbeats: Option<HeartbeatStream>,
}

/// A stream that carries successive heartbeats. A separate call for each heartbeat would cost both sides several times
/// as much.
struct HeartbeatStream {
    requests: mpsc::Sender<wire::AppendRequest>,
    replies: Streaming<wire::AppendReply>,
}

impl Peer {
    fn client(&self, lane: Lane) -> Result<Client, RpcError> {
        self.channels
            .client(self.target, Some(&self.node), lane)
            .map_err(|err: BadAddress| unreachable(&err))
    }

    /// Sends a heartbeat and waits for the response.
    async fn send_heartbeat(&mut self, client: Client, beat: wire::AppendRequest) -> Result<AppendResult, RpcError> {
        // Take ownership of the stream until the response arrives, so that the stream is dropped if the wait times
        // out. Otherwise, a late response would be attributed to the next heartbeat and could confirm a majority
        // that no longer exists.
        let kept = self
            .heartbeats
            .take()
            .filter(|heartbeats| !heartbeats.requests.is_closed());
        let mut heartbeats = if let Some(heartbeats) = kept {
            // If the stream has closed, the reply stream reports the cause.
            let _ended = heartbeats.requests.try_send(beat);
            heartbeats
        } else {
            // The first heartbeat is sent while the stream opens, so that it also takes only one round trip.
            let (requests, received) = mpsc::channel(1);
            let replies = open(client, stream::iter([beat]).chain(ReceiverStream::new(received))).await?;
            HeartbeatStream { requests, replies }
        };
        let reply = heartbeats.replies.message().await.transpose();
        let result = answered(reply.unwrap_or_else(|| Err(Status::unavailable("the heartbeat stream closed"))))?;
        // After an unsuccessful response, the member closes the stream, so it cannot be reused.
        if result.is_ok() {
            self.heartbeats = Some(heartbeats);
        }
        Ok(result)
    }

    /// Verifies the local data after a peer has rejected this node's snapshot as corrupt, which can also happen in
    /// transit. Local corruption stops this node, so that it is repaired from its peers on its next start.
    async fn verify_local_data(&self, pinned: Arc<PinnedSnapshot>, status: &Status) {
        tracing::warn!(to = self.target, %status, "a peer rejected this node's snapshot; verifying the local data");
        let store = self.store.clone();
        let verified = blocking(move || store.state().verify_snapshot(&pinned)).await;
        match verified {
            Ok(Ok(counts)) => tracing::info!(?counts, "this node's data is intact"),
            Ok(Err(error)) => tracing::error!(%error, "the data of this node is corrupt"),
            Err(error) => tracing::error!(%error, "could not read the data of this node"),
        }
    }

    fn vote_request(&self, request: VoteRequest<TypeConfig>) -> wire::VoteRequest {
        wire::VoteRequest {
            header: Some(self.channels.header(self.target)),
            vote: Some(convert::vote_out(request.vote)),
            last_log: request.last_log_id.map(convert::log_id_out),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

/// Returns the timeout of a short request.
fn deadline(option: &RPCOption) -> Duration {
    option.soft_ttl().max(DEADLINE_MIN)
}

/// Waits for the response to a short request. tonic's own timeout would not include the time to connect.
async fn timed<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
    option: &RPCOption,
) -> Result<Response<T>, Status> {
    let response = tokio::time::timeout(deadline(option), call).await;
    response.unwrap_or_else(|_| Err(Status::deadline_exceeded("the peer did not respond in time")))
}

fn unreachable<E: std::error::Error + 'static>(error: &E) -> RpcError {
    RPCError::Unreachable(Unreachable::new(error))
}

fn refused(injected: Injected) -> RpcError {
    unreachable(&injected)
}

fn status(injected: Injected) -> Status {
    Status::unavailable(injected.to_string())
}

/// Converts a gRPC status to an openraft error. openraft backs off from an unreachable node, but retries immediately
/// after a network error. A node that rejects the request, because it is in another cluster or still starting, counts
/// as unreachable.
fn rpc_error(status: &Status) -> RpcError {
    match status.code() {
        Code::Cancelled | Code::DeadlineExceeded => RPCError::Network(NetworkError::new(status)),
        _ => unreachable(status),
    }
}

fn vote_response(reply: wire::VoteReply) -> Result<VoteResponse<TypeConfig>, RpcError> {
    let vote = convert::vote_in(reply.vote).map_err(|err| unreachable(&err))?;
    Ok(VoteResponse::new(
        vote,
        reply.last_log.map(convert::log_id_in),
        reply.granted,
    ))
}

/// Opens a stream for log entries or heartbeats. The stream has no deadline and lasts as long as its connection.
async fn open(
    mut client: Client,
    requests: impl Stream<Item = wire::AppendRequest> + Send + 'static,
) -> Result<Streaming<wire::AppendReply>, RpcError> {
    failpoint!("peer.append.before_open", refused);
    let replies = client.append(requests).await;
    Ok(replies.map_err(|status| rpc_error(&status))?.into_inner())
}

fn answered(reply: Result<wire::AppendReply, Status>) -> Result<AppendResult, RpcError> {
    failpoint!("peer.append.answered", refused);
    append_result(reply.map_err(|status| rpc_error(&status))?)
}

fn append_result(reply: wire::AppendReply) -> Result<AppendResult, RpcError> {
    use wire::append_reply::Result as Wire;
    match reply.result {
        Some(Wire::Matched(matched)) => Ok(Ok(matched.log_id.map(convert::log_id_in))),
        Some(Wire::Conflict(id)) => Ok(Err(StreamAppendError::Conflict(convert::log_id_in(id)).into())),
        Some(Wire::HigherVote(vote)) => {
            let vote = convert::vote_in(Some(vote)).map_err(|err| unreachable(&err))?;
            Ok(Err(AppendError::HigherVote(vote)))
        }
        None => Err(unreachable(&Status::internal("the append response has no result"))),
    }
}

impl NetBackoff<TypeConfig> for Peer {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetVote<TypeConfig> for Peer {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        failpoint!("peer.vote.before_send", refused);
        let reply = timed(self.client(Lane::Control)?.vote(self.vote_request(rpc)), &option).await;
        failpoint!("peer.vote.after_answer", refused);
        vote_response(reply.map_err(|status| rpc_error(&status))?.into_inner())
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        failpoint!("peer.pre_vote.before_send", refused);
        let reply = timed(self.client(Lane::Control)?.pre_vote(self.vote_request(rpc)), &option).await;
        vote_response(reply.map_err(|status| rpc_error(&status))?.into_inner())
    }
}

impl NetTransferLeader<TypeConfig> for Peer {
    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let message = wire::TransferLeaderRequest {
            header: Some(self.channels.header(self.target)),
            from_leader: Some(convert::vote_out(*req.from_leader())),
            to_node: *req.to_node_id(),
            last_log: req.last_log_id().copied().map(convert::log_id_out),
        };
        failpoint!("peer.transfer_leader.before_send", refused);
        let reply = timed(self.client(Lane::Control)?.transfer_leader(message), &option).await;
        failpoint!("peer.transfer_leader.after_answer", refused);
        let reply = reply.map_err(|status| rpc_error(&status))?.into_inner();
        if reply.refused.is_empty() {
            return Ok(Ok(()));
        }
        tracing::info!(
            to = self.target,
            refused = reply.refused,
            "leadership transfer rejected"
        );
        Ok(Err(TransferLeaderError::LogNotFlushed {
            expected: req.last_log_id().copied(),
            actual: None,
        }))
    }
}

impl NetStreamAppend<TypeConfig> for Peer {
    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Result<BoxStream<'_, Result<AppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let header = self.channels.header(self.target);
        let mut requests = input.map(move |request| {
            failpoint!("peer.append.before_send");
            wire::AppendRequest {
                header: Some(header),
                vote: Some(convert::vote_out(request.vote)),
                previous: request.prev_log_id.map(convert::log_id_out),
                entries: request.entries.into_iter().map(convert::entry_out).collect(),
                leader_commit: request.leader_commit.map(convert::log_id_out),
            }
        });
        let client = self.client(self.lane);
        Box::pin(async move {
            let client = client?;
            let Some(first) = requests.next().await else {
                return Ok(stream::empty().boxed());
            };
            // Heartbeats are sent one at a time.
            if self.lane == Lane::Control {
                let response = tokio::time::timeout(deadline(&option), self.send_heartbeat(client, first)).await;
                let result = response.map_err(|elapsed| RPCError::Network(NetworkError::new(&elapsed)))??;
                return Ok(stream::iter([Ok(result)]).boxed());
            }
            // Entries can take far longer than `option` allows, on a slow link or disk. The stream fails instead when
            // its connection makes no progress.
            let pacer = Pacer::new(self.target, self.followers.clone());
            let requests = stream::iter([first]).chain(pacer.clone().pace(requests));
            let replies = open(client, requests).await?;
            let results = replies.inspect_ok(move |reply| pacer.on_reply(reply)).map(answered);
            Ok(results.boxed())
        })
    }
}

impl NetSnapshot<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: StateSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let lost = |error: &Status| StreamingError::Unreachable(Unreachable::new(error));
        failpoint!("peer.snapshot.before_send", |injected| lost(&status(injected)));
        let SnapshotData::Own(pinned) = snapshot.snapshot else {
            return Err(lost(&Status::internal("only a node's own snapshot can be sent")));
        };
        let header = self.channels.header(self.target);
        let mut head = wire::SnapshotHead {
            header: Some(header),
            vote: Some(convert::vote_out(vote)),
            last_log: snapshot.meta.last_log_id.map(convert::log_id_out),
            membership: Some(convert::stored_membership_out(&snapshot.meta.last_membership)),
            bytes: pinned.bytes,
            id: pinned.id,
            offset: 0,
        };
        let mut client = self
            .channels
            .client(self.target, Some(&self.node), Lane::Bulk)
            .map_err(|err| StreamingError::Unreachable(Unreachable::new(&err)))?;
        let transfer = async {
            let question = wire::SnapshotOffsetRequest {
                header: Some(header),
                id: pinned.id,
            };
            head.offset = client
                .snapshot_offset(Request::new(question))
                .await?
                .into_inner()
                .offset;
            // The member has just responded, so it is alive, but it will not respond to other requests for a while.
            let _sending = self.channels.begin_sending(self.target, head.bytes);
            tracing::info!(
                to = self.target,
                bytes = head.bytes,
                from = head.offset,
                "sending a snapshot"
            );
            let reply = client.snapshot(Request::new(parts(Arc::clone(&pinned), head))).await;
            failpoint!("peer.snapshot.after_answer", status);
            reply
        };
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            reply = transfer => {
                if let Err(status) = &reply
                    && status.code() == Code::DataLoss
                {
                    self.verify_local_data(pinned, status).await;
                }
                let reply = reply.map_err(|status| lost(&status))?.into_inner();
                let vote = convert::vote_in(reply.vote).map_err(|err| lost(&Status::internal(err.to_string())))?;
                Ok(SnapshotResponse::new(vote))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_store::StoreOptions;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unanswered_heartbeat_and_vote_fail_at_the_soft_limit() {
        check_soft_limit(Duration::ZERO).await;
    }

    #[tokio::test(start_paused = true)]
    async fn soft_limit_includes_time_to_connect() {
        check_soft_limit(Duration::from_secs(10)).await;
    }

    async fn check_soft_limit(connect_time: Duration) {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(StoreOptions::new(dir.path().join("data"))).unwrap();
        let address = Address {
            peer: "127.0.0.1:1".to_owned(),
            ..Address::default()
        };
        // The connection opens, but nothing reads from the other end.
        let connect = Arc::new(move |_, endpoint: &tonic::transport::Endpoint| {
            muster_net::connect_lazy_with(endpoint, move |_| async move {
                tokio::time::sleep(connect_time).await;
                let (near, far) = tokio::io::duplex(1 << 16);
                tokio::spawn(async move { (std::future::pending::<()>().await, far) });
                Ok(near)
            })
        });
        let network = Network {
            channels: Channels::outside(1, &[], connect),
            store: store.clone(),
            followers: Followers::default(),
        };
        let mut peer = network.peer(2, &address, Lane::Control);
        let (option, vote) = (RPCOption::new(Duration::from_secs(1)), Vote::new(1, 1));
        let allowed = option.soft_ttl()..option.hard_ttl();

        let beat = AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let start = Instant::now();
        assert!(peer.stream_append(stream::iter([beat]), option.clone()).await.is_err());
        assert!(allowed.contains(&start.elapsed()), "{:?}", start.elapsed());

        let mut peer = network.peer(3, &address, Lane::Control);
        let start = Instant::now();
        assert!(peer.vote(VoteRequest::new(vote, None), option).await.is_err());
        assert!(allowed.contains(&start.elapsed()), "{:?}", start.elapsed());
        store.close().unwrap();
    }
}
