//! Determines the feature levels that the members support, and the initial level of a new cluster.

use std::time::Duration;

use muster_core::{Command, NodeId};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::proposer::Submitter;
use crate::status::facts::Facts;
use crate::status::metrics::CurrentMetrics;
use crate::types::OpenRaft;

/// The longest wait for all members of a new cluster to report their feature levels.
const NEW_CLUSTER_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for members of an existing cluster that have not reported their feature levels.
const EXISTING_CLUSTER_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between checks of the feature levels that the members have reported.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for committing the command that sets a new cluster's feature level.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The version and highest feature level of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberLevel {
    /// The member's id.
    pub node: NodeId,
    /// The member's version and the highest feature level that it supports, or `None` if it has not reported them
    /// recently.
    pub understands: Option<(String, u32)>,
}

/// Returns the version and highest feature level that each member reported recently.
pub(crate) fn member_levels(raft: &OpenRaft, facts: &Facts, own: NodeId) -> Vec<MemberLevel> {
    let membership = raft.current_server_metrics().membership_config;
    let supported = |node: NodeId| {
        let facts = if node == own { Some(facts.own()) } else { facts.of(node) };
        facts.map(|facts| (facts.version, facts.level_max))
    };
    let member = |(node, _): (&NodeId, _)| MemberLevel {
        node: *node,
        understands: supported(*node),
    };
    membership.nodes().map(member).collect()
}

/// Selects the initial feature level. A new cluster has no old data, so it starts at the highest level that all members
/// support.
#[derive(Clone)]
pub(crate) struct NewCluster {
    pub(crate) raft: OpenRaft,
    pub(crate) facts: Facts,
    pub(crate) node: NodeId,
}

impl NewCluster {
    /// Returns true unless a member is known not to support the feature level `level`. Waits a limited time for members
    /// that have not reported their level.
    pub(crate) async fn members_support(&self, level: u32, stop: &CancellationToken) -> bool {
        let end = Instant::now() + EXISTING_CLUSTER_TIMEOUT;
        loop {
            let members = member_levels(&self.raft, &self.facts, self.node).into_iter();
            let levels: Vec<_> = members
                .map(|member| member.understands.map(|(_, level)| level))
                .collect();
            if levels.iter().flatten().any(|supported| *supported < level) {
                return false;
            }
            if Instant::now() >= end || levels.iter().all(Option::is_some) {
                return true;
            }
            tokio::select! {
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
                () = stop.cancelled() => return false,
            }
        }
    }

    /// Raises a new cluster's feature level to the highest that all members support. If this fails, an operator can
    /// raise the level later.
    pub(crate) async fn raise(self, submitter: Submitter, stop: CancellationToken) {
        let end = Instant::now() + NEW_CLUSTER_TIMEOUT;
        let level = loop {
            let levels = member_levels(&self.raft, &self.facts, self.node);
            let supported: Option<Vec<u32>> = levels
                .into_iter()
                .map(|member| member.understands.map(|(_, level)| level))
                .collect();
            if let Some(level) = supported.and_then(|levels| levels.into_iter().min()) {
                break level;
            }
            if Instant::now() >= end {
                tracing::warn!(
                    "some members did not report their supported feature level; see `muster cluster upgrade`"
                );
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
                () = stop.cancelled() => return,
            }
        };
        let raised = submitter
            .submit(vec![Command::SetLevel { level }], Instant::now() + PROPOSE_TIMEOUT)
            .await;
        if let Err(error) = raised {
            tracing::warn!(
                %error, level,
                "could not raise the feature level of the new cluster; see `muster cluster upgrade`"
            );
        }
    }
}
