//! Records the durable steps that a job's handler has completed.

use super::row::{STEPS_BYTES_MAX, STEPS_MAX, Step, StepReport};
use crate::apply::out_of_range;
use crate::core::Core;
use crate::level::Feature;
use crate::memory::Demand;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::reply::{Refusal, Reply};

impl Core {
    pub(crate) fn store_step(&mut self, report: StepReport) -> Result<Reply, Refusal> {
        self.needs(Feature::Steps)?;
        let number = self.leased_job(&report.tenant, report.job, report.lease)?;
        let job = &self.jobs[number];
        let owner = self.dispatch.lanes()[job.lane].tenant;
        let steps = job.rare.as_ref().map_or(&[][..], |rare| &rare.steps);
        if let Some(known) = steps.iter().find(|known| known.name == report.step.name) {
            // The same result means that the command is a retry after a lost response.
            return if *known == report.step {
                Ok(Reply::Done)
            } else {
                Err(Refusal::StepKept {
                    name: report.step.name.clone(),
                })
            };
        }
        check_steps(steps, &report.step)?;
        // Steps help jobs to finish, so a tenant may store them beyond its share of memory, but not beyond the memory
        // limit.
        if self.is_memory_exhausted() {
            self.check_memory(self.tenants[owner].row.id, Demand::carried(report.step.memory() as u64))?;
        }
        let id = report.job.0;
        self.effects
            .note(Effect::StepKept, (id >> 64) as u64 ^ id as u64, digest(&report.step));
        self.change_cold_fields(number, |rare| rare.steps.push(report.step));
        self.mark_job(number);
        Ok(Reply::Done)
    }
}

/// Rejects a handler's completed step if it is invalid, or would exceed the job's limits on the number or size of
/// steps.
fn check_steps(steps: &[Step], new: &Step) -> Result<(), Refusal> {
    new.check()?;
    if steps.len() >= STEPS_MAX {
        return Err(out_of_range(
            "step.name",
            "over the limit",
            &format!("at most {STEPS_MAX} steps per job"),
        ));
    }
    let bytes = steps.iter().map(Step::bytes).sum::<usize>() + new.bytes();
    if bytes > STEPS_BYTES_MAX {
        let allowed = format!("at most {STEPS_BYTES_MAX} bytes for all steps of a job");
        return Err(out_of_range(
            "step.result",
            format!("{bytes} bytes including the other steps"),
            &allowed,
        ));
    }
    Ok(())
}
