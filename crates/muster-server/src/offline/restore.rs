//! Reads the nodes and data directories for a restore from `cluster.toml`.

use muster_object_storage::RestoreNode;
use muster_raft::MemberConfig;

use crate::ServerConfig;

/// Returns all configured nodes as the members of the new cluster that a restore creates.
pub fn members(config: &ServerConfig) -> Vec<MemberConfig> {
    let member = |node: &crate::NodeConfig| MemberConfig {
        id: node.id,
        peer: node.peer.to_string(),
        api: node.api.to_string(),
    };
    config.nodes.iter().map(member).collect()
}

/// Returns the id and configured data directory of each node into which a backup is restored.
pub fn restore_nodes(config: &ServerConfig, nodes: &[u64]) -> Result<Vec<RestoreNode>, String> {
    let node = |id: &u64| {
        let node = config.node(*id)?;
        Ok(RestoreNode {
            node: node.id,
            data: node.data.clone(),
        })
    };
    nodes.iter().map(node).collect()
}
