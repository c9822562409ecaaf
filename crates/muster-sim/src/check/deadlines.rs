//! Tracks the deadlines of live jobs.

use std::collections::HashMap;

use crate::facts::{Facts, Fast};
use crate::history::{Effect, Id, JobState};

/// The log time at which each job's deadline passes, as a checker reconstructs it from the recorded log.
#[derive(Default)]
pub(super) struct Deadlines(HashMap<Id, u64, Fast>);

impl Deadlines {
    /// Returns the jobs that expired after their deadline had passed.
    pub(super) fn expired(facts: &Facts) -> Vec<Id> {
        let (mut deadlines, mut jobs) = (Self::default(), Vec::new());
        for entry in facts.entries.values() {
            for effect in &entry.effects {
                deadlines.see(effect, entry.now);
                if let Effect::Ended {
                    job,
                    state: JobState::Expired,
                    ..
                } = *effect
                    && deadlines.has_passed(job, entry.now)
                {
                    jobs.push(job);
                }
            }
        }
        jobs
    }

    pub(super) fn see(&mut self, effect: &Effect, now: u64) {
        match *effect {
            Effect::Deadline { job, after } => self.0.insert(job, now.saturating_add(after)),
            Effect::Replaced { job, .. } => self.0.remove(&job),
            _ => None,
        };
    }

    pub(super) fn of(&self, job: Id) -> Option<u64> {
        self.0.get(&job).copied()
    }

    pub(super) fn has_passed(&self, job: Id, now: u64) -> bool {
        self.of(job).is_some_and(|deadline| deadline <= now)
    }
}
