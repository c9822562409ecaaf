//! Orders each job's attempts by fencing token.

use crate::facts::{Attempt, Facts};

/// Returns all attempts, sorted by job and then by fencing token.
pub(super) fn by_job(facts: &Facts) -> Vec<&Attempt> {
    let mut attempts: Vec<&Attempt> = facts.attempts.iter().collect();
    attempts.sort_unstable_by_key(|attempt| (attempt.job, attempt.fence));
    attempts
}

/// Splits sorted attempts into one slice per job.
pub(super) fn jobs<'a, 'f>(attempts: &'a [&'f Attempt]) -> impl Iterator<Item = &'a [&'f Attempt]> {
    attempts.chunk_by(|a, b| a.job == b.job)
}
