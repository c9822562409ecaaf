//! Decides when a waiting handler is suspended.
//!
//! A handler may have several concurrent branches. A branch that needs a pending step registers as a waiter and stays
//! pending. Once the handler has a waiter and no step call in flight, [`Waits::drive`] drops its future.

use std::collections::{BTreeMap, BTreeSet};

use muster_proto::v1;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::checkpoints::CheckpointGuard;
use super::latch::StopLatch;
use super::order::Order;
use super::timeline::Timeline;
use crate::worker::failure::JobError;

tokio::task_local! {
    /// The name of the step whose function is being polled.
    pub(in crate::worker) static IN_STEP_FUNCTION: String;
}

/// The waits of one attempt, and the step calls that delay its suspension.
#[derive(Debug)]
pub(in crate::worker) struct Waits {
    state: Mutex<State>,
    /// Wakes [`Waits::drive`] when the handler may have become idle.
    idle: Notify,
    /// Wakes the waiters when a step completes or the handler stops running.
    progress: Notify,
}

#[derive(Debug, Default)]
struct State {
    timeline: Timeline,
    order: Order,
    /// True while [`Waits::drive`] is running the handler.
    is_driven: bool,
    /// Number of step calls that have started, and that have not finished.
    calls: u64,
    in_flight: usize,
    /// A counter that increases whenever a step call finishes or a waiter registers or leaves.
    version: u64,
    waiters: BTreeMap<u64, Waiter>,
    /// The value of `calls` when the handler first read each failed step.
    read_failures: BTreeMap<String, u64>,
    /// The outcome to report instead of a suspension, because the cluster cannot open a wait at the moment.
    postponement: Option<Box<JobError>>,
    /// The error that ends the attempt at once, because two branches receive the same signal name.
    conflict: Option<Box<JobError>>,
    /// The attempt's outcome, once it has been decided without the handler.
    interruption: Option<Box<JobError>>,
    /// The steps whose functions have added a follow-up job in this attempt, and whether each step has been stored.
    follow_up_steps: BTreeMap<String, bool>,
    checkpoint_guard: CheckpointGuard,
    latch: StopLatch,
    /// True once the handler has returned and left step calls running.
    is_finishing: bool,
}

/// A branch of the handler that continues when `count` of `steps` have completed.
#[derive(Debug)]
struct Waiter {
    steps: Vec<v1::StepId>,
    count: usize,
}

impl Waiter {
    fn remaining(&self, timeline: &Timeline) -> usize {
        let completed = self.steps.iter().filter(|id| timeline.is_complete(id)).count();
        self.count.saturating_sub(completed)
    }
}

impl State {
    /// Returns the outcome to report if no branch of the handler can continue.
    fn outcome_if_idle(&self) -> Option<JobError> {
        if self.in_flight > 0 || self.order.has_turns() {
            return None;
        }
        if let Some(postponement) = self.postponement.as_deref() {
            return Some(postponement.clone());
        }
        let remaining = self.waiters.values().map(|waiter| waiter.remaining(&self.timeline));
        let count = remaining.min().filter(|count| *count > 0)?;
        let awaited = self.waiters.values().flat_map(|waiter| &waiter.steps);
        let pending = awaited.filter(|id| !self.timeline.is_complete(id));
        let pending: BTreeSet<(String, u32)> = pending.map(|id| (id.name.clone(), id.signal_number)).collect();
        let steps = pending
            .into_iter()
            .map(|(name, signal_number)| v1::StepId { name, signal_number });
        Some(JobError::suspended(steps.collect(), count as u32))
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
pub(in crate::worker) struct InFlight<'a>(&'a Waits);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.change(|state| state.in_flight -= 1);
    }
}

/// A guard that removes a waiter when its branch continues or is dropped.
struct Registration<'a>(&'a Waits, u64);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.change(|state| {
            if let Some(waiter) = state.waiters.remove(&self.1)
                && state.interruption.is_none()
                && waiter.remaining(&state.timeline) > 0
            {
                for id in &waiter.steps {
                    state.latch.interrupt(id);
                }
            }
        });
    }
}

/// A guard for the signal names that a branch is receiving.
pub(super) struct Receiving<'a>(&'a Waits, Vec<String>);

impl Drop for Receiving<'_> {
    fn drop(&mut self) {
        self.0.state.lock().order.stop_receiving(&self.1);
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
struct Driving<'a>(&'a Waits);

impl Drop for Driving<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_driven = false;
        state.order.release_all();
        drop(state);
        self.0.progress.notify_waiters();
    }
}

impl Waits {
    pub(in crate::worker) fn new(records: Vec<v1::StepRecord>) -> Self {
        Self {
            state: Mutex::new(State {
                timeline: Timeline::new(records),
                ..State::default()
            }),
            idle: Notify::new(),
            progress: Notify::new(),
        }
    }

    /// Runs a handler until it returns or is suspended. A suspension is returned as an error.
    pub(in crate::worker) async fn drive<T>(
        &self,
        handler: impl Future<Output = Result<T, JobError>>,
    ) -> Result<T, JobError> {
        self.state.lock().is_driven = true;
        let _driving = Driving(self);
        tokio::select! {
            biased;
            result = handler => self.state.lock().conflict.as_deref().cloned().map_or(result, Err),
            outcome = self.interrupt_when_idle() => Err(outcome),
        }
    }

    async fn interrupt_when_idle(&self) -> JobError {
        loop {
            if let Some(conflict) = self.interrupt_if_conflicting() {
                return conflict;
            }
            if self.state.lock().order.has_turns() {
                // Every branch that can continue runs until it needs a turn too.
                tokio::task::yield_now().await;
                self.state.lock().order.release_first();
                continue;
            }
            let Some(version) = self.version_if_idle() else {
                self.idle.notified().await;
                continue;
            };
            // Poll the handler once more, because a branch that can continue may only have yielded to the runtime.
            tokio::task::yield_now().await;
            if let Some(outcome) = self.interrupt_if_unchanged(version) {
                return outcome;
            }
        }
    }

    fn interrupt_if_conflicting(&self) -> Option<JobError> {
        let mut state = self.state.lock();
        let conflict = state.conflict.clone()?;
        state.interruption = Some(conflict.clone());
        Some(*conflict)
    }

    fn version_if_idle(&self) -> Option<u64> {
        let state = self.state.lock();
        state.outcome_if_idle().map(|_| state.version)
    }

    fn interrupt_if_unchanged(&self, version: u64) -> Option<JobError> {
        let mut state = self.state.lock();
        let outcome = state.outcome_if_idle().filter(|_| state.version == version)?;
        let outcome = state.checkpoint_guard.suspension_error().unwrap_or(outcome);
        let outcome = state.lost_follow_up().unwrap_or(outcome);
        state.interruption = Some(Box::new(outcome.clone()));
        Some(outcome)
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        state.version += 1;
        let output = change(&mut state);
        drop(state);
        self.idle.notify_one();
        output
    }

    pub(super) fn timeline<T>(&self, access: impl FnOnce(&mut Timeline) -> T) -> T {
        access(&mut self.state.lock().timeline)
    }

    pub(in crate::worker) fn checkpoint_guard<T>(&self, access: impl FnOnce(&mut CheckpointGuard) -> T) -> T {
        access(&mut self.state.lock().checkpoint_guard)
    }

    pub(in crate::worker) fn latch<T>(&self, access: impl FnOnce(&mut StopLatch) -> T) -> T {
        access(&mut self.state.lock().latch)
    }

    pub(super) fn has_calls_in_flight(&self) -> bool {
        self.state.lock().in_flight > 0
    }

    /// Waits for the step calls that have outlived the handler.
    pub(super) async fn finish_calls(&self) {
        self.state.lock().is_finishing = true;
        while self.has_calls_in_flight() {
            self.idle.notified().await;
        }
    }

    pub(in crate::worker) fn is_finishing(&self) -> bool {
        self.state.lock().is_finishing
    }

    pub(in crate::worker) fn records(&self) -> Vec<v1::StepRecord> {
        self.state.lock().timeline.records()
    }

    pub(in crate::worker) fn step_type(&self, id: &v1::StepId) -> Option<v1::StepType> {
        self.state.lock().timeline.get(id).map(v1::StepRecord::r#type)
    }

    /// Returns true while a resumed handler is repeating the code that it ran before it was suspended.
    pub(in crate::worker) fn is_replaying(&self) -> bool {
        self.state.lock().timeline.is_replaying
    }

    pub(in crate::worker) fn end_replay(&self) {
        self.state.lock().timeline.is_replaying = false;
    }

    /// Adds records that were stored during this attempt, and wakes the branches that wait for them.
    pub(in crate::worker) fn merge(&self, records: Vec<v1::StepRecord>) {
        let mut state = self.state.lock();
        let mut has_progress = false;
        for record in records {
            has_progress |= state.timeline.insert(record, true);
        }
        drop(state);
        if has_progress {
            self.progress.notify_waiters();
        }
    }

    /// Returns the number of step calls that the handler has made.
    pub(in crate::worker) fn calls(&self) -> u64 {
        self.state.lock().calls
    }

    /// Returns the number of step calls that the handler had made when it first read this step's failure.
    pub(super) fn calls_at_first_read(&self, name: &str) -> u64 {
        let mut state = self.state.lock();
        let calls = state.calls;
        *state.read_failures.entry(name.to_owned()).or_insert(calls)
    }

    /// Starts a step call, unless the attempt has been suspended.
    pub(in crate::worker) fn begin_call(&self) -> Result<InFlight<'_>, JobError> {
        let mut state = self.state.lock();
        if let Some(interruption) = state.interruption.as_deref() {
            return Err(interruption.clone());
        }
        state.calls += 1;
        state.in_flight += 1;
        Ok(InFlight(self))
    }

    /// Records that the handler or the calling step function has added a follow-up job.
    pub(in crate::worker) fn note_follow_up(&self) {
        self.checkpoint_guard(CheckpointGuard::note_follow_up);
        if let Ok(name) = IN_STEP_FUNCTION.try_with(String::clone) {
            self.state.lock().follow_up_steps.insert(name, false);
        }
    }

    /// Records that a function step has been stored, so that later runs will not add its follow-up jobs.
    pub(in crate::worker) fn note_stored(&self, name: &str) {
        let mut state = self.state.lock();
        if let Some(is_stored) = state.follow_up_steps.get_mut(name) {
            *is_stored = true;
        }
    }

    pub(super) fn check_may_wait(&self) -> Result<(), JobError> {
        if IN_STEP_FUNCTION.try_with(|_| ()).is_ok() {
            let message = "the function of a step cannot open or await a wait; move the wait out of the step";
            return Err(JobError::permanent(message).with_class("CannotSuspend"));
        }
        self.state.lock().wait_error().map_or(Ok(()), Err)
    }

    /// Starts a new wait for a signal. If another branch is receiving that name, the attempt fails, and the handler is
    /// dropped without seeing the error.
    pub(super) async fn begin_listening(&self, name: &str) -> Result<Receiving<'_>, JobError> {
        let names = vec![name.to_owned()];
        let checked = self.change(|state| {
            state.checkpoint_guard.note_signal(name);
            let checked = state.order.check_not_receiving(name);
            checked.map(|()| state.order.start_receiving(&names))
        });
        if let Err(conflict) = checked {
            self.change(|state| state.conflict = Some(Box::new(conflict)));
            return Err(self.until(State::wait_error).await);
        }
        Ok(Receiving(self, names))
    }

    /// Waits until the branches that receive earlier outcomes have continued.
    pub(super) async fn take_turn(&self, position: u32) {
        if let Some(turn) = self.change(|state| state.is_driven.then(|| state.order.add_turn(position))) {
            let _closed = turn.await;
        }
    }

    /// Waits until `count` of the distinct `steps` have completed, and then for the caller's turn.
    pub(super) async fn wait(&self, steps: Vec<v1::StepId>, count: usize) -> Result<(), JobError> {
        self.check_may_wait()?;
        let signals = steps.iter().filter(|id| id.signal_number != 0);
        let receiving = Receiving(self, signals.map(|id| id.name.clone()).collect());
        self.state.lock().order.start_receiving(&receiving.1);
        let reservation = SignalReservation(self, &steps);
        self.until_completed(steps.clone(), count).await?;
        let position = self.timeline(|timeline| timeline.satisfied_at(&steps, count));
        self.take_turn(position).await;
        reservation.keep();
        Ok(())
    }

    async fn until_completed(&self, steps: Vec<v1::StepId>, count: usize) -> Result<(), JobError> {
        let waiter = Waiter { steps, count };
        if self.timeline(|timeline| waiter.remaining(timeline)) == 0 {
            return Ok(());
        }
        let key = self.change(|state| {
            state.timeline.is_replaying = false;
            state.waiters.insert(state.version, waiter);
            state.version
        });
        let _registration = Registration(self, key);
        let is_satisfied = |state: &State| {
            let waiter = state.waiters.get(&key);
            waiter.is_none_or(|waiter| waiter.remaining(&state.timeline) == 0)
        };
        self.until(|state| match state.wait_error() {
            Some(error) => Some(Err(error)),
            None => is_satisfied(state).then_some(Ok(())),
        })
        .await
    }

    /// Ends the attempt with `outcome` once the other step calls have finished. The handler is dropped without seeing
    /// the error, so it cannot take a path that a replay would not take.
    pub(super) async fn postpone(&self, call: InFlight<'_>, outcome: JobError) -> JobError {
        self.state.lock().postponement = Some(Box::new(outcome));
        drop(call);
        self.until(State::wait_error).await
    }

    async fn until<T>(&self, check: impl Fn(&State) -> Option<T>) -> T {
        loop {
            let progress = self.progress.notified();
            if let Some(output) = check(&self.state.lock()) {
                return output;
            }
            progress.await;
        }
    }
}
