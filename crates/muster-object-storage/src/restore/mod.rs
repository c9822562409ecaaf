//! Creates the data directories of a new cluster from a backup and the log archive.

mod fetch;
mod fork;
mod plan;
pub(crate) mod replay;

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use muster_core::{LogIndex, NodeId};
use muster_raft::offline::{INDEX_GAP, NewClusterParams, OfflineState};
use muster_raft::{MemberConfig, StateFacts, is_read_only, read_only_id};
use muster_store::offline::RestoreTarget;
use muster_store::{Store, StoreOptions, offline};

use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::keys::Trust;
use crate::location::Location;
use crate::manifest::{Jobs, Manifest, Position, time};
use crate::progress::{BackupPhase, Meter, ProgressSink};
use crate::repository::Repository;

pub(crate) use self::fetch::fetch_state;
pub(crate) use self::plan::Plan;
pub(crate) use self::replay::{fetch_packed, replay};

/// The point to restore to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// Restore the state as it was at this wall-clock time, by the cluster's clock.
    Instant(Timestamp),
    /// Restore the state as it was after the log entry with this index.
    Index(LogIndex),
}

impl std::fmt::Display for At {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Instant(at) => at.fmt(f),
            Self::Index(index) => write!(f, "log index {index}"),
        }
    }
}

/// A node of the new cluster whose data directory is created on this machine.
#[derive(Clone, Debug)]
pub struct RestoreNode {
    /// The node's id.
    pub node: NodeId,
    /// The node's data directory, which must be empty.
    pub data: PathBuf,
}

/// The source of a restore and the cluster to create from it.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    /// The location of the backups.
    pub location: Location,
    /// The id of the cluster that was backed up, or `None` for the only cluster in the location.
    pub from_cluster: Option<u128>,
    /// The backup to start from, or `None` for the newest backup from which `at` can be reached.
    pub backup: Option<String>,
    /// The point to restore to. If `None`, it is the position of `backup` if one is named, or else the latest available
    /// point.
    pub at: Option<At>,
    /// Which signatures are accepted on the backup and the archived log.
    pub trust: Trust,
    /// The nodes of the new cluster whose data directories are created on this machine.
    pub nodes: Vec<RestoreNode>,
    /// All nodes of the new cluster.
    pub members: Vec<MemberConfig>,
    /// The id of the new cluster, if a restore of its other nodes on another machine has already chosen it. If `None`,
    /// a new id is generated.
    pub cluster: Option<u128>,
    /// The log index at which the new cluster starts, if a restore of its other nodes on another machine has already
    /// chosen it.
    pub begin_index: Option<LogIndex>,
    /// Whether the new cluster is a read-only copy. An id in `cluster` already determines this.
    pub read_only: bool,
}

/// The result of a restore.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The id of the cluster that was backed up.
    pub from_cluster: u128,
    /// The manifest of the backup from which the restore started.
    pub backup: Manifest,
    /// The number of archived log entries that were replayed on top of the backup.
    pub replayed: u64,
    /// The last log entry that the restored state includes.
    pub position: Position,
    /// The cluster's wall-clock time at the last restored log entry, in milliseconds since the Unix epoch.
    pub time_of_day: u64,
    /// The state hash at the last restored log entry, which equals the old cluster's hash at the same index.
    pub state_hash: u64,
    /// The number of unfinished jobs in the restored state, by job state. Jobs that were running become available again
    /// in the new cluster.
    pub jobs: Jobs,
    /// The index of the last archived log entry, if any. Entries after `position` were excluded by the request.
    pub archive_end: Option<LogIndex>,
    /// The id of the new cluster.
    pub cluster: u128,
    /// The log index at which the new cluster starts.
    pub begin_index: LogIndex,
    /// The nodes whose data directories were created.
    pub nodes: Vec<RestoreNode>,
}

/// Restores a backup and the archived log into the data directories of a new cluster. If building the data fails,
/// the directories are left as they were.
pub async fn restore(request: &RestoreRequest, progress: &ProgressSink) -> Result<Restored> {
    check(request)?;
    let repository = request.location.find(request.from_cluster).await?;
    let mut catalog = Catalog::load_backups(&repository, &request.trust).await?;
    let begin = plan::base_backup(&catalog, request)?.map(|backup| backup.position.index);
    let newest = catalog.good().next_back().map(|backup| backup.position.index);
    catalog
        .load_segments_after(&repository, begin.or(newest).unwrap_or(0))
        .await?;
    let plan = plan::plan(&repository, &catalog, request).await?;
    let first = &request.nodes[0];
    let mut targets = Vec::new();
    let made = make(&repository, &catalog, request, &plan, &mut targets, progress).await;
    let (facts, replayed, beginning) = match made {
        Ok(made) => made,
        Err(error) => {
            for error in targets.into_iter().filter_map(|target| target.discard().err()) {
                tracing::warn!(%error, "could not remove the files of a failed restore");
            }
            return Err(error);
        }
    };
    for (node, target) in request.nodes.iter().zip(targets) {
        target.finish().map_err(Error::store(format!("node {}", node.node)))?;
    }
    tracing::debug!(node = first.node, "restored");
    Ok(Restored {
        from_cluster: repository.cluster(),
        backup: plan.backup.clone(),
        replayed,
        position: facts.position.into(),
        time_of_day: facts.time_of_day(),
        state_hash: facts.state_hash,
        jobs: facts.live.into(),
        archive_end: catalog.archive_end(),
        cluster: beginning.cluster,
        begin_index: beginning.index,
        nodes: request.nodes.clone(),
    })
}

/// Builds the data of each node in a working directory. Each data directory that it locks is added to `targets`.
async fn make(
    repository: &Repository,
    catalog: &Catalog,
    request: &RestoreRequest,
    plan: &Plan,
    targets: &mut Vec<RestoreTarget>,
    progress: &ProgressSink,
) -> Result<(StateFacts, u64, NewClusterParams)> {
    for node in &request.nodes {
        targets.push(RestoreTarget::begin(&node.data).map_err(Error::store(format!("node {}", node.node)))?);
    }
    let working: Vec<PathBuf> = targets.iter().map(RestoreTarget::working_dir).collect();
    let mut state = fetch_state(repository, &plan.backup, &working[0], progress).await?;
    let replayed = replay(repository, catalog, plan, &request.trust, &mut state, progress).await?;
    let facts = state.facts().ok_or(Error::Empty)?;
    let random = crate::new_cluster_id();
    let new_id = if request.read_only {
        read_only_id(random)
    } else {
        random
    };
    let beginning = NewClusterParams {
        cluster: request.cluster.unwrap_or(new_id),
        predecessor: None,
        node: 0,
        members: request.members.clone(),
        index: begin_index(catalog, request, facts.position.index)?,
    };
    let (nodes, first_beginning) = (request.nodes.clone(), beginning.clone());
    let progress = progress.clone();
    blocking(move || {
        let mut meter = Meter::new(&progress, BackupPhase::Write, nodes.len() as u64);
        let doing = |node: NodeId| format!("creating the data directory of node {node}");
        if nodes.len() == 1 {
            let beginning = NewClusterParams {
                node: nodes[0].node,
                ..first_beginning
            };
            state.refound(&beginning).map_err(Error::raft(doing(beginning.node)))?;
            meter.add(1);
            return Ok(());
        }
        state.write().map_err(Error::raft("writing the state"))?;
        let store = state.store().clone();
        drop(state);
        store.close().map_err(Error::store("writing the state"))?;
        for dir in &working[1..] {
            offline::copy(&working[0], dir).map_err(Error::store(format!("creating {}", dir.display())))?;
        }
        for (node, dir) in nodes.iter().zip(&working) {
            let beginning = NewClusterParams {
                node: node.node,
                ..first_beginning.clone()
            };
            let state = open_state(dir)?;
            state.refound(&beginning).map_err(Error::raft(doing(node.node)))?;
            meter.add(1);
        }
        Ok(())
    })
    .await?;
    Ok((facts, replayed.entries, beginning))
}

/// Chooses the new cluster's first log index, by default far above any index that the old cluster is known to have
/// reached. The margin ensures that fencing tokens from lost entries are never issued again.
fn begin_index(catalog: &Catalog, request: &RestoreRequest, restored: LogIndex) -> Result<LogIndex> {
    let newest = catalog.good().map(|backup| backup.position.index).max();
    let known = restored
        .max(newest.unwrap_or(0))
        .max(catalog.archive_end().unwrap_or(0));
    match request.begin_index {
        None => Ok(known + INDEX_GAP),
        Some(index) if index > known => Ok(index),
        Some(index) => Err(Error::Invalid(format!(
            "the new cluster cannot start at log index {index}, because the old cluster reached index {known}"
        ))),
    }
}

fn check(request: &RestoreRequest) -> Result<()> {
    let invalid = |reason: String| Err(Error::Invalid(reason));
    if request.nodes.is_empty() {
        return invalid("no node was specified to restore".to_owned());
    }
    for node in &request.nodes {
        if !request.members.iter().any(|member| member.id == node.node) {
            return invalid(format!("node {} is not a member of the new cluster", node.node));
        }
        offline::require_empty(&node.data).map_err(|error| Error::NotEmpty {
            node: node.node,
            reason: error.to_string(),
        })?;
    }
    if let Some(cluster) = request.cluster.filter(|id| request.read_only && !is_read_only(*id)) {
        return invalid(format!(
            "cluster {cluster:032x} is writable; restore its first node with --read-only too"
        ));
    }
    if request.cluster == Some(0) {
        return invalid("the id of the new cluster is 0".to_owned());
    }
    Ok(())
}

/// Opens a directory that the restore created and loads its state. Performs blocking I/O.
pub(crate) fn open_state(dir: &Path) -> Result<OfflineState> {
    // These limits fit the smallest `memory_limit`, so that any machine that ran the cluster can restore it.
    let options = StoreOptions {
        payloads_max: 16 << 20,
        resident_max: 32 << 20,
        cache_bytes: 32 << 20,
        ..StoreOptions::new(dir)
    };
    let store = Store::open(options).map_err(Error::store(format!("opening {}", dir.display())))?;
    OfflineState::open(store).map_err(Error::raft("loading the state"))
}

/// Runs `work` on the blocking thread pool.
pub(crate) async fn blocking<R: Send + 'static>(work: impl FnOnce() -> Result<R> + Send + 'static) -> Result<R> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| Error::Invalid(format!("the background task failed: {error}")))?
}

impl Restored {
    /// Describes, for display, which of the old cluster's acknowledged changes the restored cluster may lack.
    pub fn missing(&self) -> String {
        let at = time(self.time_of_day);
        match self.archive_end {
            Some(end) if end > self.position.index => format!(
                "changes that the old cluster acknowledged after {at} (entries {} to {end} are archived, but were \
                 excluded as requested)",
                self.position.index + 1
            ),
            _ => format!(
                "changes that the old cluster acknowledged after {at}, the last point that was backed up or archived"
            ),
        }
    }
}
