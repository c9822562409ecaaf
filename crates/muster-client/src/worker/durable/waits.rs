//! The state that the step calls of one run share with its driver.
//!
//! A handler may have several concurrent branches. A branch that needs the outcome of a step registers as a waiter, and
//! stays pending until the driver lets it continue or drops the handler.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Poll, Waker};
use std::time::Duration;

use muster_proto::v1;
use parking_lot::{Mutex, MutexGuard};

use super::checkpoints::CheckpointGuard;
use super::latch::StopLatch;
use super::linger::Linger;
use super::probe;
use super::receivers::Receivers;
use super::requests::Requests;
use super::takeover::TIMEOUT_SUFFIX;
use super::timeline::{Timeline, step_id};
use super::waiters::Waiters;
use crate::worker::failure::JobError;

tokio::task_local! {
    /// The name of the step whose function is being polled.
    pub(in crate::worker) static IN_STEP_FUNCTION: String;
}

/// The count of a waiter that no completion satisfies.
const NEVER: usize = usize::MAX;
/// How long a step waits for its turn while the handler blocks the driver.
const BLOCKED_DRIVER_WAIT: Duration = Duration::from_millis(100);

/// The waits of one attempt, and the step calls that delay its suspension.
#[derive(Debug)]
pub(in crate::worker) struct Waits(Mutex<State>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub timeline: Timeline,
    pub waiters: Waiters,
    pub linger: Linger,
    pub latch: StopLatch,
    pub requests: Requests,
    receivers: Receivers,
    checkpoint_guard: CheckpointGuard,
    /// True while a driver is running a handler that it can suspend.
    pub is_driven: bool,
    /// The waker of the driver's task.
    driver: Option<Waker>,
    /// The address of the waker with which the driver is polling the handler.
    probe: Option<usize>,
    /// Number of times that the driver has started or finished polling the handler.
    polls: u64,
    /// Number of step calls that have started, and that have not finished.
    calls: u64,
    pub in_flight: usize,
    /// The value of `calls` when the handler first read each failed step.
    read_failures: BTreeMap<String, u64>,
    /// The steps whose functions have added a follow-up job in this attempt, and whether each step has been stored.
    follow_up_steps: BTreeMap<String, bool>,
    /// The outcome to report instead of a suspension, because the cluster cannot open a wait at the moment.
    pub postponement: Option<Box<JobError>>,
    /// The functions, timers and children that branches await, and that a continuation would therefore abandon.
    unfinished: Vec<String>,
    /// The error that ends the attempt at once, because two branches conflict.
    pub conflict: Option<Box<JobError>>,
    /// The attempt's outcome, once it has been decided without the handler.
    pub interruption: Option<Box<JobError>>,
    /// True once the handler has asked to continue with a new payload.
    pub is_continuing: bool,
    /// True once the handler has returned.
    pub has_exited: bool,
    /// True if the handler has declared that every suspension of this run is final.
    pub has_no_rechecks: bool,
}

impl State {
    pub(super) fn start_poll(&mut self, driver: &Waker, probe: usize) {
        self.set_driver(driver);
        self.probe = Some(probe);
        self.polls += 1;
    }

    pub(super) fn finish_poll(&mut self, driver: &Waker, has_exited: bool) {
        self.set_driver(driver);
        (self.probe, self.has_exited) = (None, has_exited);
        self.polls += 1;
    }

    /// Returns true if the driver is still within the same poll of the handler, or has not regained control to start.
    fn is_blocked_since(&self, polls: u64) -> bool {
        self.polls == polls && (self.probe.is_some() || polls == 0)
    }

    fn set_driver(&mut self, driver: &Waker) {
        self.driver.get_or_insert_with(|| driver.clone()).clone_from(driver);
    }

    fn is_probe(&self, waker: &Waker) -> bool {
        self.probe == Some(probe::address(waker))
    }

    /// Adds records that were stored during this attempt, and queues the branches that wait for them.
    pub(super) fn merge(&mut self, records: Vec<v1::StepRecord>) {
        if !records.is_empty() {
            self.linger.note_changed_step();
        }
        let mut has_progress = false;
        for record in records {
            has_progress |= self.timeline.insert(record, true);
        }
        if has_progress {
            self.waiters.update(&self.timeline);
        }
    }

    /// Decides the attempt's outcome without the handler, and returns it.
    pub(super) fn interrupt(&mut self, outcome: JobError) -> JobError {
        self.interruption = Some(Box::new(outcome.clone()));
        outcome
    }

    /// Passes the stop to the branches that await pending steps.
    pub(super) fn interrupt_waits(&mut self) {
        for id in self.waiters.pending_steps(&self.timeline) {
            self.latch.fail(id);
        }
        self.waiters.interrupt(&self.latch.error());
    }

    /// Returns the error that replaces a suspension, because a later run would lose a follow-up job.
    pub(super) fn suspension_error(&self) -> Option<JobError> {
        self.lost_follow_up()
            .or_else(|| self.checkpoint_guard.suspension_error())
    }

    /// Returns the error that replaces a suspension if the next run would skip a step that added a follow-up job.
    fn lost_follow_up(&self) -> Option<JobError> {
        let (name, _) = self.follow_up_steps.iter().find(|(_, is_stored)| **is_stored)?;
        let message = format!(
            "step {name:?} called `enqueue_on_success`, and that job would be lost because the step does not run again \
            after a suspension; call `enqueue_on_success` outside the step, or use `start`"
        );
        Some(JobError::permanent(message).with_class("CannotSuspend"))
    }

    /// Returns the error for a wait that can no longer, or could never, suspend the job.
    fn wait_error(&self) -> Option<JobError> {
        let unsupported = || {
            let message = "only an asynchronous handler of a single job can wait, in a Worker or in TestContext::run; \
                blocking handlers and group handlers cannot be suspended";
            JobError::permanent(message).with_class("CannotSuspend")
        };
        let interruption = self.interruption.as_deref().cloned();
        interruption.or_else(|| (!self.is_driven).then(unsupported))
    }
}

/// A guard for a running step function or a request to the cluster, which keeps the handler from being suspended.
pub(in crate::worker) struct InFlight<'a> {
    waits: &'a Waits,
    id: v1::StepId,
    /// True if the driver has already delivered a later outcome than this step's.
    pub(super) is_overtaken: bool,
    is_opening: bool,
}

impl InFlight<'_> {
    /// Delays the delivery of all outcomes until the position at which this wait opens is known.
    pub(super) fn start_opening(&mut self) {
        self.waits.lock().timeline.gaps.start_opening();
        self.is_opening = true;
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.waits.change(|state| {
            state.in_flight -= 1;
            state.timeline.gaps.finish_call(std::mem::take(&mut self.id));
            if self.is_opening {
                state.timeline.gaps.finish_opening();
            }
        });
    }
}

/// A guard that removes a waiter when its branch continues or is dropped.
struct Registration<'a>(&'a Waits, u64);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.change(|state| {
            let abandoned = state.waiters.remove(self.1).filter(|_| state.interruption.is_none());
            for id in abandoned.unwrap_or_default() {
                state.latch.interrupt(&id);
            }
        });
    }
}

/// A guard for the signal names that a branch is receiving.
pub(super) struct Receiving<'a>(&'a Waits, Vec<String>);

impl Drop for Receiving<'_> {
    fn drop(&mut self) {
        self.0.lock().receivers.remove(&self.1);
    }
}

/// A guard for a step that prevents a continuation while its branch awaits it.
pub(in crate::worker) struct Unfinished<'a>(&'a Waits, &'a str);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        let unfinished = &mut self.0.lock().unfinished;
        if let Some(index) = unfinished.iter().rposition(|name| name == self.1) {
            unfinished.remove(index);
        }
    }
}

/// Passes the signals among these steps on to the next waits for their names, unless the call that needs them finishes.
pub(super) struct SignalReservation<'a>(pub(super) &'a Waits, pub(super) &'a [v1::StepId]);

impl SignalReservation<'_> {
    pub(super) fn keep(mut self) {
        self.1 = &[];
    }
}

impl Drop for SignalReservation<'_> {
    fn drop(&mut self) {
        for id in self.1 {
            self.0.timeline(|timeline| timeline.release_signal(id));
        }
    }
}

/// A guard that releases the waiters in tasks that outlive the handler.
pub(super) struct Driving<'a>(&'a Waits);

impl Drop for Driving<'_> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        (state.is_driven, state.driver, state.probe) = (false, None, None);
        state.waiters.wake_all();
    }
}

impl Waits {
    pub(in crate::worker) fn new(functions: &[v1::Step], records: Vec<v1::StepRecord>, linger: Linger) -> Self {
        Self(Mutex::new(State {
            timeline: Timeline::new(functions, records),
            linger,
            ..State::default()
        }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Changes the state, and wakes the driver unless it is about to make a decision anyway.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let output = change(&mut state);
        if let Some(driver) = state.driver.as_ref().filter(|_| state.probe.is_none()) {
            driver.wake_by_ref();
        }
        output
    }

    pub(in crate::worker) fn wake_driver(&self) {
        self.change(|_| {});
    }

    pub(super) fn start_driving(&self, can_suspend: bool) -> Driving<'_> {
        self.lock().is_driven = can_suspend;
        Driving(self)
    }

    /// Returns true once the handler has called a step or asked to continue. Either event wakes `waker`.
    pub(super) fn needs_driver(&self, waker: Option<&Waker>) -> bool {
        let mut state = self.lock();
        if let Some(waker) = waker {
            state.set_driver(waker);
        }
        state.calls > 0 || state.is_continuing
    }

    /// Returns a waker that a future can retain without making the handler look busy.
    pub(in crate::worker) fn idle_waker(&self, waker: &Waker) -> Waker {
        let state = self.lock();
        let driver = state.driver.as_ref().filter(|_| state.is_probe(waker));
        driver.unwrap_or(waker).clone()
    }

    pub(super) fn timeline<T>(&self, access: impl FnOnce(&mut Timeline) -> T) -> T {
        access(&mut self.lock().timeline)
    }

    pub(in crate::worker) fn checkpoint_guard<T>(&self, access: impl FnOnce(&mut CheckpointGuard) -> T) -> T {
        access(&mut self.lock().checkpoint_guard)
    }

    pub(in crate::worker) fn latch<T>(&self, access: impl FnOnce(&mut StopLatch) -> T) -> T {
        access(&mut self.lock().latch)
    }

    pub(in crate::worker) fn has_exited(&self) -> bool {
        self.lock().has_exited
    }

    pub(in crate::worker) fn records(&self) -> Vec<v1::StepRecord> {
        self.lock().timeline.records()
    }

    /// Returns the type and state of a step that the job has stored or opened.
    pub(in crate::worker) fn status(&self, id: &v1::StepId) -> Option<(v1::StepType, v1::StepState)> {
        let state = self.lock();
        state.timeline.get(id).map(|record| (record.r#type(), record.state()))
    }

    /// Returns the position up to which this run knows all completed steps.
    pub(in crate::worker) fn position(&self) -> u32 {
        self.lock().timeline.position()
    }

    /// Returns the signals that the handler has received, or `None` if the run has neither a signal nor a wait for one.
    pub(in crate::worker) fn read_signals(&self) -> Option<v1::ReadSignals> {
        self.lock().timeline.read_signals()
    }

    /// Returns true while a resumed handler is repeating the code that it ran before it was suspended.
    pub(in crate::worker) fn is_replaying(&self) -> bool {
        self.lock().timeline.is_replaying
    }

    pub(in crate::worker) fn end_replay(&self) {
        self.lock().timeline.is_replaying = false;
    }

    /// Returns true if every later run can be expected to make the current call.
    pub(in crate::worker) fn is_ordered(&self) -> bool {
        let state = self.lock();
        state.is_driven && !state.checkpoint_guard.has_resumed() && !is_in_step_function()
    }

    /// Adds the outcome of a function that this run has stored, and the other completions in the cluster's response.
    pub(in crate::worker) fn add_function(&self, name: &str, error: Option<v1::JobError>, kept: v1::KeepStepResponse) {
        self.change(|state| {
            state.merge(kept.steps);
            state.timeline.set_function(name, kept.position, error);
        });
    }

    pub(in crate::worker) fn note_function_error(&self) {
        self.lock().linger.note_failure();
    }

    /// Returns the number of step calls that the handler has made.
    pub(in crate::worker) fn calls(&self) -> u64 {
        self.lock().calls
    }

    /// Returns the number of step calls that the handler had made when it first read this step's failure.
    pub(super) fn calls_at_first_read(&self, name: &str) -> u64 {
        let mut state = self.lock();
        let calls = state.calls;
        *state.read_failures.entry(name.to_owned()).or_insert(calls)
    }

    /// Starts a step call, unless the attempt has been suspended.
    pub(super) fn begin_call(&self, id: v1::StepId) -> Result<InFlight<'_>, JobError> {
        let is_overtaken = self.change(|state| {
            if let Some(interruption) = state.interruption.as_deref() {
                return Err(interruption.clone());
            }
            state.calls += 1;
            state.in_flight += 1;
            state.linger.note_call();
            Ok(state.timeline.gaps.start_call(&id))
        })?;
        Ok(InFlight {
            waits: self,
            id,
            is_overtaken,
            is_opening: false,
        })
    }

    /// Records that the handler or the calling step function has added a follow-up job.
    pub(in crate::worker) fn note_follow_up(&self) {
        self.checkpoint_guard(CheckpointGuard::note_follow_up);
        if let Ok(name) = IN_STEP_FUNCTION.try_with(String::clone) {
            self.lock().follow_up_steps.insert(name, false);
        }
    }

    /// Records that a function step has been stored, so that later runs will not add its follow-up jobs.
    pub(in crate::worker) fn note_stored(&self, name: &str) {
        let mut state = self.lock();
        if let Some(is_stored) = state.follow_up_steps.get_mut(name) {
            *is_stored = true;
        }
    }

    pub(super) fn check_may_wait(&self) -> Result<(), JobError> {
        if is_in_step_function() {
            let message = "the function of a step cannot open or await a wait; move the wait out of the step";
            return Err(JobError::permanent(message).with_class("CannotSuspend"));
        }
        self.lock().wait_error().map_or(Ok(()), Err)
    }

    /// Records that the calling branch awaits this step. A nested step is covered by the step that encloses it.
    pub(in crate::worker) fn prevent_continuation<'a>(&'a self, name: &'a str) -> Option<Unfinished<'a>> {
        (!is_in_step_function()).then(|| {
            self.lock().unfinished.push(name.to_owned());
            Unfinished(self, name)
        })
    }

    /// Fails the attempt if a continuation would abandon another branch in the middle of its work.
    pub(super) fn check_may_continue(&self) -> Result<(), JobError> {
        let own = IN_STEP_FUNCTION.try_with(String::clone).ok();
        self.change(|state| {
            let other = state.unfinished.iter().find(|name| Some(*name) != own.as_ref());
            let Some(name) = other.filter(|_| !state.is_continuing) else {
                return Ok(());
            };
            let message =
                format!("the job cannot continue while another branch awaits step {name:?}; join the branches first");
            let error = JobError::permanent(message).with_class("UnfinishedBranch");
            state.conflict = Some(Box::new(error.clone()));
            Err(error)
        })
    }

    /// Starts a new wait for a signal. If another branch is receiving that name, the attempt fails, and the handler is
    /// dropped without seeing the error.
    pub(super) async fn begin_listening(&self, name: &str) -> Result<Receiving<'_>, JobError> {
        self.check_may_wait()?;
        let names = vec![name.to_owned()];
        let checked = self.change(|state| {
            state.checkpoint_guard.note_signal(name);
            let checked = state.receivers.check_absent(name);
            checked.map(|()| state.receivers.add(&names))
        });
        if let Err(conflict) = checked {
            self.change(|state| state.conflict = Some(Box::new(conflict.clone())));
            return Err(self.until_released(Vec::new(), NEVER).await.err().unwrap_or(conflict));
        }
        Ok(Receiving(self, names))
    }

    /// Waits for the turn of a stored function, unless the step has none: it is unordered, it is within another step's
    /// function, or the handler has returned.
    pub(in crate::worker) async fn wait_for_function(&self, name: &str) -> Result<(), JobError> {
        let id = step_id(name);
        if is_in_step_function() || self.has_exited() || self.timeline(|timeline| timeline.is_unordered_result(&id)) {
            return Ok(());
        }
        self.unless_blocking(self.until_released(vec![id], 1)).await
    }

    /// Delays a new function until the handler has reacted to the stored outcomes that it awaits. An earlier run may have
    /// dropped this branch after one of them, and the function must then not start again.
    pub(super) async fn wait_for_replay(&self) -> Result<(), JobError> {
        let key = self.change(|state| {
            let is_replaying = state.timeline.replay_end.is_some() && state.is_driven && !state.has_exited;
            (is_replaying && !is_in_step_function()).then(|| state.waiters.add_start())
        });
        match key {
            Some(key) => self.unless_blocking(self.until_verdict(key)).await,
            None => Ok(()),
        }
    }

    /// Waits for a turn, unless the caller blocks the driver that would grant it.
    async fn unless_blocking(&self, turn: impl Future<Output = Result<(), JobError>>) -> Result<(), JobError> {
        let mut turn = pin!(turn);
        if let Poll::Ready(verdict) = poll_fn(|cx| Poll::Ready(turn.as_mut().poll(cx))).await {
            return verdict;
        }
        // A caller that has its own waker may be blocking the driver's task, as `block_on` in a handler does.
        while !poll_fn(|cx| Poll::Ready(self.lock().is_probe(cx.waker()))).await {
            let polls = self.lock().polls;
            self.wake_driver();
            match tokio::time::timeout(BLOCKED_DRIVER_WAIT, turn.as_mut()).await {
                Ok(verdict) => return verdict,
                Err(_) if self.lock().is_blocked_since(polls) => return Ok(()),
                Err(_) => {}
            }
        }
        turn.await
    }

    /// Waits until `count` of the distinct `steps` have completed, and then for the caller's turn.
    pub(super) async fn wait(&self, steps: Vec<v1::StepId>, count: usize) -> Result<(), JobError> {
        self.check_may_wait()?;
        let signals = steps.iter().filter(|id| id.signal_number != 0);
        let receiving = Receiving(self, signals.map(|id| id.name.clone()).collect());
        self.lock().receivers.add(&receiving.1);
        let work = self.timeline(|timeline| {
            let is_work = |id: &&v1::StepId| match timeline.get(id).map(v1::StepRecord::r#type) {
                Some(v1::StepType::Timer) => !id.name.ends_with(TIMEOUT_SUFFIX),
                step_type => step_type == Some(v1::StepType::Child),
            };
            steps.iter().filter(is_work).min_by_key(|id| timeline.is_complete(id))
        });
        let _unfinished = work.and_then(|id| self.prevent_continuation(&id.name));
        let reservation = SignalReservation(self, &steps);
        self.until_released(steps.clone(), count).await?;
        reservation.keep();
        self.latch(|latch| steps.iter().for_each(|id| latch.complete(id)));
        Ok(())
    }

    /// Waits until the driver lets this branch continue. With a `count` of 0, its turn is the opening of `steps`.
    pub(super) async fn until_released(&self, steps: Vec<v1::StepId>, count: usize) -> Result<(), JobError> {
        let key = self.change(|state| {
            let key = state.waiters.add(steps, count, &state.timeline);
            state.timeline.is_replaying &= !state.waiters.is_pending(key);
            key
        });
        self.until_verdict(key).await
    }

    async fn until_verdict(&self, key: u64) -> Result<(), JobError> {
        let _registration = Registration(self, key);
        poll_fn(|cx| {
            let mut state = self.lock();
            let (error, is_probe) = (
                (!state.is_driven).then(|| state.wait_error()),
                state.is_probe(cx.waker()),
            );
            let Some(waiter) = state.waiters.get_mut(key) else {
                return Poll::Ready(Ok(()));
            };
            match (waiter.verdict.take(), error.flatten()) {
                (Some(verdict), _) => Poll::Ready(verdict),
                (None, Some(error)) => Poll::Ready(waiter.turn.map(drop).ok_or(error)),
                (None, None) => {
                    waiter.waker = (!is_probe).then(|| cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Ends the attempt with `outcome` once the other step calls have finished. The handler is dropped without seeing
    /// the error, so it cannot take a path that a replay would not take.
    pub(super) async fn postpone(&self, call: InFlight<'_>, outcome: JobError) -> JobError {
        self.lock().postponement = Some(Box::new(outcome.clone()));
        let steps = vec![call.id.clone()];
        drop(call);
        self.until_released(steps, NEVER).await.err().unwrap_or(outcome)
    }
}

pub(super) fn is_in_step_function() -> bool {
    IN_STEP_FUNCTION.try_with(|_| ()).is_ok()
}
