//! The client's view of the cluster: the known nodes, the leader, and the nodes to avoid after a failure.

use std::sync::Arc;
use std::time::Duration;

use muster_link::Link;
use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;
use parking_lot::Mutex;
use rand::Rng;
use rand::seq::IndexedRandom;
use tokio::runtime::{Handle, Id as RuntimeId};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::connection::address;
use crate::connection::call::Prefer;
use crate::connection::connector::{Connector, NodeTransport, SILENCE};
use crate::connection::metadata::Key;
use crate::connection::outage::Outage;
use crate::connection::rejection::Refusal;
use crate::error::{Attempt, Reason, is_mistrust, is_of_cluster, local, with_cause};

/// Nodes remembered at most; seeds come first.
const NODES_MAX: usize = 64;
/// First pause after a node failed, doubled with each further failure.
const PENALTY: Duration = Duration::from_millis(50);
const PENALTY_MAX: Duration = Duration::from_secs(5);
/// A client in use asks this often who the members are: those it began with may be gone one day.
const LEARN_EVERY: Duration = Duration::from_secs(15);
/// Longest sleep before some node is tried again, whatever its penalty.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// After so long without an answer, other nodes are asked whether the silent one still leads; and again after as long.
pub(crate) const DOUBT: Duration = Duration::from_millis(500);
/// An address that looks unreachable is tried only after all others have failed this many times in a row.
const FAILURES_BEFORE_LAST_RESORT: u32 = 3;
/// Connections to a node that are kept, each for another runtime of the program.
const CHANNELS_MAX: usize = 16;
/// A quiet connection is asked whether it lives.
const ASK: Duration = Duration::from_secs(5);

/// Limits on the time of single steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// Setting up a connection.
    pub connect: Duration,
    /// One attempt of a call: after it, another node is tried.
    pub attempt: Duration,
}

/// Bytes in a second that a large call makes at least. They go to a node, from there to the leader, and from there to the others.
const SLOWEST: usize = 400_000;

impl Timing {
    /// One attempt of a call of so many bytes. Sent anew too early, they fill the links that they wait for.
    pub fn attempt_with(&self, bytes: usize) -> Duration {
        self.attempt + Duration::from_secs((bytes / SLOWEST) as u64)
    }
}

pub(crate) struct Members {
    timing: Timing,
    connector: Connector,
    key: Option<Key>,
    /// Whether to use addresses that the cluster reports, in addition to the seeds.
    discovery: bool,
    state: Mutex<State>,
}

struct State {
    nodes: Vec<Node>,
    leader: Option<String>,
    turn: usize,
    /// Log index of the newest membership that a node told.
    membership: u64,
    learned_at: Option<Instant>,
    /// When a node was last asked about another that stays silent, and how often that was.
    doubted_at: Option<Instant>,
    doubts: usize,
    outage: Outage,
}

struct Node {
    address: String,
    seed: bool,
    /// The newest membership does not have it: it is asked when all others fail.
    retired: bool,
    reach: Reach,
    /// Something listens there that is no node.
    stranger: bool,
    /// A connection lives in the runtime that made it, and ends with it.
    channels: Vec<(Option<RuntimeId>, Channel)>,
    /// What connections to it have shown of the way.
    link: Arc<Link>,
    failures: u32,
    avoid_until: Option<Instant>,
}

/// Whether this client can connect to an address. Addresses that the cluster reports are only hints: behind a load balancer
/// or a NAT they may be unreachable, and a certificate may not cover them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// The address is a seed, or has responded at least once.
    Trusted,
    /// The address was learned and has not been tried yet.
    Untried,
    /// The address was learned, has never responded, and a connection to it or to another such address failed. Calls avoid it
    /// until a background probe succeeds.
    Suspect,
}

impl Node {
    /// Whether the address belongs to a current member and is worth trying.
    fn is_member(&self) -> bool {
        !self.retired && self.reach != Reach::Suspect
    }

    fn new(address: String, seed: bool) -> Self {
        Self {
            address,
            seed,
            retired: false,
            reach: if seed { Reach::Trusted } else { Reach::Untried },
            stranger: false,
            channels: Vec::new(),
            link: Arc::new(Link::new(SILENCE)),
            failures: 0,
            avoid_until: None,
        }
    }

    fn is_free(&self, now: Instant) -> bool {
        self.avoid_until.is_none_or(|until| until <= now)
    }
}

impl State {
    /// Whether calls may use the node at all.
    fn is_candidate(&self, node: &Node) -> bool {
        let exhausted = |other: &Node| other.reach == Reach::Suspect || other.failures >= FAILURES_BEFORE_LAST_RESORT;
        node.reach != Reach::Suspect || self.nodes.iter().all(exhausted)
    }

    /// Learned addresses usually fail for a common reason, so one failure makes all untried ones suspect. A call then waits for
    /// at most one connect timeout.
    fn suspect_untried(&mut self, failed: &str) {
        let is_untried = |node: &Node| node.reach == Reach::Untried;
        if !self.nodes.iter().any(|node| node.address == failed && is_untried(node)) {
            return;
        }
        for node in self.nodes.iter_mut().filter(|node| is_untried(node)) {
            node.reach = Reach::Suspect;
            self.leader.take_if(|leader| *leader == node.address);
        }
        // Probe them with the next call.
        self.learned_at = None;
    }

    /// The node is not to be asked for a while, and is not taken for the leader.
    fn leave(&mut self, address: &str, at_least: Duration) {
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

/// The node to try next, not before `wait` is over.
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
                doubted_at: None,
                doubts: 0,
                outage: Outage::default(),
            }),
        }
    }

    /// With `false`, the client connects only to its seeds.
    pub(crate) fn with_discovery(self, discovery: bool) -> Self {
        Self { discovery, ..self }
    }

    #[cfg(feature = "worker")]
    pub(crate) fn has_custom_connector(&self) -> bool {
        matches!(self.connector, Connector::Own(_))
    }

    pub(crate) fn timing(&self) -> Timing {
        self.timing
    }

    /// The leader when it is known and not failing, else the others in turn.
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
            && node.is_free(now)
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
                    && node.is_free(now)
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
            // `ClientBuilder` refuses an empty list.
            None => Pick {
                address: String::new(),
                wait: WAIT_MAX,
            },
        }
    }

    /// A connection to the node: the one there is, or a new one over which the node has shown that it is one. On an error
    /// nothing was sent but that question.
    pub(crate) async fn channel(&self, address: &str) -> Result<Channel, Reason> {
        if let Some(known) = self.known_channel(address) {
            return Ok(known);
        }
        let (channel, refusal) = self.dial(address).await?;
        match self.ask(address, channel.clone()).await {
            // One that refuses to tell is a node as well.
            Err(status) if !is_of_cluster(&status) => return Err(self.no_word(address, &status, Some(&refusal))),
            Ok(_) | Err(_) => self.keep_channel(address, channel.clone()),
        }
        Ok(channel)
    }

    fn known_channel(&self, address: &str) -> Option<Channel> {
        let here = runtime();
        let state = self.state.lock();
        let node = state.nodes.iter().find(|node| node.address == address)?;
        let own = node.channels.iter().find(|(runtime, _)| *runtime == here);
        own.map(|(_, channel)| channel.clone())
    }

    fn keep_channel(&self, address: &str, channel: Channel) {
        let here = runtime();
        let mut state = self.state.lock();
        if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
            node.channels.retain(|(runtime, _)| *runtime != here);
            if node.channels.len() >= CHANNELS_MAX {
                node.channels.remove(0);
            }
            node.channels.push((here, channel));
        }
    }

    /// Sets up a connection to whatever listens there.
    async fn dial(&self, address: &str) -> Result<(Channel, Refusal), Reason> {
        let unreachable = |why: String| {
            let message = format!("connecting to {address}: {why}");
            local(Code::Unavailable, "NO_NODE_REACHABLE", message)
        };
        self.judge(address, false);
        let refusal = Refusal::default();
        let way = NodeTransport {
            ask: ASK,
            link: self.link(address),
            time: self.timing.connect,
            refusal: refusal.clone(),
        };
        let channel = tokio::time::timeout(self.timing.connect, self.connector.connect(address, way))
            .await
            .map_err(|_| unreachable(format!("no response within {:?}", self.timing.connect)))?
            .map_err(|error| {
                self.judge(address, is_mistrust(&error));
                unreachable(with_cause(&error.to_string(), &error))
            })?;
        Ok((channel, refusal))
    }

    fn link(&self, address: &str) -> Arc<Link> {
        let state = self.state.lock();
        let node = state.nodes.iter().find(|node| node.address == address);
        // One that was forgotten meanwhile is as good as new.
        node.map_or_else(|| Arc::new(Link::new(SILENCE)), |node| Arc::clone(&node.link))
    }

    /// Why a node did not say who the members are. `refusal`: nothing else was ever asked over that connection, which may have been
    /// refused.
    fn no_word(&self, address: &str, status: &Status, refusal: Option<&Refusal>) -> Reason {
        if let Some(why) = refusal.and_then(Refusal::text) {
            let message = format!("{address} refused the connection: {why}");
            return local(Code::Unavailable, "NO_NODE_REACHABLE", message);
        }
        match Attempt::from_status(status) {
            Attempt::Strange(reason) => {
                self.judge(address, true);
                let message = format!("{address} is not the API address of a Muster node: {}", reason.message);
                local(Code::Unavailable, "NO_NODE_REACHABLE", message)
            }
            Attempt::Unanswered(reason) if refusal.is_some() => {
                let cause = reason.message;
                let message = format!("{address} accepts connections but does not respond like a Muster node: {cause}");
                local(reason.code, "NO_NODE_REACHABLE", message)
            }
            Attempt::Refused(reason) | Attempt::Retry(reason) | Attempt::Unanswered(reason) => Reason {
                message: format!("{address}: {}", reason.message),
                ..reason
            },
        }
    }

    fn judge(&self, address: &str, stranger: bool) {
        let mut state = self.state.lock();
        if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
            node.stranger = stranger;
        }
    }

    /// Something answers at every address, and nothing of it is a node: trying again would not help.
    pub(crate) fn knows_strangers_only(&self) -> bool {
        self.state.lock().nodes.iter().all(|node| node.stranger)
    }

    /// The node did what was asked.
    pub(crate) fn answered(&self, address: &str) {
        let outage = {
            let mut state = self.state.lock();
            if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
                node.failures = 0;
                node.avoid_until = None;
                node.stranger = false;
                node.reach = Reach::Trusted;
            }
            state.outage.ends(Instant::now())
        };
        if let Some(lasted) = outage {
            tracing::info!(address, ?lasted, "the cluster is available again");
        }
    }

    /// The node could not be reached, broke off, stayed silent or said that it cannot serve now: try others first.
    /// `broken`: its connection is not to be used again. `at_least`: leave it alone for so long.
    pub(crate) fn failed(&self, address: &str, broken: bool, at_least: Duration, reason: &Reason) {
        let outage = {
            let mut state = self.state.lock();
            state.leave(address, at_least);
            state.suspect_untried(address);
            let here = runtime();
            if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
                node.failures = node.failures.saturating_add(1);
                if broken {
                    node.channels.retain(|(runtime, _)| *runtime != here);
                }
            }
            let all_fail = state.nodes.iter().all(|node| node.failures > 0);
            if all_fail {
                state.outage.goes_on(Instant::now())
            } else {
                None
            }
        };
        if let Some(lasted) = outage {
            let addresses = self.addresses();
            tracing::warn!(?addresses, ?lasted, %reason, "no node in the cluster is available; retrying");
        }
    }

    /// What the node held open is gone: others are to be asked first, and it over another connection.
    pub(crate) fn disconnect(&self, address: &str) {
        let here = runtime();
        let mut state = self.state.lock();
        state.leave(address, Duration::ZERO);
        if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
            node.channels.retain(|(runtime, _)| *runtime != here);
        }
    }

    /// The node is well, but others are to be asked for so long.
    pub(crate) fn avoid(&self, address: &str, time: Duration) {
        self.state.lock().leave(address, time);
    }

    /// The leader, by a node's word. Believed unless that very node is being left alone: others may still take an
    /// isolated leader for theirs. True when the client should now talk to another node than `from`.
    pub(crate) fn hint(&self, from: &str, leader: &str) -> bool {
        let Ok(leader) = address::named_by(from, leader) else {
            return false;
        };
        let now = Instant::now();
        let mut state = self.state.lock();
        if let Some(node) = state.nodes.iter().find(|node| node.address == leader) {
            if !node.is_free(now) || node.reach == Reach::Suspect {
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

    /// Takes over the list of members that a node gave, unless a newer one is known: a node that left, or lags, may tell
    /// old ones.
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
            if let Ok(address) = address::named_by(from, &member.api_address) {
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

    /// Asks a node who the members are and who leads.
    pub(crate) async fn refresh(&self, address: &str) -> Result<v1::GetStatusResponse, Reason> {
        // On the heap: rare, and large in every call that may come to it.
        Box::pin(async {
            if let Some(known) = self.known_channel(address) {
                let answer = self.ask(address, known).await;
                return answer.map_err(|status| self.no_word(address, &status, None));
            }
            let (channel, refusal) = self.dial(address).await?;
            let answer = self.ask(address, channel.clone()).await;
            let status = answer.map_err(|status| self.no_word(address, &status, Some(&refusal)))?;
            self.keep_channel(address, channel);
            Ok(status)
        })
        .await
    }

    /// The same over this connection.
    pub(crate) async fn ask(&self, address: &str, channel: Channel) -> Result<v1::GetStatusResponse, Status> {
        let status = match self.get_status(channel).await {
            Ok(status) => status,
            // One that does not tell this caller is there all the same.
            Err(status) if status.code() == Code::PermissionDenied && is_of_cluster(&status) => {
                v1::GetStatusResponse::default()
            }
            Err(status) => return Err(status),
        };
        self.answered(address);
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

    /// Opens a connection that calls do not share, and learns the members from the node's status.
    #[cfg(feature = "tls")]
    pub(crate) async fn connect_unpooled(&self, address: &str) -> Result<(Channel, v1::GetStatusResponse), Reason> {
        let (channel, refusal) = self.dial(address).await?;
        let status = tokio::time::timeout(self.timing.attempt, self.get_status(channel.clone()))
            .await
            .map_err(|_| crate::error::silent(self.timing.attempt, address))?
            .map_err(|status| self.no_word(address, &status, Some(&refusal)))?;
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
        address::named_by(from, &leader.api_address).ok()
    }

    /// Another node than this one is known to lead, and is not left alone.
    fn leads_elsewhere(&self, address: &str) -> bool {
        let now = Instant::now();
        let state = self.state.lock();
        let leader = state.leader.as_deref().filter(|leader| *leader != address);
        leader.is_some_and(|leader| {
            let node = state.nodes.iter().find(|node| node.address == leader);
            node.is_some_and(|node| node.is_free(now))
        })
    }

    /// A node to ask about one that stays silent. `None` if another caller has just asked, or there is no other.
    fn second_opinion(&self, silent: &str, now: Instant) -> Option<String> {
        let mut state = self.state.lock();
        if state.doubted_at.is_some_and(|at| now - at < DOUBT) {
            return None;
        }
        let others = state
            .nodes
            .iter()
            .filter(|node| node.address != silent && node.is_member());
        let others: Vec<_> = others.map(|node| node.address.clone()).collect();
        let turn = state.doubts % others.len().max(1);
        state.doubted_at = Some(now);
        state.doubts = state.doubts.wrapping_add(1);
        others.into_iter().nth(turn)
    }

    /// Ends when it is known that another node leads than `silent`, which does not answer: a frozen machine keeps its
    /// connections and says nothing. To be dropped when it does answer.
    pub(crate) async fn until_led_elsewhere(&self, silent: &str) {
        loop {
            if self.leads_elsewhere(silent) {
                return;
            }
            if let Some(other) = self.second_opinion(silent, Instant::now()) {
                // Who is silent as well is asked again in its turn.
                let _ = tokio::time::timeout(DOUBT, self.refresh(&other)).await;
            }
            if self.leads_elsewhere(silent) {
                return;
            }
            tokio::time::sleep(DOUBT).await;
        }
    }

    /// Does another node know a leader? For when the one at `address` knows none.
    pub(crate) async fn is_led_without(&self, address: &str) -> bool {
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

    /// Periodically refreshes the membership and probes suspect addresses, in the background.
    pub(crate) fn refresh_if_due(self: &Arc<Self>) {
        let suspects: Vec<String> = {
            let mut state = self.state.lock();
            let now = Instant::now();
            if state.learned_at.is_some_and(|at| now - at < LEARN_EVERY) {
                return;
            }
            // Nobody else need ask for the same.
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

    /// Addresses in the order known.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.state
            .lock()
            .nodes
            .iter()
            .map(|node| node.address.clone())
            .collect()
    }
}

/// The runtime that the caller runs in.
pub(crate) fn runtime() -> Option<RuntimeId> {
    Handle::try_current().ok().map(|handle| handle.id())
}

/// Between half of `base` and `base`, so that clients that failed together do not come back together.
pub(crate) fn jittered(base: Duration) -> Duration {
    base.mul_f64(rand::rng().random_range(0.5..=1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(addresses: &[&str]) -> Members {
        let timing = Timing {
            connect: Duration::from_secs(1),
            attempt: Duration::from_secs(1),
        };
        Members::new(
            addresses
                .iter()
                .map(|address| address::parse(address).unwrap())
                .collect(),
            timing,
            Connector::default(),
            None,
        )
    }

    fn why() -> Reason {
        local(Code::Unavailable, "NO_NODE_REACHABLE", "")
    }

    #[tokio::test]
    async fn a_failed_leader_is_left_for_the_others_even_when_they_still_name_it() {
        let members = members(&["a:1", "b:1"]);
        assert!(members.hint("http://b:1", "a:1"));
        assert_eq!(members.pick().address, "http://a:1");
        members.failed("http://a:1", true, Duration::from_secs(3), &why());
        assert_eq!(members.pick().address, "http://b:1");
        assert!(
            !members.hint("http://b:1", "a:1"),
            "an isolated leader must not be followed again at once"
        );
        assert_eq!(members.pick().address, "http://b:1");
    }

    fn status_of_three() -> v1::GetStatusResponse {
        let member = |node_id| v1::Member {
            node_id,
            api_address: format!("10.0.0.{node_id}:1"),
            ..v1::Member::default()
        };
        v1::GetStatusResponse {
            leader_id: 2,
            members: (1..=3).map(member).collect(),
            ..v1::GetStatusResponse::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn unreachable_learned_addresses_delay_only_one_attempt() {
        let (members, balancer, leader) = (members(&["balancer:1"]), "http://balancer:1", "http://10.0.0.2:1");
        members.learn(balancer, &status_of_three());
        assert_eq!(members.pick().address, leader);
        members.failed(leader, true, Duration::ZERO, &why());

        tokio::time::advance(PENALTY_MAX).await;
        members.learn(balancer, &status_of_three());
        for _ in 0..FAILURES_BEFORE_LAST_RESORT {
            assert_eq!(members.pick().address, balancer);
            members.failed(balancer, true, Duration::ZERO, &why());
        }
        assert_ne!(
            members.pick().address,
            balancer,
            "learned addresses are the last resort"
        );

        members.answered(leader);
        assert!(
            members.hint(balancer, leader),
            "an address that responded is used again"
        );
    }

    #[tokio::test]
    async fn without_discovery_only_seeds_are_used() {
        let members = members(&["balancer:1"]).with_discovery(false);
        members.learn("http://balancer:1", &status_of_three());
        assert_eq!(members.addresses(), ["http://balancer:1"]);
        assert_eq!(members.pick().address, "http://balancer:1");
    }

    #[tokio::test]
    async fn of_all_who_doubt_one_asks_and_each_node_in_turn() {
        let members = members(&["a:1", "b:1", "c:1"]);
        let begun = Instant::now();
        assert!(members.hint("http://b:1", "a:1") && !members.leads_elsewhere("http://a:1"));
        let mut asked = Vec::new();
        for times in 0..3 {
            let now = begun + DOUBT * times;
            asked.extend(members.second_opinion("http://a:1", now));
            assert_eq!(
                members.second_opinion("http://a:1", now),
                None,
                "somebody has just asked"
            );
        }
        assert_eq!(asked, ["http://b:1", "http://c:1", "http://b:1"]);
        assert!(members.hint("http://b:1", "c:1") && members.leads_elsewhere("http://a:1"));
        members.failed("http://c:1", true, Duration::ZERO, &why());
        assert!(!members.leads_elsewhere("http://a:1"), "one that failed is no better");
    }

    #[tokio::test]
    async fn failing_nodes_are_tried_in_turn_and_then_waited_for() {
        let members = members(&["a:1", "b:1", "c:1"]);
        let mut seen = Vec::new();
        for _ in 0..3 {
            let pick = members.pick();
            assert_eq!(pick.wait, Duration::ZERO);
            members.failed(&pick.address, true, Duration::ZERO, &why());
            seen.push(pick.address);
        }
        seen.sort();
        assert_eq!(seen, ["http://a:1", "http://b:1", "http://c:1"]);
        assert!(members.pick().wait > Duration::ZERO);
    }

    #[tokio::test]
    async fn members_are_learned_and_seeds_stay() {
        let members = members(&["seed:1"]);
        let member = |id, address: &str| v1::Member {
            node_id: id,
            api_address: address.into(),
            ..v1::Member::default()
        };
        let status = v1::GetStatusResponse {
            leader_id: 2,
            members: vec![member(1, "x:1"), member(2, "y:1"), member(3, "0.0.0.0:7001")],
            ..v1::GetStatusResponse::default()
        };
        members.learn("http://seed:1", &status);
        assert_eq!(members.addresses(), ["http://seed:1", "http://y:1", "http://x:1"]);
        assert_eq!(members.pick().address, "http://y:1");
    }

    #[tokio::test]
    async fn what_a_node_that_left_tells_is_not_believed_and_it_is_asked_last() {
        let members = members(&["old:1", "b:1"]);
        let status = |index, addresses: &[&str]| v1::GetStatusResponse {
            membership_index: index,
            members: addresses
                .iter()
                .map(|address| v1::Member {
                    api_address: (*address).into(),
                    ..v1::Member::default()
                })
                .collect(),
            ..v1::GetStatusResponse::default()
        };
        members.learn("http://old:1", &status(10, &["old:1", "b:1"]));
        members.learn("http://b:1", &status(20, &["b:1", "c:1"]));
        members.learn("http://old:1", &status(10, &["old:1", "b:1"]));
        let mut seen: Vec<_> = (0..3)
            .map(|_| {
                let pick = members.pick();
                members.failed(&pick.address, true, Duration::from_secs(3), &why());
                pick.address
            })
            .collect();
        assert_eq!(
            seen.pop().as_deref(),
            Some("http://old:1"),
            "after all others: {seen:?}"
        );
        let any: Vec<_> = (0..4).map(|_| members.pick_as(Prefer::Any).address).collect();
        assert_eq!(any.len(), 4);
    }

    #[tokio::test]
    async fn reads_that_any_node_may_serve_go_round() {
        let members = members(&["a:1", "b:1"]);
        members.hint("http://b:1", "a:1");
        let mut picks: Vec<_> = (0..4).map(|_| members.pick_as(Prefer::Any).address).collect();
        picks.sort();
        assert_eq!(picks, ["http://a:1", "http://a:1", "http://b:1", "http://b:1"]);
    }
}
