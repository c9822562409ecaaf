//! Cluster status, membership changes and leadership.

pub(crate) mod clock;
pub(crate) mod upgrade;

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;
use serde::Serialize;
use tokio::time::Instant;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::optional;
use crate::error::{Error, Result};
use crate::jobs::views::{rfc3339, time};

/// The delay before `Client::node_status` retries a node that it could not reach.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The status of the cluster, as seen by the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClusterStatus {
    /// ID of the cluster, as 32 hexadecimal digits.
    pub cluster_id: String,
    /// ID of the responding node.
    pub node_id: u64,
    /// The current Raft term.
    pub term: u64,
    /// ID of the leader, or `None` if no leader is known.
    pub leader_id: Option<u64>,
    /// Index of the last entry in the node's log.
    pub last_log_index: u64,
    /// Index of the last entry known to be stored on a majority of nodes.
    pub committed_index: u64,
    /// Index of the last entry that the node has applied.
    pub applied_index: u64,
    /// All members of the cluster.
    pub members: Vec<MemberInfo>,
    /// Software version of the responding node.
    pub version: String,
    /// Number of jobs that are waiting for their scheduled time.
    pub scheduled: u64,
    /// Number of jobs in the [`Blocked`](crate::JobState::Blocked) state.
    pub blocked: u64,
    /// Number of jobs that are ready to start.
    pub available: u64,
    /// Number of running jobs.
    pub running: u64,
    /// Number of jobs that are waiting for a retry backoff.
    pub retrying: u64,
    /// Rolling hash of the replicated state at `applied_index`.
    pub state_hash: u64,
    /// Describes the durability of an acknowledged write, for example `synced on a majority`.
    pub durability: String,
    /// Log index of the latest membership known to the node.
    pub membership_index: u64,
    /// True if the cluster is in joint consensus, partway through a membership change.
    pub joint: bool,
    /// The membership change in progress, if any.
    pub change: Option<MembershipChange>,
    /// The most recently finished membership change.
    pub last_change: Option<MembershipChange>,
    /// The next unused node ID: one more than the highest ID ever used.
    pub next_node_id: u64,
    /// Storage status of the responding node.
    pub storage: StorageInfo,
    /// Memory usage of live jobs.
    pub memory: JobsMemory,
    /// Offset in milliseconds of the cluster's clock, which determines when scheduled jobs start, from the system
    /// clocks of a majority of voters. Positive if the cluster's clock is ahead.
    pub time_ahead_ms: Option<i64>,
}

/// The status of the cluster together with its backlog. Returned by [`Client::cluster_details`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterDetails {
    /// The status of the cluster.
    pub status: ClusterStatus,
    /// Size of all live jobs, in memory and on disk. `None` if the node runs release 0.3, or if the caller lacks the
    /// right to read the cluster.
    pub backlog: Option<v1::BacklogUsage>,
}

/// Memory usage of live jobs, excluding those that were evicted to disk. The node with the least memory sets the limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct JobsMemory {
    /// Approximate number of bytes that live jobs use.
    pub used_bytes: u64,
    /// Maximum number of bytes that live jobs may use, or 0 if unlimited. A tenant may use 80% of the space that the
    /// other tenants leave, and its further jobs are rejected with `MEMORY_FULL`.
    pub limit_bytes: u64,
}

impl From<v1::JobsMemory> for JobsMemory {
    fn from(memory: v1::JobsMemory) -> Self {
        Self {
            used_bytes: memory.used_bytes,
            limit_bytes: memory.limit_bytes,
        }
    }
}

/// The storage status that a node reports for itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StorageInfo {
    /// True if the node's data was corrupt and is being recovered from the other nodes. The node does not vote or
    /// become leader until recovery is complete.
    pub refilling: bool,
    /// How much free disk space the node has: `enough`, `low` (below `disk_reserve_bytes`), `out` (below a quarter of
    /// that reserve) or `unknown`.
    pub room: &'static str,
    /// Number of bytes that the node can still write.
    pub disk_free_bytes: u64,
    /// Number of bytes that the node tries to keep free.
    pub disk_reserve_bytes: u64,
}

impl From<v1::NodeStorage> for StorageInfo {
    fn from(storage: v1::NodeStorage) -> Self {
        Self {
            refilling: storage.refilling,
            room: match storage.room() {
                v1::node_storage::Room::Enough => "enough",
                v1::node_storage::Room::Low => "low",
                v1::node_storage::Room::Out => "out",
                v1::node_storage::Room::Unspecified => "unknown",
            },
            disk_free_bytes: storage.disk_free_bytes,
            disk_reserve_bytes: storage.disk_reserve_bytes,
        }
    }
}

/// A node in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct MemberInfo {
    /// ID of the node.
    pub node_id: u64,
    /// Address at which the node serves clients.
    pub api_address: String,
    /// Address at which the node serves other nodes.
    pub peer_address: String,
    /// The node's Raft role: `leader`, `follower`, `learner` or `unknown`.
    pub role: &'static str,
    /// Highest log index known to match the leader's log. The leader reports it for every member that has responded;
    /// other nodes report it only for themselves.
    pub matched_index: Option<u64>,
    /// Whether the responding node has had contact with this member recently.
    pub reachable: Option<bool>,
    /// True if the node is drained. It accepts no worker sessions and becomes leader only if no other node can.
    pub drained: bool,
    /// The reason given when the node was drained.
    pub drain_note: String,
    /// Number of worker sessions on the node.
    pub worker_sessions: u32,
    /// Offset in milliseconds of the node's clock from the clocks of a majority of voters. Positive if the node's clock
    /// is ahead.
    pub clock_ahead_ms: Option<i64>,
}

/// A change to the cluster's membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct MembershipChange {
    /// ID of the change, which is the log index at which it was accepted.
    pub id: u64,
    /// Human-readable description, for example `add node 4`.
    pub change: String,
    /// ID of the affected node. For a replacement, this is the new node.
    pub node_id: u64,
    /// Time at which the membership change started, according to the cluster's clock.
    #[serde(serialize_with = "rfc3339")]
    pub begun_at: Option<SystemTime>,
    /// Time at which the membership change finished, according to the cluster's clock.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// Status of the membership change: `under way`, `aborting`, `done` or `undone` (rolled back).
    pub outcome: &'static str,
    /// The reason why the change was or is being aborted.
    pub reason: String,
    /// Describes what the membership change is currently waiting for, such as a new node catching up. Only the leader
    /// reports this.
    pub stage: String,
}

impl MembershipChange {
    /// Returns true if the change completed successfully.
    pub fn is_done(&self) -> bool {
        self.outcome == "done"
    }
}

impl From<v1::MembershipChange> for MembershipChange {
    fn from(change: v1::MembershipChange) -> Self {
        use v1::membership_change::Outcome;
        Self {
            outcome: match change.outcome() {
                Outcome::UnderWay => "under way",
                Outcome::Aborting => "aborting",
                Outcome::Done => "done",
                Outcome::Undone => "undone",
                Outcome::Unspecified => "unknown",
            },
            id: change.id,
            change: change.change,
            node_id: change.node_id,
            begun_at: time(change.begun_at),
            ended_at: time(change.ended_at),
            reason: change.reason,
            stage: change.stage,
        }
    }
}

impl From<v1::GetStatusResponse> for ClusterStatus {
    fn from(status: v1::GetStatusResponse) -> Self {
        Self {
            cluster_id: status.cluster_id,
            node_id: status.node_id,
            term: status.term,
            leader_id: (status.leader_id != 0).then_some(status.leader_id),
            last_log_index: status.last_log_index,
            committed_index: status.committed_index,
            applied_index: status.applied_index,
            members: status
                .members
                .into_iter()
                .map(|member| MemberInfo {
                    role: match member.role() {
                        v1::member::Role::Leader => "leader",
                        v1::member::Role::Follower => "follower",
                        v1::member::Role::Learner => "learner",
                        v1::member::Role::Unspecified => "unknown",
                    },
                    node_id: member.node_id,
                    api_address: member.api_address,
                    peer_address: member.peer_address,
                    matched_index: member.matched_index,
                    reachable: member.reachable,
                    drained: member.drained,
                    drain_note: member.drain_note,
                    worker_sessions: member.worker_sessions,
                    clock_ahead_ms: member.clock_ahead_ms,
                })
                .collect(),
            version: status.version,
            scheduled: status.scheduled,
            blocked: status.blocked,
            available: status.available,
            running: status.running,
            retrying: status.retrying,
            state_hash: status.state_hash,
            durability: status.durability,
            membership_index: status.membership_index,
            joint: status.joint,
            change: status.change.map(MembershipChange::from),
            last_change: status.last_change.map(MembershipChange::from),
            next_node_id: status.next_node_id,
            storage: status.storage.unwrap_or_default().into(),
            memory: status.memory.unwrap_or_default().into(),
            time_ahead_ms: status.time_ahead_ms,
        }
    }
}

/// Describes a node that may join the cluster. Pass it to [`Client::create_join_token`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewNode {
    /// ID of the new node. It must be at least 1 and must never have been used.
    pub node_id: u64,
    /// How long the join token is valid. Defaults to 15 minutes.
    pub ttl: Option<Duration>,
    /// If true, the node remains a learner and does not vote.
    pub learner: bool,
    /// ID of a voter that the new node replaces.
    pub replaces: Option<u64>,
    /// Peer address that the node must have, as `host:port`. If empty, the address in the node's configuration is used.
    pub peer_address: String,
    /// API address that the node must have, as `host:port`. If empty, the address in the node's configuration is used.
    pub api_address: String,
}

/// A token that authorises a node to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinToken {
    /// The secret token to give to the new node. The cluster does not store it.
    pub token: String,
    /// Time at which the token expires, according to the cluster's clock.
    pub expires_at: Option<SystemTime>,
}

/// A join token that has not been used, revoked or expired, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct JoinTokenInfo {
    /// ID of the node that may join.
    pub node_id: u64,
    /// Time at which the token was created.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// Time at which the token expires.
    #[serde(serialize_with = "rfc3339")]
    pub expires_at: Option<SystemTime>,
    /// True if the node will remain a learner.
    pub learner: bool,
    /// ID of the voter that the new node will replace, if any.
    pub replaces: Option<u64>,
}

impl Client {
    /// Returns the cluster's members, roles and log positions, as seen by the responding node, which is the leader if
    /// the leader is reachable.
    pub async fn cluster_status(&self) -> Result<ClusterStatus> {
        Ok(self.cluster_details().await?.status)
    }

    /// Like [`Client::cluster_status`], but includes the size of the backlog and its limit.
    pub async fn cluster_details(&self) -> Result<ClusterDetails> {
        let response = self
            .query(rpc!(ClusterServiceClient::get_status), v1::GetStatusRequest {})
            .await?;
        Ok(ClusterDetails {
            backlog: response.backlog,
            status: response.into(),
        })
    }

    /// Creates a single-use token that allows a new node to join.
    ///
    /// A retry creates another token, so an unknown outcome is harmless.
    pub async fn create_join_token(&self, node: &NewNode) -> Result<JoinToken> {
        let message = v1::CreateJoinTokenRequest {
            node_id: node.node_id,
            ttl: optional("ttl", node.ttl)?,
            learner: node.learner,
            replaces_node_id: match node.replaces {
                Some(0) => {
                    return Err(Error::Invalid {
                        field: "replaces",
                        message: "must be at least 1, got 0; use None if no node is replaced".to_owned(),
                    });
                }
                replaces => replaces.unwrap_or_default(),
            },
            peer_address: node.peer_address.clone(),
            api_address: node.api_address.clone(),
        };
        let response = self
            .call(rpc!(ClusterServiceClient::create_join_token), message)
            .await?;
        Ok(JoinToken {
            token: response.token,
            expires_at: time(response.expires_at),
        })
    }

    /// Lists the join tokens that can still be used.
    pub async fn join_tokens(&self) -> Result<Vec<JoinTokenInfo>> {
        let response = self
            .query(
                rpc!(ClusterServiceClient::list_join_tokens),
                v1::ListJoinTokensRequest {},
            )
            .await?;
        let info = |token: v1::JoinToken| JoinTokenInfo {
            node_id: token.node_id,
            created_at: time(token.created_at),
            expires_at: time(token.expires_at),
            learner: token.learner,
            replaces: (token.replaces_node_id != 0).then_some(token.replaces_node_id),
        };
        Ok(response.tokens.into_iter().map(info).collect())
    }

    /// Revokes all join tokens for a node.
    pub async fn revoke_join_token(&self, node_id: u64) -> Result<()> {
        let message = v1::RevokeJoinTokenRequest { node_id };
        self.change(rpc!(ClusterServiceClient::revoke_join_token), message)
            .await
            .map(drop)
    }

    /// Starts removing a node from the cluster, and returns the ID of the membership change. Use
    /// [`Client::cluster_status`] to follow its progress.
    pub async fn remove_node(&self, node_id: u64) -> Result<u64> {
        let message = v1::RemoveNodeRequest { node_id };
        self.change(rpc!(ClusterServiceClient::remove_node), message)
            .await
            .map(|response| response.change_id)
    }

    /// Starts promoting a learner to a voter, and returns the ID of the membership change.
    pub async fn promote_node(&self, node_id: u64) -> Result<u64> {
        let message = v1::PromoteNodeRequest { node_id };
        self.change(rpc!(ClusterServiceClient::promote_node), message)
            .await
            .map(|response| response.change_id)
    }

    /// Starts demoting a voter to a learner, and returns the ID of the membership change.
    pub async fn demote_node(&self, node_id: u64) -> Result<u64> {
        let message = v1::DemoteNodeRequest { node_id };
        self.change(rpc!(ClusterServiceClient::demote_node), message)
            .await
            .map(|response| response.change_id)
    }

    /// Changes a member's addresses. An empty address is left unchanged.
    ///
    /// Returns the ID of the membership change, or 0 if the node already has these addresses.
    pub async fn set_node_address(&self, node_id: u64, peer_address: &str, api_address: &str) -> Result<u64> {
        let message = v1::SetNodeAddressRequest {
            node_id,
            peer_address: peer_address.to_owned(),
            api_address: api_address.to_owned(),
        };
        self.change(rpc!(ClusterServiceClient::set_node_address), message)
            .await
            .map(|response| response.change_id)
    }

    /// Aborts the membership change in progress.
    ///
    /// A change that can no longer be rolled back is completed instead. A `change_id` of 0 selects whichever change is
    /// in progress.
    pub async fn abort_change(&self, change_id: u64, reason: &str) -> Result<()> {
        let message = v1::AbortChangeRequest {
            change_id,
            reason: reason.to_owned(),
        };
        self.change(rpc!(ClusterServiceClient::abort_change), message)
            .await
            .map(drop)
    }

    /// Drains a node, so that it hands over leadership and its worker sessions and accepts no new sessions.
    ///
    /// `note` records the reason for other operators and is limited to 1 KiB.
    pub async fn drain_node(&self, node_id: u64, note: &str) -> Result<()> {
        let message = v1::DrainNodeRequest {
            node_id,
            note: note.to_owned(),
        };
        self.change(rpc!(ClusterServiceClient::drain_node), message)
            .await
            .map(drop)
    }

    /// Returns a drained node to normal service.
    pub async fn undrain_node(&self, node_id: u64) -> Result<()> {
        let message = v1::UndrainNodeRequest { node_id };
        self.change(rpc!(ClusterServiceClient::undrain_node), message)
            .await
            .map(drop)
    }

    /// Transfers leadership to a voter. `Ok` means that this voter is now the leader.
    pub async fn transfer_leader(&self, node_id: u64) -> Result<()> {
        let message = v1::TransferLeaderRequest { node_id };
        self.change(rpc!(ClusterServiceClient::transfer_leader), message)
            .await
            .map(drop)
    }

    /// Returns the cluster status as seen by the node at `address`, without redirecting to the leader. Use this to
    /// inspect nodes individually. The call uses this client's credentials, and its scheme if `address` has none.
    pub async fn node_status(&self, address: &str) -> Result<ClusterStatus> {
        let node = self.members().only(address).map_err(|why| Error::Invalid {
            field: "addresses",
            message: format!("{address:?}: {why}"),
        })?;
        let address = node.pick().address;
        let deadline = Instant::now() + node.timing().attempt;
        loop {
            // Query the node directly, because a normal call would go to the leader once the leader is known.
            match node.refresh(&address).await {
                Ok(status) => return Ok(status.into()),
                Err(reason) if Instant::now() + RETRY_DELAY >= deadline => {
                    return Err(Error::NotDone(Box::new(reason)));
                }
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }
}
