//! Converts the replies and events of a log entry to test history records, which the checkers compare with the
//! observations of clients and workers.

mod commands;
mod events;

use std::collections::BTreeMap;
use std::sync::Arc;

use muster_core::{
    Applied, Assignment, AttemptEnd, AttemptOutcome, Command, Core, Event, JobId, JobRow, LeaseCommand, LeaseId,
    LogIndex, Precaution, Priority, RequestId, SessionSpec, Step, StepSource, WorkflowCommand,
};
use xxhash_rust::xxh3::xxh3_64;

use self::commands::command_effects;
use self::events::event_effects;
use crate::{Counts, Effect, Enqueued, Given, How, Id, StepRecord, rollouts_and_alerts, steps};

/// Converts a reported attempt outcome to its form in a test history.
pub fn how(outcome: &AttemptOutcome) -> How {
    match outcome {
        AttemptOutcome::Succeeded { .. } | AttemptOutcome::SucceededWith { .. } | AttemptOutcome::Completed(_) => {
            How::Succeeded
        }
        AttemptOutcome::Failed { retryable: false, .. } | AttemptOutcome::StepsFailed { .. } => How::FailedForGood,
        AttemptOutcome::Failed { retry_after, .. } => How::Failed {
            retry_after_ms: *retry_after,
        },
        AttemptOutcome::Preempted => How::Preempted,
        AttemptOutcome::Snoozed { .. } => How::Snoozed,
        AttemptOutcome::Cancelled => How::Cancelled,
        AttemptOutcome::Throttled { .. } => How::Throttled,
        AttemptOutcome::Crashed { .. } => How::Crashed,
        AttemptOutcome::Suspended { .. } => How::Suspended,
    }
}

/// Converts the state machine's live job counts to their form in a test history.
pub fn counts(live: &muster_core::LiveCounts) -> Counts {
    Counts {
        scheduled: live.scheduled,
        available: live.available,
        running: live.running,
        retrying: live.retrying,
        blocked: live.blocked,
    }
}

/// Converts the state machine's reply to an enqueue to its form in a test history.
pub fn enqueued(enqueued: &muster_core::Enqueued) -> Enqueued {
    Enqueued {
        job: enqueued.job.into(),
        existed: enqueued.existed,
        state: Some(enqueued.state),
    }
}

/// Returns the effects of the entry that `core` has just applied: first those of each command, then those at the end of
/// the entry. `repeat` returns true if the administrative request at a position is a duplicate, which has no effect. If
/// `counted` is true, the core's live job counts are included.
pub fn effects(
    core: &Core,
    commands: &[Command],
    applied: &Applied,
    repeat: impl Fn(usize, RequestId) -> bool,
    counted: bool,
) -> Vec<Effect> {
    let mut effects = Vec::with_capacity(commands.len() + applied.events.len() * 2);
    let rows = Rows::after(core, applied);
    let mut from = 0;
    let ends = applied.marks.iter().map(|mark| *mark as usize);
    for (position, ((command, reply), to)) in commands.iter().zip(&applied.replies).zip(ends).enumerate() {
        // The audit wrapper does not change a command's effects.
        let command = match command {
            Command::Audited { command, .. } => command,
            other => other,
        };
        match command {
            Command::Once { request, .. } if repeat(position, *request) => {}
            Command::Once { command, .. } => command_effects(&mut effects, &rows, command, reply),
            _ => command_effects(&mut effects, &rows, command, reply),
        }
        let cause = Cause::of(command);
        let events = applied.events.get(from..to).unwrap_or_default();
        let fetch = fetch_of(command).filter(|_| !events.is_empty());
        if let Some((spec, _)) = fetch {
            let (session, total) = (spec.session.into(), spec.class.slots.into());
            session_opened(&mut effects, spec);
            effects.push(Effect::Credits { session, total });
        }
        let first = effects.len();
        for event in events {
            if let (Some((spec, lease_for)), Event::SessionClosed { .. }) = (fetch, event) {
                let session = spec.session.into();
                effects.push(Effect::Detached { session, lease_for });
            }
            event_effects(&mut effects, &rows, event, cause);
        }
        mark_retried_steps(&mut effects[first..], command);
        if let Command::Step(command) = command {
            steps::add_inherited_steps(&mut effects[first..], command);
        }
        from = to;
    }
    if (effects.iter()).any(|effect| {
        matches!(
            effect,
            Effect::Reported { .. } | Effect::Revoked { .. } | Effect::Rollout(..)
        )
    }) {
        effects.extend(rollouts_and_alerts::automatic_rollbacks(core));
    }
    for event in applied.events.get(from..).unwrap_or_default() {
        event_effects(&mut effects, &rows, event, Cause::of(&Command::Tick));
    }
    if commands.iter().any(|command| matches!(command, Command::Tick)) {
        effects.extend(rollouts_and_alerts::unserved_jobs(core));
    }
    let shown = effects.iter().filter_map(|effect| match effect {
        Effect::Noted(note) if note.done.is_some() => Some(Effect::Shows {
            job: note.job,
            done: done(&*rows.of(JobId(note.job.0))?),
        }),
        _ => None,
    });
    effects.extend(shown.collect::<Vec<_>>());
    for tenant in core.tenants() {
        if core.paced_jobs(tenant.id) > 0 {
            effects.push(Effect::Paced {
                tenant: tenant.name.clone(),
            });
        }
        if counted {
            effects.push(Effect::Counted {
                tenant: tenant.name.clone(),
                live: counts(&tenant.live),
            });
        }
    }
    effects
}

/// Links the steps that a workflow retry created to the steps that they replace.
fn mark_retried_steps(effects: &mut [Effect], command: &Command) {
    let retry = match command {
        Command::Once { command, .. } => return mark_retried_steps(effects, command),
        Command::Workflow(command) => match &**command {
            WorkflowCommand::Retry(retry) => retry,
            _ => return,
        },
        _ => return,
    };
    // As in a redrive, the new job takes the position of the dead job before the ordering key is released.
    effects.sort_by_key(|effect| matches!(effect, Effect::Released { .. }));
    let jobs = retry.jobs.iter().zip(&retry.revives);
    let revives: BTreeMap<Id, _> = jobs.map(|(spec, from)| (spec.id.into(), (spec, *from))).collect();
    for effect in effects {
        if let Effect::Accepted(job) = effect
            && let Some((spec, from)) = revives.get(&job.job)
        {
            job.redrives = from.map(Id::from);
            job.extras.steps = steps::inherited(spec);
            job.extras.retry = digest(format!("{} {}", retry.id, retry.retries).as_bytes());
        }
    }
}

/// If the command is a worker's request to fetch jobs, returns its session and lease duration.
fn fetch_of(command: &Command) -> Option<(&SessionSpec, u64)> {
    match command {
        Command::Lease(command) => match &**command {
            LeaseCommand::Fetch { session, lease_for } => Some((session, *lease_for)),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the units of work that the job's last attempt has reported as done.
pub fn done(row: &JobRow) -> u64 {
    row.progress.as_ref().map_or(0, |progress| progress.done)
}

/// Looks up job rows after an entry, including the jobs that the entry finished.
struct Rows<'a> {
    /// The attempts that ended in the entry and that their jobs have discarded.
    discarded: BTreeMap<LeaseId, AttemptEnd>,
    core: &'a Core,
    ended: BTreeMap<JobId, &'a Arc<JobRow>>,
}

impl<'a> Rows<'a> {
    fn after(core: &'a Core, applied: &'a Applied) -> Self {
        let ended = applied.events.iter().filter_map(|event| match event {
            Event::JobEnded(row) => Some((row.spec.id, row)),
            _ => None,
        });
        let discarded = applied.events.iter().filter_map(|event| match event {
            Event::AttemptDiscarded { lease, end } => Some((*lease, *end)),
            _ => None,
        });
        Self {
            discarded: discarded.collect(),
            core,
            ended: ended.collect(),
        }
    }

    fn of(&self, job: JobId) -> Option<Arc<JobRow>> {
        let live = self.core.job(job).resolve().ok().flatten();
        live.or_else(|| self.ended.get(&job).copied().cloned())
    }

    /// Returns how an attempt ended.
    fn end_of(&self, job: JobId, lease: LeaseId) -> Option<AttemptEnd> {
        if let Some(end) = self.discarded.get(&lease) {
            return Some(*end);
        }
        let row = self.of(job)?;
        let attempt = row.past.kept.iter().rfind(|attempt| attempt.lease == lease)?;
        Some(attempt.end)
    }
}

/// Details of the command that caused an event, which the event itself does not contain.
#[derive(Clone, Copy)]
struct Cause {
    /// The reason for any lease that this command revokes.
    why: How,
    /// The last log index whose leases reached the lost worker. Leases from later entries were never delivered.
    received: LogIndex,
    /// True if the command revokes leases that a worker's fetch request did not deliver.
    undelivered: bool,
    /// The priority that the command sets, if any.
    priority: Option<Priority>,
}

impl Cause {
    fn of(command: &Command) -> Self {
        let mut received = LogIndex::MAX;
        let why = match command {
            Command::Lease(command) => match **command {
                LeaseCommand::LoseWithNode { received: last, .. }
                | LeaseCommand::LoseWorker { delivered: last, .. } => {
                    received = last;
                    How::Crashed
                }
                _ => How::Preempted,
            },
            Command::CloseSession { .. } | Command::Detach(_) => How::Preempted,
            Command::LoseSession { .. } => How::Crashed,
            _ => How::TimedOut,
        };
        let undelivered = match command {
            Command::Lease(command) => why == How::Preempted && !matches!(**command, LeaseCommand::Resume { .. }),
            other => matches!(other, Command::Detach(_)),
        };
        let priority = match command {
            Command::SetPriority { priority, .. } => Some(*priority),
            Command::Once { command, .. } => Self::of(command).priority,
            _ => None,
        };
        Self {
            why,
            received,
            undelivered,
            priority,
        }
    }
}

fn session_opened(effects: &mut Vec<Effect>, spec: &SessionSpec) {
    let (session, accepts) = (spec.session.into(), Box::new(spec.class.clone()));
    effects.push(Effect::SessionOpened { session, accepts });
    effects.extend(spec.confirms_starts.then_some(Effect::ConfirmsStarts { session }));
}

fn checkpoint(data: &[u8]) -> u64 {
    if data.is_empty() { 0 } else { digest(data) }
}

fn step(step: &Step) -> (u64, u64) {
    // The result of a failed step is ignored.
    let result: &[u8] = if step.error.is_some() { &[] } else { &step.result };
    (digest(step.name.as_bytes()), digest(result))
}

fn granted(effects: &mut Vec<Effect>, assignment: &Assignment) {
    let functions = assignment
        .steps
        .iter()
        .filter(|step| step.source == StepSource::Function);
    let given = Given {
        checkpoint: checkpoint(&assignment.checkpoint),
        steps: functions.map(step).collect(),
        timeline: assignment.steps.iter().filter_map(StepRecord::of).collect(),
        parents: assignment
            .parents
            .iter()
            .map(|end| (end.job.into(), end.state))
            .collect(),
    };
    if given != Given::default() {
        effects.push(Effect::Given(Box::new(given)));
    }
    effects.push(Effect::Granted {
        job: assignment.spec.id.into(),
        fence: assignment.lease.fence(),
        attempt: assignment.attempt,
        session: assignment.session.into(),
    });
    let job = assignment.spec.id.into();
    let is_isolated = matches!(assignment.precaution, Some(Precaution::OwnProcess | Precaution::Alone));
    effects.extend(is_isolated.then_some(Effect::Isolated { job }));
    effects.extend(assignment.precaution.map(|_| Effect::Suspect { job }));
}

/// Returns the digest of `bytes`, such as the encoded data of a log entry.
pub fn digest(bytes: &[u8]) -> u64 {
    xxh3_64(bytes)
}
