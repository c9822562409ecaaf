//! Exempts the system tenant from the cluster limit and from limit rules with a tenant pattern.
//!
//! Its jobs deliver alert webhooks, which are needed most when the other tenants' jobs have exhausted a limit.

use super::gate::{CLUSTER, Gate, GateKey};
use crate::collections::refs::{ClassRef, GateRef, Position, TenantRef};
use crate::core::{Core, SYSTEM_TENANT};
use crate::level::Feature;
use crate::protocol::ids::TenantId;
use crate::tenants::limit::LimitRule;
use crate::tenants::tenant::Tenant;

/// The id of the system tenant, which is the second tenant of every cluster.
const SYSTEM_TENANT_ID: TenantId = TenantId(2);

impl Core {
    /// Returns whether the tenant's jobs are subject only to the limit rules that name the tenant.
    pub(crate) fn is_exempt(&self, tenant: TenantRef) -> bool {
        tenant.id() == SYSTEM_TENANT_ID && self.has(Feature::SystemTenantExemptFromLimits)
    }

    /// Returns whether a limit rule whose selector matches the tenant applies to the tenant's jobs.
    pub(crate) fn rule_applies_to(&self, rule: &LimitRule, tenant: TenantRef) -> bool {
        !self.is_exempt(tenant) || &*rule.selector.tenants == SYSTEM_TENANT
    }

    /// Returns the tenant whose jobs the cluster limit does not count, if there is one.
    pub(super) fn exempt_tenant(&self) -> Option<&Tenant> {
        let tenant = TenantRef::of(SYSTEM_TENANT_ID);
        self.tenants.get(tenant).filter(|_| self.is_exempt(tenant))
    }

    /// Returns whether the cluster limit currently stops all assignments to a class of workers. Only workers that serve
    /// just the system tenant continue, so that the dispatcher never has to skip the jobs of other tenants.
    pub(in crate::dispatch) fn is_stopped_by_cluster_limit(&self, class: ClassRef) -> bool {
        if !self.dispatch.gates.may_refuse() || !self.is_closed(CLUSTER) {
            return false;
        }
        let tenants = &self.dispatch.classes[class].what.tenants;
        let serves_only_system = tenants.len() == 1 && &*tenants[0] == SYSTEM_TENANT;
        !(serves_only_system && self.has(Feature::SystemTenantExemptFromLimits))
    }

    /// Releases the system tenant's jobs from the limits that stop applying to them when the feature is activated.
    pub(crate) fn exempt_system_tenant(&mut self) {
        let gates = self.dispatch.gates.iter_from(GateRef::FIRST);
        let own = gates.filter(|(_, gate)| self.is_exempt(gate.key.tenant));
        // Positions differ between replicas, so the gates are visited in the order of their keys.
        let mut keys: Vec<GateKey> = own.map(|(_, gate)| gate.key.clone()).collect();
        keys.sort_unstable();
        for key in keys {
            if let Some(number) = self.dispatch.gates.number(&key) {
                self.refresh_limit(number);
            }
        }
        // The cluster limiter may be holding a job of the system tenant. Other jobs are blocked again when they are
        // next tried.
        self.change_gate(CLUSTER, Gate::clear_shut);
        while let Some(lane) = self.dispatch.gates[CLUSTER].wait_list.over_burst.first().copied() {
            self.unpark(lane);
        }
        self.mark_all_pending();
    }
}
