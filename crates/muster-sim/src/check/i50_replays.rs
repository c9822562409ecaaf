//! I50: an enqueue is never merged into a replay (a rerun of a finished job), and a replay's children, redrive and
//! `on_cancel` job are also marked as replays, but no other job is. Checked against the log. The `on_cancel` checker
//! (I43) verifies that a cancelled replay enqueues its `on_cancel` job only if it started.

use std::collections::HashSet;

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Id};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut replays: HashSet<Id, Fast> = HashSet::default();
    // The jobs that must be marked if they are accepted.
    let mut descendants: HashSet<Id, Fast> = HashSet::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    findings.count_checked(1);
                    let redrives_replay = job.redrives.is_some_and(|from| replays.contains(&from));
                    let is_replay = descendants.remove(&job.job) || redrives_replay || job.extras.replays.is_some();
                    if is_replay {
                        replays.insert(job.job);
                        descendants.extend(job.extras.on_cancel);
                    }
                    if is_replay != job.extras.is_replay {
                        let wrong = if is_replay {
                            "comes from a replay but is not marked"
                        } else {
                            "is wrongly marked as a replay"
                        };
                        findings.add_violation([entry.line], || format!("at index {index} job {} {wrong}", job.job));
                    }
                }
                Effect::Children { job, children } | Effect::StepsOpened { job, children, .. }
                    if replays.contains(job) =>
                {
                    descendants.extend(children);
                }
                Effect::Absorbed { by } if replays.contains(by) => findings.add_violation([entry.line], || {
                    format!("at index {index} an enqueue created no job because of the replay {by}")
                }),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds log entries to a test history in which job 9 is enqueued as a replay of job `A`, with job 10 as its
    /// `on_cancel` job, followed by `effects`.
    fn after_replay(history: &mut Vec<Record>, effects: Vec<Effect>) {
        let replay = accepted_as(id(9), |job| {
            (job.extras.replays, job.extras.is_replay, job.extras.on_cancel) = (Some(A), true, Some(id(10)));
        });
        history.extend([applied(20, vec![replay]), applied(21, effects)]);
    }

    fn child(is_replay: bool) -> Vec<Effect> {
        let (job, children) = (id(9), vec![id(11)]);
        let child = accepted_as(id(11), |job| job.extras.is_replay = is_replay);
        vec![Effect::Children { job, children }, child]
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| after_replay(history, vec![Effect::Absorbed { by: id(9) }]),
                &|history| after_replay(history, child(false)),
                &|history| after_replay(history, vec![accepted_as(id(11), |job| job.extras.is_replay = true)]),
                &|history| after_replay(history, vec![accepted(id(10), 0)]),
                &|history| after_replay(history, vec![accepted_as(id(11), |job| job.redrives = Some(id(9)))]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| after_replay(history, child(true)));
        accept(super::check, &|history| {
            after_replay(history, vec![Effect::Absorbed { by: A }]);
        });
    }
}
