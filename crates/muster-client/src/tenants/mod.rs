//! Tenants: their settings and counts.

pub(crate) mod lifecycle;

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::tenant_service_client::TenantServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::history::Retention;
use crate::jobs::priority::PriorityOrder;
use crate::jobs::stale_reads::{Answer, Consistency};
use crate::limits::RateLimit;

/// A tenant to be created. What is not set has the cluster's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTenant {
    /// `[A-Za-z0-9._-]{1,128}`.
    pub name: String,
    /// Share relative to others, 1–10,000; 0 means 100.
    pub weight: u32,
    /// Largest payload in bytes, up to 8 MiB; 0 means 1 MiB.
    pub payload_bytes_max: u32,
    /// Bounds on the jobs that it brings in.
    pub quota: Quota,
    /// How its jobs are ordered; `None` means aging by 30 s.
    pub priority_order: Option<PriorityOrder>,
    /// Slots that it has for sure while it has jobs for them, over all workers, up to 1,000,000; others use what it does not.
    pub guaranteed_slots: u32,
}

impl NewTenant {
    /// A tenant of this name with the defaults.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }
}

/// Bounds on the jobs that a tenant brings in. A job over one of them is refused (`QUOTA_EXCEEDED`); producers try again after
/// the time that the cluster names, until their deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Quota {
    /// Live jobs, in whatever state; 0: not bounded.
    pub jobs_max: u64,
    /// Bytes of live jobs: payloads, metadata, idempotency and ordering keys; 0: not bounded.
    pub bytes_max: u64,
    /// Jobs accepted over time.
    pub enqueue_rate: Option<RateLimit>,
}

/// Changes to a tenant. What is `None` stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantChange {
    /// Share relative to others, 1–10,000.
    pub weight: Option<u32>,
    /// Largest payload in bytes.
    pub payload_bytes_max: Option<u32>,
    /// Bound on live jobs; 0: none any more.
    pub jobs_max: Option<u64>,
    /// Bound on the bytes of live jobs; 0: none any more.
    pub bytes_max: Option<u64>,
    /// Bound on jobs accepted over time; a `count` of 0: none any more.
    pub enqueue_rate: Option<RateLimit>,
    /// How its jobs are ordered.
    pub priority_order: Option<PriorityOrder>,
    /// Slots that it has for sure; 0: none any more.
    pub guaranteed_slots: Option<u32>,
}

/// An owner of queues and jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TenantInfo {
    /// Name.
    pub name: String,
    /// Share relative to others.
    pub weight: u32,
    /// Largest payload in bytes.
    pub payload_bytes_max: u32,
    /// How its jobs are ordered.
    pub priority_order: PriorityOrder,
    /// Counts since creation.
    pub totals: TenantTotals,
    /// Jobs that wait for their time.
    pub scheduled: u64,
    /// Jobs that wait for an earlier one of their ordering key.
    pub blocked: u64,
    /// Jobs that may start.
    pub available: u64,
    /// Jobs under lease.
    pub running: u64,
    /// Jobs that wait for their backoff.
    pub retrying: u64,
    /// Bounds on the jobs that it brings in.
    pub quota: Quota,
    /// Bytes of its live jobs that count for the quota.
    pub bytes: u64,
    /// Jobs that the enqueue rate of the quota would let in at once now; `None`: it has none.
    pub enqueue_tokens: Option<u32>,
    /// Jobs that may run at once, by the limit of the level tenant; 0: not limited.
    pub concurrency: u32,
    /// Slots that it has for sure while it has jobs for them; 0: none.
    pub guaranteed_slots: u32,
    /// Slots that its running jobs take.
    pub running_slots: u64,
    /// How long its ended jobs are kept; those that no rule fits, as [`crate::HistoryInfo`] says.
    pub retention: Vec<Retention>,
    /// Schedules that it may have.
    pub schedules_max: u32,
    /// Why nothing is accepted or started for it; `None`: it goes on.
    pub suspended: Option<String>,
}

impl TenantInfo {
    /// Live jobs, in whatever state.
    pub fn live(&self) -> u64 {
        self.scheduled + self.blocked + self.available + self.running + self.retrying
    }
}

/// Counts since a tenant's creation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TenantTotals {
    /// Jobs accepted.
    pub enqueued: u64,
    /// Attempts begun.
    pub started: u64,
    /// Jobs ended well.
    pub succeeded: u64,
    /// Jobs ended dead.
    pub dead: u64,
    /// Jobs cancelled.
    pub cancelled: u64,
    /// Jobs never started in time.
    pub expired: u64,
    /// Attempts that failed.
    pub failures: u64,
    /// Attempts whose worker vanished.
    pub crashes: u64,
    /// Worker time used.
    pub run_time: Duration,
}

impl From<v1::Tenant> for TenantInfo {
    fn from(tenant: v1::Tenant) -> Self {
        let priority_order = PriorityOrder::from_proto(&tenant);
        let totals = tenant.totals.unwrap_or_default();
        let quota = tenant.quota.unwrap_or_default();
        Self {
            name: tenant.name,
            weight: tenant.weight,
            guaranteed_slots: tenant.guaranteed_slots,
            running_slots: tenant.running_slots,
            retention: Retention::all_from_proto(tenant.retention),
            schedules_max: quota.schedules_max,
            suspended: tenant.suspended,
            payload_bytes_max: tenant.payload_bytes_max,
            priority_order,
            totals: TenantTotals {
                enqueued: totals.enqueued,
                started: totals.started,
                succeeded: totals.succeeded,
                dead: totals.dead,
                cancelled: totals.cancelled,
                expired: totals.expired,
                failures: totals.failures,
                crashes: totals.crashes,
                run_time: totals
                    .run_time
                    .and_then(|time| time.try_into().ok())
                    .unwrap_or_default(),
            },
            scheduled: tenant.scheduled,
            blocked: tenant.blocked,
            available: tenant.available,
            running: tenant.running,
            retrying: tenant.retrying,
            quota: Quota {
                jobs_max: quota.jobs_max,
                bytes_max: quota.bytes_max,
                enqueue_rate: quota.enqueue_rate.as_ref().map(RateLimit::from_proto),
            },
            bytes: tenant.bytes,
            enqueue_tokens: tenant.enqueue_tokens,
            concurrency: tenant.concurrency,
        }
    }
}

impl Client {
    /// Creates a tenant. Refused with `ALREADY_EXISTS` when there is one of that name.
    pub async fn create_tenant(&self, tenant: NewTenant) -> Result<TenantInfo> {
        let message = v1::CreateTenantRequest {
            tenant: Some(v1::Tenant {
                name: tenant.name,
                weight: tenant.weight,
                payload_bytes_max: tenant.payload_bytes_max,
                quota: Some(v1::Quota {
                    jobs_max: tenant.quota.jobs_max,
                    bytes_max: tenant.quota.bytes_max,
                    enqueue_rate: tenant.quota.enqueue_rate.map(RateLimit::to_proto).transpose()?,
                    schedules_max: 0,
                }),
                priority_order: tenant.priority_order.map_or(0, PriorityOrder::to_proto),
                aging: tenant.priority_order.map_or(Ok(None), PriorityOrder::aging)?,
                guaranteed_slots: tenant.guaranteed_slots,
                ..v1::Tenant::default()
            }),
        };
        let response = self.change(rpc!(TenantServiceClient::create_tenant), message).await?;
        Ok(response.tenant.unwrap_or_default().into())
    }

    /// Changes the settings of a tenant.
    pub async fn update_tenant(&self, name: &str, change: TenantChange) -> Result<TenantInfo> {
        let message = v1::UpdateTenantRequest {
            name: name.to_owned(),
            weight: change.weight,
            payload_bytes_max: change.payload_bytes_max,
            jobs_max: change.jobs_max,
            bytes_max: change.bytes_max,
            enqueue_rate: change.enqueue_rate.map(RateLimit::to_proto).transpose()?,
            priority_order: change.priority_order.map(PriorityOrder::to_proto),
            aging: change.priority_order.map_or(Ok(None), PriorityOrder::aging)?,
            guaranteed_slots: change.guaranteed_slots,
            retention: None,
            schedules_max: None,
        };
        let response = self.change(rpc!(TenantServiceClient::update_tenant), message).await?;
        Ok(response.tenant.unwrap_or_default().into())
    }

    /// One tenant with its settings and counts.
    pub async fn get_tenant(&self, name: &str) -> Result<TenantInfo> {
        Ok(self.read_tenant(name, Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_tenant(&self, name: &str, consistency: Consistency) -> Result<Answer<TenantInfo>> {
        let message = v1::GetTenantRequest {
            name: name.to_owned(),
            consistency: consistency.to_proto(),
        };
        let response = self
            .read(consistency, rpc!(TenantServiceClient::get_tenant), message)
            .await?;
        Ok((response.tenant.unwrap_or_default().into(), response.freshness))
    }

    /// All tenants with their settings and counts.
    pub async fn tenants(&self) -> Result<Vec<TenantInfo>> {
        Ok(self.read_tenants(Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_tenants(&self, consistency: Consistency) -> Result<Answer<Vec<TenantInfo>>> {
        let message = v1::ListTenantsRequest {
            consistency: consistency.to_proto(),
            ..Default::default()
        };
        let response = self
            .read(consistency, rpc!(TenantServiceClient::list_tenants), message)
            .await?;
        let tenants = response.tenants.into_iter().map(TenantInfo::from).collect();
        Ok((tenants, response.freshness))
    }
}
