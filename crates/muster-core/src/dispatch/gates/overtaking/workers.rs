//! Decides whether the workers of an overtaken job justify a booking.
//!
//! A job that only waits for its turn at busy workers is not starving, and a start that was booked for it would stay idle
//! for as long as their jobs run. The limiter therefore first *watches* such a job, and books only once it has missed a
//! free slot.

use crate::collections::refs::{ClassRef, GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::lane::{Lane, Turn};
use crate::storage::gate_row::Watched;

impl Core {
    /// Returns whether a worker has free slots for a lane's next job, or has had them while the job was blocked. Otherwise
    /// the limiter may begin to watch the job.
    pub(super) fn has_missed_workers(&mut self, gate: GateRef, (turn, number): (Turn, LaneRef)) -> bool {
        let lane = &self.dispatch.lanes[number];
        if lane.classes.iter().any(|class| self.has_slots(*class, lane)) {
            return true;
        }
        if !self.can_miss_slot(number) {
            return false;
        }
        let (lane, classes) = (&self.dispatch.lanes[number], &self.dispatch.classes);
        if lane.classes.iter().any(|class| classes[*class].is_polling_idly()) {
            return true;
        }
        let granted = lane.classes.iter().map(|class| classes[*class].granted);
        let granted = granted.fold(0, u64::wrapping_add);
        let limiter = &self.dispatch.gates[gate];
        if let Some(watched) = limiter.overtaking.as_ref().and_then(|record| record.watched) {
            if watched.turn == turn {
                return watched.granted != granted;
            }
            let earlier = limiter.heads.get(&watched.turn).filter(|_| watched.turn < turn);
            if earlier.copied().is_some_and(|earlier| self.can_miss_slot(earlier)) {
                return false;
            }
        }
        self.dispatch.gates[gate].overtaking.get_or_insert_default().watched = Some(Watched { turn, granted });
        self.dispatch.gates.note(gate);
        false
    }

    /// Returns whether a lane's next job is due to get the next free slot, but may be blocked then. A running job of the
    /// same lane frees a slot and all concurrency limits together.
    fn can_miss_slot(&mut self, number: LaneRef) -> bool {
        self.dispatch.lanes[number].running == 0 && self.is_startable(number) && self.is_next_at_workers(number)
    }

    pub(super) fn has_slots(&self, class: ClassRef, lane: &Lane) -> bool {
        self.dispatch.classes[class].most_free() >= u64::from(lane.slots)
    }

    /// Returns whether a worker has free slots for a lane's next job, or will not serve another job of its tenant first.
    /// The tenant's limiter must be open.
    pub(super) fn is_next_at_workers(&mut self, number: LaneRef) -> bool {
        let classes = self.dispatch.lanes[number].classes.clone();
        classes.into_iter().any(|class| {
            self.has_slots(class, &self.dispatch.lanes[number])
                || (!self.dispatch.classes[class].is_draining() && self.is_next_in_line(class, number))
        })
    }

    /// Parks the blocked lanes that precede a lane at a class of workers, because a restored node has already done so, and
    /// returns whether there are no others.
    fn is_next_in_line(&mut self, class: ClassRef, number: LaneRef) -> bool {
        loop {
            let lane = &self.dispatch.lanes[number];
            let next = self.next_lane(class, lane.tenant, u64::MAX);
            let Some(earlier) = next.filter(|next| self.is_served_before(class, *next, number)) else {
                return true;
            };
            let Some(lane_state) = self.closed_gate(earlier) else {
                return false;
            };
            self.park(earlier, lane_state);
        }
    }
}
