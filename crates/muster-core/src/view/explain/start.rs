//! Computes a job's position among similar available jobs, and its estimated start time.

use super::EXAMINED_MAX;
use crate::collections::refs::{GateRef, JobRef};
use crate::core::Core;
use crate::dispatch::{Lane, Turn};
use crate::jobs::job::JobState;
use crate::jobs::live::Job;
use crate::protocol::explain::{LanePosition, WorkerMatch};
use crate::protocol::ids::{Millis, Timestamp};
use crate::tenants::gcra;

impl Core {
    pub(super) fn lane_position(&self, number: JobRef) -> Option<LanePosition> {
        let job = &self.jobs[number];
        if job.state != JobState::Available {
            return None;
        }
        let lane = &self.dispatch.lanes()[job.lane];
        let aging = self.aging_of(lane);
        Some(LanePosition {
            before: lane.before(turn(job, aging), aging),
            available: lane.available() as u64,
            is_minimum: !lane.is_position_known(turn(job, aging), aging),
        })
    }

    /// Predicts when the job will start, if the current state determines that.
    ///
    /// Only the passage of time is considered: due times, rate limit tokens and throttled keys. It is not known when an
    /// attempt will end or an operator will act.
    pub(super) fn expected_start(&self, number: JobRef, workers: &WorkerMatch) -> Option<Timestamp> {
        let job = &self.jobs[number];
        let (due, mut at) = match job.state {
            _ if job.awaits_event() || job.shortage().is_some() || self.are_starts_paused(job.lane) => {
                return None;
            }
            JobState::Available => (true, self.meta.now),
            JobState::Scheduled | JobState::Retrying => (false, self.due_at(job).max(self.meta.now)),
            _ => return None,
        };
        if workers.most_free < u64::from(self.dispatch.lanes()[job.lane].slots) || self.order_wait(number).is_some() {
            return None;
        }
        let before = self.lane_position(number).map_or(0, |position| position.before);
        for (gate_number, cost) in self.gates_of(&self.dispatch.lanes()[job.lane]) {
            let gate = &self.dispatch.gates()[gate_number];
            if self.is_paused(gate) || gate.exceeds_burst(cost) || self.is_full(gate) || gate.booking().is_some() {
                return None;
            }
            if gate.throttled_until >= at {
                if before >= workers.free {
                    return None;
                }
                at = gate.throttled_until;
            }
            if gate.limit.rate.is_some() {
                let ahead = if due {
                    self.tokens_before(gate_number, number)
                } else {
                    None
                };
                let ahead = ahead.or_else(|| (self.waiting_at(gate) == 0).then_some(0))?;
                at = at.max(gate.shut_until).max(self.admits_after(gate_number, ahead, cost));
            }
        }
        (at != Timestamp::MAX).then_some(at)
    }

    fn admits_after(&self, gate: GateRef, ahead: u64, cost: u32) -> Timestamp {
        let gate = &self.dispatch.gates()[gate];
        gate.limit.rate.map_or(0, |rate| {
            gcra::admits_after(&rate, gate.arrival, self.meta.now, ahead, cost)
        })
    }

    /// Returns the tokens that the jobs ahead of this job will take from a rate limit, or `None` if the order of the
    /// waiting jobs cannot be determined.
    fn tokens_before(&self, gate: GateRef, number: JobRef) -> Option<u64> {
        let mut tokens = 0_u64;
        for (lane, before) in self.jobs_ahead_at(gate, number)? {
            let (_, cost) = self.gates_of(lane).find(|(own, _)| *own == gate)?;
            tokens = tokens.saturating_add(before.saturating_mul(u64::from(cost)));
        }
        Some(tokens)
    }

    /// Returns the lanes (groups of similar jobs) that wait for a limiter, each with the number of its jobs that will
    /// start before this job.
    ///
    /// Returns `None` if not all waiting lanes were found, or if the jobs' sort keys alone do not determine their
    /// order, because different tenants and weighted queues are served by their fair shares.
    pub(super) fn jobs_ahead_at(&self, gate: GateRef, number: JobRef) -> Option<Vec<(&Lane, u64)>> {
        let job = &self.jobs[number];
        let gate = &self.dispatch.gates()[gate];
        let own = &self.dispatch.lanes()[job.lane];
        let aging = self.aging_of(own);
        let turn = turn(job, aging);
        let mut lanes = self.lanes_at(gate, EXAMINED_MAX);
        if !lanes.contains(&job.lane) {
            lanes.push(job.lane);
        }
        let (mut waiting, mut found) = (0, Vec::with_capacity(lanes.len()));
        for lane in lanes {
            let lane = &self.dispatch.lanes()[lane];
            if (lane.tenant, lane.line) != (own.tenant, own.line) || !lane.is_position_known(turn, aging) {
                return None;
            }
            waiting += lane.available() as u64;
            found.push((lane, lane.before(turn, aging)));
        }
        (waiting == self.waiting_at(gate)).then_some(found)
    }

    fn aging_of(&self, lane: &Lane) -> Millis {
        self.tenants[lane.tenant].row.settings.aging
    }
}

pub(super) fn turn(job: &Job, aging: Millis) -> Turn {
    let offset = job.spec.priority.level().saturating_mul(aging);
    (job.available_at.saturating_add(offset), job.sequence)
}
