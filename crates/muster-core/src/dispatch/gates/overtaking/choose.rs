//! Chooses the overtaken job for which a limiter books a start.
//!
//! A booked start is idle until the job has everything else, so the slowest limiter should wait for the others. When a
//! limiter is about to admit a later job, it therefore books only for a job whose other blocking limiters have all
//! admitted a later job since its own latest start. It then waits twice as long as that took them. If one of them takes
//! even longer, that limiter is the slower one, and books in turn when it opens.

use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::gates::gate::Gate;
use crate::dispatch::lane::{Lane, Turn};
use crate::protocol::ids::{Millis, Timestamp};
use crate::storage::gate_row::{Booking, Overtaking};

/// The shortest time for which a start is booked, and the interval at which a booking is reviewed.
pub(super) const BOOKING_TERM: Millis = 10_000;
/// The maximum number of overtaken lanes that a limiter examines before one start.
const EXAMINED_MAX: Millis = 1_024;

impl Gate {
    /// Returns the number of lanes to examine before a start: one for each millisecond since the latest start, so that
    /// the work does not grow with the rate of starts.
    fn examined(record: &Overtaking, now: Timestamp) -> usize {
        now.saturating_sub(record.at).min(EXAMINED_MAX) as usize
    }

    /// Returns the lanes that a job with the sort key `turn` overtakes, from where the previous examination stopped.
    fn overtaken(&self, record: &Overtaking, turn: Turn) -> impl Iterator<Item = (Turn, LaneRef)> {
        let lanes = self.heads.range(record.resume.min(turn)..turn);
        lanes.map(|(turn, lane)| (*turn, *lane))
    }

    /// Returns where the examination continues after the start of a job with the sort key `turn`.
    pub(super) fn next_resume(&self, turn: Turn, now: Timestamp) -> Turn {
        let record = self.overtaking.as_deref().filter(|record| record.booking.is_none());
        let next = record.and_then(|record| self.overtaken(record, turn).nth(Self::examined(record, now)));
        next.map_or_default(|(turn, _)| turn)
    }
}

impl Core {
    /// Lets one of a lane's limiters book a start for a job that the lane is about to overtake. Returns whether one did.
    pub(in crate::dispatch) fn book_for_overtaken_job(&mut self, lane: LaneRef) -> bool {
        let (Some(turn), now) = (self.dispatch.lanes[lane].head, self.meta.now) else {
            return false;
        };
        let mut at = 0;
        while let Some(number) = self.next_listing_gate(&self.dispatch.lanes[lane], &mut at) {
            let gate = &self.dispatch.gates[number];
            let may_book = |record: &&Overtaking| record.booking.is_none() && record.books_from <= now;
            let Some(record) = gate.overtaking.as_deref().filter(may_book) else {
                continue;
            };
            let examined = gate.overtaken(record, turn).take(Gate::examined(record, now));
            let candidates: Vec<_> = examined
                .filter(|(turn, _)| *turn < record.turn)
                .filter_map(|(turn, overtaken)| Some((turn, overtaken, self.terms(number, overtaken, lane)?)))
                .collect();
            for (turn, overtaken, (cost, until)) in candidates {
                if self.has_missed_workers(number, (turn, overtaken))
                    && let Some(job) = self.first_of(self.dispatch.lanes[overtaken].tenant, overtaken)
                {
                    let job = self.jobs[job].spec.id;
                    let (since, review_at) = (now, now.saturating_add(BOOKING_TERM));
                    self.book(
                        number,
                        Booking {
                            job,
                            turn,
                            cost,
                            since,
                            review_at,
                            until,
                        },
                    );
                    return true;
                }
            }
        }
        false
    }

    /// Returns the limiter whose tokens a lane takes at one of its gates, and the job's cost there. For a member, that is
    /// its shared limiter.
    fn tokens_at(&self, lane: &Lane, (number, cost): (GateRef, u32)) -> (&Gate, u32) {
        let shared = lane.shared.iter().find(|limit| limit.member == number);
        let (limiter, cost) = shared.map_or((number, cost), |limit| (limit.limiter, limit.cost));
        (&self.dispatch.gates[limiter], cost)
    }

    /// Returns the tokens that a limiter should book for the next job of `overtaken` before it admits one of `later`, and
    /// until when. Returns `None` if the job is unlikely to get everything else in that time.
    fn terms(&self, number: GateRef, overtaken: LaneRef, later: LaneRef) -> Option<(u32, Timestamp)> {
        let (lane, later) = (&self.dispatch.lanes[overtaken], &self.dispatch.lanes[later]);
        let (gate, now) = (&self.dispatch.gates[number], self.meta.now);
        let (limiter, cost) = self.tokens_at(lane, self.gates_of(lane).find(|(own, _)| *own == number)?);
        let refill = limiter.admits_at(cost).saturating_sub(now).saturating_mul(2);
        let mut until = None;
        for (other_number, other_cost) in self.gates_of(lane) {
            let other = &self.dispatch.gates[other_number];
            let (other_limiter, other_cost) = self.tokens_at(lane, (other_number, other_cost));
            if self.is_halted(other) || other_limiter.exceeds_burst(other_cost) {
                return None;
            }
            if other_number != number && other.lists_heads() && self.lacks(lane, other_number, other_cost) {
                let end = self.patience(gate, other, lane)?.saturating_add(refill);
                if other_limiter.admits_at(other_cost).max(now) >= end {
                    return None;
                }
                until = until.max(Some(end));
            }
        }
        if until.is_none() && !self.lacks_only_workers(limiter, cost, lane, later) {
            return None;
        }
        let least = now.saturating_add(BOOKING_TERM).saturating_add(refill);
        Some((cost, until.unwrap_or(0).max(least)))
    }

    /// Returns whether one of a lane's limiters does not admit its next job now.
    fn lacks(&self, lane: &Lane, number: GateRef, cost: u32) -> bool {
        let shared = lane.shared.iter().find(|limit| limit.member == number);
        self.is_closed_to(number, lane)
            || self.dispatch.gates[number].admits_lane_at(lane, cost) > self.meta.now
            || shared.is_some_and(|limit| self.starts_admitted(lane, *limit) == 0)
    }

    /// Returns whether a lane's next job waits for the tokens or concurrency of a limiter, and neither for the end of a
    /// throttle nor for a backlog of its workers.
    pub(super) fn waits_for_limiters(&mut self, number: LaneRef) -> bool {
        let (gates, lane) = (&self.dispatch.gates, &self.dispatch.lanes[number]);
        let is_lacking = |(gate, cost): (GateRef, u32)| gates[gate].lists_heads() && self.lacks(lane, gate, cost);
        self.gates_of(lane).any(is_lacking)
            && !self.gates_of(lane).any(|(gate, _)| self.is_halted(&gates[gate]))
            && (!self.tenant_is_open(lane.tenant) || self.is_next_at_workers(number))
    }

    /// Returns until when `gate` should wait for `other` to admit a lane's next job, or `None` if `other` may be slower, or
    /// is not being taken by later jobs.
    fn patience(&self, gate: &Gate, other: &Gate, lane: &Lane) -> Option<Timestamp> {
        if other.is_booked_for(lane) {
            return Some(self.meta.now.saturating_add(BOOKING_TERM));
        }
        let record = other.overtaking.as_ref().filter(|it| Some(it.turn) > lane.head)?;
        let lead = record.at.checked_sub(gate.overtaking.as_ref()?.at)?;
        Some((record.at.saturating_add(lead.saturating_mul(2))).saturating_add(BOOKING_TERM))
    }

    /// Returns whether a limiter should wait for the workers of a job that no other limiter blocks.
    fn lacks_only_workers(&self, gate: &Gate, cost: u32, lane: &Lane, later: &Lane) -> bool {
        // If all workers of the later job serve both, they choose between them by the weights of their queues.
        if lane.line != later.line && later.classes.iter().all(|class| lane.classes.contains(class)) {
            return false;
        }
        // Without a backlog, the limiter is often open when a slot becomes free, and need not block other jobs.
        gate.can_spare_one(cost)
            || later.oldest().is_some_and(|since| since < self.meta.now)
            || lane.classes.iter().any(|class| self.has_slots(*class, lane))
    }
}
