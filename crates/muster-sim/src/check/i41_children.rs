//! I41: child jobs join their parent's batch in the entry in which the parent succeeds. None is accepted if the parent
//! does not succeed or its batch is cancelled. Checked against the log. In test runs, children share no keys, and
//! name a batch only if it does not exist. Children are rejected only for such a batch, a quota or lack of memory.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{BatchEffect, Effect, How, Id, JobState, Name, Quota};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    // The batch of every accepted job, or `None` for a job outside any batch.
    let mut batch_of: HashMap<Id, Option<Id>, Fast> = HashMap::default();
    let mut cancelled: HashSet<Id, Fast> = HashSet::default();
    // Redriven jobs, which may no longer belong to their batch.
    let mut redriven: HashSet<Id, Fast> = HashSet::default();
    let mut tenant_of: HashMap<Id, &Name, Fast> = HashMap::default();
    let mut has_quota: HashMap<&Name, bool, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        // For each parent: its children, and whether they must be accepted.
        let mut requested: BTreeMap<Id, (&[Id], bool)> = BTreeMap::new();
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    batch_of.insert(job.job, job.batch);
                    tenant_of.insert(job.job, &job.tenant);
                    redriven.extend(job.redrives.and(job.batch).and(Some(job.job)));
                }
                Effect::Batch(id, what) if **what == BatchEffect::Cancelled => {
                    cancelled.insert(*id);
                }
                Effect::Quota { tenant, quota } => {
                    has_quota.insert(tenant, *quota != Quota::default());
                }
                // A full cluster postpones the parent. Children that can never fit the quota fail it.
                Effect::ChildrenRejected {
                    job,
                    how,
                    names_batch: false,
                    ..
                } if *how != How::Snoozed
                    && tenant_of.get(job).and_then(|tenant| has_quota.get(tenant)) != Some(&true) =>
                {
                    findings.add_violation([entry.line], || {
                        format!("at index {index} the children of job {job} are rejected without a reason")
                    });
                }
                Effect::Children { job, children } if !redriven.contains(job) => {
                    requested.insert(*job, (children, false));
                }
                Effect::Ended {
                    job,
                    state: JobState::Succeeded,
                    ..
                } => {
                    if let (Some((_, must_accept)), Some(batch)) = (requested.get_mut(job), batch_of.get(job)) {
                        *must_accept = batch.is_none_or(|batch| !cancelled.contains(&batch));
                    }
                }
                _ => {}
            }
        }
        for (job, (children, must_accept)) in requested {
            let wanted = batch_of.get(&job).filter(|_| must_accept);
            findings.count_checked(1);
            for child in children.iter().filter(|child| batch_of.get(child) != wanted) {
                findings.add_violation([entry.line], || {
                    format!(
                        "at index {index} child {child} of job {job} has the place {:?}, not {wanted:?}",
                        batch_of.get(child)
                    )
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds a job in a batch that requests two children and finishes in `state`. One child is accepted into each of
    /// `batches`.
    fn ends(history: &mut Vec<Record>, state: JobState, batches: &[Option<Id>]) {
        let asks = Effect::Children {
            job: id(9),
            children: vec![id(10), id(11)],
        };
        let mut effects = vec![accepted_as(id(9), |job| job.batch = OWN), asks, ended(id(9), state)];
        effects.extend(
            (10..)
                .zip(batches)
                .map(|(job, batch)| accepted_as(id(job), |job| job.batch = *batch)),
        );
        history.push(applied(20, effects));
    }

    const OWN: Option<Id> = Some(id(8));

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| ends(history, JobState::Succeeded, &[OWN]),
                &|history| ends(history, JobState::Succeeded, &[OWN, None]),
                &|history| ends(history, JobState::Dead, &[OWN, OWN]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| ends(history, JobState::Succeeded, &[OWN, OWN]));
        accept(super::check, &|history| ends(history, JobState::Dead, &[]));
    }
}
