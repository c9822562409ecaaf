//! Simulated schedules. They exist from the first log entry, and are deleted before the run waits for all jobs to
//! finish.

use std::sync::Arc;

use muster_core::{CatchUp, Command, JobId, Name, Overlap, ScheduleCommand, ScheduleSpec, Timing};

use crate::sim::profile::{PROFILE, TENANTS};
use crate::sim::world::{Origin, World};

/// The interval of the simulated schedules. It is the shortest one allowed, because most runs last only a few seconds.
pub(super) const PERIOD_MS: u64 = 1_000;
const SCHEDULES: [(&str, Overlap, u64); 3] = [
    ("skips", Overlap::Skip, 0),
    ("overlaps", Overlap::Allow, 300),
    ("cancels", Overlap::CancelRunning, 0),
];

fn spec(overlap: Overlap, jitter: u64) -> ScheduleSpec {
    ScheduleSpec {
        timing: Timing::Every { period: PERIOD_MS },
        zone: "UTC".into(),
        starts_at: 0,
        ends_at: 0,
        jitter,
        except: Vec::new(),
        overlap,
        catch_up: CatchUp::default(),
        job: PROFILE.plain(TENANTS[0], JobId(0)),
    }
}

fn internal(command: ScheduleCommand) -> (Command, Origin) {
    (command.into(), Origin::Internal)
}

/// Returns the commands that create the schedules in a new cluster.
pub(super) fn first() -> impl Iterator<Item = (Command, Origin)> {
    SCHEDULES.into_iter().map(|(schedule, overlap, jitter)| {
        let spec = Arc::new(spec(overlap, jitter));
        let create = true;
        internal(ScheduleCommand::Set {
            name: schedule.into(),
            spec,
            create,
        })
    })
}

impl World<'_> {
    /// Proposes the runs of the simulated schedules that are due. The proposal is sometimes duplicated, as if its
    /// outcome had been unknown.
    pub(super) fn tick_schedules(&mut self, leader: usize) {
        let core = &self.nodes[leader].core;
        let now = self.clock(leader).max(core.meta().now);
        let due = core.due_schedules(now.saturating_add_signed(core.clock_offset()), 100);
        if due.is_empty() {
            return;
        }
        let found: Vec<_> = due.iter().map(|due| muster_cron::advance(due, now)).collect();
        let times = 1 + usize::from(self.rng.percent(20));
        for _ in 0..times {
            self.append(vec![internal(ScheduleCommand::Advance(found.clone()))]);
        }
    }

    /// Deletes the simulated schedules, so that no new jobs appear and all remaining jobs can finish.
    pub(super) fn end_schedules(&mut self, leader: usize) {
        if self.nodes[leader].core.schedules() == 0 {
            return;
        }
        let delete = |(schedule, ..): (&str, Overlap, u64)| {
            let (tenant, name): (Name, Name) = (TENANTS[0].into(), schedule.into());
            internal(ScheduleCommand::Delete { tenant, name })
        };
        self.append(SCHEDULES.into_iter().map(delete).collect());
    }
}
