//! Converts the replies and events of a log entry to history effects, which the checkers compare with what clients and
//! workers observed.

use std::collections::BTreeMap;
use std::sync::Arc;

use muster_core::{
    Applied, Assignment, AttemptEnd, AttemptOutcome, AttemptReport, Command, Core, Event, HistoryCommand, JobId,
    JobRow, JobSpec, JobState, LeaseCommand, LogIndex, Name, NoteReply, OperateCommand, OptionSet, Origin, Priority,
    Refusal, Reply, ReportReply, RequestId, SessionSpec, Start, Step, TenantSettings, TickOutcome, Ticked, Timestamp,
    WorkflowCommand,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    AcceptedJob, Claims, Counts, Defaults, Effect, Enqueued, EventWait, Extras, Given, How, Id, Member, Noted, Purge,
    ReportVerdict, batches_and_events, rollouts_and_alerts,
};

/// What a report says.
pub fn how(outcome: &AttemptOutcome) -> How {
    match outcome {
        AttemptOutcome::Succeeded { .. } | AttemptOutcome::SucceededWith { .. } => How::Succeeded,
        AttemptOutcome::Failed { retryable: false, .. } => How::FailedForGood,
        AttemptOutcome::Failed { retry_after, .. } => How::Failed {
            retry_after_ms: *retry_after,
        },
        AttemptOutcome::Preempted => How::Preempted,
        AttemptOutcome::Snoozed { .. } => How::Snoozed,
        AttemptOutcome::Cancelled => How::Cancelled,
        AttemptOutcome::Throttled { .. } => How::Throttled,
        AttemptOutcome::Crashed { .. } => How::Crashed,
    }
}

/// Live jobs in the words of a history.
pub fn counts(live: &muster_core::LiveCounts) -> Counts {
    Counts {
        scheduled: live.scheduled,
        available: live.available,
        running: live.running,
        retrying: live.retrying,
        blocked: live.blocked,
    }
}

/// The answer to an enqueue in the words of a history.
pub fn enqueued(enqueued: &muster_core::Enqueued) -> Enqueued {
    Enqueued {
        job: enqueued.job.into(),
        existed: enqueued.existed,
        state: Some(enqueued.state),
    }
}

/// Effects of an entry that `core` has just applied: those of each command, then what came at the entry's end.
/// `repeat`: whether the administrative request at this position was done before, so that it has no effect.
/// `counted`: with the core's own counts.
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
        // Who asked for it changes nothing.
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
        from = to;
    }
    if (effects.iter()).any(|effect| matches!(effect, Effect::Reported { .. } | Effect::Revoked { .. })) {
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
    if counted {
        for tenant in core.tenants() {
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
    let revives: BTreeMap<Id, _> = retry
        .jobs
        .iter()
        .map(|spec| spec.id.into())
        .zip(&retry.revives)
        .collect();
    for effect in effects {
        if let Effect::Accepted(job) = effect
            && let Some(from) = revives.get(&job.job)
        {
            job.redrives = from.map(Id::from);
            job.extras.retry = digest(format!("{} {}", retry.id, retry.retries).as_bytes());
        }
    }
}

/// The session and lease duration of a fetch.
fn fetch_of(command: &Command) -> Option<(&SessionSpec, u64)> {
    match command {
        Command::Lease(command) => match &**command {
            LeaseCommand::Fetch { session, lease_for } => Some((session, *lease_for)),
            _ => None,
        },
        _ => None,
    }
}

/// Parts that the last attempt of a job has done.
pub fn done(row: &JobRow) -> u64 {
    row.progress.as_ref().map_or(0, |progress| progress.done)
}

/// Jobs as they are after an entry, also those that it ended.
struct Rows<'a> {
    core: &'a Core,
    ended: BTreeMap<JobId, &'a Arc<JobRow>>,
}

impl<'a> Rows<'a> {
    fn after(core: &'a Core, applied: &'a Applied) -> Self {
        let ended = applied.events.iter().filter_map(|event| match event {
            Event::JobEnded(row) => Some((row.spec.id, row)),
            _ => None,
        });
        Self {
            core,
            ended: ended.collect(),
        }
    }

    fn of(&self, job: JobId) -> Option<Arc<JobRow>> {
        self.core.job(job).or_else(|| self.ended.get(&job).copied().cloned())
    }
}

/// What an event follows from that it does not tell itself.
#[derive(Clone, Copy)]
struct Cause {
    /// The reason for which this command takes leases back, if it does.
    why: How,
    /// Leases from later log entries were never delivered.
    received: LogIndex,
    /// Whether the command takes back leases that a fetch did not deliver.
    undelivered: bool,
    /// The priority that it gives, if it does.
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
        let undelivered = why == How::Preempted && !matches!(command, Command::CloseSession { .. });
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

fn tenant_set(effects: &mut Vec<Effect>, name: &Name, settings: &TenantSettings) {
    effects.push(Effect::Quota {
        tenant: name.clone(),
        quota: settings.quota,
    });
    effects.push(Effect::Aging {
        tenant: name.clone(),
        aging: settings.aging,
    });
    effects.push(Effect::Retention {
        tenant: name.clone(),
        rules: settings.retention.clone(),
    });
}

fn command_effects(effects: &mut Vec<Effect>, rows: &Rows<'_>, command: &Command, reply: &Reply) {
    let core = rows.core;
    let now = core.meta().now;
    match (command, reply) {
        (Command::Enqueue(spec), Reply::Enqueued(reply)) => requested(effects, rows, spec, reply),
        (Command::Enqueue(_), Reply::Refused(refusal)) => effects.extend(conflict(refusal)),
        (Command::Redrive { spec, from, by }, Reply::Enqueued(reply)) => {
            let mut spec = JobSpec::clone(spec);
            // The job may have left its unique key to a job behind it.
            if let Some(extras) = &mut spec.extras
                && core.job(reply.job).is_some_and(|row| row.spec.unique().is_none())
            {
                extras.unique = None;
            }
            if let Some(job) = accepted(effects, now, &spec, reply) {
                job.extras.retry = *by;
                // If its batch has expired, the job joins an enclosing batch or none.
                if let (Some(place), Some(row)) = (spec.batch(), rows.of(reply.job))
                    && core.batch(row.tenant, place.batch).is_none()
                {
                    job.batch = row.spec.batch().map(|place| place.batch.into());
                }
                match spec.origin {
                    Origin::Replay => job.extras.replays = Some((*from).into()),
                    _ => job.redrives = Some((*from).into()),
                }
            }
        }
        (Command::EnqueueMany { jobs, .. }, Reply::EnqueuedMany(replies)) => {
            for (spec, reply) in jobs.iter().zip(replies) {
                match reply {
                    Ok(reply) => requested(effects, rows, spec, reply),
                    Err(refusal) => effects.extend(conflict(refusal)),
                }
            }
        }
        (
            Command::Report {
                session,
                results,
                credit_total,
            },
            Reply::Reported(replies),
        ) => {
            for (report, reply) in results.iter().zip(replies) {
                effects.extend(rejected_children(rows, report, *reply));
                effects.push(reported(report, *reply));
                if let (AttemptOutcome::SucceededWith { children, .. }, ReportReply::Accepted(_)) =
                    (&report.outcome, reply)
                {
                    effects.push(Effect::Children {
                        job: report.job.into(),
                        children: children.iter().map(|child| child.id.into()).collect(),
                    });
                }
            }
            effects.push(Effect::Credits {
                session: (*session).into(),
                total: *credit_total,
            });
        }
        (Command::SetTenant { name, settings, .. }, Reply::Tenant(_)) => tenant_set(effects, name, settings),
        (Command::ChangeTenant { name, .. }, Reply::TenantChanged(settings)) => tenant_set(effects, name, settings),
        (Command::SetLimit(rule), Reply::Done) => effects.push(Effect::Limit((**rule).clone())),
        (Command::DeleteLimit(selector), Reply::Done) => effects.push(Effect::LimitGone(selector.clone())),
        (
            Command::PauseQueue {
                tenant, queue, paused, ..
            },
            Reply::Done,
        ) => effects.push(Effect::Paused {
            tenant: tenant.clone(),
            queue: queue.clone(),
            paused: *paused,
        }),
        (
            Command::PauseKind {
                tenant, kind, paused, ..
            },
            Reply::Done,
        ) => effects.push(Effect::KindPaused {
            tenant: tenant.clone(),
            kind: kind.clone(),
            paused: *paused,
        }),
        (Command::OpenSession(spec), Reply::Done) => session_opened(effects, spec),
        (Command::QuietSession { session }, Reply::Done) => effects.push(Effect::SessionQuiet {
            session: (*session).into(),
        }),
        (Command::History(command), Reply::Done) => effects.extend(purge(command).map(Box::new).map(Effect::Purged)),
        (Command::Notes { said_at, notes }, Reply::Noted(replies)) => {
            for (note, reply) in notes.iter().zip(replies) {
                effects.push(Effect::Noted(Box::new(Noted {
                    job: note.job.into(),
                    fence: note.lease.fence(),
                    said_at: *said_at,
                    done: note.progress.as_ref().map(|progress| progress.done),
                    checkpoint: note.checkpoint.as_deref().map(checkpoint),
                    taken: *reply != NoteReply::LeaseLost,
                })));
            }
        }
        (Command::KeepStep(report), Reply::Done) => effects.push(Effect::StepKept {
            job: report.job.into(),
            fence: report.lease.fence(),
            step: step(&report.step),
        }),
        (Command::Detach(detachment), Reply::Done) => effects.push(Effect::Detached {
            session: detachment.session.into(),
            lease_for: detachment.lease_for,
        }),
        (Command::Lease(command), Reply::Done) if **command == LeaseCommand::ExtendAfterOutage => {
            effects.push(Effect::LeasesExtended);
        }
        (Command::Lease(command), Reply::StartConfirmed { .. }) => {
            if let LeaseCommand::ConfirmStart { job, .. } = **command {
                effects.push(Effect::StartConfirmed { job: job.into() });
            }
        }
        (Command::Rollout(command), Reply::Done) => effects.push(rollouts_and_alerts::rollout(command)),
        (Command::Batch(command), Reply::Done) => effects.extend(batches_and_events::batch_asked(command)),
        (Command::Event(command), _) => effects.extend(batches_and_events::event_asked(command, reply)),
        (Command::SetDefaults(command), Reply::DefaultsSet(defaults)) => {
            effects.push(Effect::Defaults(Box::new(Defaults {
                tenant: command.tenant.clone(),
                level: command.level,
                name: command.name.clone(),
                max_attempts: defaults.max_attempts,
                backoff: defaults.backoff.clone(),
            })));
        }
        (Command::Operate(command), Reply::RunNow(states)) => {
            if let OperateCommand::RunNow { jobs, .. } = &**command {
                let waiting = jobs
                    .iter()
                    .zip(states)
                    .filter(|(_, state)| matches!(state, Some(JobState::Scheduled | JobState::Retrying)));
                effects.extend(waiting.filter_map(|(job, _)| rows.of(*job)).map(|row| Effect::RanNow {
                    job: row.spec.id.into(),
                    expires_at: match row.spec.options.expires_in {
                        0 => 0,
                        time => row.spec.available_at.saturating_add(time),
                    },
                }));
            }
        }
        (Command::Operate(command), Reply::Done) => {
            if let OperateCommand::DrainWorker { session } = &**command {
                effects.push(Effect::SessionQuiet {
                    session: (*session).into(),
                });
            }
        }
        _ => {}
    }
}

fn purge(command: &HistoryCommand) -> Option<Purge> {
    match command {
        HistoryCommand::Purge { tenant, filter } => Some(Purge {
            tenant: tenant.clone(),
            queue: filter.queue.clone(),
            states: filter.states.clone(),
            jobs: None,
        }),
        HistoryCommand::Delete { tenant, jobs } => Some(Purge {
            tenant: tenant.clone(),
            jobs: Some(jobs.iter().copied().map(Id::from).collect()),
            ..Purge::default()
        }),
        HistoryCommand::Set(_) | HistoryCommand::Trim { .. } => None,
    }
}

fn checkpoint(data: &[u8]) -> u64 {
    if data.is_empty() { 0 } else { digest(data) }
}

fn step(step: &Step) -> (u64, u64) {
    (digest(step.name.as_bytes()), digest(&step.result))
}

fn granted(effects: &mut Vec<Effect>, assignment: &Assignment) {
    let given = Given {
        checkpoint: checkpoint(&assignment.checkpoint),
        steps: assignment.steps.iter().map(step).collect(),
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
    effects.extend(assignment.precaution.map(|_| Effect::Suspect { job }));
}

/// Records a job that a client enqueued. The command does not contain the defaults that the job received.
fn requested(effects: &mut Vec<Effect>, rows: &Rows<'_>, spec: &JobSpec, reply: &muster_core::Enqueued) {
    let Some(job) = accepted(effects, rows.core.meta().now, spec, reply) else {
        return;
    };
    let Some(row) = rows.of(reply.job) else { return };
    let open = spec.open_options();
    let (attempts, backoff) = (open.has(OptionSet::MAX_ATTEMPTS), open.has(OptionSet::BACKOFF));
    if attempts {
        job.max_attempts = row.spec.options.max_attempts;
    }
    if backoff {
        job.backoff = row.spec.options.backoff.clone();
    }
    job.extras.uses_defaults = attempts && backoff;
}

fn conflict(refusal: &Refusal) -> Option<Effect> {
    match refusal {
        Refusal::UniqueConflict { holder, .. } => Some(Effect::Absorbed { by: (*holder).into() }),
        _ => None,
    }
}

fn deadline(spec: &JobSpec) -> Option<Effect> {
    let (job, after) = (spec.id.into(), spec.deadline());
    (after != 0).then_some(Effect::Deadline { job, after })
}

/// Records a new job, and returns the record for the caller to complete.
fn accepted<'e>(
    effects: &'e mut Vec<Effect>,
    now: Timestamp,
    spec: &JobSpec,
    reply: &muster_core::Enqueued,
) -> Option<&'e mut AcceptedJob> {
    if reply.existed {
        return None;
    }
    effects.extend(deadline(spec));
    effects.push(Effect::Accepted(Box::new(AcceptedJob {
        job: reply.job.into(),
        tenant: spec.tenant.clone(),
        queue: spec.queue.clone(),
        kind: spec.kind.clone(),
        claims: Claims::of(spec),
        redrives: None,
        returns: spec.first_sequence() != 0,
        state: reply.state,
        due: match spec.start {
            Start::Available => spec.available_at,
            Start::After(delay) => now.saturating_add(delay),
            Start::At(at) => at,
        },
        max_attempts: spec.options.max_attempts,
        max_crashes: spec.options.max_crashes,
        backoff: spec.options.backoff.clone(),
        bytes: spec.bytes(),
        payload_bytes: spec.blob().map_or(spec.payload.data.len() as u64, |blob| blob.bytes),
        priority: spec.priority,
        version: spec.schema_version,
        attempt_timeout: spec.options.attempt_timeout,
        expires_in: spec.options.expires_in,
        required_labels: spec.options.required_labels.clone(),
        preferred_labels: spec.options.preferred_labels.clone(),
        slots: spec.options.slots,
        heartbeat_timeout: spec.heartbeat_timeout(),
        origin: spec.origin,
        batch: spec.batch().map(|place| place.batch.into()),
        wait: spec.wait().filter(|wait| !wait.over).map(|wait| EventWait {
            topic: (wait.name.clone(), wait.key.clone()),
            timeout: wait.timeout,
        }),
        member: spec.member().map(|member| Member {
            workflow: member.workflow.into(),
            position: member.position,
            parents: member.parents.clone(),
        }),
        extras: Extras {
            on_cancel: spec
                .extras
                .as_ref()
                .and_then(|extras| Some(extras.on_cancel.as_ref()?.id.into())),
            large_payload: spec.blob().is_some(),
            is_replay: spec.is_replay(),
            ..Extras::default()
        },
    })));
    match effects.last_mut() {
        Some(Effect::Accepted(job)) => Some(job),
        _ => None,
    }
}

fn rejected_children(rows: &Rows<'_>, report: &AttemptReport, reply: ReportReply) -> Option<Effect> {
    let (AttemptOutcome::SucceededWith { children, .. }, ReportReply::Accepted(state)) = (&report.outcome, reply)
    else {
        return None;
    };
    let how = match (state, rows.of(report.job)?.past.last().map(|attempt| attempt.end)) {
        (JobState::Succeeded, _) => return None,
        (JobState::Dead, _) => How::FailedForGood,
        (_, Some(AttemptEnd::Snoozed)) => How::Snoozed,
        _ => How::Failed { retry_after_ms: 0 },
    };
    Some(Effect::ChildrenRejected {
        job: report.job.into(),
        fence: report.lease.fence(),
        how,
        names_batch: children.iter().any(|child| child.batch().is_some()),
    })
}

fn reported(report: &AttemptReport, reply: ReportReply) -> Effect {
    Effect::Reported {
        job: report.job.into(),
        fence: report.lease.fence(),
        how: how(&report.outcome),
        verdict: match reply {
            ReportReply::Accepted(_) => ReportVerdict::Accepted,
            ReportReply::Repeated => ReportVerdict::Repeated,
            ReportReply::LeaseLost => ReportVerdict::LeaseLost,
        },
    }
}

fn event_effects(effects: &mut Vec<Effect>, rows: &Rows<'_>, event: &Event, cause: Cause) {
    let core = rows.core;
    match event {
        Event::Assigned(assignment) => granted(effects, assignment),
        Event::LeaseRevoked { job, lease, .. } => {
            // One command can end a lease in several ways, and only the stored attempt shows which.
            let end = rows.of(*job).and_then(|row| {
                let attempt = row.past.kept.iter().rfind(|attempt| attempt.lease == *lease)?;
                Some(attempt.end)
            });
            let (job, fence) = ((*job).into(), lease.fence());
            let why = match (cause.why, end) {
                _ if lease.index > cause.received => How::Preempted,
                (How::TimedOut | How::Crashed, Some(AttemptEnd::WorkerLeft)) => {
                    effects.push(Effect::NotCharged { job });
                    How::Preempted
                }
                (How::TimedOut, Some(AttemptEnd::GraceOver)) => How::Cancelled,
                (How::TimedOut, Some(AttemptEnd::Crashed)) => {
                    effects.push(Effect::Silent { job });
                    How::Crashed
                }
                (why, _) => why,
            };
            effects.extend(cause.undelivered.then_some(Effect::Undelivered { job }));
            effects.push(Effect::Revoked { job, fence, why });
        }
        Event::JobChanged { job, state, .. } => {
            let id = Id::from(*job);
            effects.push(Effect::Entered { job: id, state: *state });
            // One that may start again may have started in the same entry.
            let waits = |row: &Arc<JobRow>| row.state == *state || *state == JobState::Available;
            if matches!(state, JobState::Retrying | JobState::Scheduled | JobState::Available)
                && let Some(row) = core.job(*job).filter(waits)
            {
                let until = row.available_at;
                effects.push(Effect::Waits { job: id, until });
            }
        }
        Event::JobEnded(row) => {
            let job = row.spec.id.into();
            effects.extend(row.spec.is_debug().then_some(Effect::Debugged { job }));
            effects.push(Effect::Ended {
                job,
                state: row.state,
                attempts: row.attempts,
                failures: row.failures,
                crashes: row.crashes,
            });
        }
        Event::LimitClosed {
            tenant,
            name,
            until,
            throttled: true,
            ..
        } => {
            if let Some(tenant) = core.tenant(*tenant) {
                effects.push(Effect::Throttled {
                    tenant: tenant.name,
                    key: name.clone(),
                    until: *until,
                });
            }
        }
        Event::JobMade { state, spec } => {
            let made = muster_core::Enqueued {
                job: spec.id,
                state: *state,
                existed: false,
            };
            accepted(effects, core.meta().now, spec, &made);
            effects.extend(rollouts_and_alerts::notification(spec));
        }
        &Event::JobReplaced {
            job,
            previous,
            state,
            attempts,
            available_at,
            expires_at,
            started,
            ..
        } => {
            let row = rows.of(job);
            let deadline = row.as_ref().and_then(|row| deadline(&row.spec));
            let job = job.into();
            effects.push(Effect::Replaced {
                job,
                attempts,
                due: available_at,
                expires_at,
                started,
                bytes: row.map_or(0, |row| row.spec.bytes()),
            });
            effects.extend(deadline);
            if state != previous {
                let until = available_at;
                effects.extend([Effect::Entered { job, state }, Effect::Waits { job, until }]);
            }
        }
        Event::WorkerDrained { session } => effects.push(Effect::WorkerDrained {
            session: (*session).into(),
        }),
        Event::OrderReleased { job, .. } => effects.push(Effect::Released { job: (*job).into() }),
        Event::PriorityChanged { job, .. } => {
            effects.extend(cause.priority.map(|priority| Effect::Prioritised {
                job: (*job).into(),
                priority,
            }));
        }
        Event::SessionClosed { session, .. } => effects.push(Effect::SessionClosed {
            session: (*session).into(),
        }),
        Event::CancelAsked { .. }
        | Event::Audited(_)
        | Event::SessionOpened { .. }
        | Event::LimitClosed { .. }
        | Event::OrderHeld { .. }
        | Event::NodeChanged { .. }
        | Event::MembershipChange
        | Event::ProgressMade { .. }
        | Event::HistoryRemoved(_)
        | Event::Published(_) => {}
        Event::CallMerged(call) => {
            // An event is remembered as merged into itself, and a child may be a replay too.
            let by = (call.merged_into).filter(|by| *by != call.spec.id && call.spec.origin != Origin::Parent);
            effects.extend(by.map(|by| Effect::Absorbed { by: by.into() }));
        }
        Event::BatchChanged(changed) => effects.extend(batches_and_events::batch_changed(changed)),
        Event::Ticked(ticked) => ticked_effects(effects, core, ticked),
    }
}

/// The job of a tick comes from the entry itself, not from a caller.
fn ticked_effects(effects: &mut Vec<Effect>, core: &Core, ticked: &Ticked) {
    if let Some((spec, state)) = &ticked.job {
        let reply = muster_core::Enqueued {
            job: spec.id,
            state: *state,
            existed: false,
        };
        accepted(effects, core.meta().now, spec, &reply);
    }
    let tick = &ticked.tick;
    effects.push(Effect::Ticked {
        schedule: ticked.schedule,
        first: tick.instant,
        last: tick.last,
        asked: tick.cause != muster_core::Cause::Tick,
        job: match tick.outcome {
            TickOutcome::Fired(job) => job.into(),
            _ => Id::default(),
        },
    });
}

/// Digest of an entry's bytes as they stand in the log.
pub fn digest(bytes: &[u8]) -> u64 {
    xxh3_64(bytes)
}
