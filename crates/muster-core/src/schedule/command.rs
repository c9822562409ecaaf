//! Commands for schedules.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::row::{Day, ScheduleId, ScheduleSpec};
use crate::jobs::job::JobSpec;
use crate::protocol::command::Command;
use crate::protocol::ids::{LogIndex, Name, Timestamp};

/// A command about schedules. All but [`ScheduleCommand::Advance`] and [`ScheduleCommand::SetZones`] come from the API, for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleCommand {
    /// Makes a schedule, or describes one anew. Refused beyond the tenant's quota, and if a calendar that it names is not there.
    Set {
        /// Its name; the tenant is that of its job.
        name: Name,
        /// All of it.
        spec: Arc<ScheduleSpec>,
        /// Refuse one that exists; false: refuse one that does not.
        create: bool,
    },
    /// Removes a schedule. Its jobs go on. A success also when it is not there.
    Delete {
        /// Owner.
        tenant: Name,
        /// Its name.
        name: Name,
    },
    /// Lets a schedule rest, or go on.
    Pause {
        /// Owner.
        tenant: Name,
        /// Its name.
        name: Name,
        /// Rest or go on.
        paused: bool,
        /// Why, for the next operator.
        note: Name,
    },
    /// Enqueues its job now, whatever else runs.
    Trigger {
        /// Owner.
        tenant: Name,
        /// Its name.
        name: Name,
    },
    /// Runs ticks of the past, oldest first, one after the other unless runs may overlap. What had run runs again.
    Backfill {
        /// Owner.
        tenant: Name,
        /// Its name.
        name: Name,
        /// Their instants, as a node with the zone rules in force worked them out; at most 1,000.
        instants: Vec<Timestamp>,
    },
    /// Makes a calendar, or replaces its days.
    SetCalendar {
        /// Owner.
        tenant: Name,
        /// Its name.
        name: Name,
        /// In ascending order.
        days: Arc<[Day]>,
    },
    /// Removes a calendar. Refused while schedules name it; a success when it is not there.
    DeleteCalendar {
        /// Owner.
        tenant: Name,
        /// Its name.
        name: Name,
    },
    /// Schedules whose time has come. By the leader, which alone knows zones and patterns.
    Advance(Vec<Advance>),
    /// The leader has these zone rules, newer than those in force: all next instants are to be worked out anew. Older ones change nothing.
    SetZones {
        /// As the zone database calls itself, e.g. `2026a`.
        rules: Name,
    },
    /// Drops the backfill runs that have not been enqueued yet, and replies with their number. Proposed by the API for an operator.
    StopBackfill {
        /// The owning tenant.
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
    /// The job that a schedule is to make, if it is described here.
    pub(crate) fn template(&self) -> &[JobSpec] {
        match self {
            Self::Set { spec, .. } => std::slice::from_ref(&spec.job),
            _ => &[],
        }
    }

    /// About how many bytes its lists take.
    pub(crate) fn list_bytes(&self) -> usize {
        match self {
            Self::Backfill { instants, .. } => 8 * instants.len(),
            Self::SetCalendar { days, .. } => 4 * days.len(),
            Self::Advance(found) => found.iter().map(|found| 48 + 8 * found.run.len()).sum(),
            _ => 0,
        }
    }
}

/// What a leader found of one schedule. It counts only if the schedule is still as the leader saw it, so each instant is taken once, whoever
/// else leads meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    /// The schedule.
    pub schedule: ScheduleId,
    /// Its revision, as it was seen.
    pub revision: LogIndex,
    /// Up to where its instants were decided, as it was seen.
    pub done: Timestamp,
    /// First and last of the instants after that which are not to run any more.
    pub missed: Option<(Timestamp, Timestamp)>,
    /// Instants after those that are to run now, in order.
    pub run: Vec<Timestamp>,
    /// The next one; [`super::NEVER`]: there is none; 0: this leader cannot tell, look again soon.
    pub next: Timestamp,
}
