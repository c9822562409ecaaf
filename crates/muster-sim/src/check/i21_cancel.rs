//! I21: a job whose cancellation returned `cancelled` has finished as cancelled and never starts again. A fencing token
//! contains the log index of its grant, which is compared with the index of the cancellation.

use std::collections::HashMap;

use crate::check::Findings;
use crate::facts::{Facts, Fast, Line};
use crate::history::{Effect, Id, JobState};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let applied = applied(facts);
    // For each job: the line of the response to its cancellation, and the log index of the cancellation.
    let mut cancelled: Vec<Option<(Line, Option<u64>)>> = vec![None; facts.jobs()];
    for cancel in &facts.cancels {
        let call = facts.call(cancel.call);
        if let (Some(JobState::Cancelled), Some(response)) = (cancel.state, call.completed) {
            findings.count_checked(1);
            let index = call.index.or_else(|| applied.get(&facts.id(cancel.job)).copied());
            cancelled[cancel.job as usize].get_or_insert((response.line, index));
        }
    }
    for attempt in &facts.attempts {
        let Some((response, index)) = cancelled[attempt.job as usize] else {
            continue;
        };
        if index.is_some_and(|index| attempt.fence >> 24 > index) {
            let line = attempt.started.map_or(response, |stamp| stamp.line);
            findings.add_violation([response, line], || {
                format!(
                    "job {} was cancelled and then granted under fence {}",
                    facts.id(attempt.job),
                    attempt.fence
                )
            });
        }
    }
    for row in &facts.last.jobs {
        if let Some((response, _)) = cancelled[row.job as usize]
            && row.state != JobState::Cancelled
        {
            findings.add_violation([response, row.line], || {
                format!(
                    "job {} was cancelled and is {:?} in the last scan",
                    facts.id(row.job),
                    row.state
                )
            });
        }
    }
}

/// Returns the log index at which each job finished as cancelled, according to the nodes' records.
fn applied(facts: &Facts) -> HashMap<Id, u64, Fast> {
    let mut ends = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            if let Effect::Ended {
                job,
                state: JobState::Cancelled,
                ..
            } = effect
            {
                ends.entry(*job).or_insert(*index);
            }
        }
    }
    ends
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| history.push(started(70_000, C, 9 << 24, 1)),
                // As with a real cluster, the responses contain no log index.
                &|history| {
                    for record in history.iter_mut() {
                        if let Record::Complete(complete) = record {
                            complete.index = None;
                        }
                    }
                    history.push(started(70_000, C, 9 << 24, 1));
                },
                &|history| change_job(history, C, |job| job.state = JobState::Succeeded),
                &|history| change_job(history, C, |job| job.state = JobState::Available),
            ],
        );
    }
}
