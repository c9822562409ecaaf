//! Explains why a job is not running.

mod backlog;
mod routing;
mod start;
mod workers;

use crate::collections::refs::{JobRef, SessionRef};
use crate::core::Core;
use crate::dispatch::{Gate, Lane, LaneState, SharedLimit};
use crate::jobs::job::JobState;
use crate::jobs::live::Job;
use crate::jobs::order::{NO_ORDER, place};
use crate::memory::Shortage;
use crate::protocol::explain::{Explanation, Holder, LimitCause, LimitWait, OrderWait, WaitReason, WorkerMatch};
use crate::protocol::ids::{JobId, SessionId, TenantId};
use crate::tenants::gcra;
use crate::tenants::limit::LimitLevel;

/// The maximum number of lanes (groups of similar jobs) or tenants that are examined individually to explain why a job
/// is waiting.
const EXAMINED_MAX: usize = 2_000;

impl Core {
    /// Explains why a tenant's live job is not running, and when it will start if that can be predicted. Returns `None`
    /// if the tenant has no such live job.
    ///
    /// A cold job must be loaded first ([`Core::load_job`]).
    pub fn explain(&self, tenant: TenantId, id: JobId) -> Option<Explanation> {
        let number = self.resident_number(id)?;
        let job = &self.jobs[number];
        if self.tenants[self.dispatch.lanes()[job.lane].tenant].row.id != tenant {
            return None;
        }
        let workers = self.worker_match(job.lane);
        let reasons = self.wait_reasons(number, &workers);
        let share = self.share_view(job.lane);
        Some(Explanation {
            job: self.shown(number),
            now: self.meta.now,
            holder: job.run.as_ref().and_then(|run| self.holder(run.session)),
            position: self.lane_position(number),
            backlog: self.backlog(number, &reasons, share.as_ref()),
            reasons,
            share,
            gatherer: self.gatherer_for(number),
            workers,
            expected_start: self.expected_start(number, &workers),
            routing: self
                .routing_problem(job.lane)
                .filter(|_| job.state != JobState::Running),
        })
    }

    /// Describes the worker of an open session.
    pub fn session_holder(&self, id: SessionId) -> Option<Holder> {
        self.holder(*self.session_of.get(&id)?)
    }

    fn holder(&self, session: SessionRef) -> Option<Holder> {
        let spec = &self.sessions.get(session)?.row.spec;
        Some(Holder {
            session: spec.session,
            worker: spec.worker.clone(),
            node: spec.node,
            build: spec.class.build().cloned(),
        })
    }

    /// Returns the worker that is reserving free slots for a job of the same tenant that needs as many slots as this
    /// job. Ties are broken by the jobs that the workers accept, because the table positions of worker classes differ
    /// between nodes.
    fn gatherer_for(&self, number: JobRef) -> Option<Holder> {
        let job = &self.jobs[number];
        let lane = &self.dispatch.lanes()[job.lane];
        if job.state != JobState::Available || lane.slots == 1 {
            return None;
        }
        let classes = lane.classes.iter().map(|class| &self.dispatch.classes()[*class]);
        let gathers = classes.filter_map(|class| {
            let gather = class.gather?;
            let own = gather.tenant == lane.tenant && gather.slots == lane.slots;
            own.then_some((&class.what, gather.session))
        });
        gathers.min().and_then(|(_, session)| self.holder(session))
    }

    fn wait_reasons(&self, number: JobRef, workers: &WorkerMatch) -> Vec<WaitReason> {
        let job = &self.jobs[number];
        if job.state == JobState::Running {
            return Vec::new();
        }
        if job.has_stored_success() && job.state == JobState::Available {
            return vec![WaitReason::Shortage(Shortage::Memory)];
        }
        let mut reasons = Vec::new();
        if matches!(job.state, JobState::Scheduled | JobState::Retrying) {
            reasons.push(WaitReason::NotDue {
                at: self.due_at(job),
                backoff: job.state == JobState::Retrying,
            });
        }
        let parents = self.parents_waited_for(number);
        reasons.extend(parents.map(|(count, first)| WaitReason::Parents { count, first }));
        let until = job.waits_until().unwrap_or_default();
        reasons.extend(
            job.spec
                .awaited()
                .cloned()
                .map(|wait| WaitReason::Event { wait, until }),
        );
        reasons.extend(self.steps_wait(number));
        reasons.extend(self.order_wait(number).map(WaitReason::Ordering));
        reasons.extend(self.key_wait(number).map(WaitReason::UniqueKey));
        let lane = &self.dispatch.lanes()[job.lane];
        if let Some(rollout) = self.rollout_of(lane).filter(|rollout| rollout.holds(lane.canary)) {
            reasons.push(WaitReason::Rollout(rollout.build.clone()));
        } else if workers.accept == 0 {
            reasons.push(WaitReason::NoWorker);
        }
        let may_start = job.state == JobState::Available;
        let is_paused = self.are_starts_paused(job.lane);
        let shortage = job.shortage().or(is_paused.then_some(Shortage::Memory));
        reasons.extend(shortage.filter(|_| may_start).map(WaitReason::Shortage));
        let mut refusing = self.refusing_gates(job);
        refusing.retain(|reason| may_start || needs_operator(reason));
        reasons.extend(refusing);
        if may_start && workers.accept > 0 && workers.most_free < u64::from(job.spec.options.slots) {
            reasons.push(WaitReason::NoSlot);
        }
        reasons
    }

    /// Describes the earlier jobs or the dead job with the same ordering key that a job is waiting for, if any.
    fn order_wait(&self, number: JobRef) -> Option<OrderWait> {
        let job = &self.jobs[number];
        if job.order == NO_ORDER {
            return None;
        }
        let order = &self.orders[job.order];
        let at = place(job, number);
        let resident = order.line.before(at);
        let cold = order
            .cold
            .as_ref()
            .filter(|_| resident > 0)
            .map_or(Some(0), |cold| cold.before(at.into()));
        let before = resident + cold.unwrap_or(0);
        let first = order.line.first().map(|(_, _, first)| first);
        (before > 0 || order.held.is_some()).then(|| OrderWait {
            key: order.key.clone(),
            held_by: order.held.map(|(job, _)| job),
            first: first.map(|first| (self.jobs[first].spec.id, self.jobs[first].state)),
            before,
            is_minimum: cold.is_none(),
        })
    }

    /// Returns the pauses and limits that currently block the job: first the one in whose wait list the job is, then
    /// the others from narrowest to widest.
    fn refusing_gates(&self, job: &Job) -> Vec<WaitReason> {
        let lane = &self.dispatch.lanes()[job.lane];
        let parked_at = match lane.state {
            LaneState::Parked(gate) | LaneState::ExceedsBurst(gate) => Some(gate),
            LaneState::Ready => None,
        };
        let (mut first, mut others) = (Vec::new(), Vec::new());
        for (number, cost) in self.gates_of(lane) {
            let gate = &self.dispatch.gates()[number];
            let is_queued = |limit: &SharedLimit| limit.limiter == number && self.is_closed_to(limit.member, lane);
            let parked = parked_at == Some(number) || lane.shared.iter().any(is_queued);
            let reasons = if parked { &mut first } else { &mut others };
            reasons.extend(self.pause_note(gate).map(|note| WaitReason::Paused {
                level: gate.key.level,
                name: match gate.key.level {
                    LimitLevel::Tenant => self.tenants[lane.tenant].row.name.clone(),
                    _ => gate.key.name.clone(),
                },
                note: note.clone(),
            }));
            reasons.extend(self.limit_wait(gate, lane, cost, parked).map(WaitReason::Limit));
        }
        first.append(&mut others);
        first
    }

    pub(super) fn limit_wait(&self, gate: &Gate, lane: &Lane, cost: u32, parked: bool) -> Option<LimitWait> {
        let (now, is_booked) = (self.meta.now, gate.is_booked_for(lane));
        let (cause, opens_at) = if gate.exceeds_burst(cost) {
            (LimitCause::TooCostly, 0)
        } else if gate.reported_throttle() > gate.shut_until {
            (LimitCause::Throttled, gate.throttled_until)
        } else if gate.shut_until > 0 && (!is_booked || gate.is_shut_for_booking()) {
            (LimitCause::Rate, gate.shut_until)
        } else if self.is_full(gate) || (!is_booked && self.is_fully_booked(gate)) {
            (LimitCause::Full, 0)
        } else if gate.admits_lane_at(lane, cost) > now {
            (LimitCause::Rate, gate.admits_lane_at(lane, cost))
        } else if parked && gate.is_shared_limiter() && (gate.is_reserving() || gate.sharing_timer().is_some()) {
            // The remaining capacity is reserved for an earlier tenant.
            (LimitCause::Full, gate.sharing_timer().unwrap_or(0))
        } else {
            return None;
        };
        Some(LimitWait {
            level: gate.key.level,
            name: gate.key.name.clone(),
            cause,
            opens_at,
            rule: self.rules_of(&gate.key).next().cloned(),
            cost,
            tokens: gate.limit.rate.map(|rate| gcra::level(&rate, gate.arrival, now)),
            running: self.running_at(gate),
            waiting: self.waiting_at(gate),
            parked,
        })
    }
}

/// Returns whether this reason for a job's wait persists until an operator acts.
fn needs_operator(reason: &WaitReason) -> bool {
    match reason {
        WaitReason::Paused { .. } => true,
        WaitReason::Limit(limit) => limit.cause == LimitCause::TooCostly,
        _ => false,
    }
}
