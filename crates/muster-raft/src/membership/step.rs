//! A pure function that selects the next step of a membership change from the planned change and the current Raft
//! membership.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_core::{ChangeOutcome, ChangeRow, LogIndex, MembershipChange, NodeId};
use openraft::ChangeMembers;

use crate::types::Address;

/// A node counts as caught up if it lags by at most this many entries, about as many as a busy leader has in flight.
const LAG_MAX: LogIndex = 100;
/// The longest wait for the worker sessions on a departing node to close. The node normally closes them sooner.
const SESSIONS_WAIT: Duration = Duration::from_mins(1);
/// A membership change that adds a node is aborted if the new node does not respond for this long.
const SILENCE_MAX: Duration = Duration::from_mins(10);

/// The leader's view of the cluster, from which the next step of a membership change is selected.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub(super) me: NodeId,
    /// The voter sets of the latest Raft membership: normally one, and two in a joint membership.
    pub(super) voters: Vec<BTreeSet<NodeId>>,
    /// The addresses of all members, including learners.
    pub(super) nodes: BTreeMap<NodeId, Address>,
    /// True if the latest Raft membership is committed.
    pub(super) committed: bool,
    /// The membership change in progress, if any.
    pub(super) change: Option<ChangeRow>,
    /// The addresses of the joining node.
    pub(super) joining: Option<Address>,
    /// The members that are drained (taken out of service), and so should not be the leader.
    pub(super) drained: BTreeSet<NodeId>,
    /// The number of worker sessions on the node that is being removed or replaced.
    pub(super) sessions: usize,
    /// The index of the leader's last entry.
    pub(super) last_log: LogIndex,
    /// The index of the last entry purged from the leader's log.
    pub(super) purged: LogIndex,
    /// The index of the last entry known to be replicated to each member.
    pub(super) matched: BTreeMap<NodeId, LogIndex>,
    /// Members that responded recently.
    pub(super) answering: BTreeSet<NodeId>,
    /// The time since this leader first saw the membership change in progress.
    pub(super) since: Duration,
    /// The time since the joining node last responded to this leader.
    pub(super) silence: Duration,
}

/// The next step of a membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MembershipAction {
    /// No change is in progress.
    Idle,
    /// Check again soon. The text describes the condition to wait for.
    Wait(String),
    /// Propose this membership change. If `retain` is true, removed voters remain as learners.
    Change {
        change: ChangeMembers<NodeId, Address>,
        retain: bool,
    },
    /// Transfer leadership to this voter.
    HandOver(NodeId),
    /// Mark this node as drained, so that its workers move to other nodes before it is replaced.
    Drain(NodeId),
    /// Abort the change for this reason.
    Abort(String),
    /// Finish the change with this outcome.
    End(ChangeOutcome),
}

fn wait(what: impl Into<String>) -> MembershipAction {
    MembershipAction::Wait(what.into())
}

fn change(change: ChangeMembers<NodeId, Address>, retain: bool) -> MembershipAction {
    MembershipAction::Change { change, retain }
}

/// Returns the step that ends a membership change as rolled back, with the recorded abort reason or else `otherwise`.
fn undone(row: &ChangeRow, otherwise: &str) -> MembershipAction {
    let reason = if row.reason.is_empty() {
        otherwise.into()
    } else {
        row.reason.clone()
    };
    MembershipAction::End(ChangeOutcome::Undone { reason })
}

fn only(node: NodeId) -> BTreeSet<NodeId> {
    BTreeSet::from([node])
}

pub(super) fn next(view: &View) -> MembershipAction {
    if !view.committed {
        return wait("for the membership to be stored by a majority");
    }
    let leaves = view.change.as_ref().and_then(|row| row.change.leaves());
    if view.voters.len() > 1 {
        // Complete a joint membership, whichever leader started it. The empty set adds no voters.
        return change(ChangeMembers::AddVoterIds(BTreeSet::new()), leaves.is_none());
    }
    let Some(row) = &view.change else {
        return idle(view);
    };
    match &row.change {
        MembershipChange::Add { node, voter } => view.add(row, *node, *voter),
        MembershipChange::Replace { old, new } => view.replace(row, *old, *new),
        MembershipChange::Promote { node } => match () {
            () if !view.nodes.contains_key(node) => undone(row, "the node is no longer a member"),
            () if view.votes(*node) => MembershipAction::End(ChangeOutcome::Done),
            () if row.aborted => undone(row, "aborted"),
            () => view
                .caught_up(*node)
                .unwrap_or_else(|| change(ChangeMembers::AddVoterIds(only(*node)), true)),
        },
        MembershipChange::Demote { node } => match () {
            () if !view.votes(*node) => MembershipAction::End(ChangeOutcome::Done),
            () if row.aborted => undone(row, "aborted"),
            () => view
                .hand_over_from(*node)
                .unwrap_or_else(|| change(ChangeMembers::RemoveVoters(only(*node)), true)),
        },
        MembershipChange::Remove { node } => match () {
            () if !view.nodes.contains_key(node) => MembershipAction::End(ChangeOutcome::Done),
            () if row.aborted => undone(row, "aborted"),
            () => view
                .hand_over_from(*node)
                .or_else(|| view.sessions_left(*node))
                .unwrap_or_else(|| {
                    if view.votes(*node) {
                        change(ChangeMembers::RemoveVoters(only(*node)), false)
                    } else {
                        change(ChangeMembers::RemoveNodes(only(*node)), false)
                    }
                }),
        },
        MembershipChange::SetAddress { node, peer, api } => match view.nodes.get(node) {
            None => undone(row, "the node is no longer a member"),
            Some(address) if address.peer == **peer && address.api == **api => {
                MembershipAction::End(ChangeOutcome::Done)
            }
            Some(_) if row.aborted => undone(row, "aborted"),
            Some(_) => {
                let address = Address {
                    peer: peer.to_string(),
                    api: api.to_string(),
                };
                change(ChangeMembers::SetNodes(BTreeMap::from([(*node, address)])), true)
            }
        },
    }
}

/// Returns the leader's next step when no membership change is planned. A drained leader transfers leadership, and any
/// other leader is idle.
fn idle(view: &View) -> MembershipAction {
    if !view.drained.contains(&view.me) {
        return MembershipAction::Idle;
    }
    match view.successor(None) {
        Some(to) if !view.drained.contains(&to) => MembershipAction::HandOver(to),
        _ => wait("for a voter that is not drained and can become leader"),
    }
}

impl View {
    fn votes(&self, node: NodeId) -> bool {
        self.voters.iter().any(|voters| voters.contains(&node))
    }

    fn lag(&self, node: NodeId) -> LogIndex {
        self.last_log
            .saturating_sub(self.matched.get(&node).copied().unwrap_or_default())
    }

    fn add(&self, row: &ChangeRow, node: NodeId, voter: bool) -> MembershipAction {
        if self.votes(node) {
            return MembershipAction::End(ChangeOutcome::Done);
        }
        if let Some(step) = self.ensure_learner(row, node) {
            return step;
        }
        match self.caught_up(node) {
            Some(step) => step,
            None if voter => change(ChangeMembers::AddVoterIds(only(node)), true),
            None => MembershipAction::End(ChangeOutcome::Done),
        }
    }

    fn replace(&self, row: &ChangeRow, old: NodeId, new: NodeId) -> MembershipAction {
        if self.votes(new) {
            return if self.nodes.contains_key(&old) {
                // The leader that completed the joint membership kept the old node as a learner.
                change(ChangeMembers::RemoveNodes(only(old)), false)
            } else {
                MembershipAction::End(ChangeOutcome::Done)
            };
        }
        if let Some(step) = self.ensure_learner(row, new).or_else(|| self.caught_up(new)) {
            return step;
        }
        if !self.votes(old) {
            // The old node is no longer a voter, so only the promotion of the new node remains.
            return change(ChangeMembers::AddVoterIds(only(new)), false);
        }
        // The new node has caught up, so drain the old node, unless no undrained voter would remain.
        let mut others = self.voters.iter().flatten().filter(|node| **node != old);
        if !self.drained.contains(&old) && others.any(|node| !self.drained.contains(node)) {
            return MembershipAction::Drain(old);
        }
        let swap = vec![
            ChangeMembers::AddVoterIds(only(new)),
            ChangeMembers::RemoveVoters(only(old)),
        ];
        self.hand_over_from(old)
            .or_else(|| self.sessions_left(old))
            .unwrap_or_else(|| change(ChangeMembers::Batch(swap), false))
    }

    /// Returns the step that adds a new node as a learner, or removes it again if the membership change is aborted.
    /// Returns `None` if the change can proceed.
    fn ensure_learner(&self, row: &ChangeRow, node: NodeId) -> Option<MembershipAction> {
        match (self.nodes.contains_key(&node), row.aborted) {
            (false, true) => Some(undone(row, "aborted")),
            (true, true) => Some(change(ChangeMembers::RemoveNodes(only(node)), false)),
            (false, false) => Some(match &self.joining {
                Some(address) => change(ChangeMembers::AddNodes(BTreeMap::from([(node, address.clone())])), true),
                None => undone(row, "the node's address is unknown"),
            }),
            (true, false) if self.silence >= SILENCE_MAX => Some(MembershipAction::Abort(format!(
                "node {node} did not respond for {SILENCE_MAX:?}"
            ))),
            (true, false) => None,
        }
    }

    /// Returns a step that waits for the log of `node` to catch up with the leader's, or `None` if it has.
    fn caught_up(&self, node: NodeId) -> Option<MembershipAction> {
        if !self.answering.contains(&node) {
            return Some(wait(format!("for node {node} to respond")));
        }
        let lag = self.lag(node);
        if lag <= LAG_MAX {
            return None;
        }
        // If the node needs a snapshot, the index difference is misleading, because a recovered cluster's log starts
        // far above 0.
        let what = if self.last_log - lag < self.purged {
            "sending a snapshot first".to_owned()
        } else {
            format!("{lag} entries behind")
        };
        Some(wait(format!("for node {node} to catch up, {what}")))
    }

    /// Returns the step that transfers leadership away from `node` or waits for a successor. Returns `None` if `node`
    /// is not the leader.
    fn hand_over_from(&self, node: NodeId) -> Option<MembershipAction> {
        if node != self.me {
            return None;
        }
        Some(match self.successor(Some(node)) {
            Some(to) => MembershipAction::HandOver(to),
            None => wait(format!("for another voter that can replace node {node} as leader")),
        })
    }

    /// Returns the best voter to become the next leader. It must be responsive and caught up, and an undrained voter is
    /// preferred.
    fn successor(&self, leaves: Option<NodeId>) -> Option<NodeId> {
        let voters = self.voters.iter().flatten().copied();
        let able = voters.filter(|node| {
            *node != self.me && Some(*node) != leaves && self.answering.contains(node) && self.lag(*node) <= LAG_MAX
        });
        able.max_by_key(|node| (!self.drained.contains(node), self.matched.get(node).copied()))
    }

    /// Returns a step that waits for the worker sessions on `node` to close. Returns `None` if none remain, the node is
    /// unresponsive or the wait has timed out.
    fn sessions_left(&self, node: NodeId) -> Option<MembershipAction> {
        let worthwhile = self.sessions > 0 && self.since < SESSIONS_WAIT && self.answering.contains(&node);
        worthwhile.then(|| wait(format!("for {} worker sessions to leave node {node}", self.sessions)))
    }
}

#[cfg(test)]
#[path = "step_tests.rs"]
mod tests;
