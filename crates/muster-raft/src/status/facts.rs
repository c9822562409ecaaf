//! The status that nodes exchange twice per second: disk space, state hashes, supported feature levels and clock
//! readings. It is not written to the Raft log, and each message supersedes the previous one, so losses are harmless.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use muster_core::NodeId;
use muster_proto::peer as wire;
use muster_store::{Space, SpaceLevel};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Request;

use crate::peer::{Channels, Lane};
use crate::status::metrics::ServerWatch;
use crate::time::clock::ReplicatedClock;
use crate::time::housekeeping;

/// The interval between status messages to each peer.
pub(crate) const EVERY: Duration = Duration::from_millis(500);
/// The timeout of one exchange of status messages with a peer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The age at which a peer's status is considered stale.
const STATUS_AGE_MAX: Duration = Duration::from_secs(3);

/// This node's status and the latest status received from each peer. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Facts(Arc<Inner>);

struct Inner {
    own: Mutex<wire::NodeFacts>,
    clock: Arc<ReplicatedClock>,
    received: Mutex<BTreeMap<NodeId, ReceivedFacts>>,
}

struct ReceivedFacts {
    at: Instant,
    facts: wire::NodeFacts,
}

impl Facts {
    /// Creates the status of a node that supports feature levels up to `level_max`.
    pub(crate) fn new(level_max: u32, clock: Arc<ReplicatedClock>) -> Self {
        let own = wire::NodeFacts {
            level_max,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..wire::NodeFacts::default()
        };
        Self(Arc::new(Inner {
            own: Mutex::new(own),
            clock,
            received: Mutex::default(),
        }))
    }

    /// Returns this node's status, with the current wall-clock time.
    pub(crate) fn own(&self) -> wire::NodeFacts {
        let mut own = self.0.own.lock().clone();
        own.clock = self.0.clock.wall();
        own
    }

    /// Updates the disk space that this node reports to its peers.
    pub(crate) fn set_space(&self, space: Space) {
        let mut own = self.0.own.lock();
        own.disk_free = space.free;
        own.disk_reserve = space.reserve;
        own.disk_size = space.size;
        own.set_room(match space.room {
            SpaceLevel::Enough => wire::Room::Enough,
            SpaceLevel::Low => wire::Room::Low,
            SpaceLevel::Out => wire::Room::Out,
        });
    }

    /// Updates the memory limit for live jobs that this node reports to its peers.
    pub(crate) fn set_jobs_memory(&self, bytes: u64) {
        self.0.own.lock().jobs_memory = bytes;
    }

    pub(crate) fn set_backlog_limit(&self, bytes: u64) {
        self.0.own.lock().backlog_limit = bytes;
    }

    /// Updates the state hashes that this node reports to its peers.
    pub(crate) fn set_hashes(&self, hashes: Vec<wire::StateHash>) {
        self.0.own.lock().hashes = hashes;
    }

    /// Records the status received from a peer.
    pub(crate) fn note(&self, from: NodeId, facts: wire::NodeFacts) {
        let received = ReceivedFacts {
            at: Instant::now(),
            facts,
        };
        self.0.received.lock().insert(from, received);
    }

    /// Returns a peer's status, unless it is unknown or stale.
    pub(crate) fn of(&self, node: NodeId) -> Option<wire::NodeFacts> {
        let received = self.0.received.lock();
        let received = received
            .get(&node)
            .filter(|received| received.at.elapsed() < STATUS_AGE_MAX)?;
        Some(received.facts.clone())
    }

    /// Returns a peer's last reported memory limit for live jobs. A stale value still counts, because a node that is
    /// down is expected to return with the same limit.
    pub(crate) fn jobs_memory(&self, node: NodeId) -> Option<u64> {
        self.0
            .received
            .lock()
            .get(&node)
            .map(|received| received.facts.jobs_memory)
    }

    /// Returns the last backlog limit that a node reported, even if the node is down.
    pub(crate) fn backlog_limit(&self, node: NodeId) -> Option<u64> {
        Some(self.0.received.lock().get(&node)?.facts.backlog_limit)
    }

    /// Returns a peer's disk space level, unless it is unknown or stale.
    pub(crate) fn room(&self, node: NodeId) -> Option<SpaceLevel> {
        Some(match self.of(node)?.room() {
            wire::Room::Enough => SpaceLevel::Enough,
            wire::Room::Low => SpaceLevel::Low,
            wire::Room::Out => SpaceLevel::Out,
        })
    }

    /// Exchanges status messages with all members until `stop` is cancelled.
    pub(crate) async fn exchange(
        self,
        node: NodeId,
        mut server: ServerWatch,
        channels: Channels,
        stop: CancellationToken,
    ) {
        let mut tick = housekeeping::every(EVERY);
        loop {
            let members = server.borrow_and_update().membership_config.clone();
            self.0.clock.set_voters(members.membership().get_joint_config());
            for (other, address) in members.nodes().filter(|(other, _)| **other != node) {
                // Other users of the connection report an invalid address.
                let Ok(client) = channels.client(*other, Some(address), Lane::Control) else {
                    continue;
                };
                let message = wire::ExchangeRequest {
                    header: Some(channels.header(*other)),
                    facts: Some(self.own()),
                };
                tokio::spawn(self.clone().exchange_with(*other, client, message));
            }
            tokio::select! {
                _ = tick.tick() => {}
                // Exchange immediately after a change, because a new leader may be waiting for the other nodes' clock
                // readings.
                changed = server.changed() => if changed.is_err() { return },
                () = stop.cancelled() => return,
            }
        }
    }

    async fn exchange_with(self, other: NodeId, mut client: crate::peer::Client, message: wire::ExchangeRequest) {
        let mut request = Request::new(message);
        request.set_timeout(REQUEST_TIMEOUT);
        let sent_at = Instant::now();
        // Errors are ignored here, because the replication monitor reports unresponsive nodes.
        if let Ok(Ok(reply)) = tokio::time::timeout(REQUEST_TIMEOUT, client.exchange(request)).await
            && let Some(facts) = reply.into_inner().facts
        {
            if facts.clock != 0 {
                // Assume that the peer read its clock halfway through the round trip.
                self.0.clock.read(other, facts.clock, sent_at + sent_at.elapsed() / 2);
            }
            self.note(other, facts);
        }
    }
}
