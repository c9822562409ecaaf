//! I44: a job that specifies neither `max_attempts` nor `backoff` receives each from its kind, from its queue or from the
//! built-in values, in that order of precedence. Checked against the log.

use std::collections::BTreeMap;

use crate::check::Findings;
use crate::facts::Facts;
use crate::history::{Effect, LimitLevel};

const BUILT_IN_ATTEMPTS: u32 = 20;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let mut all = BTreeMap::new();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Defaults(set) => {
                    all.insert((&set.tenant, set.level, &set.name), set);
                }
                Effect::Accepted(job) if job.extras.uses_defaults => {
                    let scopes = [(LimitLevel::Kind, &job.kind), (LimitLevel::Queue, &job.queue)];
                    let own = || {
                        scopes
                            .iter()
                            .filter_map(|(level, name)| all.get(&(&job.tenant, *level, *name)))
                    };
                    let attempts = own().find_map(|set| set.max_attempts).unwrap_or(BUILT_IN_ATTEMPTS);
                    let backoff = own().find_map(|set| set.backoff.clone()).unwrap_or_default();
                    findings.count_checked(1);
                    if (attempts, &backoff) != (job.max_attempts, &job.backoff) {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} the defaults are {attempts} attempts and {backoff:?} for {job:?}")
                        });
                    }
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds a log entry to a test history in which a job gets `attempts` as its `max_attempts`, while its kind and its
    /// queue have the given defaults.
    fn receives(history: &mut Vec<Record>, of_kind: Option<u32>, of_queue: Option<u32>, attempts: u32) {
        let set = |level, name: &str, max_attempts| {
            let (tenant, name) = ("shop".into(), name.into());
            Effect::Defaults(Box::new(Defaults {
                tenant,
                level,
                name,
                max_attempts,
                backoff: None,
            }))
        };
        let job = accepted_as(id(9), |job| {
            (job.tenant, job.kind, job.queue) = ("shop".into(), "send".into(), "mail".into());
            (job.max_attempts, job.backoff, job.extras.uses_defaults) = (attempts, Backoff::default(), true);
        });
        let effects = vec![
            set(LimitLevel::Kind, "send", of_kind),
            set(LimitLevel::Queue, "mail", of_queue),
            job,
        ];
        history.push(applied(20, effects));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| receives(history, Some(2), Some(3), 3),
                &|history| receives(history, None, Some(3), 20),
                &|history| receives(history, None, None, 3),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| receives(history, Some(2), Some(3), 2));
    }
}
