//! I54: a suspended job becomes available in the log entry in which enough of its awaited steps have completed, and not
//! before unless its recheck is due. A running job becomes blocked only if its handler suspends it. Checked against the log.

use std::collections::{HashMap, HashSet};

use crate::check::Findings;
use crate::check::step_table::StepTable;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Id, JobState, StepKey};

/// The steps that a suspended job waits for, the number of them that must be complete, and the time of its recheck.
type Wait<'f> = (&'f [StepKey], u32, Option<u64>);

fn is_satisfied(table: &StepTable<'_>, job: Id, (steps, count, _): Wait<'_>) -> bool {
    steps.iter().filter(|key| table.is_complete(job, key)).count() >= count as usize
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut table = StepTable::default();
    let mut suspended: HashMap<Id, Wait<'_>, Fast> = HashMap::default();
    let mut running: HashSet<Id, Fast> = HashSet::default();
    for (index, entry) in &facts.entries {
        let mut touched: Vec<Id> = Vec::new();
        for effect in &entry.effects {
            table.see(effect);
            match effect {
                Effect::JobSuspended {
                    job,
                    steps,
                    count,
                    recheck_after,
                } => {
                    let recheck = (*recheck_after != 0).then(|| entry.now + recheck_after);
                    suspended.insert(*job, (steps.as_slice(), *count, recheck));
                    touched.push(*job);
                }
                Effect::StepChanged { job, .. } => touched.push(*job),
                Effect::Entered { job, state } => {
                    findings.count_checked(1);
                    let was_running = running.remove(job);
                    running.extend((*state == JobState::Running).then_some(*job));
                    let is_wrong = if *state == JobState::Blocked {
                        was_running && !suspended.contains_key(job)
                    } else {
                        let may_resume = |wait: Wait<'_>| {
                            is_satisfied(&table, *job, wait) || wait.2.is_some_and(|recheck| recheck <= entry.now)
                        };
                        let wait = suspended.remove(job);
                        wait.is_some_and(|wait| *state != JobState::Available || !may_resume(wait))
                    };
                    if is_wrong {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} job {job} becomes {state:?}, which its steps do not allow")
                        });
                    }
                }
                Effect::Ended { job, .. } => {
                    suspended.remove(job);
                    running.remove(job);
                }
                _ => {}
            }
        }
        for job in touched {
            if suspended.get(&job).is_some_and(|wait| is_satisfied(&table, job, *wait)) {
                findings.add_violation([entry.line], || {
                    format!("after index {index} job {job} is still suspended, although its wait is satisfied")
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    const RESUMES: Effect = Effect::Entered {
        job: HANDLER,
        state: JobState::Available,
    };

    fn completes(name: &str) -> Effect {
        changed(completed(timer(name, NOW), 3))
    }

    /// Adds a job that is suspended on `count` of the timers `a` and `b`, with the effects `before` its suspension and
    /// the effects `then` in the next entry.
    fn suspends(history: &mut Vec<Record>, before: Vec<Effect>, count: u32, then: Vec<Effect>) {
        let mut effects = vec![changed(timer("a", NOW)), changed(timer("b", NOW))];
        effects.extend(before);
        effects.push(Effect::JobSuspended {
            job: HANDLER,
            steps: vec![("a".into(), 0), ("b".into(), 0)],
            count,
            recheck_after: 0,
        });
        effects.push(entered(HANDLER, JobState::Blocked));
        run_handler(history, effects);
        history.push(applied(22, then));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| suspends(history, vec![], 1, vec![completes("a")]),
                &|history| suspends(history, vec![completes("a")], 1, vec![]),
                &|history| suspends(history, vec![], 2, vec![completes("a"), RESUMES]),
                &|history| suspends(history, vec![], 1, vec![completes("c"), RESUMES]),
                &|history| run_handler(history, vec![entered(HANDLER, JobState::Blocked)]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| {
            suspends(history, vec![completes("a")], 2, vec![completes("b"), RESUMES]);
        });
        accept(super::check, &|history| {
            suspends(history, vec![], 1, vec![ended(HANDLER, JobState::Cancelled)]);
        });
    }
}
