//! Attempts that end without a result, because the worker returns the job or the handler postpones it. They do not
//! count as attempts, so only a delay prevents the job from looping continuously.

use super::report::Throttle;
use crate::tenants::limit::LimitLevel;
use bytes::Bytes;

use super::session::waiting;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobState};
use crate::level::Feature;
use crate::protocol::ids::{Millis, Name, Timestamp};
use crate::storage::stored_text::worded;

/// The minimum delay of a job that its handler postpones.
const WAIT_MIN: Millis = 1_000;
/// The number of times in a row that workers can hand a job back before its restarts are delayed. During a rolling
/// restart, several workers may each return the same job.
const IMMEDIATE_RESTARTS: u32 = 3;
/// The number of times that the restart delay of a repeatedly handed-back job doubles, which takes it to about one
/// minute.
const DOUBLINGS: u32 = 6;

impl Core {
    /// Requeues a job that its worker handed back, as it does at a clean shutdown. The job keeps its position in the
    /// queue unless it is handed back repeatedly.
    pub(super) fn preempted(&mut self, number: JobRef) -> JobState {
        if !self.has(Feature::HandBackBackoff) {
            return self.requeue_as_in_release_0_1(number, 0);
        }
        let times = self.record_return(
            number,
            error(
                "preempted",
                worded!(
                    self,
                    "its worker handed it back",
                    "the worker returned the job without finishing it"
                )
                .into(),
            ),
        );
        let job = &self.jobs[number];
        let mut available_at = job.available_at;
        if times > IMMEDIATE_RESTARTS {
            let again = job
                .started_at
                .saturating_add(WAIT_MIN << (times - IMMEDIATE_RESTARTS - 1).min(DOUBLINGS));
            if again > self.meta.now {
                available_at = again;
            }
        }
        self.wait_again(number, available_at)
    }

    /// Handles an attempt whose handler postponed the job.
    pub(super) fn snoozed(&mut self, number: JobRef, delay: Millis, why: JobError) -> JobState {
        if !self.has(Feature::HandBackBackoff) {
            return self.requeue_as_in_release_0_1(number, delay);
        }
        let wait = self.postpone(number, delay, why, || "snoozed".into());
        self.wait_again(number, self.meta.now.saturating_add(wait))
    }

    /// Handles a worker's report that a downstream service is throttling: temporarily stops all jobs with the limit key
    /// `key` from starting, and requeues the job. If the job does not have the key, only the job is delayed.
    pub(super) fn throttled(&mut self, number: JobRef, throttle: &Throttle, why: JobError) -> JobState {
        let (key, retry_after) = (&throttle.key, throttle.retry_after);
        let legacy_rules = !self.has(Feature::HandBackBackoff);
        let wait = if legacy_rules {
            retry_after.max(1)
        } else {
            self.postpone(number, retry_after, why, || {
                format!("the limit key {key} is throttled").into()
            })
        };
        let now = self.meta.now;
        let lane = &self.dispatch.lanes()[self.jobs[number].lane];
        let at = lane.limits.keys.iter().position(|own| own.key == *key);
        let gate = at.map(|at| lane.key_gates[at]);
        let shared = lane.shared.iter().map(|limit| limit.limiter).filter(|limiter| {
            let limited = &self.dispatch.gates()[*limiter].key;
            throttle.shared && limited.level == LimitLevel::Key && limited.name == *key
        });
        for gate in gate.into_iter().chain(shared).collect::<Vec<_>>() {
            self.throttle(gate, now.saturating_add(wait));
        }
        let wait = if gate.is_some() { 0 } else { wait };
        if legacy_rules {
            return self.requeue_as_in_release_0_1(number, wait);
        }
        self.wait_again(number, now.saturating_add(wait))
    }

    /// Records a postponed attempt and returns the job's delay, which is `requested`, or the backoff if `requested` is
    /// 0, and at least `WAIT_MIN`.
    fn postpone(
        &mut self,
        number: JobRef,
        requested: Millis,
        why: JobError,
        otherwise: impl FnOnce() -> Name,
    ) -> Millis {
        let why = if why == JobError::default() {
            error("put_off", otherwise())
        } else {
            why
        };
        let times = self.record_return(number, why);
        let wait = if requested == 0 {
            self.backoff(number, times)
        } else {
            requested
        };
        wait.max(WAIT_MIN)
    }

    /// Records that an attempt ended without a result, such as a hand-back, snooze or crash, and returns the job's
    /// number of consecutive such attempts.
    pub(crate) fn record_return(&mut self, number: JobRef, why: JobError) -> u32 {
        let mut times = 1;
        self.change_rare_fields(number, |rare| {
            let returned = rare.returned.get_or_insert_default();
            returned.times = returned.times.saturating_add(1);
            returned.why = why;
            times = returned.times;
        });
        times
    }

    /// Resets the job's count of consecutive attempts that ended without a result, after an attempt that had one.
    pub(super) fn forget_returns(&mut self, number: JobRef) {
        let rare = self.jobs[number].rare.as_ref();
        if rare.is_some_and(|rare| rare.returned.is_some()) {
            self.change_rare_fields(number, |rare| rare.returned = None);
        }
    }

    fn wait_again(&mut self, number: JobRef, available_at: Timestamp) -> JobState {
        if self.jobs[number].cancel_asked {
            let state = self.stopped_state(number);
            self.end_job(number, state, Bytes::new(), None);
            return state;
        }
        let state = waiting(available_at, self.meta.now, JobState::Scheduled);
        self.move_job(number, state, |job| {
            job.attempts = job.attempts.saturating_sub(1);
            job.available_at = available_at;
        });
        self.unless_expired(number, state)
    }

    /// Expires a job that could start again but whose `expires_in` has elapsed, because attempts without a result do
    /// not count as starts. Returns the job's resulting state.
    pub(crate) fn unless_expired(&mut self, number: JobRef, state: JobState) -> JobState {
        let may_start = matches!(state, JobState::Available | JobState::Blocked);
        let over = may_start
            && self.jobs[number]
                .returned_expires_at()
                .is_some_and(|at| at <= self.meta.now);
        if !over {
            return state;
        }
        self.end_job(number, JobState::Expired, Bytes::new(), None);
        JobState::Expired
    }

    /// Requeues a job that was handed back or postponed, under the rules of release 0.1. If `delay` is 0, the job keeps
    /// its position however often this happens.
    fn requeue_as_in_release_0_1(&mut self, number: JobRef, delay: Millis) -> JobState {
        if self.jobs[number].cancel_asked {
            self.end_job(number, JobState::Cancelled, Bytes::new(), None);
            return JobState::Cancelled;
        }
        let now = self.meta.now;
        let available_at = now.saturating_add(delay);
        let state = waiting(available_at, now, JobState::Scheduled);
        self.move_job(number, state, |job| {
            job.attempts = job.attempts.saturating_sub(1);
            if delay > 0 {
                job.available_at = available_at;
            }
        });
        state
    }
}

fn error(class: &str, message: Name) -> JobError {
    JobError {
        class: class.into(),
        message,
        details: "".into(),
    }
}
