//! Repairs a corrupt node with the log and state of its peers.
//!
//! A node that has lost acknowledged entries must not vote. It starts only after the others have elected a leader
//! without it, and abstains until its log includes the last entry that a leader reported after the loss.
//! `docs/internals/refill.md` explains why this is sufficient.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use muster_core::NodeId;
use muster_failpoint::failpoint;
use muster_proto::peer as wire;
use muster_store::Store;
use openraft::errors::Fatal;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Request;

use crate::blocking::blocking;
use crate::convert;
use crate::environment::connect;
use crate::error::Error;
use crate::membership;
use crate::options::RaftOptions;
use crate::peer::{Channels, Lane, hello};
use crate::status::metrics::CurrentMetrics;
use crate::types::{LogId, OpenRaft, TypeConfig, Vote};

/// The timeout of one request that asks a peer for the leader's last log entry.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay between attempts to find a leader that can repair this node.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The interval at which a node under repair checks whether its log has caught up with the leader's.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The interval between log messages while a corrupt node waits for a leader or for its log to catch up.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the id of this node's last log entry if it is the leader. The log is read after Raft's own task has
/// confirmed the leadership, and the entry must be of the leader's term. It is therefore at or after every entry that
/// this leader has ever sent.
pub(crate) async fn log_end(raft: &OpenRaft, store: &Store) -> Result<Option<LogId>, Fatal<TypeConfig>> {
    let vote: Vote = raft.with_raft_state(|state| *state.vote_ref()).await?;
    let last = store.log().bounds().last.map(convert::log_id);
    let node = *raft.node_id();
    let leads = vote.committed && vote.leader_id.node_id == node;
    Ok(last.filter(|last| leads && last.leader_id == vote.leader_id))
}

async fn request_log_end(channels: &Channels, node: NodeId) -> Result<LogId, String> {
    let mut client = channels
        .client(node, None, Lane::Control)
        .map_err(|error| error.to_string())?;
    let mut request = Request::new(wire::LogEndRequest {
        header: Some(channels.header(node)),
    });
    request.set_timeout(REQUEST_TIMEOUT);
    let reply = tokio::time::timeout(REQUEST_TIMEOUT, client.log_end(request)).await;
    let reply = reply
        .map_err(|_| "it is not responding".to_owned())?
        .map_err(|status| status.message().to_owned())?;
    let last = reply.into_inner().last_log.map(convert::log_id_in);
    last.ok_or_else(|| "its response is empty".to_owned())
}

/// Waits until another node is the leader, and returns its id. Call this before discarding corrupt data, which must be
/// preserved if too many nodes are corrupt.
///
/// `reason` describes the corruption. `noted` holds the members' last saved addresses
/// ([`muster_store::DamagedStore::members`]), which are queried in addition to the configured ones. The leader does
/// not have to be one of these nodes, if one of them knows it.
pub async fn wait_for_leader(
    options: &RaftOptions,
    cluster: u128,
    noted: BTreeMap<NodeId, String>,
    reason: &str,
) -> Result<NodeId, Error> {
    options.validate()?;
    let node = options.node;
    let others = others(options, cluster, noted);
    if others.is_empty() {
        return Err(Error::NoRefillSource {
            node,
            reason: reason.to_owned(),
        });
    }
    let by_reported_address = Channels::new(options, connect(options.tls.clone()));
    by_reported_address.bind(cluster);
    let mut logged_at: Option<Instant> = None;
    loop {
        let asked = others.iter().map(|other| request_log_end(&other.channels, other.node));
        let (responses, reported) = tokio::join!(join_all(asked), reported_leaders(&others, node, cluster));
        if let Some((leader, _)) = others.iter().zip(&responses).find(|(_, response)| response.is_ok()) {
            return Ok(leader.node);
        }
        // A report may be out of date, so the leader must confirm it.
        by_reported_address.set_members(reported.clone());
        for leader in reported.into_keys() {
            if request_log_end(&by_reported_address, leader).await.is_ok() {
                return Ok(leader);
            }
        }
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged_at = Some(Instant::now());
            let errors = others.iter().zip(&responses).map(|(other, response)| {
                let errors = response.as_ref().err().map_or("", String::as_str);
                format!("node {} ({}): {errors}", other.node, other.address)
            });
            tracing::warn!(
                node,
                damage = reason,
                others = errors.collect::<Vec<_>>().join("; "),
                "the data of this node is corrupt; waiting for the other nodes to elect a leader that can refill it. \
                 No data has been deleted. If the other nodes cannot form a quorum, see \
                 docs/operations/recovery.md, Damaged data"
            );
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Returns the ids and addresses of the nodes, other than `own`, that the peers in `cluster` consider the leader.
async fn reported_leaders(others: &[Other], own: NodeId, cluster: u128) -> BTreeMap<NodeId, String> {
    let responses = join_all(others.iter().map(|other| hello(&other.channels, own, other.node))).await;
    responses
        .into_iter()
        .filter_map(|response| response.ok().flatten())
        .filter(|response| response.cluster == Some(cluster))
        .filter_map(|response| response.leader)
        .filter(|(leader, _)| *leader != own)
        .collect()
}

/// A peer that a corrupt node queries in order to find the leader.
struct Other {
    node: NodeId,
    address: String,
    channels: Channels,
}

/// Returns the peers to query for the leader: the configured nodes, and the members saved on disk (`noted`) whose
/// addresses differ from the configuration. Either source may be out of date.
fn others(options: &RaftOptions, cluster: u128, noted: BTreeMap<NodeId, String>) -> Vec<Other> {
    let own = options.node;
    let configured = options.members.iter().map(|member| (member.id, member.peer.clone()));
    let configured: BTreeMap<_, _> = configured.filter(|(node, _)| *node != own).collect();
    let differs = |node: &NodeId, address: &String| *node != own && configured.get(node) != Some(address);
    let elsewhere: BTreeMap<_, _> = noted.into_iter().filter(|(node, peer)| differs(node, peer)).collect();
    let by_configuration = Channels::new(options, connect(options.tls.clone()));
    let by_saved_address = Channels::new(options, connect(options.tls.clone()));
    by_saved_address.set_members(elsewhere.clone());
    let asked = |members: BTreeMap<NodeId, String>, channels: Channels| {
        channels.bind(cluster);
        members.into_iter().map(move |(node, address)| Other {
            node,
            address,
            channels: channels.clone(),
        })
    };
    let by_saved_address = asked(elsewhere, by_saved_address);
    asked(configured, by_configuration).chain(by_saved_address).collect()
}

/// The background task that detects when a node under repair has caught up with the leader, and then lets it vote
/// again.
pub(crate) struct Refill {
    pub(crate) node: NodeId,
    pub(crate) raft: OpenRaft,
    pub(crate) store: Store,
    pub(crate) channels: Channels,
}

impl Refill {
    pub(crate) async fn run(self, fatal: Arc<watch::Sender<Option<Error>>>, stop: CancellationToken) {
        let started = Instant::now();
        metrics::gauge!("muster_refilling").set(1.0);
        tracing::warn!(
            node = self.node,
            "refilling this node's data from the other nodes; it does not vote until the refill is complete"
        );
        let end = tokio::select! {
            end = self.caught_up() => end,
            () = stop.cancelled() => return,
        };
        failpoint!("refill.caught_up.before_end");
        let store = self.store.clone();
        let noted = blocking(move || store.end_refill()).await;
        let noted = noted
            .map_err(|error| Error::Storage(error.to_string()))
            .and_then(|noted| noted.map_err(Error::from));
        if let Err(error) = noted {
            fatal.send_replace(Some(error));
            return;
        }
        membership::note_members(&self.raft, &self.store).await;
        metrics::gauge!("muster_refilling").set(0.0);
        tracing::info!(
            node = self.node,
            upto = end.index,
            took = ?started.elapsed(),
            "refill complete; this node votes again"
        );
    }

    /// Waits until the log contains every entry that this node may ever have acknowledged.
    async fn caught_up(&self) -> LogId {
        let mut logged_at = Instant::now();
        loop {
            if let Some(end) = self.ask_leader().await {
                if self.reach(end).await {
                    return end;
                }
                logged_at = Instant::now();
            }
            if logged_at.elapsed() >= LOG_INTERVAL {
                logged_at = Instant::now();
                let known = self.channels.known();
                tracing::warn!(
                    node = self.node,
                    ?known,
                    "no leader is sending this node its data, and it cannot vote until one does. If none of the \
                     nodes that it knows is still a member, list the current members in its cluster.toml and restart \
                     it"
                );
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn ask_leader(&self) -> Option<LogId> {
        let leader = self.raft.current_server_metrics().current_leader?;
        match request_log_end(&self.channels, leader).await {
            Ok(end) => Some(end),
            Err(reason) => {
                tracing::debug!(leader, reason, "the leader did not report its last log index");
                None
            }
        }
    }

    /// Waits until the log reaches `end`. Returns false if the leader changes, because the new leader's log may not
    /// contain `end`.
    async fn reach(&self, end: LogId) -> bool {
        let mut logged_at = Instant::now();
        loop {
            let vote = self.raft.current_server_metrics().vote;
            if !vote.committed || vote.leader_id != end.leader_id {
                return false;
            }
            if self.holds(end) {
                return true;
            }
            if logged_at.elapsed() >= LOG_INTERVAL {
                logged_at = Instant::now();
                let last = self.store.log().bounds().last.map_or(0, |last| last.index);
                tracing::info!(node = self.node, last, upto = end.index, "refill in progress");
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns true if the entry `end` is in the log, or has been purged and is included in the state. By Raft's log
    /// matching property, all earlier entries then match too.
    fn holds(&self, end: LogId) -> bool {
        let log = self.store.log();
        let covered = log.bounds().purged.is_some_and(|purged| purged.index >= end.index);
        // The error can be ignored, because the store stops the node if this read finds corruption.
        covered || log.position_at(end.index).ok().flatten().map(convert::log_id) == Some(end)
    }
}
