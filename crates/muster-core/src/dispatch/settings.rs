//! Updates dispatch state when limit rules or the settings of a tenant, queue or kind change.

use super::gates::{GateKey, Scope};
use super::lane::LaneState;
use super::rule_set::selector_matches;
use crate::collections::refs::{GateRef, LaneRef, LineRef, Position, QueueRef, TenantRef};
use crate::core::Core;
use crate::protocol::command::TenantSettings;
use crate::protocol::ids::Name;
use crate::tenants::limit::{LimitLevel, LimitRule, LimitSelector};

impl Core {
    /// Pauses or resumes a queue. A pause closes the queue's gate (limiter), so its lanes are moved to the wait list
    /// lazily, when they are next selected.
    pub(crate) fn set_queue_paused(&mut self, number: QueueRef, paused: bool, note: Name) {
        let (tenant, name) = (self.queues[number].tenant, self.queues[number].name.clone());
        let gate = self.gate_number(LimitLevel::Queue, tenant, &name);
        let was_closed = self.is_closed(gate);
        let queue = &mut self.queues[number];
        let was_paused = std::mem::replace(&mut queue.paused, paused);
        queue.note = note;
        let count = &mut self.tenants[tenant].paused_queues;
        *count = *count + u32::from(paused) - u32::from(was_paused);
        self.dispatch.gates.count_paused(paused, was_paused);
        self.follow_gate(gate, was_closed);
        self.entry.recheck_shut_gates = true;
    }

    /// Pauses a job kind with the reason `note`, or resumes it if `note` is `None`. As with a queue, a pause closes the
    /// kind's gate (limiter).
    pub(crate) fn set_kind_paused(&mut self, tenant: TenantRef, kind: &Name, note: Option<Name>) {
        let gate = self.gate_number(LimitLevel::Kind, tenant, kind);
        self.change_gate(gate, |gate| gate.paused = note);
        self.drop_gate_if_unused(gate);
        self.entry.recheck_shut_gates = true;
    }

    /// Pauses or resumes a tenant's queue or kind after a pause by pattern has changed.
    pub(crate) fn refresh_pattern_pause(&mut self, level: LimitLevel, tenant: TenantRef, name: &Name) {
        let key = GateKey::own(level, tenant, name.clone());
        if self.in_use(&key).is_some() || self.dispatch.gates.number(&key).is_some() {
            let (gate, note) = (
                self.gate_number(level, tenant, name),
                self.pattern_pause(level, tenant, name),
            );
            self.change_gate(gate, |gate| gate.pattern_pause = note);
            self.entry.recheck_shut_gates = true;
        }
    }

    /// Suspends a tenant with the reason `note`, or resumes it if `note` is `None`. A suspension closes the tenant's
    /// gate (limiter), so none of its jobs start.
    pub(crate) fn pause_tenant(&mut self, tenant: TenantRef, note: Option<Name>) {
        if note.is_none() && self.tenants[tenant].gate.is_none() {
            return;
        }
        let gate = self.gate_number(LimitLevel::Tenant, tenant, &"".into());
        self.change_gate(gate, |gate| gate.paused = note);
        self.entry.recheck_shut_gates = true;
    }

    /// Sets a queue's fair-share weight, or removes the weight if `weight` is 0. A weighted queue has its own share of
    /// the tenant's time; all other queues use one common share.
    pub(crate) fn apply_queue_weight(&mut self, number: QueueRef, weight: u32) {
        self.reweigh_line(number, weight);
        let queue = &mut self.queues[number];
        queue.weight = weight;
        let (tenant, name) = (queue.tenant, queue.name.clone());
        let weighted = &mut self.tenants[tenant].weighted;
        if weight == 0 {
            weighted.remove(&name);
            self.forget_line(tenant, &name);
        } else {
            weighted.insert(name, number);
        }
        let line = self.line_of(number);
        for i in 0..self.queues[number].lanes.len() {
            self.move_line(self.queues[number].lanes[i], line);
        }
    }

    /// Moves a lane's jobs to another fair-share group (line) of their tenant, after their queue has gained or lost a
    /// weight.
    fn move_line(&mut self, number: LaneRef, line: LineRef) {
        let lane = &self.dispatch.lanes[number];
        let (before, slots, lane_state) = (lane.line, lane.slots, lane.state);
        if before == line {
            return;
        }
        let Some(turn) = lane.head else {
            self.dispatch.lanes[number].line = line;
            return;
        };
        let classes = lane.classes.clone();
        match lane_state {
            LaneState::Ready => {
                for class in &classes {
                    self.move_head(*class, number, Some(turn), None);
                }
                self.dispatch.lanes[number].line = line;
                for class in &classes {
                    self.move_head(*class, number, None, Some(turn));
                }
            }
            LaneState::Parked(gate) => {
                let wait_list = &mut self.dispatch.gates[gate].wait_list;
                for class in &classes {
                    wait_list.remove((*class, slots, before), turn, number);
                    wait_list.insert((*class, slots, line), turn, number);
                }
                self.dispatch.lanes[number].line = line;
            }
            LaneState::ExceedsBurst(_) => self.dispatch.lanes[number].line = line,
        }
        // In the wait lists of open gates, the lane may have represented other lanes, or may now need a representative
        // itself.
        self.wake_wait_lists_of(number);
    }

    /// Replaces a tenant's settings, and updates its fair shares, its slot guarantee and the order of its jobs.
    pub(crate) fn set_tenant_settings(&mut self, number: TenantRef, settings: TenantSettings) {
        self.reweigh_tenant(number, settings.weight);
        let was_below = self.is_below_guarantee(number);
        let tenant = &mut self.tenants[number];
        let reordered = tenant.row.settings.aging != settings.aging;
        let is_reweighed = tenant.row.settings.weight != settings.weight;
        tenant.row.settings = settings;
        if is_reweighed {
            self.reweigh_members(number);
        }
        self.guarantee_changed(number, was_below);
        self.mark_tenant(number);
        if reordered {
            let queues: Vec<QueueRef> = self.tenants[number].queues.values().copied().collect();
            for queue in queues {
                for i in 0..self.queues[queue].lanes.len() {
                    self.refresh_lane(self.queues[queue].lanes[i]);
                }
            }
        }
    }

    /// Adds a limit rule, replacing any rule with the same selector.
    pub(crate) fn add_rule(&mut self, rule: LimitRule) {
        let selector = rule.selector.clone();
        self.dispatch.rule_set.insert(rule);
        self.refresh_limits(&selector);
        if !selector.shared {
            self.make_missing_gates(&selector);
        }
    }

    /// Removes a limit rule. Returns false if the rule did not exist.
    pub(crate) fn remove_rule(&mut self, selector: &LimitSelector) -> bool {
        let removed = self.dispatch.rule_set.remove(selector).is_some();
        if removed {
            self.refresh_limits(selector);
        }
        removed
    }

    /// Looks up the applicable limit rule again for every limiter that `selector` matches. Scans all limiters once.
    fn refresh_limits(&mut self, selector: &LimitSelector) {
        let gates = self.dispatch.gates.iter_from(GateRef::FIRST);
        let affected = gates.filter(|(_, gate)| {
            if selector.shared || gate.key.scope != Scope::Own {
                return selector.shared && gate.is_shared_limiter();
            }
            let tenant = match gate.key.level {
                LimitLevel::Cluster => "",
                _ => &self.tenants[gate.key.tenant].row.name,
            };
            selector_matches(selector, gate.key.level, tenant, &gate.key.name)
        });
        for number in affected.map(|(number, _)| number).collect::<Vec<_>>() {
            self.refresh_limit(number);
        }
        if selector.shared {
            self.relink_shared_limits();
        }
        self.entry.recheck_shut_gates = true;
    }
}
