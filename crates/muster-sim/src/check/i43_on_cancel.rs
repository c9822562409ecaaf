//! I43: a job's `on_cancel` job is enqueued in the log entry in which the job is cancelled, and at no other time.
//! Cancelling a replayed job that no worker has received enqueues none. Checked against the log.
//!
//! Workflow steps in test runs have no `on_cancel` job, because a retry can cancel a step without running it.

use std::collections::{BTreeSet, HashMap, HashSet};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, How, Id, JobState, Origin, ReportVerdict};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let mut followers: HashMap<Id, Id, Fast> = HashMap::default();
    // Replays with no attempt that is known to have reached a worker, and the subset whose lease was revoked while its
    // delivery was in doubt.
    let mut unstarted: HashSet<Id, Fast> = HashSet::default();
    let mut doubtful: HashSet<Id, Fast> = HashSet::default();
    for (index, entry) in &facts.entries {
        let (mut due, mut optional, mut accepted) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    followers.extend(job.extras.on_cancel.map(|follower| (job.job, follower)));
                    unstarted.extend(job.extras.is_replay.then_some(job.job));
                    accepted.extend((job.origin == Origin::Cancel && job.redrives.is_none()).then_some(job.job));
                }
                Effect::Revoked {
                    job,
                    why: How::Preempted,
                    ..
                } => doubtful.extend(unstarted.get(job)),
                Effect::Revoked { job, .. }
                | Effect::Reported {
                    job,
                    verdict: ReportVerdict::Accepted,
                    ..
                } => {
                    unstarted.remove(job);
                }
                Effect::Ended { job, state, .. } => {
                    let follower = followers.remove(job);
                    findings.count_checked(u64::from(follower.is_some()));
                    let follower = follower.filter(|_| *state == JobState::Cancelled);
                    match (unstarted.remove(job), doubtful.remove(job)) {
                        (false, _) => due.extend(follower),
                        (true, true) => optional.extend(follower),
                        (true, false) => {}
                    }
                }
                _ => {}
            }
        }
        due.extend(optional.intersection(&accepted));
        if due != accepted {
            findings.add_violation([entry.line], || {
                format!("at index {index} the on_cancel jobs {due:?} are due, but {accepted:?} are accepted")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds a log entry to a test history in which a job whose `on_cancel` job has the id 10 finishes in `state`, and
    /// the jobs in `followers` are enqueued.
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

    /// Adds a log entry to a test history in which a replayed job is cancelled after the effects in `before`. Its
    /// `on_cancel` job is enqueued if `is_compensated` is set.
    fn cancel_replay(history: &mut Vec<Record>, mut before: Vec<Effect>, is_compensated: bool) {
        let replay = accepted_as(id(9), |job| {
            (job.extras.on_cancel, job.extras.is_replay) = (Some(id(10)), true);
        });
        before.insert(0, replay);
        before.push(ended(id(9), JobState::Cancelled));
        before.extend(is_compensated.then(|| accepted_as(id(10), |job| job.origin = Origin::Cancel)));
        history.push(applied(20, before));
    }

    fn attempt() -> Vec<Effect> {
        vec![
            granted(id(9), 20 << 24, 1),
            reported(id(9), 20 << 24, ReportVerdict::Accepted),
        ]
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| finishes(history, JobState::Cancelled, &[]),
                &|history| finishes(history, JobState::Cancelled, &[10, 11]),
                &|history| finishes(history, JobState::Expired, &[10]),
                &|history| cancel_replay(history, vec![], true),
                &|history| cancel_replay(history, attempt(), false),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| finishes(history, JobState::Cancelled, &[10]));
        accept(super::check, &|history| cancel_replay(history, vec![], false));
        accept(super::check, &|history| cancel_replay(history, attempt(), true));
    }
}
