//! Books starts of the cluster limit for polling workers.
//!
//! A streaming worker takes a start in the log entry that frees it, but a polling worker offers its slots only during a
//! fetch. A class of workers whose fetch the cluster limit has refused therefore joins a queue. The limiter books a start
//! for the first class, and withholds it from all jobs until that class fetches again.

use super::choose::BOOKING_TERM;
use crate::collections::refs::{ClassRef, LaneRef, SessionRef};
use crate::core::Core;
use crate::dispatch::assign::GRANTS_MAX;
use crate::dispatch::gates::gate::{CLUSTER, Gate};
use crate::dispatch::lane::Turn;
use crate::level::Feature;
use crate::long_running::POLLER_TTL;
use crate::protocol::ids::JobId;
use crate::storage::gate_row::{Booking, Overtaking};

/// The maximum number of classes in the queue. Others join it when there is room.
const QUEUE_MAX: usize = 1_024;
/// The number of starts between two bookings: the booked one, and one for which all workers compete.
const STARTS_BETWEEN: u8 = 2;
/// The sort key of the limiter's bookings. No job has it, so none can pass the booking or withdraw it by being earlier.
const NO_TURN: Turn = (0, 0);

impl Gate {
    /// Returns the hashes of the classes in the queue.
    pub(super) fn polls(&self) -> &[u64] {
        self.overtaking.as_ref().map_or(&[], |record| &record.polls)
    }
}

impl Overtaking {
    /// Removes the first class from the queue after its booking is used or cancelled, or expires.
    pub(super) fn end_poll(&mut self) {
        if !self.polls.is_empty() {
            self.polls.remove(0);
            self.starts_before_booking = STARTS_BETWEEN;
        }
    }
}

impl Core {
    /// Returns the lane of the next job of the first class in the queue, if the class still exists and has one.
    pub(super) fn first_polled_lane(&mut self) -> Option<LaneRef> {
        let first = *self.dispatch.gates[CLUSTER].polls().first()?;
        let (number, class) = self.dispatch.classes.iter().find(|(_, class)| class.digest == first)?;
        self.next_open_lane(number, class.what.slots.into())
    }

    /// Books a start for the first class in the queue, if the cluster limit has room and it is that class's turn. This can
    /// close the gate, so it happens only between two rounds of assignment.
    #[inline]
    pub(in crate::dispatch) fn book_for_polls(&mut self) {
        if self.dispatch.gates[CLUSTER].overtaking.is_some() {
            self.book_for_first_poll();
        }
    }

    #[cold]
    fn book_for_first_poll(&mut self) {
        let (gate, now) = (&self.dispatch.gates[CLUSTER], self.meta.now);
        let may_book = |it: &Overtaking| it.booking.is_none() && it.starts_before_booking == 0 && it.books_from <= now;
        if self.is_full(gate) || !gate.overtaking.as_deref().is_some_and(may_book) {
            return;
        }
        while !self.dispatch.gates[CLUSTER].polls().is_empty() {
            if let Some(lane) = self.first_polled_lane()
                && let Some(job) = self.first_of(self.dispatch.lanes[lane].tenant, lane)
            {
                let lane = &self.dispatch.lanes[lane];
                // The jobs of the system tenant take no tokens, but their workers need an open gate.
                let cost = if self.is_exempt(lane.tenant) {
                    1
                } else {
                    lane.limits.cost
                };
                let since = self.dispatch.gates[CLUSTER].admits_at(cost).max(now);
                let booking = Booking {
                    job: self.jobs[job].spec.id,
                    turn: NO_TURN,
                    cost,
                    since,
                    // Waiting polls check the state after each log entry, so a tick is due when the tokens are available.
                    review_at: if since > now { since } else { now + BOOKING_TERM },
                    until: since.saturating_add(POLLER_TTL),
                };
                return self.book(CLUSTER, booking);
            }
            self.change_polls(|record| record.polls.remove(0));
        }
        self.change_gate(CLUSTER, |gate| gate.overtaking = None);
    }

    fn change_polls<T>(&mut self, change: impl FnOnce(&mut Overtaking) -> T) {
        change(self.dispatch.gates[CLUSTER].overtaking.get_or_insert_default());
        self.dispatch.gates.note(CLUSTER);
    }

    /// Counts a start under the cluster limit towards its next booking. If it starts the booked job, the booking is no
    /// longer needed.
    pub(in crate::dispatch::gates) fn record_cluster_start(&mut self, job: JobId) {
        let Some(record) = &self.dispatch.gates[CLUSTER].overtaking else {
            return;
        };
        if record.booking.is_some_and(|booking| booking.job == job) {
            self.withdraw_booking(CLUSTER);
        } else if record.starts_before_booking > 0 {
            self.change_polls(|record| record.starts_before_booking -= 1);
        }
    }

    /// Returns the position of a class in the queue.
    fn poll_position(&self, class: ClassRef) -> Option<usize> {
        let digest = self.dispatch.classes[class].digest;
        self.dispatch.gates[CLUSTER].polls().iter().position(|it| *it == digest)
    }

    /// Returns whether a fetch would change anything for a class that has jobs, but is stopped by the cluster limit: the
    /// class would join the queue, or take its booked start.
    pub(in crate::dispatch) fn awaits_fetch(&self, class: ClassRef) -> bool {
        let gate = &self.dispatch.gates[CLUSTER];
        match self.poll_position(class) {
            Some(position) => position == 0 && gate.booking().is_some_and(|booking| booking.since <= self.meta.now),
            None => gate.polls().len() < QUEUE_MAX && self.has(Feature::Bookings),
        }
    }

    /// Gives the booked start to the next job of a class. The job does not queue at a shared limiter that admits it,
    /// because other workers would take the start while it waited.
    fn use_booking(&mut self, class: ClassRef) {
        self.end_booking(CLUSTER);
        while !self.is_stopped_by_cluster_limit(class)
            && let Some(lane) = self.next_open_lane(class, self.dispatch.classes[class].most_free())
        {
            if !self.park_if_blocked(lane, None) {
                self.start_first(class, self.dispatch.lanes[lane].tenant, lane);
                return;
            }
        }
    }

    /// Completes a fetch after the workers have taken all starts that are not booked. If it has no job yet, it takes the
    /// start that is booked for its class, or the class joins the queue.
    pub(crate) fn settle_fetch(&mut self, session: SessionRef) {
        let (class, slots) = (self.sessions[session].class, self.sessions[session].free());
        let has_job = |core: &Self| !core.sessions[session].leases.is_empty();
        let position = self.poll_position(class);
        let is_booked = position == Some(0) && self.dispatch.gates[CLUSTER].booking().is_some();
        if is_booked && has_job(self) {
            self.end_booking(CLUSTER);
        } else if is_booked && self.awaits_fetch(class) && self.entry.granted < GRANTS_MAX {
            self.use_booking(class);
        } else if let Some(position) = position.filter(|_| has_job(self)) {
            self.change_polls(|record| record.polls.remove(position));
        }
        if !has_job(self)
            && self.is_stopped_by_cluster_limit(class)
            && self.poll_position(class).is_none()
            && self.awaits_fetch(class)
            && self.next_open_lane(class, slots).is_some()
        {
            let digest = self.dispatch.classes[class].digest;
            self.change_polls(|record| record.polls.push(digest));
        }
    }
}
