//! Tracks how long a session's leases remain valid.
//!
//! The cluster reassigns a session's jobs once it has received nothing from the session for its TTL. The worker must
//! stop those jobs by then, even if its connection appears to be open. It therefore measures the TTL from the node's
//! last message, and probes the node when the stream has been idle for a while.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::connection::members::Members;

pub(super) struct Pulse {
    members: Arc<Members>,
    address: String,
    channel: Channel,
    ttl: Duration,
    /// The latest time at which the node was known to be alive and in contact with the cluster.
    alive_at: Instant,
    /// When the last probe was sent.
    asked_at: Instant,
    question: Option<BoxFuture<'static, bool>>,
}

impl Pulse {
    pub(super) fn new(
        members: Arc<Members>,
        address: String,
        channel: Channel,
        ttl: Duration,
        alive_at: Instant,
    ) -> Self {
        Self {
            members,
            address,
            channel,
            ttl,
            alive_at,
            asked_at: alive_at,
            question: None,
        }
    }

    /// Records that a message from the node has arrived.
    pub(super) fn heard(&mut self) {
        self.alive_at = Instant::now();
    }

    /// Returns the time at which the leases expire unless the node sends another message or responds to a probe.
    pub(super) fn leases_until(&self) -> Instant {
        self.alive_at + self.ttl
    }

    /// Probes the node periodically, and completes when the leases expire while the stream is still open. Cancel-safe.
    pub(super) async fn lost(&mut self) {
        loop {
            let until = self.leases_until();
            let ask_at = self.alive_at.max(self.asked_at) + self.ttl / 3;
            tokio::select! {
                biased;
                alive = answer(&mut self.question) => {
                    self.question = None;
                    if alive {
                        self.alive_at = self.alive_at.max(self.asked_at);
                    }
                }
                () = tokio::time::sleep_until(until) => return,
                () = tokio::time::sleep_until(ask_at), if self.question.is_none() => {
                    self.asked_at = Instant::now();
                    let question = ask(Arc::clone(&self.members), self.address.clone(), self.channel.clone());
                    self.question = Some(Box::pin(question));
                }
            }
        }
    }
}

/// Waits for the result of the probe, or forever if no probe is in flight. Cancel-safe.
async fn answer(question: &mut Option<BoxFuture<'static, bool>>) -> bool {
    match question {
        Some(question) => question.await,
        None => std::future::pending().await,
    }
}

/// Returns true if the node is alive and in contact with the cluster. The probe uses the session's own connection.
async fn ask(members: Arc<Members>, address: String, channel: Channel) -> bool {
    match members.ask(&address, channel).await {
        // Leases cannot be revoked while the cluster has no leader. However, this node may be partitioned from a leader
        // that other nodes know.
        Ok(status) => status.leader_id != 0 || !members.is_led_without(&address).await,
        Err(_) => false,
    }
}
