//! Decides which leased jobs start, and hands back those that must not start on this worker.

use std::sync::atomic::Ordering;

use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use tokio::time::Instant;

use super::{Pool, Running, Waiting};
use crate::worker::builder::find_handler;
use crate::worker::context::{Context, StopReason};
use crate::worker::failure::JobError;

impl Pool {
    /// Returns true while the worker offers no free slots and hands back the jobs that arrive, because its handlers'
    /// runtime is blocked or a job must run alone.
    pub(super) fn is_paused(&self) -> bool {
        self.blocked || !self.isolated.is_empty()
    }

    /// Starts waiting jobs in order while slots are free. A job that needs more slots than the worker has runs alone. A
    /// job is skipped until the handler of its earlier attempt has stopped.
    pub(super) fn start_waiting(&mut self) {
        self.queue_waiting();
        self.launcher.spawn_queued();
    }

    fn queue_waiting(&mut self) {
        self.isolated
            .retain(|fence| self.leases.contains_key(fence) || self.running.contains_key(fence));
        if self.blocked {
            return self.hand_back_waiting(|_| true);
        }
        if !self.isolated.is_empty() {
            return self.start_isolated();
        }
        let mut at = 0;
        while let Some(next) = self.waiting.get(at) {
            if self.jobs.contains_key(&next.context.job_id()) {
                at += 1;
                continue;
            }
            if self.busy > 0 && self.busy + next.slots > self.slots {
                return;
            }
            if let Some(next) = self.waiting.remove(at) {
                self.start(next);
            }
        }
    }

    fn start_isolated(&mut self) {
        let isolated = self.isolated.clone();
        self.hand_back_waiting(|waiting| !isolated.contains(&waiting.context.fence()));
        // If the suspect kills the worker, a finished job whose report is not durable yet would be charged with a crash.
        if self.running.is_empty()
            && self.is_settled()
            && let Some(next) = self.waiting.pop_front()
        {
            self.start(next);
        }
    }

    fn start(&mut self, next: Waiting) {
        let (context, slots) = (next.context, next.slots);
        let Some(handler) = find_handler(&self.handlers, &context) else {
            // Only a server that violates the protocol sends such a job.
            let error = JobError::retry(format!("no handler for kind {:?}", context.kind())).with_class("NoHandler");
            self.credits += slots;
            self.report(&context, error.into_outcome(&[]));
            return;
        };
        // Increment the counter first, because the handler may start on another thread immediately.
        self.counters.running.fetch_add(1, Ordering::Relaxed);
        let running = Running {
            blocking: handler.blocking,
            task: self.launcher.queue(handler, next.payload, context.clone()),
            context,
            session: next.session,
            slots,
            abandoned_at: None,
        };
        self.jobs.insert(running.context.job_id(), running.context.fence());
        self.running.insert(running.context.fence(), running);
        self.busy += slots;
    }

    /// Removes a job that is waiting for a slot, or for the cluster to confirm that it may start, and frees its slots.
    /// Returns `None` if its handler has started.
    pub(super) fn withdraw(&mut self, fence: u64) -> Option<Context> {
        if let Some(running) = self.running.get(&fence) {
            return running.context.is_suspect().then(|| self.abort_unstarted(fence))?;
        }
        let at = self
            .waiting
            .iter()
            .position(|waiting| waiting.context.fence() == fence)?;
        let waiting = self.waiting.remove(at)?;
        self.credits += waiting.slots;
        Some(waiting.context)
    }

    /// Aborts and removes the matching attempts whose task has been spawned but whose handler has not started. Returns
    /// the contexts of the attempts that still need a report.
    pub(super) fn withdraw_launched(&mut self, matches: impl Fn(&Running) -> bool) -> Vec<Context> {
        let matching = self.running.iter().filter(|(_, running)| matches(running));
        let fences: Vec<u64> = matching.map(|(fence, _)| *fence).collect();
        fences
            .into_iter()
            .filter_map(|fence| self.abort_unstarted(fence))
            .collect()
    }

    fn abort_unstarted(&mut self, fence: u64) -> Option<Context> {
        if !self.running.get(&fence)?.context.claim() {
            return None;
        }
        let running = self.take_running(fence)?;
        running.task.abort();
        (!running.is_abandoned()).then_some(running.context)
    }

    /// Returns true if the job's handler processes jobs in groups, and the job is still waiting for its group to fill.
    pub(super) fn awaits_group(&self, context: &Context) -> bool {
        let handler = find_handler(&self.handlers, context);
        handler.is_some_and(|handler| handler.group.is_some()) && !context.is_in_call()
    }

    /// Hands back to the cluster all leased jobs whose handlers have not started.
    pub(in crate::worker) fn return_waiting(&mut self) {
        for context in self.withdraw_launched(|running| running.context.is_suspect()) {
            self.report(&context, Outcome::Preempted(v1::Preempted {}));
        }
        for running in self.running.values() {
            if self.awaits_group(&running.context) {
                running.context.stop(StopReason::Shutdown);
            }
        }
        self.hand_back_waiting(|_| true);
    }

    /// Hands back the jobs that have waited for half of their timeout or heartbeat timeout, so that another worker can
    /// run them in time. The timeouts of a suspect start only when it is confirmed.
    pub(in crate::worker) fn hand_back_overdue(&mut self, now: Instant) {
        self.hand_back_waiting(|waiting| {
            let (context, waited) = (&waiting.context, now.saturating_duration_since(waiting.arrived_at));
            let is_overdue = context.time_left().is_some_and(|left| left <= waited)
                || context.heartbeat_timeout().is_some_and(|timeout| timeout / 2 <= waited);
            is_overdue && !context.is_suspect()
        });
    }

    /// Hands back to the cluster the matching jobs that are waiting for a slot.
    fn hand_back_waiting(&mut self, matches: impl Fn(&Waiting) -> bool) {
        for _ in 0..self.waiting.len() {
            let Some(waiting) = self.waiting.pop_front() else {
                return;
            };
            if matches(&waiting) {
                self.credits += waiting.slots;
                self.report(&waiting.context, Outcome::Preempted(v1::Preempted {}));
            } else {
                self.waiting.push_back(waiting);
            }
        }
    }
}
