//! Creates and removes gates, and resolves the limits that apply to them.

use super::gate::{CLUSTER, Gate, GateKey, Limit, NOBODY};
use crate::collections::refs::{GateRef, OwnerRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::rule_set::is_for;
use crate::protocol::ids::Name;
use crate::tenants::gcra;
use crate::tenants::limit::{LimitLevel, LimitRule, LimitSelector};

impl Core {
    /// Makes the gate of the whole cluster, the first of all.
    pub(crate) fn make_cluster_gate(&mut self) {
        let cluster = self.gate_number(LimitLevel::Cluster, TenantRef::FIRST, &"".into());
        self.hold_gate(cluster);
        debug_assert_eq!(cluster, CLUSTER);
    }

    /// The gate of a name; made if it is not there.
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
        let back = self.dispatch.gates.deleted.remove(&self.gate_row_key(&key));
        gate.written = back;
        self.dispatch.gates.limited += u32::from(gate.may_refuse());
        let number = self.dispatch.gates.slab.insert(gate);
        self.dispatch.gates.by_key.insert(key, number);
        self.show_gate(number);
        self.dispatch.gates.note(number);
        number
    }

    /// Lets a tenant, queue or kind that comes into use find its gate. There is one only if a rule is for the name, or if something about it is
    /// remembered: most have none.
    pub(crate) fn find_gate(&mut self, level: LimitLevel, tenant: TenantRef, name: &Name) -> Option<GateRef> {
        let key = GateKey {
            level,
            tenant,
            name: name.clone(),
        };
        if let Some(number) = self.dispatch.gates.by_key.get(&key).copied() {
            self.show_gate(number);
            return Some(number);
        }
        self.rules_of(&key).next()?;
        let limit = self.limit_of(&key);
        Some(self.make_gate(key, limit))
    }

    /// Tells the tenant, queue or kind of a gate, if it is in use, where its gate is.
    fn show_gate(&mut self, number: GateRef) {
        let key = &self.dispatch.gates[number].key;
        let Some(owner) = self.in_use(key) else { return };
        let tenant = &mut self.tenants[key.tenant];
        match key.level {
            LimitLevel::Queue => self.queues[owner.queue()].gate = Some(number),
            LimitLevel::Kind => tenant.kinds[owner.kind()].gate = Some(number),
            _ => {
                tenant.gate = Some(number);
                self.dispatch.gates.of_tenants += 1;
            }
        }
        self.dispatch.gates[number].owner = owner;
        self.hold_gate(number);
    }

    /// Number of the tenant, queue or kind of this name, if it is in use.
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

    /// Makes the gates that tenants, queues and kinds in use need for a new rule; looks at each of them once.
    pub(in crate::dispatch) fn make_missing_gates(&mut self, selector: &LimitSelector) {
        let level = selector.level;
        let concerns = |tenant: TenantRef, name: &Name| {
            let owner = &self.tenants[tenant].row.name;
            is_for(selector, level, owner, name).then(|| (tenant, name.clone()))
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
                // It may be closed from the start.
                self.follow_gate(gate, false);
            }
        }
    }

    /// A queue or kind is no longer in use.
    pub(in crate::dispatch) fn leave_gate(&mut self, number: GateRef) {
        self.release_gate(number);
        if let Some(gate) = self.dispatch.gates.slab.get_mut(number) {
            gate.owner = NOBODY;
        }
    }

    /// The rules for a name, the one that applies first.
    pub(crate) fn rules_of<'a>(&'a self, key: &'a GateKey) -> impl Iterator<Item = &'a LimitRule> {
        let tenant = match key.level {
            LimitLevel::Cluster => "",
            _ => &self.tenants[key.tenant].row.name,
        };
        self.dispatch.book.of(key.level, tenant, &key.name)
    }

    /// The limit that the rule book has for a name.
    pub(crate) fn limit_of(&self, key: &GateKey) -> Limit {
        Limit::of(self.rules_of(key).next())
    }

    /// Something leads through the gate.
    pub(in crate::dispatch) fn hold_gate(&mut self, number: GateRef) {
        if self.dispatch.gates[number].lanes == 0 {
            self.change_gate(number, |gate| gate.lanes = 1);
        } else {
            self.dispatch.gates[number].lanes += 1;
        }
    }

    /// Something leads through the gate no longer. Without any it goes, unless there is something to remember.
    pub(in crate::dispatch) fn release_gate(&mut self, number: GateRef) {
        if self.dispatch.gates[number].lanes > 1 {
            self.dispatch.gates[number].lanes -= 1;
            return;
        }
        let now = self.meta.now;
        self.change_gate(number, |gate| {
            gate.lanes = 0;
            // It was shut for a lane that is gone.
            gate.unshut();
            if let Some(rate) = &gate.limit.rate
                && gcra::full_at(rate, gate.arrival) <= now
            {
                gate.arrival = 0;
            }
        });
        self.drop_gate_if_new(number);
    }

    /// Frees a gate that nothing leads through and that is as new.
    pub(in crate::dispatch) fn drop_gate_if_new(&mut self, number: GateRef) {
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
        }
    }
}
