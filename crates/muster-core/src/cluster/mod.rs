//! The replicated state of nodes: current and former members, join tokens, and the membership change in progress.
//!
//! Raft owns the membership itself. The core is notified of each change in log order ([`Core::set_members`]) and
//! remembers every node id, so that none is reused.

mod command;
mod refusal;
mod row;
mod view;

pub use command::{ClusterCommand, MembershipChange};
pub use refusal::ClusterRefusal;
pub use row::{ChangeOutcome, ChangeRow, ChangesRow, EndedChange, JoinTokenRow, NodeRow, NodeState, TokenHash};
pub use view::Member;

use crate::core::Core;
use crate::protocol::hash::{Effect, digest, text};
use crate::protocol::ids::{LogIndex, NodeId};
use crate::protocol::reply::{Applied, Event};
use crate::storage::row::{Changes, Row};
use crate::storage::rows::{Rows, Stored};

/// The nodes, the join tokens and the membership change in progress.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) nodes: Rows<NodeRow>,
    pub(crate) tokens: Rows<JoinTokenRow>,
    pub(crate) changes: ChangesRow,
    /// Whether the record of membership changes (`changes`) has been modified, and must be written to disk at the next
    /// checkpoint.
    changed: bool,
}

impl Cluster {
    /// Returns the voting members.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &NodeRow> {
        self.nodes.iter().filter(|node| node.is_voter())
    }

    /// Returns the next free node id: the lowest id that is greater than every id that has been used or has a join
    /// token.
    pub(crate) fn next_node(&self) -> NodeId {
        let used = self.nodes.iter().next_back().map_or(0, |row| row.node);
        let promised = self.tokens.iter().next_back().map_or(0, |row| row.node);
        used.max(promised).saturating_add(1)
    }

    pub(crate) fn changes_len(&self) -> usize {
        self.nodes.changes_len() + self.tokens.changes_len() + usize::from(self.changed)
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        self.nodes.take_changes(changes);
        self.tokens.take_changes(changes);
        if std::mem::take(&mut self.changed) {
            changes.put.push(Row::Changes(self.changes.clone()));
        }
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        // The row exists only after the first membership change.
        let changes = (self.changes != ChangesRow::default()).then(|| Row::Changes(self.changes.clone()));
        self.nodes.rows().chain(self.tokens.rows()).chain(changes)
    }
}

impl Core {
    /// Records a membership that Raft committed at `index`. Every node calls this instead of `apply` for that entry.
    pub fn set_members(&mut self, index: LogIndex, members: &[Member]) -> Applied {
        self.begin_entry(index);
        self.sync_members(members, |state| state == NodeState::Member);
        self.end_entry();
        self.applied(Vec::new(), Vec::new())
    }

    /// Sets the members of a new cluster that starts from this state. The join tokens and the pending membership change
    /// of the old cluster are discarded, but its node ids stay reserved.
    pub(crate) fn set_founding_members(&mut self, members: &[Member]) {
        self.drop_tokens(|_| true);
        if self.cluster.changes.current.is_some() {
            self.set_changes(|changes| changes.current = None);
        }
        self.sync_members(members, |state| state != NodeState::Removed);
        for member in members {
            self.change_node(member.node, |row| {
                row.drained = false;
                row.note = "".into();
            });
        }
    }

    /// Records `members` as members, and marks every other node as removed if `leaves` returns true for its state.
    fn sync_members(&mut self, members: &[Member], leaves: impl Fn(NodeState) -> bool) {
        for member in members {
            self.upsert_member(member);
        }
        let left: Vec<NodeId> = {
            let gone = |node: &&NodeRow| leaves(node.state) && members.iter().all(|it| it.node != node.node);
            let gone = self.cluster.nodes.iter().filter(gone);
            gone.map(|node| node.node).collect()
        };
        for node in left {
            self.change_node(node, |row| {
                row.state = NodeState::Removed;
                row.voter = false;
                row.drained = false;
            });
        }
    }

    fn upsert_member(&mut self, member: &Member) {
        let known = self.cluster.nodes.get(&member.node);
        let same = known.is_some_and(|row| {
            row.state == NodeState::Member
                && row.voter == member.voter
                && row.peer == member.peer
                && row.api == member.api
        });
        if same {
            return;
        }
        let (now, index) = (self.meta.now, self.entry.index);
        if known.is_none() {
            self.cluster.nodes.insert(NodeRow::of(member, now, index));
        }
        self.change_node(member.node, |row| {
            row.state = NodeState::Member;
            row.voter = member.voter;
            row.peer = member.peer.clone();
            row.api = member.api.clone();
        });
    }

    /// Creates node records for the Raft members that have none, which is the case in a state that was written before
    /// nodes were recorded.
    pub fn adopt_members(&mut self, members: &[Member]) {
        let (now, index) = (self.meta.now, self.meta.applied);
        for member in members {
            if !self.cluster.nodes.contains(&member.node) {
                self.cluster.nodes.insert(NodeRow::of(member, now, index));
            }
        }
    }

    /// Modifies a node's row, emits an event, and includes the change in the state hash.
    pub(crate) fn change_node(&mut self, node: NodeId, change: impl FnOnce(&mut NodeRow)) {
        let (now, index) = (self.meta.now, self.entry.index);
        let changed = self.cluster.nodes.change(&node, |row| {
            let before = row.state;
            change(row);
            if row.state != before {
                (row.since, row.since_index) = (now, index);
            }
            let detail = text(&row.peer) ^ text(&row.api).rotate_left(1) ^ text(&row.note).rotate_left(2);
            (row.state, row.voter, row.drained, detail)
        });
        let Some((state, voter, drained, detail)) = changed else {
            return;
        };
        let flags = state as u64 | u64::from(voter) << 8 | u64::from(drained) << 9;
        self.effects
            .note(Effect::NodeChanged, node ^ flags.rotate_left(32), detail);
        self.entry.events.push(Event::NodeChanged { node, state, drained });
    }

    pub(crate) fn put_token(&mut self, token: JoinTokenRow) {
        self.effects.note(Effect::TokenMade, token.node, token.expires_at);
        self.cluster.tokens.insert(token);
    }

    /// Removes the join tokens for which `gone` returns true.
    pub(crate) fn drop_tokens(&mut self, gone: impl Fn(&JoinTokenRow) -> bool) {
        let keys = self.cluster.tokens.iter().filter(|token| gone(token));
        let keys: Vec<_> = keys.map(Stored::key).collect();
        for key in keys {
            self.cluster.tokens.remove(&key);
            self.effects.note(Effect::TokenGone, key.0, 0);
        }
    }

    pub(crate) fn set_changes(&mut self, set: impl FnOnce(&mut ChangesRow)) {
        set(&mut self.cluster.changes);
        self.cluster.changed = true;
        let changes = &self.cluster.changes;
        let current = changes.current.as_ref();
        let digest = digest(&current.map(|change| &change.change));
        let id = current.map_or(0, |change| change.id << 1 | u64::from(change.aborted));
        self.effects.note(Effect::ChangeSet, id, digest);
        self.entry.events.push(Event::MembershipChange);
    }

    pub(crate) fn check_cluster(&self) -> Result<(), String> {
        for JoinTokenRow { node, .. } in self.cluster.tokens.iter() {
            if self.cluster.nodes.contains(node) {
                return Err(format!("node {node} has a join token but is already known"));
            }
        }
        for node in self.cluster.nodes.iter() {
            if node.voter && node.state != NodeState::Member {
                return Err(format!("node {} is a voter but not a member", node.node));
            }
        }
        Ok(())
    }
}
