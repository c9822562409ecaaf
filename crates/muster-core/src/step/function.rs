//! Stores the outcomes of function steps.

use super::command::{StepCommand, StepReport};
use super::row::{Step, StepSource, check_name};
use crate::apply::out_of_range;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::level::Feature;
use crate::memory::Demand;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::JobId;
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::{STEPS_BYTES_MAX, STEPS_MAX};

/// The maximum number of a job's steps below [`Feature::DurableFunctions`], where they are stored in the job's row.
const INLINE_STEPS_MAX: usize = 100;
/// The maximum total size of the steps that are stored in a job's row, in bytes.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// The memory overhead of a step that is stored in its job's row, in bytes.
const INLINE_MEMORY: usize = 64;

impl Step {
    /// Returns the approximate memory usage of a step that is stored in its job's row, in bytes.
    pub(crate) fn inline_memory(&self) -> usize {
        INLINE_MEMORY + self.bytes()
    }
}

impl Core {
    pub(crate) fn step_command(&mut self, command: StepCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::DurableFunctions)?;
        match command {
            StepCommand::Open(open) => self.open_steps(open),
            StepCommand::Signal(signal) => self.signal(signal),
            StepCommand::Amend { tenant, amendments } => self.amend_suspensions(&tenant, amendments),
            StepCommand::SignalWithStart { signal, job } => self.signal_with_start(signal, *job),
        }
    }

    pub(crate) fn store_step(&mut self, report: StepReport) -> Result<Reply, Refusal> {
        self.needs(Feature::Steps)?;
        let number = self.leased_job(&report.tenant, report.job, report.lease)?;
        if !self.has(Feature::DurableFunctions) {
            return self.store_inline_step(number, report.step);
        }
        report.step.check()?;
        let given = report.step;
        let mut step = Step {
            name: given.name,
            ordered: given.ordered,
            duration: given.duration,
            retried: given.retried,
            ..Step::default()
        };
        match given.error {
            Some(error) => step.fail(*error),
            None => step.result = given.result,
        }
        self.move_inline_steps(number);
        let id = step.id();
        if let Some(known) = self.steps.of_handler(report.job, &id) {
            known.check_type(&StepSource::Function)?;
            // The same outcome means that the command is a retry after a lost response.
            if known.result != step.result || known.error != step.error {
                return Err(Refusal::StepKept { name: step.name });
            }
        } else {
            self.check_step_limits(report.job, 1, step.bytes())?;
            self.admit_step(number, &step)?;
            step.opened = self.next_position(report.job);
            let position = step.opened;
            self.record_step(number, step, position);
            self.record_rollout_side(number);
        }
        Ok(match report.after {
            Some(after) => self.steps_reply(report.job, &[id], after, true),
            None => Reply::Done,
        })
    }

    /// Checks that a job can have `count` more steps with a total size of `bytes`.
    pub(super) fn check_step_limits(&self, job: JobId, count: usize, bytes: usize) -> Result<(), Refusal> {
        let totals = self.steps.totals(job);
        let (count, bytes) = (totals.steps + count, totals.step_bytes + bytes);
        if count > STEPS_MAX {
            let allowed = format!("at most {STEPS_MAX} steps per job; continue in a new job");
            return Err(out_of_range("steps", format!("{count} steps"), &allowed));
        }
        check_total(bytes, STEPS_BYTES_MAX)
    }

    /// Gives each step that was stored in the job's row at a lower feature level a row of its own.
    pub(super) fn move_inline_steps(&mut self, number: JobRef) {
        if self.jobs[number].rare.as_ref().is_none_or(|rare| rare.steps.is_empty()) {
            return;
        }
        let mut steps = Vec::new();
        self.change_rare_fields(number, |rare| steps = std::mem::take(&mut rare.steps));
        self.mark_job(number);
        self.inherit_steps(number, steps);
    }

    fn store_inline_step(&mut self, number: JobRef, step: Step) -> Result<Reply, Refusal> {
        let job = &self.jobs[number];
        let steps = job.rare.as_ref().map_or(&[][..], |rare| &rare.steps);
        if let Some(known) = steps.iter().find(|known| known.name == step.name) {
            let is_retry = *known == step;
            return is_retry
                .then_some(Reply::Done)
                .ok_or(Refusal::StepKept { name: step.name });
        }
        check_inline_limits(steps, &step)?;
        // Steps help jobs to finish, so a tenant may store them beyond its share of memory, but not beyond the memory
        // limit.
        if self.is_memory_exhausted() {
            let tenant = self.tenants[self.tenant_of_job(number)].row.id;
            self.check_memory(tenant, Demand::carried(step.inline_memory() as u64))?;
        }
        let id = job.spec.id.0;
        self.effects
            .note(Effect::StepKept, (id >> 64) as u64 ^ id as u64, digest(&step));
        self.change_rare_fields(number, |rare| rare.steps.push(step));
        self.mark_job(number);
        Ok(Reply::Done)
    }
}

impl Step {
    /// Rejects a request that uses this step's name for a step of another type.
    pub(super) fn check_type(&self, requested: &StepSource) -> Result<(), Refusal> {
        let (stored, requested) = (self.source.type_name(), requested.type_name());
        if stored == requested {
            return Ok(());
        }
        Err(Refusal::StepMismatch {
            name: self.name.clone(),
            stored: stored.into(),
            requested: requested.into(),
        })
    }
}

fn check_inline_limits(steps: &[Step], new: &Step) -> Result<(), Refusal> {
    check_name("step.name", &new.name)?;
    if new.bytes() > INLINE_BYTES_MAX {
        let allowed = format!("at most {INLINE_BYTES_MAX} bytes for all steps of a job");
        let given = format!("{} bytes long", new.result.len());
        return Err(out_of_range("step.result", given, &allowed));
    }
    if steps.len() >= INLINE_STEPS_MAX {
        let allowed = format!("at most {INLINE_STEPS_MAX} steps per job");
        return Err(out_of_range("step.name", "over the limit", &allowed));
    }
    check_total(
        steps.iter().map(Step::bytes).sum::<usize>() + new.bytes(),
        INLINE_BYTES_MAX,
    )
}

fn check_total(bytes: usize, limit: usize) -> Result<(), Refusal> {
    if bytes > limit {
        let allowed = format!("at most {limit} bytes for all steps of a job");
        let given = format!("{bytes} bytes including the other steps");
        return Err(out_of_range("step.result", given, &allowed));
    }
    Ok(())
}
