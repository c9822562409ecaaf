//! The client's view of the cluster: the known nodes, the leader, and the nodes to avoid after a failure.

mod channels;
mod discovery;

use std::sync::Arc;
use std::time::Duration;

use muster_link::Link;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::runtime::{Handle, Id as RuntimeId};
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::connection::address;
use crate::connection::call::Prefer;
use crate::connection::connector::{Connector, STALL_TIMEOUT};
use crate::connection::metadata::Key;
use crate::connection::outage::Outage;
use crate::error::Reason;

/// Interval between keep-alive pings on an idle connection.
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of nodes that the client tracks. Configured (seed) addresses take precedence over discovered ones.
const NODES_MAX: usize = 64;
/// Initial and maximum time for which a failed node is avoided. The time doubles with each consecutive failure.
const PENALTY: Duration = Duration::from_millis(50);
const PENALTY_MAX: Duration = Duration::from_secs(5);
/// Maximum wait before the client tries a node again when it is avoiding all nodes after failures, however long their
/// backoff delays are.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// How long to wait for a response before checking with other nodes whether the leader has changed. This is also the
/// interval between such checks.
pub(crate) const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A discovered address that looks unreachable is tried only after all other addresses have failed this many times in a
/// row.
const FAILURES_BEFORE_LAST_RESORT: u32 = 3;
/// Timeouts for the individual steps of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// Timeout for establishing a connection.
    pub connect: Duration,
    /// Timeout for one attempt of a call, after which another node is tried.
    pub attempt: Duration,
}

/// The lowest throughput that is assumed for a large call, in bytes per second. The data travels to a node, then to the
/// leader, and then to the followers.
const BYTES_PER_SECOND_MIN: usize = 400_000;

impl Timing {
    /// Returns the attempt timeout for a request of `bytes` bytes. Resending a large request too early would add to the
    /// congestion that is delaying it.
    pub fn attempt_with(&self, bytes: usize) -> Duration {
        self.attempt + Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64)
    }
}

pub(crate) struct Members {
    timing: Timing,
    connector: Connector,
    key: Option<Key>,
    /// Whether to use the addresses that the cluster reports, in addition to the configured (seed) addresses.
    discovery: bool,
    state: Mutex<State>,
}

struct State {
    nodes: Vec<Node>,
    leader: Option<String>,
    turn: usize,
    /// Log index of the newest membership that any node has reported.
    membership: u64,
    learned_at: Option<Instant>,
    /// When the client last asked a node for the current leader because another node was unresponsive, and the number
    /// of such queries.
    leader_checked_at: Option<Instant>,
    leader_checks: usize,
    outage: Outage,
}

struct Node {
    address: String,
    seed: bool,
    /// The address is not in the newest membership, so it is tried only when all members fail.
    retired: bool,
    reach: Reach,
    /// The address is served by something that is not a Muster node, or its TLS handshake fails.
    foreign: bool,
    /// The cached gRPC channels to the node, one per Tokio runtime, because a connection stops working when the runtime
    /// that created it shuts down.
    channels: Vec<(Option<RuntimeId>, Channel)>,
    /// Measurements of the network link to the node, shared by all connections to it.
    link: Arc<Link>,
    failures: u32,
    avoid_until: Option<Instant>,
}

/// Whether this client can connect to an address. Addresses that the cluster reports are only hints: behind a load balancer
/// or a NAT they may be unreachable, and a certificate may not cover them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// The address was configured by the application, or has responded at least once.
    Trusted,
    /// The address was reported by the cluster, and the client has not tried it yet.
    Untried,
    /// The address was reported by the cluster and has never responded, and a connection to it or to another such
    /// address failed. Calls avoid it until a background probe succeeds.
    Suspect,
}

impl Node {
    /// Whether the address belongs to a current cluster member and does not look unreachable.
    fn is_member(&self) -> bool {
        !self.retired && self.reach != Reach::Suspect
    }

    fn new(address: String, seed: bool) -> Self {
        Self {
            address,
            seed,
            retired: false,
            reach: if seed { Reach::Trusted } else { Reach::Untried },
            foreign: false,
            channels: Vec::new(),
            link: Arc::new(Link::new(STALL_TIMEOUT)),
            failures: 0,
            avoid_until: None,
        }
    }

    fn is_eligible(&self, now: Instant) -> bool {
        self.avoid_until.is_none_or(|until| until <= now)
    }
}

impl State {
    /// Whether calls may be sent to the node. An address that looks unreachable qualifies only after all other
    /// addresses have failed repeatedly.
    fn is_candidate(&self, node: &Node) -> bool {
        let exhausted = |other: &Node| other.reach == Reach::Suspect || other.failures >= FAILURES_BEFORE_LAST_RESORT;
        node.reach != Reach::Suspect || self.nodes.iter().all(exhausted)
    }

    /// If `failed` is a discovered address that had not been tried before, marks all such addresses as probably
    /// unreachable. They usually fail for a common reason, and a call then waits for at most one connect timeout.
    fn suspect_untried(&mut self, failed: &str) {
        let is_untried = |node: &Node| node.reach == Reach::Untried;
        if !self.nodes.iter().any(|node| node.address == failed && is_untried(node)) {
            return;
        }
        for node in self.nodes.iter_mut().filter(|node| is_untried(node)) {
            node.reach = Reach::Suspect;
            self.leader.take_if(|leader| *leader == node.address);
        }
        // Make the next call trigger a probe of the suspect addresses.
        self.learned_at = None;
    }

    /// Avoids a failed node for its backoff delay or for `at_least`, whichever is longer, and stops treating it as the
    /// leader.
    fn penalise(&mut self, address: &str, at_least: Duration) {
        if self.leader.as_deref() == Some(address) {
            self.leader = None;
        }
        let Some(at) = self.nodes.iter().position(|node| node.address == address) else {
            return;
        };
        self.turn = at + 1;
        if let Some(node) = self.nodes.get_mut(at) {
            let penalty = jittered(PENALTY.saturating_mul(1 << node.failures.min(10)).min(PENALTY_MAX));
            node.avoid_until = Some(Instant::now() + penalty.max(at_least));
        }
    }
}

/// The node to try next, and how long to wait before trying it.
pub(crate) struct Pick {
    pub address: String,
    pub wait: Duration,
}

impl Members {
    pub(crate) fn new(seeds: Vec<String>, timing: Timing, connector: Connector, key: Option<Key>) -> Self {
        let nodes = seeds.into_iter().map(|address| Node::new(address, true)).collect();
        Self {
            timing,
            connector,
            key,
            discovery: true,
            state: Mutex::new(State {
                nodes,
                leader: None,
                turn: 0,
                membership: 0,
                learned_at: None,
                leader_checked_at: None,
                leader_checks: 0,
                outage: Outage::default(),
            }),
        }
    }

    /// Returns a separate list with only the node at `given`, and the same connection settings and key. Fails with the
    /// reason if the address is invalid.
    pub(crate) fn only(&self, given: &str) -> Result<Self, &'static str> {
        let seed = if given.contains("://") {
            address::parse(given)?
        } else {
            address::parse_reported(&self.pick().address, given)?
        };
        Ok(Self::new(
            vec![seed],
            self.timing,
            self.connector.clone(),
            self.key.clone(),
        ))
    }

    /// Sets whether the client uses the node addresses that the cluster reports. If not, it connects only to its
    /// configured addresses.
    pub(crate) fn with_discovery(self, discovery: bool) -> Self {
        Self { discovery, ..self }
    }

    #[cfg(feature = "worker")]
    pub(crate) fn has_custom_connector(&self) -> bool {
        matches!(self.connector, Connector::Custom(_))
    }

    pub(crate) fn timing(&self) -> Timing {
        self.timing
    }

    /// Picks the node for the next call: the leader, if it is known and is not being avoided after a failure, and
    /// otherwise the next node in rotation.
    pub(crate) fn pick(&self) -> Pick {
        self.pick_as(Prefer::Leader)
    }

    pub(crate) fn pick_as(&self, prefer: Prefer) -> Pick {
        let now = Instant::now();
        let mut state = self.state.lock();
        let state = &mut *state;
        if let Some(leader) = &state.leader
            && prefer == Prefer::Leader
            && let Some(node) = state.nodes.iter().find(|node| &node.address == leader)
            && node.is_eligible(now)
        {
            return Pick {
                address: node.address.clone(),
                wait: Duration::ZERO,
            };
        }
        let count = state.nodes.len();
        for is_member in [true, false] {
            for step in 0..count {
                let at = (state.turn + step) % count;
                if let Some(node) = state.nodes.get(at)
                    && node.is_member() == is_member
                    && node.is_eligible(now)
                    && state.is_candidate(node)
                {
                    if prefer == Prefer::Any {
                        state.turn = at + 1;
                    }
                    return Pick {
                        address: node.address.clone(),
                        wait: Duration::ZERO,
                    };
                }
            }
        }
        let soonest = state
            .nodes
            .iter()
            .filter(|node| state.is_candidate(node))
            .min_by_key(|node| node.avoid_until);
        match soonest {
            Some(node) => Pick {
                address: node.address.clone(),
                wait: node
                    .avoid_until
                    .map_or(Duration::ZERO, |until| until - now)
                    .min(WAIT_MAX),
            },
            // Unreachable, because `ClientBuilder` rejects an empty address list.
            None => Pick {
                address: String::new(),
                wait: WAIT_MAX,
            },
        }
    }

    fn set_foreign(&self, address: &str, foreign: bool) {
        let mut state = self.state.lock();
        if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
            node.foreign = foreign;
        }
    }

    /// Returns true if every known address responds but none is a usable Muster node, so retrying would not help.
    pub(crate) fn are_all_foreign(&self) -> bool {
        self.state.lock().nodes.iter().all(|node| node.foreign)
    }

    /// Records that the node responded, which clears its failures and ends any outage.
    pub(crate) fn mark_responsive(&self, address: &str) {
        let outage = {
            let mut state = self.state.lock();
            if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
                node.failures = 0;
                node.avoid_until = None;
                node.foreign = false;
                node.reach = Reach::Trusted;
            }
            state.outage.record_recovery(Instant::now())
        };
        if let Some(lasted) = outage {
            tracing::info!(address, ?lasted, "the cluster is available again");
        }
    }

    /// Records that the node was unreachable, dropped the connection, timed out or reported that it is unavailable, so
    /// that other nodes are tried first.
    ///
    /// The node is avoided for at least `at_least`. If `broken` is true, its cached channel is discarded.
    pub(crate) fn failed(&self, address: &str, broken: bool, at_least: Duration, reason: &Reason) {
        let outage = {
            let mut state = self.state.lock();
            state.penalise(address, at_least);
            state.suspect_untried(address);
            let current_runtime = runtime();
            if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
                node.failures = node.failures.saturating_add(1);
                if broken {
                    node.channels.retain(|(runtime, _)| *runtime != current_runtime);
                }
            }
            let all_fail = state.nodes.iter().all(|node| node.failures > 0);
            if all_fail {
                state.outage.record_failure(Instant::now())
            } else {
                None
            }
        };
        if let Some(lasted) = outage {
            let addresses = self.addresses();
            tracing::warn!(?addresses, ?lasted, %reason, "no node in the cluster is available; retrying");
        }
    }

    /// Handles the loss of a stream to the node: discards the cached channel, and makes calls try other nodes first.
    pub(crate) fn disconnect(&self, address: &str) {
        let current_runtime = runtime();
        let mut state = self.state.lock();
        state.penalise(address, Duration::ZERO);
        if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
            node.channels.retain(|(runtime, _)| *runtime != current_runtime);
        }
    }

    /// Makes calls prefer nodes other than `address` for at least `time`, without recording a failure.
    pub(crate) fn avoid(&self, address: &str, time: Duration) {
        self.state.lock().penalise(address, time);
    }

    /// Records that the node at `from` reported `leader` as the leader. Returns true if the client should now switch to
    /// a node other than `from`.
    ///
    /// The hint is ignored while the client is avoiding `leader` after a failure, because other nodes may still report
    /// a partitioned leader as theirs.
    pub(crate) fn hint(&self, from: &str, leader: &str) -> bool {
        let Ok(leader) = address::parse_reported(from, leader) else {
            return false;
        };
        let now = Instant::now();
        let mut state = self.state.lock();
        if let Some(node) = state.nodes.iter().find(|node| node.address == leader) {
            if !node.is_eligible(now) || node.reach == Reach::Suspect {
                return false;
            }
        } else if self.discovery && state.nodes.len() < NODES_MAX {
            state.nodes.push(Node::new(leader.clone(), false));
        } else {
            return false;
        }
        let moved = leader != from;
        state.leader = Some(leader);
        moved
    }

    /// Returns the addresses of all known nodes, in the order in which they were added.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.state
            .lock()
            .nodes
            .iter()
            .map(|node| node.address.clone())
            .collect()
    }
}

/// Returns the ID of the current Tokio runtime.
pub(crate) fn runtime() -> Option<RuntimeId> {
    Handle::try_current().ok().map(|handle| handle.id())
}

/// Returns a random duration between half of `base` and `base`, so that clients that failed together do not retry
/// together.
pub(crate) fn jittered(base: Duration) -> Duration {
    base.mul_f64(rand::rng().random_range(0.5..=1.0))
}

#[cfg(test)]
mod tests;
