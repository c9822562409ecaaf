//! Decides which leased jobs start, and hands back those that must not start on this worker.

use std::sync::atomic::Ordering;

use tokio::time::Instant;

use super::prefetch::SHARED_WAIT_MAX;
use super::{Attempt, Pool};
use crate::worker::builder::find_handler;
use crate::worker::context::{Context, StopReason};
use crate::worker::failure::JobError;
use crate::worker::transitions::attempt::{Event, State};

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
        let has_free_slot = self.busy < self.slots && self.start_order.is_empty() && !self.is_paused();
        self.launcher
            .availability
            .has_free_slot
            .store(has_free_slot, Ordering::Relaxed);
        self.launcher.spawn_queued();
    }

    /// Returns the waiting attempts in order of arrival.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &Attempt> {
        self.start_order.iter().filter_map(|fence| self.attempts.get(fence))
    }

    fn queue_waiting(&mut self) {
        if self.blocked {
            return self.hand_back_waiting(|_| true);
        }
        if !self.isolated.is_empty() {
            return self.start_isolated();
        }
        let mut at = 0;
        while let Some(next) = self.start_order.get(at).and_then(|fence| self.attempts.get(fence)) {
            if self.jobs.contains_key(&next.context.job_id()) {
                at += 1;
                continue;
            }
            if self.busy > 0 && self.busy + next.slots > self.slots {
                return;
            }
            if let Some(next) = self.start_order.remove(at) {
                self.start(next);
            }
        }
    }

    fn start_isolated(&mut self) {
        let isolated = self.isolated.clone();
        self.hand_back_waiting(|waiting| !isolated.contains(&waiting.context.fence()));
        // If the suspect kills the worker, a finished job whose report is not durable yet would be charged with a crash.
        if self.jobs.is_empty()
            && self.is_settled()
            && let Some(next) = self.start_order.pop_front()
        {
            self.start(next);
        }
    }

    fn start(&mut self, fence: u64) {
        let Some(Attempt { context, .. }) = self.attempts.get(&fence) else {
            return;
        };
        let Some(handler) = find_handler(&self.handlers, context) else {
            // Only a server that violates the protocol sends such a job.
            let error = JobError::retry(format!("no handler for kind {:?}", context.kind())).with_class("NoHandler");
            return self.finish(fence, Some(error.into_outcome(&[])));
        };
        let event = if context.is_suspect() {
            Event::Confirm
        } else {
            Event::Start
        };
        self.launch(fence, event, handler);
    }

    /// Hands back the jobs whose task has been spawned but whose handler has not started.
    pub(super) fn hand_back_unstarted(&mut self) {
        for fence in self.fences(Attempt::abort_unstarted) {
            self.finish(fence, None);
        }
    }

    /// Returns true if the job's handler processes jobs in groups, and the job is still waiting for its group to fill.
    pub(super) fn awaits_group(&self, context: &Context) -> bool {
        let handler = find_handler(&self.handlers, context);
        handler.is_some_and(|handler| handler.group.is_some()) && !context.is_in_call()
    }

    /// Hands back to the cluster all leased jobs whose handlers have not started, and makes the handlers that
    /// only wait for steps suspend their jobs.
    pub(in crate::worker) fn return_waiting(&mut self) {
        self.launcher.availability.shutdown.cancel();
        for fence in self.fences(|attempt| attempt.state == State::Confirming && attempt.abort_unstarted()) {
            self.finish(fence, None);
        }
        for fence in self.fences(|attempt| attempt.state.is_launched() && self.awaits_group(&attempt.context)) {
            self.stop(fence, StopReason::Shutdown);
        }
        self.hand_back_waiting(|_| true);
    }

    /// Hands back the jobs that have waited for half of their timeout or heartbeat timeout, so that another worker can
    /// run them in time. The timeouts of a suspect start only when it is confirmed. A job that holds a shared limit is
    /// handed back sooner.
    pub(in crate::worker) fn hand_back_overdue(&mut self, now: Instant) {
        self.hand_back_waiting(|waiting| {
            let (context, waited) = (&waiting.context, now.saturating_duration_since(waiting.since));
            let is_overdue = context.time_left().is_some_and(|left| left <= waited)
                || context.heartbeat_timeout().is_some_and(|timeout| timeout / 2 <= waited);
            is_overdue && !context.is_suspect() || waiting.holds_shared_limit && waited > SHARED_WAIT_MAX
        });
    }

    /// Hands back to the cluster the matching jobs that are waiting for a slot.
    fn hand_back_waiting(&mut self, matches: impl Fn(&Attempt) -> bool) {
        for fence in self.fences(|attempt| attempt.state == State::Waiting && matches(attempt)) {
            self.stop(fence, StopReason::Shutdown);
        }
    }
}
