//! Limits that span all tenants that match a pattern. They require a cluster of release 0.5 or later.

use muster_proto::v1;
use muster_proto::v1::limit_service_client::LimitServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::limits::{Limit, LimitInfo, LimitLevel, LimitSelector, LimiterInfo};

impl Client {
    /// Like [`Self::set_limit`], but all matching tenants share one limiter per queue, kind or key, in addition to their
    /// own limits. The tenant pattern must end with `*`, and defaults to `*`.
    pub async fn set_shared_limit(&self, limit: &Limit) -> Result<Limit> {
        self.require_level_6("shared limits").await?;
        let limit = Some(v1::Limit {
            shared: true,
            ..limit.to_proto()?
        });
        let response = self.change(rpc!(LimitServiceClient::set_limit), v1::SetLimitRequest { limit });
        Ok(Limit::from_proto(response.await?.limit.unwrap_or_default()))
    }

    /// Deletes the shared limit with exactly this level and these patterns.
    pub async fn delete_shared_limit(&self, selector: &LimitSelector) -> Result<()> {
        self.require_level_6("shared limits").await?;
        let message = v1::DeleteLimitRequest {
            level: selector.level.to_proto(),
            tenants: selector.tenants.clone(),
            names: selector.names.clone(),
            shared: true,
        };
        self.change(rpc!(LimitServiceClient::delete_limit), message)
            .await
            .map(drop)
    }

    /// Lists the shared limits and their usage. A caller that may not read all tenants receives only those of the
    /// client's tenant, and only that tenant's usage.
    pub async fn shared_limits(&self) -> Result<Vec<LimitInfo>> {
        let response = self.query(rpc!(LimitServiceClient::list_limits), v1::ListLimitsRequest::default());
        Ok(response
            .await?
            .shared_limits
            .into_iter()
            .map(LimitInfo::from_proto)
            .collect())
    }

    /// Like [`Self::explain_limit`], but describes the shared limiters of a queue, kind or key.
    pub async fn explain_shared_limits(&self, level: LimitLevel, name: &str) -> Result<Vec<LimiterInfo>> {
        let message = v1::ExplainLimitRequest {
            level: level.to_proto(),
            name: name.to_owned(),
        };
        let response = self.query(rpc!(LimitServiceClient::explain_limit), message).await?;
        Ok(response.shared.into_iter().map(LimiterInfo::from).collect())
    }
}
