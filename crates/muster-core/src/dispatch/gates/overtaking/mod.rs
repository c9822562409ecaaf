//! Prevents a tenant's later jobs from starving a job that needs several limits, or a limit and a busy worker.
//!
//! A job takes nothing until it can take everything, so later jobs that need less can *overtake* it. A limiter records
//! its latest start for as long as its starts overtake a job. From these records, `choose.rs` recognises a job whose
//! limiters keep opening at different times. The limiter then *books* a start for that job, which other jobs cannot use.
//!
//! This applies to all limiters of one tenant, including the members of shared limiters. Jobs of different tenants have
//! no common order, so the limiter of the cluster books starts only for polling workers (`polls.rs`).

mod booking;
mod check;
mod choose;
mod polls;
#[cfg(test)]
mod polls_tests;
#[cfg(test)]
mod tests;
mod workers;

use super::gate::Gate;
use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::lane::{Lane, Turn};
use crate::level::Feature;
use crate::storage::gate_row::Overtaking;
use crate::tenants::limit::LimitLevel;

impl Gate {
    /// Returns whether the limiter lists the lanes that have available jobs, in `heads`.
    fn lists_heads(&self) -> bool {
        self.key.level != LimitLevel::Cluster && !self.is_shared_limiter()
    }
}

impl Core {
    /// Like `next_gate`, but returns only the limiters at which a job can be overtaken.
    fn next_listing_gate(&self, lane: &Lane, at: &mut usize) -> Option<GateRef> {
        let (gate, _) = self.next_gate(lane, at)?;
        self.dispatch.gates[gate].lists_heads().then_some(gate)
    }

    /// Moves a lane from the sort key `before` to `after` in the lists of its limiters. `None` means that it is not
    /// listed.
    #[inline]
    pub(in crate::dispatch) fn move_listed_head(&mut self, number: LaneRef, before: Option<Turn>, after: Option<Turn>) {
        // The limiter of the cluster always exists.
        if self.dispatch.gates.len() > 1 {
            self.move_listed_head_at_gates(number, before, after);
        }
    }

    fn move_listed_head_at_gates(&mut self, number: LaneRef, before: Option<Turn>, after: Option<Turn>) {
        let mut at = 0;
        while let Some(gate_number) = self.next_listing_gate(&self.dispatch.lanes[number], &mut at) {
            let gates = &mut self.dispatch.gates;
            let gate = &mut gates.slab[gate_number];
            // A job that moves to another lane may already be listed with that lane.
            if let Some(turn) = before.filter(|turn| gate.heads.get(turn) == Some(&number)) {
                gate.heads.remove(&turn);
            }
            if let Some(turn) = after {
                gate.heads.insert(turn, number);
            }
            if gate.booking().is_some_and(|booking| Some(booking.turn) == before) {
                gates.stale_bookings.push(gate_number);
            }
        }
    }

    /// Lists the lanes of a tenant, queue or kind that already had available jobs when it got a limiter.
    pub(super) fn list_heads(&mut self, number: GateRef) {
        let gate = &self.dispatch.gates[number];
        if !gate.lists_heads() || self.waiting_at(gate) == 0 {
            return;
        }
        let heads: Vec<(Turn, LaneRef)> = self.heads_at(number).collect();
        for (turn, lane) in heads {
            self.dispatch.gates[number].heads.insert(turn, lane);
        }
    }

    /// Finds the lanes with available jobs under the limiter of a tenant, queue or kind.
    fn heads_at(&self, number: GateRef) -> impl Iterator<Item = (Turn, LaneRef)> {
        let queues = self.tenants[self.dispatch.gates[number].key.tenant].queues.values();
        let level = self.dispatch.gates[number].key.level;
        queues
            .map(|queue| &self.queues[*queue])
            .filter(move |queue| level != LimitLevel::Queue || queue.gate == Some(number))
            .flat_map(|queue| &queue.lanes)
            .filter_map(move |own| {
                let lane = &self.dispatch.lanes[*own];
                let is_covered = self.gates_of(lane).any(|(gate, _)| gate == number);
                Some((lane.head.filter(|_| is_covered)?, *own))
            })
    }

    /// Records at each of a lane's limiters whether the start of its next job overtakes an earlier job.
    pub(in crate::dispatch) fn record_overtaking(&mut self, lane: LaneRef) {
        let Some(turn) = self.dispatch.lanes[lane].head else {
            return;
        };
        let (now, is_active) = (self.meta.now, self.has(Feature::Bookings));
        let mut at = 0;
        while let Some(number) = self.next_listing_gate(&self.dispatch.lanes[lane], &mut at) {
            let gate = &mut self.dispatch.gates[number];
            let is_limited = gate.is_member() || !gate.limit.is_none();
            let overtakes = is_active && is_limited && gate.heads.first().is_some_and(|(first, _)| *first < turn);
            let is_needed = |record: &Overtaking| record.booking.is_some() || record.books_from > now;
            if overtakes || gate.overtaking.as_deref().is_some_and(is_needed) {
                let resume = gate.next_resume(turn, now);
                let record = gate.overtaking.get_or_insert_default();
                (record.at, record.turn, record.resume) = (now, turn, resume);
            } else if gate.overtaking.take().is_none() {
                continue;
            }
            self.dispatch.gates.note(number);
        }
    }
}
