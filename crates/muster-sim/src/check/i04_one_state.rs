//! I4: a job has one state at each log index and makes only legal transitions. Checked against the log.

use std::collections::HashMap;

use crate::check::deadlines::Deadlines;
use crate::check::{Findings, lifecycle};
use crate::facts::{Facts, Fast, Line};
use crate::history::{Effect, Id, JobState};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut states: HashMap<Id, (JobState, Line), Fast> = HashMap::default();
    let mut deadlines = Deadlines::default();
    for (index, entry) in &facts.entries {
        let mut replaced = None;
        for effect in &entry.effects {
            deadlines.see(effect, entry.now);
            let (job, state) = match effect {
                Effect::Replaced { job, .. } => {
                    replaced = Some(*job);
                    continue;
                }
                Effect::Accepted(job) => {
                    findings.count_checked(1);
                    let known = states.insert(job.job, (job.state, entry.line));
                    if let Some((state, line)) = known {
                        findings.add_violation([line, entry.line], || {
                            format!("job {} was {state:?} and is accepted again at index {index}", job.job)
                        });
                    }
                    if !lifecycle::first(job.state) {
                        findings.add_violation([entry.line], || format!("job {} began as {:?}", job.job, job.state));
                    }
                    continue;
                }
                Effect::Entered { job, state } | Effect::Ended { job, state, .. } => (*job, *state),
                _ => continue,
            };
            findings.count_checked(1);
            let is_legal = |from: JobState| match (from, state) {
                // Debouncing postpones an available job.
                (JobState::Available, JobState::Scheduled) => replaced == Some(job),
                (_, JobState::Expired) if deadlines.has_passed(job, entry.now) => !from.is_terminal(),
                _ => lifecycle::legal(from, state),
            };
            match states.insert(job, (state, entry.line)) {
                None => findings.add_violation([entry.line], || {
                    format!("job {job} became {state:?} at index {index} and was never accepted")
                }),
                Some((from, line)) if !is_legal(from) => findings.add_violation([line, entry.line], || {
                    format!("job {job} went from {from:?} to {state:?} at index {index}")
                }),
                Some(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| history.push(applied(20, vec![entered(A, JobState::Available)])),
                &|history| history.push(applied(20, vec![entered(id(99), JobState::Running)])),
                &|history| history.push(applied(20, vec![accepted(A, 0)])),
                &|history| {
                    history.push(applied(
                        20,
                        vec![accepted(id(9), 0), entered(id(9), JobState::Retrying)],
                    ));
                },
            ],
        );
    }
}
