//! Starts the jobs of the tenants in the queues of shared limiters.

use crate::collections::refs::{ClassRef, GateRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::dispatch::Dispatch;
use crate::dispatch::gates::Gates;
use crate::dispatch::gates::gate::Gate;
use crate::dispatch::route::Route;
use crate::protocol::ids::{Millis, Timestamp};
use crate::storage::gate_row::Reservation;

/// How long an open limiter waits for a free slot for its first tenant. Busy workers and polling workers rarely have one
/// at the moment when the limiter opens, so without this wait their tenants would lose every turn.
pub(super) const SLOT_WAIT: Millis = 250;
/// The maximum number of turns that shared limiters give in one log entry. They then wait for the next entry, so that
/// they can block neither the log nor the jobs that do not need them.
pub(super) const TURNS_MAX: u32 = 50_000;

impl Gate {
    /// Returns the next time at which a shared limiter or member stops waiting or reserving, if it does either.
    pub(crate) fn sharing_timer(&self) -> Option<Timestamp> {
        let order = &self.sharing.as_ref()?.order;
        match order.reservation {
            Some(Reservation::Granted { until, .. }) => Some(until),
            _ => (order.timer != 0).then_some(order.timer),
        }
    }
}

impl Gates {
    /// Returns whether an open shared limiter with a queue has yet to be examined in this round of assignment.
    #[inline]
    pub(in crate::dispatch) fn has_due_limiter(&self) -> bool {
        !self.open.due.is_empty()
    }

    /// Sets a due limiter aside until it changes or the next round of assignment starts.
    fn stall(&mut self, limiter: GateRef) {
        self.open
            .stalled
            .extend(self.open.due.remove_entry(&self.slab[limiter].key));
    }

    /// Makes the stalled limiters due again.
    #[inline]
    pub(in crate::dispatch) fn retry_stalled_limiters(&mut self) {
        if !self.open.stalled.is_empty() {
            self.open.due.append(&mut self.open.stalled);
        }
    }
}

impl Dispatch {
    /// Returns whether a shared limiter needs another round of assignment, and has no timer that would cause one.
    pub(in crate::dispatch) fn has_unserved_limiter(&self) -> bool {
        let gates = &self.gates;
        let is_unserved = |limiter: &GateRef| {
            let gate = &gates[*limiter];
            gate.sharing_timer().is_none()
                && !gate.is_reserving()
                && (!gate.sharing().order.skips || self.has_free_slots_for(*limiter))
        };
        gates.has_due_limiter() && gates.open.due.values().any(is_unserved)
    }

    /// Returns the routes of the available jobs under a limiter.
    fn waiting_routes(&self, limiter: GateRef) -> impl Iterator<Item = &Route> {
        let routes = self.gates[limiter].sharing().routes.keys();
        routes.map(|route| self.routes.get(*route))
    }

    /// Returns whether a worker may have enough free slots for any available job under a limiter.
    fn has_free_slots_for(&self, limiter: GateRef) -> bool {
        self.waiting_routes(limiter).any(|route| {
            let has_room = |class: &ClassRef| self.classes[*class].most_free() >= u64::from(route.key.slots);
            route.classes.iter().any(has_room)
        })
    }
}

impl Core {
    /// Makes a shared limiter due if it is open and has a queue.
    pub(in crate::dispatch::gates) fn follow_limiter(&mut self, limiter: GateRef) {
        let is_due = self.dispatch.gates[limiter].sharing().queued() > 0 && !self.is_closed(limiter);
        let Gates { slab, open, .. } = &mut self.dispatch.gates;
        let key = &slab[limiter].key;
        open.stalled.remove(key);
        if is_due {
            open.due.insert(key.clone(), limiter);
        } else {
            open.due.remove(key);
        }
    }

    /// Examines the due limiters until one job has started or none is due.
    #[cold]
    pub(in crate::dispatch) fn serve_shared_limiter(&mut self) {
        while let Some((_, &limiter)) = self.dispatch.gates.open.due.first_key_value() {
            if self.entry.turns >= TURNS_MAX {
                self.dispatch.gates.stall(limiter);
                continue;
            }
            if let Some((class, tenant, lane)) = self.select_from_queue(limiter) {
                self.start_first(class, tenant, lane);
                // The tenant can rejoin the queue before the limiter serves the next one.
                self.next_of(class, self.dispatch.classes[class].most_free());
                return;
            }
        }
    }

    /// Leaves the limiters due if this entry has used all its turns, so that one without a timer causes another entry.
    #[inline]
    pub(in crate::dispatch) fn postpone_turns(&mut self) {
        if self.entry.turns >= TURNS_MAX {
            self.dispatch.gates.retry_stalled_limiters();
        }
    }

    /// Takes a limiter's first member out of the queue, so that the workers can select its jobs.
    fn give_turn(&mut self, member: GateRef) {
        self.entry.turns += 1;
        self.dispatch.gates[member].sharing_mut().unused_turn_at = Some(self.entry.index);
        self.leave_queue(member);
    }

    /// Selects the job of a limiter's first tenant. Returns `None` if the limiter has to wait or its queue has changed.
    fn select_from_queue(&mut self, limiter: GateRef) -> Option<(ClassRef, TenantRef, LaneRef)> {
        self.grant_reservations(limiter);
        let Some(member) = self.first_member(limiter) else {
            self.follow_limiter(limiter);
            return None;
        };
        let gate = &self.dispatch.gates[limiter];
        let Some((lane, limit)) = self
            .turn_of(member)
            .filter(|(_, limit)| !gate.exceeds_burst(limit.cost))
        else {
            self.give_turn(member);
            return None;
        };
        if self.starts_admitted(&self.dispatch.lanes[lane], limit) == 0 {
            let reserved = gate.reserved_against(&self.dispatch.gates[member], &self.dispatch.lanes[lane]);
            let tokens = limit.cost.saturating_add(reserved.tokens);
            match (!gate.exceeds_burst(tokens)).then(|| gate.admits_at(tokens)) {
                Some(at) if at > self.meta.now => self.shut(limiter, at, None),
                // Only reserved starts remain.
                _ => self.dispatch.gates.stall(limiter),
            }
            return None;
        }
        let Some(class) = self.class_with_free_slots(lane) else {
            if self.gather_for(member, lane) || !self.wait_for_slot(limiter) {
                self.give_turn(member);
                self.request_reservation(member, limit.cost);
            }
            return None;
        };
        // Tenants whose turn at these workers has come join the queue first, and may precede this one.
        let (tenant, free) = (
            self.dispatch.lanes[lane].tenant,
            self.dispatch.classes[class].most_free(),
        );
        let next = self.next_of(class, free);
        if self.first_member(limiter) != Some(member) {
            return None;
        }
        if let Some((other, lane)) = next
            && self.is_below_guarantee(other)
            && !self.is_below_guarantee(tenant)
        {
            return Some((class, other, lane));
        }
        self.give_turn(member);
        if self.waits_for_own_limit(lane) || self.waits_for_other_limiter(lane, limiter) {
            self.request_reservation(member, limit.cost);
        }
        // The turn belongs to the tenant, so a more urgent job that has arrived since then takes it.
        while self.tenant_is_open(tenant) && !self.is_stopped_by_cluster_limit(class) {
            let lane = self.next_lane(class, tenant, free)?;
            if !self.park_if_blocked(lane, None) {
                return Some((class, tenant, lane));
            }
        }
        None
    }

    /// Returns the class of workers that can start a lane's job now and has the most of its preferred labels.
    fn class_with_free_slots(&self, lane: LaneRef) -> Option<ClassRef> {
        let (lane, classes) = (&self.dispatch.lanes[lane], &self.dispatch.classes);
        let preferred = &self.dispatch.routes.get(lane.route).key.preferred;
        let able = lane.classes.iter().copied().filter(|class| {
            classes[*class].most_free() >= u64::from(lane.slots) && !self.is_stopped_by_cluster_limit(*class)
        });
        // Break ties by the jobs that each class accepts, because table positions can differ after a restore.
        able.max_by_key(|class| {
            let class = &classes[*class];
            let labels = preferred.iter().filter(|label| class.what.labels.contains(label));
            (labels.count(), class.most_free(), &class.what)
        })
    }

    /// Returns a member to the workers if they have free slots, but too few for its job, and lets one of them gather
    /// slots. Returns whether it did.
    fn gather_for(&mut self, member: GateRef, lane: LaneRef) -> bool {
        let (lane, classes) = (&self.dispatch.lanes[lane], &self.dispatch.classes);
        let (tenant, slots) = (lane.tenant, lane.slots);
        let has_too_few = |class: &ClassRef| {
            let class = &classes[*class];
            class.most_free() < u64::from(slots) && (class.most_free() > 0 || class.gather.is_some())
        };
        let mut candidates: Vec<_> = lane.classes.iter().copied().filter(has_too_few).collect();
        if slots == 1 || candidates.is_empty() {
            return false;
        }
        candidates.retain(|class| classes[*class].gather.is_none());
        candidates.sort_by_key(|class| &classes[*class].what);
        self.give_turn(member);
        for class in candidates {
            if self.begin_gather(class, tenant, slots) {
                break;
            }
        }
        true
    }

    /// Lets a limiter wait for a free slot for its first member, and returns whether it does. After a short time, it waits
    /// only while no other tenant could use the turn, so that the queue stays intact while all workers are busy.
    fn wait_for_slot(&mut self, limiter: GateRef) -> bool {
        let order = self.dispatch.gates[limiter].sharing().order;
        if order.skips && self.dispatch.has_free_slots_for(limiter) {
            return false;
        }
        if order.timer == 0 && !order.skips {
            let end = self.meta.now.saturating_add(SLOT_WAIT);
            self.change_gate(limiter, |gate| gate.sharing_mut().order.timer = end);
        }
        self.dispatch.gates.stall(limiter);
        true
    }

    /// Returns whether a shared limiter is waiting for a worker of this class to offer up to `slots` slots.
    pub(in crate::dispatch) fn is_slot_awaited(&self, class: ClassRef, slots: u32) -> bool {
        let open = &self.dispatch.gates.open;
        open.stalled.values().chain(open.due.values()).any(|limiter| {
            let turn = self.first_member(*limiter).and_then(|member| self.turn_of(member));
            let turn = turn.map(|(lane, limit)| (&self.dispatch.lanes[lane], limit));
            let Some((lane, _)) = turn.filter(|(lane, limit)| self.starts_admitted(lane, *limit) > 0) else {
                return false;
            };
            if self.dispatch.gates[*limiter].sharing().order.skips {
                let accepts = |route: &Route| route.key.slots <= slots && route.classes.contains(&class);
                return self.dispatch.waiting_routes(*limiter).any(accepts);
            }
            lane.slots <= slots && lane.classes.contains(&class)
        })
    }
}
