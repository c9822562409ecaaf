//! Evicts and loads the completed steps and the checkpoint of a waiting job that is pinned or large.
//!
//! Only an attempt, a signal and the job's final row need them. Their totals stay with the job.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::buffer::{BufferedStore, encode};
use super::key::{self, Tag};
use super::record::Record;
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

    /// Returns a record together with the saved work that is stored separately.
    pub(super) fn with_steps(&self, mut record: Record) -> Result<Record, ColdError> {
        let rows = self.steps(record.row.spec.id, std::mem::take(&mut record.cold_steps).parts)?;
        record.steps.extend(rows.steps);
        record.notes.checkpoint = record.notes.checkpoint.or(rows.checkpoint);
        Ok(record)
    }

    pub(super) fn find_with_steps(&self, job: JobId) -> Result<Option<Record>, ColdError> {
        self.find(&key::id(job))?
            .map(|record| self.with_steps(record))
            .transpose()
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
        let mut cold = self.take_cold_steps(id);
        let memory = cold.add(&part.steps, part.checkpoint.as_ref());

        self.cold
            .store
            .write(key::steps(id, cold.parts), Some(encode(&part, memory as usize)));
        cold.parts += 1;
        self.put_cold_steps(id, cold);
        true
    }

    /// Removes and returns the summary of a resident job's cold steps, which is empty if it has none.
    pub(super) fn take_cold_steps(&mut self, id: JobId) -> ColdSteps {
        let Some(cold) = self.steps.cold.remove(&id) else {
            return ColdSteps::default();
        };
        self.cold.steps_memory -= cold.memory();
        self.cold.store.write(key::steps_summary(id), None);
        cold
    }

    /// Reverses `take_cold_steps`.
    pub(super) fn put_cold_steps(&mut self, id: JobId, cold: ColdSteps) {
        if cold.parts > 0 {
            self.cold.steps_memory += cold.memory();
            self.cold
                .store
                .write(key::steps_summary(id), Some(encode(&(id, cold), 64)));
            self.steps.cold.insert(id, cold);
        }
    }

    /// Makes all steps and the checkpoint of a resident job resident.
    pub(crate) fn load_steps(&mut self, number: JobRef) {
        if self.cold.steps_memory == 0 {
            return;
        }
        let id = self.jobs[number].spec.id;
        let cold = self.take_cold_steps(id);
        let StepsPart { steps, checkpoint } = required(self.cold.store.steps(id, cold.parts));
        for part in 0..cold.parts {
            self.cold.store.write(key::steps(id, part), None);
        }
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
