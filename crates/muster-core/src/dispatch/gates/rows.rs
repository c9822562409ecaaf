//! Converts limiters (gates) to and from stored rows, and tracks which of them have changed since the last checkpoint.

use super::Gates;
use super::gate::{GateKey, Scope};
use crate::collections::refs::{GateRef, Position, TenantRef};
use crate::core::Core;
use crate::protocol::ids::TenantId;
use crate::storage::dirty::put_or_delete;
use crate::storage::gate_row::{GateRow, SharedGateRow};
use crate::storage::restore::{RestoreError, wrong};
use crate::storage::row::{Changes, Row, RowKey};
use crate::tenants::limit::LimitLevel;

impl Gates {
    /// Marks a limiter as changed, so that the next checkpoint writes its row, or deletes the row if it has no state to
    /// retain. A limiter that neither has nor needs a row is not marked.
    pub(super) fn note(&mut self, number: GateRef) {
        let gate = &mut self.slab[number];
        let wanted = gate.kept() || gate.written;
        if wanted && !gate.dirty {
            self.marked.push(number);
            self.marked_count += 1;
        } else if !wanted && gate.dirty {
            self.marked_count -= 1;
        }
        gate.dirty = wanted;
    }

    /// Marks all limiters as unchanged after a restore, when every limiter with state to retain already has a stored
    /// row.
    pub(in crate::dispatch) fn mark_all_written(&mut self) {
        let kept = self.slab.iter().filter(|(_, gate)| gate.kept());
        for number in kept.map(|(gate, _)| gate).collect::<Vec<_>>() {
            let gate = &mut self.slab[number];
            gate.dirty = false;
            gate.written = true;
        }
        self.marked.clear();
        self.marked_count = 0;
    }

    /// Compacts the list of limiters that have changed since the last checkpoint, if it has too many stale entries.
    pub(in crate::dispatch) fn compact_marks(&mut self) {
        if self.marked.len() > 2 * self.marked_count + 4096 {
            let gates = &self.slab;
            self.marked
                .retain(|number| gates.get(*number).is_some_and(|gate| gate.dirty));
            self.marked.sort_unstable();
            self.marked.dedup();
        }
    }

    /// Returns the number of limiter rows that the next checkpoint must write or delete, as `take_gates` would produce
    /// them.
    pub(in crate::dispatch) fn changes_len(&self) -> usize {
        self.marked_count + self.deleted.len()
    }

    #[cfg(test)]
    pub(crate) fn marked(&self) -> &[GateRef] {
        &self.marked
    }
}

impl Core {
    pub(super) fn gate_row_key(&self, key: &GateKey) -> RowKey {
        let (level, tenant, name) = (key.level, self.gate_tenant(key), key.name.clone());
        match key.pattern() {
            None => RowKey::Gate(level, tenant, name),
            Some(tenants) => RowKey::SharedGate(level, tenant, tenants.clone(), name),
        }
    }

    /// Returns the id of the tenant that a limiter belongs to, or 0 for the cluster-wide limiter and shared limiters.
    pub(super) fn gate_tenant(&self, key: &GateKey) -> TenantId {
        match (key.level, &key.scope) {
            (LimitLevel::Cluster, _) | (_, Scope::Shared(_)) => TenantId(0),
            _ => self.tenants[key.tenant].row.id,
        }
    }

    /// Returns the stored form of a limiter, or `None` if it has no state to retain.
    fn gate_row(&self, number: GateRef) -> Option<Row> {
        let gate = self.dispatch.gates.slab.get(number).filter(|gate| gate.kept())?;
        let row = GateRow {
            level: gate.key.level,
            tenant: self.gate_tenant(&gate.key),
            name: gate.key.name.clone(),
            arrival: gate.arrival,
            shut_until: gate.shut_until,
            shut_for: gate.shut_for,
            throttled_until: gate.throttled_until,
            paused: gate.paused.clone(),
            overtaking: gate.overtaking.clone(),
        };
        Some(match gate.key.pattern() {
            None => Row::Gate(row),
            Some(tenants) => Row::SharedGate(Box::new(SharedGateRow {
                gate: row,
                tenants: tenants.clone(),
                order: gate.sharing().order,
            })),
        })
    }

    /// Returns the stored form of every limiter that has state to retain.
    pub(crate) fn gate_rows(&self) -> impl Iterator<Item = Row> {
        let numbers = self.dispatch.gates.slab.iter().map(|(number, _)| number);
        numbers.filter_map(move |number| self.gate_row(number))
    }

    /// Moves the limiter rows that have changed since the last checkpoint into `changes`.
    pub(in crate::dispatch) fn take_gates(&mut self, changes: &mut Changes) {
        self.dispatch.gates.marked_count = 0;
        for number in std::mem::take(&mut self.dispatch.gates.marked) {
            if self.dispatch.gates.slab.get(number).is_none_or(|gate| !gate.dirty) {
                continue;
            }
            let row = self.gate_row(number);
            let gate = &mut self.dispatch.gates[number];
            gate.dirty = false;
            gate.written = row.is_some();
            let key = gate.key.clone();
            put_or_delete(changes, row, || self.gate_row_key(&key));
        }
        changes.delete.extend(std::mem::take(&mut self.dispatch.gates.deleted));
    }

    /// Restores a limiter from its stored row.
    pub(crate) fn restore_gate(&mut self, row: GateRow) -> Result<(), RestoreError> {
        let tenant = match row.level {
            LimitLevel::Cluster => TenantRef::FIRST,
            _ => self.number_of(row.tenant, "a limiter")?,
        };
        let number = self.gate_number(row.level, tenant, &row.name);
        self.restore_gate_state(number, row)
    }

    /// Restores a shared limiter or one of its members from its stored row.
    pub(crate) fn restore_shared_gate(&mut self, row: SharedGateRow) -> Result<(), RestoreError> {
        let (level, name) = (row.gate.level, row.gate.name.clone());
        let number = self.gate_with_key(match row.gate.tenant {
            TenantId(0) => GateKey::shared(level, row.tenants, name),
            tenant => {
                GateKey::own(level, self.number_of(tenant, "a limiter")?, name).within(Scope::Member(row.tenants))
            }
        });
        self.change_gate(number, |gate| gate.sharing_mut().order = row.order);
        self.restore_gate_state(number, row.gate)
    }

    fn restore_gate_state(&mut self, number: GateRef, row: GateRow) -> Result<(), RestoreError> {
        if row.arrival != 0 && self.dispatch.gates[number].limit.rate.is_none() {
            return wrong(format!(
                "the limiter of {} {:?} has rate usage, but no rule gives it a rate",
                row.level.as_str(),
                row.name
            ));
        }
        if row.paused.is_some() && !matches!(row.level, LimitLevel::Kind | LimitLevel::Tenant) {
            return wrong(format!(
                "the limiter of {} {:?} is paused, but only kinds and tenants can be paused",
                row.level.as_str(),
                row.name
            ));
        }
        self.change_gate(number, |gate| {
            gate.arrival = row.arrival;
            gate.shut_until = row.shut_until;
            gate.shut_for = row.shut_for;
            gate.throttled_until = row.throttled_until;
            gate.paused.clone_from(&row.paused);
            gate.overtaking.clone_from(&row.overtaking);
        });
        if row.paused.is_some() && row.level == LimitLevel::Kind {
            self.tenants[self.dispatch.gates[number].key.tenant]
                .paused_kinds
                .insert(row.name);
        }
        Ok(())
    }
}
