//! Finds the lane (group of jobs with the same tenant, routing and limits) that a job belongs to, and creates and
//! removes lanes and queues.

use super::lane::Lane;
use super::route::{RouteKey, matches};
use crate::collections::refs::{KindRef, LaneRef, Position, QueueRef, RouteRef, TenantRef};
use crate::collections::shared::Shared;
use crate::core::Core;
use crate::jobs::job::{JobOptions, JobSpec};
use crate::memory::Shortage;
use crate::protocol::hash::text;
use crate::protocol::ids::{LogIndex, Name};
use crate::tenants::limit::{JobLimits, LimitLevel};
use crate::tenants::tenant::Queue;

/// Returns the hash by which a lane is looked up. Collisions are resolved by comparing the lanes.
fn lane_hash(tenant: TenantRef, route: RouteRef, limits: &JobLimits) -> u64 {
    let mut hash = u64::from(tenant.raw()) << 32 | u64::from(route.raw());
    hash ^= u64::from(limits.cost - 1).rotate_left(17);
    for key in &limits.keys {
        hash = (hash ^ text(&key.key) ^ u64::from(key.cost)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
    hash
}

impl Core {
    /// Returns a queue's position in the queue table, creating the queue if necessary.
    pub(crate) fn queue_number(&mut self, tenant: TenantRef, name: &Name) -> QueueRef {
        if let Some(number) = self.tenants[tenant].queues.get(name) {
            return *number;
        }
        let number = self.queues.insert(Queue {
            tenant,
            name: name.clone(),
            paused: false,
            note: "".into(),
            weight: 0,
            live: Default::default(),
            lanes: Default::default(),
            gate: None,
            held_orders: Default::default(),
            cold_orders: 0,
            released_until: None,
        });
        self.tenants[tenant].queues.insert(name.clone(), number);
        self.find_gate(LimitLevel::Queue, tenant, name);
        number
    }

    /// Removes a queue if it has no jobs and no state to retain.
    pub(crate) fn release_queue(&mut self, number: QueueRef) {
        let queue = &self.queues[number];
        if !queue.lanes.is_empty() || queue.kept() {
            return;
        }
        if let Some(gate) = queue.gate {
            self.leave_gate(gate);
        }
        if let Some(queue) = self.queues.remove(number) {
            self.tenants[queue.tenant].queues.remove(&queue.name);
        }
    }

    /// Increments the reference count of a job kind for a new lane, and returns the kind's position in the tenant's
    /// table of kinds.
    fn hold_kind(&mut self, tenant: TenantRef, name: &Name) -> KindRef {
        let kinds = &mut self.tenants[tenant].kinds;
        let number = kinds.hold(name);
        if kinds[number].lanes == 1 {
            self.find_gate(LimitLevel::Kind, tenant, name);
        }
        number
    }

    fn release_kind(&mut self, tenant: TenantRef, number: KindRef) {
        let kind = &mut self.tenants[tenant].kinds[number];
        if kind.lanes == 1
            && let Some(gate) = kind.gate.take()
        {
            self.leave_gate(gate);
        }
        self.tenants[tenant].kinds.release(number);
    }

    fn find_lane(
        &self,
        hash: u64,
        tenant: TenantRef,
        route: RouteRef,
        limits: &JobLimits,
        canary: LogIndex,
    ) -> Option<LaneRef> {
        let mut next = self.dispatch.lane_of.get(&hash).copied();
        while let Some(number) = next {
            let lane = &self.dispatch.lanes[number];
            if lane.tenant == tenant && lane.route == route && lane.canary == canary && lane.limits == *limits {
                return Some(number);
            }
            next = lane.next;
        }
        None
    }

    /// Looks up lane `number` in the hash index by its own properties, for consistency checks. If the index is
    /// consistent, the result is that same lane.
    pub(super) fn lane_like(&self, number: LaneRef) -> Option<LaneRef> {
        let lane = &self.dispatch.lanes[number];
        let hash = lane_hash(lane.tenant, lane.route, &lane.limits);
        self.find_lane(hash, lane.tenant, lane.route, &lane.limits, lane.canary)
    }

    /// Returns the table position of the job's lane (the tenant's jobs with the same routing and limits), creating the
    /// lane if necessary.
    pub(crate) fn lane_number(&mut self, tenant: TenantRef, spec: &JobSpec, canary: LogIndex) -> LaneRef {
        if Shortage::of_mark(canary).is_some() {
            let route = RouteKey {
                labels: Vec::new(),
                preferred: Vec::new(),
                ..RouteKey::of(spec)
            };
            return self.lane_of_route(tenant, route, &JobLimits::default(), canary);
        }
        self.lane_of_route(tenant, RouteKey::of(spec), &spec.options.limits, canary)
    }

    /// Returns the table position of the lane with these properties, creating the lane if necessary.
    pub(crate) fn lane_of_route(
        &mut self,
        tenant: TenantRef,
        route: RouteKey,
        limits: &JobLimits,
        canary: LogIndex,
    ) -> LaneRef {
        let (route, new) = self.dispatch.routes.intern(route);
        if new {
            for number in self.dispatch.class_of.values() {
                if matches(
                    &self.dispatch.classes[*number].what,
                    &self.dispatch.routes.get(route).key,
                ) {
                    self.dispatch.routes.get_mut(route).classes.push(*number);
                }
            }
        }
        let hash = lane_hash(tenant, route, limits);
        if let Some(lane) = self.find_lane(hash, tenant, route, limits, canary) {
            return lane;
        }
        let key = &self.dispatch.routes.get(route).key;
        let (queue, kind, slots) = (key.queue.clone(), key.kind.clone(), key.slots);
        let queue = self.queue_number(tenant, &queue);
        let mut lane = Lane::new(tenant, queue, route, limits.clone());
        lane.canary = canary;
        lane.rollout = self.rollout_for(&lane);
        lane.classes = self.classes_for(&lane);
        lane.kind = self.hold_kind(tenant, &kind);
        lane.slots = slots;
        lane.line = self.line_of(queue);
        lane.held = self.queues[queue].lanes.len() as u32;
        let mut gates = Vec::with_capacity(limits.keys.len());
        for key in &limits.keys {
            let gate = self.gate_number(LimitLevel::Key, tenant, &key.key);
            self.hold_gate(gate);
            gates.push(gate);
        }
        lane.key_gates = gates.into();
        lane.next = self.dispatch.lane_of.get(&hash).copied();
        self.count_lane(&lane, 1);
        let number = self.dispatch.lanes.insert(lane);
        self.dispatch.lane_of.insert(hash, number);
        self.queues[queue].lanes.push(number);
        if Shortage::of_mark(canary).is_some() {
            self.dispatch.deferred.insert((tenant, number));
        }
        if self.dispatch.rule_set.has_shared() {
            self.link_shared_limits(number);
        }
        self.dispatch.routes.get_mut(route).lanes += 1;
        number
    }

    /// Saves memory by replacing the job's own copies of its names and options with allocations that are shared with
    /// similar jobs.
    pub(crate) fn share_names(&mut self, tenant: TenantRef, lane: LaneRef, spec: &mut JobSpec) {
        let lane = &mut self.dispatch.lanes[lane];
        let route = self.dispatch.routes.get_mut(lane.route);
        let key = &route.key;
        spec.tenant.clone_from(&self.tenants[tenant].row.name);
        spec.queue.clone_from(&key.queue);
        spec.kind.clone_from(&key.kind);
        let same = |options: &&Shared<JobOptions>| **options == spec.options;
        if let Some(options) = lane.options.as_ref().filter(same) {
            spec.options.clone_from(options);
        } else if lane.shortage().is_none() {
            if let Some(options) = route.options.as_ref().filter(same) {
                spec.options.clone_from(options);
            } else {
                spec.options.required_labels.clone_from(&key.labels);
                spec.options.preferred_labels.clone_from(&key.preferred);
                spec.options.limits.keys.clone_from(&lane.limits.keys);
                route.options = Some(spec.options.clone());
            }
            lane.options = Some(spec.options.clone());
        }
        if spec.payload.content_type == self.content_type {
            spec.payload.content_type.clone_from(&self.content_type);
        } else {
            self.content_type.clone_from(&spec.payload.content_type);
        }
    }

    /// Increments the lane's count of live jobs.
    pub(crate) fn hold_lane(&mut self, number: LaneRef) {
        self.dispatch.lanes[number].jobs += 1;
        self.recharge_cold_lane(number);
    }

    /// Decrements the lane's count of live jobs. At zero, removes the lane, along with its queue and limiters if they
    /// are no longer needed.
    pub(super) fn release_lane(&mut self, number: LaneRef) {
        let lane = &mut self.dispatch.lanes[number];
        lane.jobs -= 1;
        if lane.jobs > 0 {
            let tenant = lane.tenant;
            self.count_pinned_lanes(tenant);
            self.recharge_cold_lane(number);
            return;
        }
        self.unlink_lane(number);
        let Some(lane) = self.dispatch.lanes.remove(number) else {
            return;
        };
        self.count_lane(&lane, -1);
        self.dispatch.deferred.remove(&(lane.tenant, number));
        self.dispatch.routes.release(lane.route);
        self.release_kind(lane.tenant, lane.kind);
        let lanes = &mut self.queues[lane.queue].lanes;
        lanes.swap_remove(lane.held as usize);
        if let Some(moved) = lanes.get(lane.held as usize) {
            self.dispatch.lanes[*moved].held = lane.held;
        }
        for gate in lane.key_gates {
            self.release_gate(gate);
        }
        for limit in lane.shared {
            self.release_gate(limit.member);
        }
        self.release_queue(lane.queue);
    }

    /// Removes a lane from its collision chain in the hash index that is used to look up lanes.
    fn unlink_lane(&mut self, number: LaneRef) {
        let lane = &self.dispatch.lanes[number];
        let (hash, next) = (lane_hash(lane.tenant, lane.route, &lane.limits), lane.next);
        if self.dispatch.lane_of.get(&hash) == Some(&number) {
            if let Some(next) = next {
                self.dispatch.lane_of.insert(hash, next);
            } else {
                self.dispatch.lane_of.remove(&hash);
            }
            return;
        }
        let mut at = self.dispatch.lane_of.get(&hash).copied();
        while let Some(before) = at {
            at = self.dispatch.lanes[before].next;
            if at == Some(number) {
                self.dispatch.lanes[before].next = next;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    /// The job costs are chosen to cancel out the tenants' table positions in the lane hash, so that all four lanes
    /// collide.
    #[test]
    fn lanes_with_colliding_hashes_stay_distinct() {
        let mut bed = Harness::new();
        for name in ["a", "b"] {
            bed.set_tenant(name, TenantSettings::default());
        }
        let spec = |id, (tenant, cost): (&str, u32)| {
            let mut spec = job(id);
            spec.tenant = tenant.into();
            spec.options.limits.cost = 1 + (cost << 15);
            spec
        };
        let colliding = [("default", 1), (SYSTEM_TENANT, 0), ("a", 3), ("b", 2)];
        for (id, what) in (0..).zip(colliding) {
            bed.enqueue(spec(id, what));
        }
        assert_eq!((bed.core.dispatch.lanes.len(), bed.core.dispatch.lane_of.len()), (4, 1));
        // Remove a lane from the middle of the hash chain, then the head, then the tail.
        for (id, left) in [(1, 3), (3, 2), (0, 1)] {
            let (tenant, _) = colliding[id as usize];
            bed.one(Command::Cancel {
                tenant: tenant.into(),
                job: JobId(id),
            });
            bed.enqueue(spec(10 + id, colliding[2]));
            assert_eq!(bed.core.dispatch.lanes.len(), left, "the lane of what is left is found");
        }
    }
}
