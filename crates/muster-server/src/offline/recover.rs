//! `muster cluster recover`: creates a single-node cluster from a survivor after the permanent loss of a quorum.
//!
//! The new cluster has a new id, and its term and index exceed all those of the old one. It rejects returning nodes of
//! the old cluster and informs them that their cluster has a successor.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use muster_raft::offline::{INDEX_GAP, NewClusterParams, OfflineState, is_more_up_to_date};
use muster_raft::{MemberConfig, StateFacts, survey};
use muster_store::{LogPosition, Store, offline};

use crate::offline::restore;
use crate::{NodeConfig, ServerConfig};

/// How long a recovery from quorum loss waits for the other nodes to respond before it considers them unreachable.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(4);

/// The parameters for recovering a cluster from one surviving node after the permanent loss of a quorum.
#[derive(Clone, Debug)]
pub struct RecoverRequest<'a> {
    /// The cluster's configuration, from `cluster.toml`.
    pub config: &'a ServerConfig,
    /// The id of the surviving node, which must be on this machine and stopped.
    pub node: u64,
    /// The nodes that the operator has declared permanently lost.
    pub lost: Vec<u64>,
    /// The last log positions of other survivors that are not running, as [`Inspected`] reports them.
    pub others: Vec<(u64, LogPosition)>,
    /// Whether to only report what the recovery would do, without changing anything.
    pub dry_run: bool,
}

/// The reason why a recovery failed. Nothing has been changed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RecoverError {
    /// The configuration does not list the surviving node, or its certificates cannot be loaded.
    #[error("{0}")]
    Config(String),
    /// The surviving node's data directory cannot be used.
    #[error("data directory {dir}: {reason}", dir = .dir.display())]
    Data {
        /// The path of the surviving node's data directory.
        dir: PathBuf,
        /// A description of the problem.
        reason: String,
    },
    /// A check found that the recovery is unnecessary or unsafe, for example because another survivor has a more recent
    /// log.
    #[error("{0}")]
    Rejected(String),
}

/// The log position and state of a surviving node.
#[derive(Clone, Debug)]
pub struct Inspected {
    /// The id of the inspected node.
    pub node: u64,
    /// The cluster id.
    pub cluster: u128,
    /// The last entry of the node's log, which determines the most up-to-date survivor.
    pub log_end: LogPosition,
    /// The last entry that is known to have been committed.
    pub committed: LogPosition,
    /// The cluster's time at the end of the node's log, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The state hash at the end of the log.
    pub state_hash: u64,
    /// The counts of live jobs at the end of the log.
    pub live: muster_core::LiveCounts,
    /// The ids of the voters of the cluster that lost its quorum.
    pub voters: Vec<u64>,
}

/// The result of recovering a cluster from one surviving node after the loss of a quorum.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The survivor's state before the recovery.
    pub found: Inspected,
    /// The id of the new cluster, or `None` for a dry run.
    pub cluster: Option<u128>,
    /// The log index at which the new cluster starts.
    pub begin_index: u64,
    /// The path to which the old data directory was moved.
    pub old_data_dir: Option<PathBuf>,
    /// Other nodes that survived; their data is not part of the new cluster.
    pub survivors: Vec<u64>,
}

/// Creates a new single-node cluster from a surviving node, if the safety checks pass.
pub async fn recover(request: &RecoverRequest<'_>) -> Result<Recovered, RecoverError> {
    let node = request.config.node(request.node).map_err(RecoverError::Config)?;
    let working = sibling_path(&node.data, "recovering");
    // Remove any copy left by an interrupted recovery.
    remove(&working);
    let outcome = recover_in_copy(request, node, &working).await;
    if outcome.is_err() || request.dry_run {
        remove(&working);
    }
    let mut recovered = outcome?;
    if request.dry_run {
        return Ok(recovered);
    }
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let old_data_dir = sibling_path(&node.data, &format!("before-recover-{}", since_epoch.as_secs()));
    let placed = offline::rename(&node.data, &old_data_dir).and_then(|()| offline::rename(&working, &node.data));
    placed.map_err(|error| data_error(&node.data, error))?;
    recovered.old_data_dir = Some(old_data_dir);
    Ok(recovered)
}

/// Inspects the log and state of a stopped node, using a copy of its data directory.
pub async fn inspect(config: &ServerConfig, node: u64) -> Result<Inspected, RecoverError> {
    let node = config.node(node).map_err(RecoverError::Config)?;
    let working = sibling_path(&node.data, "inspecting");
    remove(&working);
    let options = muster_store::StoreOptions {
        dir: working.clone(),
        ..config.store_options(node)
    };
    let (data, id) = (node.data.clone(), node.id);
    blocking(move || {
        let found = open_copy(&data, &working, options, id).map(|(_, found, _)| found);
        remove(&working);
        found
    })
    .await
}

/// Performs the recovery in a copy of the data directory, so that a failure leaves the survivor's data unchanged.
async fn recover_in_copy(
    request: &RecoverRequest<'_>,
    node: &NodeConfig,
    working: &Path,
) -> Result<Recovered, RecoverError> {
    let (state, found, facts) = blocking({
        let (data, working, id) = (node.data.clone(), working.to_owned(), node.id);
        let options = muster_store::StoreOptions {
            dir: working.clone(),
            ..request.config.store_options(node)
        };
        move || open_copy(&data, &working, options, id)
    })
    .await?;
    let survivors = check_preconditions(request, node, &found, &facts).await?;
    let begin_index = found.log_end.index + INDEX_GAP;
    let mut recovered = Recovered {
        begin_index,
        cluster: None,
        old_data_dir: None,
        survivors,
        found,
    };
    if request.dry_run {
        return blocking(move || {
            drop(state);
            Ok(recovered)
        })
        .await;
    }
    let beginning = NewClusterParams {
        cluster: if muster_raft::is_read_only(recovered.found.cluster) {
            muster_raft::read_only_id(new_id())
        } else {
            new_id()
        },
        predecessor: Some(recovered.found.cluster),
        node: node.id,
        members: vec![MemberConfig {
            id: node.id,
            peer: node.peer.to_string(),
            api: node.api.to_string(),
        }],
        index: begin_index,
    };
    recovered.cluster = Some(beginning.cluster);
    let data = node.data.clone();
    blocking(move || {
        let founded = state.refound(&beginning);
        founded.map_err(|error| data_error(&data, error))?;
        Ok(recovered)
    })
    .await
}

fn open_copy(
    data: &Path,
    working: &Path,
    options: muster_store::StoreOptions,
    node: u64,
) -> Result<(OfflineState, Inspected, StateFacts), RecoverError> {
    let failed = |reason: String| RecoverError::Data {
        dir: data.to_owned(),
        reason,
    };
    if !data.join("identity.json").exists() {
        return Err(failed("it does not contain a cluster node's data".to_owned()));
    }
    offline::copy(data, working).map_err(|error| match error {
        muster_store::Error::Locked { .. } => failed("the node is running; stop it first".to_owned()),
        error => data_error(data, error),
    })?;
    let store = Store::open(options).map_err(|error| data_error(data, error))?;
    let identity = store
        .identity()
        .ok_or_else(|| failed("it does not contain a cluster node's data".to_owned()))?;
    if identity.node != node {
        return Err(failed(format!(
            "it belongs to node {}, not to node {node}",
            identity.node
        )));
    }
    let mut state = OfflineState::open(store).map_err(|error| data_error(data, error))?;
    let committed = state.applied();
    state.replay().map_err(|error| data_error(data, error))?;
    let facts = state.facts().filter(|facts| facts.cluster == identity.cluster);
    let facts = facts.ok_or_else(|| failed("the cluster was never used, so there is nothing to recover".to_owned()))?;
    let found = Inspected {
        node,
        cluster: identity.cluster,
        log_end: facts.position,
        committed: committed.unwrap_or(LogPosition {
            term: 0,
            node: 0,
            index: 0,
        }),
        time_ms: facts.time_of_day(),
        state_hash: facts.state_hash,
        live: facts.live,
        voters: facts.voters.clone(),
    };
    Ok((state, found, facts))
}

/// Checks that recovering from quorum loss is necessary and safe, and returns the ids of the other surviving nodes.
async fn check_preconditions(
    request: &RecoverRequest<'_>,
    node: &NodeConfig,
    found: &Inspected,
    facts: &StateFacts,
) -> Result<Vec<u64>, RecoverError> {
    let reject = |reason: String| Err(RecoverError::Rejected(reason));
    let voters = &found.voters;
    if !voters.contains(&node.id) {
        return reject(format!(
            "node {} is not a voter (the voters are {voters:?}), so it may be missing acknowledged entries",
            node.id
        ));
    }
    for lost in &request.lost {
        if *lost == node.id {
            return reject(format!("node {lost} is the surviving node; remove it from --lost"));
        }
        if !facts.members.iter().any(|member| member.id == *lost) {
            return reject(format!(
                "node {lost} is not a member; the members are {:?}",
                ids(&facts.members)
            ));
        }
    }
    let remaining: Vec<u64> = voters.iter().copied().filter(|id| !request.lost.contains(id)).collect();
    if remaining.len() * 2 > voters.len() {
        return reject(format!(
            "nodes {remaining:?} are a majority of {voters:?}; start them, and the cluster continues without data loss. \
             List nodes in --lost only if their disks are permanently lost"
        ));
    }
    let others = other_members(node.id, facts, &restore::members(request.config));
    let mut survivors = Vec::new();
    let tls = request.config.read_certificates(node);
    let tls = tls.map_err(|error| RecoverError::Config(error.to_string()))?;
    for (member, response) in survey(node.id, &others, tls, SURVEY_TIMEOUT).await {
        let lost = request.lost.contains(&member.id);
        match response {
            Some(response) if response.cluster.is_some_and(|cluster| cluster != found.cluster) => {
                return reject(format!(
                    "node {} is running and belongs to cluster {:032x}; this cluster appears to have been recovered \
                     already",
                    member.id,
                    response.cluster.unwrap_or_default()
                ));
            }
            Some(_) if lost => {
                return reject(format!(
                    "node {} is responding at {}, so it is not lost. Start all remaining nodes and check `muster \
                     cluster status`",
                    member.id, member.peer
                ));
            }
            Some(response) => {
                if let Some(leader) = response.leader {
                    return reject(format!(
                        "node {} is following leader {leader}, so the cluster has a quorum",
                        member.id
                    ));
                }
                check_not_behind(found, member.id, response.last_log)?;
            }
            None if lost => continue,
            None => match request.others.iter().find(|(id, _)| *id == member.id) {
                Some((_, position)) => check_not_behind(found, member.id, Some(*position))?,
                None => {
                    return reject(format!(
                        "node {0} is not responding and is not listed in --lost. Start it, add it to --lost, or pass \
                         its last log position as --survivor {0}=TERM.NODE.INDEX. To print that position, run \
                         `muster cluster recover --node {0} --inspect` on its machine",
                        member.id
                    ));
                }
            },
        }
        survivors.push(member.id);
    }
    Ok(survivors)
}

/// Returns the other members of the cluster, according to the membership in the log rather than the configuration file.
fn other_members(own: u64, facts: &StateFacts, configured: &[MemberConfig]) -> Vec<MemberConfig> {
    // Prefer the addresses in the configuration file, which are current. Nodes that are not members are ignored.
    let with_current_address = |member: &MemberConfig| {
        let configured = configured.iter().find(|other| other.id == member.id);
        configured.unwrap_or(member).clone()
    };
    facts
        .members
        .iter()
        .filter(|member| member.id != own)
        .map(with_current_address)
        .collect()
}

fn check_not_behind(found: &Inspected, other: u64, theirs: Option<LogPosition>) -> Result<(), RecoverError> {
    if is_more_up_to_date(theirs, Some(found.log_end)) {
        return Err(RecoverError::Rejected(format!(
            "node {other} has a more recent log: it ends at {}, while the log of node {} ends at {}. Run the \
             recovery on that node",
            position(theirs.unwrap_or(found.log_end)),
            found.node,
            position(found.log_end)
        )));
    }
    Ok(())
}

/// Formats a log position in the syntax of `--survivor`.
fn position(LogPosition { term, node, index }: LogPosition) -> String {
    format!("{term}.{node}.{index}")
}

fn ids(members: &[MemberConfig]) -> Vec<u64> {
    members.iter().map(|member| member.id).collect()
}

fn new_id() -> u128 {
    muster_object_storage::new_cluster_id()
}

fn sibling_path(data: &Path, suffix: &str) -> PathBuf {
    let mut name = data.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{suffix}"));
    data.with_file_name(name)
}

fn remove(dir: &Path) {
    if let Err(error) = std::fs::remove_dir_all(dir)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(%error, dir = %dir.display(), "could not remove a temporary directory");
    }
}

fn data_error(dir: &Path, error: impl std::fmt::Display) -> RecoverError {
    RecoverError::Data {
        dir: dir.to_owned(),
        reason: error.to_string(),
    }
}

async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, RecoverError> + Send + 'static,
) -> Result<R, RecoverError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| RecoverError::Rejected(format!("the background task failed: {error}")))?
}
