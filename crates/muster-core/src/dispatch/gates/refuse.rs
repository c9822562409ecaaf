//! Determines which limiter (gate), if any, prevents a job from starting.

use super::gate::{CLUSTER, Gate};
use crate::collections::refs::{GateRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::dispatch::lane::{Lane, LaneState};
use crate::protocol::ids::{JobId, Name, Timestamp};
use crate::tenants::gcra;
use crate::tenants::kind::Kind;
use crate::tenants::limit::LimitLevel;

impl Core {
    /// Returns whether a limiter blocks every job regardless of its cost: it is saving tokens, throttled, paused or at
    /// its concurrency limit, including a booked start.
    pub(crate) fn is_closed(&self, number: GateRef) -> bool {
        let gate = &self.dispatch.gates[number];
        if gate.closed_until() != 0 || gate.shut_for.is_some() {
            return true;
        }
        self.is_paused(gate) || self.is_fully_booked(gate)
    }

    /// Returns whether a limiter is throttled or paused.
    pub(super) fn is_halted(&self, gate: &Gate) -> bool {
        gate.throttled_until != 0 || self.is_paused(gate)
    }

    pub(crate) fn is_paused(&self, gate: &Gate) -> bool {
        self.pause_note(gate).is_some()
    }

    /// Returns the operator's reason if the limiter's queue or kind is paused, or its tenant is suspended.
    pub(crate) fn pause_note<'a>(&'a self, gate: &'a Gate) -> Option<&'a Name> {
        if gate.key.level == LimitLevel::Queue {
            let queue = self.queues.get(gate.owner.queue()).filter(|queue| queue.paused);
            return queue.map(|queue| &queue.note).or(gate.pattern_pause.as_ref());
        }
        gate.paused.as_ref().or(gate.pattern_pause.as_ref())
    }

    /// Returns whether a limiter has reached its concurrency limit.
    pub(crate) fn is_full(&self, gate: &Gate) -> bool {
        gate.limit.concurrency != 0 && self.running_at(gate) >= u64::from(gate.limit.concurrency)
    }

    /// Returns whether a limiter's running jobs and its booked start together reach its concurrency limit.
    pub(crate) fn is_fully_booked(&self, gate: &Gate) -> bool {
        gate.limit.concurrency != 0
            && self.running_at(gate) + u64::from(gate.booking().is_some()) >= u64::from(gate.limit.concurrency)
    }

    /// Returns the job kind to which a kind-level limiter applies, if the kind is in use.
    fn kind_at(&self, gate: &Gate) -> Option<&Kind> {
        self.tenants[gate.key.tenant].kinds.get(gate.owner.kind())
    }

    /// Returns the number of running jobs that a limiter covers.
    pub(crate) fn running_at(&self, gate: &Gate) -> u64 {
        match gate.key.level {
            LimitLevel::Queue | LimitLevel::Kind if gate.sharing.is_some() => u64::from(gate.running),
            LimitLevel::Cluster => self
                .live
                .running
                .saturating_sub(self.exempt_tenant().map_or(0, |tenant| tenant.live.running)),
            LimitLevel::Tenant => self.tenants[gate.key.tenant].live.running,
            LimitLevel::Queue => self
                .queues
                .get(gate.owner.queue())
                .map_or(0, |queue| queue.live.running),
            LimitLevel::Kind => self.kind_at(gate).map_or(0, |kind| kind.running),
            LimitLevel::Key => u64::from(gate.running),
        }
    }

    /// Returns the number of available jobs that a limiter covers.
    pub(crate) fn waiting_at(&self, gate: &Gate) -> u64 {
        match gate.key.level {
            LimitLevel::Queue | LimitLevel::Kind if gate.sharing.is_some() => gate.waiting,
            LimitLevel::Cluster => self
                .live
                .available
                .saturating_sub(self.exempt_tenant().map_or(0, |tenant| tenant.live.available)),
            LimitLevel::Tenant => self.tenants[gate.key.tenant].live.available,
            LimitLevel::Queue => self
                .queues
                .get(gate.owner.queue())
                .map_or(0, |queue| queue.live.available),
            LimitLevel::Kind => self.kind_at(gate).map_or(0, |kind| kind.available),
            LimitLevel::Key => gate.waiting,
        }
    }

    /// Returns whether the tenant-level limiter, if the tenant has one, currently lets jobs start.
    pub(in crate::dispatch) fn tenant_is_open(&self, number: TenantRef) -> bool {
        let gate = self.tenants[number].gate;
        self.dispatch.gates.limited == 0 || gate.is_none_or(|gate| !self.is_closed_to_all(gate))
    }

    /// Returns the next limiter that applies to a lane's jobs, at or after the cursor `at`, with the tokens that one
    /// job takes from it, and advances the cursor. Limiters are ordered narrowest first: limit keys, members of shared
    /// limiters, kind, queue, tenant, cluster, shared limiters.
    pub(super) fn next_gate(&self, lane: &Lane, at: &mut usize) -> Option<(GateRef, u32)> {
        let cost = lane.limits.cost;
        loop {
            let position = *at;
            *at += 1;
            let Some(position) = position.checked_sub(lane.key_gates.len()) else {
                return Some((lane.key_gates[position], lane.limits.keys[position].cost));
            };
            let gate = match position.checked_sub(lane.shared.len()) {
                None => Some(lane.shared[position].member),
                Some(0) => self.tenants[lane.tenant].kinds[lane.kind].gate,
                Some(1) => self.queues[lane.queue].gate,
                Some(2) => self.tenants[lane.tenant].gate,
                Some(3) => (!self.is_exempt(lane.tenant)).then_some(CLUSTER),
                Some(later) => return lane.shared.get(later - 4).map(|limit| (limit.limiter, limit.cost)),
            };
            if let Some(gate) = gate {
                return Some((gate, cost));
            }
        }
    }

    /// Returns all limiters that apply to a lane's jobs, narrowest first, each with the tokens that one job takes from
    /// it.
    pub(crate) fn gates_of<'a>(&'a self, lane: &'a Lane) -> impl Iterator<Item = (GateRef, u32)> + use<'a> {
        let mut at = 0;
        std::iter::from_fn(move || self.next_gate(lane, &mut at))
    }

    /// Returns the state in which to park a lane if one of its limiters blocks every job, or if its jobs cost more than
    /// a limiter's burst. Available tokens are not checked.
    ///
    /// For the tenant and cluster limiters only the burst is checked, because closing them blocks the whole tenant or
    /// cluster instead of parking the lane. The same applies to a shared limiter, whose members hold the lanes. A tenant's
    /// limiter does park lanes while it has a booking.
    pub(in crate::dispatch) fn closed_gate(&self, number: LaneRef) -> Option<LaneState> {
        if self.dispatch.gates.limited == 0 {
            return None;
        }
        let lane = &self.dispatch.lanes[number];
        let tenant = self.tenants[lane.tenant].gate;
        let tenant = tenant.filter(|gate| self.dispatch.gates[*gate].booking().is_none());
        let mut own = self
            .gates_of(lane)
            .take_while(|(gate, _)| *gate != CLUSTER && Some(*gate) != tenant);
        if let Some((closed, _)) = own.find(|(gate, _)| self.is_closed_to(*gate, lane)) {
            return Some(LaneState::Parked(closed));
        }
        let never = self
            .gates_of(lane)
            .find(|(gate, cost)| self.dispatch.gates[*gate].exceeds_burst(*cost));
        never.map(|(gate, _)| LaneState::ExceedsBurst(gate))
    }

    /// Returns the limiter whose rate limit delays the lane's next job the longest, and the time at which it would
    /// admit the job. Returns `None` if all rate limits admit the job now. Shared limiters are ignored.
    pub(in crate::dispatch) fn refusing_rate(&self, number: LaneRef) -> Option<(GateRef, Timestamp)> {
        if self.dispatch.gates.limited == 0 {
            return None;
        }
        let (lane, mut last) = (&self.dispatch.lanes[number], None);
        for (gate, cost) in self.gates_of(lane) {
            let at = self.dispatch.gates[gate].admits_lane_at(lane, cost);
            if at > self.meta.now
                && last.is_none_or(|(_, latest)| at > latest)
                && !self.dispatch.gates[gate].is_shared_limiter()
            {
                last = Some((gate, at));
            }
        }
        last
    }

    /// Records the start of a lane's next job at its limiters, and takes its tokens from each rate limit.
    pub(in crate::dispatch) fn take_tokens(&mut self, lane: LaneRef, job: JobId) {
        if self.dispatch.gates.limited == 0 {
            return;
        }
        self.record_overtaking(lane);
        let now = self.meta.now;
        let mut at = 0;
        while let Some((number, cost)) = self.next_gate(&self.dispatch.lanes[lane], &mut at) {
            let gate = &mut self.dispatch.gates[number];
            if let Some(rate) = gate.limit.rate {
                gate.arrival = gcra::take(&rate, gate.arrival, now, cost);
                self.dispatch.gates.note(number);
            }
            if number == CLUSTER {
                self.record_cluster_start(job);
            }
        }
    }
}
