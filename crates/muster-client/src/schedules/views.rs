//! Serialisable data types that describe schedules.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use serde::{Serialize, Serializer};

use crate::jobs::states::JobState;
use crate::jobs::views::{NextJob, rfc3339, time};
use crate::schedules::payload;

/// The definition and status of a schedule.
///
/// Timestamps are serialised as RFC 3339 strings and durations as milliseconds. The payload is not serialised.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ScheduleInfo {
    /// Name of the schedule.
    pub name: String,
    /// The cron expression, or `None` for an interval schedule.
    pub cron: Option<String>,
    /// The interval between runs, or `None` for a cron schedule.
    #[serde(rename = "every_ms", serialize_with = "millis")]
    pub every: Option<Duration>,
    /// The time zone in which the cron expression is evaluated.
    pub zone: String,
    /// The schedule does not run before this time.
    #[serde(serialize_with = "rfc3339")]
    pub starts_at: Option<SystemTime>,
    /// The schedule does not run at or after this time.
    #[serde(serialize_with = "rfc3339")]
    pub ends_at: Option<SystemTime>,
    /// Each scheduled run is delayed by less than this duration.
    #[serde(rename = "jitter_ms", serialize_with = "millis")]
    pub jitter: Option<Duration>,
    /// Names of the calendars on whose days the schedule does not run.
    pub except: Vec<String>,
    /// The policy for when the schedule is due while its earlier run has not finished: `skip`, `buffer-one`,
    /// `buffer-all`, `cancel-running` or `allow`.
    pub overlap: String,
    /// Which missed runs take place late, such as `none`, `last:1h` or `all:10`.
    pub catch_up: String,
    /// Kind of the schedule's jobs.
    pub kind: String,
    /// Queue of the schedule's jobs.
    pub queue: String,
    /// Payload of the schedule's jobs. Empty if the schedule was returned as part of a list.
    #[serde(skip)]
    pub payload: Bytes,
    /// Media type of the payload.
    pub content_type: String,
    /// Full specification of the job that the schedule enqueues each time it is due.
    pub job: NextJob,
    /// True if the schedule is paused.
    pub paused: bool,
    /// The reason given when the schedule was paused.
    pub note: String,
    /// Time at which the schedule was created.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// Time of the next run.
    #[serde(serialize_with = "rfc3339")]
    pub next: Option<SystemTime>,
    /// IDs of the schedule's unfinished jobs. Always empty if the overlap policy allows concurrent runs.
    pub live: Vec<String>,
    /// Number of runs that are due but are waiting for the jobs in `live` to finish or, if there are none, for
    /// admission.
    pub waiting: u32,
    /// Outcomes of the most recent times at which the schedule was due, newest first. Empty if the schedule was
    /// returned as part of a list.
    pub ticks: Vec<TickInfo>,
    /// The run that finished most recently.
    pub last_run: Option<FinishedRun>,
}

/// A finished job of a schedule, or the redrive of such a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FinishedRun {
    /// ID of the job.
    pub job_id: String,
    /// The job's terminal state.
    pub state: JobState,
    /// Time at which the job finished.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
}

/// The outcome of one tick (a time at which a schedule was due), or of several consecutive ticks that had the same
/// outcome and created no job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TickInfo {
    /// The time at which the schedule was due, or the first such time if this record covers several.
    #[serde(serialize_with = "rfc3339")]
    pub instant: Option<SystemTime>,
    /// The last time at which the schedule was due, if this record covers several.
    #[serde(serialize_with = "rfc3339")]
    pub last: Option<SystemTime>,
    /// Number of scheduled times that this record covers, or 0 if they were not counted.
    pub count: u32,
    /// Time at which the cluster decided whether to enqueue the schedule's job.
    #[serde(serialize_with = "rfc3339")]
    pub decided_at: Option<SystemTime>,
    /// The outcome of the scheduled run: `fired`, `missed`, `overlapped`, `replaced`, `paused` or `refused`.
    pub outcome: &'static str,
    /// The cause of the run: `tick` (its scheduled time), `trigger` (a manual request) or `backfill`.
    pub cause: &'static str,
    /// The reason why the cluster rejected the job for this scheduled run, if it did.
    pub reason: String,
    /// ID of the job that this scheduled run enqueued, if any.
    pub job: Option<String>,
    /// State of the job that this scheduled run enqueued. `None` if the job is no longer retained.
    pub job_state: Option<JobState>,
}

/// The result of [`crate::Client::put_schedule`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ScheduleChange {
    /// The schedule after the change. In a dry run, the schedule as it would be.
    pub schedule: ScheduleInfo,
    /// True if the schedule did not exist before.
    pub created: bool,
    /// Names of the fields that changed, such as `cron`.
    pub changed: Vec<String>,
}

/// A time at which a schedule is due, as returned by a preview.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PreviewedInstant {
    /// The time at which the schedule is due.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
    /// The time at which the schedule is due, formatted in the schedule's time zone.
    pub local: String,
}

impl From<v1::ScheduledInstant> for PreviewedInstant {
    fn from(instant: v1::ScheduledInstant) -> Self {
        Self {
            at: time(instant.at),
            local: instant.local,
        }
    }
}

impl From<v1::Schedule> for ScheduleInfo {
    fn from(schedule: v1::Schedule) -> Self {
        let (overlap, job) = (overlap(schedule.overlap()), schedule.job.unwrap_or_default());
        let (payload, content_type) = payload(&job);
        Self {
            name: schedule.name,
            cron: (!schedule.cron.is_empty()).then_some(schedule.cron),
            every: duration_from_proto(schedule.every),
            zone: schedule.zone,
            starts_at: time(schedule.starts_at),
            ends_at: time(schedule.ends_at),
            jitter: duration_from_proto(schedule.jitter),
            except: schedule.except,
            overlap: overlap.to_owned(),
            catch_up: catch_up(schedule.catch_up.unwrap_or_default()),
            kind: job.kind.clone(),
            queue: job.queue.clone(),
            job: job.into(),
            payload,
            content_type,
            paused: schedule.paused,
            note: schedule.note,
            created_at: time(schedule.created_at),
            next: time(schedule.next),
            live: schedule.live,
            waiting: schedule.waiting,
            ticks: schedule.ticks.into_iter().map(TickInfo::from).collect(),
            last_run: schedule.last_run.map(|run| FinishedRun {
                job_id: run.job_id,
                state: JobState::from_proto(run.state),
                at: time(run.at),
            }),
        }
    }
}

impl From<v1::ScheduleTick> for TickInfo {
    fn from(tick: v1::ScheduleTick) -> Self {
        use v1::schedule_tick::{Cause, Outcome};
        Self {
            outcome: match tick.outcome() {
                Outcome::Fired => "fired",
                Outcome::Missed => "missed",
                Outcome::Overlapped => "overlapped",
                Outcome::Replaced => "replaced",
                Outcome::Paused => "paused",
                Outcome::Refused => "refused",
                Outcome::Unspecified => "unknown",
            },
            cause: match tick.cause() {
                Cause::Unspecified => "tick",
                Cause::Trigger => "trigger",
                Cause::Backfill => "backfill",
            },
            instant: time(tick.instant),
            last: time(tick.last),
            count: tick.count,
            decided_at: time(tick.decided_at),
            reason: tick.reason,
            job: (!tick.job_id.is_empty()).then_some(tick.job_id),
            job_state: (tick.job_state != 0).then(|| JobState::from_proto(tick.job_state)),
        }
    }
}

fn overlap(policy: v1::OverlapPolicy) -> &'static str {
    match policy {
        v1::OverlapPolicy::Unspecified | v1::OverlapPolicy::Skip => "skip",
        v1::OverlapPolicy::BufferOne => "buffer-one",
        v1::OverlapPolicy::BufferAll => "buffer-all",
        v1::OverlapPolicy::CancelRunning => "cancel-running",
        v1::OverlapPolicy::Allow => "allow",
    }
}

fn catch_up(catch_up: v1::CatchUp) -> String {
    use v1::catch_up::Policy;
    match catch_up.policy() {
        Policy::None => "none".to_owned(),
        Policy::All => format!("all:{}", catch_up.max),
        Policy::Unspecified | Policy::Last => {
            let seconds = duration_from_proto(catch_up.within).unwrap_or_default().as_secs();
            match seconds {
                hours if hours > 0 && hours % 3_600 == 0 => format!("last:{}h", hours / 3_600),
                minutes if minutes > 0 && minutes % 60 == 0 => format!("last:{}m", minutes / 60),
                seconds => format!("last:{seconds}s"),
            }
        }
    }
}

fn duration_from_proto(length: Option<prost_types::Duration>) -> Option<Duration> {
    length.and_then(|length| length.try_into().ok())
}

// serde's `serialize_with` requires this signature.
#[allow(clippy::ref_option)]
fn millis<S: Serializer>(length: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    match length {
        Some(length) => serializer.serialize_u64(u64::try_from(length.as_millis()).unwrap_or(u64::MAX)),
        None => serializer.serialize_none(),
    }
}
