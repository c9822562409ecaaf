//! The reasons for rejecting a node command.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{LogIndex, Name, NodeId, Timestamp};

/// The reason why a command that manages the cluster's nodes was rejected. A rejected command changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ClusterRefusal {
    /// The requested node id belongs to a current or former node, and ids are never reused.
    #[error("node id {node} was already used, and ids cannot be reused; the next free id is {next}")]
    NodeIdUsed {
        /// The node id that was requested.
        node: NodeId,
        /// The next free node id: the lowest id that is greater than all used ids.
        next: NodeId,
    },
    /// No member has this id.
    #[error("node {node} is not a member of the cluster")]
    UnknownNode {
        /// The node id that belongs to no member.
        node: NodeId,
    },
    /// The node is no longer a member.
    #[error("node {node} was removed from the cluster at log index {index}")]
    NodeRemoved {
        /// The removed node.
        node: NodeId,
        /// The log index at which the node was removed.
        index: LogIndex,
    },
    /// The join token does not exist or has been revoked.
    #[error("the join token is not valid for node {node}: it is unknown, revoked, or belongs to another cluster")]
    TokenUnknown {
        /// The node that presented the token.
        node: NodeId,
    },
    /// The join token has expired.
    #[error("the token for node {node} expired {ago} ms ago", ago = now.saturating_sub(*at))]
    TokenExpired {
        /// The node that presented the token.
        node: NodeId,
        /// When the join token expired, on the log's clock.
        at: Timestamp,
        /// When the node tried to join, on the log's clock.
        now: Timestamp,
    },
    /// The join token has already been used with another data directory.
    #[error("the token for node {node} was already used with a different data directory")]
    TokenUsed {
        /// The node that presented the token.
        node: NodeId,
    },
    /// The limit on outstanding join tokens has been reached.
    #[error("{limit} join tokens are outstanding; revoke one first")]
    TooManyTokens {
        /// The maximum number of unused join tokens that can exist at once.
        limit: usize,
    },
    /// The join token was issued for a different address.
    #[error("node {node} reports {field} {given}, but its token was issued for {expected}")]
    AddressUnexpected {
        /// The joining node.
        node: NodeId,
        /// Which of the joining node's addresses differs from its token: `peer` or `api`.
        field: Name,
        /// The address that the node reported.
        given: Name,
        /// The address that the token specifies.
        expected: Name,
    },
    /// Another member already has this address.
    #[error("{address} is already the address of node {node}")]
    AddressTaken {
        /// The conflicting address.
        address: Name,
        /// The member that has the address.
        node: NodeId,
    },
    /// Another membership change is in progress.
    #[error("another membership change is in progress: {change}; wait for it to finish, or run `muster cluster abort`")]
    ChangeUnderWay {
        /// Id of the change in progress.
        id: LogIndex,
        /// A description of the membership change that is in progress, such as `add node 4`.
        change: Name,
    },
    /// The specified membership change is not in progress.
    #[error("no membership change{} is in progress", if *id == 0 { String::new() } else { format!(" with id {id}") })]
    NoSuchChange {
        /// The id of the membership change that the request specified.
        id: LogIndex,
    },
    /// The change would leave the cluster without voters.
    #[error("node {node} is the last voter, and a cluster needs at least one")]
    LastVoter {
        /// The last voter.
        node: NodeId,
    },
    /// The operation requires a voter, but the node is a learner.
    #[error("node {node} is a learner, not a voter")]
    NotVoter {
        /// The node that is only a learner.
        node: NodeId,
    },
    /// The node is already a voter.
    #[error("node {node} is already a voter")]
    AlreadyVoter {
        /// The node that is already a voter.
        node: NodeId,
    },
    /// All other voters are drained, so no node would be left to lead or to accept workers.
    #[error("node {node} is the only node that can be leader, because all other voters are drained")]
    LastUndrained {
        /// The last undrained voter.
        node: NodeId,
    },
}
