//! Tests of function steps.

use super::*;
use crate::ranges::{STEP_BYTES_MAX, STEPS_MAX};

pub(super) fn report(bed: &Harness, job: u128, name: &str, result: &str) -> Command {
    let lease = bed.row(job).lease.expect("it runs").id;
    step(job, lease, name, result)
}

fn step(job: u128, lease: LeaseId, name: &str, result: &str) -> Command {
    Command::KeepStep(Box::new(StepReport {
        tenant: "default".into(),
        job: JobId(job),
        lease,
        step: Step {
            name: name.into(),
            result: Bytes::copy_from_slice(result.as_bytes()),
            ..Step::default()
        },
        after: None,
    }))
}

fn assigned_steps(bed: &Harness) -> Vec<String> {
    let assigned = bed.events.iter().find_map(|event| match event {
        Event::Assigned(assignment) => Some(&assignment.steps),
        _ => None,
    });
    let steps = assigned.expect("it starts").iter();
    steps.map(|step| step.name.to_string()).collect()
}

#[test]
fn replacing_payload_clears_steps_and_checkpoint() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.enqueue(unique(1, "k", Until::Finished, OnConflict::Replace));
    bed.one(report(&bed, 1, "charge", "17"));
    let note = Note {
        checkpoint: Some(Bytes::from_static(b"page 7")),
        ..Note::heartbeat(JobId(1), bed.row(1).lease.expect("it runs").id)
    };
    let (said_at, notes) = (1, vec![note]);
    bed.one(Command::Notes { said_at, notes });
    bed.end(1, failed(true, 1));
    bed.one(Command::Enqueue(
        unique(2, "k", Until::Finished, OnConflict::Replace).into(),
    ));
    assert_eq!(assigned_steps(&bed), [""; 0]);
    assert_eq!(bed.core.notes.checkpoint(JobId(1)), Bytes::new());
}

#[test]
fn next_attempt_receives_steps_and_stale_lease_adds_none() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.enqueue(job(1));
    let lease = bed.row(1).lease.expect("it runs").id;
    let charge = report(&bed, 1, "charge", "17");
    assert_eq!(bed.one(charge.clone()), Reply::Done);
    assert_eq!(bed.one(charge), Reply::Done, "a repeat");
    let other = report(&bed, 1, "charge", "18");
    assert!(matches!(bed.one(other), Reply::Refused(Refusal::StepKept { .. })));
    bed.end(1, failed(true, 1));
    bed.tick();
    assert_eq!(assigned_steps(&bed), ["charge"]);
    let lost = |reply: Reply| matches!(reply, Reply::Refused(Refusal::LeaseLost { .. }));
    assert!(lost(bed.one(step(1, lease, "ship", ""))));
    let mut foreign = report(&bed, 1, "ship", "");
    if let Command::KeepStep(report) = &mut foreign {
        report.tenant = SYSTEM_TENANT.into();
    }
    assert!(lost(bed.one(foreign)), "of another tenant");
    let ship = report(&bed, 1, "ship", "");
    bed.one(ship);
    bed.end(1, failed(false, 0));
    // A redriven job resumes after the steps of the dead job.
    let mut revived = job(2);
    revived.extras = Some(Box::new(JobExtras {
        steps: bed.ended(1).steps,
        ..JobExtras::default()
    }));
    let redrive = Command::Redrive {
        from: JobId(1),
        spec: Box::new(revived),
        by: 0,
    };
    bed.one(redrive);
    assert_eq!(assigned_steps(&bed), ["charge", "ship"]);
    bed.end(2, succeeded());
    let row = bed.ended(2);
    assert!(row.spec.extras.is_none());
    let kept: Vec<_> = row.steps.iter().map(|step| (&*step.name, step.result.len())).collect();
    assert_eq!(kept, [("charge", 0), ("ship", 0)], "a succeeded job keeps no results");
}

#[test]
fn step_names_sizes_and_count_are_limited() {
    for (level, count, bytes) in [(THIRD_RELEASE, 100, 64 << 10), (LEVEL_MAX, STEPS_MAX, STEP_BYTES_MAX)] {
        let mut bed = Harness::at_level(level);
        bed.open(1, 9);
        bed.enqueue(job(1));
        for (name, result) in [(String::new(), 0), ("n".repeat(129), 0), ("n".into(), bytes + 1)] {
            assert!(error_of(bed.keep(1, &name, &"r".repeat(result))).contains("bytes long"));
        }
        let all = (0..count).map(|number| report(&bed, 1, &number.to_string(), "r"));
        assert!(bed.all(all.collect()).iter().all(|reply| *reply == Reply::Done));
        assert!(error_of(bed.keep(1, "more", "")).contains(&format!("at most {count} steps")));
    }
}

#[test]
fn steps_count_towards_their_total_size_and_the_quota() {
    let mut bed = running(job(1));
    let largest = "r".repeat(STEP_BYTES_MAX);
    for name in ["1", "2", "3", "4", "5", "6", "7"] {
        assert_eq!(bed.keep(1, name, &largest), Reply::Done);
    }
    assert!(error_of(bed.keep(1, "8", &largest)).contains("at most 2097152 bytes"));
    let used = |bed: &Harness| bed.core.tenants.values().map(|tenant| tenant.bytes).sum::<u64>();
    assert_eq!(used(&bed), job(1).bytes() + 7 * (1 + STEP_BYTES_MAX as u64));
    bed.end(1, succeeded());
    assert_eq!(used(&bed), 0);
}

#[test]
fn new_step_rewrites_neither_its_job_nor_other_steps() {
    let mut bed = running(job(1));
    bed.keep(1, "first", "17");
    bed.core.take_changes();
    bed.keep(1, "second", "18");
    let rows = bed.core.take_changes().put;
    let keys: Vec<RowKey> = rows.iter().map(Row::key).collect();
    assert_eq!(keys, [RowKey::Meta, RowKey::Step(JobId(1), 0, "second".into())]);
}

#[test]
fn steps_from_before_the_upgrade_are_kept_in_order() {
    let mut bed = Harness::at_level(THIRD_RELEASE);
    bed.open(1, 9);
    bed.enqueue(job(1));
    bed.keep(1, "z", "17");
    bed.keep(1, "a", "18");
    assert!(!bed.core.rows().iter().any(|row| matches!(row, Row::Step(_))));
    assert!(matches!(bed.send(1, "go", "id", ""), Reply::Refused(_)));
    bed.one(Command::SetLevel { level: LEVEL_MAX });
    assert_eq!(bed.keep(1, "z", "17"), Reply::Done, "a retry");
    bed.sleep(1, "nap", 5);
    bed.tick();
    assert_eq!(assigned_steps(&bed), ["z", "a", "nap"]);
    assert_eq!(bed.step(1, &named("z")).result, "17");
}

#[test]
fn job_with_the_largest_steps_can_finish_beyond_its_tenants_share_in_release_0_4() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    bed.enqueue(job(2));
    let result = "x".repeat(100_000);
    for (job, name) in [(1, "a"), (1, "b"), (1, "c"), (1, "d"), (2, "a"), (2, "b"), (2, "c")] {
        assert_eq!(bed.keep(job, name, &result), Reply::Done);
    }
    bed.memory_limit = 880_000;
    let is_rejected = |reply| matches!(reply, Reply::Refused(Refusal::MemoryFull(_)));
    assert!(is_rejected(bed.keep(2, "d", &result)));
    assert_eq!(bed.keep(1, "e", &result), Reply::Done);
    assert_eq!(bed.keep(1, "f", &result), Reply::Done);
    assert!(is_rejected(bed.keep(1, "beyond the limit", &result)));
    bed.end(1, succeeded());
    assert_eq!(bed.keep(2, "d", &result), Reply::Done);
}

#[test]
fn child_can_exceed_the_share_that_its_suspended_parent_fills_in_release_0_4() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    for name in ["a", "b", "c", "d"] {
        bed.keep(1, name, &"x".repeat(200_000));
    }
    bed.call(1, "child", job(2));
    bed.memory_limit = 1_000_000;
    assert_eq!(bed.keep(2, "a", &"x".repeat(70_000)), Reply::Done);
    assert!(error_of(bed.keep(2, "in the reserve", &"x".repeat(70_000))).contains("memory_limit"));
}

#[test]
fn name_of_another_type_is_rejected() {
    let mut bed = running(job(1));
    bed.keep(1, "charge", "17");
    bed.wait(1, "nap", NewWait::Sleep(5));
    let timer = bed.open_command(1, vec![("charge", NewWait::Sleep(5))], Vec::new());
    assert!(error_of(bed.one(timer)).contains("has the type function, not timer"));
    assert!(error_of(bed.keep(1, "nap", "")).contains("has the type timer, not function"));
}
