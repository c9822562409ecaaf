//! I51: during a rollout of a worker build, no job is without a worker for longer than the rollout's grace period while
//! the rollout permits a connected, undrained worker to run it. Checked after every log entry that fires timers.
//!
//! A wait is measured from the first such entry that leaves the job without a worker. It restarts when a covering
//! rollout changes or when a worker that accepts the job connects, because that worker may have left again and so
//! restarted the grace period.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::check::Findings;
use crate::check::i37_matching::mismatch;
use crate::check::i46_rollouts::{Rollouts, targets};
use crate::facts::{Facts, Fast, Line};
use crate::history::{AcceptedJob, Effect, Id, Name, WorkerClass};

#[derive(Default)]
struct State<'f> {
    rollouts: Rollouts<'f>,
    jobs: HashMap<Id, &'f AcceptedJob, Fast>,
    /// The workers that are connected and not draining.
    workers: BTreeMap<Id, &'f WorkerClass>,
    /// For each job that has no worker because of a rollout: the log time at which its wait started, and the history
    /// line of that entry.
    waits: HashMap<Id, (u64, Line), Fast>,
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut state = State::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            let Effect::Unserved {
                job,
                fallback_after,
                canary_only,
            } = effect
            else {
                state.apply(effect);
                continue;
            };
            let Some(accepted) = state.jobs.get(job) else { continue };
            findings.count_checked(1);
            let (since, line) = *state.waits.entry(*job).or_insert((entry.now, entry.line));
            let waited = entry.now - since;
            if waited >= *fallback_after
                && let Some(session) = state.permitted_worker(accepted, canary_only.as_ref())
            {
                findings.add_violation([line, entry.line], || {
                    format!("at index {index}, job {job} has had no worker for {waited} ms, although the grace period is {fallback_after} ms and session {session} may run it")
                });
            }
        }
    }
}

impl<'f> State<'f> {
    fn apply(&mut self, effect: &'f Effect) {
        match effect {
            Effect::Accepted(job) => {
                self.jobs.insert(job.job, job);
            }
            Effect::Entered { job, .. } => {
                self.waits.remove(job);
            }
            // A new payload can have another schema version, which the history does not record.
            Effect::Ended { job, .. } | Effect::Replaced { job, .. } => {
                self.jobs.remove(job);
                self.waits.remove(job);
            }
            Effect::SessionOpened { session, accepts } => {
                self.workers.insert(*session, accepts);
                self.restart_waits(|job| mismatch(accepts, job).is_none());
            }
            Effect::SessionQuiet { session }
            | Effect::WorkerDrained { session }
            | Effect::SessionClosed { session } => {
                self.workers.remove(session);
            }
            // A draining session counts as a polling worker once it is detached.
            Effect::Detached { session, .. } if !self.workers.contains_key(session) => self.waits.clear(),
            Effect::Rollout(target, change) => {
                self.rollouts.apply(target, change);
                self.restart_waits(|job| targets(&job.tenant, &job.queue, &job.kind).any(|own| own == **target));
            }
            _ => {}
        }
    }

    fn restart_waits(&mut self, is_affected: impl Fn(&AcceptedJob) -> bool) {
        self.waits
            .retain(|job, _| self.jobs.get(job).is_some_and(|job| !is_affected(job)));
    }

    fn permitted_worker(&self, job: &AcceptedJob, canary_only: Option<&Name>) -> Option<Id> {
        let mut excluded: BTreeSet<&str> = self.rollouts.rolled_back_for(job).collect();
        excluded.extend(canary_only.map(|build| &**build));
        let is_permitted = |class: &WorkerClass| {
            mismatch(class, job).is_none()
                && class.slots >= job.slots
                && class.build().is_none_or(|build| !excluded.contains(&**build))
        };
        self.workers
            .iter()
            .find(|(_, class)| is_permitted(class))
            .map(|(session, _)| *session)
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    const GRACE: u64 = 100;

    fn worker_of_v2() -> Effect {
        let mut effect = opened();
        if let Effect::SessionOpened { accepts, .. } = &mut effect {
            accepts.labels = vec![(BUILD_LABEL.into(), "v2".into())];
        }
        effect
    }

    /// Adds log entries to a test history in which a job is recorded as having no worker twice, `wait` ms apart, while
    /// a worker of the new build is connected. `between` happens before the second time.
    fn waits(history: &mut Vec<Record>, wait: u64, canary_only: Option<&str>, before: &[Effect], between: &[Effect]) {
        let unserved = [Effect::Unserved {
            job: id(9),
            fallback_after: GRACE,
            canary_only: canary_only.map(Name::from),
        }];
        let start = [
            worker_of_v2(),
            rollout(RolloutChange::Started("v2".into())),
            accepted(id(9), 0),
        ];
        history.push(applied(20, [&start[..], before, &unserved].concat()));
        history.push(later(21, wait, [between, &unserved].concat()));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| waits(history, GRACE, None, &[], &[]),
                &|history| waits(history, GRACE, Some("v3"), &[], &[]),
                &|history| waits(history, GRACE, None, &[rollout(RolloutChange::Promoted)], &[]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| waits(history, GRACE - 1, None, &[], &[]));
        accept(super::check, &|history| waits(history, GRACE, Some("v2"), &[], &[]));
        for before in [
            rollout(RolloutChange::RolledBack),
            Effect::SessionQuiet { session: SESSION },
        ] {
            accept(super::check, &|history| {
                waits(history, GRACE, None, std::slice::from_ref(&before), &[]);
            });
        }
        for between in [rollout(RolloutChange::Changed), worker_of_v2()] {
            accept(super::check, &|history| {
                waits(history, GRACE, None, &[], std::slice::from_ref(&between));
            });
        }
    }
}
