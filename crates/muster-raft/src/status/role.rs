//! The node's current Raft role.

use std::collections::BTreeMap;

use muster_core::{LogIndex, NodeId};
use muster_store::Space;

use crate::resources::memory::MemoryUse;

/// Role of this node in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node follows a leader or is waiting for one to be elected.
    Follower {
        /// The latest known term.
        term: u64,
        /// The leader of that term, if known.
        leader: Option<NodeId>,
    },
    /// The node was elected but has not applied an entry of its own term yet, so its state may lack writes that the
    /// previous leader acknowledged.
    BecomingLeader {
        /// The term in which the node was elected.
        term: u64,
    },
    /// The node is the leader, and its state includes all writes that earlier leaders acknowledged. A newer leader may
    /// already exist, which only a proposal or a linearizable read can reveal.
    Leader {
        /// The term in which the node was elected.
        term: u64,
    },
}

impl Role {
    /// Returns the Raft term in which the node has this role.
    pub fn term(self) -> u64 {
        match self {
            Self::Follower { term, .. } | Self::BecomingLeader { term } | Self::Leader { term } => term,
        }
    }

    /// Returns the leader of this role's term, if known. `node` is the node that has this role. Take the term and the
    /// leader from the same `Role` value, because separate reads could pair an old leader with a new term.
    pub fn leader(self, node: NodeId) -> Option<NodeId> {
        match self {
            Self::Follower { leader, .. } => leader,
            Self::BecomingLeader { .. } | Self::Leader { .. } => Some(node),
        }
    }

    /// Returns true for [`Role::Leader`].
    pub fn is_leader(self) -> bool {
        matches!(self, Self::Leader { .. })
    }
}

/// The status of the replicated log on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// This node's id.
    pub node: NodeId,
    /// The cluster id, or 0 before bootstrap.
    pub cluster: u128,
    /// Current term.
    pub term: u64,
    /// Leader known to this node.
    pub leader: Option<NodeId>,
    /// Last entry in this node's log.
    pub last_log_index: LogIndex,
    /// Last entry known to be committed.
    pub commit_index: LogIndex,
    /// Last entry applied on this node.
    pub applied_index: LogIndex,
    /// Last entry included in the latest snapshot.
    pub snapshot_index: LogIndex,
    /// Last entry purged from the log.
    pub purged_index: LogIndex,
    /// Voting members.
    pub voters: Vec<NodeId>,
    /// On the leader, the last entry known to be replicated to each node that has responded.
    pub matched: Vec<(NodeId, LogIndex)>,
    /// On the leader, whether each other node responded within the last election timeout.
    pub answered: BTreeMap<NodeId, bool>,
    /// True while this node's corrupt data is being repaired from its peers. During that time, it neither votes nor
    /// becomes the leader.
    pub refilling: bool,
    /// This node's disk space.
    pub space: Space,
    /// The memory usage and limit of live jobs.
    pub memory: MemoryUse,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn role_reports_matching_term_and_leader() {
        let follower = |leader| Role::Follower { term: 7, leader };
        let term_and_leader = |role: Role| (role.term(), role.leader(2));
        assert_eq!(term_and_leader(Role::Leader { term: 6 }), (6, Some(2)));
        assert_eq!(term_and_leader(Role::BecomingLeader { term: 8 }), (8, Some(2)));
        assert_eq!(
            [Some(3), None].map(|leader| term_and_leader(follower(leader))),
            [(7, Some(3)), (7, None)]
        );
    }
}
