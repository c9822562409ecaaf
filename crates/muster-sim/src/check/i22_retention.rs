//! I22: retention and purges never remove a live job, a dead job that others wait for, or a job whose retention period
//! has not passed, and removed jobs never reappear. Clients' reads and the final scan of all jobs are checked against
//! the log.

use std::collections::HashMap;

use crate::check::Findings;
use crate::check::departures::Departures;
use crate::facts::{End, Facts, Fast};
use crate::history::{Effect, Id, Micros};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let departures = Departures::of(facts);
    // A node records an entry before any client can read its effects.
    let mut first: HashMap<u64, Micros, Fast> = HashMap::default();
    for (_, applied) in &facts.applied {
        let at = first.entry(applied.index).or_insert(applied.at);
        *at = applied.at.min(*at);
    }
    let applied_at = |index| first.get(&index).copied().unwrap_or(Micros::MAX);
    let slack = facts.early_tolerance();
    let may = |job, at: Micros| {
        departures
            .0
            .get(&job)
            .is_some_and(|own| applied_at(own.may) <= at + slack)
    };
    let before = |index, at: Micros| applied_at(index).saturating_add(slack) < at;
    let must = |job, at| departures.0.get(&job).is_some_and(|own| before(own.must, at));
    let mut accepted: HashMap<Id, u64, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            if let Effect::Accepted(job) = effect {
                accepted.insert(job.job, *index);
            }
        }
    }
    for read in &facts.reads {
        let (job, call) = (facts.id(read.job), facts.call(read.call));
        let (End::Ok, Some(response), Some(index)) = (call.end, call.completed, accepted.get(&job)) else {
            continue;
        };
        findings.count_checked(1);
        if read.seen.is_some() && must(job, call.invoked.at) {
            findings.add_violation([response.line], || {
                format!("job {job} had left the history and is read")
            });
        }
        if read.seen.is_none() && before(*index, call.invoked.at) && !may(job, response.at) {
            findings.add_violation([response.line], || {
                format!("job {job} is not found, and nothing allowed it to leave")
            });
        }
    }
    if !facts.last.complete() {
        return;
    }
    let began = facts.calls.iter().map(|call| call.invoked.at).max().unwrap_or(0);
    for row in &facts.last.jobs {
        let job = facts.id(row.job);
        findings.count_checked(1);
        accepted.remove(&job);
        if must(job, began) {
            findings.add_violation([row.line], || {
                format!("job {job} had left the history and is in the last scan")
            });
        }
    }
    findings.note(format!("{} jobs left the history", accepted.len()));
    for (job, index) in accepted.into_iter().filter(|(job, _)| !departures.may_be_missing(*job)) {
        findings.add_violation([facts.entries[&index].line], || {
            format!("job {job} is gone, and nothing allowed it to leave")
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    const JOB: Id = id(9);

    fn purge() -> Effect {
        Effect::Purged(Box::new(Purge {
            tenant: "t".into(),
            jobs: Some(vec![JOB]),
            ..Purge::default()
        }))
    }

    /// Adds a job that dies and is retained for one second. The effects in `then` occur `wait` milliseconds later. The
    /// job is not in the final scan.
    fn dies(history: &mut Vec<Record>, strict: bool, wait: u64, then: Vec<Effect>) {
        let rules = vec![Keep {
            queue: "".into(),
            kind: "".into(),
            state: None,
            time: 1_000,
        }];
        let retention = Effect::Retention {
            tenant: "t".into(),
            rules,
        };
        let job = accepted_as(JOB, |job| job.claims.strict = strict);
        history.push(applied(20, vec![retention, job, ended(JOB, JobState::Dead)]));
        history.push(later(21, wait, then));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                // A live job is purged.
                &|history| history.extend([applied(20, vec![accepted(JOB, 0)]), applied(21, vec![purge()])]),
                // The job is removed too early.
                &|history| dies(history, false, 999, vec![]),
                &|history| {
                    dies(history, false, 1_000, vec![]);
                    history.extend(not_found(9, 1, JOB));
                },
                // Other jobs are waiting for the purged job.
                &|history| dies(history, true, 1_000, vec![purge()]),
                // The purged job reappears.
                &|history| {
                    dies(history, false, 1, vec![purge()]);
                    history.extend(read(9, 1, JOB, JobState::Dead, 20));
                },
                &|history| {
                    dies(history, false, 1, vec![purge()]);
                    history.push(last_job(JOB, (JobState::Dead, [1, 1, 0])));
                },
            ],
        );
    }

    #[test]
    fn purge_up_to_an_index_spares_later_jobs() {
        let up_to = |as_of| {
            vec![Effect::Purged(Box::new(Purge {
                tenant: "t".into(),
                states: vec![JobState::Dead],
                as_of,
                ..Purge::default()
            }))]
        };
        accept(super::check, &|history| dies(history, false, 1, up_to(20)));
        assert_detects(
            super::check,
            &[
                &|history| dies(history, false, 1, up_to(19)),
                &|history| {
                    dies(history, false, 1, up_to(19));
                    history.push(last_job(JOB, (JobState::Dead, [1, 1, 0])));
                    history.extend(not_found(9, 1, JOB));
                },
                &|history| {
                    dies(history, false, 1, up_to(20));
                    history.push(last_job(JOB, (JobState::Dead, [1, 1, 0])));
                },
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| dies(history, false, 1_000, vec![]));
        accept(super::check, &|history| {
            dies(history, true, 1, vec![Effect::Released { job: JOB }, purge()]);
        });
    }
}
