//! I20: each batch callback is enqueued once, in the entry that makes it due. A sealed batch accepts no external jobs,
//! its counters equal a recount, and an acknowledged seal is in the log. Checked against the log.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::check::Findings;
use crate::facts::{End, Facts, Fast, Line};
use crate::history::{AcceptedJob, BatchEffect, Effect, Id, JobState, Occasion, OperationKind, Origin};

#[derive(Debug, Default)]
struct Batch {
    /// The ids of this batch and of all batches that it is nested in.
    chain: Vec<Id>,
    /// The callbacks that have not been enqueued yet.
    pending_callbacks: Vec<Occasion>,
    sealed: bool,
    cancelled: bool,
    // The following fields include nested batches.
    unsealed: u64,
    jobs: u64,
    live: u64,
    succeeded: u64,
    has_failed: bool,
    any_cancelled: bool,
}

impl Batch {
    fn is_due(&self, on: Occasion) -> bool {
        let over = self.unsealed == 0 && self.live == 0;
        match on {
            Occasion::Failure => self.has_failed,
            Occasion::Complete => over,
            Occasion::Success => over && !self.any_cancelled && self.succeeded == self.jobs,
        }
    }

    /// Returns whether the recorded completion or callback of this batch is consistent with the batch's state after the
    /// log entry. `accepted` has the jobs that the entry enqueued.
    fn agrees(&mut self, recorded: &BatchEffect, accepted: &HashSet<Id, Fast>) -> bool {
        match *recorded {
            BatchEffect::Ended { jobs, succeeded } => {
                self.is_due(Occasion::Complete) && (jobs, succeeded) == (self.jobs, self.succeeded)
            }
            BatchEffect::CalledBack(on, job) => {
                let owed = self.pending_callbacks.contains(&on);
                self.pending_callbacks.retain(|other| *other != on);
                owed && self.is_due(on) && accepted.contains(&job)
            }
            _ => true,
        }
    }
}

#[derive(Default)]
struct Batches {
    all: BTreeMap<Id, Batch>,
    of_job: HashMap<Id, Id, Fast>,
    /// The last log index and history line at which the id of a finished, and therefore sealed, batch was reused.
    reused_at: HashMap<Id, (u64, Line), Fast>,
    /// The batches that the current entry changed.
    touched: BTreeSet<Id>,
}

impl Batches {
    fn of(&mut self, batch: Id) -> &mut Batch {
        self.all.entry(batch).or_default()
    }

    /// Applies `change` to a batch and its ancestors.
    fn count(&mut self, batch: Id, mut change: impl FnMut(&mut Batch)) {
        for id in self.of(batch).chain.clone() {
            change(self.of(id));
            self.touched.insert(id);
        }
    }

    fn follow(&mut self, at: (u64, Line), id: Id, what: &BatchEffect) {
        match what {
            // The id of a finished batch can be used again after the batch has expired.
            BatchEffect::Opened { parent, occasions }
                if self.all.get(&id).is_none_or(|old| old.is_due(Occasion::Complete)) =>
            {
                let mut chain = parent.map_or_default(|parent| self.of(parent).chain.clone());
                chain.push(id);
                if self.all.get(&id).is_some_and(|old| old.sealed) {
                    self.reused_at.insert(id, at);
                }
                self.all.insert(
                    id,
                    Batch {
                        chain,
                        pending_callbacks: occasions.clone(),
                        ..Batch::default()
                    },
                );
                self.count(id, |batch| batch.unsealed += 1);
            }
            BatchEffect::Sealed | BatchEffect::Cancelled => {
                if *what == BatchEffect::Cancelled {
                    self.of(id).cancelled = true;
                    self.count(id, |batch| batch.any_cancelled = true);
                }
                if !std::mem::replace(&mut self.of(id).sealed, true) {
                    self.count(id, |batch| batch.unsealed -= 1);
                }
            }
            _ => {}
        }
    }

    /// Returns whether the log sealed the batch `id`, as a client's acknowledged `SealBatch` call requires. `index` is
    /// the log index in the response, or `None` if the client did not record it. A retry receives the response to the
    /// call's first attempt, which was made at the line `first_attempt`.
    fn has_seal(&self, id: Id, index: Option<u64>, first_attempt: Option<Line>) -> bool {
        let preceded = |&(reuse, line): &(u64, Line)| {
            index.is_none_or(|index| index <= reuse) || first_attempt.is_some_and(|first| first < line)
        };
        self.all.get(&id).is_some_and(|batch| batch.sealed) || self.reused_at.get(&id).is_some_and(preceded)
    }

    /// Adds a job to a batch. Returns `false` if the batch should have rejected the job.
    fn join(&mut self, id: Id, job: &AcceptedJob) -> bool {
        let (is_redrive, mut cancelled) = (job.redrives.is_some(), false);
        self.count(id, |batch| cancelled |= batch.cancelled);
        if cancelled {
            // A redriven job still runs, but outside the cancelled batch.
            return is_redrive;
        }
        self.of_job.insert(job.job, id);
        self.count(id, |batch| {
            batch.live += 1;
            batch.jobs += u64::from(!is_redrive);
        });
        is_redrive || job.origin != Origin::Api || !self.of(id).sealed
    }

    fn leave(&mut self, job: Id, state: JobState) {
        let Some(id) = self.of_job.remove(&job) else { return };
        self.count(id, |batch| {
            batch.live -= 1;
            batch.succeeded += u64::from(state == JobState::Succeeded);
            batch.has_failed |= matches!(state, JobState::Dead | JobState::Expired);
        });
    }
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut batches = Batches::default();
    for (index, entry) in &facts.entries {
        let mut accepted: HashSet<Id, Fast> = HashSet::default();
        for effect in &entry.effects {
            match effect {
                Effect::Batch(id, what) => batches.follow((*index, entry.line), *id, what),
                Effect::Accepted(job) => {
                    accepted.insert(job.job);
                    if let Some(id) = job.batch
                        && !batches.join(id, job)
                    {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} job {} comes into the closed batch {id}", job.job)
                        });
                    }
                }
                Effect::Ended { job, state, .. } => batches.leave(*job, *state),
                _ => {}
            }
        }
        for effect in &entry.effects {
            if let Effect::Batch(id, recorded) = effect
                && !batches.of(*id).agrees(recorded, &accepted)
            {
                findings.add_violation([entry.line], || {
                    format!(
                        "at index {index} batch {id} says {recorded:?}, and is {:?}",
                        batches.all[id]
                    )
                });
            }
        }
        for id in std::mem::take(&mut batches.touched) {
            let batch = &batches.all[&id];
            findings.count_checked(1);
            if let Some(on) = batch.pending_callbacks.iter().find(|on| batch.is_due(**on)) {
                findings.add_violation([entry.line], || {
                    format!("at index {index} batch {id} does not call back for {on:?}")
                });
            }
        }
    }
    check_seals(facts, &batches, findings);
}

fn check_seals(facts: &Facts, batches: &Batches, findings: &mut Findings) {
    let mut first_attempts = BTreeMap::new();
    for (id, call) in facts.calls_of(OperationKind::SealBatch) {
        if call.end == End::Unknown {
            first_attempts.entry((call.process, id)).or_insert(call.invoked.line);
            continue;
        }
        let first_attempt = first_attempts.remove(&(call.process, id));
        if call.end == End::Fail {
            continue;
        }
        findings.count_checked(1);
        if !id
            .parse()
            .is_ok_and(|id| batches.has_seal(id, call.index, first_attempt))
        {
            findings.add_violation([call.invoked.line], || {
                format!("the seal of batch {id} was acknowledged and is not in the log")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;
    use JobState::{Dead, Succeeded};
    use Occasion::{Failure, Success};

    const OUTER: Id = id(7);
    const INNER: Id = id(8);

    /// Adds a nested batch whose only job finishes in `state`. The outer batch enqueues the callbacks in `calls`.
    fn ends(history: &mut Vec<Record>, sealed: &[Id], state: JobState, calls: &[Occasion]) {
        let job = accepted_as(id(9), |job| job.batch = Some(INNER));
        let mut effects = vec![
            batch(OUTER, None, &[Failure, Success]),
            batch(INNER, Some(OUTER), &[]),
            job,
        ];
        effects.extend(
            sealed
                .iter()
                .map(|id| Effect::Batch(*id, Box::new(BatchEffect::Sealed))),
        );
        effects.push(ended(id(9), state));
        for (job, on) in (10..).map(id).zip(calls) {
            effects.extend([
                accepted(job, 0),
                Effect::Batch(OUTER, Box::new(BatchEffect::CalledBack(*on, job))),
            ]);
        }
        history.push(applied(20, effects));
    }

    /// Adds records to a test history in which a batch finishes at index 20 and its id is reused at index 21. A call
    /// that seals the batch is acknowledged at the index `sealed_at`.
    fn reuses_id(history: &mut Vec<Record>, sealed_at: u64) {
        ends(history, &[OUTER, INNER], Succeeded, &[Success]);
        history.extend([applied(21, vec![batch(OUTER, None, &[])]), applied(22, vec![])]);
        let mut seal = other(OperationKind::SealBatch, &OUTER.to_string());
        if let Record::Complete(complete) = &mut seal[1] {
            complete.index = Some(sealed_at);
        }
        history.extend(seal);
    }

    fn timed_out_seal() -> [Record; 2] {
        let mut seal = other(OperationKind::SealBatch, &OUTER.to_string());
        if let [Record::Invoke(invoke), Record::Complete(complete)] = &mut seal {
            (invoke.call, complete.call, complete.outcome) = (0, 0, Outcome::Info("timeout".into()));
        }
        seal
    }

    #[test]
    fn rejects_invalid_histories() {
        let then = |history: &mut Vec<Record>, effect| {
            ends(history, &[OUTER, INNER], Dead, &[Failure]);
            history.push(applied(21, vec![effect]));
        };
        assert_detects(
            super::check,
            &[
                &|history| ends(history, &[OUTER, INNER], Succeeded, &[]),
                &|history| ends(history, &[OUTER, INNER], Succeeded, &[Success, Success]),
                &|history| ends(history, &[OUTER, INNER], Dead, &[Failure, Success]),
                &|history| ends(history, &[OUTER], Succeeded, &[Success]),
                &|history| then(history, accepted_as(id(20), |job| job.batch = Some(INNER))),
                &|history| {
                    then(
                        history,
                        Effect::Batch(OUTER, Box::new(BatchEffect::Ended { jobs: 1, succeeded: 1 })),
                    );
                },
                &|history| history.extend(other(OperationKind::SealBatch, &OUTER.to_string())),
                &|history| reuses_id(history, 22),
                &|history| {
                    reuses_id(history, 22);
                    let retry = history.len() - 2;
                    history.splice(retry..retry, timed_out_seal());
                },
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| {
            ends(history, &[OUTER, INNER], Succeeded, &[Success]);
        });
        accept(super::check, &|history| {
            ends(history, &[OUTER, INNER], Dead, &[Failure]);
        });
        accept(super::check, &|history| ends(history, &[OUTER], Succeeded, &[]));
        accept(super::check, &|history| reuses_id(history, 20));
        accept(super::check, &|history| {
            history.extend(timed_out_seal());
            reuses_id(history, 22);
        });
    }
}
