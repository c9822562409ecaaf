//! Tests that a full cluster delays accepted jobs without failing them.

use super::*;

fn shortage_of(bed: &Harness, job: u128) -> Option<Shortage> {
    let reasons = bed.core.explain(TenantId(1), JobId(job)).unwrap().reasons;
    reasons.into_iter().find_map(|reason| match reason {
        WaitReason::Shortage(shortage) => Some(shortage),
        _ => None,
    })
}

#[test]
fn result_of_a_child_is_stored_while_memory_is_exhausted() {
    let mut bed = running(job(1));
    bed.call(1, "large", job(2));
    bed.memory_limit = 100;
    bed.end(
        2,
        AttemptOutcome::Succeeded {
            result: vec![0; 100_000].into(),
        },
    );
    assert_eq!(bed.step(1, &named("large")).result.len(), 100_000);
}

#[test]
fn largest_running_job_finishes_while_the_others_wait_without_using_an_attempt() {
    let (mut bed, result) = (running(job(1)), "x".repeat(100_000));
    bed.enqueue(job(2));
    bed.keep(1, "a", &result);
    bed.memory_limit = 100;
    assert!(error_of(bed.keep(2, "a", &result)).contains("memory_limit"));
    assert_eq!(bed.end(2, failed(true, 0)), ReportReply::Accepted(JobState::Scheduled));
    bed.tick();
    assert_eq!(
        (
            bed.row(2).attempts,
            shortage_of(&bed, 2),
            bed.core.paced_jobs(TenantId(1))
        ),
        (0, Some(Shortage::Memory), 1)
    );

    assert_eq!(bed.keep(1, "b", &result), Reply::Done);
    bed.end(1, succeeded());
    assert_eq!(bed.keep(2, "a", &result), Reply::Done);
    assert_eq!(bed.end(2, failed(true, 0)), ReportReply::Accepted(JobState::Retrying));
}

#[test]
fn deferred_follow_ups_run_in_order_under_their_limit_key_without_any_free_memory() {
    let mut bed = running(job(1));
    bed.limit(LimitLevel::Key, "*", None, 1);
    bed.memory_limit = 100;
    let children = (2..80).map(|id| with_keys(job(id), &["user"])).collect();
    assert_eq!(
        bed.end(1, with_children(children)),
        ReportReply::Accepted(JobState::Succeeded)
    );
    assert_eq!(shortage_of(&bed, 79), Some(Shortage::Memory));
    assert_eq!(bed.run_one_by_one(), (2..80).collect::<Vec<_>>());
}

#[test]
fn jobs_that_have_started_get_the_rest_of_the_backlog() {
    let mut bed = running(job(1));
    bed.enqueue(JobSpec {
        start: Start::After(10),
        ..job(2)
    });
    bed.backlog_limit = 100_000;
    bed.keep(1, "a", &"x".repeat(210_000));
    bed.tick();
    assert_eq!(shortage_of(&bed, 2), Some(Shortage::Backlog));
    assert_eq!(bed.keep(1, "b", &"x".repeat(10_000)), Reply::Done);
    assert_eq!(bed.keep(1, "c", &"x".repeat(200_000)), Reply::Done);
    bed.end(1, succeeded());
    assert_eq!(bed.row(2).state, JobState::Running);
}

#[test]
fn scheduled_job_does_not_stop_its_kind_in_a_full_backlog() {
    let mut bed = running(job(1));
    for (id, delay) in [(2, 10), (3, 1_000_000)] {
        bed.enqueue(JobSpec {
            start: Start::After(delay),
            ..job(id)
        });
    }
    bed.backlog_limit = 100_000;
    bed.keep(1, "a", &"x".repeat(210_000));
    bed.sleep(1, "nap", 1_000_000);
    bed.tick();
    assert_eq!(bed.row(2).state, JobState::Running);
}

#[test]
fn cancellation_of_jobs_with_large_steps_spans_log_entries_in_which_they_cannot_start() {
    let (mut bed, result) = (running(job(1)), "x".repeat(250_000));
    bed.comparisons_left = 0;
    bed.all((2..=10).map(|id| Command::Enqueue(job(id).into())).collect());
    for id in 1..=10 {
        bed.all(
            (0..8)
                .map(|step| function::report(&bed, id, &step.to_string(), &result))
                .collect(),
        );
        bed.sleep(id, "nap", 10);
    }
    (bed.now, bed.comparisons_left) = (bed.now + 10, 1_000);
    let cancel = CancelCommand::Jobs {
        tenant: "default".into(),
        jobs: (1..=10).map(JobId).collect(),
        grace: None,
    };
    bed.all(vec![cancel.into(), Command::Tick]);
    assert_eq!((bed.state(9), bed.state(10)), (None, Some(JobState::Blocked)));
    assert_eq!(bed.tick(), 0);
    assert_eq!(
        (bed.ended(10).state, bed.ended(10).steps.len()),
        (JobState::Cancelled, 9)
    );
}

#[test]
fn job_with_large_steps_needs_no_memory_while_it_waits() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    for name in ["a", "b"] {
        bed.keep(1, name, &"x".repeat(150_000));
    }
    bed.sleep(1, "nap", 10);
    assert_eq!(bed.core.evictable_memory(), 0);
    bed.one(Command::SetLevel { level: LEVEL_MAX });
    assert_eq!(bed.core.evictable_memory(), bed.core.backlog_bytes());
    bed.send(1, "go", "id", "data");
    bed.tick();
    assert_eq!(bed.step_names(1), ["a", "b", "nap", "go"]);
}
