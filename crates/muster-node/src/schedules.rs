//! Advances due cron and interval schedules on the leader. The state machine accepts each scheduled time only once.

use std::time::Duration;

use muster_core::{Command, Core, DueSchedule, ScheduleCommand, Timestamp};
use tokio::time::Instant;

use crate::consensus::read;
use crate::context::Context;
use crate::scheduler::propose;

/// Maximum number of due schedules that the leader advances in one command.
const SCHEDULES_MAX: usize = 500;
/// The memory of the jobs loaded since the last checkpoint above which the ticks of a burst wait for `BURST_PAUSE`.
const LOADED_MAX: u64 = 8 << 20;
const BURST_PAUSE: Duration = Duration::from_millis(60);
/// Maximum number of scheduled job runs that the leader proposes in one command. The last schedule in the command may
/// exceed it.
const RUNS_MAX: usize = 1_000;

/// Returns when the leader must next fire a timer or schedule. That is immediately if its time zone rules are newer
/// than those with which the schedules were computed.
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

/// The timers and schedules that the leader must fire now.
struct Due {
    /// True if any timer of the state machine, such as a job's delay or timeout, is due.
    timers: bool,
    newer_zones: bool,
    time_of_day: Timestamp,
    schedules: Vec<DueSchedule>,
}

/// Fires the timers and schedules that are due. Returns false if the caller should retry shortly.
pub(crate) async fn tick(context: &Context, term: u64, decided: Instant) -> bool {
    // A burst of cold timers would otherwise make `apply` wait for a checkpoint, which delays all tenants.
    let is_burst =
        |core: &Core| core.loaded_memory() > LOADED_MAX && core.first_timer().is_some_and(|due| due <= core.meta().now);
    if read(context.consensus.as_ref(), is_burst) == Some(true) {
        tokio::time::sleep(BURST_PAUSE).await;
    }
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
    // Propose concurrently, so that the commands share a log entry.
    let (timers, schedules) = futures::join!(timers, schedules);
    timers && schedules
}

/// Builds the command that advances the due schedules, or that first activates newer time zone rules. Returns `None` if
/// no schedule is due or the node has no disk space or memory for jobs. Each schedule's catch-up policy handles the
/// runs that are late as a result.
fn advance(context: &Context, due: &Due) -> Option<ScheduleCommand> {
    if due.newer_zones {
        let rules = muster_cron::rules();
        tracing::info!(
            rules,
            "time zone database updated; recalculating the next run of every schedule"
        );
        return Some(ScheduleCommand::SetZones { rules: rules.into() });
    }
    if due.schedules.is_empty() || !context.consensus.accepts_jobs() {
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
