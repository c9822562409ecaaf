//! Reconstructs the steps and signals of live jobs from the log.

use std::collections::{BTreeMap, HashMap};

use crate::facts::Fast;
use crate::history::{Effect, Id, StepKey, StepRecord, StepType};

/// The steps of each live job, up to some point in the log.
#[derive(Default)]
pub(super) struct StepTable<'f>(HashMap<Id, BTreeMap<&'f StepKey, &'f StepRecord>, Fast>);

impl<'f> StepTable<'f> {
    pub(super) fn see(&mut self, effect: &'f Effect) {
        match effect {
            Effect::Accepted(job) => {
                for step in &job.extras.steps {
                    self.0.entry(job.job).or_default().insert(&step.key, step);
                }
            }
            Effect::StepChanged { job, step } => {
                self.0.entry(*job).or_default().insert(&step.key, &**step);
            }
            // The other steps belong to the old payload.
            Effect::Replaced { job, .. } => {
                if let Some(steps) = self.0.get_mut(job) {
                    steps.retain(|_, step| step.source == StepType::Signal);
                }
            }
            Effect::Ended { job, .. } => {
                self.0.remove(job);
            }
            _ => {}
        }
    }

    pub(super) fn get(&self, job: Id, key: &StepKey) -> Option<&'f StepRecord> {
        self.0.get(&job)?.get(key).copied()
    }

    pub(super) fn is_complete(&self, job: Id, key: &StepKey) -> bool {
        self.get(job, key).is_some_and(|step| !step.is_pending())
    }

    /// Returns a job's steps in the order of their keys.
    pub(super) fn of(&self, job: Id) -> Vec<&'f StepRecord> {
        let steps = self.0.get(&job).into_iter().flat_map(BTreeMap::values);
        steps.copied().collect()
    }
}
