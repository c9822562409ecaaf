//! Converts schedules to protobuf.

use std::sync::Arc;

use muster_core::{
    CatchUp, Cause, Name, Overlap, ScheduleRow, ScheduleSpec, ScheduleView, TenantId, TickOutcome, TickRecord,
    Timestamp, Timing,
};
use muster_proto::v1;

use crate::api::Api;
use crate::convert;
use crate::convert::options;

impl Api {
    /// Converts a schedule to protobuf. `with_details` includes the job's payload and the outcomes of the recent
    /// scheduled times.
    pub(super) fn schedule_to_proto(&self, view: &ScheduleView, with_details: bool) -> v1::Schedule {
        let (row, ticks) = (&view.row, &view.ticks);
        let records = ticks.records.iter().rev().filter(|_| with_details);
        v1::Schedule {
            paused: row.paused.is_some(),
            note: row.paused.as_deref().unwrap_or_default().to_owned(),
            created_at: self.time_of_day().of(row.created_at),
            next: convert::timestamp(self.next_run(row, ticks.done, ticks.next)),
            live: ticks.live.iter().map(|run| run.job.to_string()).collect(),
            waiting: ticks.waiting.len() as u32,
            ticks: records.map(tick).collect(),
            last_run: ticks.last_run.map(|run| v1::FinishedRun {
                job_id: run.job.to_string(),
                state: convert::state(run.state),
                at: convert::timestamp(run.at),
            }),
            ..spec_to_proto(&row.name, &row.spec, with_details)
        }
    }

    /// Builds the protobuf form of the schedule that a dry run would create, including its next run time.
    pub(super) fn dry_run_to_proto(&self, name: &Name, spec: Arc<ScheduleSpec>) -> v1::Schedule {
        let (now, tenant) = self
            .raft()
            .read(|core| (core.time_of_day(), core.tenant_id(&spec.job.tenant)));
        let row = ScheduleRow {
            id: 0,
            tenant: tenant.unwrap_or(TenantId(0)),
            name: name.clone(),
            spec,
            created_at: 0,
            revision: 0,
            paused: None,
        };
        v1::Schedule {
            next: convert::timestamp(self.next_run(&row, now, 0)),
            ..spec_to_proto(name, &row.spec, true)
        }
    }
}

fn spec_to_proto(name: &Name, spec: &ScheduleSpec, with_details: bool) -> v1::Schedule {
    let (cron, every) = match &spec.timing {
        Timing::Cron { pattern, .. } => (pattern.to_string(), None),
        Timing::Every { period } => (String::new(), Some(convert::millis(*period))),
    };
    v1::Schedule {
        name: name.to_string(),
        cron,
        every,
        zone: spec.zone.to_string(),
        starts_at: convert::timestamp(spec.starts_at),
        ends_at: convert::timestamp(spec.ends_at),
        jitter: (spec.jitter != 0).then(|| convert::millis(spec.jitter)),
        except: spec.except.iter().map(ToString::to_string).collect(),
        overlap: overlap(spec.overlap).into(),
        catch_up: Some(catch_up(spec.catch_up)),
        job: Some(options::spec(&spec.job, with_details)),
        ..v1::Schedule::default()
    }
}

fn overlap(overlap: Overlap) -> v1::OverlapPolicy {
    match overlap {
        Overlap::Skip => v1::OverlapPolicy::Skip,
        Overlap::BufferOne => v1::OverlapPolicy::BufferOne,
        Overlap::BufferAll => v1::OverlapPolicy::BufferAll,
        Overlap::CancelRunning => v1::OverlapPolicy::CancelRunning,
        Overlap::Allow => v1::OverlapPolicy::Allow,
    }
}

fn catch_up(catch_up: CatchUp) -> v1::CatchUp {
    use v1::catch_up::Policy;
    let (policy, within, max) = match catch_up {
        CatchUp::None => (Policy::None, None, 0),
        CatchUp::Last { within } => (Policy::Last, Some(convert::millis(within)), 0),
        CatchUp::All { max } => (Policy::All, None, max),
    };
    v1::CatchUp {
        policy: policy.into(),
        within,
        max,
    }
}

fn tick(record: &TickRecord) -> v1::ScheduleTick {
    use v1::schedule_tick::{Cause as Why, Outcome};
    let (outcome, job_id, reason) = match &record.outcome {
        TickOutcome::Fired(job) => (Outcome::Fired, job.to_string(), String::new()),
        TickOutcome::Missed => (Outcome::Missed, String::new(), String::new()),
        TickOutcome::Overlapped => (Outcome::Overlapped, String::new(), String::new()),
        TickOutcome::Replaced => (Outcome::Replaced, String::new(), String::new()),
        TickOutcome::Paused => (Outcome::Paused, String::new(), String::new()),
        TickOutcome::Refused(why) => (Outcome::Refused, String::new(), why.to_string()),
    };
    let cause = match record.cause {
        Cause::Tick => Why::Unspecified,
        Cause::Trigger => Why::Trigger,
        Cause::Backfill => Why::Backfill,
    };
    v1::ScheduleTick {
        instant: convert::timestamp(record.instant),
        last: convert::timestamp(record.last),
        count: record.count,
        decided_at: convert::timestamp(record.at),
        outcome: outcome.into(),
        cause: cause.into(),
        reason,
        job_id,
        job_state: 0,
    }
}

/// Formats a timestamp for an error message.
pub(super) fn instant(at: Timestamp) -> String {
    muster_core::instant_text(at)
}
