//! I46: workers of a build that was rolled back start no job that the rollout covers, unless the rollout is deleted or
//! one that also covers the job deploys that build. Checked at every job start in the log.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{AcceptedJob, BUILD_LABEL, Effect, Id, LimitLevel, Name, RolloutChange, RolloutTarget};

#[derive(Default)]
struct Rollout<'f> {
    build: &'f str,
    is_active: bool,
    promoted: Option<&'f str>,
    /// The build that was promoted when `build` started. It is promoted again if `build` is rolled back.
    previous: Option<&'f str>,
    rolled_back: BTreeSet<&'f str>,
}

impl<'f> Rollout<'f> {
    fn start(&mut self, build: &'f str) {
        // The cluster starts another build only after the active rollout has ended. An automatic rollback is not
        // recorded if the same log entry replaces the rollout.
        if self.is_active && self.build != build {
            self.roll_back();
        }
        if self.build != build {
            self.previous = self.promoted.filter(|promoted| *promoted != build);
        }
        let was_rolled_back = self.rolled_back.remove(build);
        self.is_active |= was_rolled_back || self.promoted != Some(build);
        self.build = build;
    }

    fn roll_back(&mut self) {
        self.rolled_back.insert(self.build);
        self.is_active = false;
        self.promoted = self.previous;
    }
}

/// The rollouts of worker builds, as a checker reconstructs them up to some point in the log.
#[derive(Default)]
pub(super) struct Rollouts<'f>(BTreeMap<&'f RolloutTarget, Rollout<'f>>);

impl<'f> Rollouts<'f> {
    pub(super) fn apply(&mut self, target: &'f RolloutTarget, change: &'f RolloutChange) {
        match change {
            RolloutChange::Deleted => {
                self.0.remove(target);
            }
            RolloutChange::Started(build) => self.0.entry(target).or_default().start(build),
            RolloutChange::RolledBack | RolloutChange::Failed => self.0.entry(target).or_default().roll_back(),
            RolloutChange::Promoted => {
                let rollout = self.0.entry(target).or_default();
                (rollout.is_active, rollout.promoted) = (false, Some(rollout.build));
            }
            RolloutChange::Changed => {}
        }
    }

    fn covering(&self, job: &AcceptedJob) -> impl Iterator<Item = &Rollout<'f>> {
        targets(&job.tenant, &job.queue, &job.kind).filter_map(|target| self.0.get(&target))
    }

    /// Returns the worker builds that have been rolled back by any rollout that covers the job.
    pub(super) fn rolled_back_for(&self, job: &AcceptedJob) -> impl Iterator<Item = &'f str> {
        self.covering(job)
            .flat_map(|rollout| rollout.rolled_back.iter().copied())
    }
}

/// Returns the rollout targets that cover a job: its kind and its queue, each for its own tenant and for all tenants.
pub(super) fn targets(tenant: &Name, queue: &Name, kind: &Name) -> impl Iterator<Item = RolloutTarget> {
    [Some(tenant), None].into_iter().flat_map(move |tenant| {
        [(LimitLevel::Kind, kind), (LimitLevel::Queue, queue)]
            .map(|(level, name)| (tenant.cloned(), level, name.clone()))
    })
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut rollouts = Rollouts::default();
    let mut builds: HashMap<Id, &str, Fast> = HashMap::default();
    let mut jobs: HashMap<Id, &AcceptedJob, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Rollout(target, change) => rollouts.apply(target, change),
                Effect::SessionOpened { session, accepts } => {
                    let label = accepts.labels.iter().find(|(key, _)| &**key == BUILD_LABEL);
                    builds.extend(label.map(|(_, build)| (*session, &**build)));
                }
                Effect::Accepted(job) => {
                    jobs.insert(job.job, job);
                }
                Effect::Granted { job: id, session, .. } => {
                    let Some(job) = jobs.get(id) else { continue };
                    let covering: Vec<_> = rollouts.covering(job).collect();
                    findings.count_checked(covering.iter().any(|rollout| !rollout.rolled_back.is_empty()).into());
                    let Some(build) = builds.get(session) else { continue };
                    let excludes = |rollout: &&Rollout<'_>| rollout.rolled_back.contains(build);
                    let deploys = |rollout: &&Rollout<'_>| rollout.build == *build && !excludes(rollout);
                    if covering.iter().any(excludes) && !covering.iter().any(deploys) {
                        findings.add_violation([entry.line], || {
                            format!("job {id} starts at index {index} on the build {build:?}, which was rolled back")
                        });
                    }
                }
                Effect::Ended { job, .. } => {
                    jobs.remove(job);
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds a log entry to a test history in which a rollout of the build `v2` goes through `changes`, and a job then
    /// starts on a `v2` worker.
    fn starts_after(history: &mut Vec<Record>, changes: &[RolloutChange]) {
        let mut effects = vec![opened(), rollout(RolloutChange::Started("v2".into()))];
        if let Effect::SessionOpened { accepts, .. } = &mut effects[0] {
            accepts.labels = vec![(BUILD_LABEL.into(), "v2".into())];
        }
        effects.extend(changes.iter().cloned().map(rollout));
        effects.extend([accepted(id(9), 0), granted(id(9), 20 << 24, 1)]);
        history.push(applied(20, effects));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| starts_after(history, &[RolloutChange::RolledBack]),
                &|history| starts_after(history, &[RolloutChange::Failed]),
                &|history| starts_after(history, &[RolloutChange::Failed, RolloutChange::Started("v3".into())]),
                &|history| starts_after(history, &[RolloutChange::Started("v3".into())]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        for next in [RolloutChange::Deleted, RolloutChange::Started("v2".into())] {
            accept(super::check, &|history| {
                starts_after(history, &[RolloutChange::RolledBack, next.clone()]);
            });
        }
    }

    #[test]
    fn rolling_back_a_promoted_build_makes_the_previous_one_stable_again() {
        use RolloutChange::{Promoted, RolledBack, Started};
        let start = |build: &str| Started(build.into());
        let changes = [Promoted, start("v3"), Promoted, RolledBack, start("v2"), start("v4")];
        accept(super::check, &|history| starts_after(history, &changes));
    }
}
