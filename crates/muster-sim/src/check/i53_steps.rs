//! I53: only the lease holder opens a step. Each step is opened once and completes once, at a position after all
//! earlier completions in its job, or at that of the step whose event it continues. Every later lease contains exactly
//! the job's steps, with the same outcomes and positions. A redrive inherits only from a job that did not succeed.
//! Checked against the log.

use std::collections::HashMap;

use crate::check::Findings;
use crate::check::step_table::StepTable;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Id, ReportVerdict, StepRecord, StepType};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut table = StepTable::default();
    let mut leases: HashMap<Id, u64, Fast> = HashMap::default();
    let mut given: &[StepRecord] = &[];
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            let verdict = match effect {
                Effect::Accepted(job) if job.redrives.is_none() && job.extras.parent_step.is_none() => {
                    let wrong =
                        (!job.extras.steps.is_empty()).then(|| "inherits steps, but redrives no job".to_owned());
                    wrong.map(|wrong| (job.job, Some(wrong)))
                }
                Effect::Given(next) => {
                    given = &next.timeline;
                    None
                }
                Effect::Granted { job, fence, .. } => {
                    leases.insert(*job, *fence);
                    Some((*job, wrong_lease(&table.of(*job), std::mem::take(&mut given))))
                }
                Effect::Reported {
                    job,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, .. } => {
                    leases.remove(job);
                    None
                }
                Effect::StepsOpened { job, fence, .. } => {
                    let is_stale = leases.get(job) != Some(fence);
                    Some((
                        *job,
                        is_stale.then(|| format!("opens steps under the lost lease {fence}")),
                    ))
                }
                Effect::StepChanged { job, step } => Some((*job, wrong_change(&table.of(*job), step))),
                _ => None,
            };
            findings.count_checked(u64::from(verdict.is_some()));
            if let Some((job, Some(wrong))) = verdict {
                findings.add_violation([entry.line], || format!("at index {index} job {job} {wrong}"));
            }
            table.see(effect);
        }
    }
}

fn wrong_change(steps: &[&StepRecord], new: &StepRecord) -> Option<String> {
    if let Some(old) = steps.iter().find(|old| old.key == new.key)
        && (!old.is_pending() || new.is_pending() || (&old.source, old.until) != (&new.source, new.until))
    {
        return Some(format!("changes {old:?} to {new:?}"));
    }
    let last = steps.iter().map(|step| step.position).max().unwrap_or(0);
    let continues = new.message.is_some()
        && steps.iter().all(|step| step.key != new.key)
        && (steps.iter()).any(|old| (old.position, &old.message) == (new.position, &new.message))
        && matches!(new.source, StepType::Event(_));
    (!new.is_pending() && new.position <= last && !continues)
        .then(|| format!("completes {new:?} after position {last}"))
}

fn wrong_lease(steps: &[&StepRecord], given: &[StepRecord]) -> Option<String> {
    let is_given = |step: &&StepRecord| {
        given.iter().filter(|own| own.key == step.key).any(|own| {
            // The log does not show the position of a child that succeeded before its parent was redriven.
            let is_unknown = step.position == 0 && !step.is_pending();
            let expected = StepRecord {
                position: if is_unknown { own.position } else { step.position },
                ..StepRecord::clone(step)
            };
            *own == expected
        })
    };
    (steps.len() != given.len() || !steps.iter().all(is_given))
        .then(|| format!("receives the steps {given:?}, but has {steps:?}"))
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    fn nap(position: u32) -> StepRecord {
        completed(timer("nap", NOW), position)
    }

    fn received(name: &str, event: &str) -> Effect {
        changed(StepRecord {
            source: StepType::Event(("paid".into(), "".into())),
            message: Some(event.into()),
            ..completed(timer(name, NOW), 3)
        })
    }

    fn leased_with(timeline: Vec<StepRecord>) -> Vec<Effect> {
        let given = Given {
            timeline,
            ..Given::default()
        };
        vec![Effect::Given(Box::new(given)), granted(HANDLER, 22 << 24, 1)]
    }

    /// Adds a running job whose timer has completed at position 2, followed by the effects in `then`.
    fn after(history: &mut Vec<Record>, then: Vec<Effect>) {
        run_handler(history, vec![changed(timer("nap", NOW)), changed(nap(2))]);
        history.push(applied(22, then));
    }

    fn opened_under(fence: u64) -> Vec<Effect> {
        vec![Effect::StepsOpened {
            job: HANDLER,
            fence,
            children: vec![],
            delays: vec![],
        }]
    }

    #[test]
    fn rejects_invalid_histories() {
        let failed = || StepRecord {
            state: StepState::Failed,
            ..nap(2)
        };
        assert_detects(
            super::check,
            &[
                &|history| after(history, vec![changed(nap(3))]),
                &|history| after(history, vec![changed(timer("nap", NOW))]),
                &|history| after(history, vec![changed(completed(timer("other", NOW), 2))]),
                &|history| after(history, vec![received("loser", "first"), received("next", "second")]),
                &|history| after(history, leased_with(vec![])),
                &|history| after(history, leased_with(vec![nap(3)])),
                &|history| after(history, leased_with(vec![failed()])),
                &|history| after(history, opened_under(19 << 24)),
                &|history| {
                    after(
                        history,
                        vec![accepted_as(id(10), |job| job.extras.steps = vec![nap(2)])],
                    );
                },
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| after(history, leased_with(vec![nap(2)])));
        accept(super::check, &|history| after(history, opened_under(20 << 24)));
        accept(super::check, &|history| {
            after(history, vec![received("loser", "first"), received("next", "first")]);
        });
    }
}
