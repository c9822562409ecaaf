//! `muster node rebuild`: marks the data directory of a stopped node, so that its next start replaces the data with a
//! copy from its peers.

use clap::Args;
use muster_store::Store;

use crate::{Error, ServerConfig, open};

/// `muster node rebuild`.
#[derive(Args, Clone, Debug)]
pub struct RebuildArgs {
    /// Configuration file that lists all nodes
    #[arg(long, default_value = "cluster.toml", env = "MUSTER_CONFIG", value_name = "FILE")]
    pub config: std::path::PathBuf,
    /// Id of the node to rebuild. The node must be stopped
    #[arg(long, env = "MUSTER_NODE", value_name = "ID")]
    pub node: u64,
}

/// Marks a stopped node's data directory so that its next start replaces the data with a copy from its peers, and
/// prints how to start the node.
pub fn rebuild(args: &RebuildArgs) -> Result<(), Error> {
    let config = ServerConfig::load(&args.config)?;
    let invalid = |reason| Error::Config {
        file: args.config.clone(),
        reason,
    };
    let node = config.node(args.node).map_err(invalid)?.clone();
    let reason = "an operator requested it with `muster node rebuild`";
    let identity = Store::request_refill(config.store_options(&node), reason)
        .map_err(|source| open::store_error(&node, source))?;
    if identity.node != node.id {
        return Err(Error::Raft {
            node: node.id,
            source: muster_raft::Error::OtherNode {
                configured: node.id,
                found: identity.node,
            },
        });
    }
    muster_print::line(format_args!(
        "Node {node} ({dir}) will refill its data from the other nodes on its next start. Start it with:\n\n  \
         muster server --config {config} --node {node}\n\nThe other nodes must have a leader. This node does not \
         vote until the refill is complete.",
        node = node.id,
        dir = node.data.display(),
        config = args.config.display(),
    ));
    Ok(())
}
