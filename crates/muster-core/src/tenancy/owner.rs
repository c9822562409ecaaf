//! The owner of a row, which `row_kinds!` declares for each kind.

use crate::{ALL_TENANTS, JobId, KeyRow, LimitLevel, LimitSelector, Name, TenantId};

/// The owner of a row. Every variant except `Cluster` leads to one tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The cluster, or several tenants.
    Cluster,
    /// The tenant with this id.
    Tenant(TenantId),
    /// The tenant with this name.
    TenantName(Name),
    /// The tenant of this live job.
    Job(JobId),
    /// The tenant of this schedule.
    Schedule(u64),
    /// The tenant of this workflow.
    Workflow(JobId),
}

impl Owner {
    /// For kinds whose rows can also apply to all tenants.
    pub(crate) fn of(tenant: TenantId) -> Self {
        if tenant == ALL_TENANTS {
            Self::Cluster
        } else {
            Self::Tenant(tenant)
        }
    }

    /// A limit rule belongs to a tenant if it selects that tenant by name and not by a pattern.
    pub(crate) fn of_limit(selector: &LimitSelector) -> Self {
        if selector.level == LimitLevel::Cluster || selector.tenants.contains('*') {
            Self::Cluster
        } else {
            Self::TenantName(selector.tenants.clone())
        }
    }

    /// An API key belongs to a tenant if all of its grants are for that tenant.
    pub(crate) fn of_key(key: &KeyRow) -> Self {
        let first = key.grants.first().and_then(|grant| grant.tenant);
        let only = first.filter(|_| key.grants.iter().all(|grant| grant.tenant == first));
        only.map_or(Self::Cluster, Self::Tenant)
    }
}
