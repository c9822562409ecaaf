//! Schedule specifications and their stored form.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use crate::jobs::job::{JobSpec, JobState};
use crate::protocol::ids::{JobId, LogIndex, Millis, Name, TenantId, Timestamp};

/// Id of a schedule. Ids are never reused, so a schedule that is deleted and recreated under the same name gets a new
/// id.
pub type ScheduleId = u64;

/// A local calendar date, as the number of days since 1970-01-01.
pub type Day = i32;

/// A scheduled run counts as on time if it is at most this late. This allows for a leader election or a restart of the
/// nodes.
pub const LATE: Millis = 60_000;

/// A time that is never reached, used when a schedule has no next run.
pub const NEVER: Timestamp = Timestamp::MAX;

/// The metadata key that holds the name of a job's schedule.
pub const SCHEDULE_KEY: &str = "muster-schedule";
/// The metadata key that holds the time for which a schedule created the job, in RFC 3339 format.
pub const SCHEDULED_FOR_KEY: &str = "muster-scheduled-for";

/// When a schedule runs: by cron pattern or at a fixed interval. The times are computed by the leader (`muster-cron`),
/// not by the core.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Timing {
    /// The schedule runs at the times that match a cron pattern.
    Cron {
        /// The cron pattern: five fields, or six with seconds first.
        pattern: Name,
        /// Selects how the pattern's handling of daylight-saving changes is chosen. If true, it depends on the times
        /// that the pattern matches. Patterns stored before [`crate::THIRD_RELEASE`] have false, and the spelling of
        /// their hour field decides until they are edited.
        rule_by_times: bool,
    },
    /// The schedule runs at a fixed interval, counted from its start, or from the Unix epoch if it has no start.
    Every {
        /// The interval between the schedule's runs.
        period: Millis,
    },
}

/// The policy for a scheduled run that is due while an earlier run of the same schedule has not finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Overlap {
    /// The new run is skipped if an earlier run has not finished.
    #[default]
    Skip = 0,
    /// The new run starts after the earlier run has finished. While one run is waiting, further runs are skipped.
    BufferOne = 1,
    /// Every scheduled run takes place, one at a time.
    BufferAll = 2,
    /// The earlier run is cancelled, and the new run starts once it has finished.
    CancelRunning = 3,
    /// The new run starts even if an earlier run has not finished.
    Allow = 4,
}

/// The policy for scheduled runs that could not start on time, because there was no leader or no capacity for their
/// jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatchUp {
    /// Missed runs are skipped.
    None,
    /// Only the most recent missed run is made up, unless it is older than `within` or a later run starts on time.
    Last {
        /// The maximum time by which the missed run may be late.
        within: Millis,
    },
    /// The most recent missed runs are made up, oldest first.
    All {
        /// The maximum number of missed runs to make up.
        max: u32,
    },
}

impl Default for CatchUp {
    fn default() -> Self {
        Self::Last { within: 3_600_000 }
    }
}

/// The definition of a schedule, as provided by its user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSpec {
    /// The cron pattern or interval that determines when the schedule runs.
    pub timing: Timing,
    /// The IANA time zone in which the pattern and the calendars are interpreted.
    pub zone: Name,
    /// The wall-clock time before which the schedule does not run, or 0 to start when the schedule is created.
    pub starts_at: Timestamp,
    /// The wall-clock time from which the schedule no longer runs, or 0 for no end.
    pub ends_at: Timestamp,
    /// The exclusive upper bound of the delay that is added to each scheduled time. The delay is derived from the
    /// schedule's id and that time.
    pub jitter: Millis,
    /// The names of the tenant's calendars on whose days the schedule does not run.
    pub except: Vec<Name>,
    /// The policy for a run that is due while an earlier run has not finished.
    pub overlap: Overlap,
    /// The policy for scheduled runs that were missed, for example during an outage.
    pub catch_up: CatchUp,
    /// The template for the job that each run of the schedule enqueues. Its id is ignored.
    pub job: JobSpec,
}

/// The stored form of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRow {
    /// The schedule's id.
    pub id: ScheduleId,
    /// The tenant that owns the schedule.
    pub tenant: TenantId,
    /// The schedule's name.
    pub name: Name,
    /// The current definition. It is shared, so that the leader can read it without copying the payload.
    pub spec: Arc<ScheduleSpec>,
    /// When the schedule was created, in replicated time.
    pub created_at: Timestamp,
    /// The log index of the last change that could affect the scheduled times. Times that a leader computed for an
    /// earlier revision are ignored.
    pub revision: LogIndex,
    /// The reason for the pause, if the schedule is paused.
    pub paused: Option<Name>,
}

impl ScheduleRow {
    /// Returns when the run that is scheduled for `instant` is due, including its jitter.
    pub fn due(&self, instant: Timestamp) -> Timestamp {
        let jitter = self.spec.jitter;
        if jitter == 0 {
            return instant;
        }
        instant.saturating_add(xxh3_64_with_seed(&instant.to_le_bytes(), self.id) % jitter)
    }
}

/// The reason why a schedule ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Cause {
    /// One of the schedule's regular times was due.
    Tick = 0,
    /// A user triggered the schedule manually.
    Trigger = 1,
    /// A user requested runs for past scheduled times (a backfill).
    Backfill = 2,
}

/// A run of a schedule that is waiting to be enqueued or has not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledRun {
    /// The scheduled time of the run.
    pub instant: Timestamp,
    /// The id of the run's job.
    pub job: JobId,
    /// Whether the run is for a regular scheduled time, a manual trigger or a backfill.
    pub cause: Cause,
}

/// Returns the id of a job that a schedule creates. `nth` distinguishes runs with the same scheduled time; for a
/// regular run, it is [`TicksRow::set_back`].
pub fn scheduled_job(schedule: ScheduleId, instant: Timestamp, nth: u64) -> JobId {
    // None of the inputs is used as the seed: with such a short input, a difference in the seed can cancel out the same
    // difference in the bytes.
    let random = xxh3_128([schedule, instant, nth].map(u64::to_le_bytes).as_flattened());
    // UUID version 7 (RFC 9562): 48 bits of time, then random bits with 4 version bits and 2 variant bits among them.
    let (version, variant) = (0x7_u128 << 76, 0x2_u128 << 62);
    let free = (u128::MAX >> 48) & !(0xf_u128 << 76) & !(0x3_u128 << 62);
    JobId((u128::from(instant) << 80) | version | variant | (random & free))
}

/// The outcome of one scheduled time (tick) of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TickOutcome {
    /// The schedule enqueued this job.
    Fired(JobId),
    /// The scheduled time was missed: there was no leader or no capacity in time, and the catch-up policy did not run
    /// it late.
    Missed,
    /// The scheduled run was skipped because an earlier run had not finished.
    Overlapped,
    /// The scheduled run was waiting for an earlier run when a later one replaced it.
    Replaced,
    /// The scheduled run was skipped because the schedule was paused.
    Paused,
    /// The schedule's job was rejected for this reason.
    Refused(Name),
}

/// The outcome of one scheduled time (tick) of a schedule, or of consecutive ticks that had the same outcome and
/// created no job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TickRecord {
    /// The first scheduled time that this record covers.
    pub instant: Timestamp,
    /// The last scheduled time that this record covers.
    pub last: Timestamp,
    /// The number of scheduled times that this record covers, or 0 if they were not counted.
    pub count: u32,
    /// The wall-clock time at which the outcome was decided.
    pub at: Timestamp,
    /// Whether these runs were for regular scheduled times, a manual trigger or a backfill.
    pub cause: Cause,
    /// Whether the schedule enqueued a job for these times, or why it did not.
    pub outcome: TickOutcome,
}

/// A finished job of a schedule, or the redrive of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedRun {
    /// The finished job that the schedule created, or its redrive.
    pub job: JobId,
    /// The job's final state.
    pub state: JobState,
    /// The wall-clock time at which the job finished.
    pub at: Timestamp,
}

/// The progress of a schedule: its next scheduled time (tick), its waiting and unfinished runs, and its recent
/// outcomes. All times are wall-clock times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicksRow {
    /// The id of the schedule whose progress this row stores.
    pub id: ScheduleId,
    /// The time up to which the schedule's ticks (scheduled times) have been processed.
    pub done: Timestamp,
    /// The schedule's next scheduled time. 0 means that the leader must compute it, and [`NEVER`] that there is none.
    pub next: Timestamp,
    /// When the leader must next process the schedule, or [`NEVER`] if nothing is pending.
    pub due: Timestamp,
    /// The schedule's runs that are waiting to be enqueued, in the order in which they will run.
    pub waiting: VecDeque<ScheduledRun>,
    /// The schedule's runs whose jobs have been enqueued and have not finished. They are not tracked if the schedule
    /// allows overlaps.
    pub live: Vec<ScheduledRun>,
    /// The outcomes of the schedule's most recent scheduled times, oldest first.
    pub records: VecDeque<TickRecord>,
    /// A nonce that gives the schedule's jobs new ids after the clock was set back by hours and the same scheduled
    /// times occur again, or 0 if that never happened.
    pub set_back: u64,
    /// The schedule's run that finished most recently. Recorded from [`crate::THIRD_RELEASE`] on.
    pub last_run: Option<FinishedRun>,
}

/// A calendar: a named set of days on which the schedules that refer to it do not run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CalendarRow {
    /// The tenant that owns the calendar.
    pub tenant: TenantId,
    /// The calendar's name.
    pub name: Name,
    /// The days that schedules using this calendar skip, in ascending order.
    pub days: Arc<[Day]>,
}

/// Formats a time as RFC 3339 in UTC, such as `2026-01-31T08:00:00Z`.
pub fn instant_text(instant: Timestamp) -> String {
    let (seconds, millis) = (instant / 1_000, instant % 1_000);
    let (days, of_day) = (seconds / 86_400, seconds % 86_400);
    // Howard Hinnant, "chrono-compatible low-level date algorithms": years begin in March, so that leap days come last.
    let shifted = days + 719_468;
    let (era, of_era) = (shifted / 146_097, shifted % 146_097);
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let from_march = (5 * of_year + 2) / 153;
    let day = of_year - (153 * from_march + 2) / 5 + 1;
    let month = if from_march < 10 {
        from_march + 3
    } else {
        from_march - 9
    };
    let year = year_of_era + era * 400 + u64::from(month <= 2);
    let (hour, minute, second) = (of_day / 3_600, of_day / 60 % 60, of_day % 60);
    let date = format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}");
    if millis == 0 {
        format!("{date}Z")
    } else {
        format!("{date}.{millis:03}Z")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_as_rfc_3339() {
        for (instant, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399_000, "2000-02-28T23:59:59Z"),
            (951_782_400_007, "2000-02-29T00:00:00.007Z"),
            (1_798_761_599_000, "2026-12-31T23:59:59Z"),
            (4_102_444_800_000, "2100-01-01T00:00:00Z"),
        ] {
            assert_eq!(instant_text(instant), text);
        }
    }

    #[test]
    fn job_id_is_derived_from_schedule_and_tick_time() {
        let at = 1_798_761_599_000;
        let id = scheduled_job(7, at, 0);
        assert_eq!(id, scheduled_job(7, at, 0));
        assert_eq!(id.minted_at(), Some(at));
        assert_eq!((id.0 >> 62) & 3, 2, "the variant of RFC 9562");
        let others = [
            scheduled_job(8, at, 0),
            scheduled_job(7, at + 1, 0),
            scheduled_job(7, at, 1),
        ];
        assert!(others.iter().all(|other| *other != id));
    }
}
