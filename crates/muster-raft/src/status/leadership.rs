//! Derives the current leader and this node's role from openraft's metrics and the applied state.

use muster_core::NodeId;
use openraft::ServerState;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::status::metrics::ServerWatch;
use crate::status::role::Role;
use crate::types::LeaderId;

/// The current leader, to which commands are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CurrentLeader {
    /// No leader is known.
    Nobody {
        /// The latest known term.
        term: u64,
    },
    /// This node believes that it is the leader.
    Me {
        /// The leader's term.
        term: u64,
    },
    /// Another node is the leader.
    Other {
        /// The leader's id.
        node: NodeId,
        /// The leader's term.
        term: u64,
    },
}

/// Publishes the leader and this node's role until openraft stops. `applied` holds the leader id of the last applied
/// entry. An elected node becomes `Role::Leader` only after it has applied an entry of its own term.
pub(crate) async fn watch_leadership(
    node: NodeId,
    mut server: ServerWatch,
    mut applied: watch::Receiver<Option<LeaderId>>,
    lead: watch::Sender<CurrentLeader>,
    role: watch::Sender<Role>,
    stop: CancellationToken,
) {
    loop {
        let (state, term, leader, own) = {
            let metrics = server.borrow_and_update();
            let vote = metrics.vote;
            (
                metrics.state,
                vote.leader_id.term,
                metrics.current_leader,
                vote.leader_id,
            )
        };
        let leads = state == ServerState::Leader && leader == Some(node);
        let now = match leader {
            Some(_) if leads => CurrentLeader::Me { term },
            Some(other) if other != node => CurrentLeader::Other { node: other, term },
            _ => CurrentLeader::Nobody { term },
        };
        let new_role = if !leads {
            Role::Follower {
                term,
                leader: leader.filter(|leader| *leader != node),
            }
        } else if *applied.borrow_and_update() == Some(own) {
            Role::Leader { term }
        } else {
            Role::BecomingLeader { term }
        };
        lead.send_if_modified(|lead| replace(lead, now));
        let was = *role.borrow();
        if role.send_if_modified(|role| replace(role, new_role)) {
            log(node, new_role);
            report(was, new_role);
        }
        tokio::select! {
            changed = server.changed() => if changed.is_err() { return },
            changed = applied.changed() => if changed.is_err() { return },
            () = stop.cancelled() => return,
        }
    }
}

fn replace<T: PartialEq>(old: &mut T, new: T) -> bool {
    let changed = *old != new;
    *old = new;
    changed
}

fn log(node: u64, now: Role) {
    let term = now.term();
    match now {
        Role::Leader { .. } => tracing::info!(node, term, "this node is the leader"),
        Role::BecomingLeader { .. } => {
            tracing::info!(
                node,
                term,
                "this node was elected and becomes the leader after applying its log"
            );
        }
        Role::Follower {
            leader: Some(leader), ..
        } => tracing::info!(node, term, leader, "another node is the leader"),
        Role::Follower { leader: None, .. } => tracing::info!(node, term, "there is no leader"),
    }
}

fn report(was: Role, now: Role) {
    metrics::gauge!("muster_raft_term").set(now.term() as f64);
    metrics::gauge!("muster_raft_is_leader").set(if now.is_leader() { 1.0 } else { 0.0 });
    if matches!(now, Role::BecomingLeader { .. } | Role::Leader { .. }) && matches!(was, Role::Follower { .. }) {
        metrics::counter!("muster_raft_elections_won_total").increment(1);
    }
    if was.term() != now.term() {
        metrics::counter!("muster_raft_term_changes_total").increment(1);
    }
}
