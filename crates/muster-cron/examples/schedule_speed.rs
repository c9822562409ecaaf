//! Measures the cost of many schedules: their memory, computing their first run times, and firing all of them at once.
//!
//! `cargo run --release -p muster-cron --example schedule_speed [NUMBER]`

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a measurement, not the core"
)]

use std::sync::Arc;
use std::time::{Duration, Instant};

use muster_core::{
    CatchUp, Command, CommandBatch, Core, JobId, JobOptions, JobSpec, LEVEL_MAX, NEVER, Origin, Overlap, Payload,
    Priority, Quota, ScheduleCommand, ScheduleSpec, TenantChanges, Timestamp, Timing,
};

/// The maximum number of due schedules that the leader advances in one command, as in `muster-node`.
const SCHEDULES_PER_COMMAND: usize = 500;
const BEGIN: Timestamp = 1_767_225_600_000;

fn spec() -> ScheduleSpec {
    ScheduleSpec {
        timing: Timing::Cron {
            pattern: "0 2 * * *".into(),
            rule_by_times: true,
        },
        zone: "Europe/Berlin".into(),
        starts_at: 0,
        ends_at: 0,
        jitter: 0,
        except: vec![],
        overlap: Overlap::Skip,
        catch_up: CatchUp::default(),
        job: JobSpec {
            id: JobId(0),
            tenant: "default".into(),
            queue: "reports".into(),
            kind: "report".into(),
            schema_version: 1,
            payload: Payload {
                data: b"{\"customer\": 17}"[..].into(),
                ..Payload::default()
            },
            priority: Priority::Normal,
            available_at: 0,
            idempotency_key: None,
            options: JobOptions::default().into(),
            ordering: None,
            metadata: vec![],
            seed: 0,
            origin: Origin::Api,
            history_searched: 0,
            start: Default::default(),
            extras: None,
        },
    }
}

/// Returns the resident memory of this process in bytes.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/statm").unwrap();
    status.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4_096
}

struct Log {
    core: Core,
    index: u64,
    now: Timestamp,
}

impl Log {
    fn apply(&mut self, commands: Vec<Command>) {
        self.index += 1;
        let batch = CommandBatch {
            stamped_at: self.now,
            commands,
            memory: None,
        };
        drop(self.core.apply(self.index, batch));
        self.core.take_changes();
    }

    /// Advances all due schedules, as the leader does. Returns the time spent computing their run times, the time spent
    /// applying the commands, and the number of schedules.
    fn advance_due(&mut self) -> (Duration, Duration, usize) {
        let (mut found, mut applied, mut count) = (Duration::ZERO, Duration::ZERO, 0);
        loop {
            let started = Instant::now();
            let due = self.core.due_schedules(self.now, SCHEDULES_PER_COMMAND);
            if due.is_empty() {
                return (found, applied, count);
            }
            let command = ScheduleCommand::Advance(due.iter().map(|due| muster_cron::advance(due, self.now)).collect());
            found += started.elapsed();
            count += due.len();
            let started = Instant::now();
            self.apply(vec![command.into()]);
            applied += started.elapsed();
        }
    }
}

fn main() {
    let number: u64 = std::env::args().nth(1).map_or(100_000, |text| text.parse().unwrap());
    let mut log = Log {
        core: Core::new(),
        index: 0,
        now: BEGIN,
    };
    let quota = TenantChanges {
        schedules_max: Some(1_000_000),
        ..TenantChanges::default()
    };
    assert_eq!(Quota::default().schedules_max, 0);
    log.apply(vec![
        Command::SetLevel { level: LEVEL_MAX },
        Command::ChangeTenant {
            name: "default".into(),
            changes: quota.into(),
        },
    ]);
    let before = resident();
    for part in 0..number.div_ceil(1_000) {
        let set = |at: u64| ScheduleCommand::Set {
            name: format!("schedule-{at}").as_str().into(),
            spec: Arc::new(spec()),
            create: true,
        };
        log.apply(
            (part * 1_000..number.min((part + 1) * 1_000))
                .map(|at| set(at).into())
                .collect(),
        );
    }
    let each = |bytes: u64| bytes / number;
    println!("{number} schedules: {} bytes each", each(resident() - before));
    let report = |what: &str, (found, applied, count): (Duration, Duration, usize)| {
        println!("{what}: {count} schedules, instants {found:?}, apply {applied:?}");
    };
    report("first look", log.advance_due());
    log.now = log.core.next_schedule().unwrap();
    assert!(log.now > BEGIN && log.now != NEVER);
    report("all tick at once", log.advance_due());
    println!(
        "{} jobs live, {} bytes each in all",
        log.core.live().total(),
        each(resident() - before)
    );
}
