//! Closes and reopens gates: the limiters that stop jobs from starting because of a rate, a concurrency limit, a
//! throttle or a pause.

use super::gate::{Gate, GateKey, Scope};
use crate::collections::refs::{GateRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{JobId, Millis, Name, TenantId, Timestamp};
use crate::protocol::reply::Event;
use crate::storage::gate_row::SharedOrder;
use crate::tenants::gcra;
use crate::tenants::limit::LimitLevel;

impl Core {
    /// Shuts a limiter because its rate has rejected `job`, so that tokens accumulate for that job. No job that the
    /// limiter covers starts before `at`, unless `job` is removed or can no longer start. A shared limiter is shut for
    /// its first member instead of a job.
    pub(crate) fn shut(&mut self, number: GateRef, at: Timestamp, job: Option<JobId>) {
        let digest = self.dispatch.gates[number].digest;
        self.effects.note(Effect::Shut, digest, at);
        self.change_gate(number, |gate| {
            gate.clear_shut();
            gate.shut_until = at;
            gate.shut_for = job;
        });
        self.emit_limit_closed(number, at, false);
    }

    /// Reopens the limiters that are shut or booked for `job`, because the job was removed or may no longer be next.
    pub(in crate::dispatch) fn reopen_gates_shut_for(&mut self, job: JobId, lane: LaneRef) {
        let mut at = 0;
        while let Some((gate, _)) = self.next_gate(&self.dispatch.lanes[lane], &mut at) {
            if self.dispatch.gates[gate].shut_for == Some(job) {
                self.change_gate(gate, Gate::clear_shut);
            }
            if self.dispatch.gates[gate].booking().is_some_and(|it| it.job == job) {
                self.withdraw_booking(gate);
            }
        }
    }

    /// Reopens the limiters that are shut or booked for jobs that cannot start anyway: no worker accepts
    /// them, their queue or kind is paused, or they cost more than a new rule admits.
    ///
    /// Scans all shut limiters once per log entry, but only if the entry made a change that could have had this effect.
    pub(crate) fn reopen_gates_of_stuck_jobs(&mut self) {
        if !std::mem::take(&mut self.entry.recheck_shut_gates) {
            return;
        }
        self.end_futile_bookings();
        let mut stuck: Vec<GateRef> = self.dispatch.gates.shut.iter().copied().collect();
        stuck.retain(|gate| !self.is_shut_for_startable_job(*gate));
        // Sort by key, because the table positions of gates can differ after a restore.
        stuck.sort_by(|a, b| self.dispatch.gates[*a].key.cmp(&self.dispatch.gates[*b].key));
        for gate in stuck {
            self.change_gate(gate, Gate::clear_shut);
        }
    }

    /// Returns whether a rate limiter is shut to save tokens for an available job that would start if there were enough
    /// tokens and free slots.
    pub(super) fn is_shut_for_startable_job(&self, gate: GateRef) -> bool {
        self.lane_of_shut_job(gate).is_some_and(|lane| self.is_startable(lane))
    }

    /// Returns whether a worker accepts a lane's jobs, and they are neither paused nor too costly.
    pub(super) fn is_startable(&self, lane: LaneRef) -> bool {
        let lane = &self.dispatch.lanes[lane];
        !lane.classes.is_empty()
            && !self.gates_of(lane).any(|(gate, cost)| {
                let gate = &self.dispatch.gates[gate];
                self.is_paused(gate) || gate.exceeds_burst(cost)
            })
    }

    /// Returns the lane of the job for which a gate is shut, if that job is available.
    pub(super) fn lane_of_shut_job(&self, gate: GateRef) -> Option<LaneRef> {
        let gate = &self.dispatch.gates[gate];
        match gate.shut_for.and_then(|id| self.resident_number(id)) {
            Some(job) => (self.jobs[job].state == JobState::Available).then_some(self.jobs[job].lane),
            None => gate.shut_lane,
        }
    }

    /// Records the lane of a cold job in the limiters that are shut for it.
    pub(crate) fn set_shut_lane(&mut self, job: JobId, lane: LaneRef) {
        let mut at = 0;
        while let Some((gate, _)) = self.next_gate(&self.dispatch.lanes[lane], &mut at) {
            if self.dispatch.gates[gate].shut_for == Some(job) {
                self.dispatch.gates[gate].shut_lane = Some(lane);
            }
        }
    }

    /// Returns the jobs for which rate limiters are saving tokens.
    pub(crate) fn jobs_of_shut_gates(&self) -> Vec<JobId> {
        let gates = &self.dispatch.gates;
        gates.shut.iter().filter_map(|gate| gates[*gate].shut_for).collect()
    }

    /// Stops the jobs that a limiter covers from starting until `at`, because a worker reported that it was throttled.
    pub(crate) fn throttle(&mut self, number: GateRef, at: Timestamp) {
        let digest = self.dispatch.gates[number].digest;
        self.effects.note(Effect::Throttled, digest, at);
        let until = self.dispatch.gates[number].throttled_until.max(at);
        self.change_gate(number, |gate| gate.throttled_until = until);
        self.emit_limit_closed(number, until, true);
    }

    /// Stops a tenant's jobs, or those of one kind, from starting for a while or until `resume_starts`. Workers can
    /// throttle only limit keys, so this is the only reason why such a limiter is throttled.
    pub(crate) fn pause_starts(&mut self, tenant: TenantRef, kind: Option<&Name>, duration: Millis) {
        let gate = match kind {
            Some(kind) => self.gate_number(LimitLevel::Kind, tenant, kind),
            None => self.gate_number(LimitLevel::Tenant, tenant, &"".into()),
        };
        let until = self.meta.now.saturating_add(duration);
        self.effects
            .note(Effect::Throttled, self.dispatch.gates[gate].digest, until);
        self.change_gate(gate, |gate| gate.throttled_until = until);
    }

    /// Returns whether `pause_starts` has closed the limiter of a tenant or kind.
    pub(crate) fn is_paced(&self, gate: Option<GateRef>) -> bool {
        gate.is_some_and(|gate| self.dispatch.gates[gate].throttled_until != 0)
    }

    pub(crate) fn are_starts_paused(&self, lane: LaneRef) -> bool {
        let lane = &self.dispatch.lanes[lane];
        let tenant = &self.tenants[lane.tenant];
        self.is_paced(tenant.gate) || self.is_paced(tenant.kinds[lane.kind].gate)
    }

    pub(crate) fn resume_starts(&mut self, gate: Option<GateRef>) {
        if let Some(gate) = gate.filter(|_| self.is_paced(gate)) {
            self.change_gate(gate, |gate| gate.throttled_until = 0);
        }
    }

    fn emit_limit_closed(&mut self, number: GateRef, until: Timestamp, throttled: bool) {
        let key = &self.dispatch.gates[number].key;
        self.entry.events.push(Event::LimitClosed {
            level: key.level,
            tenant: self.gate_tenant(key),
            name: key.name.clone(),
            until,
            throttled,
        });
    }

    /// Lifts the throttle that a worker reported for a limit key.
    pub(crate) fn open_key_gate(&mut self, key: &GateKey) {
        if let Some(number) = self.dispatch.gates.number(key)
            && self.dispatch.gates[number].throttled_until != 0
        {
            self.effects
                .note(Effect::KeyOpened, self.dispatch.gates[number].digest, 0);
            self.change_gate(number, |gate| gate.throttled_until = 0);
            self.drop_gate_if_unused(number);
        }
    }

    /// Clears the rate usage and throttling of all limiters of a tenant that has no jobs.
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
                gate.clear_shut();
                (gate.arrival, gate.throttled_until, gate.overtaking) = (0, 0, None);
                if let Some(sharing) = &mut gate.sharing {
                    sharing.order = SharedOrder::INITIAL;
                }
            });
            self.drop_gate_if_unused(number);
        }
    }

    /// Fires the earliest limiter timer, which either lets the blocked jobs start again or removes an unused limiter.
    /// Returns false if that timer is not due.
    pub(crate) fn open_due_gate(&mut self) -> bool {
        let (gates, now) = (&mut self.dispatch.gates, self.meta.now);
        if gates.first_timer().is_none_or(|at| at > now) {
            return false;
        }
        let Some(number) = gates.timers.pop_first().and_then(|(_, key)| gates.number(&key)) else {
            return true;
        };
        self.dispatch.gates[number].timer = 0;
        self.review_booking(number);
        self.change_gate(number, |gate| {
            // The timer of an unused gate that is not closed was set for its removal, and its token bucket is full by now.
            if gate.closed_until() == 0 && gate.lanes == 0 {
                gate.arrival = 0;
            }
            if gate.is_shared_limiter() && (1..=now).contains(&gate.sharing().order.timer) {
                let has_waited = gate.throttled_until == 0;
                let order = &mut gate.sharing_mut().order;
                (order.timer, order.skips) = (0, has_waited);
            }
            if gate.shut_until <= now {
                gate.clear_shut();
            }
            if gate.throttled_until <= now {
                gate.throttled_until = 0;
            }
        });
        match &self.dispatch.gates[number] {
            gate if gate.is_member() && gate.lanes == 0 => self.review_idle_member(number),
            _ => self.review_reservation(number),
        }
        self.drop_gate_if_unused(number);
        true
    }

    /// Modifies a limiter, then updates its timer, its dirty flag and the indexes, and blocks or unblocks the jobs that
    /// it covers.
    pub(in crate::dispatch) fn change_gate(&mut self, number: GateRef, change: impl FnOnce(&mut Gate)) {
        let was_closed = self.is_closed_to_all(number);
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
        if gate.booking().is_some() {
            gates.booked.insert(number);
        } else {
            gates.booked.remove(&number);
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

    /// Blocks or unblocks the jobs that a limiter covers, after it may have opened or closed. `was_closed` is the
    /// limiter's previous state.
    pub(in crate::dispatch) fn follow_gate(&mut self, number: GateRef, was_closed: bool) {
        let closed = self.is_closed(number);
        let gate = &self.dispatch.gates[number];
        match gate.key.level {
            LimitLevel::Cluster if was_closed && !closed => self.mark_all_pending(),
            LimitLevel::Cluster => {}
            LimitLevel::Tenant => {
                self.refresh_tenant(gate.key.tenant, !was_closed);
                self.wake_wait_list(number);
            }
            _ => {
                match gate.key.scope {
                    Scope::Own => {}
                    Scope::Shared(_) => self.follow_limiter(number),
                    Scope::Member(_) => self.follow_member(number),
                }
                self.wake_wait_list(number);
            }
        }
    }

    /// Looks up the limit rule that applies to a limiter again, and applies any change of rate or concurrency.
    pub(in crate::dispatch) fn refresh_limit(&mut self, number: GateRef) {
        let gate = &self.dispatch.gates[number];
        let (old, new) = (gate.limit, self.limit_of(&gate.key));
        if old == new {
            return;
        }
        self.end_booking(number);
        let now = self.meta.now;
        self.change_gate(number, |gate| {
            gate.limit = new;
            gate.overtaking = None;
            if old.rate != new.rate {
                // If the new rate also rejects the job, the next try shuts the gate again.
                gate.arrival = gcra::convert(old.rate.as_ref(), new.rate.as_ref(), gate.arrival, now);
                gate.clear_shut();
            }
        });
        while let Some(lane) = self.dispatch.gates[number].wait_list.over_burst.first().copied() {
            self.unpark(lane);
        }
        self.drop_gate_if_unused(number);
    }
}
