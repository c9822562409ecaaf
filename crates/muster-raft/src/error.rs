//! Errors, classified by what the caller can conclude about the outcome.

use std::time::Duration;

use muster_core::NodeId;
use muster_failpoint::Injected;

/// An error that prevents a node's Raft layer from starting, or that makes it stop.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The options are invalid or inconsistent.
    #[error("raft options: {0}")]
    Options(String),
    /// The cluster lists this node as a member, but the node has no data. Its disk was lost or replaced.
    #[error(
        "node {node} has no data, but node {peer} knows it as a member of cluster {cluster:032x}. A node that lost \
         its disk has also lost its votes and acknowledged entries, so rejoining under its old id could lose \
         acknowledged jobs. If the data directory was moved or is not mounted, restore it. Otherwise replace the \
         node: run `muster cluster replace {node} {next} --api {api} --peer {peer_address}`, then start the new node \
         with the printed token and an empty data directory"
    )]
    WipedNode {
        /// This node's id.
        node: NodeId,
        /// The id of the peer that lists this node as a member.
        peer: NodeId,
        /// The id of the cluster that lists this node as a member.
        cluster: u128,
        /// The next unused node id, which the error message suggests for the replacement node.
        next: NodeId,
        /// This node's address for clients.
        api: Box<str>,
        /// This node's address for other nodes.
        peer_address: Box<str>,
    },
    /// This node's data is from an earlier release, and another node still runs that release.
    #[error(
        "node {peer} is still running release 0.1. This upgrade requires a full cluster restart: stop every node, \
         replace the binary on every machine, then start all nodes again. This node's data was not changed"
    )]
    EarlierRelease {
        /// The id of the node that still runs the earlier release.
        peer: NodeId,
    },
    /// This node was removed from the cluster.
    #[error(
        "node {node} was removed from cluster {cluster:032x} at log index {index}, and its id cannot be reused. To \
         add this machine as a new node, run `muster cluster add {next} --api {api} --peer {peer}`, then start it \
         with that id and an empty data directory"
    )]
    Removed {
        /// This node's id.
        node: NodeId,
        /// The cluster that this node was removed from.
        cluster: u128,
        /// The log index at which this node was removed from the cluster.
        index: u64,
        /// The next unused node id, which the error message suggests for adding this machine again.
        next: NodeId,
        /// This node's address for other nodes.
        peer: Box<str>,
        /// This node's address for clients.
        api: Box<str>,
    },
    /// This node's configured addresses differ from those that the cluster's membership records for it.
    #[error(
        "node {node} is configured with peer = {peer} and api = {api}, but the cluster knows it at {known_peer} and \
         {known_api}. If the node moved, run `muster cluster set-address {node} --peer {peer} --api {api}` and start \
         it again; otherwise correct its configuration. If the whole cluster moved, see --moved"
    )]
    AddressDiffers {
        /// This node's id.
        node: NodeId,
        /// This node's address for other nodes, according to its configuration.
        peer: Box<str>,
        /// This node's address for clients, according to its configuration.
        api: Box<str>,
        /// This node's address for other nodes, according to the cluster's membership.
        known_peer: Box<str>,
        /// This node's address for clients, according to the cluster's membership.
        known_api: Box<str>,
    },
    /// This node could not obtain a TLS certificate while joining, because no member of the cluster signed one.
    #[error(
        "node {node} could not obtain a certificate: {reason}. Either place the certificate authority's key \
         (`authority_key` in [tls]) on a member while nodes join, or run `muster tls issue {node} --host ADDRESS` on \
         the machine that has the key and copy the certificate and its key to this machine"
    )]
    NoCertificate {
        /// This node's id.
        node: NodeId,
        /// Why no certificate was obtained, such as the reason that each member gave.
        reason: String,
    },
    /// A peer rejected this node's certificate.
    #[error(
        "node {peer} rejected this node: {reason}. All node certificates in a cluster must use the same domain; \
         inspect them with `muster tls show FILE`"
    )]
    NotTrusted {
        /// The id of the peer that rejected this node's certificate.
        peer: NodeId,
        /// The reason that the peer gave for rejecting the certificate.
        reason: String,
    },
    /// A member of the cluster rejected the token with which this node tried to join.
    #[error(
        "node {node} is not allowed to join: {reason}. To create a new token, run `muster cluster token create \
         --node {node}`"
    )]
    JoinRefused {
        /// This node's id.
        node: NodeId,
        /// The reason that the member gave for rejecting the join token.
        reason: String,
    },
    /// The join token and the configured members belong to different clusters.
    #[error(
        "the join token is for cluster {token:032x}, but node {peer} belongs to cluster {theirs:032x}; check the \
         addresses in the configuration, or create a token in that cluster with `muster cluster token create --node \
         {node}`"
    )]
    TokenOfOtherCluster {
        /// This node's id.
        node: NodeId,
        /// The id of the cluster for which the join token was created.
        token: u128,
        /// The id of the configured member that belongs to a different cluster than the join token.
        peer: NodeId,
        /// The id of the cluster to which the configured member (`peer`) belongs.
        theirs: u128,
    },
    /// The data directory belongs to another node.
    #[error(
        "the data directory belongs to node {found}, but this node is configured as node {configured}. A node's id \
         cannot change: start it with --node {found}, or give node {configured} its own data directory"
    )]
    OtherNode {
        /// The node id in the configuration.
        configured: NodeId,
        /// The node id in the data directory.
        found: NodeId,
    },
    /// A node at a configured address belongs to another cluster.
    #[error(
        "node {peer} belongs to cluster {theirs:032x}, but this node belongs to cluster {ours:032x}; check the \
         addresses in the configuration"
    )]
    OtherCluster {
        /// The id of the peer that belongs to another cluster.
        peer: NodeId,
        /// The peer's cluster id.
        theirs: u128,
        /// This node's cluster id.
        ours: u128,
    },
    /// The cluster was recovered without this node after a majority of its nodes were declared lost.
    #[error(
        "cluster {ours:032x} was recovered as cluster {theirs:032x} on node {peer}, without this node (node {node}). \
         Data that only this node has is not in the new cluster, and this node must not join either cluster. Move \
         its data directory aside and keep it until you are sure that no jobs are missing, then add the machine as a \
         new node with an unused id"
    )]
    Superseded {
        /// This node's id.
        node: NodeId,
        /// The peer that belongs to the recovered cluster.
        peer: NodeId,
        /// The id of the cluster before the recovery, to which this node's data belongs.
        ours: u128,
        /// The new id that the cluster received when it was recovered without this node.
        theirs: u128,
    },
    /// The state and the identity file in the data directory belong to different clusters.
    #[error(
        "the state in the data directory belongs to cluster {state:032x}, but the identity file specifies cluster \
         {identity:032x}"
    )]
    MixedData {
        /// The cluster id in the replicated state.
        state: u128,
        /// The cluster id in the identity file.
        identity: u128,
    },
    /// The data directory was replaced by an older copy: a peer has seen a later vote or log position from this node.
    #[error(
        "the data directory of node {node} is an outdated copy: node {peer} has seen {seen}, but the directory has \
         {found}. The node's later votes are lost, so it must not rejoin under its id. If the current directory \
         still exists, restore it; otherwise replace the node, using an unused id: muster cluster replace {node} \
         NEW_ID"
    )]
    RolledBack {
        /// This node's id.
        node: NodeId,
        /// The id of the peer that has seen a later vote or log position from this node.
        peer: NodeId,
        /// The latest vote and log position of this node that the peer has seen.
        seen: String,
        /// The outdated vote and log position in this node's data directory.
        found: String,
    },
    /// This node's state hash differs from that of a majority of the nodes at the same log index.
    #[error(
        "the state of node {node} at log index {index} has hash {own:016x}, but the majority has {majority:016x}: \
         this node has diverged, because of a bug or corruption that checksums did not detect. Rebuild it with \
         `muster node rebuild --node {node}`"
    )]
    Diverged {
        /// This node's id.
        node: NodeId,
        /// The log index at which the nodes' state hashes were compared.
        index: u64,
        /// The hash of this node's state.
        own: u64,
        /// The state hash on which a majority of the nodes agree.
        majority: u64,
    },
    /// A log entry requires a feature level that this version does not support.
    #[error(
        "log entry {index} requires feature level {needed}, but this version supports levels up to {newest}; start \
         node {node} with a newer version of Muster"
    )]
    LevelTooHigh {
        /// This node's id.
        node: NodeId,
        /// The index of the log entry that this version cannot apply.
        index: u64,
        /// The feature level that the log entry requires.
        needed: u32,
        /// The highest feature level that this version supports.
        newest: u32,
    },
    /// A log entry cannot be decoded.
    #[error(
        "log entry {index} cannot be decoded by this version: {detail}. Node {node} did not apply it; check whether \
         the leader runs a newer version"
    )]
    UndecodableEntry {
        /// This node's id.
        node: NodeId,
        /// The index of the log entry that cannot be decoded.
        index: u64,
        /// The decoding error.
        detail: String,
    },
    /// This node's data is corrupt, and there is no other node from which to copy intact data.
    #[error(
        "the data of node {node} is corrupt ({reason}), and no other node is configured to refill it from; restore a \
         backup"
    )]
    NoRefillSource {
        /// This node's id.
        node: NodeId,
        /// A description of the corruption.
        reason: String,
    },
    /// Corrupt data was detected while the node was running. The process must exit, and repairs its data from the other
    /// nodes on the next start.
    #[error("{0}; on its next start, this node refills its data from the other nodes")]
    Damaged(String),
    /// The cluster exists, and this node is not a member.
    #[error(
        "node {node} is not a member of cluster {cluster:032x}, whose members are {members:?}. To add it, run \
         `muster cluster add {node} --api {api} --peer {peer}`, then start it with the printed token"
    )]
    NotMember {
        /// This node's id.
        node: NodeId,
        /// The id of the cluster found at the configured addresses.
        cluster: u128,
        /// The node ids of the existing cluster's members, which do not include this node.
        members: Box<[NodeId]>,
        /// This node's address for clients.
        api: Box<str>,
        /// This node's address for other nodes.
        peer: Box<str>,
    },
    /// The initial nodes of a new cluster are configured with different member lists.
    #[error(
        "node {node} is configured with members {ours:?}, but node {peer} with {theirs:?}; a new cluster needs the \
         same list on all nodes"
    )]
    MembersDiffer {
        /// This node's id.
        node: NodeId,
        /// The members in this node's configuration.
        ours: Vec<NodeId>,
        /// The id of the peer that is configured with a different member list.
        peer: NodeId,
        /// The members in the peer's configuration.
        theirs: Vec<NodeId>,
    },
    /// A different node responded at a member's address.
    #[error("node {actual} responded at the address configured for node {expected}")]
    WrongNode {
        /// The id of the node that the configuration lists at the address.
        expected: NodeId,
        /// The id of the node that actually responded at the address.
        actual: NodeId,
    },
    /// A storage operation failed. The process must exit, because the state on disk is unknown.
    #[error("storage: {0}")]
    Storage(String),
    /// Raft stopped unexpectedly.
    #[error("raft stopped: {0}")]
    Raft(String),
    /// The gRPC server for the other nodes or the Raft thread could not be started.
    #[error("starting the raft thread: {0}")]
    Start(String),
    /// Raft has stopped because `shutdown` was called.
    #[error("raft is shut down")]
    Stopped,
}

impl From<muster_store::Error> for Error {
    fn from(error: muster_store::Error) -> Self {
        if error.is_damage() {
            Self::Damaged(error.to_string())
        } else {
            Self::Storage(error.to_string())
        }
    }
}

impl Error {
    /// Converts a failpoint's injected fault to a storage error.
    pub(crate) fn injected(injected: Injected) -> Self {
        Self::Storage(injected.to_string())
    }
}

/// The reason why a proposed command received no reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The command had no effect and never will.
    #[error("not done: {reason}")]
    NotDone {
        /// The cause of the failure.
        reason: String,
    },
    /// The command may or may not take effect, usually because the deadline passed. Retrying the same command is safe.
    #[error("outcome unknown: {reason}")]
    Unknown {
        /// The reason why the outcome is unknown.
        reason: String,
    },
    /// Too many commands, or bytes of commands, are waiting to be proposed. The command had no effect.
    #[error(
        "overloaded: {value} {what}{} are already waiting, and the limit is {limit}; retry after {retry_after:?}",
        if *own { " of this tenant" } else { "" }
    )]
    Overloaded {
        /// Which limit on waiting commands was reached: their number or their total size.
        what: Waits,
        /// The number of commands or bytes that are already waiting to be proposed.
        value: u64,
        /// The maximum number of commands or bytes that may wait to be proposed.
        limit: u64,
        /// True if `value` and `limit` refer to the share of the command's tenant, which must leave capacity for other
        /// tenants.
        own: bool,
        /// The suggested delay before a retry.
        retry_after: Duration,
    },
    /// The disks of a majority are full, and the command had no effect. The cluster recovers automatically when space
    /// is freed.
    #[error("the disks of a majority of nodes are full; retry after {retry_after:?}")]
    DiskFull {
        /// The suggested delay before a retry.
        retry_after: Duration,
    },
    /// Live jobs have reached their memory limit, and the command had no effect. The cluster recovers automatically as
    /// jobs finish.
    #[error("live jobs use {used} of the {limit} bytes of memory available to them; retry after {retry_after:?}")]
    MemoryFull {
        /// The approximate number of bytes that live jobs use.
        used: u64,
        /// The memory limit in bytes.
        limit: u64,
        /// The suggested delay before a retry.
        retry_after: Duration,
    },
    /// The commands ahead of this one in the leader's queue have waited too long. The command had no effect.
    #[error(
        "commands are queued for {waited:?} on the leader, which exceeds lag_max ({lag_max:?}); retry after \
         {retry_after:?}"
    )]
    Late {
        /// How long the first command in the leader's queue has waited.
        waited: Duration,
        /// The longest that commands may wait in the leader's queue before new ones are rejected.
        lag_max: Duration,
        /// The suggested delay before a retry.
        retry_after: Duration,
    },
    /// The cluster is a read-only copy, and the command had no effect.
    #[error("the cluster is a read-only copy")]
    ReadOnly,
    /// This node is shutting down. Commands that were already sent to Raft or to the leader may still take effect.
    #[error("the node is shutting down")]
    Stopped,
}

/// The quantity that an overload limit applies to: the number or the size of the commands that are waiting to be
/// proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waits {
    /// The number of commands that are waiting to be proposed.
    Commands,
    /// The total size of the commands that are waiting to be proposed.
    Bytes,
}

impl Waits {
    /// Returns the name of the quantity, as used in error messages and error details.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Commands => "commands",
            Self::Bytes => "bytes of commands",
        }
    }
}

impl std::fmt::Display for Waits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A read could not be made linearizable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader confirmed the read before the deadline.
    #[error("no leader confirmed the read in time: {reason}")]
    Unconfirmed {
        /// Why the last attempt to confirm the read with a leader failed.
        reason: String,
    },
    /// The leader confirmed the read, but this node did not apply the log up to the required index before the deadline.
    #[error("this node has applied the log up to index {applied}, but the read requires index {needed}")]
    Behind {
        /// The last log index that this node has applied.
        applied: u64,
        /// The log index that this node must have applied for the read to be linearizable.
        needed: u64,
    },
    /// This node is shutting down.
    #[error("the node is shutting down")]
    Stopped,
}
