//! The steps that a redrive inherits.
//!
//! A redrive keeps completed steps and timers. Pending waits for events and signals, and the failures that killed the
//! job, are dropped, so the handler opens them again. The state machine does not know the children that have finished
//! since, so the caller looks them up with [`JobSpec::unsettled_children`] and [`JobSpec::settle_child`]. A child that
//! starts again inherits steps only when its parent reopens it, so no log entry handles a whole tree of jobs.

use super::mailbox::append_as_unread;
use super::row::{Step, StepId, StepSource, StepState};
use super::state::FunctionState;
use super::table::key;
use crate::apply::out_of_range;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobRow, JobSpec, JobState, Origin};
use crate::level::Feature;
use crate::protocol::ids::JobId;
use crate::protocol::reply::Refusal;
use crate::ranges::OutOfRange;

impl Step {
    /// Returns the step's child job if a redrive must find out what has become of it.
    fn unsettled_child(&self) -> Option<JobId> {
        self.child().filter(|_| self.is_pending() || self.is_fatal)
    }

    /// Returns whether both steps are signals with the same name, and this one has the lower number.
    fn precedes_signal(&self, other: &Self) -> bool {
        (1..other.signal_number()).contains(&self.signal_number()) && self.name == other.name
    }

    /// Converts a child's step to the record of a former child, which takes the position at which the step was opened.
    fn into_former_child(self, job: JobId) -> Self {
        Self {
            name: self.name,
            source: StepSource::FormerChild { job },
            position: self.opened,
            arguments_digest: self.arguments_digest,
            ..Self::default()
        }
    }

    /// Returns what a redrive keeps of the step.
    fn inherited(self, keeps_positions: bool) -> Option<Self> {
        let waits_for_message = matches!(self.source, StepSource::Event { .. } | StepSource::Signal { .. });
        if self.is_pending() && waits_for_message {
            return keeps_positions.then(|| Self {
                name: former_wait(&self.id()).name,
                source: StepSource::FormerWait,
                position: self.opened,
                ..Self::default()
            });
        }
        (!self.is_fatal).then_some(self)
    }
}

/// Returns the id of a wait's [`StepSource::FormerWait`]. It is not the wait's own id, which a signal may take first.
fn former_wait(id: &StepId) -> StepId {
    let digest = xxhash_rust::xxh3::xxh3_64_with_seed(id.name.as_bytes(), id.signal.into());
    StepId::named(format!("\0{digest:016x}").into())
}

impl JobSpec {
    /// Returns the steps and signals with which the job starts.
    pub fn inherited_steps(&self) -> &[Step] {
        self.extras.as_ref().map_or(&[], |extras| &extras.steps)
    }

    /// Returns the memory of the steps and the function's state with which the job starts.
    pub fn inherited_memory(&self) -> u64 {
        let function = self.extras.as_ref().and_then(|extras| extras.function.as_ref());
        self.inherited_steps().iter().map(Step::memory).sum::<u64>() + function.map_or(0, |function| function.memory())
    }

    /// Gives a new child the steps of `former`, the child that its step had before the parent was redriven, unless they no
    /// longer apply. The caller has compared their arguments, and must then settle the children of those steps.
    pub fn inherit_from_child(&mut self, former: &JobRow, level: u32) {
        let has_undone_work = former.has_compensated() || former.has_enqueued_failure_hook();
        if !former.state.is_redrivable() || former.spec.kind != self.kind || has_undone_work {
            return;
        }
        // The steps belong to the payload with which the child continued.
        if former.generation() > 0 {
            self.replace_payload(former.spec.payload.clone());
            self.metadata.clone_from(&former.spec.metadata);
            self.schema_version = former.spec.schema_version;
        }
        let extras = self.extras.get_or_insert_default();
        extras.steps = former.steps_for_redrive(level);
        extras.function = former.function_for_redrive();
    }

    /// Makes a redrive run again from the step with this name, by dropping that step and everything that was recorded
    /// after it. If no step has the name, the first signal with that name is used. If the handler never waited for that
    /// signal, no step depends on it, and only the signals with that name are dropped. An entity drops no
    /// signal and receives them again instead, because their senders cannot repeat them.
    pub fn restart_from_step(&mut self, name: &str) -> Result<(), OutOfRange> {
        let steps = self.inherited_steps();
        let named = steps.iter().enumerate().filter(|(_, step)| &*step.name == name);
        let Some((first, _)) = named.min_by_key(|(_, step)| step.signal_number()) else {
            let allowed = format!(
                "the name of one of the job's {} recorded steps; a plain redrive runs the steps that were not recorded",
                steps.len()
            );
            return Err(OutOfRange::new("from_step", format!("{name:?}"), &allowed));
        };
        let is_unread = steps[first].signal_number() != 0 && steps[first].opened == 0;
        let is_entity = self.is_redriven_entity();
        let steps = &mut self.extras.get_or_insert_default().steps;
        if is_unread {
            steps.retain(|step| is_entity || &*step.name != name);
            return Ok(());
        }
        let mut dropped = steps.split_off(first);
        let is_overtaking = |step: &mut Step| dropped.iter().any(|later| later.precedes_signal(step));
        let overtaking: Vec<Step> = steps.extract_if(.., is_overtaking).collect();
        if is_entity {
            dropped.extend(overtaking);
            dropped.retain(Step::has_signal);
            append_as_unread(steps, dropped);
        }
        Ok(())
    }

    /// Makes a redrive run the failed step with this name again, as if that failure had killed the job.
    pub fn retry_step(&mut self, name: &str) -> Result<(), OutOfRange> {
        let mut steps = self.extras.iter_mut().flat_map(|extras| &mut extras.steps);
        let failed = steps.find(|step| &*step.name == name && step.state == StepState::Failed);
        let allowed = "the name of a failed step, if the other steps are kept";
        failed
            .ok_or_else(|| OutOfRange::new("from_step", format!("{name:?}"), allowed))?
            .is_fatal = true;
        Ok(())
    }

    /// Returns whether the job is the redrive of a job that has received a signal-with-start.
    pub(crate) fn is_redriven_entity(&self) -> bool {
        let function = self.extras.as_ref().and_then(|extras| extras.function.as_ref());
        self.origin == Origin::Redrive && function.is_some_and(|function| function.restart.is_some())
    }

    /// Returns the children of a redriven job that were open when it finished, or whose failure killed it.
    pub fn unsettled_children(&self) -> Vec<JobId> {
        self.inherited_steps()
            .iter()
            .filter_map(Step::unsettled_child)
            .collect()
    }

    /// Updates the step of one of the [`JobSpec::unsettled_children`]. `latest` is the child, or its most recent
    /// redrive, unless it is no longer retained. A live or succeeded job is adopted, and a failed one is started again.
    /// If the outcome is unknown, the step fails, so that only a further redrive can repeat the child's work. `level` is the
    /// cluster's feature level.
    pub fn settle_child(&mut self, child: JobId, latest: Option<&JobRow>, level: u32) {
        let steps = self.inherited_steps();
        let used = steps
            .iter()
            .filter(|step| step.signal_number() == 0)
            .map(Step::bytes)
            .sum();
        let Some(at) = steps.iter().position(|step| step.unsettled_child() == Some(child)) else {
            return;
        };
        let steps = &mut self.extras.get_or_insert_default().steps;
        let was_fatal = steps[at].is_fatal;
        if latest.is_none() && !was_fatal {
            return steps[at].fail(not_retained(child));
        }
        let Some(latest) = latest.filter(|job| !job.state.is_redrivable()) else {
            let step = steps.remove(at);
            if let Some(former) = latest.filter(|_| Feature::RedriveKeepsChildSteps.is_active_at(level)) {
                steps.insert(at, step.into_former_child(former.spec.id));
            }
            return;
        };
        let step = &mut steps[at];
        (step.state, step.error, step.is_fatal) = (StepState::Pending, None, false);
        (step.position, step.completed_at) = (0, 0);
        if let StepSource::Child { job, state, .. } = &mut step.source {
            (*job, *state) = (latest.spec.id, None);
        }
        if latest.state == JobState::Succeeded {
            step.finish_with(latest, used);
            step.completed_at = latest.ended_at;
            // A result that is still too large would kill the job again.
            step.is_fatal = was_fatal && step.state == StepState::Failed;
        }
    }
}

impl JobRow {
    /// Returns whether the job is an entity, which a signal starts again after it has finished.
    pub fn is_entity(&self) -> bool {
        self.function
            .as_ref()
            .is_some_and(|function| function.restart.is_some())
    }

    /// Returns the steps with which a redrive of this job starts at the feature level `level`. If a job and its child
    /// were both cancelled, the child starts again whichever was first, unless the job has recorded a step since.
    pub(crate) fn steps_for_redrive(&self, level: u32) -> Vec<Step> {
        let mut steps = self.steps.clone();
        if self.state == JobState::Cancelled && Feature::RedriveKeepsChildSteps.is_active_at(level) {
            let last_opened = steps.iter().map(|step| step.opened).max().unwrap_or(0);
            for step in steps.iter_mut().filter(|step| step.position > last_opened) {
                step.is_fatal |= matches!(
                    step.source,
                    StepSource::Child {
                        state: Some(JobState::Cancelled),
                        ..
                    }
                );
            }
        }
        steps
    }

    /// Returns the state of the durable function with which a redrive of this job starts.
    pub(crate) fn function_for_redrive(&self) -> Option<Box<FunctionState>> {
        let function = self.function.as_ref()?.for_redrive();
        (function != FunctionState::default()).then(|| Box::new(function))
    }

    /// Returns whether a dead job ran further steps after a failure and did not die of an unhandled one, as a saga does.
    /// With its steps, it would only fail in the same way again.
    fn has_compensated(&self) -> bool {
        let failures = self
            .steps
            .iter()
            .filter(|step| step.state == StepState::Failed && !step.retried);
        let first_failure = failures.map(|step| step.position).min();
        self.state == JobState::Dead
            && !self.steps.iter().any(|step| step.is_fatal)
            && first_failure.is_some_and(|failed_at| self.steps.iter().any(|step| step.opened > failed_at))
    }
}

fn not_retained(child: JobId) -> JobError {
    let message = format!(
        "the child job {child} finished after its parent and is no longer retained, so it may have succeeded; to run \
         it again, redrive the parent once more"
    );
    JobError {
        class: "ChildNotRetained".into(),
        message: message.into(),
        details: "".into(),
    }
}

impl Core {
    /// Checks that a redrive can adopt the children that its steps wait for.
    pub(crate) fn check_adopted_children(&mut self, spec: &JobSpec) -> Result<(), Refusal> {
        let pending = spec.inherited_steps().iter().filter(|step| step.is_pending());
        for child in pending.filter_map(Step::child) {
            // The child has finished since the caller looked it up.
            let try_again = Refusal::SearchHistoryAgain {
                searched: spec.history_searched,
                needed: self.meta.applied,
            };
            let number = self.live_number(child).ok_or_else(|| try_again.clone())?;
            if self.jobs[number].cancel_asked {
                // A permanent error would fail the parent that is starting this job.
                if spec.origin == Origin::Parent {
                    return Err(try_again);
                }
                let given = format!("a job whose child {child} is still being cancelled");
                return Err(out_of_range("id", given, "a job whose cancelled children have stopped"));
            }
        }
        Ok(())
    }

    /// Returns the position at which a wait was opened before its job was redriven, and releases the reservation.
    pub(super) fn take_former_position(&mut self, job: JobId, id: &StepId) -> Option<u32> {
        let mut keys = [key(job, id), key(job, &former_wait(id))].into_iter();
        let reservation = keys.find(|key| self.steps.get(key).is_some_and(Step::is_internal))?;
        let step = self.steps.get(&reservation)?;
        match step.source {
            StepSource::FormerChild { .. } => Some(step.position),
            StepSource::FormerWait => self.steps.remove(&reservation).map(|step| step.position),
            _ => None,
        }
    }

    /// Stores the steps that a job has from an earlier job or feature level, in the order in which they were recorded.
    pub(crate) fn inherit_steps(&mut self, number: JobRef, steps: Vec<Step>) {
        let positions = steps.iter().map(|step| step.opened.max(step.position));
        let mut last = positions.max().unwrap_or(0);
        let keeps_positions = self.has(Feature::Rechecks);
        for mut step in steps.into_iter().filter_map(|step| step.inherited(keeps_positions)) {
            if step.position == 0 && !step.is_pending() {
                last += 1;
                step.position = last;
            }
            if step.source == StepSource::Function {
                step.opened = step.position;
            }
            (step.index, step.awaited_by, step.unread) = (self.entry.index, 0, false);
            if let Some(child) = step.child() {
                self.remove_orphan(child);
                self.load_parent_of(self.tenant_of_job(number), child);
            }
            self.put_step(number, step);
        }
    }
}
