//! What the cluster tells of schedules.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use serde::{Serialize, Serializer};

use crate::jobs::states::JobState;
use crate::jobs::views::{NextJob, rfc3339, time};
use crate::schedules::payload;

/// A schedule, and where it stands. Times serialise as RFC 3339 text and lengths in milliseconds; the payload is left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ScheduleInfo {
    /// Name.
    pub name: String,
    /// Its pattern, or `None` if it has an interval.
    pub cron: Option<String>,
    /// Its interval.
    #[serde(rename = "every_ms", serialize_with = "millis")]
    pub every: Option<Duration>,
    /// The zone whose clocks the pattern means.
    pub zone: String,
    /// No tick before.
    #[serde(serialize_with = "rfc3339")]
    pub starts_at: Option<SystemTime>,
    /// No tick then or later.
    #[serde(serialize_with = "rfc3339")]
    pub ends_at: Option<SystemTime>,
    /// Each tick runs later by a time below this.
    #[serde(rename = "jitter_ms", serialize_with = "millis")]
    pub jitter: Option<Duration>,
    /// Calendars on whose days it does not tick.
    pub except: Vec<String>,
    /// What becomes of a tick while an earlier run has not ended: `skip`, `buffer-one`, `buffer-all`, `cancel-running` or `allow`.
    pub overlap: String,
    /// Which missed ticks run late: `none`, `last:1h` or `all:10`.
    pub catch_up: String,
    /// Handler of its jobs.
    pub kind: String,
    /// Their queue.
    pub queue: String,
    /// Their payload; empty in lists.
    #[serde(skip)]
    pub payload: Bytes,
    /// Its media type.
    pub content_type: String,
    /// Its jobs, with all their options.
    pub job: NextJob,
    /// It does not tick.
    pub paused: bool,
    /// Why.
    pub note: String,
    /// When it was made.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// When it runs next.
    #[serde(serialize_with = "rfc3339")]
    pub next: Option<SystemTime>,
    /// Jobs that have not ended; none if runs may overlap.
    pub live: Vec<String>,
    /// Runs that wait for those.
    pub waiting: u32,
    /// What became of its last ticks, the latest first; empty in lists.
    pub ticks: Vec<TickInfo>,
}

/// A tick, or several in a row that came to the same without a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TickInfo {
    /// Its instant; of several the first.
    #[serde(serialize_with = "rfc3339")]
    pub instant: Option<SystemTime>,
    /// Of several the last.
    #[serde(serialize_with = "rfc3339")]
    pub last: Option<SystemTime>,
    /// How many; 0: nobody counted.
    pub count: u32,
    /// When it was decided.
    #[serde(serialize_with = "rfc3339")]
    pub decided_at: Option<SystemTime>,
    /// `fired`, `missed`, `overlapped`, `replaced`, `paused` or `refused`.
    pub outcome: &'static str,
    /// `tick`, `trigger` or `backfill`.
    pub cause: &'static str,
    /// Why its job was refused.
    pub reason: String,
    /// Its job.
    pub job: Option<String>,
    /// The state of that, as long as it is known.
    pub job_state: Option<JobState>,
}

/// What came of [`crate::Client::put_schedule`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ScheduleChange {
    /// As it is from now on, or would be.
    pub schedule: ScheduleInfo,
    /// It was not there before.
    pub created: bool,
    /// What is another now, e.g. `cron`.
    pub changed: Vec<String>,
}

/// An instant of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PreviewedInstant {
    /// When.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
    /// As the clocks of the schedule's zone show it.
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
            every: span(schedule.every),
            zone: schedule.zone,
            starts_at: time(schedule.starts_at),
            ends_at: time(schedule.ends_at),
            jitter: span(schedule.jitter),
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
            let seconds = span(catch_up.within).unwrap_or_default().as_secs();
            match seconds {
                hours if hours > 0 && hours % 3_600 == 0 => format!("last:{}h", hours / 3_600),
                minutes if minutes > 0 && minutes % 60 == 0 => format!("last:{}m", minutes / 60),
                seconds => format!("last:{seconds}s"),
            }
        }
    }
}

fn span(length: Option<prost_types::Duration>) -> Option<Duration> {
    length.and_then(|length| length.try_into().ok())
}

// The signature is serde's.
#[allow(clippy::ref_option)]
fn millis<S: Serializer>(length: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    match length {
        Some(length) => serializer.serialize_u64(u64::try_from(length.as_millis()).unwrap_or(u64::MAX)),
        None => serializer.serialize_none(),
    }
}
