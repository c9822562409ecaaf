//! I13: among available jobs with the same routing and limits, the one with the smallest `available_at + level × aging`
//! starts first, where `level` is its priority level. Ties go to the one accepted first. Checked at every start in the
//! log. Jobs with an ordering key are excluded, because a redriven job can take a dead job's position. So are jobs that
//! become available during a rollout, because canary and stable jobs wait for different workers. Jobs may also
//! overtake each other while their tenant has deferred jobs.

use std::collections::{BTreeSet, HashMap};

use crate::check::Findings;
use crate::check::i46_rollouts::targets;
use crate::facts::{Facts, Fast, Line};
use crate::history::{
    AcceptedJob, Effect, How, Id, JobState, Name, Priority, ReportVerdict, RolloutChange, RolloutTarget,
};

const LEVELS: usize = Priority::ALL.len();
/// The default time, in milliseconds, that a job must wait to gain one priority level.
const AGING: u64 = 30_000;

type Labels = Vec<(Name, Name)>;
/// The properties that determine where and when a job can start: tenant, queue, kind, version, labels, cost and slots,
/// and limit keys.
type GroupKey = (Name, Name, Name, u32, [Labels; 2], [u32; 2], Vec<(Name, u32)>);
/// A job's position among the waiting jobs of its priority: the time at which it became available, and its sequence
/// number in order of acceptance.
type QueuePosition = (u64, u64);

struct Job {
    group_index: usize,
    place: QueuePosition,
    priority: Priority,
    waits: bool,
}

struct Group {
    tenant: Name,
    /// The targets for which a rollout of a new worker build would cover this group's jobs.
    targets: Vec<RolloutTarget>,
    levels: [BTreeSet<QueuePosition>; LEVELS],
}

#[derive(Default)]
struct Groups {
    numbers: HashMap<GroupKey, usize, Fast>,
    all: Vec<Group>,
    jobs: HashMap<Id, Job, Fast>,
    aging: HashMap<Name, u64, Fast>,
    /// The targets of the rollouts that are active at any point of the log entry being checked.
    rollouts: BTreeSet<RolloutTarget>,
    /// For each tenant, the last log index after which it had deferred jobs.
    paced: HashMap<Name, u64, Fast>,
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut groups = Groups::default();
    let mut accepted = 0;
    let mut active = BTreeSet::new();
    for (index, entry) in &facts.entries {
        // Jobs are marked at the end of an entry, so a rollout also affects the jobs that precede it there.
        groups.rollouts.retain(|target| active.contains(target));
        for effect in &entry.effects {
            match effect {
                Effect::Rollout(target, RolloutChange::Started(_) | RolloutChange::Changed) => {
                    active.insert(&**target);
                    groups.rollouts.insert((**target).clone());
                }
                Effect::Rollout(target, _) => {
                    active.remove(&**target);
                }
                Effect::Paced { tenant } if facts.header.limits_memory => {
                    groups.paced.insert(tenant.clone(), *index);
                }
                _ => {}
            }
        }
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    accepted += 1;
                    groups.accepted(job, (job.due.max(entry.now), accepted));
                }
                Effect::Entered { job, state } => {
                    if *state == JobState::Running {
                        groups.starts(*job, (*index, entry.line), findings);
                    }
                    groups.set_available(*job, *state == JobState::Available);
                }
                Effect::Waits { job, until } | Effect::Replaced { job, due: until, .. } => {
                    groups.available_at(*job, *until);
                }
                Effect::Reported {
                    job,
                    how,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, why: how, .. } => match how {
                    // The job keeps its position, unless a `Waits` effect gives it a new one.
                    How::Preempted | How::Snoozed | How::Throttled => {}
                    _ => groups.available_at(*job, entry.now),
                },
                Effect::Prioritised { job, priority } => groups.prioritised(*job, *priority),
                Effect::Aging { tenant, aging } => {
                    groups.aging.insert(tenant.clone(), *aging);
                }
                Effect::Ended { job, .. } => {
                    groups.set_available(*job, false);
                    groups.jobs.remove(job);
                }
                _ => {}
            }
        }
    }
}

impl Groups {
    fn accepted(&mut self, job: &AcceptedJob, place: QueuePosition) {
        if job.claims.ordering_key.is_some() {
            return;
        }
        let group_key = (
            job.tenant.clone(),
            job.queue.clone(),
            job.kind.clone(),
            job.version,
            [job.required_labels.clone(), job.preferred_labels.clone()],
            [job.claims.cost, job.slots],
            job.claims.limit_keys.clone(),
        );
        let next = self.all.len();
        let group_index = *self.numbers.entry(group_key).or_insert(next);
        if group_index == next {
            self.all.push(Group {
                tenant: job.tenant.clone(),
                targets: targets(&job.tenant, &job.queue, &job.kind).collect(),
                levels: Default::default(),
            });
        }
        let row = Job {
            group_index,
            place,
            priority: job.priority,
            waits: false,
        };
        self.jobs.insert(job.job, row);
        self.set_available(job.job, job.state == JobState::Available);
    }

    /// Adds the job to, or removes it from, the checker's set of jobs that are waiting to start.
    fn set_available(&mut self, id: Id, available: bool) {
        let Some(job) = self.jobs.get_mut(&id) else { return };
        if job.waits == available {
            return;
        }
        if available && (self.all[job.group_index].targets.iter()).any(|target| self.rollouts.contains(target)) {
            self.jobs.remove(&id);
            return;
        }
        job.waits = available;
        let level = &mut self.all[job.group_index].levels[job.priority as usize];
        if available {
            level.insert(job.place);
        } else {
            level.remove(&job.place);
        }
    }

    /// Applies `change` to a job's priority or availability time, and moves the job to its new position among the
    /// waiting jobs.
    fn change(&mut self, id: Id, change: impl FnOnce(&mut Job)) {
        let waits = self.jobs.get(&id).is_some_and(|job| job.waits);
        self.set_available(id, false);
        if let Some(job) = self.jobs.get_mut(&id) {
            change(job);
        }
        self.set_available(id, waits);
    }

    fn available_at(&mut self, id: Id, at: u64) {
        self.change(id, |job| job.place.0 = at);
    }

    fn prioritised(&mut self, id: Id, priority: Priority) {
        self.change(id, |job| job.priority = priority);
    }

    fn starts(&self, id: Id, (index, line): (u64, Line), findings: &mut Findings) {
        let Some(job) = self.jobs.get(&id) else { return };
        let group = &self.all[job.group_index];
        if self.paced.get(&group.tenant).is_some_and(|last| index <= last + 1) {
            return;
        }
        let aging = self.aging.get(&group.tenant).copied().unwrap_or(AGING);
        let turn = |level: u64, (at, number): QueuePosition| (at.saturating_add(level.saturating_mul(aging)), number);
        let own = turn(job.priority.level(), job.place);
        let heads = (0..)
            .zip(&group.levels)
            .filter_map(|(level, waiting)| Some(turn(level, *waiting.first()?)));
        findings.count_checked(1);
        if let Some(first) = heads.min().filter(|first| *first < own) {
            findings.add_violation([line], || {
                format!("job {id} of turn {own:?} starts at index {index} before one of turn {first:?}")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    fn with_priority(job: Id, priority: Priority) -> Effect {
        let mut effect = accepted(job, 0);
        if let Effect::Accepted(job) = &mut effect {
            job.priority = priority;
        }
        effect
    }

    fn runs(job: Id) -> Effect {
        entered(job, JobState::Running)
    }

    #[test]
    fn rejects_invalid_histories() {
        let aging = |aging| Effect::Aging {
            tenant: "t".into(),
            aging,
        };
        assert_detects(
            super::check,
            &[
                // The second of two equivalent jobs starts first.
                &|history| history.push(applied(20, vec![accepted(id(9), 0), accepted(id(10), 0), runs(id(10))])),
                // The job with the lower priority starts first.
                &|history| {
                    let jobs = [
                        with_priority(id(9), Priority::High),
                        with_priority(id(10), Priority::Critical),
                    ];
                    history.push(applied(20, [jobs.to_vec(), vec![runs(id(9))]].concat()));
                },
                // A change of priority is ignored.
                &|history| {
                    let changed = Effect::Prioritised {
                        job: id(10),
                        priority: Priority::Critical,
                    };
                    let jobs = vec![accepted(id(9), 0), accepted(id(10), 0), changed, runs(id(9))];
                    history.push(applied(20, jobs));
                },
                // Priority decides although an aging interval of 0 disables it.
                &|history| {
                    let jobs = [
                        with_priority(id(9), Priority::Bulk),
                        with_priority(id(10), Priority::Critical),
                    ];
                    history.push(applied(
                        20,
                        [vec![aging(0)], jobs.to_vec(), vec![runs(id(10))]].concat(),
                    ));
                },
                // Age decides although priorities are strict.
                &|history| {
                    history.push(applied(
                        20,
                        vec![aging(AGING_STRICT), with_priority(id(9), Priority::Low)],
                    ));
                    let urgent = with_priority(id(10), Priority::Normal);
                    history.push(applied(21, vec![urgent, runs(id(9))]));
                },
            ],
        );
    }

    #[test]
    fn aged_job_may_start_before_higher_priority_job() {
        accept(super::check, &|history| {
            let aging = Effect::Aging {
                tenant: "t".into(),
                aging: 20,
            };
            // This job is two priority levels lower, but older by more than two aging intervals.
            let waiting = with_priority(id(9), Priority::Low);
            let Record::Applied(mut first) = applied(20, vec![aging, waiting]) else {
                return;
            };
            first.now = NOW - 100;
            history.push(Record::Applied(first));
            history.push(applied(21, vec![with_priority(id(10), Priority::High), runs(id(9))]));
        });
    }
}
