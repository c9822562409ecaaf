//! Begins and ends bookings, and withholds a booked start from the other jobs.

use super::choose::BOOKING_TERM;
use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::gates::gate::Gate;
use crate::dispatch::lane::{Lane, LaneState};
use crate::protocol::hash::Effect;
use crate::protocol::ids::{Millis, Timestamp};
use crate::storage::row::Booking;

/// The pause after an unused booking that blocked all other jobs.
pub(super) const BOOKING_PAUSE: Millis = 3 * BOOKING_TERM;

impl Gate {
    pub(crate) fn booking(&self) -> Option<&Booking> {
        self.overtaking.as_ref()?.booking.as_ref()
    }

    /// Returns whether the limiter has booked a start for a lane's next job.
    pub(crate) fn is_booked_for(&self, lane: &Lane) -> bool {
        self.booking().is_some_and(|booking| Some(booking.turn) == lane.head)
    }

    /// Returns whether the limiter is saving tokens for its booked job, or the member is queued for that job.
    pub(crate) fn is_shut_for_booking(&self) -> bool {
        self.booking().is_some_and(|booking| Some(booking.job) == self.shut_for)
    }

    /// Returns the earliest time at which the rate admits a lane's next job without using the tokens of a booking.
    pub(crate) fn admits_lane_at(&self, lane: &Lane, cost: u32) -> Timestamp {
        match self.booking().filter(|_| !self.is_booked_for(lane)) {
            Some(booking) => {
                (self.admits_at(cost.saturating_add(booking.cost)).min(booking.until)).max(self.admits_at(cost))
            }
            None => self.admits_at(cost),
        }
    }
}

impl Core {
    /// Returns whether a limiter blocks a lane regardless of its tokens. A booked job passes a limiter that is closed only
    /// because of the booking, or is saving tokens for another job.
    pub(crate) fn is_closed_to(&self, number: GateRef, lane: &Lane) -> bool {
        let gate = &self.dispatch.gates[number];
        if gate.is_booked_for(lane) {
            return self.is_halted(gate) || gate.is_shut_for_booking() || self.is_full(gate);
        }
        self.is_closed(number)
    }

    /// Returns the lane of the job for which a limiter has booked a start.
    pub(in crate::dispatch::gates) fn booked_lane(&self, number: GateRef) -> Option<LaneRef> {
        let gate = &self.dispatch.gates[number];
        gate.heads.get(&gate.booking()?.turn).copied()
    }

    /// Offers the booked job of a limiter to the workers again, if it is in the wait list and can pass.
    pub(in crate::dispatch::gates) fn wake_booked_lane(&mut self, number: GateRef) {
        if let Some(lane) = self.booked_lane(number)
            && self.dispatch.lanes[lane].state == LaneState::Parked(number)
            && !self.is_closed_to(number, &self.dispatch.lanes[lane])
        {
            self.unpark(lane);
        }
    }

    pub(super) fn book(&mut self, number: GateRef, booking: Booking) {
        let digest = self.dispatch.gates[number].digest;
        self.effects.note(Effect::Booked, digest, booking.job.0 as u64);
        self.change_gate(number, |gate| {
            gate.overtaking.get_or_insert_default().booking = Some(booking);
        });
        if self.dispatch.gates[number].is_member() {
            self.request_reservation(number, booking.cost);
        }
    }

    /// Lets all jobs use the start that a limiter had booked.
    pub(in crate::dispatch::gates) fn end_booking(&mut self, number: GateRef) {
        self.change_gate(number, |gate| {
            if let Some(record) = &mut gate.overtaking {
                record.booking = None;
            }
            // The limiter may have been saving the booked tokens. A member keeps its position in the queue.
            if !gate.is_member() {
                gate.clear_shut();
            }
        });
    }

    /// Ends a limiter's booking if it has expired.
    pub(in crate::dispatch::gates) fn review_booking(&mut self, number: GateRef) {
        let (gate, now) = (&mut self.dispatch.gates[number], self.meta.now);
        let Some(booking) = gate.booking().filter(|booking| booking.until <= now) else {
            return;
        };
        if !gate.can_spare_one(booking.cost) {
            gate.overtaking.get_or_insert_default().books_from = now.saturating_add(BOOKING_PAUSE);
        }
        self.end_booking(number);
    }

    /// Ends the bookings of jobs that have started, or are no longer next in their lanes.
    ///
    /// This makes parked lanes ready, so it happens only between two rounds of assignment.
    #[inline]
    pub(in crate::dispatch) fn end_stale_bookings(&mut self) {
        while let Some(number) = self.dispatch.gates.stale_bookings.pop() {
            if self.dispatch.gates.booked.contains(&number) && self.booked_lane(number).is_none() {
                self.end_booking(number);
            }
        }
    }

    /// Ends the bookings of jobs that could not start anyway.
    pub(in crate::dispatch::gates) fn end_futile_bookings(&mut self) {
        let mut futile: Vec<GateRef> = self.dispatch.gates.booked.iter().copied().collect();
        futile.retain(|gate| !self.booked_lane(*gate).is_some_and(|lane| self.is_startable(lane)));
        for gate in futile {
            self.end_booking(gate);
        }
    }
}
