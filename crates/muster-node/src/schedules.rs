//! Computes due and next ticks on the leader. `apply` accepts each tick once.

use muster_core::{Command, Core, DueSchedule, ScheduleCommand, Timestamp};
use tokio::time::Instant;

use crate::consensus::read;
use crate::context::Context;
use crate::scheduler::propose;

/// Schedules in one command.
const SCHEDULES_MAX: usize = 500;
/// Runs in one command, beyond those of the last schedule.
const RUNS_MAX: usize = 1_000;

/// When the leader has something to do: at once if it has newer zone rules than those in force.
pub(crate) fn next_wake(core: &Core) -> Option<Timestamp> {
    if has_newer_zones(core) {
        Some(0)
    } else {
        core.next_wake()
    }
}

fn has_newer_zones(core: &Core) -> bool {
    core.schedules() > 0 && &**core.zone_rules() < muster_cron::rules()
}

/// What is due of the state.
struct Due {
    /// Timers.
    timers: bool,
    newer_zones: bool,
    time_of_day: Timestamp,
    schedules: Vec<DueSchedule>,
}

/// Lets timers and schedules fire that are due. False: try again in a moment.
pub(crate) async fn tick(context: &Context, term: u64, decided: Instant) -> bool {
    let clock = context.consensus.clock();
    let due = read(context.consensus.as_ref(), |core| {
        let now = clock.max(core.meta().now);
        let time_of_day = now.saturating_add_signed(core.clock_offset());
        Due {
            timers: core.next_due().is_some_and(|due| due <= now),
            newer_zones: has_newer_zones(core),
            time_of_day,
            schedules: core.due_schedules(time_of_day, SCHEDULES_MAX),
        }
    });
    let Some(due) = due else { return false };
    let timers = async { !due.timers || propose(context, term, Command::Tick, decided).await };
    let schedules = async {
        match advance(context, &due) {
            None => due.schedules.is_empty(),
            Some(command) => propose(context, term, command.into(), decided).await,
        }
    };
    // Together, so that they share an entry.
    let (timers, schedules) = futures::join!(timers, schedules);
    timers && schedules
}

/// `None`: nothing is due, or there is no room for jobs. What comes late by that is for each schedule to decide.
fn advance(context: &Context, due: &Due) -> Option<ScheduleCommand> {
    if due.newer_zones {
        let rules = muster_cron::rules();
        tracing::info!(
            rules,
            "time zone database updated; recalculating the next run of every schedule"
        );
        return Some(ScheduleCommand::SetZones { rules: rules.into() });
    }
    if due.schedules.is_empty() || !context.consensus.takes_jobs() {
        return None;
    }
    let mut runs = 0;
    let found = due.schedules.iter().map_while(|schedule| {
        if runs > RUNS_MAX {
            return None;
        }
        let found = muster_cron::advance(schedule, due.time_of_day);
        runs += found.run.len();
        Some(found)
    });
    Some(ScheduleCommand::Advance(found.collect()))
}
