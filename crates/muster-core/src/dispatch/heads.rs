//! Tracks the next job of each lane (a tenant's jobs with the same routing and limits), and which tenants have a job
//! ready for each class of workers.
//!
//! A lane with an available job is either *ready* for the classes that serve it or *parked* at a gate, the limiter that
//! blocks it (`gates/`). A tenant is runnable for a class while it has a ready lane there and its own gate is open.

use super::lane::{LaneState, Turn};
use crate::collections::refs::{ClassRef, GateRef, LaneRef, TenantRef};
use crate::collections::small_map::SmallMap;
use crate::core::Core;
use crate::tenants::tenant::ReadyLanes;

impl Core {
    /// Updates the lane's head (the sort key of its next job) after its jobs or the tenant's priority aging have
    /// changed.
    pub(crate) fn refresh_lane(&mut self, number: LaneRef) {
        let head = self.next_head(number);
        self.set_head(number, head, true);
    }

    /// Computes the sort key of the lane's next available job, which is the value that the lane's `head` should have.
    pub(super) fn next_head(&self, number: LaneRef) -> Option<Turn> {
        let lane = &self.dispatch.lanes[number];
        let aging = self.tenants[lane.tenant].row.settings.aging;
        Some(lane.next(aging).filter(|_| lane.shortage().is_none())?.0)
    }

    /// Stores the sort key of the lane's next job, and repositions the lane among the lanes that are ready for its
    /// worker classes or that wait for the same limit. For `join`, see [`Core::compete`].
    pub(super) fn set_head(&mut self, number: LaneRef, head: Option<Turn>, join: bool) {
        let lane = &mut self.dispatch.lanes[number];
        let before = std::mem::replace(&mut lane.head, head);
        if before == head {
            return;
        }
        let (tenant, lane_state) = (lane.tenant, lane.state);
        let classes = lane.classes.len();
        self.move_listed_head(number, before, head);
        if let Some(turn) = head.filter(|_| join) {
            self.withdraw_passed_bookings(number, before, turn);
        }
        if before.is_none() {
            for i in 0..classes {
                self.compete(tenant, self.dispatch.lanes[number].classes[i], join);
            }
        }
        match lane_state {
            LaneState::Ready => self.move_ready(number, before, head),
            LaneState::Parked(gate) => self.move_parked(number, gate, before, head),
            LaneState::ExceedsBurst(gate) => {
                if head.is_none() {
                    self.dispatch.gates[gate].wait_list.over_burst.remove(&number);
                    self.set_lane_state(number, LaneState::Ready);
                }
            }
        }
        if head.is_none() {
            for i in 0..classes {
                self.stop_competing(tenant, self.dispatch.lanes[number].classes[i]);
            }
        }
    }

    fn move_ready(&mut self, number: LaneRef, before: Option<Turn>, head: Option<Turn>) {
        if before.is_none()
            && head.is_some()
            && let Some(closed) = self.closed_gate(number)
            && !self.dispatch.lanes[number].classes.is_empty()
        {
            // Park the lane directly instead of making it ready only to be rejected.
            self.add_to_wait_list(number, closed);
            return;
        }
        for i in 0..self.dispatch.lanes[number].classes.len() {
            let class = self.dispatch.lanes[number].classes[i];
            self.move_head(class, number, before, head);
        }
        if before.is_some() {
            // This lane may have been the ready representative of lanes that are parked at open gates, and it may now
            // come after them.
            self.wake_wait_lists_of(number);
        }
    }

    fn move_parked(&mut self, number: LaneRef, gate: GateRef, before: Option<Turn>, head: Option<Turn>) {
        for i in 0..self.dispatch.lanes[number].classes.len() {
            let lane = &self.dispatch.lanes[number];
            let place = (lane.classes[i], lane.slots, lane.line);
            let wait_list = &mut self.dispatch.gates[gate].wait_list;
            if let Some(turn) = before {
                wait_list.remove(place, turn, number);
            }
            if let Some(turn) = head {
                wait_list.insert(place, turn, number);
            }
        }
        if head.is_none() {
            self.set_lane_state(number, LaneState::Ready);
        } else if head < before && !self.is_closed(gate) {
            // The lane may now come before the ready lane that represents the wait list.
            self.unpark(number);
        }
    }

    /// Repositions a lane among the lanes with jobs ready for one worker class, from the sort key `before` to the sort
    /// key `after`. `None` means that the lane is not listed there.
    pub(super) fn move_head(&mut self, class: ClassRef, lane: LaneRef, before: Option<Turn>, after: Option<Turn>) {
        let state = &self.dispatch.lanes[lane];
        let (number, slots, line) = (state.tenant, state.slots, state.line);
        let place = (class, slots, line);
        let tenant = &mut self.tenants[number];
        let found = tenant
            .places
            .binary_search_by_key(&place, |ready_lanes| ready_lanes.place);
        let was_listed = found.is_ok();
        let at = found.unwrap_or_else(|at| {
            let lanes = SmallMap::default();
            tenant.places.insert(at, ReadyLanes { place, lanes });
            at
        });
        let lanes = &mut tenant.places[at].lanes;
        if let Some(turn) = before {
            lanes.remove(&(turn, lane));
        }
        if let Some(turn) = after {
            lanes.insert((turn, lane), ());
        }
        let is_listed = !lanes.is_empty();
        if !is_listed {
            tenant.places.remove(at);
        }
        if is_listed == was_listed {
            return;
        }
        let key = self.tenant_rank(number, self.dispatch.classes[class].fleet);
        let open = self.tenant_is_open(number);
        let places = &self.tenants[number].places;
        let others = places
            .iter()
            .any(|ready_lanes| (ready_lanes.place.0, ready_lanes.place.1) == (class, slots));
        let state = &mut self.dispatch.classes[class];
        let group = state.width_group_mut(slots);
        if is_listed {
            group.places += 1;
            if open {
                group.runnable.insert(key);
            }
        } else {
            group.places -= 1;
            if !others {
                group.runnable.remove(&key);
            }
            state.drop_width_group_if_empty(slots);
        }
        // Also mark the class when lanes were removed, because a session may have been gathering slots for them.
        if open || !is_listed {
            self.mark_pending(class);
        }
    }

    /// Adds the tenant to the serving order of its worker classes, or removes it, after its tenant-level gate (limiter)
    /// may have opened or closed. `was_open` is the gate's previous state.
    pub(super) fn refresh_tenant(&mut self, number: TenantRef, was_open: bool) {
        let open = self.tenant_is_open(number);
        if open == was_open {
            return;
        }
        for i in 0..self.tenants[number].places.len() {
            let (class, slots, _) = self.tenants[number].places[i].place;
            let key = self.tenant_rank(number, self.dispatch.classes[class].fleet);
            let runnable = &mut self.dispatch.classes[class].width_group_mut(slots).runnable;
            if open {
                runnable.insert(key);
            } else {
                runnable.remove(&key);
            }
            self.mark_pending(class);
        }
    }

    /// Queues a class of workers for the next round of job assignment, if it may have a job to start.
    pub(super) fn mark_pending(&mut self, number: ClassRef) {
        if !self.dispatch.classes[number].pending
            && self.is_assignable(number)
            && !self.is_stopped_by_cluster_limit(number)
        {
            self.dispatch.classes[number].pending = true;
            self.dispatch.pending.push(number);
        }
    }

    /// After a restore, rebuilds the list of worker classes that may have a job to start. Entries that were added while
    /// the state was incomplete are not reliable.
    pub(super) fn recompute_pending(&mut self) {
        for class in std::mem::take(&mut self.dispatch.pending) {
            self.dispatch.classes[class].pending = false;
        }
        self.mark_all_pending();
    }

    /// Queues every worker class that may have a job to start for the next round of assignment, for example when the
    /// cluster-wide limit allows starts again.
    pub(super) fn mark_all_pending(&mut self) {
        let classes: Vec<ClassRef> = self.dispatch.classes.iter().map(|(class, _)| class).collect();
        for class in classes {
            self.mark_pending(class);
        }
    }
}
