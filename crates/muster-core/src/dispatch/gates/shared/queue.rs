//! The queue of a shared limiter: when a tenant joins it, and in which order the tenants are served.

use std::cmp::Reverse;

use super::reserve::Reserved;
use super::{BY_RUNNING, BY_TOKENS, Rank, SharedLimit};
use crate::collections::refs::{ClassRef, GateRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::dispatch::gates::gate::Gate;
use crate::dispatch::lane::{Lane, LaneState};
use crate::protocol::hash::Effect;
use crate::protocol::ids::Millis;
use crate::storage::gate_row::SharedOrder;
use crate::tenants::gcra;

/// The usage of one running job or one token at a weight of 1. It is large enough to order all ratios of weights.
const UNIT: u128 = 1 << 30;
/// The interval at which a limiter checks whether it still needs the usage of a tenant that has no jobs.
const IDLE_CHECK_INTERVAL: Millis = 60_000;

impl Core {
    /// Returns how many jobs that cost `cost` tokens a limiter's concurrency and its rate admit now, in addition to the
    /// `reserved` starts.
    pub(super) fn capacity(&self, limiter: &Gate, cost: u32, reserved: Reserved) -> [u64; 2] {
        let jobs = match limiter.limit.concurrency {
            0 => u64::MAX,
            most => most.saturating_sub(limiter.running + reserved.jobs).into(),
        };
        let level = |rate| gcra::level(&rate, limiter.arrival, self.meta.now).saturating_sub(reserved.tokens);
        [
            jobs,
            limiter
                .limit
                .rate
                .map_or(u64::MAX, |rate| u64::from(level(rate) / cost.max(1))),
        ]
    }

    /// Returns how many of a lane's jobs a shared limit admits now.
    ///
    /// A tenant that has just had its turn is admitted even if the limiter is saving tokens. Otherwise it would rejoin the
    /// queue at its head and get the same turn again, without end.
    pub(in crate::dispatch::gates) fn starts_admitted(&self, lane: &Lane, limit: SharedLimit) -> u64 {
        let (limiter, member) = (&self.dispatch.gates[limit.limiter], &self.dispatch.gates[limit.member]);
        let has_turn = member.has_reservation_for(lane) || member.sharing().unused_turn_at == Some(self.entry.index);
        if limiter.shut_until == 0 || has_turn {
            self.starts_left(lane, limit)
        } else {
            0
        }
    }

    /// Returns how many of a lane's jobs a shared limit would admit if it were not saving tokens for another tenant.
    fn starts_left(&self, lane: &Lane, limit: SharedLimit) -> u64 {
        let (limiter, member) = (&self.dispatch.gates[limit.limiter], &self.dispatch.gates[limit.member]);
        let [jobs, tokens] = self.capacity(limiter, limit.cost, limiter.reserved_against(member, lane));
        if limiter.throttled_until == 0 {
            jobs.min(tokens)
        } else {
            0
        }
    }

    /// Returns whether one of a lane's shared limits has no start left for it.
    pub(in crate::dispatch) fn has_exhausted_shared_limit(&self, lane: LaneRef) -> bool {
        let lane = &self.dispatch.lanes[lane];
        lane.shared.iter().any(|limit| self.starts_left(lane, *limit) == 0)
    }

    /// Queues the tenant of a selected lane at the lane's scarcest shared limit, if that limit admits fewer starts than
    /// the queued tenants and the free slots of `class` could use. Returns whether it did.
    ///
    /// `class` is `None` if a limiter has selected the lane. The job then needs only to be admitted by its other limits.
    #[cold]
    pub(in crate::dispatch) fn join_queue_if_scarce(&mut self, number: LaneRef, class: Option<ClassRef>) -> bool {
        let lane = &self.dispatch.lanes[number];
        // This is an upper bound, which is exact if free slots are scarce.
        let free = class.map_or(0, |class| {
            let class = &self.dispatch.classes[class];
            class.ready.len() as u64 * (class.most_free() / u64::from(lane.slots))
        });
        let scarce = lane.shared.iter().filter_map(|limit| {
            let queued = self.dispatch.gates[limit.limiter].sharing().queued() as u64;
            let has_turn = self.dispatch.gates[limit.member].has_reservation_for(lane);
            let wanted = if free == 0 || has_turn { 1 } else { free + queued };
            let admitted = self.starts_admitted(lane, *limit);
            (admitted < wanted).then_some(((admitted, Reverse(queued)), *limit))
        });
        let Some((_, limit)) = scarce.min_by_key(|(scarcity, _)| *scarcity) else {
            return false;
        };
        let SharedLimit { limiter, member, .. } = limit;
        let Some(job) = self.first_of(lane.tenant, self.lane_to_save_for(limit).unwrap_or(number)) else {
            return false;
        };
        let (job, time) = (
            self.jobs[job].spec.id,
            self.dispatch.gates[limiter].sharing().order.tokens,
        );
        self.effects
            .note(Effect::Shut, self.dispatch.gates[member].digest, job.0 as u64);
        self.change_gate(member, |gate| {
            gate.clear_shut();
            gate.shut_for = Some(job);
            let order = &mut gate.sharing_mut().order;
            order.tokens = order.tokens.max(time);
        });
        if self.leads_queue(member) {
            self.change_gate(limiter, Gate::clear_shut);
        }
        self.park(number, LaneState::Parked(member));
        true
    }

    /// Returns the lane of a member's booked job if the tenant should queue for it instead of a cheaper one, because the
    /// limiter would otherwise never have enough tokens to reserve.
    fn lane_to_save_for(&self, limit: SharedLimit) -> Option<LaneRef> {
        let member = &self.dispatch.gates[limit.member];
        let has_turn = member.has_reservation() || member.sharing().unused_turn_at == Some(self.entry.index);
        let has_rate = self.dispatch.gates[limit.limiter].limit.rate.is_some();
        let is_needed = !has_turn && has_rate && member.booking()?.cost > limit.cost;
        self.booked_lane(limit.member).filter(|_| is_needed)
    }

    /// Removes a tenant from the queue of a limiter, and offers its jobs to the workers again.
    pub(super) fn leave_queue(&mut self, member: GateRef) {
        self.change_gate(member, Gate::clear_shut);
    }

    pub(super) fn ranks_of(&self, member: GateRef) -> [Rank; 2] {
        let gate = &self.dispatch.gates[member];
        let (tenant, order) = (gate.key.tenant, &gate.sharing().order);
        if gate.has_reservation() && (gate.booking().is_none() || gate.is_shut_for_booking()) {
            return [(0, 0, tenant, member); 2];
        }
        [self.per_weight(tenant, gate.running), order.tokens].map(|usage| (usage, order.starts, tenant, member))
    }

    fn per_weight(&self, tenant: TenantRef, usage: u32) -> u128 {
        u128::from(usage) * UNIT / u128::from(self.tenants[tenant].row.settings.weight.max(1))
    }

    /// Returns whether no queued tenant precedes a member in one of the two orders.
    fn leads_queue(&self, member: GateRef) -> bool {
        self.precedence(member).contains(&true)
    }

    /// Returns for both orders whether no queued tenant precedes a member.
    fn precedence(&self, member: GateRef) -> [bool; 2] {
        let gates = &self.dispatch.gates;
        let (queue, ranks) = (
            &gates[gates[member].sharing().limiter].sharing().queue,
            self.ranks_of(member),
        );
        [BY_RUNNING, BY_TOKENS].map(|by| queue[by].first().is_none_or(|first| ranks[by] <= *first))
    }

    /// Returns the member that a limiter serves next. If the rule has both a rate and a concurrency, the limit that admits
    /// fewer starts decides the order.
    pub(super) fn first_member(&self, number: GateRef) -> Option<GateRef> {
        let limiter = &self.dispatch.gates[number];
        let first = |by: usize| limiter.sharing().queue[by].first().map(|(.., member)| *member);
        let cost = self.turn_of(first(BY_TOKENS)?).map_or(1, |(_, limit)| limit.cost);
        let [jobs, tokens] = self.capacity(limiter, cost, Reserved::default());
        first(if tokens < jobs { BY_TOKENS } else { BY_RUNNING })
    }

    /// Returns the lane of the job for which a member is queued, and the lane's link to the member.
    pub(super) fn turn_of(&self, member: GateRef) -> Option<(LaneRef, SharedLimit)> {
        let lane = self.lane_of_shut_job(member)?;
        let mut limits = self.dispatch.lanes[lane].shared.iter();
        Some((lane, *limits.find(|limit| limit.member == member)?))
    }

    /// Updates a member's entry in its limiter's queue after the member, its running jobs or its weight have changed.
    pub(in crate::dispatch::gates) fn follow_member(&mut self, member: GateRef) {
        self.follow_reservation(member);
        let gate = &self.dispatch.gates[member];
        let (limiter, before) = (gate.sharing().limiter, gate.sharing().ranks);
        let after = gate.shut_for.map(|_| self.ranks_of(member));
        if before == after {
            return;
        }
        self.dispatch.gates[member].sharing_mut().ranks = after;
        let mut was_first = false;
        for (by, queue) in self.dispatch.gates[limiter].sharing_mut().queue.iter_mut().enumerate() {
            if let Some(ranks) = before {
                was_first |= queue.first() == Some(&ranks[by]);
                queue.remove(&ranks[by]);
            }
            queue.extend(after.map(|ranks| ranks[by]));
        }
        if was_first && after.is_none() {
            // The limiter may have been saving tokens for this member.
            self.change_gate(limiter, |gate| {
                gate.clear_shut();
                if gate.sharing().queued() == 0 {
                    gate.sharing_mut().order.stop_waiting();
                }
            });
        } else {
            self.follow_limiter(limiter);
        }
    }

    /// Updates the tenant's entries in the queues of shared limiters after its weight has changed.
    pub(in crate::dispatch) fn reweigh_members(&mut self, tenant: TenantRef) {
        let gates = &self.dispatch.gates;
        let is_own = |gate: &GateRef| gates[*gate].is_member() && gates[*gate].key.tenant == tenant;
        for member in gates.shut.iter().copied().filter(is_own).collect::<Vec<_>>() {
            self.follow_member(member);
        }
    }

    /// Charges a job that has just started to its tenant's usage of each shared limit.
    #[cold]
    pub(in crate::dispatch) fn charge_shared_limits(&mut self, lane: LaneRef) {
        for at in 0..self.dispatch.lanes[lane].shared.len() {
            let limit = self.dispatch.lanes[lane].shared[at];
            if self.booked_lane(limit.member).is_none() {
                self.end_reservation(limit.member);
            }
            self.dispatch.gates[limit.member].sharing_mut().unused_turn_at = None;
            let (limiter, member) = (&self.dispatch.gates[limit.limiter], &self.dispatch.gates[limit.member]);
            let time = limiter.sharing().order.tokens.max(member.sharing().order.tokens);
            let starts = limiter.sharing().order.starts + 1;
            let cost = limiter.limit.rate.map_or(0, |_| limit.cost);
            let tokens = time.saturating_add(self.per_weight(member.key.tenant, cost));
            let is_exhausted = self.starts_admitted(&self.dispatch.lanes[lane], limit) == 0;
            self.change_gate(limit.member, |gate| {
                let order = &mut gate.sharing_mut().order;
                (order.tokens, order.starts) = (tokens, starts);
            });
            self.change_gate(limit.limiter, |gate| {
                let order = &mut gate.sharing_mut().order;
                (order.tokens, order.starts) = (time, starts);
                if is_exhausted {
                    order.stop_waiting();
                }
            });
        }
    }

    /// Forgets the usage of a tenant that has no jobs under a limiter, unless a queued tenant precedes it. Otherwise a
    /// tenant that enqueues one job at a time would be a newcomer each time, and would always go first.
    pub(in crate::dispatch::gates) fn review_idle_member(&mut self, member: GateRef) {
        self.end_reservation(member);
        let is_needed = self.precedence(member).contains(&false);
        let next_check = self.meta.now.saturating_add(IDLE_CHECK_INTERVAL);
        self.change_gate(member, |gate| {
            let order = &mut gate.sharing_mut().order;
            if is_needed && order.starts > 0 {
                order.timer = next_check;
            } else {
                *order = SharedOrder::INITIAL;
            }
        });
    }
}

impl SharedOrder {
    /// Lets a limiter wait for a free slot again the next time that its first tenant has none.
    fn stop_waiting(&mut self) {
        (self.timer, self.skips) = (0, false);
    }
}
