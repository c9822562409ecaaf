//! Queries about nodes.

use super::row::{ChangesRow, JoinTokenRow, NodeRow};
use crate::core::Core;
use crate::protocol::ids::{Name, NodeId};

/// A member as recorded in the Raft membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's id.
    pub node: NodeId,
    /// The node's address for other nodes.
    pub peer: Name,
    /// The node's address for clients.
    pub api: Name,
    /// Whether the node is a voter.
    pub voter: bool,
}

impl Core {
    /// Returns all current, former and joining members, ordered by id.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeRow> {
        self.cluster.nodes.iter()
    }

    /// Returns the node with this id.
    pub fn node(&self, node: NodeId) -> Option<&NodeRow> {
        self.cluster.nodes.get(&node)
    }

    /// Returns the join tokens that are neither used nor revoked, ordered by node. Some may have expired.
    pub fn join_tokens(&self) -> impl Iterator<Item = &JoinTokenRow> {
        self.cluster.tokens.iter()
    }

    /// Returns the membership change in progress and the last finished change.
    pub fn membership_changes(&self) -> &ChangesRow {
        &self.cluster.changes
    }

    /// Returns the lowest node id that is greater than every id that has been used or has a join token.
    pub fn next_node_id(&self) -> NodeId {
        self.cluster.next_node()
    }

    /// Returns the number of open worker sessions on a node.
    pub fn sessions_on(&self, node: NodeId) -> usize {
        let sessions = self.session_of.values();
        sessions
            .filter(|session| self.sessions[**session].row.spec.node == node)
            .count()
    }
}
