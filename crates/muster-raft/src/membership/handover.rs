//! Transfers leadership to another voter.

use muster_core::NodeId;
use muster_failpoint::failpoint;
use tokio::time::Instant;

use super::{Membership, Parts};
use crate::status::leadership::CurrentLeader;
use crate::status::metrics::CurrentMetrics;
use crate::status::silence::answered;
use crate::storage::lock_yielding;

/// The outcome of a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandOver {
    /// The target node is now the leader.
    Done,
    /// The target node is not a member of the cluster.
    UnknownNode,
    /// The target node is a learner, so it cannot become the leader.
    Learner,
    /// The target node was already the leader.
    LeadsAlready,
    /// The target node is drained (taken out of service), so it should not become the leader.
    Drained,
    /// The target node is not responding.
    Unreachable,
    /// The target did not become the leader in time. The previous leader or a third node may be the leader now.
    NotTaken {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
}

/// On the leader, transfers leadership to `to` and waits for the outcome.
pub(crate) async fn hand_over(parts: &Parts, to: NodeId) -> HandOver {
    let me = parts.options.node;
    let membership = Membership::from(&*parts.raft.current_server_metrics().membership_config);
    if to == me {
        return HandOver::LeadsAlready;
    }
    if !membership.members.iter().any(|member| member.id == to) {
        return HandOver::UnknownNode;
    }
    if !membership.is_voter(to) {
        return HandOver::Learner;
    }
    let [to_drained, drained] = {
        let state = lock_yielding(&parts.state).await;
        [to, me].map(|node| state.core.node(node).is_some_and(|row| row.drained))
    };
    // A drained leader may transfer to another drained node, because there may be no alternative.
    if to_drained && !drained {
        return HandOver::Drained;
    }
    let answers = answered(&parts.raft, me, parts.options.election_max);
    if answers.get(&to) != Some(&true) {
        return HandOver::Unreachable;
    }
    tracing::info!(node = me, to, "transferring leadership");
    let mut lead = parts.lead.clone();
    let before = *lead.borrow();
    // Allow time for the target to catch up and win an election or, if it fails, for the other nodes to elect a leader.
    let deadline = Instant::now() + parts.options.election_max * 3;
    failpoint!("hand_over.trigger.before");
    if parts.raft.trigger().transfer_leader(to).await.is_err() {
        return HandOver::NotTaken { leader: None };
    }
    failpoint!("hand_over.trigger.after");
    // If the transfer fails, this node may win the election itself.
    let elected = lead.wait_for(|lead| match lead {
        CurrentLeader::Other { .. } => true,
        CurrentLeader::Me { .. } => *lead != before,
        CurrentLeader::Nobody { .. } => false,
    });
    drop(tokio::time::timeout_at(deadline, elected).await);
    let leader = match *lead.borrow() {
        CurrentLeader::Other { node, .. } => Some(node),
        CurrentLeader::Me { .. } => Some(me),
        CurrentLeader::Nobody { .. } => None,
    };
    if leader == Some(to) {
        HandOver::Done
    } else {
        HandOver::NotTaken { leader }
    }
}

/// Transfers leadership to the most up-to-date voter that is responsive, not drained and accepted by `is_eligible`.
/// This is for a node that is shutting down or should not be the leader. Returns `None` if this node is not the leader
/// or there is no such voter.
pub(crate) async fn relinquish_leadership(parts: &Parts, is_eligible: impl Fn(NodeId) -> bool) -> Option<HandOver> {
    if !matches!(*parts.lead.borrow(), CurrentLeader::Me { .. }) {
        return None;
    }
    let me = parts.options.node;
    let answers = answered(&parts.raft, me, parts.options.election_max);
    let to = {
        let state = lock_yielding(&parts.state).await;
        let metrics = parts.raft.current_metrics();
        let membership = Membership::from(&*metrics.membership_config);
        let drained = |node: NodeId| state.core.node(node).is_some_and(|row| row.drained);
        let matched = metrics.replication.iter().flatten();
        let candidates = matched.filter(|(node, _)| {
            **node != me
                && membership.is_voter(**node)
                && answers.get(node) == Some(&true)
                && !drained(**node)
                && is_eligible(**node)
        });
        candidates
            .max_by_key(|(_, matched)| matched.as_ref().map(|id| id.index))
            .map(|(node, _)| *node)
    };
    Some(hand_over(parts, to?).await)
}
