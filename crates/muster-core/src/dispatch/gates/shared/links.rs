//! Links lanes to the shared limiters that apply to them, and counts their jobs.

use super::SharedLimit;
use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::gates::gate::{GateKey, Limit, Scope};
use crate::dispatch::lane::Lane;
use crate::jobs::job::JobState;
use crate::protocol::ids::JobId;
use crate::tenants::limit::LimitLevel;

impl Core {
    /// Returns whether a running job counts towards a shared concurrency limit.
    pub fn holds_shared_limit(&self, job: JobId) -> bool {
        self.resident_number(job)
            .is_some_and(|number| self.has_shared_concurrency(self.jobs[number].lane))
    }

    pub(in crate::dispatch) fn has_shared_concurrency(&self, lane: LaneRef) -> bool {
        let mut limits = self.dispatch.lanes[lane].shared.iter();
        limits.any(|shared| self.dispatch.gates[shared.limiter].limit.concurrency > 0)
    }

    /// Returns the member keys of the shared limits that apply to a lane, each with the cost of one job.
    pub(super) fn member_keys(&self, lane: &Lane) -> Vec<(GateKey, u32)> {
        if self.is_exempt(lane.tenant) {
            return Vec::new();
        }
        let (tenant, cost) = (&self.tenants[lane.tenant], lane.limits.cost);
        let keys = lane.limits.keys.iter().map(|key| (LimitLevel::Key, &key.key, key.cost));
        let names = keys.chain([
            (LimitLevel::Kind, &tenant.kinds[lane.kind].name, cost),
            (LimitLevel::Queue, &self.queues[lane.queue].name, cost),
        ]);
        let mut members = Vec::new();
        for (level, name, cost) in names {
            let rules = self.dispatch.rule_set.shared_of(level, &tenant.row.name, name);
            for rule in rules.filter(|rule| !Limit::of(Some(rule)).is_none()) {
                let scope = Scope::Member(rule.selector.tenants.clone());
                members.push((GateKey::own(level, lane.tenant, name.clone()).within(scope), cost));
            }
        }
        members
    }

    /// Links a lane to the shared limits that the current rules give it, and unlinks it from all others.
    pub(in crate::dispatch) fn link_shared_limits(&mut self, number: LaneRef) {
        let wanted = self.member_keys(&self.dispatch.lanes[number]);
        let gates = &self.dispatch.gates;
        let linked = self.dispatch.lanes[number].shared.iter();
        if linked
            .map(|limit| &gates[limit.member].key)
            .eq(wanted.iter().map(|(key, _)| key))
        {
            return;
        }
        self.unpark(number);
        let mut limits = Vec::with_capacity(wanted.len());
        for (key, cost) in wanted {
            let member = self.gate_with_key(key);
            self.hold_gate(member);
            let limiter = self.dispatch.gates[member].sharing().limiter;
            limits.push(SharedLimit { limiter, member, cost });
        }
        let lane = &self.dispatch.lanes[number];
        let jobs = [
            (JobState::Running, i64::from(lane.running)),
            (JobState::Available, lane.available() as i64),
        ];
        for (state, count) in jobs {
            self.count_shared(number, state, -count);
        }
        let head = self.dispatch.lanes[number].head;
        self.move_listed_head(number, head, None);
        let before = std::mem::replace(&mut self.dispatch.lanes[number].shared, limits.into());
        self.move_listed_head(number, None, head);
        for (state, count) in jobs {
            self.count_shared(number, state, count);
        }
        for limit in before {
            self.release_gate(limit.member);
        }
    }

    /// Updates the links of all lanes after a shared rule has changed. Scans all lanes once.
    pub(in crate::dispatch) fn relink_shared_limits(&mut self) {
        // Empty the queues of limiters that have lost their rule first, so that the order of the lanes has no effect.
        let gates = &self.dispatch.gates;
        let has_lost_rule =
            |member: &GateRef| gates[*member].is_member() && gates[gates[*member].sharing().limiter].limit.is_none();
        for member in gates.shut.iter().copied().filter(has_lost_rule).collect::<Vec<_>>() {
            self.leave_queue(member);
        }
        for lane in self.dispatch.lanes.iter().map(|(lane, _)| lane).collect::<Vec<_>>() {
            self.link_shared_limits(lane);
        }
    }

    /// Changes the number of running or available jobs under each shared limit of a lane.
    #[cold]
    pub(in crate::dispatch) fn count_shared(&mut self, lane: LaneRef, state: JobState, change: i64) {
        for at in 0..self.dispatch.lanes[lane].shared.len() {
            let SharedLimit { limiter, member, .. } = self.dispatch.lanes[lane].shared[at];
            for gate in [member, limiter] {
                let gate = &mut self.dispatch.gates[gate];
                match state {
                    JobState::Running => gate.running = gate.running.saturating_add_signed(change as i32),
                    JobState::Available => gate.waiting = gate.waiting.saturating_add_signed(change),
                    _ => return,
                }
            }
            if state == JobState::Running {
                self.follow_member(member);
                self.follow_limiter(limiter);
            } else {
                let (route, routes) = (
                    self.dispatch.lanes[lane].route,
                    &mut self.dispatch.gates[limiter].sharing_mut().routes,
                );
                let jobs = routes.entry(route).or_default();
                *jobs = jobs.saturating_add_signed(change);
                if *jobs == 0 {
                    routes.remove(&route);
                }
            }
        }
    }
}
