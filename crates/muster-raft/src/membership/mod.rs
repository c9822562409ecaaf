//! Online membership changes.
//!
//! The planned change is replicated state ([`muster_core::ChangesRow`]), and Raft holds the actual membership. The
//! leader compares them and performs one step at a time ([`driver`], [`step`]), so a new leader can complete or undo a
//! partial change. A joint membership is always completed. On every node, [`own_status`] stops a removed node and
//! prevents a drained node from leading.

mod driver;
mod handover;
mod own_status;
mod step;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use muster_core::NodeId;
use muster_store::Store;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use handover::HandOver;
pub(crate) use handover::{hand_over, relinquish_leadership};

use crate::blocking::blocking;
use crate::error::Error;
use crate::options::{MemberConfig, RaftOptions};
use crate::peer::Channels;
use crate::proposer::Submitter;
use crate::status::contact::Contact;
use crate::status::leadership::CurrentLeader;
use crate::status::metrics::{CurrentMetrics, ServerWatch};
use crate::status::role::Role;
use crate::storage::AppliedState;
use crate::types::{Address, OpenRaft, StoredMembership};

/// The effective Raft membership on this node, which may not be committed yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The log index of the membership entry.
    pub index: u64,
    /// The voter sets: normally one, and two in a joint membership.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// All members, including learners, sorted by id.
    pub members: Vec<MemberConfig>,
}

impl Membership {
    /// Returns true if this is a joint membership, the intermediate state of a change.
    pub fn is_joint(&self) -> bool {
        self.voters.len() > 1
    }

    /// Returns true if `node` belongs to any voter set.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.iter().any(|voters| voters.contains(&node))
    }
}

impl From<&StoredMembership> for Membership {
    fn from(stored: &StoredMembership) -> Self {
        let member = |(id, address): (&NodeId, &Address)| MemberConfig {
            id: *id,
            peer: address.peer.clone(),
            api: address.api.clone(),
        };
        Self {
            index: stored.log_id().map_or(0, |id| id.index),
            voters: stored.membership().get_joint_config().clone(),
            members: stored.membership().nodes().map(member).collect(),
        }
    }
}

/// The handles shared by the background tasks that carry out and follow membership changes.
#[derive(Clone)]
pub(crate) struct Parts {
    pub(crate) options: RaftOptions,
    pub(crate) raft: OpenRaft,
    pub(crate) server: ServerWatch,
    pub(crate) store: Store,
    pub(crate) state: Arc<Mutex<AppliedState>>,
    pub(crate) channels: Channels,
    pub(crate) submitter: Submitter,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) lead: watch::Receiver<CurrentLeader>,
    /// Notified whenever the replicated node records or the planned membership change are updated.
    /// Its value is the set of removed nodes.
    pub(crate) changed: watch::Receiver<BTreeSet<NodeId>>,
    pub(crate) contact: Contact,
    pub(crate) cluster: u128,
    pub(crate) fatal: Arc<watch::Sender<Option<Error>>>,
    /// On the leader, a description of the current step of the membership change in progress.
    pub(crate) stage: Arc<watch::Sender<Option<String>>>,
}

pub(crate) fn spawn(parts: &Parts, stop: &CancellationToken) {
    tokio::spawn(driver::run(parts.clone(), stop.clone()));
    tokio::spawn(own_status::run(parts.clone(), stop.clone()));
    tokio::spawn(follow(parts.clone(), stop.clone()));
}

/// Passes the members' addresses to the peer channels and saves them to disk whenever the membership changes.
async fn follow(parts: Parts, stop: CancellationToken) {
    let mut server = parts.server.clone();
    loop {
        let members = addresses(&server.borrow_and_update().membership_config);
        parts.channels.set_members(members.clone());
        // During a repair from the peers, the log may contain only obsolete memberships, which must not overwrite the
        // saved addresses.
        if !parts.store.refilling() {
            note(&parts.store, members).await;
        }
        tokio::select! {
            changed = server.changed() => if changed.is_err() { return },
            () = stop.cancelled() => return,
        }
    }
}

fn addresses(stored: &StoredMembership) -> BTreeMap<NodeId, String> {
    let nodes = stored.membership().nodes();
    nodes.map(|(id, address)| (*id, address.peer.clone())).collect()
}

/// Saves the members' current addresses to disk.
pub(crate) async fn note_members(raft: &OpenRaft, store: &Store) {
    let members = addresses(&raft.current_server_metrics().membership_config);
    note(store, members).await;
}

async fn note(store: &Store, members: BTreeMap<NodeId, String>) {
    if members.is_empty() {
        return;
    }
    let store = store.clone();
    let noted = blocking(move || store.save_members(&members)).await;
    if let Ok(Err(error)) = noted {
        tracing::warn!(
            %error,
            "could not save the member addresses; if this node's data becomes corrupt, it will contact the nodes in \
             its configuration instead"
        );
    }
}

/// Returns the time without leader contact after which a node checks whether it was removed, and stands for election
/// even if it is drained.
fn long_silence(options: &RaftOptions) -> Duration {
    options.election_max * 4
}
