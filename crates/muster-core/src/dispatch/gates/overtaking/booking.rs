//! Creates and ends bookings, and withholds a booked start from the other jobs.

use super::choose::BOOKING_TERM;
use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::gates::PAUSE_FACTOR;
use crate::dispatch::gates::gate::{CLUSTER, Gate};
use crate::dispatch::lane::{Lane, LaneState, Turn};
use crate::protocol::hash::Effect;
use crate::protocol::ids::Timestamp;
use crate::storage::gate_row::Booking;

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

    /// Returns whether a booking leaves no capacity for other jobs, or too few tokens for a job that costs `cost`.
    fn is_blocked_for(&self, booking: &Booking, cost: u32) -> bool {
        !self.can_spare_one(booking.cost) || self.exceeds_burst(cost.saturating_add(booking.cost))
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
        if self.dispatch.gates[number].is_booked_for(lane) {
            return self.is_closed_to_all(number);
        }
        self.is_closed(number)
    }

    /// Returns whether a limiter is closed, and also blocks its booked job if it has one. No job passes a booking of the
    /// cluster.
    pub(in crate::dispatch) fn is_closed_to_all(&self, number: GateRef) -> bool {
        let gate = &self.dispatch.gates[number];
        if gate.booking().is_some() && number != CLUSTER {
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

    fn set_booking(&mut self, number: GateRef, booking: Booking) {
        self.change_gate(number, |gate| {
            gate.overtaking.get_or_insert_default().booking = Some(booking);
        });
    }

    pub(super) fn book(&mut self, number: GateRef, booking: Booking) {
        let digest = self.dispatch.gates[number].digest;
        self.effects.note(Effect::Booked, digest, booking.job.0 as u64);
        self.set_booking(number, booking);
        if self.dispatch.gates[number].is_member() {
            self.request_reservation(number, booking.cost);
        }
    }

    /// Returns whether a limiter's booking blocks the next of its other jobs.
    fn is_blocked_by_booking(&self, number: GateRef, booking: &Booking) -> bool {
        let gate = &self.dispatch.gates[number];
        let next = self.lane_of_shut_job(number).filter(|_| !gate.is_shut_for_booking());
        let next = next.and_then(|lane| {
            self.gates_of(&self.dispatch.lanes[lane])
                .find(|(own, _)| *own == number)
        });
        gate.is_blocked_for(booking, next.map_or(0, |(_, cost)| cost))
    }

    /// Lets all jobs use the start that a limiter had booked.
    pub(in crate::dispatch::gates) fn end_booking(&mut self, number: GateRef) {
        let (Some(booking), now) = (self.dispatch.gates[number].booking(), self.meta.now) else {
            return;
        };
        let blocked_for = if self.is_blocked_by_booking(number, booking) {
            now.min(booking.until).saturating_sub(booking.since)
        } else {
            0
        };
        self.change_gate(number, |gate| {
            let record = gate.overtaking.get_or_insert_default();
            record.booking = None;
            record.end_poll();
            record.books_from = now.saturating_add(blocked_for.saturating_mul(PAUSE_FACTOR));
            // The limiter may have been saving the booked tokens. A member keeps its position in the queue.
            if !gate.is_member() {
                gate.clear_shut();
            }
        });
    }

    /// Ends a limiter's booking if it has expired, and otherwise schedules its next review. A booking that blocks the other
    /// jobs has one more term once its job waits for anything but limiters.
    pub(in crate::dispatch::gates) fn review_booking(&mut self, number: GateRef) {
        let (booking, now) = (self.dispatch.gates[number].booking(), self.meta.now);
        let Some(mut booking) = booking.copied().filter(|booking| booking.review_at <= now) else {
            return;
        };
        if booking.until <= now {
            return self.end_booking(number);
        }
        booking.review_at = booking.until.min(now.saturating_add(BOOKING_TERM));
        let lane = self.booked_lane(number);
        if self.is_blocked_by_booking(number, &booking) && !lane.is_some_and(|lane| self.waits_for_limiters(lane)) {
            booking.until = booking.review_at;
        }
        self.set_booking(number, booking);
    }

    /// Takes a booking from its job. The start remains withheld until `end_stale_bookings` runs.
    pub(in crate::dispatch::gates) fn withdraw_booking(&mut self, number: GateRef) {
        let gates = &mut self.dispatch.gates;
        if let Some(booking) = gates.slab[number]
            .overtaking
            .as_mut()
            .and_then(|it| it.booking.as_mut())
        {
            booking.turn = (u64::MAX, u64::MAX);
            gates.stale_bookings.push(number);
        }
    }

    /// Withdraws the bookings that would block a lane whose next job now precedes the booked one.
    #[inline]
    pub(in crate::dispatch) fn withdraw_passed_bookings(&mut self, lane: LaneRef, before: Option<Turn>, after: Turn) {
        if self.dispatch.gates.booked.is_empty() {
            return;
        }
        let mut at = 0;
        while let Some((number, cost)) = self.next_gate(&self.dispatch.lanes[lane], &mut at) {
            let gate = &self.dispatch.gates[number];
            if let Some(booking) = gate.booking()
                && after < booking.turn
                && before.is_none_or(|before| before > booking.turn)
                && gate.is_blocked_for(booking, cost)
            {
                self.withdraw_booking(number);
            }
        }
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
        futile.retain(|gate| match *gate {
            CLUSTER => self.first_polled_lane().is_none(),
            gate => !self.booked_lane(gate).is_some_and(|lane| self.is_startable(lane)),
        });
        for gate in futile {
            self.end_booking(gate);
        }
    }
}
