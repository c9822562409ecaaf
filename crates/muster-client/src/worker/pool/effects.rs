//! Applies events to attempts, and performs the effects of their transitions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use tokio::time::Instant;

use super::Pool;
use crate::worker::context::StopReason;
use crate::worker::handler::Registered;
use crate::worker::stats::add;
use crate::worker::transitions::attempt::{Effect, Event, State};
use crate::worker::{journal, secret};

/// The data of an event. An attempt that is reported without an `outcome` is handed back.
#[derive(Default)]
struct Details {
    handler: Option<Arc<Registered>>,
    reason: Option<StopReason>,
    outcome: Option<Outcome>,
}

impl Pool {
    /// Starts the task of a waiting attempt. `event` is `Confirm` or `Start`.
    pub(super) fn launch(&mut self, fence: u64, event: Event, handler: Arc<Registered>) {
        let details = Details {
            handler: Some(handler),
            ..Details::default()
        };
        self.apply(fence, event, details);
    }

    pub(super) fn stop(&mut self, fence: u64, reason: StopReason) {
        let outcome = (reason == StopReason::Cancel).then_some(Outcome::Cancelled(v1::AttemptCancelled {}));
        let details = Details {
            handler: None,
            reason: Some(reason),
            outcome,
        };
        self.apply(fence, Event::Stop, details);
    }

    pub(super) fn finish(&mut self, fence: u64, outcome: Option<Outcome>) {
        let details = Details {
            outcome,
            ..Details::default()
        };
        self.apply(fence, Event::Finish, details);
    }

    pub(super) fn give_up(&mut self, fence: u64, reason: StopReason, outcome: Option<Outcome>) {
        let details = Details {
            handler: None,
            reason: Some(reason),
            outcome,
        };
        self.apply(fence, Event::GiveUp, details);
    }

    pub(super) fn lose(&mut self, fence: u64) {
        self.apply(fence, Event::Lose, Details::default());
    }

    pub(super) fn acknowledge(&mut self, fence: u64) {
        self.apply(fence, Event::Acknowledge, Details::default());
    }

    fn apply(&mut self, fence: u64, event: Event, mut details: Details) {
        let Some(attempt) = self.attempts.get_mut(&fence) else {
            return;
        };
        // A suspect's task starts the handler by itself. The abort either reveals that it has, or prevents it.
        let interrupts = matches!(event, Event::Stop | Event::GiveUp | Event::Lose);
        if attempt.state == State::Confirming && interrupts && !attempt.abort_unstarted() {
            attempt.state = attempt.state.handle(Event::Start).0;
        }
        let (next, effects) = attempt.state.handle(event);
        attempt.state = next;
        let reason = details.reason.unwrap_or(StopReason::LeaseLost);
        for effect in effects {
            match effect {
                Effect::ConfirmStart | Effect::RunHandler => {
                    if let Some(handler) = details.handler.take() {
                        self.counters.running.fetch_add(1, Ordering::Relaxed);
                        self.jobs.insert(attempt.context.job_id(), fence);
                        self.busy += attempt.slots;
                        attempt.blocking = handler.blocking;
                        let payload = std::mem::take(&mut attempt.payload);
                        attempt.task = Some(self.launcher.queue(handler, payload, attempt.context.clone()));
                    }
                }
                Effect::SignalHandler => attempt.context.stop(reason),
                Effect::AbandonHandler => {
                    attempt.since = Instant::now();
                    attempt.abort_handler(reason);
                    if event == Event::Lose {
                        journal::lease_lost(&attempt.context, attempt.blocking);
                    }
                }
                Effect::FreeSlots => {
                    self.credits += i64::from(attempt.slots);
                    if attempt.task.take().is_some() {
                        self.counters.running.fetch_sub(1, Ordering::Relaxed);
                        self.jobs.remove(&attempt.context.job_id());
                        self.busy -= attempt.slots;
                    } else if let Some(at) = self.start_order.iter().position(|queued| *queued == fence) {
                        self.start_order.remove(at);
                    }
                }
                Effect::Report => {
                    let context = &attempt.context;
                    // The notes must be stored before the report, which may overtake their call.
                    if self.notes.end_diversion(fence) {
                        context.resend_notes();
                    }
                    let outcome = details.outcome.take().unwrap_or(Outcome::Preempted(v1::Preempted {}));
                    journal::attempt_finished(context, &outcome);
                    let job_id = context.job_id().to_string();
                    let scope = (context.tenant(), context.kind());
                    let outcome = Some(secret::seal(&self.codec, scope, context.limit_keys(), &job_id, outcome));
                    let report = v1::AttemptReport { job_id, fence, outcome };
                    attempt.report = Some(report.clone());
                    self.reports.push(report);
                }
                Effect::EndLease => {
                    attempt.report = None;
                    if event == Event::Lose {
                        add(&self.counters.leases_lost);
                    }
                }
            }
        }
        if next == State::Done {
            self.attempts.remove(&fence);
            self.isolated.retain(|isolated| *isolated != fence);
        }
    }
}
