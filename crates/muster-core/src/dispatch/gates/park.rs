//! Parks a lane (a group of similar jobs) in the wait list of the limiter that blocks it, and offers it to workers
//! again when the limiter opens.

use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::lane::LaneState;

impl Core {
    /// Stops offering a lane's jobs to workers because a limiter blocks them, and adds the lane to the wait list of the
    /// limiter that `lane_state` names.
    pub(in crate::dispatch) fn park(&mut self, number: LaneRef, lane_state: LaneState) {
        let Some(turn) = self.dispatch.lanes[number].head else {
            return;
        };
        for i in 0..self.dispatch.lanes[number].classes.len() {
            let class = self.dispatch.lanes[number].classes[i];
            self.move_head(class, number, Some(turn), None);
        }
        self.add_to_wait_list(number, lane_state);
        self.wake_wait_lists_of(number);
    }

    /// Records whether a lane's jobs are ready or blocked by a limiter, and updates the count of blocked lanes. Returns
    /// the previous state.
    pub(in crate::dispatch) fn set_lane_state(&mut self, number: LaneRef, lane_state: LaneState) -> LaneState {
        let before = std::mem::replace(&mut self.dispatch.lanes[number].state, lane_state);
        self.dispatch.parked += u32::from(lane_state != LaneState::Ready);
        self.dispatch.parked -= u32::from(before != LaneState::Ready);
        before
    }

    /// Adds a lane of blocked jobs to the wait list of the limiter that `lane_state` names. The lane must not be listed
    /// as ready for its worker classes.
    pub(in crate::dispatch) fn add_to_wait_list(&mut self, number: LaneRef, lane_state: LaneState) {
        let Some(turn) = self.dispatch.lanes[number].head else {
            return;
        };
        self.set_lane_state(number, lane_state);
        let lane = &self.dispatch.lanes[number];
        match lane_state {
            LaneState::Parked(gate) => {
                for class in &lane.classes {
                    self.dispatch.gates[gate]
                        .wait_list
                        .insert((*class, lane.slots, lane.line), turn, number);
                }
            }
            LaneState::ExceedsBurst(gate) => {
                self.dispatch.gates[gate].wait_list.over_burst.insert(number);
            }
            LaneState::Ready => {}
        }
    }

    /// Removes a lane from the wait list of the limiter that blocked it, and offers its jobs to workers again.
    pub(crate) fn unpark(&mut self, number: LaneRef) {
        let Some(turn) = self.dispatch.lanes[number].head else {
            return;
        };
        let before = self.set_lane_state(number, LaneState::Ready);
        let lane = &self.dispatch.lanes[number];
        match before {
            LaneState::Ready => return,
            LaneState::Parked(gate) => {
                for class in &lane.classes {
                    self.dispatch.gates[gate]
                        .wait_list
                        .remove((*class, lane.slots, lane.line), turn, number);
                }
            }
            LaneState::ExceedsBurst(gate) => {
                self.dispatch.gates[gate].wait_list.over_burst.remove(&number);
            }
        }
        for i in 0..self.dispatch.lanes[number].classes.len() {
            let class = self.dispatch.lanes[number].classes[i];
            self.move_head(class, number, None, Some(turn));
        }
    }

    /// If a limiter is open, offers the first lane of each group in its wait list to workers again.
    pub(super) fn wake_wait_list(&mut self, number: GateRef) {
        if self.dispatch.gates[number].wait_list.is_empty() {
            return;
        }
        self.wake_booked_lane(number);
        if self.is_closed(number) {
            return;
        }
        // Iterate backwards, because a group that becomes empty is replaced by the last group. Visiting a group twice
        // only unparks one more lane than necessary, which is harmless.
        for at in (0..self.dispatch.gates[number].wait_list.group_count()).rev() {
            if let Some((_, lane)) = self.dispatch.gates[number].wait_list.first_of(at) {
                self.unpark(lane);
            }
        }
    }

    /// For each open limiter that applies to a lane's jobs, offers the first lanes in its wait list to workers again.
    pub(in crate::dispatch) fn wake_wait_lists_of(&mut self, lane: LaneRef) {
        if self.dispatch.parked == 0 {
            return;
        }
        let mut at = 0;
        while let Some((gate, _)) = self.next_gate(&self.dispatch.lanes[lane], &mut at) {
            self.wake_wait_list(gate);
        }
    }
}
