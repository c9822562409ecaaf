//! Moves lanes between their worker classes and the wait lists of gates.

use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::lane::LaneState;

impl Core {
    /// Removes a ready lane from its classes and parks it in the wait list that `lane_state` names.
    pub(in crate::dispatch) fn park(&mut self, number: LaneRef, stand: LaneState) {
        let Some(turn) = self.dispatch.lanes[number].head else {
            return;
        };
        for i in 0..self.dispatch.lanes[number].classes.len() {
            let class = self.dispatch.lanes[number].classes[i];
            self.move_head(class, number, Some(turn), None);
        }
        self.enter_room(number, stand);
        self.refill_rooms_of(number);
    }

    /// Sets a lane's state and returns the previous state.
    pub(in crate::dispatch) fn set_stand(&mut self, number: LaneRef, stand: LaneState) -> LaneState {
        let before = std::mem::replace(&mut self.dispatch.lanes[number].stand, stand);
        self.dispatch.parked += u32::from(stand != LaneState::Ready);
        self.dispatch.parked -= u32::from(before != LaneState::Ready);
        before
    }

    /// Adds a lane to a gate's wait list. The lane must not be listed as ready for its classes.
    pub(in crate::dispatch) fn enter_room(&mut self, number: LaneRef, stand: LaneState) {
        let Some(turn) = self.dispatch.lanes[number].head else {
            return;
        };
        self.set_stand(number, stand);
        let lane = &self.dispatch.lanes[number];
        match stand {
            LaneState::Parked(gate) => {
                for class in &lane.classes {
                    self.dispatch.gates[gate]
                        .room
                        .insert((*class, lane.slots, lane.line), turn, number);
                }
            }
            LaneState::Never(gate) => {
                self.dispatch.gates[gate].room.never.insert(number);
            }
            LaneState::Ready => {}
        }
    }

    /// Removes a parked lane from its wait list and makes it ready for its classes.
    pub(crate) fn show(&mut self, number: LaneRef) {
        let Some(turn) = self.dispatch.lanes[number].head else {
            return;
        };
        let before = self.set_stand(number, LaneState::Ready);
        let lane = &self.dispatch.lanes[number];
        match before {
            LaneState::Ready => return,
            LaneState::Parked(gate) => {
                for class in &lane.classes {
                    self.dispatch.gates[gate]
                        .room
                        .remove((*class, lane.slots, lane.line), turn, number);
                }
            }
            LaneState::Never(gate) => {
                self.dispatch.gates[gate].room.never.remove(&number);
            }
        }
        for i in 0..self.dispatch.lanes[number].classes.len() {
            let class = self.dispatch.lanes[number].classes[i];
            self.move_head(class, number, None, Some(turn));
        }
    }

    /// Unparks the first lane of each group in a gate's wait list, if the gate is open.
    pub(super) fn refill(&mut self, number: GateRef) {
        let room = &self.dispatch.gates[number].room;
        if room.is_empty() || self.is_closed(number) {
            return;
        }
        // Iterate backwards, because a group that becomes empty is replaced by the last group. Visiting a group twice
        // only unparks one more lane than necessary, which is harmless.
        for at in (0..room.places_len()).rev() {
            if let Some((_, lane)) = self.dispatch.gates[number].room.first_of(at) {
                self.show(lane);
            }
        }
    }

    /// Unparks the first waiting lanes at each open gate of a lane.
    pub(in crate::dispatch) fn refill_rooms_of(&mut self, lane: LaneRef) {
        if self.dispatch.parked == 0 {
            return;
        }
        let mut at = 0;
        while let Some((gate, _)) = self.next_gate(&self.dispatch.lanes[lane], &mut at) {
            self.refill(gate);
        }
    }
}
