//! I38: an attempt's progress never decreases, the next attempt receives the latest checkpoint and all steps, and only
//! the lease holder writes them. Checked against the log. Readers must see the progress of the version that they read.
//! In a full cluster, a job may drop its progress when an attempt ends. A job that has been suspended may show the
//! progress of its previous run until it reports new progress.

use std::collections::HashMap;

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Given, Id, Noted, ReportVerdict};

#[derive(Default)]
struct Job {
    /// The fencing token of the active lease.
    held: Option<u64>,
    /// The time of the current attempt's latest progress report.
    said_at: u64,
    /// The lowest and highest progress value that the job may currently show, given its worker's reports.
    done: (u64, u64),
    /// Each log index at which the job's visible progress changed, with the new value.
    shown: Vec<(u64, u64)>,
    /// The log indexes at which the job may have dropped its progress to save memory.
    drops: Vec<u64>,
    /// The digest of the latest checkpoint that an attempt of the job saved.
    checkpoint: u64,
    /// The fencing token, number and report time of that checkpoint.
    checkpoint_order: (u64, u64, u64),
    /// The digests of other checkpoints that the job's next attempt may receive, because a node that is short of memory
    /// does not store a larger checkpoint.
    fallbacks: Vec<u64>,
    steps: Vec<(u64, u64)>,
    /// Whether the job is a redrive or the child of one, and so may have inherited the steps of the original job.
    is_redrive: bool,
    has_suspended: bool,
    /// The value of `done` that an earlier run left, until the current run reports progress.
    inherited: Option<(u64, u64)>,
}

impl Job {
    fn apply_note(&mut self, note: &Noted, limits_memory: bool) {
        if limits_memory && let Some(digest) = note.checkpoint {
            self.fallbacks.extend([self.checkpoint, digest]);
        }
        if let Some(done) = note.done {
            self.inherited = None;
            self.done.1 = self.done.1.max(done);
            // A progress report that arrives after a newer one may be ignored.
            if note.said_at >= self.said_at {
                (self.said_at, self.done.0) = (note.said_at, self.done.0.max(done));
            }
        }
        // Attempts report through different nodes, so timestamps alone cannot order their checkpoints.
        let order = match note.checkpoint_sequence {
            0 => (note.fence, 0, note.said_at),
            sequence => (note.fence, sequence, 0),
        };
        if let Some(digest) = note.checkpoint
            && order >= self.checkpoint_order
        {
            (self.checkpoint, self.checkpoint_order) = (digest, order);
        }
    }

    fn begin(&mut self, index: u64, fence: u64, given: &Given) -> Option<String> {
        self.inherited = self.has_suspended.then(|| self.inherited.unwrap_or(self.done));
        (self.held, self.said_at, self.done) = (Some(fence), 0, (0, 0));
        if self.inherited.is_some() {
            self.drops.push(index);
        } else if !self.shown.is_empty() {
            self.shown.push((index, 0));
        }
        if std::mem::take(&mut self.is_redrive) {
            self.steps.clone_from(&given.steps);
        }
        if std::mem::take(&mut self.fallbacks).contains(&given.checkpoint) {
            self.checkpoint = given.checkpoint;
        }
        let kept = (self.checkpoint, &self.steps);
        (kept != (given.checkpoint, &given.steps)).then(|| format!("receives {given:?}, and had kept {kept:?}"))
    }

    fn show(&mut self, index: u64, done: u64) -> Option<String> {
        if self.inherited.is_some_and(|(low, high)| (low..=high).contains(&done)) {
            self.shown.push((index, done));
            return None;
        }
        let allowed = self.done.0..=self.done.1;
        // A stale report can be the first to show that the progress was dropped when the last attempt ended.
        let last_shown = self.shown.last().map_or(0, |(index, _)| *index);
        let was_dropped = done == 0 && self.held.is_none() && self.drops.last().is_some_and(|at| *at >= last_shown);
        self.done.0 = done;
        self.shown.push((index, done));
        (!allowed.contains(&done) && !was_dropped).then(|| format!("shows a progress of {done}, not of {allowed:?}"))
    }

    fn store_step(&mut self, fence: u64, step: (u64, u64)) -> Option<String> {
        let known = self.steps.iter().find(|(name, _)| *name == step.0).copied();
        if known.is_none() {
            self.steps.push(step);
        }
        let wrong = self.held != Some(fence) || known.is_some_and(|known| known != step);
        wrong.then(|| {
            format!(
                "has lease {:?} and step {known:?}, and keeps {step:?} under {fence}",
                self.held
            )
        })
    }
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut jobs: HashMap<Id, Job, Fast> = HashMap::default();
    let nothing = Given::default();
    let mut given = &nothing;
    for (&index, entry) in &facts.entries {
        for effect in &entry.effects {
            let (job, wrong) = match *effect {
                Effect::Accepted(ref job) if job.redrives.is_some() || !job.extras.steps.is_empty() => {
                    jobs.entry(job.job).or_default().is_redrive = true;
                    continue;
                }
                Effect::Reported {
                    job,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, .. } => {
                    let own = jobs.entry(job).or_default();
                    own.held = None;
                    own.drops.extend(facts.header.limits_memory.then_some(index));
                    continue;
                }
                Effect::Replaced { job, .. } => {
                    let own = jobs.entry(job).or_default();
                    (own.checkpoint, own.steps, own.is_redrive) = (0, Vec::new(), false);
                    continue;
                }
                Effect::JobSuspended { job, .. } => {
                    jobs.entry(job).or_default().has_suspended = true;
                    continue;
                }
                Effect::Given(ref next) => {
                    given = next;
                    continue;
                }
                Effect::Granted { job, fence, .. } => {
                    let given = std::mem::replace(&mut given, &nothing);
                    (job, jobs.entry(job).or_default().begin(index, fence, given))
                }
                Effect::Noted(ref note) => {
                    let own = jobs.entry(note.job).or_default();
                    let holds = own.held == Some(note.fence);
                    if holds {
                        own.apply_note(note, facts.header.limits_memory);
                    }
                    (
                        note.job,
                        (holds != note.taken).then(|| format!("has lease {:?}: {note:?}", own.held)),
                    )
                }
                Effect::Shows { job, done } => (job, jobs.entry(job).or_default().show(index, done)),
                Effect::StepKept { job, fence, step } => (job, jobs.entry(job).or_default().store_step(fence, step)),
                _ => continue,
            };
            findings.count_checked(1);
            if let Some(wrong) = wrong {
                findings.add_violation([entry.line], || format!("at index {index} job {job} {wrong}"));
            }
        }
    }
    for read in &facts.reads {
        let (Some(done), Some((.., version @ 1..))) = (read.done, read.seen) else {
            continue;
        };
        let job = facts.id(read.job);
        let shown = jobs.get(&job).map_or(&[][..], |own| &own.shown);
        let until_then = &shown[..shown.partition_point(|(index, _)| *index <= version)];
        let (since, then) = until_then.last().copied().unwrap_or_default();
        let mut drops = jobs.get(&job).into_iter().flat_map(|own| &own.drops);
        let was_dropped = done == 0 && drops.any(|index| (since..=version).contains(index));
        findings.count_checked(1);
        if done != then && !was_dropped {
            findings.add_violation([facts.call(read.call).invoked.line], || {
                format!("job {job} is read with a progress of {done} at version {version}, not of {then}")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    const JOB: Id = id(9);
    const FENCE: u64 = 20 << 24;

    fn note(fence: u64, said_at: u64, done: u64) -> Effect {
        Effect::Noted(Box::new(Noted {
            job: JOB,
            fence,
            said_at,
            done: Some(done),
            checkpoint: Some(done),
            taken: true,
            ..Noted::default()
        }))
    }

    fn shows(done: u64) -> Effect {
        Effect::Shows { job: JOB, done }
    }

    fn step(fence: u64, result: u64) -> Effect {
        Effect::StepKept {
            job: JOB,
            fence,
            step: (1, result),
        }
    }

    fn again(checkpoint: u64, steps: Vec<(u64, u64)>) -> Vec<Effect> {
        vec![
            Effect::Given(Box::new(Given {
                checkpoint,
                steps,
                ..Given::default()
            })),
            granted(JOB, FENCE + 1, 2),
        ]
    }

    /// Adds log entries to a test history in which an attempt reports a progress of 5 and one step, followed by the
    /// effects in `then`.
    fn after(history: &mut Vec<Record>, then: Vec<Effect>) {
        history.push(applied(
            20,
            vec![granted(JOB, FENCE, 1), note(FENCE, 2, 5), step(FENCE, 1), shows(5)],
        ));
        history.push(applied(21, then));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| after(history, vec![note(FENCE, 3, 4), shows(4)]),
                &|history| after(history, vec![note(FENCE, 3, 6), shows(5)]),
                &|history| after(history, vec![note(FENCE - 1, 3, 6)]),
                &|history| after(history, vec![step(FENCE - 1, 1)]),
                &|history| after(history, vec![step(FENCE, 2)]),
                &|history| after(history, again(0, vec![(1, 1)])),
                &|history| after(history, again(5, vec![])),
                &|history| {
                    after(history, vec![]);
                    history.extend(read(9, 1, JOB, JobState::Running, 20));
                },
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| {
            after(history, vec![note(FENCE, 1, 6), shows(5)]);
        });
        accept(super::check, &|history| after(history, again(5, vec![(1, 1)])));
    }

    #[test]
    fn progress_can_be_dropped_only_between_attempts() {
        for (held, dropped_at, is_valid) in [(None, 20, true), (None, 19, false), (Some(FENCE), 21, false)] {
            let mut job = super::Job {
                held,
                done: (5, 5),
                shown: vec![(20, 5)],
                drops: vec![dropped_at],
                ..super::Job::default()
            };
            assert_eq!(job.show(25, 0).is_none(), is_valid, "{held:?} {dropped_at}");
        }
    }
}
