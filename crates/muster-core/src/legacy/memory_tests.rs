//! Tests that the memory limit covers everything that a command expands to.

use std::sync::Arc;

use crate::testing::*;
use crate::*;

const LIMIT: u64 = 1 << 20;
const PAYLOAD: usize = 10_000;

fn limited(level: u32) -> Harness {
    let mut bed = Harness::at_level(level);
    bed.memory_limit = LIMIT;
    bed
}

fn large(mut spec: JobSpec, bytes: usize) -> JobSpec {
    spec.payload.data = vec![7; bytes].into();
    spec
}

fn publish(bed: &mut Harness) -> Reply {
    let mut call = large(job(u128::from(bed.index + 1) << 64), PAYLOAD);
    call.kind = "paid".into();
    bed.one(EventCommand::Publish(NewEvent::new("id".into(), "today".into(), 60_000, call)).into())
}

fn waiting(count: u128) -> Vec<JobSpec> {
    let wait = EventWait {
        name: "paid".into(),
        key: "today".into(),
        ..EventWait::default()
    };
    let spec = |id| {
        let mut spec = job(id);
        spec.extras.get_or_insert_default().wait = Some(wait.clone().into());
        spec
    };
    (1..=count).map(spec).collect()
}

fn enqueue_many(bed: &mut Harness, jobs: Vec<JobSpec>, all_or_nothing: bool) -> Reply {
    bed.one(Command::EnqueueMany { jobs, all_or_nothing })
}

fn is_memory_full(reply: &Reply) -> bool {
    match reply {
        Reply::Refused(refusal) => matches!(refusal, Refusal::MemoryFull(_)),
        Reply::EnqueuedMany(items) => items.iter().any(|item| matches!(item, Err(Refusal::MemoryFull(_)))),
        _ => false,
    }
}

/// Asserts that the first tenant holds at most four fifths of the memory limit, and that a second tenant can still
/// enqueue.
fn assert_others_are_admitted(bed: &mut Harness) {
    assert!(bed.core.memory() <= LIMIT * 81 / 100, "{}", bed.core.memory());
    bed.set_tenant("other", TenantSettings::default());
    bed.enqueue(JobSpec {
        tenant: "other".into(),
        ..job(1 << 100)
    });
}

#[test]
fn a_stored_event_counts_for_every_job_that_receives_it() {
    let mut bed = limited(THIRD_RELEASE);
    publish(&mut bed);
    assert!(is_memory_full(&enqueue_many(&mut bed, waiting(200), true)));
    assert_eq!(bed.core.live().total(), 0);
    for _ in 0..10 {
        assert!(is_memory_full(&enqueue_many(&mut bed, waiting(200), false)));
        bed.core.take_changes();
    }
    assert!((70..=80).contains(&bed.core.live().total()), "{:?}", bed.core.live());
    assert_others_are_admitted(&mut bed);
}

#[test]
fn entries_below_third_release_level_have_no_budget() {
    let mut bed = limited(SECOND_RELEASE);
    publish(&mut bed);
    assert!(!is_memory_full(&enqueue_many(&mut bed, waiting(200), false)));
    assert!(bed.core.memory() > 2 * LIMIT);
}

#[test]
fn an_event_counts_once_for_each_waiting_job_and_rule() {
    let mut bed = limited(THIRD_RELEASE);
    enqueue_many(&mut bed, waiting(200), true);
    assert!(is_memory_full(&publish(&mut bed)));
    assert_eq!(bed.core.live().blocked, 200);

    let mut bed = limited(THIRD_RELEASE);
    let rule = |number: u32| EventRule {
        name: number.to_string().into(),
        event: "paid".into(),
        filter: Vec::new(),
        job: job(0),
    };
    bed.all(
        (0..100)
            .map(|number| EventCommand::SetRule(rule(number)).into())
            .collect(),
    );
    assert!(is_memory_full(&publish(&mut bed)));
    assert_eq!(bed.core.live().total(), 0);
}

#[test]
fn children_that_do_not_fit_postpone_their_parent() {
    let mut bed = limited(THIRD_RELEASE);
    bed.enqueue(job(1_000));
    bed.open(1, 1);
    publish(&mut bed);
    assert_eq!(
        bed.end(1_000, with_children(waiting(200))),
        ReportReply::Accepted(JobState::Scheduled)
    );
    assert_eq!((bed.core.live().total(), bed.row(1_000).failures), (1, 0));
}

#[test]
fn replacing_a_payload_needs_memory_for_the_difference() {
    let mut bed = limited(THIRD_RELEASE);
    let keyed = |id: u128, bytes| {
        large(
            unique(id, &(id % 1_000).to_string(), Until::Finished, OnConflict::Replace),
            bytes,
        )
    };
    enqueue_many(&mut bed, (0..200).map(|id| keyed(1_000 + id, 1)).collect(), false);
    let larger = (0..200).map(|id| keyed(2_000 + id, PAYLOAD)).collect();
    assert!(is_memory_full(&enqueue_many(&mut bed, larger, false)));
    assert!(!is_memory_full(&enqueue_many(
        &mut bed,
        vec![keyed(3_000, PAYLOAD)],
        false
    )));
    assert_others_are_admitted(&mut bed);
}

#[test]
fn a_backfill_waits_for_memory() {
    let mut bed = limited(THIRD_RELEASE);
    let spec = Arc::new(ScheduleSpec {
        timing: Timing::Every { period: 1_000 },
        zone: "UTC".into(),
        starts_at: 0,
        ends_at: 0,
        jitter: 0,
        overlap: Overlap::Allow,
        catch_up: CatchUp::None,
        except: Vec::new(),
        job: large(job(0), PAYLOAD),
    });
    let set = |name: String| {
        let (name, spec) = (name.into(), Arc::clone(&spec));
        Command::from(ScheduleCommand::Set {
            name,
            spec,
            create: true,
        })
    };
    bed.one(set("report".to_owned()));
    let backfill = ScheduleCommand::Backfill {
        tenant: "default".into(),
        name: "report".into(),
        instants: (1..=200).collect(),
    };
    assert_eq!(bed.one(backfill.into()), Reply::Done);
    let waiting = bed
        .core
        .schedule(TenantId(1), &"report".into())
        .unwrap()
        .ticks
        .waiting
        .len() as u64;
    assert!(waiting > 100);
    assert_eq!(waiting + bed.core.live().total(), 200);

    bed.core.take_changes();
    let replies = bed.all((0..200).map(|number| set(number.to_string())).collect());
    assert!(replies.iter().any(is_memory_full));
    assert_others_are_admitted(&mut bed);
}

#[test]
fn labels_and_metadata_count() {
    let mut bed = Harness::at_level(FOURTH_RELEASE);
    let mut spec = job(1);
    spec.options.required_labels = (10..26)
        .map(|key| (key.to_string().into(), "x".repeat(128).into()))
        .collect();
    spec.metadata = (10..26).map(|key| (key.to_string().into(), "".into())).collect();
    bed.enqueue(spec);
    assert!(bed.core.memory() > 16 * (128 + 80) + 16 * 80);
}

#[test]
fn a_timed_unique_key_counts_until_it_is_released() {
    let mut bed = Harness::at_level(FOURTH_RELEASE);
    bed.enqueue(unique(1, "key", Until::For(5_000), OnConflict::Reject));
    bed.open(1, 1);
    bed.end(1, succeeded());
    assert_eq!((bed.core.memory(), bed.core.memory_of(TenantId(1))), (455, 455));
    assert_eq!(bed.tick(), 5_000);
    assert_eq!(bed.core.memory(), 0);
}

#[test]
fn errors_are_truncated_when_memory_is_nearly_full() {
    for percent_used in [95, 200] {
        let mut bed = Harness::at_level(FOURTH_RELEASE);
        bed.enqueue(large(job(1), 10 * PAYLOAD));
        bed.open(1, 1);
        bed.memory_limit = bed.core.memory() * 100 / percent_used;
        let mut outcome = failed(true, 0);
        if let AttemptOutcome::Failed { error, .. } = &mut outcome {
            error.message = "é".repeat(2_000).into();
        }
        assert_eq!(bed.end(1, outcome), ReportReply::Accepted(JobState::Retrying));
        let message = bed.row(1).error.unwrap().message;
        assert!(message.len() < 200 && message.contains("truncated"), "{message}");
        assert!(message.contains("memory"), "{message}");
    }
}

#[test]
fn tenant_at_memory_share_can_add_one_child_only() {
    let mut bed = limited(FOURTH_RELEASE);
    let jobs = (1..=200).map(|id| large(job(id), PAYLOAD)).collect();
    bed.one(Command::EnqueueMany {
        jobs,
        all_or_nothing: false,
    });
    assert!(bed.core.live().total() < 200);
    bed.open(1, 2);
    let children = |ids: &[u128]| with_children(ids.iter().map(|id| large(job(*id), PAYLOAD)).collect());
    let succeeded = ReportReply::Accepted(JobState::Succeeded);
    assert_eq!(bed.end(1, children(&[999])), succeeded);
    let live = bed.core.live().total();
    assert_ne!(bed.end(2, children(&[1_000, 1_001])), succeeded);
    assert_eq!(bed.core.live().total(), live);
}

#[test]
fn steps_and_checkpoints_do_not_grow_once_memory_is_exhausted() {
    let mut bed = limited(FOURTH_RELEASE);
    bed.open(1, 1);
    bed.enqueue(large(job(1), PAYLOAD));
    bed.memory_limit = PAYLOAD as u64;
    let (job, lease) = (JobId(1), bed.row(1).lease.unwrap().id);
    let step = Step {
        name: "charge".into(),
        result: vec![1; 100].into(),
        ..Step::default()
    };
    let reply = bed.one(Command::KeepStep(Box::new(StepReport {
        tenant: "default".into(),
        job,
        lease,
        step,
        after: None,
    })));
    assert!(matches!(reply, Reply::Refused(Refusal::MemoryFull(_))), "{reply:?}");
    let notes = vec![Note {
        checkpoint: Some(vec![1; 100].into()),
        ..Note::heartbeat(job, lease)
    }];
    bed.one(Command::Notes { said_at: 1, notes });
    assert!(bed.core.resident_checkpoint(job).is_empty());
}
