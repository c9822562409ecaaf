//! The cluster's time of day.

use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;

impl Client {
    /// Sets the cluster's time of day by the clocks of its nodes, if those of most voters agree. Returns by how many milliseconds it was
    /// ahead; negative: behind, 0: it was right. A repeat is safe.
    pub async fn reset_clock(&self) -> Result<i64> {
        let response = self
            .call(rpc!(ClusterServiceClient::reset_clock), v1::ResetClockRequest {})
            .await?;
        Ok(response.ahead_ms)
    }
}
