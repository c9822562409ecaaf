//! Queries the nodes of a cluster for their identity from outside the cluster.

use std::time::Duration;

use muster_core::NodeId;
use muster_proto::peer as wire;
use muster_store::LogPosition;
use muster_tls::Tls;
use tokio::time::Instant;
use tonic::Request;

use crate::convert;
use crate::environment::connect;
use crate::options::MemberConfig;
use crate::peer::{Channels, Lane};

/// The timeout of one request for a node's identity.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay before retrying a node that did not respond.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A node's response to an identity query: its id, cluster, last log entry and leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAnswer {
    /// The node's id.
    pub node: NodeId,
    /// The node's cluster id, if it belongs to a cluster.
    pub cluster: Option<u128>,
    /// The last entry in the node's log.
    pub last_log: Option<LogPosition>,
    /// The leader known to the node.
    pub leader: Option<NodeId>,
}

/// Queries each of `members` until it responds or `timeout` has elapsed. The result is `None` for a node that did not
/// respond.
///
/// The requests are sent on behalf of node `from`, with its certificates. This function must be called within a Tokio
/// runtime.
pub async fn survey(
    from: NodeId,
    members: &[MemberConfig],
    tls: Option<Tls>,
    timeout: Duration,
) -> Vec<(MemberConfig, Option<PeerAnswer>)> {
    let channels = Channels::outside(from, members, connect(tls));
    let until = Instant::now() + timeout;
    let ask = |member: MemberConfig| {
        let channels = channels.clone();
        async move {
            loop {
                let response = ask(&channels, from, &member).await;
                if response.is_some() || Instant::now() + RETRY_DELAY >= until {
                    return (member, response);
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    };
    futures::future::join_all(members.iter().cloned().map(ask)).await
}

async fn ask(channels: &Channels, from: NodeId, member: &MemberConfig) -> Option<PeerAnswer> {
    let mut client = channels.client(member.id, None, Lane::Control).ok()?;
    let request = Request::new(wire::HelloRequest { from, to: member.id });
    let response = tokio::time::timeout(REQUEST_TIMEOUT, client.hello(request))
        .await
        .ok()?
        .ok()?;
    let response = response.into_inner();
    Some(PeerAnswer {
        node: response.node,
        cluster: response.cluster.map(convert::cluster_in),
        last_log: response
            .last_log
            .map(|last| convert::position(convert::log_id_in(last))),
        leader: (response.leader != 0).then_some(response.leader),
    })
}
