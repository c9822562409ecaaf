//! Evicts and loads the completed steps and the checkpoint of a waiting job that must itself stay in memory.
//!
//! Only an attempt, a signal and the job's final row need them. Their totals stay in memory.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::buffer::{BufferedStore, encode};
use super::key::{self, Tag};
use super::{ColdError, ColdStore, required};
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::level::Feature;
use crate::notes::{JobCheckpointRow, JobNotes};
use crate::protocol::ids::JobId;
use crate::step::{ColdSteps, Step};

/// The rows of one job that one eviction has removed from memory.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct StepsPart {
    pub(super) steps: Vec<Step>,
    pub(super) checkpoint: Option<JobCheckpointRow>,
}

impl BufferedStore {
    /// Reads and joins the parts of a job's cold steps.
    pub(super) fn steps(&self, job: JobId, parts: u32) -> Result<StepsPart, ColdError> {
        let mut all = StepsPart::default();
        for part in 0..parts {
            let missing = || self.corrupt(format!("part {part} of the steps of job {job} is missing"));
            let part: StepsPart = self.read(&key::steps(job, part))?.ok_or_else(missing)?;
            all.steps.extend(part.steps);
            all.checkpoint = all.checkpoint.or(part.checkpoint);
        }
        Ok(all)
    }

    pub(super) fn steps_summaries(&self) -> impl Iterator<Item = Result<(JobId, ColdSteps), ColdError>> {
        self.values(Tag::StepsSummary.range())
    }
}

impl Core {
    /// Evicts the completed steps and the checkpoint of a waiting job, and returns whether it had any in memory.
    pub(super) fn try_evict_steps(&mut self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        if !self.has(Feature::FullEviction) || job.run.is_some() || job.rare.is_none() {
            return false;
        }
        let id = job.spec.id;
        let part = StepsPart {
            steps: self.steps.take_completed(id),
            checkpoint: self.notes.forget_checkpoint(id),
        };
        if part.steps.is_empty() && part.checkpoint.is_none() {
            return false;
        }
        let cold = self.steps.cold.entry(id).or_default();
        let memory = cold.add(&part.steps, part.checkpoint.as_ref());
        self.cold.steps_memory += memory;
        self.cold
            .store
            .write(key::steps(id, cold.parts), Some(encode(&part, memory as usize)));
        cold.parts += 1;
        self.cold
            .store
            .write(key::steps_summary(id), Some(encode(&(id, *cold), 64)));
        true
    }

    /// Makes all steps and the checkpoint of a resident job resident.
    pub(crate) fn load_steps(&mut self, number: JobRef) {
        if self.cold.steps_memory == 0 {
            return;
        }
        let id = self.jobs[number].spec.id;
        let Some(cold) = self.steps.cold.remove(&id) else {
            return;
        };
        let StepsPart { steps, checkpoint } = required(self.cold.store.steps(id, cold.parts));
        for key in (0..cold.parts)
            .map(|part| key::steps(id, part))
            .chain([key::steps_summary(id)])
        {
            self.cold.store.write(key, None);
        }
        self.cold.steps_memory -= cold.memory();
        self.dirty.loaded += cold.memory();
        self.steps.put_all(self.tenant_of_job(number).id(), id, steps);
        self.notes.put_all(JobNotes {
            checkpoint,
            ..JobNotes::default()
        });
    }

    /// Restores the totals of the cold steps. The resident jobs must have been restored.
    pub(crate) fn restore_cold_steps(&mut self, disk: Arc<dyn ColdStore>) -> Result<(), ColdError> {
        let store = BufferedStore::new(disk);
        for summary in store.steps_summaries() {
            let (id, cold) = summary?;
            let missing = || store.corrupt(format!("job {id} has cold steps but does not exist"));
            let number = self.resident_number(id).ok_or_else(missing)?;
            let tenant = self.tenant_of_job(number);
            self.jobs[number].rare();
            self.tenants[tenant].bytes += cold.bytes();
            self.cold.steps_memory += cold.memory();
            self.steps.cold.insert(id, cold);
        }
        Ok(())
    }
}
