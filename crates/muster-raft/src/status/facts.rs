//! The status that nodes exchange twice per second: disk space, state hashes, supported feature levels and clock
//! readings. It is not logged, and each message supersedes the previous one, so losses are harmless.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use muster_core::NodeId;
use muster_proto::peer as wire;
use muster_store::{Space, SpaceLevel};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Request;

use crate::peer::{Channels, Lane};
use crate::time::clock::ReplicatedClock;
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// Between two messages to a node.
pub(crate) const EVERY: Duration = Duration::from_millis(500);
/// Longest wait for an answer.
const ANSWER: Duration = Duration::from_secs(1);
/// What is older than this may be over.
const FRESH: Duration = Duration::from_secs(3);

/// What this node says of itself and has heard from the others. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Facts(Arc<Inner>);

struct Inner {
    own: Mutex<wire::NodeFacts>,
    clock: Arc<ReplicatedClock>,
    heard: Mutex<BTreeMap<NodeId, ReceivedFacts>>,
}

struct ReceivedFacts {
    at: Instant,
    facts: wire::NodeFacts,
}

impl Facts {
    /// For a node that understands levels up to `level_max`.
    pub(crate) fn new(level_max: u32, clock: Arc<ReplicatedClock>) -> Self {
        let own = wire::NodeFacts {
            level_max,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..wire::NodeFacts::default()
        };
        Self(Arc::new(Inner {
            own: Mutex::new(own),
            clock,
            heard: Mutex::default(),
        }))
    }

    /// What this node tells.
    pub(crate) fn own(&self) -> wire::NodeFacts {
        let mut own = self.0.own.lock().clone();
        own.clock = self.0.clock.wall();
        own
    }

    /// Notes how much room this node has.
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

    /// Notes how much memory live jobs may take here.
    pub(crate) fn set_jobs_memory(&self, bytes: u64) {
        self.0.own.lock().jobs_memory = bytes;
    }

    /// Notes hashes of this node's state.
    pub(crate) fn set_hashes(&self, hashes: Vec<wire::StateHash>) {
        self.0.own.lock().hashes = hashes;
    }

    /// Notes what another node says.
    pub(crate) fn note(&self, from: NodeId, facts: wire::NodeFacts) {
        let heard = ReceivedFacts {
            at: Instant::now(),
            facts,
        };
        self.0.heard.lock().insert(from, heard);
    }

    /// What a node said lately.
    pub(crate) fn of(&self, node: NodeId) -> Option<wire::NodeFacts> {
        let heard = self.0.heard.lock();
        let heard = heard.get(&node).filter(|heard| heard.at.elapsed() < FRESH)?;
        Some(heard.facts.clone())
    }

    /// How much memory live jobs may take on another node, by its last word: one that is away comes back with its bound.
    pub(crate) fn jobs_memory(&self, node: NodeId) -> Option<u64> {
        self.0.heard.lock().get(&node).map(|heard| heard.facts.jobs_memory)
    }

    /// Room of another node, as far as it is known.
    pub(crate) fn room(&self, node: NodeId) -> Option<SpaceLevel> {
        Some(match self.of(node)?.room() {
            wire::Room::Enough => SpaceLevel::Enough,
            wire::Room::Low => SpaceLevel::Low,
            wire::Room::Out => SpaceLevel::Out,
        })
    }

    /// Tells all members and hears from them, until `stop`.
    pub(crate) async fn exchange(self, node: NodeId, raft: OpenRaft, channels: Channels, stop: CancellationToken) {
        let mut tick = housekeeping::every(EVERY);
        let mut server = raft.server_metrics();
        loop {
            let members = server.borrow_and_update().membership_config.clone();
            self.0.clock.set_voters(members.membership().get_joint_config());
            for (other, address) in members.nodes().filter(|(other, _)| **other != node) {
                // An address that cannot be used is reported by those that need it.
                let Ok(client) = channels.client(*other, Some(address), Lane::Control) else {
                    continue;
                };
                let message = wire::ExchangeRequest {
                    header: Some(channels.header(*other)),
                    facts: Some(self.own()),
                };
                tokio::spawn(self.clone().tell(*other, client, message));
            }
            tokio::select! {
                _ = tick.tick() => {}
                // A new leader may wait for what the other clocks show.
                changed = server.changed() => if changed.is_err() { return },
                () = stop.cancelled() => return,
            }
        }
    }

    async fn tell(self, other: NodeId, mut client: crate::peer::Client, message: wire::ExchangeRequest) {
        let mut request = Request::new(message);
        request.set_timeout(ANSWER);
        let asked = Instant::now();
        // A node that does not answer is reported by those that watch over replication.
        if let Ok(Ok(reply)) = tokio::time::timeout(ANSWER, client.exchange(request)).await
            && let Some(facts) = reply.into_inner().facts
        {
            if facts.clock != 0 {
                // About half-way.
                self.0.clock.read(other, facts.clock, asked + asked.elapsed() / 2);
            }
            self.note(other, facts);
        }
    }
}
