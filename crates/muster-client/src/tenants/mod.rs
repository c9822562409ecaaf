//! Creating, configuring and listing tenants.

pub(crate) mod lifecycle;
pub(crate) mod patterns;
mod shared_limits;

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::tenant_service_client::TenantServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::history::Retention;
use crate::jobs::priority::PriorityOrder;
use crate::jobs::stale_reads::{Consistency, WithFreshness};
use crate::limits::RateLimit;

/// The settings for a new tenant. Unset fields use the cluster's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTenant {
    /// Name of the tenant. Must match `[A-Za-z0-9._-]{1,128}`.
    pub name: String,
    /// The tenant's share of worker time relative to other tenants, from 1 to 10,000. 0 means 100.
    pub weight: u32,
    /// Maximum payload size in bytes, up to 8 MiB. 0 means 1 MiB.
    pub payload_bytes_max: u32,
    /// Limits on the jobs that the tenant can enqueue.
    pub quota: Quota,
    /// How priorities order the tenant's jobs. `None` selects aging, in which each priority level is worth 30 seconds
    /// of waiting.
    pub priority_order: Option<PriorityOrder>,
    /// Number of worker slots, across all workers, that are guaranteed to the tenant while it has jobs to fill them, up
    /// to 1,000,000. Other tenants can use guaranteed slots that are idle.
    pub guaranteed_slots: u32,
}

impl NewTenant {
    /// Creates the settings for a tenant with the given name and default values.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }
}

/// Limits on the jobs that a tenant can enqueue.
///
/// A job that would exceed the quota is rejected with `QUOTA_EXCEEDED`. The client retries it after the delay that the
/// cluster suggests, until the call's deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Quota {
    /// Maximum number of live jobs in all states. 0 means unlimited.
    pub jobs_max: u64,
    /// Maximum total size in bytes of live jobs, counting payloads, metadata, idempotency keys and ordering keys. 0
    /// means unlimited.
    pub bytes_max: u64,
    /// Maximum rate at which jobs can be enqueued. `None` means unlimited.
    pub enqueue_rate: Option<RateLimit>,
}

/// Changes to a tenant's settings. Fields that are `None` are left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantChange {
    /// The tenant's share of worker time relative to other tenants, from 1 to 10,000.
    pub weight: Option<u32>,
    /// Maximum payload size in bytes.
    pub payload_bytes_max: Option<u32>,
    /// Maximum number of live jobs. 0 removes the limit.
    pub jobs_max: Option<u64>,
    /// Maximum total size of live jobs in bytes. 0 removes the limit.
    pub bytes_max: Option<u64>,
    /// Maximum rate at which jobs can be enqueued. A `count` of 0 removes the limit.
    pub enqueue_rate: Option<RateLimit>,
    /// How priorities order the tenant's jobs.
    pub priority_order: Option<PriorityOrder>,
    /// Number of worker slots that are guaranteed to the tenant. 0 removes the guarantee.
    pub guaranteed_slots: Option<u32>,
}

/// The settings and status of a tenant, which owns queues and jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TenantInfo {
    /// Name of the tenant.
    pub name: String,
    /// The tenant's share of worker time relative to other tenants.
    pub weight: u32,
    /// Maximum payload size in bytes.
    pub payload_bytes_max: u32,
    /// How priorities order the tenant's jobs.
    pub priority_order: PriorityOrder,
    /// Cumulative counts of the tenant's jobs and attempts since it was created.
    pub totals: TenantTotals,
    /// Number of jobs that are waiting for their scheduled time.
    pub scheduled: u64,
    /// Number of jobs in the [`Blocked`](crate::JobState::Blocked) state.
    pub blocked: u64,
    /// Number of jobs that are ready to start.
    pub available: u64,
    /// Number of running jobs.
    pub running: u64,
    /// Number of jobs that are waiting for a retry backoff.
    pub retrying: u64,
    /// Limits on the jobs that the tenant can enqueue.
    pub quota: Quota,
    /// Size in bytes of the tenant's live jobs, as counted towards the quota.
    pub bytes: u64,
    /// Number of jobs that the quota's enqueue rate would currently admit in one burst. `None` if there is no enqueue
    /// rate.
    pub enqueue_tokens: Option<u32>,
    /// Maximum number of concurrently running jobs under the tenant-level limit. 0 means unlimited.
    pub concurrency: u32,
    /// Number of worker slots that are guaranteed to the tenant while it has jobs to fill them. 0 means no guarantee.
    pub guaranteed_slots: u32,
    /// Number of worker slots that the tenant's running jobs occupy.
    pub running_slots: u64,
    /// Retention rules for the tenant's finished jobs. Jobs that match no rule use the cluster's rules in
    /// [`crate::HistoryInfo`].
    pub retention: Vec<Retention>,
    /// Maximum number of schedules that the tenant can have.
    pub schedules_max: u32,
    /// The reason why the tenant is suspended. `None` if the tenant is active.
    pub suspended: Option<String>,
}

impl TenantInfo {
    /// Returns the number of live jobs in all states.
    pub fn live(&self) -> u64 {
        self.scheduled + self.blocked + self.available + self.running + self.retrying
    }
}

/// Cumulative counts of a tenant's jobs and attempts since the tenant was created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TenantTotals {
    /// Number of jobs that were enqueued.
    pub enqueued: u64,
    /// Number of attempts that started.
    pub started: u64,
    /// Number of jobs that succeeded.
    pub succeeded: u64,
    /// Number of jobs that became dead.
    pub dead: u64,
    /// Number of jobs that were cancelled.
    pub cancelled: u64,
    /// Number of jobs that expired.
    pub expired: u64,
    /// Number of attempts that failed.
    pub failures: u64,
    /// Number of attempts whose worker was lost.
    pub crashes: u64,
    /// Total worker time that the tenant's jobs have used.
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

/// A tenant together with the size of its backlog and its memory use. Returned by [`Client::tenant_details`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TenantDetails {
    /// The tenant.
    pub tenant: TenantInfo,
    /// Size of the tenant's live jobs with their errors, logs and steps, which counts towards its share of
    /// `backlog_limit`. `None` if the size is unknown, because the node runs release 0.3.
    pub backlog_bytes: Option<u64>,
    /// The tenant's memory use, and the work that is held back. `None` if the node runs release 0.4 or earlier.
    pub load: Option<TenantLoad>,
}

/// The memory that a tenant uses, and its work that is held back.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TenantLoad {
    /// Memory that cannot be moved to disk, which counts towards the tenant's share of the job memory.
    pub memory_bytes: u64,
    /// The causes of `memory_bytes`, such as `running_jobs` or `schedules`, with their bytes. The largest comes first.
    pub memory_by_cause: Vec<(String, u64)>,
    /// Number of available jobs that are waiting for memory or for backlog capacity.
    pub paced_jobs: u64,
    /// Number of ordering keys that the tenant's dead jobs hold.
    pub held_ordering_keys: u64,
}

impl From<v1::Tenant> for TenantDetails {
    fn from(mut tenant: v1::Tenant) -> Self {
        let load = tenant.load.take().map(|load| TenantLoad {
            memory_bytes: load.memory_bytes,
            memory_by_cause: load
                .memory_by_cause
                .into_iter()
                .map(|used| (used.cause, used.bytes))
                .collect(),
            paced_jobs: load.paced_jobs,
            held_ordering_keys: load.held_ordering_keys,
        });
        let bytes = tenant.backlog_bytes;
        let tenant = TenantInfo::from(tenant);
        // Every job has a size, so 0 bytes for a tenant with live jobs means that the field is missing.
        let backlog_bytes = (bytes > 0 || tenant.live() == 0).then_some(bytes);
        Self {
            tenant,
            backlog_bytes,
            load,
        }
    }
}

impl Client {
    /// Creates a tenant. Fails with `ALREADY_EXISTS` if the name is taken.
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

    /// Creates a tenant unless it exists, and returns whether it did. The tenant gets the default settings, or those of
    /// the template if the client has a provisioning key.
    pub async fn ensure_tenant(&self, name: &str) -> Result<bool> {
        match self.create_tenant(NewTenant::new(name)).await {
            Err(error) if error.reason().is_some_and(|reason| reason.reason == "TENANT_EXISTS") => Ok(false),
            created => created.map(|_| true),
        }
    }

    /// Changes a tenant's settings.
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

    /// Returns one tenant with its settings and job counts.
    pub async fn get_tenant(&self, name: &str) -> Result<TenantInfo> {
        Ok(self.read_tenant(name, Consistency::Linearizable).await?.0)
    }

    /// Like [`Client::get_tenant`], but includes the size of the tenant's backlog and its memory use.
    pub async fn get_tenant_details(&self, name: &str) -> Result<TenantDetails> {
        Ok(self.read_tenant(name, Consistency::Linearizable).await?.0)
    }

    pub(crate) async fn read_tenant<T: From<v1::Tenant>>(
        &self,
        name: &str,
        consistency: Consistency,
    ) -> Result<WithFreshness<T>> {
        let message = v1::GetTenantRequest {
            name: name.to_owned(),
            consistency: consistency.to_proto(),
        };
        let response = self
            .read(consistency, rpc!(TenantServiceClient::get_tenant), message)
            .await?;
        Ok((response.tenant.unwrap_or_default().into(), response.freshness))
    }

    /// Lists all tenants with their settings and job counts.
    pub async fn tenants(&self) -> Result<Vec<TenantInfo>> {
        Ok(self.read_tenants(Consistency::Linearizable, None).await?.0)
    }

    /// Like [`Client::tenants`], but includes the size of each tenant's backlog and its memory use.
    pub async fn tenant_details(&self) -> Result<Vec<TenantDetails>> {
        Ok(self.read_tenants(Consistency::Linearizable, None).await?.0)
    }

    /// Lists all tenants or, if `busiest` is set, only that many, ordered by the worker slots that they occupy and then
    /// by their available jobs.
    pub(crate) async fn read_tenants<T: From<v1::Tenant>>(
        &self,
        consistency: Consistency,
        busiest: Option<u32>,
    ) -> Result<WithFreshness<Vec<T>>> {
        let message = v1::ListTenantsRequest {
            page_size: busiest.unwrap_or_default(),
            order: busiest
                .map_or(v1::TenantOrder::Unspecified, |_| v1::TenantOrder::Busiest)
                .into(),
            consistency: consistency.to_proto(),
            ..Default::default()
        };
        let response = self
            .read(consistency, rpc!(TenantServiceClient::list_tenants), message)
            .await?;
        let tenants = response.tenants.into_iter().map(T::from).collect();
        Ok((tenants, response.freshness))
    }
}
