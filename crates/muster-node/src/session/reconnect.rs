//! The identity and the grace period of a worker whose leases survive a broken stream.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use muster_core::{JobId, LeaseCommand, LeaseId, Resumed, SessionId};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::outages::Outages;
use super::outbox::Delivery;
use super::shared::SharedSession;
use super::types::{Stop, StopReason};
use crate::context::Context;
use crate::propose::propose_with_retries;

/// How often a grace period renews its session and checks whether the cluster has a leader.
const GRACE_STEP: Duration = Duration::from_millis(250);

/// The part of a hello that lets a worker keep its leases when it reconnects.
#[derive(Clone)]
pub struct Reconnect {
    /// How long the leases survive a broken stream. At most the session's TTL applies.
    pub grace: Duration,
    /// The secret that identifies the worker.
    pub token: [u8; 32],
    /// 0 in the worker's first session, and higher in each later one.
    pub sequence: u32,
    /// The leases that the worker holds, with their jobs.
    pub leases: BTreeMap<LeaseId, JobId>,
}

impl fmt::Debug for Reconnect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reconnect").field(&self.session()).finish()
    }
}

impl Reconnect {
    /// Creates the identity of a worker that connects for the first time.
    pub fn new(grace: Duration) -> Self {
        Self {
            grace,
            token: rand::random(),
            sequence: 0,
            leases: BTreeMap::new(),
        }
    }

    /// Returns the id of the new session. Ids are public, so they contain only a hash of the token.
    pub(super) fn session(&self) -> SessionId {
        let hash = Sha256::digest(self.token);
        SessionId(u128::from_be_bytes(std::array::from_fn(|at| hash[at]))).with_sequence(self.sequence)
    }

    pub(super) fn notifications(&self, missed: &Resumed) -> Delivery {
        let lost = missed.lost.iter().map(|lease| (*lease, StopReason::LeaseLost));
        let cancelled = missed.cancelled.iter().map(|lease| (*lease, StopReason::Cancel));
        let stops = lost.chain(cancelled).filter_map(|(lease, reason)| {
            let job = *self.leases.get(&lease)?;
            Some(Stop { job, lease, reason })
        });
        Delivery {
            stops: stops.collect(),
            drained: missed.drained,
            ..Delivery::default()
        }
    }
}

/// Returns how long a session survives without a sign of life. A worker that can resume counts its TTL from the node's
/// last frame, which can be a third of the TTL after the last heartbeat or renewal, and it must stop first.
pub(crate) fn silence_max(ttl: Duration, is_resumable: bool) -> Duration {
    if is_resumable { ttl + ttl / 3 } else { ttl }
}

/// Records that a session has lost its stream, and gives its worker the grace period to resume.
pub(super) async fn wait_for_worker(context: &Context, outages: &Outages, link: &SharedSession, grace: Duration) {
    link.end_output();
    if !grace.is_zero() {
        let (session, received) = (link.id, link.departure().delivered);
        let release = propose_with_retries(context, LeaseCommand::Release { session, received }.into(), None);
        tokio::join!(release, keep_alive(outages, link, grace));
    }
}

/// Keeps a session alive for `grace`, not counting the time in which this node is paused. If the node has had no leader
/// since the stream broke, the worker may have restarted its TTL, so the session also outlasts that.
async fn keep_alive(outages: &Outages, link: &SharedSession, mut grace: Duration) {
    let (silent_at, mut checked_at) = (link.silent_at(), Instant::now());
    while !grace.is_zero() {
        link.touch();
        tokio::time::sleep(grace.min(GRACE_STEP)).await;
        let elapsed = std::mem::replace(&mut checked_at, Instant::now()).elapsed();
        grace = grace.saturating_sub(elapsed.min(2 * GRACE_STEP));
        outages.sample();
        if let Some(until) = outages.extension_of(link).filter(|until| *until > silent_at) {
            grace = grace.max(until.saturating_duration_since(checked_at));
        }
    }
}
