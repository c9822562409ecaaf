//! Reconstructs each job's states, with their log indexes, from the applied log.

use std::collections::HashMap;

use crate::facts::{Facts, Fast};
use crate::history::{Effect, Id, JobState};

/// The sequence of states of each job, with their log indexes. Empty if the nodes recorded no log entries in the test
/// run.
pub(super) struct Timelines(HashMap<Id, Vec<(u64, JobState)>, Fast>);

impl Timelines {
    pub(super) fn of(facts: &Facts) -> Self {
        let mut states: HashMap<Id, Vec<(u64, JobState)>, Fast> = HashMap::default();
        for (index, entry) in &facts.entries {
            for effect in &entry.effects {
                let (job, state) = match effect {
                    Effect::Accepted(job) => (job.job, job.state),
                    Effect::Entered { job, state } | Effect::Ended { job, state, .. } => (*job, *state),
                    _ => continue,
                };
                states.entry(job).or_default().push((*index, state));
            }
        }
        Self(states)
    }

    /// Returns timelines without any jobs, for a test run with no reads or watches to check.
    pub(super) fn empty() -> Self {
        Self(HashMap::default())
    }

    /// Returns the states of a job, or `None` if the job is not in the log.
    pub(super) fn states(&self, job: Id) -> Option<&[(u64, JobState)]> {
        self.0.get(&job).map(Vec::as_slice)
    }

    /// Checks that the job was in `state` after the entry at `index`, and otherwise returns its actual state as the
    /// error. A job that is not in the log always passes.
    pub(super) fn agrees(&self, job: Id, state: JobState, index: u64) -> Result<(), Option<JobState>> {
        let Some(states) = self.states(job) else { return Ok(()) };
        let upto = states.partition_point(|(at, _)| *at <= index);
        let then = upto.checked_sub(1).map(|at| states[at].1);
        if then == Some(state) { Ok(()) } else { Err(then) }
    }
}
