//! The reasons for rejecting a node command.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{LogIndex, Name, NodeId, Timestamp};

/// Why a command about nodes was refused; nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ClusterRefusal {
    /// The id belongs or belonged to a node.
    #[error("node id {node} was already used, and ids cannot be reused; the next free id is {next}")]
    NodeIdUsed {
        /// The id.
        node: NodeId,
        /// The lowest above all used ones.
        next: NodeId,
    },
    /// No member has this id.
    #[error("node {node} is not a member of the cluster")]
    UnknownNode {
        /// The id.
        node: NodeId,
    },
    /// The node is no member any more.
    #[error("node {node} was removed from the cluster at log index {index}")]
    NodeRemoved {
        /// The id.
        node: NodeId,
        /// When.
        index: LogIndex,
    },
    /// No such token, or it is revoked.
    #[error("the join token is not valid for node {node}: it is unknown, revoked, or belongs to another cluster")]
    TokenUnknown {
        /// The node that showed it.
        node: NodeId,
    },
    /// The token is too old.
    #[error("the token for node {node} expired {ago} ms ago", ago = now.saturating_sub(*at))]
    TokenExpired {
        /// The node that showed it.
        node: NodeId,
        /// When, in replicated time.
        at: Timestamp,
        /// The replicated time of the attempt.
        now: Timestamp,
    },
    /// The token was used from another data directory.
    #[error("the token for node {node} was already used with a different data directory")]
    TokenUsed {
        /// The node that showed it.
        node: NodeId,
    },
    /// More tokens are outstanding than are kept.
    #[error("{limit} join tokens are outstanding; revoke one first")]
    TooManyTokens {
        /// The bound.
        limit: usize,
    },
    /// The token was made for a node at another address.
    #[error("node {node} reports {field} {given}, but its token was issued for {expected}")]
    AddressUnexpected {
        /// The node.
        node: NodeId,
        /// `peer` or `api`.
        field: Name,
        /// What it says.
        given: Name,
        /// What the token says.
        expected: Name,
    },
    /// Another member is there.
    #[error("{address} is already the address of node {node}")]
    AddressTaken {
        /// The address.
        address: Name,
        /// Whose it is.
        node: NodeId,
    },
    /// One change at a time.
    #[error("another membership change is in progress: {change}; wait for it to finish, or run `muster cluster abort`")]
    ChangeUnderWay {
        /// Its id.
        id: LogIndex,
        /// In words.
        change: Name,
    },
    /// That change is not under way.
    #[error("no membership change{} is in progress", if *id == 0 { String::new() } else { format!(" with id {id}") })]
    NoSuchChange {
        /// The id asked for.
        id: LogIndex,
    },
    /// Nobody could vote any more.
    #[error("node {node} is the last voter, and a cluster needs at least one")]
    LastVoter {
        /// The node.
        node: NodeId,
    },
    /// It is a learner.
    #[error("node {node} is a learner, not a voter")]
    NotVoter {
        /// The node.
        node: NodeId,
    },
    /// It votes already.
    #[error("node {node} is already a voter")]
    AlreadyVoter {
        /// The node.
        node: NodeId,
    },
    /// Nobody could lead or take workers any more.
    #[error("node {node} is the only node that can be leader, because all other voters are drained")]
    LastUndrained {
        /// The node.
        node: NodeId,
    },
}
