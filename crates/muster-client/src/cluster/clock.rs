//! Resetting the cluster's clock, which determines when scheduled jobs start.

use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;

impl Client {
    /// Resets the cluster's clock, which determines when scheduled jobs start, to the nodes' system time, provided that
    /// the clocks of a majority of voters agree.
    ///
    /// Returns the number of milliseconds by which the cluster's clock was ahead, which is negative if it was behind.
    /// If the difference is less than one second, the clock is not changed and the result is 0. Safe to retry.
    pub async fn reset_clock(&self) -> Result<i64> {
        let response = self
            .call(rpc!(ClusterServiceClient::reset_clock), v1::ResetClockRequest {})
            .await?;
        Ok(response.ahead_ms)
    }
}
