//! Determines which cluster a node belongs to, without ever creating two clusters.
//!
//! An empty node queries all configured members. If an active member already knows it, the node has been wiped and must
//! not rejoin. If all members respond and none is active, the one with the lowest id selects a cluster id, or reuses
//! one from an interrupted attempt. Raft is initialised only after every node has stored that id, so the procedure can
//! resume after a crash.
//!
//! An empty node with a join token stores the token's cluster id, presents the token to a member and is added by the
//! leader. A node with data checks that it is still a member and which addresses its peers have for it.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_core::NodeId;
use muster_failpoint::failpoint;
use muster_proto::peer as wire;
use muster_store::{FORMAT, Identity, Store};
use tokio::sync::watch;
use tonic::Request;

use crate::blocking::blocking;
use crate::cluster::join::{self, JoinToken};
use crate::cluster::succession::LocalIdentity;
use crate::convert;
use crate::error::Error;
use crate::options::{MemberConfig, RaftOptions};
use crate::peer::{Channels, Hello, Lane, MemberStatus, REQUEST_TIMEOUT, hello};

/// The delay between rounds of requests to the other members while a starting node determines its cluster.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The number of request rounds between log messages about members that have not responded at startup.
const LOG_EVERY_ROUNDS: u32 = 50;

/// Determines a node's cluster at startup by querying the other members.
pub(crate) struct Starter<'a> {
    pub(crate) options: &'a RaftOptions,
    pub(crate) store: &'a Store,
    pub(crate) channels: &'a Channels,
    /// This node's cluster id. The peer server sets it when the node that creates the cluster sends the id.
    pub(crate) cluster: &'a watch::Sender<Option<u128>>,
    /// This node's addresses in the membership of its last checkpoint, if it was a member then.
    pub(crate) saved_addresses: Option<MemberConfig>,
}

/// The cluster that this node belongs to, as determined at startup.
pub(crate) struct Belongs {
    pub(crate) cluster: u128,
    /// True if this node is one of the cluster's initial members, and so may have to initialise Raft.
    pub(crate) founder: bool,
    /// True if this node's configured addresses have been compared with its addresses in the Raft membership.
    pub(crate) address_checked: bool,
}

impl Starter<'_> {
    /// Determines this node's cluster from its stored identity, its join token or the other members. Waits until the
    /// cluster is known.
    pub(crate) async fn identify(&self) -> Result<Belongs, Error> {
        let node = self.options.node;
        // During a refill (a repair from the peers), an empty log does not indicate a new node, because the corrupt log
        // was moved aside.
        let empty = self.store.log().bounds().last.is_none() && !self.store.refilling();
        if let Some(identity) = self.store.identity() {
            if identity.node != node {
                return Err(Error::OtherNode {
                    configured: node,
                    found: identity.node,
                });
            }
            return self.rejoin(identity, empty).await;
        }
        if let Some(token) = &self.options.join {
            let identity = Identity {
                instance: rand::random(),
                ..Identity::new(token.cluster, node)
            };
            self.save(identity).await?;
            failpoint!("join.identity.saved", Error::injected);
            self.join(token, identity.instance).await?;
            failpoint!("join.token.accepted", Error::injected);
            return Ok(Belongs {
                cluster: token.cluster,
                founder: false,
                address_checked: true,
            });
        }
        let cluster = self.find_cluster().await?;
        Ok(Belongs {
            cluster,
            founder: true,
            address_checked: true,
        })
    }

    async fn save(&self, identity: Identity) -> Result<(), Error> {
        let store = self.store.clone();
        let saved = blocking(move || store.set_identity(identity)).await;
        saved.map_err(|err| Error::Start(err.to_string()))??;
        Ok(())
    }

    /// Checks with the other members that a node with a stored identity may rejoin its cluster.
    async fn rejoin(&self, identity: Identity, empty: bool) -> Result<Belongs, Error> {
        let mut belongs = Belongs {
            cluster: identity.cluster,
            founder: !identity.joins(),
            address_checked: false,
        };
        if let Some(token) = self.options.join.as_ref().filter(|_| identity.joins() && empty) {
            if token.cluster != identity.cluster {
                return Err(Error::TokenOfOtherCluster {
                    node: identity.node,
                    token: token.cluster,
                    peer: identity.node,
                    theirs: identity.cluster,
                });
            }
            self.join(token, identity.instance).await?;
            belongs.address_checked = true;
            return Ok(belongs);
        }
        self.cluster.send_replace(Some(identity.cluster));
        let ours = LocalIdentity {
            node: identity.node,
            cluster: identity.cluster,
            predecessor: identity.predecessor,
        };
        let mut round = 0;
        loop {
            let mut responses = self.ask_all(identity.format).await?;
            for response in &responses {
                let Some(theirs) = response.cluster else { continue };
                ours.judge(response.node, theirs, response.predecessor)?;
                if let Some(witness) = response.witness {
                    witness.check(identity.node, response.node, self.store)?;
                }
            }
            // Ignore responses from the cluster that this one replaced in a recovery, whose membership is obsolete.
            responses.retain(|response| response.cluster.is_none_or(|theirs| theirs == identity.cluster));
            belongs.address_checked = self.check_member_status(identity.cluster, &responses)?;
            let known = |response: &Hello| matches!(response.standing, Some(MemberStatus::Belongs { .. }));
            if !identity.joins() || !empty || responses.iter().any(known) {
                if self.take_over(&responses).await? {
                    return Ok(belongs);
                }
                self.wait(&mut round, &responses).await;
                continue;
            }
            // Only the members know whether this node's join token was accepted.
            if responses
                .iter()
                .any(|response| response.standing == Some(MemberStatus::Unknown))
            {
                return Err(self.not_member(identity.cluster, &responses));
            }
            self.wait(&mut round, &responses).await;
        }
    }

    /// Migrates the data of an earlier release once a majority runs this version. Until then, the earlier version can
    /// still open the data. Returns false if too few nodes have responded.
    async fn take_over(&self, responses: &[Hello]) -> Result<bool, Error> {
        let from = self.store.format();
        if from == FORMAT {
            return Ok(true);
        }
        let mut nodes: BTreeSet<NodeId> = self.channels.known().into_iter().collect();
        nodes.insert(self.options.node);
        if (responses.len() + 1) * 2 <= nodes.len() {
            return Ok(false);
        }
        let store = self.store.clone();
        let taken = blocking(move || store.upgrade_format()).await;
        taken.map_err(|err| Error::Start(err.to_string()))??;
        tracing::info!(
            node = self.options.node,
            from,
            to = FORMAT,
            "migrating data from an earlier release"
        );
        Ok(true)
    }

    /// Fails if this node was removed or its addresses differ from the membership. Returns false if neither the peers
    /// nor the checkpoint have addresses for this node.
    fn check_member_status(&self, cluster: u128, responses: &[Hello]) -> Result<bool, Error> {
        let own = self.options.own();
        let mut addresses = Vec::new();
        for response in responses {
            match &response.standing {
                Some(MemberStatus::Removed { index }) => {
                    return Err(Error::Removed {
                        node: own.id,
                        cluster,
                        index: *index,
                        next: response.next_node,
                        peer: own.peer.into(),
                        api: own.api.into(),
                    });
                }
                Some(MemberStatus::Belongs { peer, api }) => addresses.push(MemberConfig {
                    id: own.id,
                    peer: peer.clone(),
                    api: api.clone(),
                }),
                Some(MemberStatus::Unknown) | None => {}
            }
        }
        // Current responses take precedence over the saved membership.
        if addresses.is_empty() {
            addresses.extend(self.saved_addresses.clone());
        }
        // One match is enough, because a lagging member may not have applied an address change yet.
        let checked = addresses.iter().map(|address| check_addresses(self.options, address));
        match checked.reduce(Result::or) {
            Some(checked) => checked.map(|()| true),
            None => Ok(false),
        }
    }

    /// Presents the join token to the members until one of them accepts it.
    async fn join(&self, token: &JoinToken, instance: u128) -> Result<(), Error> {
        let own = self.options.own();
        let others: Vec<_> = self.others().map(|member| member.id).collect();
        self.cluster.send_replace(Some(token.cluster));
        self.channels.bind(token.cluster);
        join::join(self.channels, token, &own, instance, &others).await
    }

    /// Waits until all other members have stored the cluster id, and returns true if this node must initialise Raft.
    /// Returns false if another node is responsible or Raft is already initialised.
    pub(crate) async fn prepare_initialise(&self, cluster: u128) -> Result<bool, Error> {
        if !self.lowest() {
            return Ok(false);
        }
        let mut round = 0;
        loop {
            let responses = self.ask_founders().await?;
            if responses.iter().any(|response| response.initialised) {
                // Another node has a log, so raft was initialised before: this node joins by replication.
                return Ok(false);
            }
            if self.complete(&responses)? && self.bind_all(cluster).await {
                return Ok(true);
            }
            self.wait(&mut round, &responses).await;
        }
    }

    async fn find_cluster(&self) -> Result<u128, Error> {
        let mut bound = self.cluster.subscribe();
        let mut round = 0;
        loop {
            let responses = self.ask_founders().await?;
            // Check for an assigned cluster id only after collecting the responses. Every node stores the id before any
            // node is initialised, so a node that has the id now was not wiped, even if a response shows an initialised
            // peer.
            if let Some(cluster) = *bound.borrow_and_update() {
                return Ok(cluster);
            }
            self.reject_if_wiped(&responses)?;
            if self.complete(&responses)? && self.lowest() {
                let cluster = choose(&responses);
                self.save(Identity::new(cluster, self.options.node)).await?;
                self.cluster.send_replace(Some(cluster));
                tracing::info!(node = self.options.node, "new cluster {cluster:032x}");
                return Ok(cluster);
            }
            tokio::select! {
                () = self.wait(&mut round, &responses) => {}
                changed = bound.wait_for(Option::is_some) => drop(changed),
            }
        }
    }

    fn lowest(&self) -> bool {
        self.options.members.iter().all(|member| member.id >= self.options.node)
    }

    /// Returns true if all other members have responded. Fails if one of them is configured with a different member
    /// list.
    fn complete(&self, responses: &[Hello]) -> Result<bool, Error> {
        let ours = self.configured();
        for response in responses {
            if response.configured != ours {
                return Err(Error::MembersDiffer {
                    node: self.options.node,
                    ours,
                    peer: response.node,
                    theirs: response.configured.clone(),
                });
            }
        }
        Ok(responses.len() + 1 == self.options.members.len())
    }

    fn configured(&self) -> Vec<NodeId> {
        configured(self.options)
    }

    fn reject_if_wiped(&self, responses: &[Hello]) -> Result<(), Error> {
        let node = self.options.node;
        let Some(response) = responses.iter().find(|response| response.initialised) else {
            return Ok(());
        };
        let cluster = response.cluster.unwrap_or_default();
        self.check_member_status(cluster, responses)?;
        // If the peer has voted but has no log yet, its configured members will become the membership.
        let members = if response.members.is_empty() {
            &response.configured
        } else {
            &response.members
        };
        let known = responses
            .iter()
            .any(|response| matches!(response.standing, Some(MemberStatus::Belongs { .. })));
        if known || members.contains(&node) {
            let own = self.options.own();
            return Err(Error::WipedNode {
                node,
                peer: response.node,
                cluster,
                next: next_node(responses),
                api: own.api.into(),
                peer_address: own.peer.into(),
            });
        }
        Err(self.not_member(cluster, responses))
    }

    fn not_member(&self, cluster: u128, responses: &[Hello]) -> Error {
        let own = self.options.own();
        let members = responses.iter().map(|response| &response.members);
        Error::NotMember {
            node: own.id,
            cluster,
            members: members
                .max_by_key(|members| members.len())
                .cloned()
                .unwrap_or_default()
                .into(),
            api: own.api.into(),
            peer: own.peer.into(),
        }
    }

    async fn wait(&self, round: &mut u32, responses: &[Hello]) {
        if (*round).is_multiple_of(LOG_EVERY_ROUNDS) {
            let here: Vec<_> = responses.iter().map(|response| response.node).collect();
            let missing: Vec<_> = self
                .configured()
                .into_iter()
                .filter(|id| *id != self.options.node && !here.contains(id))
                .collect();
            tracing::info!(node = self.options.node, ?missing, "waiting for other nodes");
        }
        *round += 1;
        tokio::time::sleep(RETRY_DELAY).await;
    }

    fn others(&self) -> impl Iterator<Item = &MemberConfig> {
        let members = self.options.members.iter();
        members.filter(|member| member.id != self.options.node)
    }

    async fn ask(&self) -> Vec<Result<Option<Hello>, Error>> {
        let node = self.options.node;
        let known = self.channels.known().into_iter().filter(|other| *other != node);
        futures::future::join_all(known.map(|other| hello(self.channels, node, other))).await
    }

    /// Queries the configured nodes. Until the cluster exists, it is an error if a different node responds at a
    /// configured address.
    async fn ask_founders(&self) -> Result<Vec<Hello>, Error> {
        let responses = self.ask().await.into_iter();
        responses.filter_map(Result::transpose).collect()
    }

    /// Queries the configured nodes and all known members. Unusable responses are skipped, because the configuration
    /// may be outdated and list an address that now belongs to another node.
    ///
    /// Fails if this node's data is from an earlier release and another node still runs that release.
    async fn ask_all(&self, format: u32) -> Result<Vec<Hello>, Error> {
        let mut found = Vec::new();
        for response in self.ask().await {
            match response {
                Ok(response) => found.extend(response),
                Err(error @ Error::EarlierRelease { .. }) if format < FORMAT => return Err(error),
                Err(error) => {
                    tracing::warn!(node = self.options.node, %error, "could not use a node's response; skipping that node");
                }
            }
        }
        Ok(found)
    }

    /// Sends the cluster id to every other member, and returns true if all of them have stored it.
    async fn bind_all(&self, cluster: u128) -> bool {
        let bound = futures::future::join_all(self.others().map(|member| self.bind(member.id, cluster))).await;
        bound.into_iter().all(|bound| bound)
    }

    async fn bind(&self, to: NodeId, cluster: u128) -> bool {
        let Ok(mut client) = self.channels.client(to, None, Lane::Control) else {
            return false;
        };
        let request = wire::BootstrapRequest {
            cluster: Some(convert::cluster_out(cluster)),
            from: self.options.node,
            to,
        };
        match tokio::time::timeout(REQUEST_TIMEOUT * 5, client.bootstrap(Request::new(request))).await {
            Ok(Ok(_)) => true,
            Ok(Err(status)) => {
                tracing::warn!(to, %status, "a member did not accept the cluster id");
                false
            }
            Err(_) => false,
        }
    }
}

/// Fails if this node's configured addresses differ from those in `known`, unless the `moved` option is set.
pub(crate) fn check_addresses(options: &RaftOptions, known: &MemberConfig) -> Result<(), Error> {
    let own = options.own();
    if options.moved || (known.peer == own.peer && known.api == own.api) {
        return Ok(());
    }
    Err(Error::AddressDiffers {
        node: own.id,
        peer: own.peer.into(),
        api: own.api.into(),
        known_peer: known.peer.as_str().into(),
        known_api: known.api.as_str().into(),
    })
}

/// Returns the cluster id that an interrupted bootstrap left on a peer, or else a new random id.
fn choose(responses: &[Hello]) -> u128 {
    let found = responses.iter().find_map(|response| response.cluster);
    found.unwrap_or_else(rand::random)
}

/// Returns the next unused node id. A peer that has restarted without a quorum may not have applied its membership yet,
/// so its members' ids count too.
fn next_node(responses: &[Hello]) -> NodeId {
    let members = responses.iter().flat_map(|response| &response.members);
    let reported = responses.iter().map(|response| response.next_node);
    let after_members = members.map(|id| id.saturating_add(1));
    reported.chain(after_members).max().unwrap_or_default()
}

/// Returns the sorted ids of the configured members.
pub(crate) fn configured(options: &RaftOptions) -> Vec<NodeId> {
    let mut ids: Vec<_> = options.members.iter().map(|member| member.id).collect();
    ids.sort_unstable();
    ids
}
