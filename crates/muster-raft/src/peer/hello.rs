//! Asks a peer for its identity and for what it knows about the calling node.

use std::time::Duration;

use muster_core::{Core, NodeId, NodeState};
use muster_proto::peer as wire;
use tonic::{Code, Request};

use crate::cluster::rollback_detection::SeenPosition;
use crate::convert;
use crate::error::Error;
use crate::peer::{Channels, Lane};

/// The timeout of a `Hello` request, which asks a peer for its identity.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// A peer's response, which describes the peer and what it knows about the calling node.
#[derive(Clone, Debug)]
pub(crate) struct Hello {
    pub(crate) node: NodeId,
    pub(crate) cluster: Option<u128>,
    /// The id of the cluster that the peer's cluster replaced in a recovery, if any.
    pub(crate) predecessor: Option<u128>,
    pub(crate) initialised: bool,
    pub(crate) members: Vec<NodeId>,
    pub(crate) configured: Vec<NodeId>,
    /// The id and peer address of the leader, if the peer reports both.
    pub(crate) leader: Option<(NodeId, String)>,
    /// The calling node's membership status according to the peer, or `None` if the peer is still starting and cannot
    /// report it.
    pub(crate) standing: Option<MemberStatus>,
    /// The next unused node id, or 0 if it is unknown.
    pub(crate) next_node: NodeId,
    /// The latest vote and log position that the peer has seen from the calling node.
    pub(crate) witness: Option<SeenPosition>,
}

/// A node's membership status according to another member's replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemberStatus {
    /// The replicated state has no record of the node.
    Unknown,
    /// The node is a member, or is joining, with these addresses.
    Belongs { peer: String, api: String },
    /// The node was removed at this log index.
    Removed { index: u64 },
}

impl MemberStatus {
    pub(crate) fn out(core: &Core, node: NodeId) -> wire::Standing {
        use wire::standing::State;
        let Some(row) = core.node(node) else {
            return wire::Standing::default();
        };
        let state = match row.state {
            NodeState::Joining => State::Joining,
            NodeState::Member => State::Member,
            NodeState::Removed => State::Removed,
        };
        wire::Standing {
            state: state.into(),
            peer: row.peer.to_string(),
            api: row.api.to_string(),
            since_index: row.since_index,
        }
    }

    fn read(standing: wire::Standing) -> Self {
        use wire::standing::State;
        match standing.state() {
            State::Unknown => Self::Unknown,
            State::Joining | State::Member => Self::Belongs {
                peer: standing.peer,
                api: standing.api,
            },
            State::Removed => Self::Removed {
                index: standing.since_index,
            },
        }
    }
}

/// Sends a `Hello` request to node `to`, and returns `None` if it does not respond. Fails if a different node responds,
/// if the peer runs an earlier release, or if it rejects this node's certificate.
pub(crate) async fn hello(channels: &Channels, from: NodeId, to: NodeId) -> Result<Option<Hello>, Error> {
    let Ok(mut client) = channels.client(to, None, Lane::Control) else {
        return Ok(None);
    };
    let request = wire::HelloRequest { from, to };
    let reply = match tokio::time::timeout(REQUEST_TIMEOUT, client.hello(Request::new(request))).await {
        Ok(Ok(reply)) => reply,
        Ok(Err(status)) if status.code() == Code::Unimplemented => return Err(Error::EarlierRelease { peer: to }),
        Ok(Err(status)) if status.code() == Code::PermissionDenied => {
            return Err(Error::NotTrusted {
                peer: to,
                reason: status.message().to_owned(),
            });
        }
        Ok(Err(_)) | Err(_) => return Ok(None),
    };
    let reply = reply.into_inner();
    if reply.node != to {
        return Err(Error::WrongNode {
            expected: to,
            actual: reply.node,
        });
    }
    Ok(Some(Hello {
        node: to,
        cluster: reply.cluster.map(convert::cluster_in),
        predecessor: reply.predecessor.map(convert::cluster_in),
        initialised: reply.initialised,
        members: reply.members,
        configured: reply.configured,
        leader: (!reply.leader_peer.is_empty()).then_some((reply.leader, reply.leader_peer)),
        standing: reply.standing.map(MemberStatus::read),
        next_node: reply.next_node,
        witness: SeenPosition::from_wire(reply.witnessed_vote, reply.witnessed_log),
    }))
}
