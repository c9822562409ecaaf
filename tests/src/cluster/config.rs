//! Allocates ports and writes `cluster.toml` files.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use crate::ports::free_ports;

/// A node's id and ports.
#[derive(Clone, Copy, Debug)]
pub struct NodePorts {
    /// The node's id.
    pub id: u64,
    /// The port for clients and workers.
    pub api: u16,
    /// The port for other nodes.
    pub peer: u16,
    /// The port for Prometheus metrics.
    pub metrics: u16,
}

impl NodePorts {
    /// Allocates free ports for `count` nodes, with ids starting at 1.
    pub fn choose(count: usize) -> Vec<Self> {
        let ports = free_ports(3 * count);
        let node = |at: usize| Self {
            id: at as u64 + 1,
            api: ports[at],
            peer: ports[at + count],
            metrics: ports[at + 2 * count],
        };
        (0..count).map(node).collect()
    }

    /// Allocates free ports for the node `id`.
    pub fn of(id: u64) -> Self {
        let node = Self::choose(1)[0];
        Self { id, ..node }
    }

    /// Returns the node's `[[node]]` table for `cluster.toml`.
    pub fn table(&self) -> String {
        let Self { id, api, peer, metrics } = self;
        format!(
            "\n[[node]]\nid = {id}\napi = \"127.0.0.1:{api}\"\npeer = \"127.0.0.1:{peer}\"\nmetrics = \
             \"127.0.0.1:{metrics}\"\ndata = \"node-{id}\"\n"
        )
    }
}

/// Writes the configuration file of node `own` and returns its path. The file lists `nodes`, and `dial` overrides the
/// addresses at which it reaches them.
pub(super) fn write(path: &Path, own: u64, nodes: &[NodePorts], dial: &[(u64, String)], tables: &str) -> PathBuf {
    let mut config = "cluster = \"test\"\n".to_owned();
    for node in nodes {
        config.push_str(&node.table());
    }
    if !dial.is_empty() {
        config.push_str("\n[dial]\n");
    }
    for (node, address) in dial {
        let _ = writeln!(config, "{node} = \"{address}\"");
    }
    config.push_str(tables);
    let file = path.join(format!("cluster-{own}.toml"));
    std::fs::write(&file, config).expect("the directory is writable");
    file
}
