//! I43: an `on_cancel` job is accepted in the entry in which its job is cancelled, and at no other time. Checked against
//! the log. Workflow steps in test runs have no `on_cancel` job, because a retry can cancel a step without running it.

use std::collections::{BTreeSet, HashMap};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Id, JobState, Origin};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let mut followers: HashMap<Id, Id, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        let (mut due, mut accepted) = (BTreeSet::new(), BTreeSet::new());
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    followers.extend(job.extras.on_cancel.map(|follower| (job.job, follower)));
                    accepted.extend((job.origin == Origin::Cancel && job.redrives.is_none()).then_some(job.job));
                }
                Effect::Ended { job, state, .. } => {
                    let follower = followers.remove(job);
                    findings.judge(u64::from(follower.is_some()));
                    due.extend(follower.filter(|_| *state == JobState::Cancelled));
                }
                _ => {}
            }
        }
        if due != accepted {
            findings.refuse([entry.line], || {
                format!("at index {index} the on_cancel jobs {due:?} are due, but {accepted:?} are accepted")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// A job whose `on_cancel` job is 10 finishes, and `followers` are accepted.
    fn finishes(history: &mut Vec<Record>, state: JobState, followers: &[u128]) {
        let mut effects = vec![
            accepted_as(id(9), |job| job.extras.on_cancel = Some(id(10))),
            ended(id(9), state),
        ];
        effects.extend(
            followers
                .iter()
                .map(|job| accepted_as(id(*job), |job| job.origin = Origin::Cancel)),
        );
        history.push(applied(20, effects));
    }

    #[test]
    fn refuses() {
        prove(
            super::check,
            &[
                &|history| finishes(history, JobState::Cancelled, &[]),
                &|history| finishes(history, JobState::Cancelled, &[10, 11]),
                &|history| finishes(history, JobState::Expired, &[10]),
            ],
        );
    }

    #[test]
    fn accepts() {
        accept(super::check, &|history| finishes(history, JobState::Cancelled, &[10]));
    }
}
