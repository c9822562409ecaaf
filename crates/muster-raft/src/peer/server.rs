//! Handles calls from other nodes.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use muster_core::{NodeId, SessionId};
use muster_failpoint::failpoint;
use muster_proto::peer as wire;
use muster_proto::peer::peer_server::Peer;
use muster_store::{Identity, SpaceLevel, Store};
use muster_tls::Tls;
use openraft::errors::Fatal;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, StreamAppendError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{oneshot, watch};
use tokio::time::{Duration, Instant};
use tonic::{Request, Response, Status, Streaming};

use crate::blocking::blocking;
use crate::cluster::enrol;
use crate::cluster::refill::log_end;
use crate::cluster::rollback_detection::SeenPositions;
use crate::convert::{self, Malformed};
use crate::membership;
use crate::peer::transfer;
use crate::peer::{Caller, GROUP, MemberStatus, attempts, forwarded, joins};
use crate::proposer::{Admission, Call};
use crate::reads::ReadCall;
use crate::sink::ApplySink;
use crate::status::contact::Contact;
use crate::status::facts::Facts;
use crate::status::leadership::CurrentLeader;
use crate::status::local_clients::LocalClients;
use crate::status::metrics::CurrentMetrics;
use crate::status::metrics::is_cut_off;
use crate::status::role::Role;
use crate::storage::lock_yielding;
use crate::storage::{PendingSyncs, SnapshotData};
use crate::time::clock::ReplicatedClock;
use crate::types::{OpenRaft, SnapshotMeta, TypeConfig};

/// The deadline of a read index request from another node. The caller's own deadline is shorter.
const READ_DEADLINE: Duration = Duration::from_secs(5);

/// The parts of a running node that the peer server needs to handle requests.
#[derive(Clone)]
pub(crate) struct Running {
    pub(crate) cluster: u128,
    pub(crate) raft: OpenRaft,
    pub(crate) calls: UnboundedSender<Call>,
    pub(crate) reads: UnboundedSender<ReadCall>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) sink: Arc<dyn ApplySink>,
    pub(crate) clients: LocalClients,
    pub(crate) lead: watch::Receiver<CurrentLeader>,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) membership: membership::Parts,
    pub(crate) witnesses: SeenPositions,
    pub(crate) facts: Facts,
    pub(crate) clock: Arc<ReplicatedClock>,
    pub(crate) syncs: PendingSyncs,
}

/// The gRPC service for other nodes. Cheap to clone. It serves `Hello` and `Bootstrap` from startup, and all other
/// calls once the node is running.
#[derive(Clone)]
pub(crate) struct PeerServer {
    pub(crate) node: NodeId,
    pub(crate) configured: Vec<NodeId>,
    pub(crate) store: Store,
    /// The cluster this node belongs to.
    pub(crate) cluster: Arc<watch::Sender<Option<u128>>>,
    pub(crate) running: Arc<OnceLock<Running>>,
    /// Held while a snapshot is being received.
    pub(crate) receiving: Arc<tokio::sync::Mutex<()>>,
    /// The time of the last contact with a leader, updated whenever a message from one arrives.
    pub(crate) contact: Contact,
    pub(crate) tls: Option<Tls>,
}

impl PeerServer {
    fn running(&self) -> Result<&Running, Status> {
        self.running
            .get()
            .ok_or_else(|| Status::unavailable(format!("node {} is starting", self.node)))
    }

    /// Admits a message only if it is addressed to this node in this cluster. Returns the running node and the sender's
    /// id.
    fn admit(&self, header: Option<wire::Header>) -> Result<(&Running, NodeId), Status> {
        let running = self.running()?;
        check_header(self.node, running.cluster, header).map(|from| (running, from))
    }

    /// Like `admit`, but for election messages, which a node rejects while it is being repaired from its peers. Such a
    /// node may have lost acknowledged entries, and its vote could elect a leader that lacks them too, losing them
    /// permanently.
    fn admit_voting(&self, header: Option<wire::Header>) -> Result<&Running, Status> {
        let (running, _) = self.admit(header)?;
        if self.store.refilling() {
            return Err(Status::failed_precondition(format!(
                "node {} is being refilled and does not vote",
                self.node
            )));
        }
        Ok(running)
    }

    /// Stores the id of the cluster that this node now belongs to, and returns after it has been synced to disk.
    async fn bind(&self, cluster: u128) -> Result<(), Status> {
        let (store, identity) = (self.store.clone(), Identity::new(cluster, self.node));
        let saved = blocking(move || store.set_identity(identity)).await;
        let saved = saved.map_err(|err| Status::internal(err.to_string()))?;
        saved.map_err(|err| Status::failed_precondition(err.to_string()))?;
        self.cluster.send_replace(Some(cluster));
        Ok(())
    }

    fn leads(&self, running: &Running) -> Result<(), Status> {
        if running.role.borrow().is_leader() {
            return Ok(());
        }
        Err(Status::unavailable(format!("node {} is not the leader", self.node)))
    }

    /// Acquires the lock for receiving a snapshot, or fails if another transfer holds it. That may be a broken stream
    /// whose failure has not been detected yet.
    fn lock_receiving(&self) -> Result<tokio::sync::OwnedMutexGuard<()>, Status> {
        Arc::clone(&self.receiving)
            .try_lock_owned()
            .map_err(|_| Status::unavailable("another snapshot is being received"))
    }

    /// Verifies a received snapshot completely before it is passed to Raft, because the sender may have undetected
    /// corruption.
    async fn check_snapshot(&self, path: PathBuf) -> Result<(), Status> {
        let store = self.store.clone();
        let started = Instant::now();
        let checked = blocking(move || store.state().prepare_snapshot(&path)).await;
        let checked = checked.map_err(|err| Status::internal(err.to_string()))?;
        tracing::info!(node = self.node, took = ?started.elapsed(), "finished checking the received snapshot");
        checked.map(drop).map_err(|error| {
            tracing::warn!(node = self.node, %error, "the received snapshot cannot be used");
            if error.is_damage() {
                Status::data_loss(error.to_string())
            } else {
                Status::internal(error.to_string())
            }
        })
    }

    fn for_this_node(&self, to: NodeId) -> Result<(), Status> {
        if to == self.node {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "the message is for node {to}, but this is node {}",
            self.node
        )))
    }
}

fn check_header(node: NodeId, cluster: u128, header: Option<wire::Header>) -> Result<NodeId, Status> {
    let header = header.ok_or_else(|| Status::invalid_argument("the message has no header"))?;
    let theirs = header.cluster.map_or_default(convert::cluster_in);
    if theirs != cluster {
        return Err(Status::failed_precondition(format!(
            "the message is from node {} of cluster {theirs:032x}, but this is node {node} of cluster {cluster:032x}",
            header.from
        )));
    }
    if header.to != node || header.group != GROUP {
        return Err(Status::failed_precondition(format!(
            "the message is for node {} group {}, but this is node {node} group {GROUP}",
            header.to, header.group
        )));
    }
    Ok(header.from)
}

fn invalid(error: Malformed) -> Status {
    Status::invalid_argument(error.to_string())
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("raft rejected the request or has stopped: {error}"))
}

fn vote_request(request: wire::VoteRequest, raft: &OpenRaft) -> Result<VoteRequest<TypeConfig>, Status> {
    Ok(VoteRequest {
        vote: convert::vote_in(request.vote).map_err(invalid)?,
        last_log_id: request.last_log.map(convert::log_id_in),
        // The message does not name the leader that started the transfer. That would matter only for lease reads, which
        // Muster does not use.
        leadership_transfer_from: request.leadership_transfer.then(|| raft.current_server_metrics().vote),
    })
}

fn vote_reply(response: VoteResponse<TypeConfig>) -> Response<wire::VoteReply> {
    Response::new(wire::VoteReply {
        vote: Some(convert::vote_out(response.vote)),
        granted: response.vote_granted,
        last_log: response.last_log_id.map(convert::log_id_out),
    })
}

type Appended = Result<AppendResult<TypeConfig>, Fatal<TypeConfig>>;

fn append_reply(appended: Appended, may_delay: bool) -> Result<wire::AppendReply, Status> {
    use wire::append_reply::{Matched, Result as Wire};
    let result = match appended.map_err(stopped)?.map_err(StreamAppendError::from) {
        Ok(log_id) => Wire::Matched(Matched {
            log_id: log_id.map(convert::log_id_out),
        }),
        Err(StreamAppendError::Conflict(log_id)) => Wire::Conflict(convert::log_id_out(log_id)),
        Err(StreamAppendError::HigherVote(vote)) => Wire::HigherVote(convert::vote_out(vote)),
    };
    Ok(wire::AppendReply {
        result: Some(result),
        may_delay,
    })
}

fn append_request(request: wire::AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, Malformed> {
    Ok(AppendEntriesRequest {
        vote: convert::vote_in(request.vote)?,
        prev_log_id: request.previous.map(convert::log_id_in),
        entries: request
            .entries
            .into_iter()
            .map(convert::entry_in)
            .collect::<Result<_, _>>()?,
        leader_commit: request.leader_commit.map(convert::log_id_in),
    })
}

/// The context for validating each request of an append stream.
struct Check {
    node: NodeId,
    cluster: u128,
    contact: Contact,
    room: Arc<dyn Fn() -> SpaceLevel + Send + Sync>,
}

/// Fails if the disk is full, so that the node accepts no data that it cannot store.
fn reject_if_disk_full(node: NodeId, room: SpaceLevel) -> Result<(), Status> {
    if room == SpaceLevel::Out {
        return Err(Status::resource_exhausted(format!("the disk of node {node} is full")));
    }
    Ok(())
}

/// Returns the stream's requests up to the first invalid one, and stores the error for that request in `refusal`.
fn checked(
    requests: Streaming<wire::AppendRequest>,
    check: Check,
    refusal: Arc<Mutex<Option<Status>>>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    requests
        .map(move |request| {
            let request = request?;
            check_header(check.node, check.cluster, request.header)?;
            check.contact.touch();
            failpoint!("peer.append.received", stopped);
            // Accept heartbeats even on a full disk. They need no space, and this node must keep track of the leader.
            if !request.entries.is_empty() {
                reject_if_disk_full(check.node, (check.room)())?;
            }
            append_request(request).map_err(invalid)
        })
        .scan(refusal, |refusal, request: Result<_, Status>| {
            let accepted = request.map_err(|status| *refusal.lock() = Some(status)).ok();
            futures::future::ready(accepted)
        })
}

#[tonic::async_trait]
impl Peer for PeerServer {
    async fn hello(&self, request: Request<wire::HelloRequest>) -> Result<Response<wire::HelloReply>, Status> {
        failpoint!("peer.hello.received", stopped);
        let request = request.into_inner();
        tracing::debug!(from = request.from, "hello");
        let mut reply = wire::HelloReply {
            node: self.node,
            cluster: self.cluster.borrow().map(convert::cluster_out),
            initialised: self.store.log().bounds().last.is_some(),
            members: Vec::new(),
            configured: self.configured.clone(),
            predecessor: self
                .store
                .identity()
                .and_then(|identity| identity.predecessor)
                .map(convert::cluster_out),
            last_log: self
                .store
                .log()
                .bounds()
                .last
                .map(|last| convert::log_id_out(convert::log_id(last))),
            leader: 0,
            leader_peer: String::new(),
            standing: None,
            next_node: 0,
            witnessed_vote: None,
            witnessed_log: None,
        };
        if let Some(running) = self.running.get() {
            reply.initialised = running.raft.is_initialized().await.map_err(stopped)?;
            let membership = running.raft.current_server_metrics().membership_config;
            reply.members = membership.nodes().map(|(id, _)| *id).collect();
            reply.leader = match *running.lead.borrow() {
                CurrentLeader::Nobody { .. } => 0,
                CurrentLeader::Me { .. } => self.node,
                CurrentLeader::Other { node, .. } => node,
            };
            if let Some(address) = membership.membership().get_node(&reply.leader) {
                reply.leader_peer.clone_from(&address.peer);
            }
            let state = lock_yielding(&running.membership.state).await;
            reply.standing = Some(MemberStatus::out(&state.core, request.from));
            reply.next_node = state.core.next_node_id();
            if let Some(witness) = running.witnesses.of(&running.raft, request.from) {
                reply.witnessed_vote = Some(convert::vote_out(witness.vote));
                reply.witnessed_log = witness.log.map(convert::log_id_out);
            }
        }
        Ok(Response::new(reply))
    }

    async fn bootstrap(
        &self,
        request: Request<wire::BootstrapRequest>,
    ) -> Result<Response<wire::BootstrapReply>, Status> {
        let request = request.into_inner();
        self.for_this_node(request.to)?;
        let cluster = request.cluster.map_or_default(convert::cluster_in);
        if cluster == 0 {
            return Err(Status::invalid_argument("the cluster id is missing"));
        }
        self.bind(cluster).await?;
        tracing::info!(node = self.node, from = request.from, "bound to cluster {cluster:032x}");
        Ok(Response::new(wire::BootstrapReply {}))
    }

    async fn vote(&self, request: Request<wire::VoteRequest>) -> Result<Response<wire::VoteReply>, Status> {
        let request = request.into_inner();
        let running = self.admit_voting(request.header)?;
        metrics::counter!("muster_raft_vote_requests_total").increment(1);
        failpoint!("peer.vote.received", stopped);
        let voted = running.raft.vote(vote_request(request, &running.raft)?).await;
        failpoint!("peer.vote.before_answer", stopped);
        voted.map(vote_reply).map_err(stopped)
    }

    async fn pre_vote(&self, request: Request<wire::VoteRequest>) -> Result<Response<wire::VoteReply>, Status> {
        let request = request.into_inner();
        let running = self.admit_voting(request.header)?;
        failpoint!("peer.pre_vote.received", stopped);
        running
            .raft
            .pre_vote(vote_request(request, &running.raft)?)
            .await
            .map(vote_reply)
            .map_err(stopped)
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Result<Response<wire::TransferLeaderReply>, Status> {
        let request = request.into_inner();
        let running = self.admit_voting(request.header)?;
        let from = convert::vote_in(request.from_leader).map_err(invalid)?;
        let message = TransferLeaderRequest::new(from, request.to_node, request.last_log.map(convert::log_id_in));
        failpoint!("peer.transfer_leader.received", stopped);
        let outcome = running.raft.handle_transfer_leader(message).await.map_err(stopped)?;
        failpoint!("peer.transfer_leader.before_answer", stopped);
        Ok(Response::new(wire::TransferLeaderReply {
            refused: outcome.err().map_or_default(|error| error.to_string()),
        }))
    }

    type AppendStream = BoxStream<'static, Result<wire::AppendReply, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<wire::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let running = self.running()?;
        let refusal = Arc::new(Mutex::new(None));
        let store = self.store.clone();
        let check = Check {
            node: self.node,
            cluster: running.cluster,
            contact: self.contact.clone(),
            room: Arc::new(move || store.room()),
        };
        let requests = checked(request.into_inner(), check, refusal.clone());
        let (clients, syncs) = (running.clients.clone(), running.syncs.clone());
        let replies = running.raft.stream_append(requests).map(move |appended| {
            failpoint!("peer.append.before_answer", stopped);
            append_reply(appended, !clients.are_present())
        });
        let replies = replies.then(move |reply| {
            let syncs = syncs.clone();
            async move {
                syncs.wait_while_stalled().await;
                reply
            }
        });
        let end = futures::stream::once(async move { refusal.lock().take() });
        let end = end.filter_map(|status| async move { status.map(Err) });
        Ok(Response::new(replies.chain(end).boxed()))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotPart>>,
    ) -> Result<Response<wire::SnapshotReply>, Status> {
        let mut parts = request.into_inner();
        let first = parts
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("the snapshot is empty"))?;
        let head = first
            .head
            .clone()
            .ok_or_else(|| Status::invalid_argument("the snapshot has no header"))?;
        let (running, from) = self.admit(head.header)?;
        let failed = |err: muster_store::Error| Status::internal(err.to_string());
        let receiving = self.lock_receiving()?;
        let path = self.store.state().receiving_path(from, head.id).map_err(failed)?;
        // Unpacking makes a second copy. An interrupted attempt may already have stored a part of the first, or both.
        let unpacked = if self.store.state().is_prepared(&path) {
            0
        } else {
            head.bytes
        };
        let missing = head.bytes.saturating_sub(head.offset);
        reject_if_disk_full(self.node, self.store.room_for(missing.saturating_add(unpacked)))?;
        self.contact.touch();
        failpoint!("peer.snapshot.received", stopped);
        let bytes = transfer::receive(parts, &path, head.offset, first).await?;
        if bytes != head.bytes {
            return Err(Status::data_loss(format!(
                "the snapshot has {bytes} bytes; expected {}",
                head.bytes
            )));
        }
        tracing::info!(node = self.node, from, bytes, "snapshot received");
        failpoint!("peer.snapshot.before_check", stopped);
        self.check_snapshot(path.clone()).await?;
        failpoint!("peer.snapshot.before_install", stopped);
        let stored = head.membership.unwrap_or_default();
        let meta = SnapshotMeta {
            last_log_id: head.last_log.map(convert::log_id_in),
            last_membership: convert::stored_membership_in(stored).map_err(invalid)?,
        };
        let snapshot = SnapshotData::Received(path);
        let vote = convert::vote_in(head.vote).map_err(invalid)?;
        let snapshot = openraft::Snapshot { meta, snapshot };
        let raft = running.raft.clone();
        // Raft continues the installation if the sender disconnects, and no other transfer may delete its files.
        let installing = tokio::spawn(async move {
            let _receiving = receiving;
            raft.install_full_snapshot(vote, snapshot).await
        });
        let response = installing.await.map_err(stopped)?.map_err(stopped)?;
        failpoint!("peer.snapshot.before_answer", stopped);
        Ok(Response::new(wire::SnapshotReply {
            vote: Some(convert::vote_out(response.vote)),
        }))
    }

    async fn snapshot_offset(
        &self,
        request: Request<wire::SnapshotOffsetRequest>,
    ) -> Result<Response<wire::SnapshotOffsetReply>, Status> {
        let request = request.into_inner();
        let (_, from) = self.admit(request.header)?;
        failpoint!("peer.snapshot_offset.received", stopped);
        // `receiving_path` frees space by deleting other senders' partial files, so no transfer may be in progress.
        let _receiving = self.lock_receiving()?;
        let path = self.store.state().receiving_path(from, request.id);
        let path = path.map_err(|err| Status::internal(err.to_string()))?;
        Ok(Response::new(wire::SnapshotOffsetReply {
            offset: transfer::received_bytes(&path).await,
        }))
    }

    type ProposeStream = BoxStream<'static, Result<wire::ProposeReply, Status>>;

    async fn propose(
        &self,
        request: Request<Streaming<wire::ProposeRequest>>,
    ) -> Result<Response<Self::ProposeStream>, Status> {
        let running = self.running()?.clone();
        let node = self.node;
        let check = move |header| check_header(node, running.cluster, header).map(|_| ());
        let running = self.running()?.clone();
        Ok(Response::new(forwarded::serve(running, request.into_inner(), check)))
    }

    async fn read_index(
        &self,
        request: Request<wire::ReadIndexRequest>,
    ) -> Result<Response<wire::ReadIndexReply>, Status> {
        let (running, _) = self.admit(request.into_inner().header)?;
        failpoint!("peer.read_index.received", stopped);
        let (reply, response) = oneshot::channel();
        let call = ReadCall {
            deadline: Instant::now() + READ_DEADLINE,
            forwarded: true,
            reply,
        };
        running.reads.send(call).map_err(stopped)?;
        let index = response
            .await
            .map_err(stopped)?
            .map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(wire::ReadIndexReply { index }))
    }

    async fn vouch(&self, request: Request<wire::VouchRequest>) -> Result<Response<wire::VouchReply>, Status> {
        let request = request.into_inner();
        let (running, from) = self.admit(request.header)?;
        self.leads(running)?;
        if is_cut_off(&running.raft, &running.membership.options) {
            return Err(Status::unavailable("the leader has lost contact with the majority"));
        }
        failpoint!("peer.vouch.received", stopped);
        let sessions: Vec<_> = request.sessions.into_iter().map(session_in).collect();
        running.sink.vouched(from, &sessions);
        Ok(Response::new(wire::VouchReply {}))
    }

    async fn enrol(&self, request: Request<wire::EnrolRequest>) -> Result<Response<wire::EnrolReply>, Status> {
        use wire::enrol_reply::Outcome;
        let caller = request.extensions().get::<Caller>().and_then(|caller| caller.0.clone());
        let request = request.into_inner();
        let (running, node) = (self.running()?, request.node);
        let refused = |reason: String| {
            tracing::info!(asking = node, reason, "did not sign a certificate for a node");
            Ok(Response::new(wire::EnrolReply {
                outcome: Some(Outcome::Refused(reason)),
            }))
        };
        let Some(tls) = self.tls.clone() else {
            return refused("this member does not use TLS".to_owned());
        };
        let terms = match enrol::terms(running, &tls, caller.as_ref(), &request).await {
            Ok(terms) => terms,
            Err(reason) => return refused(reason),
        };
        let signed = blocking(move || tls.sign(&terms.holder, terms.days, &request.public_key)).await;
        let signed = match signed.map_err(|err| Status::internal(err.to_string()))? {
            Ok(signed) => signed,
            Err(error) => return refused(format!("this member cannot sign certificates: {error}")),
        };
        tracing::info!(asking = node, "signed a certificate for a node");
        let signed = wire::SignedCertificate {
            certificate: signed.certificate,
            authority: signed.authority,
        };
        Ok(Response::new(wire::EnrolReply {
            outcome: Some(Outcome::Signed(signed)),
        }))
    }

    async fn join(&self, request: Request<wire::JoinRequest>) -> Result<Response<wire::JoinReply>, Status> {
        let request = request.into_inner();
        let (running, from) = self.admit(request.header)?;
        failpoint!("peer.join.received", stopped);
        let outcome = joins::join(&running.membership, from, request).await?;
        failpoint!("peer.join.before_answer", stopped);
        Ok(Response::new(wire::JoinReply { outcome: Some(outcome) }))
    }

    async fn progress(&self, request: Request<wire::ProgressRequest>) -> Result<Response<wire::ProgressReply>, Status> {
        let (running, _) = self.admit(request.into_inner().header)?;
        self.leads(running)?;
        Ok(Response::new(joins::progress(&running.membership)))
    }

    async fn hand_over(
        &self,
        request: Request<wire::HandOverRequest>,
    ) -> Result<Response<wire::HandOverReply>, Status> {
        let request = request.into_inner();
        let (running, _) = self.admit(request.header)?;
        self.leads(running)?;
        failpoint!("peer.hand_over.received", stopped);
        let outcome = membership::hand_over(&running.membership, request.to_node).await;
        Ok(Response::new(joins::hand_over_out(outcome)))
    }

    async fn exchange(&self, request: Request<wire::ExchangeRequest>) -> Result<Response<wire::ExchangeReply>, Status> {
        let request = request.into_inner();
        let (running, from) = self.admit(request.header)?;
        failpoint!("peer.exchange.received", stopped);
        running.facts.note(from, request.facts.unwrap_or_default());
        Ok(Response::new(wire::ExchangeReply {
            facts: Some(running.facts.own()),
        }))
    }

    async fn session_attempts(
        &self,
        request: Request<wire::SessionAttemptsRequest>,
    ) -> Result<Response<wire::SessionAttemptsReply>, Status> {
        let request = request.into_inner();
        let (running, _) = self.admit(request.header)?;
        let found = running.sink.session_attempts(request.session.map(session_in));
        Ok(Response::new(attempts::attempts_out(&found)))
    }

    async fn log_end(&self, request: Request<wire::LogEndRequest>) -> Result<Response<wire::LogEndReply>, Status> {
        let (running, _) = self.admit(request.into_inner().header)?;
        failpoint!("peer.log_end.received", stopped);
        let last = log_end(&running.raft, &self.store).await.map_err(stopped)?;
        let last = last.ok_or_else(|| Status::unavailable(format!("node {} is not the leader", self.node)))?;
        Ok(Response::new(wire::LogEndReply {
            last_log: Some(convert::log_id_out(last)),
        }))
    }
}

pub(super) fn session_in(id: wire::SessionId) -> SessionId {
    SessionId(u128::from(id.high) << 64 | u128::from(id.low))
}

pub(crate) fn session_out(id: SessionId) -> wire::SessionId {
    wire::SessionId {
        high: (id.0 >> 64) as u64,
        low: id.0 as u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(cluster: u128, group: u32, to: NodeId) -> wire::Header {
        wire::Header {
            cluster: Some(convert::cluster_out(cluster)),
            group,
            from: 2,
            to,
        }
    }

    #[test]
    fn only_messages_for_this_node_and_cluster_are_admitted() {
        let cluster = 0xabc_0000_0000_0000_0000_0001;
        assert_eq!(check_header(1, cluster, Some(header(cluster, GROUP, 1))).ok(), Some(2));
        let refused = [
            (None, "no header"),
            (Some(header(5, GROUP, 1)), "cluster 00000000000000000000000000000005"),
            (Some(header(cluster, GROUP, 3)), "for node 3"),
            (Some(header(cluster, 2, 1)), "group 2"),
        ];
        for (header, text) in refused {
            let status = check_header(1, cluster, header)
                .err()
                .map(|status| status.message().to_owned());
            assert!(
                status.as_ref().is_some_and(|message| message.contains(text)),
                "{status:?} lacks {text:?}"
            );
        }
    }
}
