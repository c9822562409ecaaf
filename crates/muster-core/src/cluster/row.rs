//! The stored form of nodes, join tokens and membership changes.

use serde::{Deserialize, Serialize};

use super::command::MembershipChange;
use super::view::Member;
use crate::protocol::ids::{LogIndex, Name, NodeId, Timestamp};

/// SHA-256 of a join token's secret.
pub type TokenHash = [u8; 32];

/// A current, former or joining member. The row is never deleted, so that the id cannot be reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRow {
    /// The node's id.
    pub node: NodeId,
    /// The node's address for other nodes.
    pub peer: Name,
    /// The node's address for clients.
    pub api: Name,
    /// The node's membership state.
    pub state: NodeState,
    /// Whether the node is a voter. Other members are learners.
    pub voter: bool,
    /// Whether the node is drained: it accepts no worker sessions, and becomes leader only if no other node can.
    pub drained: bool,
    /// The reason for draining the node.
    pub note: Name,
    /// The random number that identifies the data directory with which the node joined, or 0 for a founding member.
    pub instance: u128,
    /// When the node's membership `state` last changed, on the log's clock.
    pub since: Timestamp,
    /// The log index at which `state` last changed.
    pub since_index: LogIndex,
}

/// The membership state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// The node's join token was accepted, but the Raft membership does not contain the node yet.
    Joining,
    /// The Raft membership contains the node.
    Member,
    /// The node was removed, or its join was aborted.
    Removed,
}

impl NodeRow {
    /// Creates the row for a member that the core has not seen before.
    pub(crate) fn of(member: &Member, since: Timestamp, since_index: LogIndex) -> Self {
        Self {
            node: member.node,
            peer: member.peer.clone(),
            api: member.api.clone(),
            state: NodeState::Member,
            voter: member.voter,
            drained: false,
            note: "".into(),
            instance: 0,
            since,
            since_index,
        }
    }

    /// Returns whether the node is a voting member.
    pub fn is_voter(&self) -> bool {
        self.state == NodeState::Member && self.voter
    }
}

/// A token that permits one new node to join. Only the hash of the secret is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenRow {
    /// Id of the node that may join.
    pub node: NodeId,
    /// SHA-256 of the join token's secret.
    pub hash: TokenHash,
    /// When the join token was created, on the log's clock.
    pub created_at: Timestamp,
    /// When the join token expires, on the log's clock.
    pub expires_at: Timestamp,
    /// Whether the node should become a voter.
    pub voter: bool,
    /// The voter that the node replaces, or 0 for none.
    pub replaces: NodeId,
    /// The peer address that the node must have, or empty to allow any.
    pub peer: Name,
    /// The API address that the node must have, or empty to allow any.
    pub api: Name,
}

/// The singleton row that tracks membership changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesRow {
    /// The membership change that is in progress, if any.
    pub current: Option<ChangeRow>,
    /// The most recently finished membership change.
    pub last: Option<EndedChange>,
}

/// An accepted membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRow {
    /// Id of the change: the log index at which it was accepted.
    pub id: LogIndex,
    /// The requested membership change, such as adding or removing a node.
    pub change: MembershipChange,
    /// When the membership change was accepted, on the log's clock.
    pub begun_at: Timestamp,
    /// Whether an abort was requested. The change is rolled back if that is still possible.
    pub aborted: bool,
    /// The reason why the membership change was aborted; empty if it was not.
    pub reason: Name,
    /// Whether the node being removed was already drained before the change, so that a rollback can restore that
    /// setting.
    pub was_drained: bool,
}

/// A finished membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedChange {
    /// The change as it was accepted.
    pub change: ChangeRow,
    /// When the membership change finished, on the log's clock.
    pub ended_at: Timestamp,
    /// Whether the membership change was applied or rolled back.
    pub outcome: ChangeOutcome,
}

/// The outcome of a membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeOutcome {
    /// The membership change was applied.
    Done,
    /// The change was rolled back, and the membership is unchanged.
    Undone {
        /// The reason for the rollback.
        reason: Name,
    },
}
