//! Tracks how long a session's leases remain valid.
//!
//! The cluster can reassign a session's jobs once it has received nothing from the session for its TTL. The worker must
//! stop those jobs by then, even if its connection appears to be open. It therefore measures the TTL from the node's
//! last message, and probes the node when the stream has been idle for a while.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::connection::members::Members;

/// How long a node has shown no sign of life.
pub(super) enum Silence {
    HalfTtl,
    WholeTtl,
}

pub(super) struct Pulse {
    members: Arc<Members>,
    address: String,
    channel: Channel,
    ttl: Duration,
    /// The latest time at which the worker session's node was known to be alive and in contact with the cluster.
    alive_at: Instant,
    /// When the worker last sent a status request to check that the session's node is alive.
    probed_at: Instant,
    /// If the worker wants to be notified of [`Silence::HalfTtl`], the earliest time from which that silence counts.
    warn_from: Option<Instant>,
    is_resumable: bool,
    probe: Option<BoxFuture<'static, bool>>,
}

impl Pulse {
    pub(super) fn new(
        members: Arc<Members>,
        address: String,
        channel: Channel,
        ttl: Duration,
        alive_at: Instant,
        is_resumable: bool,
    ) -> Self {
        Self {
            members,
            address,
            channel,
            ttl,
            alive_at,
            probed_at: alive_at,
            is_resumable,
            warn_from: is_resumable.then(Instant::now),
            probe: None,
        }
    }

    /// Records a time at which the leases were known to be valid, such as the arrival of a message.
    pub(super) fn record_alive(&mut self, at: Instant) {
        self.alive_at = self.alive_at.max(at);
    }

    /// Returns the time at which the worker must assume that the session's leases have expired, unless the node sends
    /// another message or responds to a probe.
    pub(super) fn leases_until(&self) -> Instant {
        self.alive_at + self.ttl
    }

    /// Periodically checks that the session's node is alive, and completes once it has been silent for too long, although
    /// the stream is still open. Cancel-safe.
    pub(super) async fn silence(&mut self) -> Silence {
        loop {
            let until = self.leases_until();
            let probe_at = self.alive_at.max(self.probed_at) + self.ttl / 3;
            let warn_at = self
                .warn_from
                .map_or(until, |from| from.max(self.alive_at) + self.ttl / 2);
            tokio::select! {
                biased;
                alive = probe_result(&mut self.probe) => {
                    self.probe = None;
                    if alive {
                        self.record_alive(self.probed_at);
                    }
                }
                () = tokio::time::sleep_until(until) => return Silence::WholeTtl,
                () = tokio::time::sleep_until(warn_at), if self.warn_from.is_some() => {
                    self.warn_from = None;
                    return Silence::HalfTtl;
                }
                () = tokio::time::sleep_until(probe_at), if self.probe.is_none() => {
                    self.probed_at = Instant::now();
                    let probe = probe_node(Arc::clone(&self.members), self.address.clone(), self.channel.clone(), self.is_resumable);
                    self.probe = Some(Box::pin(probe));
                }
            }
        }
    }
}

/// Waits for the result of the node's liveness probe, or forever if no probe is in flight. Cancel-safe.
async fn probe_result(probe: &mut Option<BoxFuture<'static, bool>>) -> bool {
    match probe {
        Some(probe) => probe.await,
        None => std::future::pending().await,
    }
}

/// Returns true if the leases are known to be valid. The probe uses the session's own connection.
async fn probe_node(members: Arc<Members>, address: String, channel: Channel, is_resumable: bool) -> bool {
    match members.query(&address, channel).await {
        // Behind a proxy, any node may respond. The node of a resumable session shows that it is alive by sending frames.
        Ok(status) if is_resumable && (status.leader_id != 0 || status.node_id == 0) => false,
        // Leases cannot be revoked while the cluster has no leader. However, this node may be partitioned from a leader
        // that other nodes know.
        Ok(status) => status.leader_id != 0 || !members.other_member_knows_leader(&address).await,
        Err(_) => false,
    }
}
