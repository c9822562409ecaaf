//! Errors, classified by what the caller can conclude about the outcome.

use std::time::Duration;

use muster_core::NodeId;
use muster_failpoint::Injected;

/// The node cannot start or must stop.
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
        /// The peer that lists this node as a member.
        peer: NodeId,
        /// The peer's cluster id.
        cluster: u128,
        /// The next unused node id.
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
        /// The node that runs the earlier release.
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
        /// The log index of the removal.
        index: u64,
        /// The next unused node id.
        next: NodeId,
        /// This node's address for other nodes.
        peer: Box<str>,
        /// This node's address for clients.
        api: Box<str>,
    },
    /// This node's configured addresses differ from those in the membership.
    #[error(
        "node {node} is configured with peer = {peer} and api = {api}, but the cluster knows it at {known_peer} and \
         {known_api}. If the node moved, run `muster cluster set-address {node} --peer {peer} --api {api}` and start \
         it again; otherwise correct its configuration. If the whole cluster moved, see --moved"
    )]
    AddressDiffers {
        /// This node's id.
        node: NodeId,
        /// The configured peer address.
        peer: Box<str>,
        /// The configured API address.
        api: Box<str>,
        /// The peer address in the membership.
        known_peer: Box<str>,
        /// The API address in the membership.
        known_api: Box<str>,
    },
    /// No member signed a certificate for this node.
    #[error(
        "node {node} could not obtain a certificate: {reason}. Either place the certificate authority's key \
         (`authority_key` in [tls]) on a member while nodes join, or run `muster tls issue {node} --host ADDRESS` on \
         the machine that has the key and copy the certificate and its key to this machine"
    )]
    NoCertificate {
        /// This node's id.
        node: NodeId,
        /// The cause, such as the reason that each member gave.
        reason: String,
    },
    /// A peer rejected this node's certificate.
    #[error(
        "node {peer} rejected this node: {reason}. All node certificates in a cluster must use the same domain; \
         inspect them with `muster tls show FILE`"
    )]
    NotTrusted {
        /// The peer's id.
        peer: NodeId,
        /// The reason that the peer gave.
        reason: String,
    },
    /// A member rejected the join token.
    #[error(
        "node {node} is not allowed to join: {reason}. To create a new token, run `muster cluster token create \
         --node {node}`"
    )]
    JoinRefused {
        /// This node's id.
        node: NodeId,
        /// The reason that the member gave.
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
        /// The cluster id in the token.
        token: u128,
        /// The member that was queried.
        peer: NodeId,
        /// That member's cluster id.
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
        /// The peer's id.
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
        /// The old cluster's id.
        ours: u128,
        /// The recovered cluster's id.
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
        /// The peer that has seen the later position.
        peer: NodeId,
        /// The vote and log position that the peer has seen.
        seen: String,
        /// The vote and log position on disk.
        found: String,
    },
    /// The state of this node differs from that of a majority.
    #[error(
        "the state of node {node} at log index {index} has hash {own:016x}, but the majority has {majority:016x}: \
         this node has diverged, because of a bug or corruption that checksums did not detect. Rebuild it with \
         `muster node rebuild --node {node}`"
    )]
    Diverged {
        /// This node's id.
        node: NodeId,
        /// The log index at which the hashes were compared.
        index: u64,
        /// The hash of this node's state.
        own: u64,
        /// The hash of the majority's state.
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
        /// The entry's log index.
        index: u64,
        /// The required feature level.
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
        /// The entry's log index.
        index: u64,
        /// The decoding error.
        detail: String,
    },
    /// This node's data is corrupt, and there is no other node to refill it from.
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
    /// Corrupt data was detected while the node was running. The process must exit, and refills its data on the next
    /// start.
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
        /// The cluster found at the configured addresses.
        cluster: u128,
        /// That cluster's members.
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
        /// The peer's id.
        peer: NodeId,
        /// The members in the peer's configuration.
        theirs: Vec<NodeId>,
    },
    /// A different node responded at a member's address.
    #[error("node {actual} responded at the address configured for node {expected}")]
    WrongNode {
        /// The node that is configured at the address.
        expected: NodeId,
        /// The node id in the response.
        actual: NodeId,
    },
    /// A storage operation failed. The process must exit, because the state on disk is unknown.
    #[error("storage: {0}")]
    Storage(String),
    /// Raft stopped unexpectedly.
    #[error("raft stopped: {0}")]
    Raft(String),
    /// The peer server or the Raft thread could not be started.
    #[error("starting the raft thread: {0}")]
    Start(String),
    /// `shutdown` was called.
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
    /// Too many commands or bytes are waiting. The command had no effect.
    #[error(
        "overloaded: {value} {what}{} are already waiting, and the limit is {limit}; retry after {retry_after:?}",
        if *own { " of this tenant" } else { "" }
    )]
    Overloaded {
        /// The quantity that reached its limit.
        what: Waits,
        /// The amount that is already waiting.
        value: u64,
        /// The maximum amount that may wait.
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
        /// How long the first command in the queue has waited.
        waited: Duration,
        /// The longest permitted wait.
        lag_max: Duration,
        /// The suggested delay before a retry.
        retry_after: Duration,
    },
    /// This node is shutting down. Commands that were already sent to Raft or to the leader may still take effect.
    #[error("the node is shutting down")]
    Stopped,
}

/// The quantity that a limit on waiting commands applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waits {
    /// The number of commands.
    Commands,
    /// The total size of the commands.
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
        /// The cause of the last failure.
        reason: String,
    },
    /// The read was confirmed, but this node did not catch up before the deadline.
    #[error("this node has applied the log up to index {applied}, but the read requires index {needed}")]
    Behind {
        /// This node's applied index.
        applied: u64,
        /// The index that the read requires.
        needed: u64,
    },
    /// This node is shutting down.
    #[error("the node is shutting down")]
    Stopped,
}
