//! Handles old nodes that return after a cluster has been recovered under a new id. They must learn that their cluster
//! has a successor, and must not disrupt it.

use std::sync::Arc;
use std::time::Duration;

use muster_core::NodeId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::error::Error;
use crate::peer::{Channels, hello};
use crate::status::metrics::CurrentMetrics;
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// How often a running node asks the members for their cluster id, to detect that a recovery has replaced its cluster.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// This node's id, its cluster id, and the id of the cluster that its cluster replaced in a recovery, if any.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalIdentity {
    pub(crate) node: NodeId,
    pub(crate) cluster: u128,
    pub(crate) predecessor: Option<u128>,
}

impl LocalIdentity {
    /// Compares a peer's cluster with this node's. Fails if the peer's cluster is unrelated, or has replaced this one
    /// in a recovery.
    pub(crate) fn judge(&self, peer: NodeId, theirs: u128, their_predecessor: Option<u128>) -> Result<(), Error> {
        if theirs == self.cluster {
            return Ok(());
        }
        if their_predecessor == Some(self.cluster) {
            return Err(Error::Superseded {
                node: self.node,
                peer,
                ours: self.cluster,
                theirs,
            });
        }
        if self.predecessor == Some(theirs) {
            tracing::warn!(
                node = self.node,
                peer,
                "node {peer} is still running in cluster {theirs:032x}, which this cluster replaced; stop that node"
            );
            return Ok(());
        }
        Err(Error::OtherCluster {
            peer,
            theirs,
            ours: self.cluster,
        })
    }
}

/// Stops this node when a member turns out to belong to a cluster that has replaced this node's cluster in a recovery.
pub(crate) async fn watch_succession(
    raft: OpenRaft,
    channels: Channels,
    ours: LocalIdentity,
    fatal: Arc<watch::Sender<Option<Error>>>,
    stop: CancellationToken,
) {
    let mut interval = housekeeping::every(CHECK_INTERVAL);
    loop {
        tokio::select! {
            _ = interval.tick() => {}
            () = stop.cancelled() => return,
        }
        let members = raft.current_server_metrics().membership_config;
        for (member, _) in members.nodes().filter(|(member, _)| **member != ours.node) {
            let Ok(Some(response)) = hello(&channels, ours.node, *member).await else {
                continue;
            };
            let Some(theirs) = response.cluster else { continue };
            // Only a cluster that replaced this one is fatal. An unrelated cluster at a member's address is no reason
            // to stop a working node.
            if let Err(error @ Error::Superseded { .. }) = ours.judge(*member, theirs, response.predecessor) {
                tracing::error!(%error, "fatal error; the process must exit");
                fatal.send_replace(Some(error));
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_continues_and_superseded_node_stops() {
        let ours = LocalIdentity {
            node: 2,
            cluster: 7,
            predecessor: Some(6),
        };
        assert!(ours.judge(1, 7, None).is_ok());
        assert!(ours.judge(1, 6, None).is_ok(), "a node of the old cluster");
        assert!(matches!(
            ours.judge(1, 8, Some(7)),
            Err(Error::Superseded { peer: 1, theirs: 8, .. })
        ));
        assert!(matches!(
            ours.judge(1, 9, Some(6)),
            Err(Error::OtherCluster { theirs: 9, .. })
        ));
    }
}
