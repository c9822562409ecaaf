//! Derives test history records from the state machine's events for a log entry.

use std::sync::Arc;

use muster_core::{AttemptEnd, Core, DEBUG_KEY, Event, JobRow, JobState, Origin, TickOutcome, Ticked};

use crate::{Effect, How, Id, StepRecord, batches_and_events, rollouts_and_alerts};

use super::commands::{accepted, deadline};
use super::{Cause, Rows, granted};

pub(super) fn event_effects(effects: &mut Vec<Effect>, rows: &Rows<'_>, event: &Event, cause: Cause) {
    let core = rows.core;
    match event {
        Event::Assigned(assignment) => granted(effects, assignment),
        Event::LeaseRevoked { job, lease, .. } => {
            // One command can end a lease in several ways, and only the stored attempt shows which.
            let end = rows.end_of(*job, *lease);
            let (job, fence) = ((*job).into(), lease.fence());
            let why = match (cause.why, end) {
                _ if lease.index > cause.received => How::Preempted,
                (How::TimedOut | How::Crashed, Some(AttemptEnd::WorkerLeft)) => {
                    effects.push(Effect::NotCharged { job });
                    How::Preempted
                }
                (How::TimedOut, Some(AttemptEnd::Snoozed)) => How::Snoozed,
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
            // A job that became available may already have been leased in the same entry. If it was then delayed again,
            // its row has the later time.
            let waits = |row: &Arc<JobRow>| match row.state {
                JobState::Retrying | JobState::Scheduled => row.state == *state,
                _ => *state == JobState::Available,
            };
            if matches!(state, JobState::Retrying | JobState::Scheduled | JobState::Available)
                && let Some(row) = core.resident_job(*job).filter(waits)
            {
                let until = row.available_at;
                effects.push(Effect::Waits { job: id, until });
            }
        }
        Event::JobEnded(row) => {
            let job = row.spec.id.into();
            let has_failed = matches!(row.state, JobState::Dead | JobState::Expired);
            if row.spec.member().is_some() || (has_failed && row.spec.batch().is_some()) {
                effects.push(Effect::HistorySize {
                    tenant: row.spec.tenant.clone(),
                    bytes: row.history_bytes(),
                });
            }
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
            effects.push(Effect::Throttled {
                // A shared limiter has no tenant.
                tenant: core.tenant(*tenant).map_or_default(|tenant| tenant.name),
                key: name.clone(),
                until: *until,
            });
        }
        Event::JobMade { state, spec } => {
            let made = muster_core::Enqueued {
                job: spec.id,
                state: *state,
                existed: false,
                sequence: 0,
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
                bytes: row.map_or(0, |row| bytes_without_debug_mark(&row)),
            });
            effects.extend(deadline);
            if state != previous {
                let until = available_at;
                effects.extend([Effect::Entered { job, state }, Effect::Waits { job, until }]);
            }
        }
        Event::LeaseMoved { session, job, lease } => effects.push(Effect::LeaseMoved {
            job: (*job).into(),
            fence: lease.fence(),
            session: (*session).into(),
        }),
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
        | Event::OlderPayload(_)
        | Event::AttemptDiscarded { .. }
        | Event::NodeChanged { .. }
        | Event::MembershipChange
        | Event::ProgressMade { .. }
        | Event::HistoryRemoved(_)
        | Event::RecordWritten(_)
        | Event::Published(_) => {}
        Event::CallMerged(call) => {
            // Skip published events, which are stored as merged into themselves, and child jobs, which may also be
            // replays.
            let by = (call.merged_into).filter(|by| *by != call.spec.id && call.spec.origin != Origin::Parent);
            effects.extend(by.map(|by| Effect::Absorbed { by: by.into() }));
        }
        Event::StepChanged(row) => effects.extend(StepRecord::of(&row.step).map(|step| Effect::StepChanged {
            job: row.job.into(),
            step: Box::new(step),
        })),
        Event::BatchChanged(changed) => effects.extend(batches_and_events::batch_changed(changed)),
        Event::Ticked(ticked) => ticked_effects(effects, core, ticked),
    }
}

/// Records the outcome of one scheduled time of a schedule, and any job that it enqueued. Such a job is created by the
/// state machine rather than by a caller.
fn ticked_effects(effects: &mut Vec<Effect>, core: &Core, ticked: &Ticked) {
    if let Some((spec, state)) = &ticked.job {
        let reply = muster_core::Enqueued {
            job: spec.id,
            state: *state,
            existed: false,
            sequence: 0,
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

/// Returns a job's quota size without its debug mark. Rows are read after the whole log entry, so the mark may have been
/// added after other jobs of that entry were admitted.
fn bytes_without_debug_mark(row: &JobRow) -> u64 {
    let mark = if row.spec.is_debug() {
        DEBUG_KEY.len() + "true".len()
    } else {
        0
    };
    row.spec.bytes() - mark as u64
}

#[cfg(test)]
mod tests {
    use muster_core::{
        Applied, BatchCommand, Command, CommandBatch, DebugCommand, JobId, JobOptions, JobSpec, LEVEL_MAX, NewBatch,
        Payload, Priority, Start,
    };

    use super::*;

    fn enqueue(id: JobId, available_at: u64) -> Command {
        let spec = JobSpec {
            id,
            tenant: "default".into(),
            queue: "q".into(),
            kind: "mail".into(),
            schema_version: 1,
            payload: Payload::default(),
            priority: Priority::Normal,
            available_at,
            idempotency_key: None,
            options: JobOptions::default().into(),
            ordering: None,
            metadata: vec![],
            seed: 7,
            origin: Origin::Api,
            history_searched: u64::MAX,
            start: Start::default(),
            extras: None,
        };
        Command::Enqueue(Box::new(spec))
    }

    /// Applies one log entry to a new cluster.
    fn apply(commands: Vec<Command>) -> (Core, Applied) {
        let entry = |commands| CommandBatch {
            stamped_at: 1_000,
            commands,
            ..CommandBatch::default()
        };
        let mut core = Core::new();
        let _ = core.apply(1, entry(vec![Command::SetLevel { level: LEVEL_MAX }]));
        let applied = core.apply(2, entry(commands));
        (core, applied)
    }

    #[test]
    fn duplicate_batch_open_at_same_time_is_not_recorded() {
        let open = BatchCommand::Open(NewBatch {
            tenant: "default".into(),
            id: JobId(1),
            name: "import".into(),
            parent: None,
            occasions: vec![],
            callbacks: vec![],
        });
        let commands = vec![Command::from(open); 2];
        let (core, applied) = apply(commands.clone());
        let effects = crate::effects::effects(&core, &commands, &applied, |_, _| false, false);
        assert!(matches!(effects[..], [Effect::Batch(..)]), "{effects:?}");
    }

    #[test]
    fn later_debug_mark_in_same_entry_is_not_recorded_in_size_of_replaced_job() {
        let (tenant, job) = ("default".into(), JobId(1));
        let (core, applied) = apply(vec![enqueue(job, 0), DebugCommand::Job { tenant, job }.into()]);
        let rows = Rows::after(&core, &applied);
        let row = rows.of(job).unwrap();
        assert!(row.spec.is_debug());
        let event = Event::JobReplaced {
            tenant: row.tenant,
            job,
            previous: row.state,
            state: row.state,
            attempts: 0,
            available_at: row.available_at,
            expires_at: 0,
            started: false,
        };
        let mut effects = Vec::new();
        event_effects(&mut effects, &rows, &event, Cause::of(&Command::Tick));
        assert!(
            matches!(effects[..], [Effect::Replaced { bytes: 0, .. }]),
            "{effects:?}"
        );
    }

    #[test]
    fn later_delay_in_same_entry_is_not_recorded_as_time_of_availability() {
        let (id, until) = (JobId(1), 5_000);
        let (core, applied) = apply(vec![enqueue(id, until)]);
        let rows = Rows::after(&core, &applied);
        let records_wait = |state| {
            let event = Event::JobChanged {
                tenant: rows.of(id).unwrap().tenant,
                job: id,
                state,
                attempts: 0,
            };
            let mut effects = Vec::new();
            event_effects(&mut effects, &rows, &event, Cause::of(&Command::Tick));
            effects.contains(&Effect::Waits { job: id.into(), until })
        };
        assert!(records_wait(JobState::Scheduled));
        assert!(!records_wait(JobState::Available));
    }
}
