//! Creates and removes limiters (gates), and resolves the limit rules that apply to them.

use super::gate::{CLUSTER, Gate, GateKey, Limit, NO_OWNER};
use crate::collections::refs::{GateRef, OwnerRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::rule_set::selector_matches;
use crate::protocol::ids::Name;
use crate::tenants::gcra;
use crate::tenants::limit::{LimitLevel, LimitRule, LimitSelector};

impl Core {
    /// Creates the cluster-wide limiter, which must be the first entry in the table of limiters.
    pub(crate) fn make_cluster_gate(&mut self) {
        let cluster = self.gate_number(LimitLevel::Cluster, TenantRef::FIRST, &"".into());
        self.hold_gate(cluster);
        debug_assert_eq!(cluster, CLUSTER);
    }

    /// Returns the table position of the limiter for the cluster or for a tenant, queue, kind or limit key, creating
    /// the limiter if necessary.
    pub(crate) fn gate_number(&mut self, level: LimitLevel, tenant: TenantRef, name: &Name) -> GateRef {
        let key = GateKey {
            level,
            tenant,
            name: name.clone(),
        };
        if let Some(number) = self.dispatch.gates.by_key.get(&key) {
            return *number;
        }
        let limit = self.limit_of(&key);
        self.make_gate(key, limit)
    }

    fn make_gate(&mut self, key: GateKey, limit: Limit) -> GateRef {
        let mut gate = Gate::new(key.clone(), limit);
        let has_row = self.dispatch.gates.deleted.remove(&self.gate_row_key(&key));
        gate.written = has_row;
        self.dispatch.gates.limited += u32::from(gate.may_refuse());
        let number = self.dispatch.gates.slab.insert(gate);
        if key.level == LimitLevel::Key {
            self.change_overhead(key.tenant, |overhead| overhead.limit_keys += 1);
        }
        self.dispatch.gates.by_key.insert(key, number);
        self.link_gate_to_owner(number);
        self.dispatch.gates.note(number);
        number
    }

    /// Links a tenant, queue or kind that has come into use to its limiter, and returns the limiter. Most have none: a
    /// limiter exists only if a limit rule matches the name or it has state to retain.
    pub(crate) fn find_gate(&mut self, level: LimitLevel, tenant: TenantRef, name: &Name) -> Option<GateRef> {
        let key = GateKey {
            level,
            tenant,
            name: name.clone(),
        };
        if let Some(number) = self.dispatch.gates.by_key.get(&key).copied() {
            self.link_gate_to_owner(number);
            return Some(number);
        }
        self.rules_of(&key).next()?;
        let limit = self.limit_of(&key);
        Some(self.make_gate(key, limit))
    }

    /// Stores a reference to a limiter in the tenant, queue or kind that it applies to, if that owner is in use.
    fn link_gate_to_owner(&mut self, number: GateRef) {
        let key = &self.dispatch.gates[number].key;
        let Some(owner) = self.in_use(key) else { return };
        let tenant = &mut self.tenants[key.tenant];
        match key.level {
            LimitLevel::Queue => self.queues[owner.queue()].gate = Some(number),
            LimitLevel::Kind => tenant.kinds[owner.kind()].gate = Some(number),
            _ => {
                tenant.gate = Some(number);
                self.dispatch.gates.tenant_count += 1;
            }
        }
        self.dispatch.gates[number].owner = owner;
        self.hold_gate(number);
    }

    /// Returns the table position of the tenant, queue or kind that a limiter's `key` names, if it is in use.
    pub(crate) fn in_use(&self, key: &GateKey) -> Option<OwnerRef> {
        let tenant = self.tenants.get(key.tenant)?;
        match key.level {
            LimitLevel::Tenant => Some(key.tenant.into()),
            LimitLevel::Queue => tenant.queues.get(&key.name).copied().map(OwnerRef::from),
            LimitLevel::Kind => {
                let kind = tenant.kinds.numbers().get(&key.name).copied();
                kind.filter(|kind| tenant.kinds[*kind].lanes > 0).map(OwnerRef::from)
            }
            LimitLevel::Cluster | LimitLevel::Key => None,
        }
    }

    /// Creates the limiters that a new limit rule requires for the tenants, queues or kinds in use. Scans each of them
    /// once.
    pub(in crate::dispatch) fn make_missing_gates(&mut self, selector: &LimitSelector) {
        let level = selector.level;
        let concerns = |tenant: TenantRef, name: &Name| {
            let owner = &self.tenants[tenant].row.name;
            selector_matches(selector, level, owner, name).then(|| (tenant, name.clone()))
        };
        let missing: Vec<(TenantRef, Name)> = match level {
            LimitLevel::Tenant => {
                let missing = self.tenants.iter().filter(|(_, tenant)| tenant.gate.is_none());
                missing.filter_map(|(number, _)| concerns(number, &"".into())).collect()
            }
            LimitLevel::Queue => {
                let queues = self.queues.iter().filter(|(_, queue)| queue.gate.is_none());
                queues
                    .filter_map(|(_, queue)| concerns(queue.tenant, &queue.name))
                    .collect()
            }
            LimitLevel::Kind => {
                let tenants = self.tenants.iter();
                let kinds =
                    tenants.flat_map(|(number, tenant)| tenant.kinds.iter().map(move |(_, kind)| (number, kind)));
                let missing = kinds.filter(|(_, kind)| kind.lanes > 0 && kind.gate.is_none());
                missing
                    .filter_map(|(tenant, kind)| concerns(tenant, &kind.name))
                    .collect()
            }
            _ => return,
        };
        for (tenant, name) in missing {
            if let Some(gate) = self.find_gate(level, tenant, &name) {
                // The new gate may already be closed.
                self.follow_gate(gate, false);
            }
        }
    }

    /// Unlinks a limiter from a queue or kind that is no longer in use.
    pub(in crate::dispatch) fn leave_gate(&mut self, number: GateRef) {
        self.release_gate(number);
        if let Some(gate) = self.dispatch.gates.slab.get_mut(number) {
            gate.owner = NO_OWNER;
        }
    }

    /// Returns the limit rules that match a limiter's key, most specific first. Only the first one applies.
    pub(crate) fn rules_of<'a>(&'a self, key: &'a GateKey) -> impl Iterator<Item = &'a LimitRule> {
        let tenant = match key.level {
            LimitLevel::Cluster => "",
            _ => &self.tenants[key.tenant].row.name,
        };
        let rules = self.dispatch.rule_set.of(key.level, tenant, &key.name);
        rules.filter(move |rule| self.rule_applies_to(rule, key.tenant))
    }

    /// Returns the rate and concurrency limit of the most specific rule that matches a limiter's key.
    pub(crate) fn limit_of(&self, key: &GateKey) -> Limit {
        Limit::of(self.rules_of(key).next())
    }

    /// Increments a limiter's reference count.
    pub(in crate::dispatch) fn hold_gate(&mut self, number: GateRef) {
        if self.dispatch.gates[number].lanes == 0 {
            self.change_gate(number, |gate| gate.lanes = 1);
        } else {
            self.dispatch.gates[number].lanes += 1;
        }
    }

    /// Decrements a limiter's reference count. At zero, removes the limiter unless it has state to retain.
    pub(in crate::dispatch) fn release_gate(&mut self, number: GateRef) {
        if self.dispatch.gates[number].lanes > 1 {
            self.dispatch.gates[number].lanes -= 1;
            return;
        }
        let now = self.meta.now;
        self.change_gate(number, |gate| {
            gate.lanes = 0;
            // If the gate is shut to save tokens for a job, that job's lane no longer exists.
            gate.clear_shut();
            if let Some(rate) = &gate.limit.rate
                && gcra::full_at(rate, gate.arrival) <= now
            {
                gate.arrival = 0;
            }
        });
        self.drop_gate_if_unused(number);
    }

    /// Removes a limiter if it has no references and no state to retain.
    pub(in crate::dispatch) fn drop_gate_if_unused(&mut self, number: GateRef) {
        let gate = &self.dispatch.gates[number];
        if gate.lanes > 0 || gate.kept() {
            return;
        }
        let row = self.gate_row_key(&gate.key);
        let gates = &mut self.dispatch.gates;
        if let Some(gate) = gates.slab.remove(number) {
            gates.by_key.remove(&gate.key);
            gates.limited -= u32::from(gate.may_refuse());
            gates.marked_count -= usize::from(gate.dirty);
            if gate.written {
                gates.deleted.insert(row);
            }
            if gate.key.level == LimitLevel::Key {
                self.change_overhead(gate.key.tenant, |overhead| overhead.limit_keys -= 1);
            }
        }
    }
}
