//! Connections to the other nodes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use muster_core::NodeId;
use muster_proto::peer as wire;
use muster_proto::peer::peer_client::PeerClient;
use parking_lot::{Mutex, RwLock};
use tonic::transport::{Channel, Endpoint};

use crate::convert;
use crate::environment::Connect;
use crate::options::{MemberConfig, RaftOptions};
use crate::peer::{GROUP, MESSAGE_BYTES_MAX, WINDOW};
use crate::types::Address;

/// The type of traffic on a connection to a peer. Each type has its own connection, so that heartbeats and votes never
/// queue behind megabytes of log entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    /// The connection that replicates log entries.
    Log,
    /// The connection for heartbeats, votes and other short requests.
    Control,
    /// The connection that transfers snapshots.
    Bulk,
    /// The connection for commands that a follower forwards to the leader.
    Commands,
}

pub(crate) type Client = PeerClient<Channel>;

/// This node's connections to its peers. A connection is opened on first use and then reused, and a broken connection
/// is reopened by the next call. Cheap to clone. Use it only on the Raft thread's runtime.
#[derive(Clone)]
pub(crate) struct Channels(Arc<Inner>);

struct Inner {
    node: NodeId,
    connect: Connect,
    cluster: OnceLock<u128>,
    /// Addresses to connect to instead of those that the membership or the configuration gives for these nodes.
    dial: BTreeMap<NodeId, String>,
    /// The peer addresses in the latest Raft membership.
    members: RwLock<BTreeMap<NodeId, String>>,
    /// The peer addresses in this node's configuration.
    configured: BTreeMap<NodeId, String>,
    /// The peer addresses last saved on disk. Set only while this node's corrupt data is being repaired from its peers.
    noted: OnceLock<BTreeMap<NodeId, String>>,
    open: Mutex<HashMap<(NodeId, String, Lane), Channel>>,
    /// The members to which a snapshot is being sent, and its size in bytes.
    sending: Mutex<BTreeMap<NodeId, u64>>,
}

/// A guard that marks a snapshot transfer to a member as in progress until it is dropped.
pub(crate) struct Sending {
    to: NodeId,
    channels: Channels,
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.channels.0.sending.lock().remove(&self.to);
    }
}

/// The error for a missing or invalid peer address.
#[derive(Clone, Debug, thiserror::Error)]
#[error("node {node} has no usable peer address ({address:?}): {reason}")]
pub(crate) struct BadAddress {
    node: NodeId,
    address: String,
    reason: String,
}

impl Inner {
    fn noted(&self) -> &BTreeMap<NodeId, String> {
        static EMPTY: BTreeMap<NodeId, String> = BTreeMap::new();
        self.noted.get().unwrap_or(&EMPTY)
    }
}

impl Channels {
    pub(crate) fn new(options: &RaftOptions, connect: Connect) -> Self {
        let configured = options.members.iter().map(|member| (member.id, member.peer.clone()));
        let configured: BTreeMap<_, _> = configured.collect();
        let mut dial = options.dial.clone();
        if options.moved {
            // After the nodes have moved to new addresses, the membership still lists the old ones.
            for (node, peer) in &configured {
                dial.entry(*node).or_insert_with(|| peer.clone());
            }
        }
        Self::make(options.node, dial, configured, connect)
    }

    /// Creates channels for a caller that is not a running node and sends requests on behalf of node `from`.
    pub(crate) fn outside(from: NodeId, members: &[MemberConfig], connect: Connect) -> Self {
        let members = members.iter().map(|member| (member.id, member.peer.clone()));
        Self::make(from, BTreeMap::new(), members.collect(), connect)
    }

    fn make(
        node: NodeId,
        dial: BTreeMap<NodeId, String>,
        configured: BTreeMap<NodeId, String>,
        connect: Connect,
    ) -> Self {
        Self(Arc::new(Inner {
            node,
            connect,
            cluster: OnceLock::new(),
            dial,
            members: RwLock::default(),
            configured,
            noted: OnceLock::new(),
            open: Mutex::default(),
            sending: Mutex::default(),
        }))
    }

    /// Marks a snapshot transfer to `to` as in progress until the returned guard is dropped.
    pub(crate) fn begin_sending(&self, to: NodeId, bytes: u64) -> Sending {
        self.0.sending.lock().insert(to, bytes);
        Sending {
            to,
            channels: self.clone(),
        }
    }

    /// Returns the members that are receiving, checking or installing a snapshot. They are alive, although they do not
    /// respond to heartbeats during the installation. The values are the sizes of the snapshots.
    pub(crate) fn sending(&self) -> BTreeMap<NodeId, u64> {
        self.0.sending.lock().clone()
    }

    /// Sets the peer addresses of the effective membership, and drops connections to addresses that are no longer in
    /// use.
    pub(crate) fn set_members(&self, members: BTreeMap<NodeId, String>) {
        let inner = &self.0;
        let known = members
            .values()
            .chain(inner.dial.values())
            .chain(inner.configured.values())
            .chain(inner.noted().values());
        let known: BTreeSet<&String> = known.collect();
        inner.open.lock().retain(|(_, address, _), _| known.contains(address));
        *inner.members.write() = members;
    }

    /// Sets the peer addresses last saved on disk, for a node whose corrupt data is being repaired from its peers. Only
    /// the first call has an effect. Such a node's log may be empty, or contain an obsolete membership whose nodes have
    /// all left.
    pub(crate) fn note(&self, members: BTreeMap<NodeId, String>) {
        let _already = self.0.noted.set(members);
    }

    /// Returns all nodes that have a known address in the membership, the configuration or the saved addresses.
    pub(crate) fn known(&self) -> BTreeSet<NodeId> {
        let members = self.0.members.read();
        let other = self.0.configured.keys().chain(self.0.noted().keys());
        members.keys().chain(other).copied().collect()
    }

    /// Sets the cluster id for all outgoing messages. Only the first call has an effect.
    pub(crate) fn bind(&self, cluster: u128) {
        let _already = self.0.cluster.set(cluster);
    }

    /// Returns the header that identifies the cluster, the sender and the recipient of a message to node `to`.
    pub(crate) fn header(&self, to: NodeId) -> wire::Header {
        wire::Header {
            cluster: Some(convert::cluster_out(self.0.cluster.get().copied().unwrap_or_default())),
            group: GROUP,
            from: self.0.node,
            to,
        }
    }

    /// Returns a client for `node`. The address in the membership takes precedence over the configured one, which is
    /// only for the first contact. `logged` is the address known to openraft, which may learn of a change slightly
    /// earlier.
    pub(crate) fn client(&self, node: NodeId, logged: Option<&Address>, lane: Lane) -> Result<Client, BadAddress> {
        let inner = &self.0;
        let member = inner.members.read().get(&node).cloned();
        let address = inner.dial.get(&node).cloned().or(member);
        let address = address
            .or_else(|| logged.map(|member| member.peer.clone()))
            .or_else(|| inner.configured.get(&node).cloned())
            .or_else(|| inner.noted().get(&node).cloned());
        let bad = |reason: String| BadAddress {
            node,
            address: address.clone().unwrap_or_default(),
            reason,
        };
        let address = address
            .as_ref()
            .ok_or_else(|| bad("it is not a member and is not in the configuration".to_owned()))?;
        let mut open = self.0.open.lock();
        let key = (node, address.clone(), lane);
        let channel = if let Some(channel) = open.get(&key) {
            channel.clone()
        } else {
            let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|err| bad(err.to_string()))?;
            let channel = (inner.connect)(node, &configure(endpoint));
            open.insert(key, channel.clone());
            channel
        };
        Ok(PeerClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }
}

fn configure(endpoint: Endpoint) -> Endpoint {
    endpoint
        .connect_timeout(Duration::from_secs(1))
        .tcp_nodelay(true)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW)
}
