//! Commands for schedules.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::row::{Day, ScheduleId, ScheduleSpec};
use crate::jobs::job::JobSpec;
use crate::protocol::command::Command;
use crate::protocol::ids::{LogIndex, Name, Timestamp};

/// A command that manages schedules. The API proposes all of them on behalf of users, except
/// [`ScheduleCommand::Advance`] and [`ScheduleCommand::SetZones`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleCommand {
    /// Creates or replaces a schedule. Rejected if the tenant's quota would be exceeded, or if a calendar in the spec
    /// does not exist.
    Set {
        /// The schedule's name. The schedule belongs to the tenant of its job.
        name: Name,
        /// The complete definition of the schedule.
        spec: Arc<ScheduleSpec>,
        /// If true, the command is rejected if the schedule exists. If false, it is rejected if the schedule does not
        /// exist.
        create: bool,
    },
    /// Deletes a schedule without affecting the jobs that it has created. Succeeds even if the schedule does not exist.
    Delete {
        /// The tenant that owns the schedule.
        tenant: Name,
        /// The schedule's name.
        name: Name,
    },
    /// Pauses or resumes a schedule.
    Pause {
        /// The tenant that owns the schedule.
        tenant: Name,
        /// The schedule's name.
        name: Name,
        /// True to pause the schedule, false to resume it.
        paused: bool,
        /// The reason for pausing, shown to other operators.
        note: Name,
    },
    /// Enqueues the schedule's job now, even if other runs are in progress.
    Trigger {
        /// The tenant that owns the schedule.
        tenant: Name,
        /// The schedule's name.
        name: Name,
    },
    /// Enqueues the schedule's job for past scheduled times, oldest first, and one at a time unless the schedule allows
    /// overlaps. Times that have already run are run again.
    Backfill {
        /// The tenant that owns the schedule.
        tenant: Name,
        /// The schedule's name.
        name: Name,
        /// The past scheduled times to run, computed by a node that has the active time zone rules. At most 1,000.
        instants: Vec<Timestamp>,
    },
    /// Creates a calendar (a named set of days that schedules can skip), or replaces its days.
    SetCalendar {
        /// The tenant that owns the calendar.
        tenant: Name,
        /// The calendar's name.
        name: Name,
        /// The days that schedules using this calendar skip, in ascending order.
        days: Arc<[Day]>,
    },
    /// Deletes a calendar. Rejected while a schedule uses it. Succeeds even if the calendar does not exist.
    DeleteCalendar {
        /// The tenant that owns the calendar.
        tenant: Name,
        /// The calendar's name.
        name: Name,
    },
    /// Runs the scheduled times that are due, and stores the next time of each of those schedules. Proposed by the
    /// leader, because the core does not evaluate time zones or cron patterns.
    Advance(Vec<Advance>),
    /// Activates the leader's newer time zone rules, so that the next scheduled times that depend on them are
    /// recomputed. Older rules are ignored.
    SetZones {
        /// The version of the time zone database, such as `2026a`.
        rules: Name,
    },
    /// Drops the runs for past scheduled times that a backfill has not enqueued yet, and replies with their number.
    /// Proposed by the API for an operator.
    StopBackfill {
        /// The tenant that owns the schedule.
        tenant: Name,
        /// The schedule's name.
        name: Name,
    },
}

impl From<ScheduleCommand> for Command {
    fn from(command: ScheduleCommand) -> Self {
        Self::Schedule(Box::new(command))
    }
}

impl ScheduleCommand {
    /// Returns the schedule's job template, if the command contains one.
    pub(crate) fn template(&self) -> &[JobSpec] {
        match self {
            Self::Set { spec, .. } => std::slice::from_ref(&spec.job),
            _ => &[],
        }
    }

    /// Returns the approximate size in bytes of the lists of times and days that the command contains.
    pub(crate) fn list_bytes(&self) -> usize {
        match self {
            Self::Backfill { instants, .. } => 8 * instants.len(),
            Self::SetCalendar { days, .. } => 4 * days.len(),
            Self::Advance(found) => found.iter().map(|found| 48 + 8 * found.run.len()).sum(),
            _ => 0,
        }
    }
}

/// The due and next scheduled times (ticks) that a leader computed for one schedule. They are applied only if the
/// schedule is unchanged since the leader read it, so each tick is processed once, even across leader changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    /// The schedule for which the leader computed these times.
    pub schedule: ScheduleId,
    /// The schedule's revision when the leader read it.
    pub revision: LogIndex,
    /// The time up to which the schedule's ticks (scheduled times) had been processed when the leader read it.
    pub done: Timestamp,
    /// The first and last of the scheduled times after `done` that were missed and will not run.
    pub missed: Option<(Timestamp, Timestamp)>,
    /// The due scheduled times that should run now, in order. They follow any missed times.
    pub run: Vec<Timestamp>,
    /// The schedule's next scheduled time. [`super::NEVER`] means that there is none. 0 means that this leader cannot
    /// compute it, and that the schedule should be checked again soon.
    pub next: Timestamp,
}
