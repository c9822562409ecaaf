//! Updates the scheduling state (lanes, job counts and limiters) when a job is added, changes state or is removed.

use crate::collections::refs::{JobRef, LaneRef};
use crate::core::Core;
use crate::jobs::job::{JobState, Priority};
use crate::jobs::live::Run;
use crate::protocol::ids::{JobId, Timestamp};

use super::gates::CLUSTER;

/// Whether the cluster-wide and tenant-level limiters (gates) were blocking starts before a job changed state.
#[derive(Clone, Copy)]
pub(crate) struct GateSnapshot {
    cluster_closed: bool,
    tenant_closed: bool,
}

impl Core {
    /// Records whether the cluster-wide and tenant-level limiters are blocking starts. Call this before a job of the
    /// lane changes state, and pass the result to `after_change`.
    pub(crate) fn before_change(&self, lane: LaneRef) -> GateSnapshot {
        let limited = self.dispatch.gates.may_refuse();
        GateSnapshot {
            cluster_closed: limited && self.is_closed(CLUSTER),
            tenant_closed: limited && !self.tenant_is_open(self.dispatch.lanes[lane].tenant),
        }
    }

    /// Updates the limiters that apply to a lane, and its position in the serving order, after one of its jobs was
    /// added, was removed or changed state.
    pub(crate) fn after_change(&mut self, lane: LaneRef, snapshot: GateSnapshot) {
        let tenant = self.dispatch.lanes[lane].tenant;
        if self.dispatch.gates.may_refuse() {
            self.follow_gate(CLUSTER, snapshot.cluster_closed);
            if let Some(gate) = self.tenants[tenant].gate {
                self.follow_gate(gate, snapshot.tenant_closed);
            }
        }
        self.refresh_lane(lane);
        self.wake_wait_lists_of(lane);
    }

    /// Adds the job to the counts for its state. If it is available, also inserts it into its lane's list of jobs
    /// waiting to start.
    pub(crate) fn enter_state(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        let (state, lane) = (job.state, job.lane);
        if state == JobState::Available {
            self.enter_lane_queue(number);
            if self.dispatch.lanes[lane].rollout.is_some() {
                self.entry.unmarked.push(number);
            }
        }
        self.count(lane, state, 1);
    }

    /// Adds an available job to its lane's list of jobs waiting to start. Reverses `leave_lane_queue`.
    pub(crate) fn enter_lane_queue(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        if job.state == JobState::Available {
            self.dispatch.lanes[job.lane].insert(job.spec.priority, job.place(number));
            if job.spec.is_notification() {
                self.dispatch.notifications.insert((job.lane, number));
            }
        }
    }

    /// Subtracts the job from the counts for its state, and removes it from its lane's list of available jobs. Reverses
    /// `enter_state`.
    pub(crate) fn leave_state(&mut self, number: JobRef) {
        self.leave_lane_queue(number);
        let job = &self.jobs[number];
        let (lane, state) = (job.lane, job.state);
        if state == JobState::Available {
            self.load_lane_front(lane, job.spec.priority);
        }
        self.uncount_state(lane, state);
    }

    /// Removes an available job from its lane's list of jobs waiting to start, without changing any count of job
    /// states.
    pub(crate) fn leave_lane_queue(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        if job.state == JobState::Available {
            self.dispatch.lanes[job.lane].remove(job.spec.priority, job.place(number));
            self.dispatch.notifications.remove(&(job.lane, number));
        }
    }

    /// Subtracts one job in `state` from the job counts of its lane, kind, queue, tenant and limit keys.
    pub(crate) fn uncount_state(&mut self, lane: LaneRef, state: JobState) {
        self.count(lane, state, -1);
    }

    pub(super) fn count(&mut self, lane: LaneRef, state: JobState, change: i64) {
        if !self.dispatch.lanes[lane].shared.is_empty() {
            self.count_shared(lane, state, change);
        }
        let lane = &mut self.dispatch.lanes[lane];
        let (tenant, slots) = (lane.tenant, i64::from(lane.slots));
        let owner = &mut self.tenants[tenant];
        for counts in [&mut self.live, &mut owner.live, &mut self.queues[lane.queue].live] {
            let count = counts.of(state);
            *count = count.saturating_add_signed(change);
        }
        let kind = &mut owner.kinds[lane.kind];
        match state {
            JobState::Running => {
                kind.running = kind.running.saturating_add_signed(change);
                lane.running = lane.running.saturating_add_signed(change as i32);
                for gate in &lane.key_gates {
                    let running = &mut self.dispatch.gates[*gate].running;
                    *running = running.saturating_add_signed(change as i32);
                }
                self.change_running_slots(tenant, change * slots);
            }
            JobState::Available => {
                kind.available = kind.available.saturating_add_signed(change);
                for gate in &lane.key_gates {
                    let waiting = &mut self.dispatch.gates[*gate].waiting;
                    *waiting = waiting.saturating_add_signed(change);
                }
            }
            _ => {
                kind.delayed = kind.delayed.saturating_add_signed(change);
                if state == JobState::Blocked {
                    lane.blocked = lane.blocked.saturating_add_signed(change as i32);
                }
            }
        }
    }

    /// Moves an available job to its new position in the start order after its priority has changed from `before`.
    pub(crate) fn priority_changed(&mut self, number: JobRef, before: Priority) {
        let job = &self.jobs[number];
        let (id, lane, place, priority) = (job.spec.id, job.lane, job.place(number), job.spec.priority);
        self.dispatch.lanes[lane].remove(before, place);
        self.dispatch.lanes[lane].insert(priority, place);
        self.load_lane_front(lane, before);
        self.refresh_lane(lane);
        self.wake_wait_lists_of(lane);
        if priority > before {
            // The job may no longer be next, so reopen the rate limits that were holding tokens for it. If it is still
            // next, it shuts them again.
            self.reopen_gates_shut_for(id, lane);
        }
    }

    /// Removes a finished attempt from its session and charges the tenant for the actual usage. If `learn` is true,
    /// also updates the kind's mean run time.
    pub(crate) fn attempt_ended(&mut self, lane: LaneRef, run: &Run, started_at: Timestamp, learn: bool) {
        let class = self.sessions[run.session].class;
        self.remove_lease(run.session, run.held, self.dispatch.lanes[lane].slots);
        if self.sessions[run.session].row.detached {
            self.entry.detached.push(run.session);
            self.dispatch.lanes[lane].fetcher_seen_at = self.meta.now;
        }
        // If the session is reserving slots for a multi-slot job, it may no longer be able to free enough.
        self.mark_pending(class);
        self.settle(self.dispatch.classes[class].fleet, lane, run, started_at, learn);
    }

    /// Updates the scheduling state after a waiting job has moved within its lane (the tenant's jobs with the same
    /// routing and limits) or to another lane. `waited` is true if the job was available.
    pub(crate) fn lane_changed(&mut self, id: JobId, from: LaneRef, to: LaneRef, waited: bool) {
        if from != to {
            self.refresh_lane(to);
            self.job_gone(id, from, waited);
        } else if waited && self.dispatch.gates.may_refuse() {
            self.reopen_gates_shut_for(id, from);
        }
    }

    /// Updates the scheduling state after a job has permanently left its lane (the tenant's jobs with the same routing
    /// and limits), and removes the lane if it is now empty. `waited` is true if the job was available.
    pub(crate) fn job_gone(&mut self, id: JobId, lane: LaneRef, waited: bool) {
        if waited && self.dispatch.gates.may_refuse() {
            self.reopen_gates_shut_for(id, lane);
        }
        self.release_lane(lane);
    }
}
