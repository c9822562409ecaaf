//! Checks the order in which timers fire.

use std::collections::{BTreeSet, HashMap};

use crate::facts::Fast;
use crate::history::{Effect, Id, Name};

/// The tenant of each accepted job. Timers fire in order only within a tenant.
#[derive(Default)]
pub(super) struct Owners<'a>(HashMap<Id, &'a Name, Fast>);

impl<'a> Owners<'a> {
    pub(super) fn see(&mut self, effect: &'a Effect) {
        if let Effect::Accepted(job) = effect {
            self.0.insert(job.job, &job.tenant);
        }
    }

    /// Returns a timer of the job's tenant that was due before `at`.
    pub(super) fn overtaken(&self, timers: &BTreeSet<(u64, Id)>, job: Id, at: u64) -> Option<(u64, Id)> {
        let mut earlier = timers.iter().copied().take_while(|(due, _)| *due < at);
        earlier.find(|(_, other)| self.0.get(other) == self.0.get(&job))
    }
}
