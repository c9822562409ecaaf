//! Identifies the tenant that owns a stored row, for purges and exports. `row_kinds!` declares the owner for each kind
//! of row.

use crate::{ALL_TENANTS, JobId, KeyRow, LimitLevel, LimitSelector, Name, TenantId};

/// The owner of a stored row, which determines the tenant whose purge or export includes it. Every variant except
/// `Cluster` leads to one tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The row belongs to the cluster as a whole, or to several tenants.
    Cluster,
    /// The row belongs to the tenant with this id.
    Tenant(TenantId),
    /// The row belongs to the tenant with this name.
    TenantName(Name),
    /// The row belongs to the tenant that owns the live job with this id.
    Job(JobId),
    /// The row belongs to the tenant that owns the schedule with this id.
    Schedule(u64),
    /// The row belongs to the tenant that owns the workflow with this id.
    Workflow(JobId),
}

impl Owner {
    /// Returns the owner of a row that applies either to one tenant or, if `tenant` is `ALL_TENANTS`, to the whole
    /// cluster.
    pub(crate) fn of(tenant: TenantId) -> Self {
        if tenant == ALL_TENANTS {
            Self::Cluster
        } else {
            Self::Tenant(tenant)
        }
    }

    /// Returns the owner of a limit rule: a tenant if the rule selects it by its exact name, or else the cluster.
    pub(crate) fn of_limit(selector: &LimitSelector) -> Self {
        if selector.level == LimitLevel::Cluster || selector.tenants.contains('*') {
            Self::Cluster
        } else {
            Self::TenantName(selector.tenants.clone())
        }
    }

    /// Returns the owner of an API key: a tenant if all of the key's roles are for that tenant, or else the cluster.
    pub(crate) fn of_key(key: &KeyRow) -> Self {
        let first = key.grants.first().and_then(|grant| grant.tenant);
        let only = first.filter(|_| key.grants.iter().all(|grant| grant.tenant == first));
        only.map_or(Self::Cluster, Self::Tenant)
    }
}
