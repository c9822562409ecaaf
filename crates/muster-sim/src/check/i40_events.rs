//! I40: publishing an event takes effect once per event id. Its log entry creates a job for exactly the matching event
//! rules and unblocks all jobs that wait for it. Those jobs are not unblocked otherwise before their timeout, and an
//! acknowledged event is in the log.
//!
//! In test runs, a job that waits for an event waits for nothing else.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, EventRule, Id, JobState, Name, OperationKind, Published};

/// A job that is waiting for an event.
struct Waiter<'f> {
    /// The event that the job waits for: its tenant, and its name and key.
    topic: (&'f Name, &'f (Name, Name)),
    until: u64,
}

fn rule_matches(rule: &EventRule, event: &Published) -> bool {
    let has = |(key, pattern): &(Name, Name)| {
        let mut values = event.metadata.iter().filter(|(own, _)| own == key);
        values
            .any(|(_, value)| value == pattern || pattern.strip_suffix('*').is_some_and(|stem| value.starts_with(stem)))
    };
    rule.event == event.topic.0 && rule.filter.iter().all(has)
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut rules: BTreeMap<(&Name, &Name), Option<&EventRule>> = BTreeMap::new();
    let mut published: BTreeSet<(&Name, &Name)> = BTreeSet::new();
    let mut waiters: BTreeMap<Id, Waiter> = BTreeMap::new();
    for (index, entry) in &facts.entries {
        // The jobs that this entry must create or release, each with the id of its event.
        let mut expected: BTreeMap<Id, &Name> = BTreeMap::new();
        for effect in &entry.effects {
            match effect {
                Effect::EventRule { tenant, name, rule } => {
                    rules.insert((tenant, name), rule.as_deref());
                }
                Effect::Published(event) => {
                    let fitting = rules.iter().filter(|((tenant, _), rule)| {
                        **tenant == event.tenant && rule.is_some_and(|rule| rule_matches(rule, event))
                    });
                    let is_new = published.insert((&event.tenant, &event.id));
                    let wanted: Option<Vec<&Name>> = is_new.then(|| fitting.map(|((_, name), _)| *name).collect());
                    findings.count_checked(1);
                    if wanted
                        != event
                            .jobs
                            .as_ref()
                            .map(|jobs| jobs.iter().map(|(rule, _)| rule).collect())
                    {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} the rules {wanted:?} were to get jobs of {event:?}")
                        });
                    }
                    let woken =
                        waiters.extract_if(.., |_, waiter| is_new && waiter.topic == (&event.tenant, &event.topic));
                    expected.extend(woken.map(|(job, _)| (job, &event.id)));
                    expected.extend(event.jobs.iter().flatten().map(|(_, job)| (*job, &event.id)));
                }
                Effect::Accepted(job) => {
                    expected.remove(&job.job);
                    if let (Some(wait), JobState::Blocked) = (&job.wait, job.state) {
                        let until = if wait.timeout == 0 {
                            u64::MAX
                        } else {
                            entry.now + wait.timeout
                        };
                        waiters.insert(
                            job.job,
                            Waiter {
                                topic: (&job.tenant, &wait.topic),
                                until,
                            },
                        );
                    }
                }
                Effect::Entered { job, state } | Effect::Ended { job, state, .. } if *state != JobState::Blocked => {
                    expected.remove(job);
                    if waiters.remove(job).is_some_and(|waiter| entry.now < waiter.until)
                        && *state != JobState::Cancelled
                    {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} job {job} is {state:?} without its event")
                        });
                    }
                }
                _ => {}
            }
        }
        for (job, event) in expected {
            findings.add_violation([entry.line], || {
                format!("at index {index} event {event:?} leaves out job {job}")
            });
        }
    }
    let published: HashSet<&Name, Fast> = published.into_iter().map(|(_, id)| id).collect();
    for (id, line) in facts.acknowledged(OperationKind::Publish) {
        findings.count_checked(1);
        if !published.contains(id) {
            findings.add_violation([line], || {
                format!("event {id:?} was acknowledged and is not in the log")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds log entries to a test history with a rule for the event `paid` and a job that waits for that event,
    /// followed by `effects`.
    fn then(history: &mut Vec<Record>, effects: Vec<Effect>) {
        let rule = Some(Box::new(EventRule {
            event: "paid".into(),
            filter: vec![],
        }));
        let rule = Effect::EventRule {
            tenant: "t".into(),
            name: "mail".into(),
            rule,
        };
        let waits = accepted_as(id(9), |job| {
            job.state = JobState::Blocked;
            job.wait = Some(EventWait {
                topic: ("paid".into(), "".into()),
                timeout: 0,
            });
        });
        history.extend([applied(20, vec![rule, waits]), applied(21, effects)]);
    }

    fn all() -> Vec<Effect> {
        vec![
            published("e", &[("mail", id(10))]),
            accepted(id(10), 0),
            entered(id(9), JobState::Available),
        ]
    }

    #[test]
    fn rejects_invalid_histories() {
        let without = |at| {
            let mut effects = all();
            effects.remove(at);
            effects
        };
        assert_detects(
            super::check,
            &[
                &|history| then(history, without(0)),
                &|history| then(history, without(1)),
                &|history| then(history, without(2)),
                &|history| then(history, [all(), all()].concat()),
                &|history| then(history, [vec![published("e", &[])], without(0)].concat()),
                &|history| history.extend(other(OperationKind::Publish, "e")),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| then(history, all()));
    }
}
