//! Suspends a job until some of its steps have completed, and resumes it.

use std::collections::BTreeSet;

use super::recheck::Activity;
use super::row::{Step, StepId, StepSource, StepState};
use super::table::key;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobState};
use crate::jobs::live::Job;
use crate::protocol::explain::WaitReason;
use crate::protocol::ids::{LogIndex, Name};

/// The maximum number of awaited steps that an explanation lists.
const EXPLAINED_MAX: usize = 20;

impl Job {
    /// Returns the number of times that the handler has suspended the job.
    pub(crate) fn suspensions(&self) -> u32 {
        self.rare.as_ref().map_or(0, |rare| rare.suspensions)
    }

    /// Returns whether the job is blocked until some of its steps complete.
    pub(crate) fn is_suspended(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.awaited_steps > 0)
    }

    /// Returns whether the job is suspended, and `step` is one of the steps that it waits or waited for.
    pub(super) fn is_suspended_on(&self, step: &Step) -> bool {
        self.is_suspended() && step.awaited_by == self.suspensions()
    }
}

impl Core {
    /// Checks a running job's report that it waits for `count` of `steps`. Returns the error with which the attempt
    /// fails if the report is invalid.
    pub(crate) fn check_suspension(&self, number: JobRef, steps: &[StepId], count: u32) -> Result<(), JobError> {
        let invalid = |message: String| JobError {
            class: "ReportInvalid".into(),
            message: message.into(),
            details: "".into(),
        };
        let job = &self.jobs[number];
        let distinct = steps.iter().collect::<BTreeSet<_>>().len();
        if distinct != steps.len() || !(1..=distinct).contains(&(count as usize)) {
            return Err(invalid(format!(
                "suspended.count is {count} for {} steps, of which {distinct} are distinct; expected distinct steps, \
                 and a count from 1 to their number",
                steps.len()
            )));
        }
        let leased = job.run.as_ref().map_or(0, |run| run.lease.index);
        let mut received = 0;
        for id in steps {
            let Some(step) = self.steps.get(&key(job.spec.id, id)) else {
                let message = format!(
                    "suspended.steps contains {:?}; expected a step that has been opened",
                    id.name
                );
                return Err(invalid(message));
            };
            received += u32::from(!step.is_pending() && step.index < leased);
        }
        if received >= count {
            return Err(invalid(format!(
                "suspended.count is {count}, but {received} of the steps had completed before the attempt started; \
                 expected a wait for a pending step"
            )));
        }
        Ok(())
    }

    /// Suspends a job whose attempt, leased at the log index `leased`, has ended with a report that passed
    /// `check_suspension`. Returns the job's resulting state.
    pub(crate) fn suspend_job(
        &mut self,
        number: JobRef,
        (steps, count): (&[StepId], u32),
        activity: Option<Box<Activity>>,
        leased: LogIndex,
    ) -> JobState {
        if self.jobs[number].cancel_asked {
            return self.end_stopped_job(number);
        }
        let (job, suspension) = (self.jobs[number].spec.id, self.jobs[number].suspensions() + 1);
        let mut remaining = count;
        for id in steps {
            let Some(step) = self.steps.get(&key(job, id)) else {
                continue;
            };
            remaining = remaining.saturating_sub(u32::from(!step.is_pending()));
            // Marking the steps that the attempt already knew to be complete would only rewrite their rows.
            if step.is_pending() || step.index >= leased {
                let step = Step {
                    awaited_by: suspension,
                    ..step.clone()
                };
                self.put_step(number, step);
            }
        }
        self.change_rare_fields(number, |rare| {
            (rare.suspensions, rare.awaited_steps) = (suspension, remaining);
            (rare.error, rare.returned, rare.suspect) = (None, None, None);
        });
        self.record_activity(number, activity, leased, remaining > 0);
        let (now, state) = (self.meta.now, self.due_state(number));
        self.move_job(number, state, |job| {
            (job.attempts, job.failures, job.crashes) = (0, 0, 0);
            job.available_at = now;
        });
        state
    }

    /// Counts a step that has just completed towards the suspension `awaited_by`, and resumes the job if it needs no
    /// more steps.
    pub(super) fn count_completion(&mut self, number: JobRef, awaited_by: u32) {
        let job = &mut self.jobs[number];
        if !job.is_suspended() || job.suspensions() != awaited_by {
            return;
        }
        job.rare().awaited_steps -= 1;
        if job.is_suspended() {
            self.mark_job(number);
        } else {
            self.resume_job(number, 0);
        }
    }

    /// Ends a job's suspension. `rechecks` is the number of consecutive runs that a recheck has started, including the next.
    pub(super) fn resume_job(&mut self, number: JobRef, rechecks: u32) {
        self.jobs[number].rare().awaited_steps = 0;
        if self.jobs[number].function().is_some() {
            self.change_function(number, |function| {
                (function.recheck_at, function.rechecks, function.busy) = (0, rechecks, Name::default());
            });
        }
        let (now, state) = (self.meta.now, self.due_state(number));
        self.move_job(number, state, |job| job.available_at = now);
    }

    /// Returns the pending steps that a job is suspended on.
    pub(super) fn awaited_steps(&self, number: JobRef) -> impl Iterator<Item = &Step> {
        let job = &self.jobs[number];
        let steps = self.steps.of(job.spec.id);
        steps.filter(|step| step.is_pending() && job.is_suspended_on(step))
    }

    /// Completes the earliest timer that a job is suspended on, and returns whether there was one.
    pub(crate) fn complete_timer_now(&mut self, number: JobRef) -> bool {
        let timers = self.awaited_steps(number);
        let timers = timers.filter(|step| matches!(step.source, StepSource::Timer { .. }));
        let Some(first) = timers.min_by_key(|step| step.due_at(self.meta.clock_offset)) else {
            return false;
        };
        let key = key(self.jobs[number].spec.id, &first.id());
        self.complete_step(&key, |step, _| step.state = StepState::Succeeded);
        true
    }

    /// Describes the steps that a job is suspended on, if it is suspended.
    pub(crate) fn steps_wait(&self, number: JobRef) -> Option<WaitReason> {
        let remaining = self.jobs[number].rare.as_ref()?.awaited_steps;
        let mut steps: Vec<&Step> = self.awaited_steps(number).collect();
        steps.sort_by_key(|step| step.opened);
        (remaining > 0).then(|| WaitReason::Steps {
            remaining,
            pending: steps.len() as u32,
            first: steps.into_iter().take(EXPLAINED_MAX).cloned().collect(),
        })
    }

    /// Records that the handler did not handle the failures of these steps. Other names are ignored.
    pub(crate) fn mark_fatal_steps(&mut self, number: JobRef, names: Vec<Name>) {
        for name in names {
            let step = self.steps.get(&(self.jobs[number].spec.id, 0, name));
            if let Some(step) = step.filter(|step| step.state == StepState::Failed) {
                let step = Step {
                    is_fatal: true,
                    ..step.clone()
                };
                self.put_step(number, step);
            }
        }
    }
}
