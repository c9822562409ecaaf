//! Sample values for schedules; see [`crate::samples`].

use std::sync::Arc;

use muster_core::*;

use crate::samples::spec;

fn schedule() -> Arc<ScheduleSpec> {
    Arc::new(ScheduleSpec {
        timing: Timing::Cron {
            pattern: "0 2 * * *".into(),
            rule_by_times: false,
        },
        zone: "Europe/Berlin".into(),
        starts_at: 1_700_000_000_000,
        ends_at: 1_800_000_000_000,
        jitter: 60_000,
        except: vec!["holidays".into()],
        overlap: Overlap::BufferOne,
        catch_up: CatchUp::All { max: 3 },
        job: spec(9),
    })
}

/// Returns a sample of each kind of stored row about schedules, with its fixture name.
pub(crate) fn rows() -> Vec<(&'static str, Row)> {
    let run = |job| ScheduledRun {
        instant: 1_700_000_000_100,
        job: JobId(job),
        cause: Cause::Backfill,
    };
    let record = |outcome| TickRecord {
        instant: 1_700_000_000_100,
        last: 1_700_000_000_200,
        count: 2,
        at: 1_700_000_000_300,
        cause: Cause::Trigger,
        outcome,
    };
    vec![
        (
            "row-schedule",
            Row::Schedule(ScheduleRow {
                id: 60 << 20,
                tenant: TenantId(3),
                name: "nightly".into(),
                spec: schedule(),
                created_at: 1_700_000_000_001,
                revision: 61,
                paused: Some("provider is down".into()),
            }),
        ),
        (
            "row-ticks",
            Row::Ticks(TicksRow {
                id: 60 << 20,
                done: 1_700_000_000_400,
                next: 1_700_000_000_500,
                due: 1_700_000_000_600,
                waiting: [run(7)].into(),
                live: vec![run(8)],
                records: [
                    record(TickOutcome::Fired(JobId(8))),
                    record(TickOutcome::Refused("no room".into())),
                ]
                .into(),
                set_back: 61 << 20,
                last_run: None,
            }),
        ),
        (
            "row-calendar",
            Row::Calendar(CalendarRow {
                tenant: TenantId(3),
                name: "holidays".into(),
                days: [19_000, 19_358].into(),
            }),
        ),
    ]
}

/// Returns a sample of the command with which the leader fires a schedule's due times and sets its next time.
pub(crate) fn command() -> Command {
    let found = Advance {
        schedule: 60 << 20,
        revision: 61,
        done: 1_700_000_000_400,
        missed: Some((1_700_000_000_500, 1_700_000_000_600)),
        run: vec![1_700_000_000_700],
        next: 1_700_000_000_800,
    };
    ScheduleCommand::Advance(vec![found]).into()
}
