//! Accounts for the signals that a handler has not read when its job finishes or continues.
//!
//! No signal is discarded unread. It stays with the finished job, moves to the job's next generation, or moves to a
//! *successor* if the job has received a signal-with-start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::row::{Step, StepId, StepSource};
use super::state::FunctionState;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobRow, JobSpec, Origin, Start};
use crate::protocol::hash::digest;
use crate::protocol::ids::{JobId, Name};
use crate::protocol::reply::Event;

/// The error class of a job that would pass its signals to successors indefinitely.
pub const SIGNALS_UNREAD: &str = "SignalsUnread";

impl Step {
    /// Returns whether the step is a signal that has arrived.
    pub fn has_signal(&self) -> bool {
        self.signal_number() != 0 && self.envelope.is_some()
    }

    /// Returns whether the step is a signal for which the handler opened no wait, or that it reported as unread.
    pub(super) fn is_unread(&self) -> bool {
        self.has_signal() && (self.opened == 0 || self.unread)
    }
}

impl JobRow {
    /// Returns the number of signals that the job had not read when it finished.
    pub fn unread_signals(&self) -> usize {
        self.steps.iter().filter(|step| step.unread).count()
    }

    /// Returns the job that received this job's unread signals.
    pub fn successor(&self) -> Option<JobId> {
        self.function.as_ref()?.successor
    }

    /// Returns whether the job finished with unread signals that no other job has received.
    pub fn holds_unread_signals(&self) -> bool {
        self.unread_signals() > 0 && self.successor().is_none() && self.redriven_as.is_none()
    }
}

impl Core {
    /// Records which signals the handler received. It may have waited for others, such as a signal that lost a race.
    pub(crate) fn mark_read_signals(&mut self, number: JobRef, read: &[StepId]) {
        let read: BTreeSet<&StepId> = read.iter().collect();
        let steps = self.steps.of(self.jobs[number].spec.id);
        let changed = steps.filter(|step| step.has_signal() && step.is_unread() == read.contains(&step.id()));
        for mut step in changed.cloned().collect::<Vec<_>>() {
            (step.unread, step.opened) = (!step.is_unread(), step.recorded());
            self.put_step(number, step);
        }
    }

    /// Returns whether the job has received a signal-with-start, so that a successor must read the signals that it leaves.
    pub(crate) fn has_restart(&self, number: JobRef) -> bool {
        let function = self.jobs[number].function();
        function.is_some_and(|function| function.restart.is_some())
    }

    /// Returns whether an entity has been asked to stop and has unread signals. A successor would defeat the stop, and a
    /// succeeded job cannot be redriven, so such a job must not succeed.
    pub(crate) fn stops_with_unread_signals(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        job.cancel_asked && self.has_restart(number) && self.steps.of(job.spec.id).any(Step::is_unread)
    }

    /// Returns the error with which a job dies instead of succeeding, if its successor would not read its signals either.
    pub(crate) fn unread_signals_error(&self, number: JobRef) -> Option<JobError> {
        let job = &self.jobs[number];
        let signals = || self.steps.of(job.spec.id).filter(|step| step.has_signal());
        let is_stuck = self.has_restart(number) && job.function()?.began_with_signals && signals().all(Step::is_unread);
        let first = signals().min_by_key(|step| step.position).filter(|_| is_stuck)?;
        let message = format!(
            "the handler returned without receiving any of its signals ({} in total, starting with {:?})",
            signals().count(),
            first.name
        );
        Some(JobError {
            class: SIGNALS_UNREAD.into(),
            message: message.into(),
            details: "".into(),
        })
    }

    /// Passes the unread signals of a job that has just succeeded to the next holder of its unique key. If there is
    /// none, enqueues the job of the latest signal-with-start.
    pub(crate) fn pass_on_signals(&mut self, job: JobId) {
        let is_own = |event: &Event| matches!(event, Event::JobEnded(row) if row.spec.id == job);
        let Some(at) = self.entry.events.iter().rposition(is_own) else {
            return;
        };
        let Event::JobEnded(row) = &self.entry.events[at] else {
            return;
        };
        let signals: Vec<Step> = row.steps.iter().filter(|step| step.unread).cloned().collect();
        let restart = row.function.as_ref().and_then(|function| function.restart.clone());
        let Some(restart) = restart.filter(|_| !signals.is_empty()) else {
            return;
        };
        let Some(next) = self.successor_of(job, &restart) else {
            return;
        };
        self.change_function(next, |function| {
            (function.restart, function.began_with_signals) = (Some(restart), true);
        });
        self.append_signals(next, signals);
        let successor = Some(self.jobs[next].spec.id);
        // The history stores the row in this event.
        if let Event::JobEnded(row) = &mut self.entry.events[at] {
            Arc::make_mut(row).function.get_or_insert_default().successor = successor;
        }
    }

    /// Returns the job that now holds the unique key of `restart`, which is enqueued if the key is free.
    fn successor_of(&mut self, job: JobId, restart: &JobSpec) -> Option<JobRef> {
        let tenant = self.tenant_number(&restart.tenant).ok()?;
        self.load_key_holders(tenant, restart);
        // The job may have held the key for a fixed period, which has not ended.
        self.release_key(tenant, restart, job);
        if let Some(holder) = self.key_holder(tenant, restart) {
            return self.live_number(holder);
        }
        let mut spec = self.job_from(restart, Origin::Parent, digest(&job));
        let id = spec.id;
        spec.start = Start::Available;
        let extras = spec.extras.get_or_insert_default();
        (extras.parent, extras.wait) = (Some(job), None);
        if let Some(next) = &mut extras.on_cancel {
            next.follow_cancel_of(id);
        }
        self.accept_promised(spec);
        self.resident_number(id)
    }

    /// Adds signals from an earlier job or generation to a job that has opened no wait.
    pub(super) fn append_signals(&mut self, number: JobRef, signals: Vec<Step>) {
        self.load_steps(number);
        self.move_inline_steps(number);
        let (job, index) = (self.jobs[number].spec.id, self.entry.index);
        let mut numbers = BTreeMap::new();
        // Steps are ordered by their signal number, so the last one of each name has the highest.
        numbers.extend(self.steps.of(job).map(|step| (step.name.clone(), step.signal_number())));
        for (position, signal) in (self.next_position(job)..).zip(renumbered(signals, numbers)) {
            let step = Step {
                position,
                index,
                ..signal
            };
            self.put_step(number, step);
        }
    }
}

impl JobSpec {
    /// Makes a redrive run all of its steps again. Its signals stay, because their senders will not repeat them.
    pub fn keep_only_signals(&mut self) {
        if let Some(extras) = &mut self.extras {
            let signals = extras.steps.drain(..).filter(Step::has_signal).collect();
            append_as_unread(&mut extras.steps, signals);
        }
    }
}

/// Adds signals to the steps of a redrive. They keep their positions, which decide the races between them.
pub(super) fn append_as_unread(steps: &mut Vec<Step>, signals: Vec<Step>) {
    let mut numbers = BTreeMap::<Name, u32>::new();
    for step in steps.iter().filter(|step| !step.is_pending()) {
        let highest = numbers.entry(step.name.clone()).or_default();
        *highest = step.signal_number().max(*highest);
    }
    steps.extend(renumbered(signals, numbers));
}

/// Returns the signals as unread and in their order of arrival, for a job whose highest signal numbers are `numbers`.
fn renumbered(mut signals: Vec<Step>, mut numbers: BTreeMap<Name, u32>) -> impl Iterator<Item = Step> {
    signals.sort_by_key(|signal| signal.position);
    signals.into_iter().map(move |signal| {
        let last = numbers.entry(signal.name.clone()).or_default();
        *last += 1;
        Step {
            source: StepSource::Signal { number: *last },
            name: signal.name,
            result: signal.result,
            envelope: signal.envelope,
            completed_at: signal.completed_at,
            position: signal.position,
            ..Step::default()
        }
    })
}

impl FunctionState {
    /// Returns the state of a job that a signal-with-start creates from `job`.
    pub(super) fn started_by_signal(job: JobSpec) -> Self {
        Self {
            restart: Some(Box::new(job)),
            began_with_signals: true,
            ..Self::default()
        }
    }
}
