//! I52: a workflow or batch that is offered for retry can be retried, because the job history keeps the jobs that the
//! retry needs. Retention removes no step of a workflow that is running or can be retried. A history quota deletes
//! neither such a step nor a failed job of a batch, unless those jobs exceed their allowance. Only a client's purge may
//! remove them. Clients' reads, the final scan of all jobs and the deletions in the log are checked.
//!
//! The checker derives a lower bound of the time for which a job is needed. It ignores cancelled steps, because the log
//! does not show whether they were skipped, and expired `any-failed` steps, which need no retry if they were blocked.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::check::Findings;
use crate::check::departures::{Departures, NEVER, Rules, retention};
use crate::facts::{End, Facts, Fast};
use crate::history::{AcceptedJob, BatchEffect, Effect, Id, JobState, Micros, Name, Need};

/// A finished job, and the range of log indexes in which a retry needs it.
struct Needed<'f> {
    job: &'f AcceptedJob,
    from: u64,
    until: u64,
}

#[derive(Default)]
struct Workflow {
    /// The latest run of each step, by position.
    steps: BTreeMap<u32, Id>,
    live: usize,
    /// How long the workflow can be retried after it finishes, in milliseconds.
    window: u64,
    /// The log time at which the finished workflow can no longer be retried.
    expires_at: Option<u64>,
}

/// A tenant's history quota, and the jobs that may count towards its allowance for retries.
#[derive(Default)]
struct Allowance {
    /// The smallest quota of the run, because the log does not show which quota the leader enforced.
    bytes_max: Option<u64>,
    /// For each job: the log index at which it finished, and the total size of the jobs up to and including it.
    totals: Vec<(u64, u64)>,
}

impl Allowance {
    /// Returns whether there is a quota, and all jobs that finished between the two log indexes fit into it.
    fn covers(&self, from: u64, to: u64) -> bool {
        let total_before = |index: u64| {
            let count = self.totals.partition_point(|(ended, _)| *ended < index);
            self.totals[..count].last().map_or(0, |(_, total)| *total)
        };
        self.bytes_max
            .is_some_and(|bytes_max| total_before(to + 1) - total_before(from) <= bytes_max)
    }
}

#[derive(Default)]
struct State<'f> {
    rules: Rules<'f>,
    /// The live jobs that belong to a workflow or batch.
    live: HashMap<Id, &'f AcceptedJob, Fast>,
    needed: BTreeMap<Id, Needed<'f>>,
    workflows: HashMap<Id, Workflow, Fast>,
    /// The finished workflows, ordered by their `expires_at`.
    expiries: BTreeSet<(u64, Id)>,
    enclosing_batches: HashMap<Id, Id, Fast>,
    /// The log index at which each batch was cancelled.
    cancelled_batches: HashMap<Id, u64, Fast>,
    allowances: HashMap<&'f Name, Allowance, Fast>,
}

impl<'f> State<'f> {
    fn of(facts: &'f Facts) -> Self {
        let mut state = Self::default();
        for (&index, entry) in &facts.entries {
            state.expire_workflows(index, entry.now);
            let finished: Vec<_> = (entry.effects.iter())
                .filter_map(|effect| state.apply(index, effect))
                .collect();
            // The core updates a workflow at the end of an entry, under the retention rules that apply then.
            for (job, outcome) in &finished {
                state.extend_window(job, *outcome);
            }
            for (job, _) in &finished {
                state.start_window(job, entry.now);
            }
            state.expire_workflows(index, entry.now);
        }
        state
    }

    /// Applies one effect of a log entry. Returns a job and its state if the effect finishes a job of a workflow or
    /// batch.
    fn apply(&mut self, index: u64, effect: &'f Effect) -> Option<(&'f AcceptedJob, JobState)> {
        match effect {
            Effect::Accepted(job) => self.accept(index, job),
            Effect::Ended { job: id, state, .. } => {
                let job = self.live.remove(id)?;
                if let Some(member) = &job.member {
                    self.workflows.get_mut(&member.workflow)?.live -= 1;
                }
                if job.member.is_some() || (has_failed(*state) && job.redrives.is_none()) {
                    let (from, until) = (index, NEVER);
                    self.needed.insert(*id, Needed { job, from, until });
                }
                return Some((job, *state));
            }
            Effect::Batch(batch, change) => match **change {
                BatchEffect::Opened {
                    parent: Some(parent), ..
                } => {
                    self.enclosing_batches.insert(*batch, parent);
                }
                BatchEffect::Cancelled => {
                    self.cancelled_batches.entry(*batch).or_insert(index);
                }
                _ => {}
            },
            Effect::Retention { tenant, rules } => {
                self.rules.insert(tenant, rules);
            }
            Effect::HistoryQuota { tenant, bytes_max } if *bytes_max != 0 => {
                let smallest = self
                    .allowances
                    .entry(tenant)
                    .or_default()
                    .bytes_max
                    .get_or_insert(*bytes_max);
                *smallest = (*smallest).min(*bytes_max);
            }
            Effect::HistorySize { tenant, bytes } => {
                let totals = &mut self.allowances.entry(tenant).or_default().totals;
                let before = totals.last().map_or(0, |(_, total)| *total);
                totals.push((index, before + bytes));
            }
            _ => {}
        }
        None
    }

    fn accept(&mut self, index: u64, job: &'f AcceptedJob) {
        // A redrive repairs a batch. A workflow needs its step until a retry replaces it.
        if let Some(original) = job.redrives.filter(|job| !self.is_step(*job)) {
            self.release(original, index);
        }
        if job.member.is_some() || job.batch.is_some() {
            self.live.insert(job.job, job);
        }
        let Some(member) = &job.member else { return };
        let workflow = self.workflows.entry(member.workflow).or_default();
        workflow.live += 1;
        workflow.window = 0;
        if let Some(at) = workflow.expires_at.take() {
            self.expiries.remove(&(at, member.workflow));
        }
        if let Some(replaced) = workflow.steps.insert(member.position, job.job) {
            self.release(replaced, index);
        }
    }

    fn is_step(&self, job: Id) -> bool {
        self.needed.get(&job).is_some_and(|needed| needed.job.member.is_some())
    }

    /// Records that no retry needs the finished job from this log index onwards.
    fn release(&mut self, job: Id, index: u64) {
        if let Some(needed) = self.needed.get_mut(&job) {
            needed.until = needed.until.min(index);
        }
    }

    /// Lets the workflow of a failed step be retried for as long as that step is retained.
    fn extend_window(&mut self, job: &AcceptedJob, state: JobState) {
        if let Some(member) = &job.member
            && has_failed(state)
            && (state == JobState::Dead || job.condition() != Some(Need::AnyFailed))
            && let Some(workflow) = self.workflows.get_mut(&member.workflow)
            && workflow.steps.get(&member.position) == Some(&job.job)
        {
            let time = retention(&self.rules, job, state).unwrap_or(u64::MAX);
            workflow.window = workflow.window.max(time);
        }
    }

    /// Starts the period in which the job's workflow can be retried, if the workflow has finished.
    fn start_window(&mut self, job: &AcceptedJob, now: u64) {
        if let Some(member) = &job.member
            && let Some(workflow) = self.workflows.get_mut(&member.workflow)
            && workflow.live == 0
        {
            let at = now.saturating_add(workflow.window);
            workflow.expires_at = Some(at);
            self.expiries.insert((at, member.workflow));
        }
    }

    fn expire_workflows(&mut self, index: u64, now: u64) {
        while let Some(&(at, workflow)) = self.expiries.first()
            && at <= now
        {
            self.expiries.pop_first();
            let steps = self.workflows[&workflow].steps.clone();
            for step in steps.into_values() {
                self.release(step, index);
            }
        }
    }

    /// Returns the log index from which no retry needs the job, given that a cancelled batch cannot be retried.
    fn needed_until(&self, needed: &Needed<'_>) -> u64 {
        std::iter::successors(needed.job.batch, |batch| self.enclosing_batches.get(batch).copied())
            .filter_map(|batch| self.cancelled_batches.get(&batch).copied())
            .fold(needed.until, u64::min)
    }
}

fn has_failed(state: JobState) -> bool {
    matches!(state, JobState::Dead | JobState::Expired)
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let (state, departures) = (State::of(facts), Departures::of(facts));
    // For each workflow step: the range of log indexes in which it must be in the history.
    let mut retained: BTreeMap<Id, (u64, u64)> = BTreeMap::new();
    for (id, needed) in &state.needed {
        findings.count_checked(1);
        let mut until = state.needed_until(needed);
        let purged = departures.0.get(id).and_then(|departure| departure.purged);
        if let Some((index, purge)) = purged.filter(|(index, _)| *index < until) {
            until = index;
            // The clients' purges always name a queue or the jobs.
            let is_requested = purge.queue.is_some() || facts.deletions.contains(id);
            let allowance = state.allowances.get(&needed.job.tenant);
            if !is_requested && allowance.is_some_and(|allowance| allowance.covers(needed.from, index)) {
                findings.add_violation([facts.entries[&index].line], || {
                    format!("at index {index} a history quota deletes job {id}, which a retry needs")
                });
            }
        }
        if needed.job.member.is_some() {
            retained.insert(*id, (needed.from, until));
        }
    }
    check_reads(facts, &retained, findings);
    check_final_scan(facts, &retained, findings);
}

fn check_reads(facts: &Facts, retained: &BTreeMap<Id, (u64, u64)>, findings: &mut Findings) {
    let applied_at = |index: &u64| facts.entries.get(index).map_or(Micros::MAX, |entry| entry.at);
    let slack = facts.early_tolerance();
    for read in facts.reads.iter().filter(|read| read.seen.is_none()) {
        let (job, call) = (facts.id(read.job), facts.call(read.call));
        if let (End::Ok, Some(response), Some((from, until))) = (call.end, call.completed, retained.get(&job))
            && applied_at(from) + slack < call.invoked.at
            && response.at + slack < applied_at(until)
        {
            findings.add_violation([response.line], || {
                format!("step {job} is not found, although a retry of its workflow needs it")
            });
        }
    }
}

fn check_final_scan(facts: &Facts, retained: &BTreeMap<Id, (u64, u64)>, findings: &mut Findings) {
    if !facts.last.complete() {
        return;
    }
    let scanned: HashSet<Id, Fast> = facts.last.jobs.iter().map(|row| facts.id(row.job)).collect();
    for (job, (from, until)) in retained {
        if *until == NEVER && !scanned.contains(job) {
            findings.add_violation([facts.entries[from].line], || {
                format!("step {job} is not in the final scan, although a retry of its workflow needs it")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;
    use JobState::{Dead, Succeeded};

    const JOB: Id = id(9);
    const OTHER: Id = id(10);
    const BATCH: Id = id(12);
    /// The retention of dead jobs, in milliseconds.
    const WINDOW: u64 = 1_000;
    const QUOTA: u64 = 1_000;

    fn step(job: Id, position: u32) -> Effect {
        accepted_as(job, |job| {
            job.member = Some(Member {
                workflow: id(8),
                position,
                parents: vec![],
            });
        })
    }

    /// Returns the effects with which `JOB` finishes and occupies `bytes` in the history, under a history quota.
    fn finishes(state: JobState, bytes: u64) -> Vec<Effect> {
        let rules = [(None, 1), (Some(Dead), WINDOW)].map(|(state, time)| Keep {
            queue: "".into(),
            kind: "".into(),
            state,
            time,
        });
        vec![
            Effect::Retention {
                tenant: "t".into(),
                rules: rules.to_vec(),
            },
            Effect::HistoryQuota {
                tenant: "t".into(),
                bytes_max: QUOTA,
            },
            Effect::HistorySize {
                tenant: "t".into(),
                bytes,
            },
            ended(JOB, state),
        ]
    }

    /// Adds a workflow whose step `JOB` succeeds and is not in the final scan. The other step finishes in the state
    /// `other`, if any. The effects in `then` occur `wait` milliseconds later.
    fn workflow(history: &mut Vec<Record>, other: Option<JobState>, wait: u64, then: Vec<Effect>) {
        let mut effects = finishes(Succeeded, QUOTA);
        effects.extend(other.map(|state| ended(OTHER, state)));
        history.extend([
            applied(20, vec![step(JOB, 0), step(OTHER, 1)]),
            applied(21, effects),
            later(22, wait, then),
            last_job(OTHER, (other.unwrap_or(JobState::Available), [1, 1, 0])),
        ]);
    }

    /// Adds a batch whose job `JOB` dies and occupies `bytes` in the history. The job is deleted after the effects in
    /// `first`.
    fn failed_batch(history: &mut Vec<Record>, bytes: u64, first: Vec<Effect>) {
        let job = accepted_as(JOB, |job| job.batch = Some(BATCH));
        history.extend([
            applied(20, vec![batch(BATCH, Some(id(11)), &[]), job]),
            applied(21, finishes(Dead, bytes)),
            applied(22, first),
            applied(23, vec![deletion()]),
        ]);
    }

    fn deletion() -> Effect {
        Effect::Purged(Box::new(Purge {
            tenant: "t".into(),
            jobs: Some(vec![JOB]),
            ..Purge::default()
        }))
    }

    #[test]
    fn rejects_removal_of_needed_jobs() {
        assert_detects(
            super::check,
            &[
                // Retention removes a step of a running workflow, and of a workflow that can be retried.
                &|history| workflow(history, None, 2 * WINDOW, vec![]),
                &|history| workflow(history, Some(Dead), WINDOW - 1, vec![]),
                &|history| {
                    workflow(history, Some(Dead), WINDOW, vec![]);
                    history.extend(not_found(9, 1, JOB));
                },
                // A retry of the other step keeps the workflow running.
                &|history| {
                    workflow(history, Some(Dead), 1, vec![step(id(11), 1)]);
                    history.push(later(23, 2 * WINDOW, vec![]));
                },
                // A dead step is needed even after its ordering key is released.
                &|history| {
                    workflow(history, Some(Dead), 1, vec![Effect::Released { job: OTHER }]);
                    remove_job(history, OTHER);
                    history.push(last_job(JOB, succeeded_after(1)));
                },
                // The quota deletes a needed job.
                &|history| workflow(history, None, 1, vec![deletion()]),
                &|history| failed_batch(history, QUOTA, vec![]),
                // A replay does not repair the batch.
                &|history| {
                    failed_batch(
                        history,
                        QUOTA,
                        vec![accepted_as(OTHER, |job| job.extras.replays = Some(JOB))],
                    );
                },
            ],
        );
    }

    #[test]
    fn accepts_removal_of_other_jobs() {
        accept(super::check, &|history| workflow(history, Some(Succeeded), 1, vec![]));
        accept(super::check, &|history| workflow(history, Some(Dead), WINDOW, vec![]));
        accept(super::check, &|history| {
            workflow(history, Some(Dead), 1, vec![step(id(11), 0)]);
        });
        accept(super::check, &|history| failed_batch(history, QUOTA + 1, vec![]));
        for first in [
            Effect::Batch(id(11), Box::new(BatchEffect::Cancelled)),
            accepted_as(OTHER, |job| job.redrives = Some(JOB)),
        ] {
            accept(super::check, &|history| {
                failed_batch(history, QUOTA, vec![first.clone()]);
            });
        }
    }

    #[test]
    fn accepts_deletion_by_a_client() {
        accept(super::check, &|history| {
            workflow(history, None, 1, vec![deletion()]);
            history.push(Record::Invoke(Invoke {
                at: 0,
                process: 9,
                call: 1,
                operation: Operation::DeleteJobs {
                    tenant: "t".into(),
                    jobs: vec![JOB],
                },
            }));
        });
    }
}
