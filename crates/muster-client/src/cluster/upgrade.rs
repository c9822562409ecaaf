//! Inspecting and raising the cluster's feature level, which enables a new release's features after an upgrade.

use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::jobs::fields::number;

/// The cluster's feature level, which determines the release whose features are enabled, and the levels that its
/// members support.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct UpgradeInfo {
    /// The active feature level, which determines the release whose features the cluster has enabled.
    pub level: u32,
    /// Highest feature level that all members support, and to which the cluster can therefore be upgraded. `None` if
    /// any member's level is unknown.
    pub level_possible: Option<u32>,
    /// The software version of each member, and the highest feature level that it supports.
    pub members: Vec<MemberLevel>,
}

/// The software version of a member and the feature level that it supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct MemberLevel {
    /// ID of the member.
    pub node_id: u64,
    /// The member's software version and the highest feature level that it supports. `None` if the member has not
    /// responded recently.
    pub understands: Option<(String, u32)>,
}

impl From<v1::GetUpgradeResponse> for UpgradeInfo {
    fn from(response: v1::GetUpgradeResponse) -> Self {
        let member = |member: v1::MemberLevel| MemberLevel {
            node_id: member.node_id,
            understands: (member.level_max > 0).then_some((member.version, member.level_max)),
        };
        Self {
            level: response.level,
            level_possible: (response.level_possible > 0).then_some(response.level_possible),
            members: response.members.into_iter().map(member).collect(),
        }
    }
}

impl Client {
    /// Returns the active feature level, which determines the release whose features are enabled, and the highest level
    /// that each member supports.
    pub async fn upgrade_info(&self) -> Result<UpgradeInfo> {
        let response = self
            .query(rpc!(ClusterServiceClient::get_upgrade), v1::GetUpgradeRequest {})
            .await?;
        Ok(response.into())
    }

    /// Enables a new release's features by raising the cluster's feature level to `level`, or to the highest level that
    /// all members support if `level` is `None`.
    ///
    /// Returns the previous level and the level that is now active. The call is safe to retry, but it cannot be undone.
    pub async fn upgrade(&self, level: Option<u32>) -> Result<(u32, u32)> {
        let message = v1::UpgradeRequest {
            level: number("level", level)?,
        };
        let response = self.call(rpc!(ClusterServiceClient::upgrade), message).await?;
        Ok((response.level_before, response.level))
    }
}
