//! Learns the members and the leader from the status that nodes report.

use std::sync::Arc;
use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;
use rand::seq::IndexedRandom;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::connection::address;
use crate::error::{Reason, is_from_cluster};

use super::{LEADER_CHECK_INTERVAL, Members, NODES_MAX, Node, Reach};

/// How often an active client refreshes its list of cluster members, because the nodes at its configured addresses may
/// eventually be removed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);

impl Members {
    /// Adopts the membership that a node reported, unless a newer one is known. A removed or lagging node may report a
    /// stale membership.
    pub(crate) fn learn(&self, from: &str, status: &v1::GetStatusResponse) {
        {
            let mut state = self.state.lock();
            if status.membership_index < state.membership {
                return;
            }
            state.membership = status.membership_index;
            state.learned_at = Some(Instant::now());
        }
        let mut listed = Vec::new();
        for member in &status.members {
            if let Ok(address) = address::parse_reported(from, &member.api_address) {
                if member.node_id == status.leader_id {
                    self.hint(from, &address);
                }
                listed.push(address);
            }
        }
        if listed.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        let state = &mut *state;
        let leader = state.leader.clone();
        state
            .nodes
            .retain(|node| node.seed || listed.contains(&node.address) || leader.as_ref() == Some(&node.address));
        for node in &mut state.nodes {
            node.retired = !listed.contains(&node.address);
        }
        for address in listed {
            if self.discovery
                && state.nodes.len() < NODES_MAX
                && !state.nodes.iter().any(|node| node.address == address)
            {
                state.nodes.push(Node::new(address, false));
            }
        }
    }

    /// Fetches the cluster's membership and leader from the node at `address`, connecting to it if necessary.
    pub(crate) async fn refresh(&self, address: &str) -> Result<v1::GetStatusResponse, Reason> {
        // Boxed, because this future is large and rarely needed, and would otherwise enlarge the future of every call.
        Box::pin(async {
            if let Some(known) = self.cached_channel(address) {
                let response = self.query(address, known).await;
                return response.map_err(|status| self.status_failure(address, &status, None));
            }
            let (channel, rejection) = self.dial(address).await?;
            let response = self.query(address, channel.clone()).await;
            let status = response.map_err(|status| self.status_failure(address, &status, Some(&rejection)))?;
            self.cache_channel(address, channel);
            Ok(status)
        })
        .await
    }

    /// Fetches the cluster's membership and leader from the node at `address`, over an existing `channel`.
    pub(crate) async fn query(&self, address: &str, channel: Channel) -> Result<v1::GetStatusResponse, Status> {
        let status = match self.get_status(channel).await {
            Ok(status) => status,
            // A node that denies this caller access to its status is still reachable.
            Err(status) if status.code() == Code::PermissionDenied && is_from_cluster(&status) => {
                v1::GetStatusResponse::default()
            }
            Err(status) => return Err(status),
        };
        self.mark_responsive(address);
        self.learn(address, &status);
        Ok(status)
    }

    async fn get_status(&self, channel: Channel) -> Result<v1::GetStatusResponse, Status> {
        let mut request = tonic::Request::new(v1::GetStatusRequest {});
        request.set_timeout(self.timing.attempt);
        if let Some(key) = &self.key {
            key.add_to(request.metadata_mut());
        }
        let response = ClusterServiceClient::new(channel).get_status(request).await?;
        Ok(response.into_inner())
    }

    /// Opens a dedicated connection to a node, outside the shared pool, and learns the cluster's members from that
    /// node's status.
    #[cfg(feature = "tls")]
    pub(crate) async fn connect_unpooled(&self, address: &str) -> Result<(Channel, v1::GetStatusResponse), Reason> {
        // Calls on this connection have no attempt timeout, so a frozen node must be detected sooner than usual.
        const PING: Duration = Duration::from_secs(1);
        const SILENCE: Duration = Duration::from_secs(4);
        let link = Arc::new(muster_link::Link::new(SILENCE));
        let (channel, rejection) = self.dial_with(address, PING, link).await?;
        let status = tokio::time::timeout(self.timing.attempt, self.get_status(channel.clone()))
            .await
            .map_err(|_| crate::error::no_response(self.timing.attempt, address))?
            .map_err(|status| self.status_failure(address, &status, Some(&rejection)))?;
        // A restored cluster may have a lower membership index than its predecessor.
        self.state.lock().membership = 0;
        self.learn(address, &status);
        Ok((channel, status))
    }

    /// Returns the leader's address if discovery is enabled and the node at `from` reports another node as the leader.
    #[cfg(feature = "tls")]
    pub(crate) fn other_leader(&self, from: &str, status: &v1::GetStatusResponse) -> Option<String> {
        if !self.discovery || status.leader_id == status.node_id {
            return None;
        }
        let leader = status
            .members
            .iter()
            .find(|member| member.node_id == status.leader_id)?;
        address::parse_reported(from, &leader.api_address).ok()
    }

    /// Returns true if the known leader is a node other than `address`, and the client is not avoiding that leader
    /// after a failure.
    pub(super) fn has_other_leader(&self, address: &str) -> bool {
        let now = Instant::now();
        let state = self.state.lock();
        let leader = state.leader.as_deref().filter(|leader| *leader != address);
        leader.is_some_and(|leader| {
            let node = state.nodes.iter().find(|node| node.address == leader);
            node.is_some_and(|node| node.is_eligible(now))
        })
    }

    /// Picks another member to query about the leader while `unresponsive` is not responding. Returns `None` if another
    /// caller has just done so, or if there is no other member.
    pub(super) fn pick_for_leader_check(&self, unresponsive: &str, now: Instant) -> Option<String> {
        let mut state = self.state.lock();
        if state
            .leader_checked_at
            .is_some_and(|at| now - at < LEADER_CHECK_INTERVAL)
        {
            return None;
        }
        let others = state
            .nodes
            .iter()
            .filter(|node| node.address != unresponsive && node.is_member());
        let others: Vec<_> = others.map(|node| node.address.clone()).collect();
        let turn = state.leader_checks % others.len().max(1);
        state.leader_checked_at = Some(now);
        state.leader_checks = state.leader_checks.wrapping_add(1);
        others.into_iter().nth(turn)
    }

    /// Waits until a node other than `unresponsive` is known to be the leader. This detects a frozen machine, which
    /// keeps its connections open but never responds. Drop the future if the node responds.
    pub(crate) async fn wait_for_other_leader(&self, unresponsive: &str) {
        loop {
            if self.has_other_leader(unresponsive) {
                return;
            }
            if let Some(other) = self.pick_for_leader_check(unresponsive, Instant::now()) {
                // If this node does not respond either, it is retried in a later round.
                let _ = tokio::time::timeout(LEADER_CHECK_INTERVAL, self.refresh(&other)).await;
            }
            if self.has_other_leader(unresponsive) {
                return;
            }
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
        }
    }

    /// Returns true if a random other member knows of a leader. Used when the node at `address` knows of none.
    pub(crate) async fn other_member_knows_leader(&self, address: &str) -> bool {
        let other = {
            let state = self.state.lock();
            let others = state
                .nodes
                .iter()
                .filter(|node| node.address != address && node.is_member());
            let others: Vec<_> = others.map(|node| node.address.clone()).collect();
            others.choose(&mut rand::rng()).cloned()
        };
        match other {
            Some(other) => self.refresh(&other).await.is_ok_and(|status| status.leader_id != 0),
            None => false,
        }
    }

    /// Requests the status of all nodes at once. Returns true if a node responds within `limit` and none knows a leader.
    #[cfg(feature = "worker")]
    pub(crate) async fn is_leaderless(&self, limit: Duration) -> bool {
        let mut requests = Vec::new();
        for address in self.addresses() {
            requests.push(Box::pin(self.knows_leader(address, limit)));
        }
        let responses = futures_util::future::join_all(requests).await;
        responses.contains(&Some(false)) && !responses.contains(&Some(true))
    }

    /// Returns whether a node knows a leader, or `None` without its status. A node that does not respond within `limit`
    /// is avoided. The request uses a new connection, because a proxy may have tied the cached one to a frozen node.
    #[cfg(feature = "worker")]
    async fn knows_leader(&self, address: String, limit: Duration) -> Option<bool> {
        let request = async {
            let (channel, _) = self.dial(&address).await.ok()?;
            self.get_status(channel).await.ok()
        };
        let Ok(status) = tokio::time::timeout(limit, request).await else {
            self.avoid(&address, 2 * limit);
            return None;
        };
        let status = status?;
        self.learn(&address, &status);
        Some(status.leader_id != 0)
    }

    /// If a refresh is due, fetches the membership in the background and probes the discovered addresses that look
    /// unreachable.
    pub(crate) fn refresh_if_due(self: &Arc<Self>) {
        let suspects: Vec<String> = {
            let mut state = self.state.lock();
            let now = Instant::now();
            if state.learned_at.is_some_and(|at| now - at < REFRESH_INTERVAL) {
                return;
            }
            // Set this now so that concurrent callers do not also start a refresh.
            state.learned_at = Some(now);
            let suspects = state.nodes.iter().filter(|node| node.reach == Reach::Suspect);
            suspects.map(|node| node.address.clone()).collect()
        };
        for address in suspects.into_iter().chain([self.pick().address]) {
            let members = Arc::clone(self);
            // Failures are ignored here; the calls notice a node that is down.
            tokio::spawn(async move { drop(members.refresh(&address).await) });
        }
    }
}
