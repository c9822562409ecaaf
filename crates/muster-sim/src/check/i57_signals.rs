//! I57: a job stores each signal once, in the log entry that accepts it, under the lowest number of its name that has
//! neither received a signal nor timed out. A retry returns the same number, and an acknowledged signal is in the log.
//! Checked against the log.

use std::collections::HashSet;

use crate::check::Findings;
use crate::check::step_table::StepTable;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Name, OperationKind, Signalled, StepKey, StepType};

/// Returns the name and number that a signal must get, and whether its job already has it.
fn expected(table: &StepTable<'_>, signal: &Signalled) -> (StepKey, bool) {
    let mut steps = table.of(signal.job).into_iter();
    if let Some(known) = steps.find(|step| step.source == StepType::Signal && step.message.as_ref() == Some(&signal.id))
    {
        return (known.key.clone(), true);
    }
    let mut key = (signal.key.0.clone(), 1);
    while table.is_complete(signal.job, &key) {
        key.1 += 1;
    }
    (key, false)
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut table = StepTable::default();
    let mut logged: HashSet<&Name, Fast> = HashSet::default();
    for (index, entry) in &facts.entries {
        // The new signals that this entry has yet to store.
        let mut unstored: Vec<&Signalled> = Vec::new();
        for effect in &entry.effects {
            match effect {
                Effect::Signalled(signal) => {
                    findings.count_checked(1);
                    logged.insert(&signal.id);
                    let (key, existed) = expected(&table, signal);
                    if key != signal.key || existed != signal.existed {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} the reply is {signal:?}, not {key:?} with existed: {existed}")
                        });
                    }
                    unstored.extend((!signal.existed).then_some(&**signal));
                }
                Effect::StepChanged { job, step } if step.source == StepType::Signal && step.message.is_some() => {
                    let is_sent = unstored.pop().is_some_and(|signal| {
                        (signal.job, &signal.key, Some(&signal.id), signal.payload)
                            == (*job, &step.key, step.message.as_ref(), step.result)
                    });
                    if !is_sent {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} job {job} stores {step:?}, which was not sent")
                        });
                    }
                }
                _ => {}
            }
            table.see(effect);
        }
        for signal in unstored {
            findings.add_violation([entry.line], || format!("at index {index} {signal:?} is not stored"));
        }
    }
    for (id, line) in facts.acknowledged(OperationKind::Signal) {
        findings.count_checked(1);
        if !logged.contains(id) {
            findings.add_violation([line], || {
                format!("signal {id:?} was acknowledged and is not in the log")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    fn retry(id: &str, number: u32) -> Effect {
        Effect::Signalled(Box::new(Signalled {
            job: HANDLER,
            id: id.into(),
            key: ("approval".into(), number),
            payload: 0,
            existed: true,
        }))
    }

    /// Adds a job that receives the signal `first`, followed by the effects in `then`.
    fn after(history: &mut Vec<Record>, then: Vec<Effect>) {
        run_handler(history, signal(HANDLER, "first", 1));
        history.push(applied(22, then));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| after(history, signal(HANDLER, "first", 2)),
                &|history| after(history, signal(HANDLER, "second", 1)),
                &|history| after(history, signal(HANDLER, "second", 3)),
                &|history| after(history, signal(HANDLER, "second", 2)[..1].to_vec()),
                &|history| after(history, signal(HANDLER, "second", 2)[1..].to_vec()),
                &|history| after(history, vec![retry("second", 1)]),
                &|history| {
                    let mut effects = signal(HANDLER, "second", 2);
                    if let Effect::Signalled(signal) = &mut effects[0] {
                        signal.payload = 7;
                    }
                    after(history, effects);
                },
                &|history| history.extend(other(OperationKind::Signal, "lost")),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| after(history, signal(HANDLER, "second", 2)));
        accept(super::check, &|history| after(history, vec![retry("first", 1)]));
    }
}
