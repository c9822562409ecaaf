//! Tests of durable steps.

use bytes::Bytes;

use crate::testing::*;
use crate::*;

fn report(bed: &Harness, job: u128, name: &str, result: &str) -> Command {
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
        },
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
    assert!(
        row.steps.is_empty() && row.spec.extras.is_none(),
        "nobody needs them any more"
    );
}

#[test]
fn step_names_sizes_and_count_are_limited() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.enqueue(job(1));
    let refused = |reply: Reply| matches!(reply, Reply::Refused(Refusal::OutOfRange { .. }));
    for (name, result) in [(String::new(), 0), ("n".repeat(129), 0), ("n".into(), STEPS_BYTES_MAX)] {
        let command = report(&bed, 1, &name, &"r".repeat(result));
        assert!(refused(bed.one(command)), "{} {result}", name.len());
    }
    let all = (0..STEPS_MAX)
        .map(|number| report(&bed, 1, &number.to_string(), "r"))
        .collect();
    assert!(bed.all(all).iter().all(|reply| *reply == Reply::Done));
    let more = report(&bed, 1, "more", "");
    assert!(refused(bed.one(more)));
}
