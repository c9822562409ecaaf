//! Derives test history records from the commands of a log entry and their replies.

use muster_core::{
    AttemptEnd, AttemptOutcome, AttemptReport, Command, HistoryCommand, JobSpec, JobState, LeaseCommand, Name,
    NoteReply, OperateCommand, OptionSet, Origin, Refusal, Reply, ReportReply, SettingsCommand, Start, TenancyCommand,
    TenantSettings, Timestamp, WorkflowCommand,
};

use crate::{
    AcceptedJob, Claims, Defaults, Effect, EventWait, Extras, How, Id, Member, Noted, Purge, ReportVerdict,
    batches_and_events, rollouts_and_alerts, steps,
};

use super::{Rows, checkpoint, how, session_opened, step};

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

pub(super) fn command_effects(effects: &mut Vec<Effect>, rows: &Rows<'_>, command: &Command, reply: &Reply) {
    let core = rows.core;
    let now = core.meta().now;
    match (command, reply) {
        (Command::Enqueue(spec), Reply::Enqueued(reply)) => requested(effects, rows, spec, reply),
        (Command::Enqueue(_), Reply::Refused(refusal)) => effects.extend(conflict(refusal)),
        (Command::Redrive { spec, .. }, Reply::Refused(refusal)) if !spec.is_replay() => {
            effects.extend(conflict(refusal));
        }
        (Command::Redrive { spec, from, by }, Reply::Enqueued(reply)) => {
            let mut spec = JobSpec::clone(spec);
            // The redriven job may have been created without its unique key, if a later job with the same ordering key
            // holds that key.
            if let Some(extras) = &mut spec.extras
                && core
                    .job(reply.job)
                    .resolve()
                    .ok()
                    .flatten()
                    .is_some_and(|row| row.spec.unique().is_none())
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
                effects.extend(starved(rows, report, *reply));
                effects.push(reported(report, *reply));
                effects.extend(steps::suspension(report, *reply));
                if let (Some(children), ReportReply::Accepted(_) | ReportReply::SuccessStored) =
                    (children(report), reply)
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
        (Command::Tenancy(command), Reply::Done) => {
            if let TenancyCommand::Suspend { name, .. } | TenancyCommand::Resume { name } = &**command {
                effects.push(Effect::Suspended {
                    tenant: name.clone(),
                    suspended: matches!(**command, TenancyCommand::Suspend { .. }),
                });
            }
        }
        (Command::OpenSession(spec), Reply::Done) => session_opened(effects, spec),
        (Command::QuietSession { session }, Reply::Done) => effects.push(Effect::SessionQuiet {
            session: (*session).into(),
        }),
        (Command::History(command), Reply::Done) => effects.extend(purge(command).map(Box::new).map(Effect::Purged)),
        (Command::Settings(command), Reply::Done) => {
            if let SettingsCommand::SetHistoryQuota { tenant, bytes_max } = &**command {
                effects.push(Effect::HistoryQuota {
                    tenant: tenant.clone(),
                    bytes_max: *bytes_max,
                });
            }
        }
        (Command::Notes { said_at, notes }, Reply::Noted(replies)) => {
            for (note, reply) in notes.iter().zip(replies) {
                effects.push(Effect::Noted(Box::new(Noted {
                    job: note.job.into(),
                    fence: note.lease.fence(),
                    said_at: *said_at,
                    done: note.progress.as_ref().map(|progress| progress.done),
                    checkpoint: note.checkpoint.as_deref().map(checkpoint),
                    taken: *reply != NoteReply::LeaseLost,
                    sequence: note.sequence,
                    checkpoint_sequence: note.checkpoint_sequence,
                })));
            }
        }
        (Command::KeepStep(report), Reply::Done | Reply::Steps(_)) => effects.push(Effect::StepKept {
            job: report.job.into(),
            fence: report.lease.fence(),
            step: step(&report.step),
        }),
        (Command::Step(command), _) => effects.extend(steps::command_effect(command, reply)),
        (Command::Detach(detachment), Reply::Done) => effects.push(Effect::Detached {
            session: detachment.session.into(),
            lease_for: detachment.lease_for,
        }),
        (Command::Lease(command), _) => lease_effects(effects, command, reply),
        (Command::Rollout(command), Reply::Done) => effects.push(rollouts_and_alerts::rollout(command)),
        (Command::Batch(command), Reply::Done) => effects.extend(batches_and_events::batch_command_effect(command)),
        (Command::Workflow(command), Reply::WorkflowCancelled { .. }) => {
            if let WorkflowCommand::Cancel { id, .. } = **command {
                effects.push(Effect::WorkflowCancelled { workflow: id.into() });
            }
        }
        (Command::Event(command), _) => effects.extend(batches_and_events::event_command_effect(command, reply)),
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

fn lease_effects(effects: &mut Vec<Effect>, command: &LeaseCommand, reply: &Reply) {
    match (command, reply) {
        (LeaseCommand::ExtendAfterOutage, Reply::Done) => effects.push(Effect::LeasesExtended),
        (&LeaseCommand::ConfirmStart { job, .. }, Reply::StartConfirmed { .. }) => {
            effects.push(Effect::StartConfirmed { job: job.into() });
        }
        (LeaseCommand::Resume { session, leases }, Reply::Resumed(_)) => {
            session_opened(effects, session);
            effects.push(Effect::Resumed {
                session: session.session.into(),
                fences: leases.iter().map(|lease| lease.fence()).collect(),
            });
        }
        (&LeaseCommand::Release { session, .. }, Reply::Done) => {
            let session = session.into();
            effects.extend([Effect::SessionQuiet { session }, Effect::SessionReleased { session }]);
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
            as_of: filter.as_of,
        }),
        HistoryCommand::Delete { tenant, jobs } => Some(Purge {
            tenant: tenant.clone(),
            jobs: Some(jobs.iter().copied().map(Id::from).collect()),
            ..Purge::default()
        }),
        HistoryCommand::Set(_) | HistoryCommand::Trim { .. } => None,
    }
}

/// Records a job that a client enqueued. The default options that the job received are read from the state, because the
/// command does not contain them.
fn requested(effects: &mut Vec<Effect>, rows: &Rows<'_>, spec: &JobSpec, reply: &muster_core::Enqueued) {
    let Some(job) = accepted(effects, rows.core.meta().now, spec, reply) else {
        return;
    };
    let Some(row) = rows.of(reply.job) else { return };
    let open = spec.unspecified_options();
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

pub(super) fn deadline(spec: &JobSpec) -> Option<Effect> {
    let (job, after) = (spec.id.into(), spec.deadline());
    (after != 0).then_some(Effect::Deadline { job, after })
}

/// Appends the `Accepted` effect for a new job and returns it for the caller to complete, or returns `None` for a
/// duplicate.
pub(super) fn accepted<'e>(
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
            parent_step: steps::parent_step(spec),
            steps: steps::inherited(spec),
            fail_on_timeout: spec.options.fail_on_timeout,
            ..Extras::default()
        },
    })));
    match effects.last_mut() {
        Some(Effect::Accepted(job)) => Some(job),
        _ => None,
    }
}

/// Returns the follow-up jobs in a report, if it has any.
fn children(report: &AttemptReport) -> Option<&[JobSpec]> {
    match &report.outcome {
        AttemptOutcome::SucceededWith { children, .. } => Some(children),
        AttemptOutcome::Completed(success) if !success.children.is_empty() => Some(&success.children),
        _ => None,
    }
}

fn rejected_children(rows: &Rows<'_>, report: &AttemptReport, reply: ReportReply) -> Option<Effect> {
    let (Some(children), ReportReply::Accepted(state)) = (children(report), reply) else {
        return None;
    };
    let how = match state {
        JobState::Succeeded => return None,
        JobState::Dead => How::FailedForGood,
        _ if was_snoozed(rows, report, state) => How::Snoozed,
        _ => How::Failed { retry_after_ms: 0 },
    };
    Some(Effect::ChildrenRejected {
        job: report.job.into(),
        fence: report.lease.fence(),
        how,
        names_batch: children.iter().any(|child| child.batch().is_some()),
    })
}

fn starved(rows: &Rows<'_>, report: &AttemptReport, reply: ReportReply) -> Option<Effect> {
    let (AttemptOutcome::Failed { retryable: true, .. }, ReportReply::Accepted(state)) = (&report.outcome, reply)
    else {
        return None;
    };
    was_snoozed(rows, report, state).then(|| Effect::Starved {
        job: report.job.into(),
        fence: report.lease.fence(),
    })
}

fn was_snoozed(rows: &Rows<'_>, report: &AttemptReport, state: JobState) -> bool {
    rows.end_of(report.job, report.lease)
        .map_or(state == JobState::Scheduled, |end| end == AttemptEnd::Snoozed)
}

fn reported(report: &AttemptReport, reply: ReportReply) -> Effect {
    Effect::Reported {
        job: report.job.into(),
        fence: report.lease.fence(),
        how: how(&report.outcome),
        verdict: match reply {
            ReportReply::Accepted(_) | ReportReply::SuccessStored => ReportVerdict::Accepted,
            ReportReply::Repeated => ReportVerdict::Repeated,
            ReportReply::LeaseLost => ReportVerdict::LeaseLost,
        },
    }
}
