//! Priority ordering within a tenant, and changing the priority of live jobs.

use std::fmt;
use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::duration_to_proto;
use crate::error::Result;
use crate::jobs::ListJobs;
use crate::jobs::fields::text;
use crate::jobs::id::JobId;
use crate::jobs::states::Priority;

/// Maximum number of job IDs in one request to change priorities.
const IDS_MAX: usize = 1_000;
const DEFAULT_AGING: Duration = Duration::from_secs(30);

/// Determines how a tenant's jobs are ordered across all of its queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PriorityOrder {
    /// Jobs start in order of `available_at + level × aging`, where `level` grows as the priority falls, so a job gains
    /// precedence as it waits and none starves. The aging interval ranges from 1 millisecond to 31 days. This is the
    /// default, with an interval of 30 seconds.
    Aging(Duration),
    /// Jobs with a higher priority always start first, however long other jobs have waited.
    Strict,
    /// Jobs start in the order in which they became available. Priorities are ignored.
    Fifo,
}

impl Default for PriorityOrder {
    fn default() -> Self {
        Self::Aging(DEFAULT_AGING)
    }
}

impl PriorityOrder {
    /// Returns the name of the order in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Aging(_) => "aging",
            Self::Strict => "strict",
            Self::Fifo => "fifo",
        }
    }

    pub(crate) fn to_proto(self) -> i32 {
        match self {
            Self::Aging(_) => v1::PriorityOrder::Aging,
            Self::Strict => v1::PriorityOrder::Strict,
            Self::Fifo => v1::PriorityOrder::Fifo,
        }
        .into()
    }

    pub(crate) fn aging(self) -> Result<Option<prost_types::Duration>> {
        match self {
            Self::Aging(aging) => duration_to_proto("priority_order.aging", aging).map(Some),
            Self::Strict | Self::Fifo => Ok(None),
        }
    }

    pub(crate) fn from_proto(tenant: &v1::Tenant) -> Self {
        match tenant.priority_order() {
            v1::PriorityOrder::Strict => Self::Strict,
            v1::PriorityOrder::Fifo => Self::Fifo,
            v1::PriorityOrder::Aging | v1::PriorityOrder::Unspecified => {
                let aging = tenant.aging.and_then(|aging| aging.try_into().ok());
                Self::Aging(aging.unwrap_or(DEFAULT_AGING))
            }
        }
    }
}

impl fmt::Display for PriorityOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The result of changing the priority of jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PriorityChange {
    /// Number of jobs whose priority changed.
    pub changed: u64,
    /// The requested IDs that do not belong to live jobs in the tenant.
    pub not_live: Vec<String>,
}

impl Client {
    /// Changes the priority of live jobs. Running attempts are not affected; the new priority applies to the next
    /// attempt.
    pub async fn set_priority(&self, ids: &[JobId], priority: Priority) -> Result<PriorityChange> {
        let mut all = PriorityChange::default();
        for ids in ids.chunks(IDS_MAX) {
            let request = v1::SetPriorityRequest {
                ids: ids.iter().map(ToString::to_string).collect(),
                priority: priority.to_proto(),
                ..v1::SetPriorityRequest::default()
            };
            let response = self.send_priority(request).await?;
            all.changed += u64::from(response.changed);
            all.not_live.extend(response.not_live);
        }
        Ok(all)
    }

    /// Changes the priority of all live jobs that match a filter, using as many calls as needed. The filter's
    /// pagination fields are ignored.
    pub async fn set_priority_where(&self, filter: &ListJobs, priority: Priority) -> Result<PriorityChange> {
        let mut all = PriorityChange::default();
        let mut page_token = String::new();
        loop {
            let request = v1::SetPriorityRequest {
                ids: Vec::new(),
                filter: Some(v1::JobFilter {
                    queue: text("queue", filter.queue.clone())?,
                    kind: text("kind", filter.kind.clone())?,
                    states: filter.states.iter().map(|state| state.to_proto()).collect(),
                    ..v1::JobFilter::default()
                }),
                priority: priority.to_proto(),
                page_token,
            };
            let response = self.send_priority(request).await?;
            all.changed += u64::from(response.changed);
            if response.next_page_token.is_empty() {
                return Ok(all);
            }
            page_token = response.next_page_token;
        }
    }

    async fn send_priority(&self, message: v1::SetPriorityRequest) -> Result<v1::SetPriorityResponse> {
        self.change(rpc!(JobServiceClient::set_priority), message).await
    }
}
