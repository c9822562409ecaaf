//! `MonitoringService`: statistics, scaling advice, pauses and debug mode.

mod debug;
pub(crate) mod exporter;
mod pauses;
mod query;
mod scaling;
pub(crate) mod sources;

use muster_core::{Name, Right, StatsScope, TenantId};

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Error;
use crate::validate::filter::optional_name;

/// The tenant, queue and kind that a monitoring request is restricted to.
#[derive(Clone, Debug, Default)]
struct Selection {
    /// `None` selects all tenants.
    tenant: Option<TenantId>,
    queue: Option<Name>,
    kind: Option<Name>,
}

impl Selection {
    fn covers(&self, queue: &Name, kind: &Name) -> bool {
        self.queue.as_ref().is_none_or(|own| own == queue) && self.kind.as_ref().is_none_or(|own| own == kind)
    }

    fn scope(&self) -> StatsScope {
        self.tenant.map_or(StatsScope::Summary, StatsScope::Tenant)
    }
}

impl Api {
    /// Returns the caller's tenant, or `None` if the caller requests all tenants and may read them.
    pub(crate) fn tenant_or_all(&self, caller: &Caller, all_tenants: bool) -> Result<Option<TenantId>, Error> {
        if all_tenants {
            return caller.access.check_all(Right::Read).map(|()| None);
        }
        self.tenant_of_read(&caller.tenant).map(Some)
    }

    fn selection(&self, caller: &Caller, all_tenants: bool, queue: &str, kind: &str) -> Result<Selection, Error> {
        Ok(Selection {
            tenant: self.tenant_or_all(caller, all_tenants)?,
            queue: optional_name("queue", queue)?,
            kind: optional_name("kind", kind)?,
        })
    }

    /// Returns the name of a tenant, or an empty string for the id that means all tenants.
    pub(crate) fn tenant_name(&self, tenant: TenantId) -> String {
        self.raft()
            .read(|core| core.tenant_name(tenant).map(ToString::to_string))
            .unwrap_or_default()
    }
}
