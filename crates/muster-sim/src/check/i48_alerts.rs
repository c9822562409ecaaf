//! I48: the notifications of an alert alternate between firing and resolved, starting with firing. Checked against the log.

use std::collections::HashMap;

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Name};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let mut states: HashMap<&Name, bool, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            let Effect::Notified { job, alert, firing } = effect else {
                continue;
            };
            findings.count_checked(1);
            if states.insert(alert, *firing).unwrap_or(false) == *firing {
                let state = if *firing { "firing" } else { "resolved" };
                findings.add_violation([entry.line], || {
                    format!("job {job} at index {index} reports the alert {alert:?} as {state}, which it already was")
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    fn notify(history: &mut Vec<Record>, states: &[bool]) {
        let effects = states.iter().map(|firing| notified("backlog", *firing));
        history.push(applied(20, effects.collect()));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| notify(history, &[false]),
                &|history| notify(history, &[true, true]),
                &|history| notify(history, &[true, false, false]),
            ],
        );
        accept(super::check, &|history| notify(history, &[true, false, true]));
    }
}
