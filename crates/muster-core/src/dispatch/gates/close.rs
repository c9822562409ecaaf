//! Closes and reopens gates.

use super::gate::{Gate, GateKey};
use crate::collections::refs::{GateRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{JobId, Name, TenantId, Timestamp};
use crate::protocol::reply::Event;
use crate::tenants::gcra;
use crate::tenants::limit::LimitLevel;

impl Core {
    /// This job's start would have come too early: nothing starts here before `at`, unless the job is gone.
    pub(crate) fn shut(&mut self, number: GateRef, at: Timestamp, job: JobId) {
        let digest = self.dispatch.gates[number].digest;
        self.effects.note(Effect::Shut, digest, at);
        self.change_gate(number, |gate| {
            gate.shut_until = at;
            gate.shut_for = Some(job);
        });
        self.announce_closed(number, at, false);
    }

    /// A job of the lane is gone, or may not come next any more: gates that are shut for it open.
    pub(in crate::dispatch) fn unshut_for(&mut self, job: JobId, lane: LaneRef) {
        let mut at = 0;
        while let Some((gate, _)) = self.next_gate(&self.dispatch.lanes[lane], &mut at) {
            if self.dispatch.gates[gate].shut_for == Some(job) {
                self.change_gate(gate, Gate::unshut);
            }
        }
    }

    /// Opens gates that are shut for jobs which could not start anyway: nobody accepts them any more, their queue or kind is
    /// paused, or they cost more than a new rule admits. Looks at all gates that are shut, once an entry, if something in it may have led to that.
    pub(crate) fn unshut_for_stuck(&mut self) {
        if !std::mem::take(&mut self.entry.may_stick) {
            return;
        }
        let mut stuck: Vec<GateRef> = self.dispatch.gates.shut.iter().copied().collect();
        stuck.retain(|gate| !self.is_shut_for_one_that_may_start(*gate));
        // Numbers of gates differ after a restore; their keys do not.
        stuck.sort_by(|a, b| self.dispatch.gates[*a].key.cmp(&self.dispatch.gates[*b].key));
        for gate in stuck {
            self.change_gate(gate, Gate::unshut);
        }
    }

    /// Whether the gate is shut, and the job it is shut for waits and would start if there were tokens and a free slot.
    pub(super) fn is_shut_for_one_that_may_start(&self, gate: GateRef) -> bool {
        let job = self.dispatch.gates[gate].shut_for.and_then(|id| self.live_number(id));
        job.is_some_and(|job| {
            let lane = &self.dispatch.lanes[self.jobs[job].lane];
            self.jobs[job].state == JobState::Available
                && !lane.classes.is_empty()
                && !self.gates_of(lane).any(|(gate, cost)| {
                    let gate = &self.dispatch.gates[gate];
                    self.is_paused(gate) || gate.never(cost)
                })
        })
    }

    /// A worker says that nothing should start here before `at`.
    pub(crate) fn throttle(&mut self, number: GateRef, at: Timestamp) {
        let digest = self.dispatch.gates[number].digest;
        self.effects.note(Effect::Throttled, digest, at);
        let until = self.dispatch.gates[number].throttled_until.max(at);
        self.change_gate(number, |gate| gate.throttled_until = until);
        self.announce_closed(number, until, true);
    }

    fn announce_closed(&mut self, number: GateRef, until: Timestamp, throttled: bool) {
        let key = &self.dispatch.gates[number].key;
        self.entry.events.push(Event::LimitClosed {
            level: key.level,
            tenant: self.gate_tenant(key),
            name: key.name.clone(),
            until,
            throttled,
        });
    }

    /// A worker's word that a limit key is throttled counts no longer.
    pub(crate) fn open_key_gate(&mut self, tenant: TenantRef, name: Name) {
        let level = LimitLevel::Key;
        if let Some(number) = self.dispatch.gates.number(&GateKey { level, tenant, name })
            && self.dispatch.gates[number].throttled_until != 0
        {
            self.effects
                .note(Effect::KeyOpened, self.dispatch.gates[number].digest, 0);
            self.change_gate(number, |gate| gate.throttled_until = 0);
            self.drop_gate_if_new(number);
        }
    }

    /// Clears the rate usage and throttling of the gates of a tenant that has no jobs.
    pub(crate) fn reset_gates_of(&mut self, tenant: TenantId) {
        let gates = self.dispatch.gates.slab.iter().map(|(_, gate)| gate);
        let owned = gates.filter(|gate| gate.kept() && self.gate_tenant(&gate.key) == tenant);
        // Positions differ between replicas, so the gates are visited in the order of their keys.
        let mut keys: Vec<GateKey> = owned.map(|gate| gate.key.clone()).collect();
        keys.sort_unstable();
        for key in keys {
            let Some(number) = self.dispatch.gates.number(&key) else {
                continue;
            };
            self.change_gate(number, |gate| {
                gate.unshut();
                (gate.arrival, gate.throttled_until) = (0, 0);
            });
            self.drop_gate_if_new(number);
        }
    }

    /// The time of the first gate with a timer has come.
    pub(crate) fn open_due_gate(&mut self) {
        let Some((_, key)) = self.dispatch.gates.timers.pop_first() else {
            return;
        };
        let Some(number) = self.dispatch.gates.number(&key) else {
            return;
        };
        let now = self.meta.now;
        self.dispatch.gates[number].timer = 0;
        self.change_gate(number, |gate| {
            // A gate that only waited to be forgotten is full by now.
            if gate.closed_until() == 0 {
                gate.arrival = 0;
            }
            if gate.shut_until <= now {
                gate.unshut();
            }
            if gate.throttled_until <= now {
                gate.throttled_until = 0;
            }
        });
        self.drop_gate_if_new(number);
    }

    /// Changes what decides whether the gate refuses, and does what follows from it.
    pub(in crate::dispatch) fn change_gate(&mut self, number: GateRef, change: impl FnOnce(&mut Gate)) {
        let was_closed = self.is_closed(number);
        let gates = &mut self.dispatch.gates;
        let gate = &mut gates.slab[number];
        let (may_refuse, timer) = (gate.may_refuse(), gate.timer);
        change(gate);
        let due = gate.due();
        if gate.shut_for.is_some() {
            gates.shut.insert(number);
        } else {
            gates.shut.remove(&number);
        }
        if due != timer {
            gate.timer = due;
            let key = gate.key.clone();
            if timer != 0 {
                gates.timers.remove(&(timer, key.clone()));
            }
            if due != 0 {
                gates.timers.insert((due, key));
            }
        }
        match (may_refuse, gate.may_refuse()) {
            (false, true) => gates.limited += 1,
            (true, false) => gates.limited -= 1,
            _ => {}
        }
        gates.note(number);
        self.follow_gate(number, was_closed);
    }

    /// Call after a gate may have opened or closed, with how it stood before.
    pub(in crate::dispatch) fn follow_gate(&mut self, number: GateRef, was_closed: bool) {
        let closed = self.is_closed(number);
        let gate = &self.dispatch.gates[number];
        match gate.key.level {
            LimitLevel::Cluster if was_closed && !closed => self.heat_all(),
            LimitLevel::Cluster => {}
            LimitLevel::Tenant => self.refresh_tenant(gate.key.tenant, !was_closed),
            _ if !closed => self.refill(number),
            _ => {}
        }
    }

    /// The rule book may have another limit for the name.
    pub(in crate::dispatch) fn refresh_limit(&mut self, number: GateRef) {
        let gate = &self.dispatch.gates[number];
        let (old, new) = (gate.limit, self.limit_of(&gate.key));
        if old == new {
            return;
        }
        let now = self.meta.now;
        self.change_gate(number, |gate| {
            gate.limit = new;
            if old.rate != new.rate {
                // If the new rate refuses as well, it shuts the gate again when it is tried.
                gate.arrival = gcra::convert(old.rate.as_ref(), new.rate.as_ref(), gate.arrival, now);
                gate.unshut();
            }
        });
        while let Some(lane) = self.dispatch.gates[number].room.never.first().copied() {
            self.show(lane);
        }
        self.drop_gate_if_new(number);
    }
}
