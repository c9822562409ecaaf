//! Tests of schedules. Each test acts as the leader and supplies the tick times.

use std::collections::BTreeSet;

use super::*;
use crate::jobs::job::JobState;
use crate::protocol::command::{AttemptOutcome, Command, TenantChanges};
use crate::protocol::ids::{JobId, Millis};
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::BACKFILL_MAX;
use crate::tenancy::TenancyCommand;
use crate::tenants::quota::{Excess, QuotaBound};
use crate::testing::*;

/// Returns the definition of a schedule that runs every ten seconds.
fn spec(overlap: Overlap) -> ScheduleSpec {
    ScheduleSpec {
        timing: Timing::Every { period: 10_000 },
        zone: "UTC".into(),
        starts_at: 0,
        ends_at: 0,
        jitter: 0,
        except: vec![],
        overlap,
        catch_up: CatchUp::default(),
        job: job(0),
    }
}

fn set(name: &str, spec: &ScheduleSpec, create: bool) -> Command {
    let (name, spec) = (name.into(), Arc::new(spec.clone()));
    ScheduleCommand::Set { name, spec, create }.into()
}

fn pause(paused: bool) -> Command {
    let (tenant, name, note) = ("default".into(), "s".into(), "why".into());
    ScheduleCommand::Pause {
        tenant,
        name,
        paused,
        note,
    }
    .into()
}

fn view(bed: &Harness) -> ScheduleView {
    bed.core.schedule(TenantId(1), &"s".into()).expect("it is there")
}

/// Returns the command that a leader proposes to run a schedule for the times in `run`, with its next time at the
/// following multiple of ten seconds.
fn advance_command(bed: &Harness, run: &[Timestamp]) -> Command {
    let seen = &bed.core.due_schedules(NEVER, 1)[0];
    let last = run.last().copied().unwrap_or(seen.done);
    let found = Advance {
        schedule: seen.row.id,
        revision: seen.row.revision,
        done: seen.done,
        missed: None,
        run: run.to_vec(),
        next: last / 10_000 * 10_000 + 10_000,
    };
    ScheduleCommand::Advance(vec![found]).into()
}

/// Returns a harness with the schedule `s`, whose first scheduled time has been computed.
fn bed(overlap: Overlap) -> Harness {
    let mut bed = Harness::new();
    bed.open(1, 99);
    assert_eq!(bed.one(set("s", &spec(overlap), true)), Reply::Done);
    assert_eq!(bed.core.next_schedule(), Some(0), "a leader is to look at once");
    bed.one(advance_command(&bed, &[]));
    bed
}

/// Advances the clock to the schedule's next scheduled time, runs the schedule as the leader would, and returns that
/// time.
fn tick(bed: &mut Harness) -> Timestamp {
    bed.now = bed.core.next_schedule().expect("there is a next one");
    let command = advance_command(bed, &[bed.now]);
    assert_eq!(bed.one(command), Reply::Done);
    bed.now
}

fn outcomes(bed: &Harness) -> Vec<(Timestamp, TickOutcome)> {
    let records = view(bed).ticks.records;
    records
        .into_iter()
        .map(|record| (record.instant, record.outcome))
        .collect()
}

fn live(bed: &Harness) -> Vec<JobId> {
    bed.core
        .rows()
        .iter()
        .filter_map(|row| match row {
            Row::Job(row) => Some(row.spec.id),
            _ => None,
        })
        .collect()
}

#[test]
fn tick_creates_one_job_across_leader_changes() {
    let mut bed = bed(Overlap::Skip);
    let id = view(&bed).row.id;
    bed.now = bed.core.next_schedule().expect("there is a next one");
    assert_eq!(bed.now, 1_010_000);
    // Two leaders propose the same tick.
    let command = advance_command(&bed, &[bed.now]);
    bed.all(vec![command.clone(), command.clone()]);
    bed.one(command);
    let job = scheduled_job(id, bed.now, 0);
    assert_eq!(live(&bed), [job]);
    assert_eq!(outcomes(&bed), [(bed.now, TickOutcome::Fired(job))]);
    let row = bed.row(job.0);
    assert_eq!(row.spec.scheduled_by(), Some(("s", "1970-01-01T00:16:50Z")));
    assert_eq!(row.state, JobState::Running);
    assert_eq!(bed.core.next_schedule(), Some(1_020_000));
}

#[test]
fn future_and_out_of_order_ticks_are_ignored() {
    let mut bed = bed(Overlap::Allow);
    let next = bed.core.next_schedule().expect("there is a next one");
    for run in [vec![next], vec![next - 10_000, next - 11_000], vec![next - 20_000]] {
        let command = advance_command(&bed, &run);
        bed.one(command);
    }
    assert_eq!((live(&bed).len(), bed.core.next_schedule()), (0, Some(next)));
}

#[test]
fn overlap_policy_decides_whether_tick_runs_waits_or_is_skipped() {
    let ends = |bed: &mut Harness, job: JobId| {
        bed.end(job.0, succeeded());
    };
    for (overlap, at_once, after_one_ended) in [
        (Overlap::Skip, 1, 0),
        (Overlap::BufferOne, 1, 1),
        (Overlap::BufferAll, 1, 1),
        (Overlap::Allow, 4, 3),
    ] {
        let mut bed = bed(overlap);
        let first = scheduled_job(view(&bed).row.id, tick(&mut bed), 0);
        (0..3).for_each(|_| {
            tick(&mut bed);
        });
        assert_eq!(live(&bed).len(), at_once, "{overlap:?}");
        ends(&mut bed, first);
        assert_eq!(live(&bed).len(), after_one_ended, "{overlap:?}");
        let waiting = view(&bed).ticks.waiting.len();
        assert_eq!(
            waiting,
            if overlap == Overlap::BufferAll { 2 } else { 0 },
            "{overlap:?}"
        );
    }
    // Ticks that were skipped for the same reason share one record.
    let mut bed = bed(Overlap::Skip);
    let times: Vec<_> = (0..4).map(|_| tick(&mut bed)).collect();
    let skipped = view(&bed).ticks.records.pop_back().expect("a record");
    assert_eq!((skipped.instant, skipped.last, skipped.count), (times[1], times[3], 3));
}

#[test]
fn cancel_running_cancels_previous_run() {
    let mut bed = bed(Overlap::CancelRunning);
    let id = view(&bed).row.id;
    let times: Vec<_> = (0..3).map(|_| tick(&mut bed)).collect();
    let jobs: Vec<_> = times.iter().map(|at| scheduled_job(id, *at, 0)).collect();
    assert_eq!(live(&bed), [jobs[0]], "its worker is told");
    bed.end(jobs[0].0, AttemptOutcome::Cancelled);
    assert_eq!(live(&bed), [jobs[2]]);
    assert!(outcomes(&bed).contains(&(times[1], TickOutcome::Replaced)));
}

#[test]
fn paused_schedule_skips_ticks_and_records_them() {
    let mut bed = bed(Overlap::BufferAll);
    let times = [tick(&mut bed), tick(&mut bed)];
    bed.one(pause(true));
    assert_eq!(
        (bed.core.next_schedule(), view(&bed).row.paused),
        (None, Some("why".into()))
    );
    let next = times[1] + 10_000;
    bed.now = next + 25_000;
    bed.one(pause(false));
    bed.one(pause(false));
    let paused: Vec<_> = view(&bed)
        .ticks
        .records
        .into_iter()
        .filter(|record| record.outcome == TickOutcome::Paused)
        .collect();
    assert_eq!(
        (paused.len(), paused[0].instant, paused[0].last),
        (1, times[1], bed.now)
    );
    assert_eq!(bed.core.next_schedule(), Some(0));
    assert_eq!(view(&bed).ticks.done, bed.now, "what it missed is over");
}

#[test]
fn schedule_can_be_triggered_and_backfilled() {
    let mut bed = bed(Overlap::Skip);
    tick(&mut bed);
    let (tenant, name) = (Name::from("default"), Name::from("s"));
    let trigger = ScheduleCommand::Trigger {
        tenant: tenant.clone(),
        name: name.clone(),
    };
    let run = |bed: &mut Harness| match bed.one(trigger.clone().into()) {
        Reply::Enqueued(job) => job.job,
        other => panic!("{other:?}"),
    };
    let first = run(&mut bed);
    let jobs = [first, run(&mut bed)];
    assert!(jobs[0] != jobs[1] && live(&bed).len() == 3, "whatever runs");
    let backfill = |instants: &[Timestamp]| ScheduleCommand::Backfill {
        tenant: tenant.clone(),
        name: name.clone(),
        instants: instants.to_vec(),
    };
    assert_eq!(bed.one(backfill(&[500_000, 510_000]).into()), Reply::Done);
    for job in live(&bed) {
        bed.end(job.0, succeeded());
    }
    assert_eq!(
        (live(&bed).len(), view(&bed).ticks.waiting.len()),
        (1, 1),
        "one after the other"
    );
    // A backfill run does not cause a tick to be skipped, and the tick goes ahead of the remaining backfill.
    let at = tick(&mut bed);
    let order: Vec<_> = view(&bed).ticks.waiting.iter().map(|run| run.instant).collect();
    assert_eq!(order, [at, 510_000]);
    let future = backfill(&[bed.now + 1]);
    assert!(matches!(
        bed.one(future.into()),
        Reply::Refused(Refusal::OutOfRange { .. })
    ));
    let many = backfill(&vec![1; 1_001]);
    assert!(matches!(
        bed.one(many.into()),
        Reply::Refused(Refusal::OutOfRange { .. })
    ));
}

#[test]
fn run_waits_until_quota_admits_it() {
    let mut bed = bed(Overlap::Skip);
    let jobs_max = |jobs_max| Command::ChangeTenant {
        name: "default".into(),
        changes: Box::new(TenantChanges {
            jobs_max: Some(jobs_max),
            ..TenantChanges::default()
        }),
    };
    bed.enqueue(job(5));
    bed.one(jobs_max(1));
    let at = tick(&mut bed);
    assert_eq!((live(&bed), view(&bed).ticks.waiting.len()), (vec![JobId(5)], 1));
    bed.end(5, succeeded());
    bed.now = bed.core.next_schedule().expect("it is tried again");
    assert_eq!(bed.now, at + 10_000);
    let again = advance_command(&bed, &[]);
    bed.one(again);
    assert_eq!(live(&bed), [scheduled_job(view(&bed).row.id, at, 0)]);
}

#[test]
fn new_timing_applies_from_now_and_keeps_due_tick() {
    let mut bed = bed(Overlap::Skip);
    let next = bed.core.next_schedule().expect("there is a next one");
    let mut other = spec(Overlap::Skip);
    other.job.priority = crate::jobs::job::Priority::High;
    bed.one(set("s", &other, false));
    assert_eq!(bed.core.next_schedule(), Some(next), "the times are the same");
    let stale = advance_command(&bed, &[]);
    other.timing = Timing::Every { period: 5_000 };
    bed.now = next + 3;
    bed.one(set("s", &other, false));
    assert_eq!((bed.core.next_schedule(), view(&bed).ticks.done), (Some(0), next - 1));
    bed.one(stale);
    assert_eq!(bed.core.next_schedule(), Some(0), "found by the old times");
}

#[test]
fn newer_zone_rules_and_calendar_changes_recompute_ticks() {
    let mut bed = bed(Overlap::Skip);
    let calendar = |days: &[Day]| ScheduleCommand::SetCalendar {
        tenant: "default".into(),
        name: "holidays".into(),
        days: days.into(),
    };
    let delete = ScheduleCommand::DeleteCalendar {
        tenant: "default".into(),
        name: "holidays".into(),
    };
    let mut with_days = spec(Overlap::Skip);
    with_days.except = vec!["holidays".into()];
    let unknown = Refusal::UnknownCalendar("holidays".into());
    assert_eq!(bed.one(set("s", &with_days, false)), Reply::Refused(unknown));
    assert_eq!(bed.one(calendar(&[5]).into()), Reply::Done);
    bed.one(set("s", &with_days, false));
    assert!(
        matches!(bed.one(delete.clone().into()), Reply::Refused(_)),
        "a schedule names it"
    );
    let rules = |rules: &str| ScheduleCommand::SetZones { rules: rules.into() }.into();
    for (change, is_recomputed) in [
        (calendar(&[5, 6]).into(), true),
        (rules("2026a"), true),
        (rules("2025b"), false),
        (rules("2026a"), false),
    ] {
        let plan = advance_command(&bed, &[]);
        bed.one(plan);
        bed.one(change);
        assert_eq!(bed.core.next_schedule() == Some(0), is_recomputed);
    }
    assert_eq!(&**bed.core.zone_rules(), "2026a");
    bed.one(set("s", &spec(Overlap::Skip), false));
    assert_eq!(bed.one(delete.into()), Reply::Done);
    assert!(
        matches!(bed.one(calendar(&[6, 5]).into()), Reply::Refused(_)),
        "out of order"
    );
}

#[test]
fn invalid_schedules_are_rejected() {
    let mut bed = bed(Overlap::Skip);
    let good = spec(Overlap::Skip);
    assert_eq!(
        bed.one(set("s", &good, true)),
        Reply::Refused(Refusal::ScheduleExists("s".into()))
    );
    assert_eq!(
        bed.one(set("t", &good, false)),
        Reply::Refused(Refusal::UnknownSchedule("t".into()))
    );
    let wrong: [fn(&mut ScheduleSpec); 6] = [
        |spec| spec.timing = Timing::Every { period: 999 },
        |spec| spec.jitter = Millis::MAX,
        |spec| spec.catch_up = CatchUp::All { max: 0 },
        |spec| (spec.starts_at, spec.ends_at) = (7, 7),
        |spec| spec.job.idempotency_key = Some("k".into()),
        |spec| spec.job.start = crate::jobs::job::Start::At(7),
    ];
    for change in wrong {
        let mut spec = good.clone();
        change(&mut spec);
        assert!(matches!(
            bed.one(set("t", &spec, true)),
            Reply::Refused(Refusal::OutOfRange { .. })
        ));
    }
    let changes = TenantChanges {
        schedules_max: Some(1),
        ..TenantChanges::default()
    };
    bed.one(Command::ChangeTenant {
        name: "default".into(),
        changes: Box::new(changes),
    });
    let Reply::Refused(Refusal::QuotaExceeded { excess, .. }) = bed.one(set("t", &good, true)) else {
        panic!("a second schedule")
    };
    let expected = Excess {
        bound: QuotaBound::Schedules,
        value: 2,
        limit: 1,
        retry_after: 0,
    };
    assert_eq!(excess, expected);
    let mut old = Harness::at_level(1);
    assert!(matches!(old.one(set("s", &good, true)), Reply::Refused(_)));
}

#[test]
fn deleted_schedule_keeps_jobs_and_is_recreated_with_new_id() {
    let mut bed = bed(Overlap::Skip);
    tick(&mut bed);
    let (first, jobs) = (view(&bed).row.id, live(&bed));
    let delete = ScheduleCommand::Delete {
        tenant: "default".into(),
        name: "s".into(),
    };
    bed.all(vec![delete.clone().into(), delete.into()]);
    assert_eq!(
        (live(&bed), bed.core.schedules(), bed.core.next_schedule()),
        (jobs.clone(), 0, None)
    );
    bed.one(set("s", &spec(Overlap::Skip), true));
    assert_ne!(view(&bed).row.id, first);
    bed.end(jobs[0].0, succeeded());
}

/// Jitter delays each scheduled time by less than a second, and the delays vary.
#[test]
fn jitter_is_derived_from_schedule_and_tick_time() {
    let mut bed = Harness::new();
    let mut spread = spec(Overlap::Allow);
    spread.jitter = 1_000;
    bed.one(set("s", &spread, true));
    let row = view(&bed).row;
    let delays: BTreeSet<_> = (1..50)
        .map(|number| row.due(number * 10_000) - number * 10_000)
        .collect();
    assert!(
        delays.len() > 30 && delays.iter().all(|delay| *delay < 1_000),
        "{delays:?}"
    );
    bed.one(advance_command(&bed, &[]));
    assert_eq!(bed.core.next_schedule(), Some(row.due(1_010_000)));
}

#[test]
fn unique_key_conflict_does_not_block_later_ticks() {
    let only = |id| unique(id, "report", crate::Until::Finished, crate::OnConflict::ReturnExisting);
    let mut bed = bed(Overlap::Skip);
    bed.one(set(
        "s",
        &ScheduleSpec {
            job: only(0),
            ..spec(Overlap::Skip)
        },
        false,
    ));
    bed.enqueue(only(1));
    let conflicting = tick(&mut bed);
    bed.end(1, succeeded());
    tick(&mut bed);
    assert_eq!(bed.started().len(), 1);
    assert_eq!(outcomes(&bed)[0], (conflicting, TickOutcome::Overlapped));
}

#[test]
fn simultaneous_runs_of_different_schedules_have_distinct_ids() {
    // Schedule ids and nonces both come from log indexes, so they differ in the same few bits.
    let numbers = || (1..100_u64).map(|index| index << 20);
    let runs: Vec<_> = numbers()
        .flat_map(|id| numbers().map(move |nonce| scheduled_job(id, 1_000, nonce + 1)))
        .collect();
    assert_eq!(BTreeSet::from_iter(&runs).len(), runs.len());
}

#[test]
fn job_id_taken_by_caller_does_not_block_later_ticks() {
    let mut bed = bed(Overlap::Skip);
    let taken = scheduled_job(view(&bed).row.id, 1_010_000, 0);
    bed.one(Command::Enqueue(Box::new(JobSpec { id: taken, ..job(0) })));
    let first = tick(&mut bed);
    let second = tick(&mut bed);
    let fired = TickOutcome::Fired(scheduled_job(view(&bed).row.id, second, 0));
    assert_eq!(outcomes(&bed), [(first, TickOutcome::Overlapped), (second, fired)]);
}

#[test]
fn number_of_ticks_waiting_for_quota_is_limited() {
    let mut bed = bed(Overlap::Allow);
    bed.enqueue(job(5));
    bed.jobs_max(1);
    bed.now += 10_000 * (BACKFILL_MAX as u64 + 1);
    let instants: Vec<_> = (1..=BACKFILL_MAX as u64 + 1)
        .map(|number| 1_000_000 + number * 10_000)
        .collect();
    for part in instants.chunks(100) {
        bed.one(advance_command(&bed, part));
    }
    assert_eq!(view(&bed).ticks.waiting.len(), BACKFILL_MAX);
    assert_eq!(outcomes(&bed), [(bed.now, TickOutcome::Overlapped)]);

    let mut unlimited = self::bed(Overlap::Allow);
    unlimited.now = bed.now;
    unlimited.one(advance_command(&unlimited, &instants));
    assert_eq!(live(&unlimited).len(), instants.len());
}

#[test]
fn tick_of_suspended_tenant_cancels_nothing() {
    let mut bed = bed(Overlap::CancelRunning);
    let first = tick(&mut bed);
    let running = scheduled_job(view(&bed).row.id, first, 0);
    bed.suspend("default");
    let second = tick(&mut bed);
    assert!(!bed.row(running.0).cancel_asked);
    assert!(matches!(outcomes(&bed)[1], (at, TickOutcome::Refused(_)) if at == second));
}

#[test]
fn only_large_clock_setback_rewinds_schedule() {
    let set_back = |bed: &mut Harness, by: Millis| {
        let offset = -by.cast_signed();
        bed.one(Command::Cluster(crate::ClusterCommand::SetClock { offset }.into()));
    };
    let mut bed = bed(Overlap::Allow);
    bed.now = 24 * 3_600_000;
    let wrong = bed.now;
    bed.one(advance_command(&bed, &[wrong]));
    set_back(&mut bed, 3 * 3_600_000);
    assert_eq!(view(&bed).ticks.done, wrong);
    set_back(&mut bed, 4 * 3_600_000);
    assert_eq!(view(&bed).ticks.done, bed.core.time_of_day());
    assert_eq!(bed.core.next_schedule(), Some(0), "a leader is to look at once");
    bed.now += 4 * 3_600_000;
    bed.one(advance_command(&bed, &[wrong]));
    assert_eq!(
        live(&bed).len(),
        2,
        "the instant has come in earnest, and has another job"
    );
}

#[test]
fn schedules_that_supersede_each_other_keep_running() {
    let mut bed = Harness::new();
    let superseding = ScheduleSpec {
        job: unique(0, "k", crate::Until::Finished, crate::OnConflict::Supersede),
        ..spec(Overlap::Skip)
    };
    for name in ["s", "t"] {
        let (tenant, name, note) = (Name::from("default"), Name::from(name), "".into());
        let backfill = ScheduleCommand::Backfill {
            tenant: tenant.clone(),
            name: name.clone(),
            instants: vec![1_000, 2_000, 3_000],
        };
        bed.one(set(&name, &superseding, true));
        let paused = true;
        bed.one(
            ScheduleCommand::Pause {
                tenant,
                name,
                paused,
                note,
            }
            .into(),
        );
        bed.one(backfill.into());
    }
    assert_eq!(bed.core.next_schedule(), Some(0), "a leader is to look at once");
}

fn create(bed: &mut Harness, spec: &ScheduleSpec) {
    bed.open(1, 99);
    assert_eq!(bed.one(set("s", spec, true)), Reply::Done);
    bed.one(advance_command(bed, &[]));
}

fn backfill_three(bed: &mut Harness) {
    let (tenant, name, instants) = ("default".into(), "s".into(), vec![10_000, 20_000, 30_000]);
    assert_eq!(
        bed.one(ScheduleCommand::Backfill { tenant, name, instants }.into()),
        Reply::Done
    );
}

#[test]
fn a_backfill_continues_when_its_tenant_is_resumed() {
    let runs = before_and_after(|bed| {
        create(bed, &spec(Overlap::Skip));
        backfill_three(bed);
        let first = bed.started()[0];
        bed.suspend("default");
        bed.end(first, succeeded());
        bed.one(TenancyCommand::Resume { name: "default".into() }.into());
        if !bed.core.due_schedules(bed.now, 1).is_empty() {
            bed.one(advance_command(bed, &[]));
        }
        bed.run_one_by_one().len()
    });
    assert_eq!(runs, (0, 2));
}

#[test]
fn a_tick_does_not_cancel_a_backfill_run() {
    let cancelled = before_and_after(|bed| {
        create(bed, &spec(Overlap::CancelRunning));
        backfill_three(bed);
        let first = bed.started()[0];
        tick(bed);
        bed.row(first).cancel_asked
    });
    assert_eq!(cancelled, (true, false));
}

#[test]
fn a_backfill_can_be_stopped() {
    let mut bed = bed(Overlap::Skip);
    backfill_three(&mut bed);
    let first = bed.started()[0];
    let (tenant, name) = ("default".into(), "s".into());
    let stop = ScheduleCommand::StopBackfill { tenant, name };
    assert_eq!(bed.one(stop.into()), Reply::Left { count: 2 });
    bed.end(first, succeeded());
    assert_eq!(live(&bed), []);
}

/// Simulates an outage during which a schedule misses `ticks` times, 20 s apart. Returns which of those times, numbered
/// from 1, run afterwards.
fn after_outage(bed: &mut Harness, spec: &ScheduleSpec, ticks: u64) -> Vec<u64> {
    create(bed, spec);
    let start = bed.now;
    let instants: Vec<_> = (1..=ticks).map(|nth| start + nth * 20_000).collect();
    bed.now += ticks * 20_000 + 5_000;
    bed.one(advance_command(bed, &instants));
    let number = |job: u128| (JobId(job).minted_at().unwrap() - start) / 20_000;
    bed.run_one_by_one().into_iter().map(number).collect()
}

#[test]
fn catch_up_all_also_runs_the_ticks_of_the_last_minute() {
    let all = |overlap| ScheduleSpec {
        catch_up: CatchUp::All { max: 100 },
        ..spec(overlap)
    };
    let ticks = before_and_after(|bed| after_outage(bed, &all(Overlap::Skip), 7));
    assert_eq!(ticks, (vec![1, 2, 3, 4], (1..=7).collect()));
    let ticks = before_and_after(|bed| after_outage(bed, &all(Overlap::CancelRunning), 3));
    assert_eq!(ticks, (vec![3], vec![1, 2, 3]));
}

#[test]
fn after_a_short_outage_the_latest_tick_runs() {
    let ticks = before_and_after(|bed| after_outage(bed, &spec(Overlap::Skip), 3));
    assert_eq!(ticks, (vec![1], vec![3]));
}

#[test]
fn replacing_a_calendar_does_not_reopen_the_past() {
    let undecided = before_and_after(|bed| {
        let calendar = |days: &[Day]| {
            let (tenant, name, days) = ("default".into(), "holidays".into(), days.into());
            ScheduleCommand::SetCalendar { tenant, name, days }.into()
        };
        bed.one(calendar(&[0]));
        let except = vec!["holidays".into()];
        create(
            bed,
            &ScheduleSpec {
                except,
                ..spec(Overlap::Skip)
            },
        );
        bed.now += 9_000;
        bed.one(calendar(&[1]));
        bed.now - view(bed).ticks.done
    });
    assert_eq!(undecided, (9_000, 0));
}

#[test]
fn skip_counts_a_run_that_started_under_allow() {
    let jobs = before_and_after(|bed| {
        create(bed, &spec(Overlap::Allow));
        tick(bed);
        bed.one(set("s", &spec(Overlap::Skip), false));
        tick(bed);
        live(bed).len()
    });
    assert_eq!(jobs, (2, 1));
}

#[test]
fn skip_counts_a_redriven_run() {
    let ticks = before_and_after(|bed| {
        create(bed, &spec(Overlap::Skip));
        tick(bed);
        let run = bed.started()[0];
        bed.end(run, failed(false, 0));
        bed.redrive(&bed.ended(run), 5);
        tick(bed);
        let overlapping = bed.started().len();
        bed.end(5, succeeded());
        tick(bed);
        (overlapping, bed.started().len())
    });
    assert_eq!(ticks, ((1, 0), (0, 1)));
}

#[test]
fn redriven_replay_is_not_a_run() {
    let results = [crate::THIRD_RELEASE, crate::LEVEL_MAX].map(|level| {
        let mut bed = Harness::at_level(level);
        create(&mut bed, &spec(Overlap::Skip));
        tick(&mut bed);
        let run = bed.started()[0];
        bed.end(run, succeeded());
        let replay = bed.ended(run).replayed(JobId(4), 1, u64::MAX, level);
        bed.one(Command::Redrive {
            from: JobId(run),
            spec: Box::new(replay),
            by: 0,
        });
        bed.end(4, failed(false, 0));
        bed.redrive(&bed.ended(4), 5);
        tick(&mut bed);
        let started = bed.started().len();
        bed.end(5, succeeded());
        (started, view(&bed).ticks.last_run.unwrap().job == JobId(5))
    });
    assert_eq!(results, [(0, true), (1, false)]);
}
