//! I11: only one job holds a unique key at a time. One more job can wait for the key if its conflict policy allows that
//! or the holder is a replay, and it does not start before the key is free. Checked against the log after each entry.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Id, JobState, Name, OnConflict, Unique, Until};

/// A unique key with its scope: tenant, kind and key.
type Key<'a> = (&'a Name, &'a Name, &'a Name);

/// A job that holds a unique key or is waiting for it.
#[derive(Debug)]
struct Claim<'a> {
    job: Id,
    unique: &'a Unique,
    accepted_at: u64,
    state: JobState,
    superseded: bool,
    is_replay: bool,
    /// Whether a replay (a rerun of a finished job) held the unique key when this job was accepted.
    follows_replay: bool,
}

impl Claim<'_> {
    fn is_active(&self, now: u64) -> bool {
        let live = !self.state.is_terminal();
        match self.unique.until {
            Until::Finished => live,
            Until::Started => live && self.state != JobState::Running,
            Until::For(_) if self.superseded => live,
            Until::For(_) if self.is_replay && !live => false,
            // This is a lower bound, because a job that had to wait acquired the key after it was accepted.
            Until::For(time) => (live || self.state == JobState::Succeeded) && now < self.accepted_at + time,
        }
    }

    fn waits(&self) -> bool {
        // `ReturnExisting` waits for a holder that is being cancelled.
        let may_wait = self.unique.on_conflict != OnConflict::Reject || self.follows_replay;
        may_wait && matches!(self.state, JobState::Blocked | JobState::Scheduled)
    }
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut key_of: HashMap<Id, Key, Fast> = HashMap::default();
    // The claims on each key, in order of acceptance.
    let mut claims: BTreeMap<Key, Vec<Claim>> = BTreeMap::new();
    for (index, entry) in &facts.entries {
        let mut touched: BTreeSet<Key> = BTreeSet::new();
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    let Some(unique) = &job.claims.unique else { continue };
                    let key = (&job.tenant, &job.kind, &unique.key);
                    let own = claims.entry(key).or_default();
                    if unique.on_conflict == OnConflict::Supersede {
                        own.retain(|claim| !claim.state.is_terminal());
                        for claim in &mut *own {
                            claim.superseded = claim.is_active(entry.now);
                        }
                    }
                    let mut follows_replay = false;
                    for claim in own.iter_mut().filter(|claim| claim.is_replay && !job.extras.is_replay) {
                        claim.superseded = claim.is_active(entry.now);
                        follows_replay |= claim.superseded;
                    }
                    own.push(Claim {
                        job: job.job,
                        unique,
                        accepted_at: entry.now,
                        state: job.state,
                        superseded: false,
                        is_replay: job.extras.is_replay,
                        follows_replay,
                    });
                    key_of.insert(job.job, key);
                    touched.insert(key);
                }
                Effect::Entered { job, state } | Effect::Ended { job, state, .. } => {
                    let Some(key) = key_of.get(job) else { continue };
                    for claim in claims
                        .entry(*key)
                        .or_default()
                        .iter_mut()
                        .filter(|claim| claim.job == *job)
                    {
                        claim.state = *state;
                    }
                    touched.insert(*key);
                }
                _ => {}
            }
        }
        for key in touched {
            let own = claims.entry(key).or_default();
            let behind_holder = own.iter().skip_while(|claim| !claim.is_active(entry.now)).skip(1);
            let others: Vec<_> = behind_holder.filter(|claim| !claim.state.is_terminal()).collect();
            findings.count_checked(1);
            if others.len() > 1 || others.iter().any(|claim| !claim.waits()) {
                findings.add_violation([entry.line], || {
                    format!("at index {index} the unique key {key:?} has {own:?}")
                });
            }
            own.retain(|claim| claim.is_active(entry.now));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds log entries to a test history in which a job with a unique key enters `state`, followed by the jobs in
    /// `others`, which have the same key.
    fn add_conflicts(history: &mut Vec<Record>, until: Until, state: JobState, others: &[(OnConflict, JobState)]) {
        history.push(applied(
            20,
            vec![unique(id(9), until, OnConflict::Reject), entered(id(9), state)],
        ));
        let others = (10..)
            .zip(others)
            .flat_map(|(job, (policy, state))| [unique(id(job), until, *policy), entered(id(job), *state)]);
        history.push(applied(21, others.collect()));
    }

    const NEXT: (OnConflict, JobState) = (OnConflict::Replace, JobState::Blocked);
    const RUNS: (OnConflict, JobState) = (OnConflict::Replace, JobState::Running);

    #[test]
    fn rejects_invalid_histories() {
        let rejected = (OnConflict::Reject, JobState::Blocked);
        assert_detects(
            super::check,
            &[
                &|history| add_conflicts(history, Until::Finished, JobState::Running, &[RUNS]),
                &|history| add_conflicts(history, Until::Finished, JobState::Running, &[NEXT, NEXT]),
                &|history| add_conflicts(history, Until::Finished, JobState::Running, &[rejected]),
                &|history| add_conflicts(history, Until::Started, JobState::Available, &[RUNS]),
                &|history| add_conflicts(history, Until::For(1), JobState::Succeeded, &[RUNS]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        for (until, state, other) in [
            (Until::Finished, JobState::Running, NEXT),
            (Until::Started, JobState::Running, RUNS),
            (Until::For(1), JobState::Dead, RUNS),
        ] {
            accept(super::check, &|history| add_conflicts(history, until, state, &[other]));
        }
    }
}
