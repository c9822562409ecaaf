//! Runs a handler: delivers the outcomes of its steps one at a time in log order, and decides when it is suspended.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{self, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use muster_proto::v1::{StepRecord, StepType};
use tokio::time::{Instant, Sleep};
use tokio_util::sync::CancellationToken;

use super::decision::{Decision, Situation, decide};
use super::linger::{LINGER_MIN, Suspension};
use super::long_poll::LongPoll;
use super::probe::{Activity, Probe, Yield};
use super::waits::State;
use crate::duration::after;
use crate::worker::capacity::REPORT_TIME;
use crate::worker::context::Context;
use crate::worker::failure::JobError;

/// The number of consecutive polls after which a handler that keeps waking itself counts as settled.
const SETTLE_POLLS_MAX: u32 = 1_000;
/// How long an outcome waits for an earlier step, in addition to the linger time.
const GAP_WAIT: Duration = Duration::from_secs(2);
/// How long a run waits for a child before it suspends, while the worker has another free slot.
const SHORT_WAIT: Duration = Duration::from_millis(100);
/// The longest that a run without an attempt timeout lingers.
const LINGER_WITHOUT_TIMEOUT: Duration = Duration::from_mins(10);

const BUSY_BRANCH: &str =
    "a branch awaits something other than a step, or awaits steps in a task or a FuturesUnordered";
const BUSY_TASK: &str = "a task that the handler spawned still holds the job's context";

/// Tells waiting runs whether they may stay on the worker.
#[derive(Debug, Default)]
pub(in crate::worker) struct Availability {
    pub has_free_slot: AtomicBool,
    /// Cancelled when the worker starts to shut down.
    pub shutdown: CancellationToken,
}

/// The reason why a run ends.
enum End {
    Exited,
    Failed(JobError),
    Suspended {
        suspension: Suspension,
        is_idle: bool,
        /// True if a recheck has lingered until its timeout, so that another one would not help.
        is_exhausted: bool,
    },
}

impl Context {
    /// Declares that the handler's other futures and tasks never lead to a step while it waits.
    ///
    /// Every suspension of this run is then final, so the job runs again only when an awaited step completes. Call this
    /// at the start of a handler that awaits steps in a `FuturesUnordered`, or next to a background task. If a branch
    /// has not reached its step yet, that step is delayed until the job resumes.
    pub fn disable_rechecks(&self) {
        self.steps().waits().lock().has_no_rechecks = true;
    }

    /// Runs the handler that `start` creates, and returns the result of the attempt. A suspension or a continuation is
    /// returned as an error. A handler that cannot be suspended is never dropped, and its steps are not ordered.
    pub(in crate::worker) async fn drive<T, Fut>(
        &self,
        can_suspend: bool,
        availability: &Availability,
        start: impl FnOnce() -> Fut,
    ) -> Result<T, JobError>
    where
        Fut: Future<Output = Result<T, JobError>>,
    {
        let waits = self.steps().waits();
        let _driving = waits.start_driving(can_suspend);
        let clones = self.clones();
        let (end, result) = {
            let mut handler = pin!(start());
            let until_first_step = poll_fn(|cx| match handler.as_mut().poll(cx) {
                Poll::Ready(result) => Poll::Ready(Some(result)),
                Poll::Pending if waits.needs_driver(Some(cx.waker())) => Poll::Ready(None),
                Poll::Pending => Poll::Pending,
            });
            match until_first_step.await {
                Some(result) if !waits.needs_driver(None) => return result,
                // Boxed, so that the tasks of other jobs stay small.
                result => Box::pin(Driver::new(self, availability).run(handler, result)).await,
            }
        };
        let result = match end {
            // Without a result, the handler has asked to continue.
            End::Exited => result.filter(|_| !waits.lock().is_continuing),
            End::Failed(error) => Some(Err(error)),
            End::Suspended {
                suspension,
                is_idle,
                is_exhausted,
            } => {
                // The handler has been dropped, so any remaining clone of its context belongs to another task.
                let busy = if is_idle {
                    (self.clones() > clones).then_some(BUSY_TASK)
                } else {
                    Some(BUSY_BRANCH)
                };
                Some(Err(self.with_recheck(suspension, busy, is_exhausted)))
            }
        };
        self.conclude(result.unwrap_or_else(|| Err(JobError::continued())))
    }

    fn with_recheck(&self, mut suspension: Suspension, busy: Option<&'static str>, is_exhausted: bool) -> JobError {
        if self.has_level_6() {
            let state = self.steps().waits().lock();
            let busy = busy.filter(|_| !state.has_no_rechecks);
            let is_message = |id| {
                let step_type = state.timeline.get(id).map(StepRecord::r#type);
                matches!(step_type, Some(StepType::Signal | StepType::Event))
            };
            let may_owe_request = busy == Some(BUSY_BRANCH) && suspension.steps.iter().any(is_message);
            let is_provisional = busy.is_some() && !is_exhausted;
            suspension.recheck_after = is_provisional.then(|| state.linger.recheck_after(may_owe_request));
            suspension.linger = state.linger.of_job();
            suspension.busy = busy.unwrap_or_default();
        }
        JobError::suspended(suspension)
    }
}

struct Driver<'a> {
    context: &'a Context,
    availability: &'a Availability,
    /// The time by which the run must report, if the attempt has a timeout.
    deadline: Option<Instant>,
    /// The end of short waits, which leaves nine tenths of the attempt's time for a later step function.
    short_waits_end: Option<Instant>,
    unsettled_polls: u32,
    /// The time since which the earliest outcome has been waiting for a gap.
    gap_since: Option<Instant>,
    ignores_gaps: bool,
    long_poll: LongPoll,
    timer: Option<Pin<Box<Sleep>>>,
}

impl<'a> Driver<'a> {
    fn new(context: &'a Context, availability: &'a Availability) -> Self {
        let (now, left) = (Instant::now(), context.time_left());
        Self {
            context,
            availability,
            deadline: left.map(|left| after(now, left.saturating_sub(REPORT_TIME.min(left / 4)))),
            short_waits_end: left.map(|left| after(now, left / 10)),
            unsettled_polls: 0,
            gap_since: None,
            ignores_gaps: false,
            long_poll: LongPoll::default(),
            timer: None,
        }
    }

    async fn run<T>(
        mut self,
        mut handler: Pin<&mut impl Future<Output = Result<T, JobError>>>,
        mut result: Option<Result<T, JobError>>,
    ) -> (End, Option<Result<T, JobError>>) {
        let waits = self.context.steps().waits();
        let mut shutdown = pin!(self.availability.shutdown.cancelled().fuse());
        let mut yielding: Option<Yield> = None;
        let end = poll_fn(|cx| {
            let _wakes_task = shutdown.as_mut().poll(cx);
            if let Some(records) = self.long_poll.take_records(cx) {
                waits.lock().merge(records);
            }
            let is_busy = match yielding.as_ref().map(Yield::outcome) {
                Some(None) => return Poll::Pending,
                outcome => outcome == Some(Some(false)),
            };
            yielding = None;
            let mut probe = None;
            if result.is_none() && !is_busy {
                let announce = |probe| waits.lock().start_poll(cx.waker(), probe);
                match Probe::poll(cx.waker(), handler.as_mut(), announce) {
                    (Poll::Ready(output), _) => result = Some(output),
                    (Poll::Pending, pending) => probe = Some(pending),
                }
            }
            let unpolled = if is_busy { Activity::Busy } else { Activity::Idle };
            let activity = probe.as_mut().map_or(unpolled, Probe::activity);
            self.context.send_replayed_progress();
            let mut state = waits.lock();
            state.finish_poll(cx.waker(), result.is_some());
            if let Some(conflict) = state.conflict.take() {
                return Poll::Ready(End::Failed(state.interrupt(*conflict)));
            }
            if matches!(result, Some(Err(_))) && !state.is_continuing {
                return Poll::Ready(End::Exited);
            }
            let may_have_yielded =
                activity == Activity::Busy && (state.waiters.first_turn().is_some() || state.waiters.starts() > 0);
            if let Some(probe) = probe
                && (activity == Activity::Woken || may_have_yielded)
                && self.unsettled_polls < SETTLE_POLLS_MAX
            {
                self.unsettled_polls += 1;
                yielding = may_have_yielded.then(|| Yield::start(cx.waker(), probe));
                return Poll::Pending;
            }
            self.unsettled_polls = 0;
            self.act(&mut state, activity, cx)
        });
        (end.await, result)
    }

    /// Makes and applies one decision for a handler that has settled.
    fn act(&mut self, state: &mut State, activity: Activity, cx: &mut task::Context<'_>) -> Poll<End> {
        let now = Instant::now();
        let starts = state.waiters.starts();
        let replay_end = state.timeline.replay_end;
        // Only the outcomes of earlier runs precede the start of a function.
        let turn = state
            .waiters
            .first_turn()
            .filter(|turn| starts == 0 || Some(*turn) <= replay_end);
        let can_deliver = turn.is_some() || starts > 0;
        let gap_end = self.gap_end(state, turn, now);
        let is_postponed = state.postponement.is_some();
        let (in_flight, awaits_step) = (state.in_flight > starts, state.waiters.has_pending() || is_postponed);
        let is_idle = activity == Activity::Idle && !in_flight && !state.waiters.has_own_wakers();
        let is_quiet = awaits_step && !can_deliver && !in_flight;
        let was_quiet = state.linger.quiet_since.is_some();
        state.linger.quiet_since = is_quiet.then(|| state.linger.quiet_since.unwrap_or(now));
        let quiet_since = state.linger.quiet_since.unwrap_or(now);
        let linger_limit = self.deadline.unwrap_or(quiet_since + LINGER_WITHOUT_TIMEOUT);
        let is_leaving = state.latch.is_stopped() || self.availability.shutdown.is_cancelled();
        let linger = if is_leaving { LINGER_MIN } else { state.linger.time() };
        let linger_end = linger_limit.min(quiet_since + linger);
        let situation = Situation {
            stop_finds_waits: state.waiters.has_pending() && state.latch.interrupts_waits(),
            outcome_stored: can_deliver,
            behind_gap: gap_end.is_some(),
            gap_expired: gap_end.is_some_and(|end| end <= now),
            in_flight,
            exited: state.has_exited || (state.is_continuing && state.is_driven),
            awaits_step,
            // A recheck may be due to a spawned task, which shows only after the handler has been dropped.
            idle: is_postponed || (is_idle && !state.linger.is_recheck()),
            lingered: linger_end <= now,
        };
        match decide(situation) {
            Decision::Interrupt => state.interrupt_waits(),
            Decision::Deliver if turn.is_none() => state.waiters.release_starts(),
            Decision::Deliver => {
                state.timeline.replay_end = replay_end.filter(|_| turn <= replay_end);
                self.ignores_gaps |= situation.gap_expired;
                self.gap_since = None;
                state.timeline.gaps.skip_before(turn.unwrap_or(0));
                state.waiters.deliver_first();
            }
            Decision::Report => return Poll::Ready(End::Exited),
            Decision::Wait if situation.exited && self.deadline.is_some_and(|deadline| deadline <= now) => {
                let job = self.context.job_id();
                tracing::warn!(parent: None, %job, "abandoning an unawaited step, because the attempt is about to time out");
                return Poll::Ready(End::Exited);
            }
            Decision::Wait if is_quiet => return self.stay(state, now, linger_end, cx),
            Decision::Wait => {
                // A running function may need the result of a step that is between two tries.
                if let Some(timer) = state.waiters.backoff(&state.timeline).filter(|_| in_flight) {
                    let position = state.timeline.position();
                    self.long_poll
                        .start(self.context, position, Some(timer), Duration::MAX, cx);
                }
                let until = gap_end.map(|end| self.until_next_heartbeat(now, end));
                let until = until.or(self.deadline.filter(|_| situation.exited));
                return until.map_or(Poll::Pending, |until| self.wake_at(until, cx));
            }
            // A task that the handler has just spawned or woken gets one chance to call its step.
            Decision::Suspend | Decision::SuspendProvisionally if !was_quiet => {}
            Decision::Suspend | Decision::SuspendProvisionally => {
                let short_wait_end = linger_limit.min(quiet_since + SHORT_WAIT);
                if now < short_wait_end && !is_leaving && !is_postponed && self.may_wait_for_child(state, now) {
                    return self.stay(state, now, short_wait_end, cx);
                }
                let is_exhausted = state.linger.is_recheck() && linger_limit <= now;
                return Poll::Ready(suspend(state, is_idle, is_exhausted));
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// If the earliest outcome is behind a gap, returns the time at which it is delivered anyway.
    fn gap_end(&mut self, state: &mut State, turn: Option<u32>, now: Instant) -> Option<Instant> {
        let is_behind_gap = !self.ignores_gaps && turn.is_some_and(|turn| state.timeline.gaps.any_before(turn));
        // A branch that opens many waits in a row, or waits for the cluster, is making progress.
        let has_opened = state.timeline.gaps.take_has_opened();
        let restarts = state.requests.take_has_waited() || has_opened;
        self.gap_since = is_behind_gap.then(|| self.gap_since.filter(|_| !restarts).unwrap_or(now));
        let end = self.gap_since? + GAP_WAIT + state.linger.time();
        Some(self.deadline.map_or(end, |deadline| deadline.min(end)))
    }

    fn may_wait_for_child(&self, state: &State, now: Instant) -> bool {
        self.context.has_level_6()
            && self.availability.has_free_slot.load(Ordering::Relaxed)
            && self.short_waits_end.is_none_or(|end| now < end)
            && state.waiters.awaits(StepType::Child, &state.timeline)
    }

    /// Keeps the slot until `until`, and meanwhile asks the cluster for completed steps.
    fn stay(&mut self, state: &State, now: Instant, until: Instant, cx: &mut task::Context<'_>) -> Poll<End> {
        let wait = until.saturating_duration_since(now);
        if self.context.has_level_6() && wait > LINGER_MIN {
            self.long_poll
                .start(self.context, state.timeline.position(), None, wait, cx);
        }
        self.wake_at(self.until_next_heartbeat(now, until), cx)
    }

    /// Sends a heartbeat for a handler that the driver delays until `end`. Returns the time at which to wake next.
    fn until_next_heartbeat(&self, now: Instant, end: Instant) -> Instant {
        let Some(timeout) = self.context.heartbeat_timeout() else {
            return end;
        };
        self.context.heartbeat();
        end.min(now + timeout / 4)
    }

    fn wake_at(&mut self, until: Instant, cx: &mut task::Context<'_>) -> Poll<End> {
        let timer = self
            .timer
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(until)));
        timer.as_mut().reset(until);
        if timer.as_mut().poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

/// Ends the run, so that no task can make another step call.
fn suspend(state: &mut State, is_idle: bool, is_exhausted: bool) -> End {
    let postponement = state.postponement.take().map(|outcome| *outcome);
    if let Some(error) = state.suspension_error().or(postponement) {
        return End::Failed(state.interrupt(error));
    }
    let (steps, count) = state.waiters.awaited(&state.timeline);
    let suspension = Suspension {
        steps,
        count,
        ..Suspension::default()
    };
    state.interruption = Some(Box::new(JobError::suspended(suspension.clone())));
    End::Suspended {
        suspension,
        is_idle,
        is_exhausted,
    }
}
