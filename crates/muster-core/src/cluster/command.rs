//! Commands that manage nodes.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::row::{ChangeOutcome, TokenHash};
use crate::protocol::ids::{LogIndex, Millis, Name, NodeId};

/// A command that manages the nodes of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterCommand {
    /// Creates a single-use token that lets a new node join within `ttl`. Proposed by the API on behalf of an operator.
    ///
    /// A node id can have several outstanding tokens, and using one invalidates the others. The cluster can have at
    /// most 64 in total. Rejected if the id has ever been used, or if the node to be replaced is not a voter.
    CreateJoinToken {
        /// Id of the node that may join.
        node: NodeId,
        /// SHA-256 of the join token's secret.
        hash: TokenHash,
        /// Lifetime of the token, from 1 minute to 24 hours.
        ttl: Millis,
        /// Whether the joining node becomes a voter once it has caught up. If false, it stays a learner.
        voter: bool,
        /// The voter that the new node replaces, or 0 for none.
        replaces: NodeId,
        /// The peer address that the node must have. If empty, the address that the node reports is accepted.
        peer: Name,
        /// The API address that the node must have. If empty, the address that the node reports is accepted.
        api: Name,
    },
    /// Revokes all join tokens for a node id. Proposed by the API.
    RevokeJoinToken {
        /// The node whose tokens are revoked.
        node: NodeId,
    },
    /// Redeems a join token: consumes the token, permanently reserves the node id, and starts the membership change
    /// that adds the node. Proposed by the member that the new node contacted.
    ///
    /// A retry from the same data directory receives the same reply. Rejected while another change is in progress, in
    /// which case the token remains valid.
    Join {
        /// Id of the joining node.
        node: NodeId,
        /// SHA-256 of the secret that the node presented.
        hash: TokenHash,
        /// The random number that identifies the node's data directory.
        instance: u128,
        /// The node's address for other nodes.
        peer: Name,
        /// The node's address for clients.
        api: Name,
    },
    /// Starts a membership change that does not involve a join. Proposed by the API. Rejected if another change is in
    /// progress, if the node is unknown, or if no voter would remain.
    Change(MembershipChange),
    /// Aborts the membership change in progress, if that is still possible. Proposed by the API, or by the leader when
    /// a joining node does not show up.
    AbortChange {
        /// Id of the membership change to abort: the log index at which it was accepted.
        change: LogIndex,
        /// The reason for aborting the membership change.
        reason: Name,
    },
    /// Records that a membership change has finished. Proposed by the leader once the membership has reached its target
    /// state.
    EndChange {
        /// Id of the membership change that has finished: the log index at which it was accepted.
        change: LogIndex,
        /// Whether the membership change was applied or rolled back.
        outcome: ChangeOutcome,
    },
    /// Drains or undrains a node. A drained node accepts no worker sessions, and becomes leader only if no other node
    /// can. Proposed by the API. Rejected if no undrained voter would remain.
    Drain {
        /// The node to drain or undrain.
        node: NodeId,
        /// True to drain the node, false to undrain it.
        drained: bool,
        /// The reason for draining, shown to other operators.
        note: Name,
    },
    /// Sets the offset that converts the log's clock, which never moves backwards, to wall-clock time. Jobs that are
    /// scheduled for a wall-clock time start according to the new offset. Proposed by the API on behalf of an operator,
    /// provided that the clocks of a majority of voters agree.
    SetClock {
        /// The milliseconds to add to the log's clock to get wall-clock time.
        offset: i64,
    },
}

/// A membership change. Only one can be in progress at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Adds a node as a learner and, if `voter` is set, promotes it once it has caught up.
    Add {
        /// The node to add.
        node: NodeId,
        /// Whether the node should become a voter.
        voter: bool,
    },
    /// Replaces a voter with a new node in a single joint consensus step, once the new node has caught up.
    Replace {
        /// The voter to remove.
        old: NodeId,
        /// The node to add.
        new: NodeId,
    },
    /// Promotes a learner to a voter.
    Promote {
        /// The learner to promote.
        node: NodeId,
    },
    /// Demotes a voter to a learner.
    Demote {
        /// The voter to demote.
        node: NodeId,
    },
    /// Removes a member after draining its worker sessions.
    Remove {
        /// The member to remove.
        node: NodeId,
    },
    /// Changes the addresses of a member.
    SetAddress {
        /// The member whose addresses change.
        node: NodeId,
        /// The new address for other nodes.
        peer: Name,
        /// The new address for clients.
        api: Name,
    },
}

impl MembershipChange {
    /// Returns the node that the change applies to. For a replacement, this is the new node.
    pub fn node(&self) -> NodeId {
        match self {
            Self::Add { node, .. }
            | Self::Promote { node }
            | Self::Demote { node }
            | Self::Remove { node }
            | Self::SetAddress { node, .. } => *node,
            Self::Replace { new, .. } => *new,
        }
    }

    /// Returns the node that the change removes from the membership, if any.
    pub fn leaves(&self) -> Option<NodeId> {
        match self {
            Self::Remove { node } => Some(*node),
            Self::Replace { old, .. } => Some(*old),
            Self::Add { .. } | Self::Promote { .. } | Self::Demote { .. } | Self::SetAddress { .. } => None,
        }
    }
}

/// Formats the change for operators, for example as `add node 4`.
impl fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { node, voter: true } => write!(f, "add node {node}"),
            Self::Add { node, voter: false } => write!(f, "add node {node} as a learner"),
            Self::Replace { old, new } => write!(f, "replace node {old} by node {new}"),
            Self::Promote { node } => write!(f, "promote node {node}"),
            Self::Demote { node } => write!(f, "demote node {node}"),
            Self::Remove { node } => write!(f, "remove node {node}"),
            Self::SetAddress { node, peer, api } => write!(f, "set the address of node {node} to {peer} and {api}"),
        }
    }
}
