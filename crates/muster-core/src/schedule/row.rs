//! Schedule specifications and their stored form.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use crate::jobs::job::{JobSpec, JobState};
use crate::protocol::ids::{JobId, LogIndex, Millis, Name, TenantId, Timestamp};

/// Identity of a schedule: never reused, so one that is deleted and made again under its old name is another one.
pub type ScheduleId = u64;

/// Days since 1970-01-01, as a calendar on the wall counts them.
pub type Day = i32;

/// A tick runs in time if it is no later than this: so long it may take to elect a leader, or to start the nodes again.
pub const LATE: Millis = 60_000;

/// An instant that never comes.
pub const NEVER: Timestamp = Timestamp::MAX;

/// Key of a job's metadata that has the name of its schedule.
pub const SCHEDULE_KEY: &str = "muster-schedule";
/// Key of a job's metadata that has the instant for which its schedule made it, as RFC 3339.
pub const SCHEDULED_FOR_KEY: &str = "muster-scheduled-for";

/// When a schedule ticks. Only a leader works the instants out (`muster-cron`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Timing {
    /// At the times of a cron pattern.
    Cron {
        /// Five fields, or six with seconds first.
        pattern: Name,
        /// Selects the daylight-saving rule. If true, the rule depends on the times that the pattern matches. Patterns stored
        /// before [`crate::THIRD_RELEASE`] have false, and the spelling of their hour field decides until they are edited.
        rule_by_times: bool,
    },
    /// Again and again after the same time, counted from the start of the schedule, or else from the Unix epoch.
    Every {
        /// The time between two ticks.
        period: Millis,
    },
}

/// What becomes of a tick while an earlier run of the schedule has not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Overlap {
    /// It is skipped.
    #[default]
    Skip = 0,
    /// It runs after the earlier one. While one waits, others are skipped.
    BufferOne = 1,
    /// All run, one after the other.
    BufferAll = 2,
    /// The earlier run is cancelled, and the tick runs once that has ended.
    CancelRunning = 3,
    /// It runs at the same time.
    Allow = 4,
}

/// Which ticks run late that nobody could let run in time: no leader was there, or no room for jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatchUp {
    /// None of them.
    None,
    /// The last one, if it is no older than this and no later one runs in time.
    Last {
        /// How late it may be.
        within: Millis,
    },
    /// The last ones, oldest first.
    All {
        /// So many at most.
        max: u32,
    },
}

impl Default for CatchUp {
    fn default() -> Self {
        Self::Last { within: 3_600_000 }
    }
}

/// A schedule as people describe it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSpec {
    /// When it ticks.
    pub timing: Timing,
    /// The IANA zone whose clocks the pattern and the calendars mean.
    pub zone: Name,
    /// No tick before this time of day; 0: from its creation on.
    pub starts_at: Timestamp,
    /// No tick at this time of day or later; 0: it does not end.
    pub ends_at: Timestamp,
    /// Each tick runs later by a time below this, which follows from schedule and instant.
    pub jitter: Millis,
    /// Calendars of the tenant on whose days it does not tick.
    pub except: Vec<Name>,
    /// What becomes of a tick while an earlier run has not ended.
    pub overlap: Overlap,
    /// Which missed ticks run late.
    pub catch_up: CatchUp,
    /// What each tick enqueues. Its id is not used.
    pub job: JobSpec,
}

/// A schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRow {
    /// Identity.
    pub id: ScheduleId,
    /// Owner.
    pub tenant: TenantId,
    /// What people call it.
    pub name: Name,
    /// As it was described last. Shared, so that the leader reads it without copying the payload.
    pub spec: Arc<ScheduleSpec>,
    /// In replicated time.
    pub created_at: Timestamp,
    /// Log index of the last change that may bring other instants: what a leader worked out before does not count.
    pub revision: LogIndex,
    /// It does not tick, and why.
    pub paused: Option<Name>,
}

impl ScheduleRow {
    /// When the tick of an instant runs: up to the jitter later.
    pub fn due(&self, instant: Timestamp) -> Timestamp {
        let jitter = self.spec.jitter;
        if jitter == 0 {
            return instant;
        }
        instant.saturating_add(xxh3_64_with_seed(&instant.to_le_bytes(), self.id) % jitter)
    }
}

/// Why there is a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Cause {
    /// The time had come.
    Tick = 0,
    /// Somebody asked for it now.
    Trigger = 1,
    /// Somebody asked for what lies in the past.
    Backfill = 2,
}

/// A run that waits for an earlier one, or has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledRun {
    /// For which instant.
    pub instant: Timestamp,
    /// Its job.
    pub job: JobId,
    /// Why.
    pub cause: Cause,
}

/// The id of a job that a schedule makes. `nth` tells runs for one instant apart; for a tick it is [`TicksRow::set_back`].
pub fn scheduled_job(schedule: ScheduleId, instant: Timestamp, nth: u64) -> JobId {
    // None of them as the seed: in so short an input, a difference of seeds undoes the same difference of bytes.
    let random = xxh3_128([schedule, instant, nth].map(u64::to_le_bytes).as_flattened());
    // UUID version 7 (RFC 9562): 48 bits of time, then 4 of version and 2 of variant among random ones.
    let (version, variant) = (0x7_u128 << 76, 0x2_u128 << 62);
    let free = (u128::MAX >> 48) & !(0xf_u128 << 76) & !(0x3_u128 << 62);
    JobId((u128::from(instant) << 80) | version | variant | (random & free))
}

/// What became of a tick.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TickOutcome {
    /// Its job was enqueued.
    Fired(JobId),
    /// No leader or no room for jobs was there in time, and it was not to run late.
    Missed,
    /// An earlier run had not ended.
    Overlapped,
    /// It waited for an earlier run, and a later tick took its place.
    Replaced,
    /// The schedule was paused.
    Paused,
    /// The job was refused: why.
    Refused(Name),
}

/// A tick, or several in a row that ended alike without a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TickRecord {
    /// The instant; of several the first.
    pub instant: Timestamp,
    /// The last instant.
    pub last: Timestamp,
    /// How many; 0: nobody counted.
    pub count: u32,
    /// When it was decided, by the time of day.
    pub at: Timestamp,
    /// Why it was to run.
    pub cause: Cause,
    /// What became of it.
    pub outcome: TickOutcome,
}

/// A finished job of a schedule, or the redrive of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedRun {
    /// The job.
    pub job: JobId,
    /// Its final state.
    pub state: JobState,
    /// The time of day at which it finished.
    pub at: Timestamp,
}

/// Where a schedule stands. All instants are times of day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicksRow {
    /// The schedule.
    pub id: ScheduleId,
    /// Instants up to this one are decided.
    pub done: Timestamp,
    /// The next instant; 0: a leader is to work it out; [`NEVER`]: there is none.
    pub next: Timestamp,
    /// When a leader is to look at it; [`NEVER`]: not by itself.
    pub due: Timestamp,
    /// Runs that wait for an earlier one, the next first.
    pub waiting: VecDeque<ScheduledRun>,
    /// Runs that have not ended, unless they may overlap.
    pub live: Vec<ScheduledRun>,
    /// What became of the last ticks, oldest first.
    pub records: VecDeque<TickRecord>,
    /// Tells its ticks from those for the same instants before the clock was last set back by hours; 0: it never was.
    pub set_back: u64,
    /// The run that finished most recently. Recorded from [`crate::THIRD_RELEASE`] on.
    pub last_run: Option<FinishedRun>,
}

/// Days on which schedules do not tick.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CalendarRow {
    /// Owner.
    pub tenant: TenantId,
    /// What people call it.
    pub name: Name,
    /// In ascending order.
    pub days: Arc<[Day]>,
}

/// An instant as RFC 3339 in UTC, e.g. `2026-01-31T08:00:00Z`.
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
    fn instants_are_written_as_people_do() {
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
    fn the_job_of_a_tick_follows_from_schedule_and_instant() {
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
