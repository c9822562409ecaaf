//! Opens a data directory, including a corrupt one.

use muster_raft::RaftOptions;
use muster_store::{DamagedStore, Error as StoreError, Store, StoreOptions};
use tracing::{info, warn};

use crate::{Error, NodeConfig};

/// Opens a node's data directory. If the data is corrupt, waits until the other nodes have a leader from which it can
/// be restored, and then moves the corrupt data aside. Problems that the peers cannot repair are returned as errors.
pub(crate) async fn open(node: &NodeConfig, options: StoreOptions, raft: &RaftOptions) -> Result<Store, Error> {
    let to_error = |source| store_error(node, source);
    let damage = match blocking(node, options.clone(), Store::open).await? {
        Ok(store) => return Ok(store),
        Err(error) if error.is_damage() => error.to_string(),
        Err(error) => return Err(to_error(error)),
    };
    let corrupt = blocking(node, options, DamagedStore::open).await?.map_err(to_error)?;
    let identity = corrupt.identity();
    if identity.node != node.id {
        let source = muster_raft::Error::OtherNode {
            configured: node.id,
            found: identity.node,
        };
        return Err(Error::Raft { node: node.id, source });
    }
    warn!(
        node = node.id, data = %node.data.display(), damage,
        "the data is corrupt; refilling this node from the other nodes"
    );
    let waited = muster_raft::wait_for_leader(raft, identity.cluster, corrupt.members(), &damage).await;
    let leader = waited.map_err(|source| Error::Raft { node: node.id, source })?;
    let store = blocking(node, corrupt, DamagedStore::empty).await?.map_err(to_error)?;
    info!(node = node.id, leader, "moved the corrupt data aside");
    Ok(store)
}

pub(crate) fn store_error(node: &NodeConfig, source: StoreError) -> Error {
    match source {
        StoreError::MarkLost { detail } => Error::VotesLost {
            node: node.id,
            dir: node.data.clone(),
            detail,
        },
        source => Error::Store {
            node: node.id,
            dir: node.data.clone(),
            source,
        },
    }
}

async fn blocking<A: Send + 'static, R: Send + 'static>(
    node: &NodeConfig,
    argument: A,
    call: impl FnOnce(A) -> R + Send + 'static,
) -> Result<R, Error> {
    tokio::task::spawn_blocking(move || call(argument))
        .await
        .map_err(|error| Error::Node {
            node: node.id,
            reason: format!("opening the data directory: {error}"),
        })
}
