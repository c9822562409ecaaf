//! Creates and removes limiters (gates), and resolves the limit rules that apply to them.

use super::gate::{CLUSTER, Gate, GateKey, Limit, NO_OWNER, Scope};
use crate::collections::refs::{GateRef, OwnerRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::rule_set::selector_matches;
use crate::memory::SHARED_LIMIT_MEMORY;
use crate::protocol::ids::Name;
use crate::storage::gate_row::SharedOrder;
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
        self.gate_with_key(GateKey::own(level, tenant, name.clone()))
    }

    /// Returns the table position of a limiter, creating the limiter if necessary.
    pub(super) fn gate_with_key(&mut self, key: GateKey) -> GateRef {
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
        if key.scope == Scope::Own {
            gate.pattern_pause = self.pattern_pause(key.level, key.tenant, &key.name);
        } else if gate.is_member() {
            let limiter = self.gate_with_key(key.of_limiter());
            self.hold_gate(limiter);
            gate.sharing_mut().limiter = limiter;
        }
        self.dispatch.gates.limited += u32::from(gate.may_refuse());
        let number = self.dispatch.gates.slab.insert(gate);
        self.count_gate(&key, 1);
        self.dispatch.gates.by_key.insert(key, number);
        self.link_gate_to_owner(number);
        self.dispatch.gates.note(number);
        number
    }

    /// Counts a gate that was created (`sign` is 1) or removed (-1), and charges it to its tenant.
    fn count_gate(&mut self, key: &GateKey, sign: i32) {
        let gates = &mut self.dispatch.gates;
        if key.scope != Scope::Own {
            gates.shared_count = gates.shared_count.saturating_add_signed(sign);
        }
        let sign = i64::from(sign);
        match key.scope {
            Scope::Own if key.level == LimitLevel::Key => self.change_overhead(key.tenant, |overhead| {
                overhead.limit_keys = overhead.limit_keys.saturating_add_signed(sign);
            }),
            Scope::Member(_) => self.change_overhead(key.tenant, |overhead| {
                overhead.lane_memory =
                    (overhead.lane_memory).saturating_add_signed(sign * SHARED_LIMIT_MEMORY.cast_signed());
            }),
            _ => {}
        }
    }

    /// Links a tenant, queue or kind that has come into use to its limiter, and returns the limiter. Most have none: a
    /// limiter exists only if a limit rule or a pause by pattern matches the name, or it has state to retain.
    pub(crate) fn find_gate(&mut self, level: LimitLevel, tenant: TenantRef, name: &Name) -> Option<GateRef> {
        let key = GateKey::own(level, tenant, name.clone());
        if let Some(number) = self.dispatch.gates.by_key.get(&key).copied() {
            self.link_gate_to_owner(number);
            return Some(number);
        }
        if self.rules_of(&key).next().is_none() {
            self.pattern_pause(level, tenant, name)?;
        }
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
        self.list_heads(number);
        self.hold_gate(number);
    }

    /// Returns the table position of the tenant, queue or kind that a limiter's `key` names, if it is in use.
    pub(crate) fn in_use(&self, key: &GateKey) -> Option<OwnerRef> {
        let tenant = self.tenants.get(key.tenant).filter(|_| key.scope == Scope::Own)?;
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
        let rule_set = &self.dispatch.rule_set;
        let (own, shared) = match &key.scope {
            Scope::Own => (Some(rule_set.of(key.level, tenant, &key.name)), None),
            Scope::Shared(tenants) => (None, Some(rule_set.shared_by(key.level, tenants, &key.name))),
            Scope::Member(_) => (None, None),
        };
        let own = own.into_iter().flatten();
        own.filter(move |rule| self.rule_applies_to(rule, key.tenant))
            .chain(shared.into_iter().flatten())
    }

    /// Returns the rate and concurrency limit of the most specific rule that matches a limiter's key.
    pub(crate) fn limit_of(&self, key: &GateKey) -> Limit {
        Limit::of(self.rules_of(key).next())
    }

    /// Increments a limiter's reference count.
    pub(in crate::dispatch) fn hold_gate(&mut self, number: GateRef) {
        if self.dispatch.gates[number].lanes == 0 {
            self.change_gate(number, |gate| {
                gate.lanes = 1;
                if gate.is_member() {
                    gate.sharing_mut().order.timer = 0;
                }
            });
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
            gate.overtaking = None;
            if let Some(rate) = &gate.limit.rate
                && gcra::full_at(rate, gate.arrival) <= now
            {
                gate.arrival = 0;
            }
            if gate.is_shared_limiter() {
                gate.sharing_mut().order = SharedOrder::INITIAL;
            }
        });
        if self.dispatch.gates[number].is_member() {
            self.review_idle_member(number);
        }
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
            self.count_gate(&gate.key, -1);
            if gate.is_member() {
                self.release_gate(gate.sharing().limiter);
            }
        }
    }
}
