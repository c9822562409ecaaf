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
    /// Runs past ticks, oldest first, and one at a time unless the schedule allows overlaps. Ticks that have already
    /// run are run again.
    Backfill {
        /// The tenant that owns the schedule.
        tenant: Name,
        /// The schedule's name.
        name: Name,
        /// The tick times, computed by a node that has the active time zone rules. At most 1,000.
        instants: Vec<Timestamp>,
    },
    /// Creates a calendar, or replaces its days.
    SetCalendar {
        /// The tenant that owns the calendar.
        tenant: Name,
        /// The calendar's name.
        name: Name,
        /// The calendar's days, in ascending order.
        days: Arc<[Day]>,
    },
    /// Deletes a calendar. Rejected while a schedule uses it. Succeeds even if the calendar does not exist.
    DeleteCalendar {
        /// The tenant that owns the calendar.
        tenant: Name,
        /// The calendar's name.
        name: Name,
    },
    /// Advances the schedules that are due. Proposed by the leader, because the core does not evaluate time zones or
    /// cron patterns.
    Advance(Vec<Advance>),
    /// Activates the leader's newer time zone rules, so that the next ticks that depend on them are recomputed. Older
    /// rules are ignored.
    SetZones {
        /// The version of the time zone database, such as `2026a`.
        rules: Name,
    },
    /// Drops the backfill runs that have not been enqueued yet, and replies with their number. Proposed by the API for an operator.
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

    /// Returns the approximate size of the command's lists in bytes.
    pub(crate) fn list_bytes(&self) -> usize {
        match self {
            Self::Backfill { instants, .. } => 8 * instants.len(),
            Self::SetCalendar { days, .. } => 4 * days.len(),
            Self::Advance(found) => found.iter().map(|found| 48 + 8 * found.run.len()).sum(),
            _ => 0,
        }
    }
}

/// The ticks that a leader computed for one schedule. They are applied only if the schedule is unchanged since the
/// leader read it, so each tick is processed once, even across leader changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    /// The schedule.
    pub schedule: ScheduleId,
    /// The schedule's revision when the leader read it.
    pub revision: LogIndex,
    /// The time up to which ticks had been processed when the leader read the schedule.
    pub done: Timestamp,
    /// The first and last of the ticks after `done` that were missed and will not run.
    pub missed: Option<(Timestamp, Timestamp)>,
    /// The ticks after the missed ones that should run now, in order.
    pub run: Vec<Timestamp>,
    /// The next tick. [`super::NEVER`] means that there is none. 0 means that this leader cannot compute it, and that
    /// the schedule should be checked again soon.
    pub next: Timestamp,
}
