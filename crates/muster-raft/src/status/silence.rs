//! Logs once when a member becomes unreachable or returns, and when the cluster loses its quorum. openraft would log
//! this on every heartbeat.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_core::NodeId;
use openraft::Instant as _;
use tokio_util::sync::CancellationToken;

use crate::peer::Channels;
use crate::status::contact::Contact;
use crate::status::metrics::{CurrentMetrics, without_majority};
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// A loss of contact with the leader, or on the leader with a majority, is reported as a loss of quorum if it lasts
/// longer than this, because an election cannot explain it.
const QUORUM_LOSS_THRESHOLD: Duration = Duration::from_secs(5);
/// The interval between checks of whether the members and a quorum are reachable.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// On the leader, returns whether each other member has responded within `recent`.
pub(crate) fn answered(raft: &OpenRaft, node: NodeId, recent: Duration) -> BTreeMap<NodeId, bool> {
    let metrics = raft.current_metrics();
    let others = metrics.heartbeat.iter().flatten().filter(|(other, _)| **other != node);
    others
        .map(|(other, at)| (*other, at.is_some_and(|at| at.elapsed() < recent)))
        .collect()
}

/// Logs changes in the reachability of the members and the quorum until `stop` is cancelled. `channels` identifies the
/// members that cannot respond because they are receiving a snapshot, and `contact` gives the last contact with a
/// leader.
pub(crate) async fn report_silence(
    raft: OpenRaft,
    channels: Channels,
    contact: Contact,
    node: NodeId,
    recent: Duration,
    stop: CancellationToken,
) {
    let mut interval = housekeeping::every(CHECK_INTERVAL);
    let mut known = BTreeMap::new();
    let mut is_quorum_lost = false;
    loop {
        tokio::select! {
            _ = interval.tick() => {}
            () = stop.cancelled() => return,
        }
        let leads = raft.current_server_metrics().current_leader == Some(node);
        let silence = if leads {
            without_majority(&raft).unwrap_or_default()
        } else {
            contact.silence()
        };
        let was_quorum_lost = std::mem::replace(&mut is_quorum_lost, silence > QUORUM_LOSS_THRESHOLD);
        if is_quorum_lost && !was_quorum_lost {
            tracing::warn!(
                node,
                leads,
                "quorum lost: writes are unavailable because a majority of nodes is not reachable; start the other \
                 nodes or repair the network"
            );
        } else if was_quorum_lost && !is_quorum_lost {
            tracing::info!(node, "quorum restored");
        }
        let mut now = answered(&raft, node, recent);
        for other in channels.sending().into_keys() {
            now.entry(other).and_modify(|is_responding| *is_responding = true);
        }
        for (other, is_responding) in &now {
            match (known.get(other), is_responding) {
                (Some(false), true) => tracing::info!(node, member = other, "member is responding again"),
                (Some(true), false) => tracing::warn!(
                    node,
                    member = other,
                    "member is not responding; the cluster remains available while it has a quorum"
                ),
                _ => {}
            }
        }
        known = now;
    }
}
