//! Tests of suspension, timers and waits for events.

use super::*;
use crate::ranges::{STEP_BYTES_MAX, STEP_WAIT_MAX};

const BLOCKED: ReportReply = ReportReply::Accepted(JobState::Blocked);

#[test]
fn sleeping_job_resumes_at_its_time_with_reset_counts() {
    let mut spec = job(1);
    spec.options.expires_in = 500;
    let mut bed = running(spec);
    bed.end(1, failed(true, 0));
    bed.tick();
    bed.sleep(1, "nap", 60_000);
    let row = bed.row(1);
    assert_eq!(
        (row.state, row.attempts, row.failures, row.error),
        (JobState::Blocked, 0, 0, None)
    );
    assert_eq!(bed.tick(), 60_000);
    assert_eq!(bed.started(), [1]);
    assert_eq!(bed.step(1, &named("nap")).state, StepState::Succeeded);
    bed.end(1, AttemptOutcome::Preempted);
    assert_eq!(bed.started(), [1], "expires_in applies only before the first run");
}

#[test]
fn timer_in_the_past_completes_at_once_and_a_distant_one_is_rejected() {
    let mut bed = running(job(1));
    for (name, wait) in [("zero", NewWait::Sleep(0)), ("past", NewWait::SleepUntil(7))] {
        assert_eq!(bed.wait(1, name, wait)[0].state, StepState::Succeeded);
    }
    let distant = bed.open_command(1, vec![("far", NewWait::Sleep(STEP_WAIT_MAX + 1))], Vec::new());
    assert!(error_of(bed.one(distant)).contains("at most 3650 days"));
}

#[test]
fn wall_clock_timer_follows_the_clock_offset() {
    let mut bed = running(job(1));
    bed.wait(1, "noon", NewWait::SleepUntil(bed.now + 9_000));
    bed.await_steps(1, vec![named("noon")], 1);
    bed.core.meta.clock_offset = 4_000;
    assert_eq!(bed.tick(), 5_000);
    assert_eq!(bed.started(), [1]);
}

#[test]
fn completion_between_opening_and_suspending_is_not_lost() {
    let mut bed = running(job(1));
    bed.wait(1, "paid", event(0));
    bed.publish_paid(9, "17", 0);
    let reply = bed.await_steps(1, vec![named("paid")], 1);
    assert_eq!(reply, ReportReply::Accepted(JobState::Available));
    assert_eq!(bed.started(), [1]);
}

#[test]
fn suspension_without_progress_fails_the_attempt() {
    let mut bed = running(job(1));
    bed.wait(1, "done", NewWait::Sleep(0));
    bed.wait(1, "nap", NewWait::Sleep(60_000));
    bed.end(1, AttemptOutcome::Preempted);
    for (steps, count) in [
        (vec!["done", "nap"], 1),
        (vec!["unknown"], 1),
        (vec!["nap", "nap"], 2),
        (vec!["nap"], 2),
        (vec![], 0),
    ] {
        let reply = bed.await_steps(1, steps.into_iter().map(named).collect(), count);
        assert_eq!(reply, ReportReply::Accepted(JobState::Retrying));
        assert_eq!(&*bed.row(1).error.unwrap().class, "ReportInvalid");
        bed.tick();
    }
    assert_eq!(bed.await_steps(1, vec![named("done"), named("nap")], 2), BLOCKED);
}

#[test]
fn only_the_steps_of_the_latest_suspension_resume_the_job() {
    let mut bed = running(job(1));
    for (name, delay) in [("a", 10), ("b", 20), ("c", 30), ("d", 40)] {
        bed.wait(1, name, NewWait::Sleep(delay));
    }
    bed.await_steps(1, vec![named("a"), named("b")], 1);
    bed.tick();
    assert_eq!(bed.await_steps(1, vec![named("c"), named("d")], 2), BLOCKED);
    let reasons = bed.core.explain(TenantId(1), JobId(1)).unwrap().reasons;
    assert!(
        matches!(&reasons[..], [WaitReason::Steps { remaining: 2, pending: 2, first }] if &*first[0].name == "c"),
        "{reasons:?}"
    );
    let starts = [(); 3].map(|()| (bed.tick(), bed.started().len()));
    assert_eq!(starts, [(10, 0), (10, 0), (10, 1)]);
}

#[test]
fn reply_includes_earlier_completions_and_repeats_change_nothing() {
    let mut bed = running(job(1));
    let opened = bed.wait(1, "nap", NewWait::Sleep(10));
    assert_eq!(bed.wait(1, "nap", NewWait::Sleep(99)), opened);
    bed.tick();
    let steps = bed.wait(1, "now", NewWait::Sleep(0));
    assert_eq!((&*steps[0].name, &*steps[1].name), ("now", "nap"));
    assert!(steps[1].position < steps[0].position);
}

#[test]
fn retained_event_is_received_once_per_job() {
    let mut bed = running(job(1));
    bed.publish_paid(8, "old", 60_000);
    assert_eq!(bed.wait(1, "first", event(0))[0].result, "old");
    assert_eq!(bed.wait(1, "second", event(0))[0].state, StepState::Pending);
    bed.await_steps(1, vec![named("second")], 1);
    let Reply::Published(Some(published)) = bed.publish_paid(9, "new", 0) else {
        panic!("the event was not published")
    };
    assert_eq!((&published.woken[..], bed.started()), (&[JobId(1)][..], vec![1]));
    assert_eq!(bed.step(1, &named("second")).result, "new");
}

#[test]
fn wait_receives_the_event_of_the_step_that_it_continues() {
    let mut bed = running(job(1));
    bed.wait(1, "loser", event(0));
    let continued = |bed: &mut Harness, name, key| bed.wait(1, name, event_after("loser", key, 0)).remove(0);
    assert_eq!(continued(&mut bed, "early", "7").state, StepState::Pending);
    bed.publish_paid(8, "unread", 0);
    assert_eq!(continued(&mut bed, "other-key", "8").state, StepState::Pending);
    let (late, loser) = (continued(&mut bed, "late", "7"), bed.step(1, &named("loser")));
    assert_eq!((late.result, late.envelope), ("unread".into(), loser.envelope));
    assert_eq!(late.position, loser.position);
}

#[test]
fn event_after_the_timeout_is_not_received_and_a_large_one_fails_the_step() {
    let mut bed = running(job(1));
    bed.wait(1, "late", event(10));
    bed.wait(1, "large", event(0));
    bed.tick();
    let reply = bed.publish_paid(9, &"x".repeat(STEP_BYTES_MAX + 1), 0);
    assert!(matches!(reply, Reply::Published(_)));
    assert_eq!(bed.step(1, &named("late")).state, StepState::TimedOut);
    assert_eq!(&*bed.step(1, &named("large")).error.unwrap().class, "StepTooLarge");
}

#[test]
fn suspended_job_keeps_its_keys_and_frees_its_concurrency() {
    let debounced = |id| strict(unique(id, "k", Until::Finished, OnConflict::Debounce));
    let mut bed = running(debounced(1));
    bed.limit(LimitLevel::Queue, "q", None, 1);
    bed.enqueue(job(2));
    bed.sleep(1, "nap", 10);
    assert_eq!(bed.started(), [2]);
    bed.end(2, succeeded());
    bed.enqueue(debounced(3));
    assert_eq!((bed.state(3), bed.step_names(1).len()), (Some(JobState::Blocked), 1));
    bed.tick();
    assert_eq!(bed.run_one_by_one(), [1, 3]);
}

#[test]
fn deadline_and_cancellation_end_a_suspended_job() {
    let mut spec = job(1);
    spec.extras.get_or_insert_default().deadline = 5_000;
    let mut bed = running(spec);
    bed.sleep(1, "nap", 60_000);
    assert_eq!((bed.tick(), bed.ended(1).state), (5_000, JobState::Expired));
    bed.enqueue(job(2));
    bed.wait(2, "nap", NewWait::Sleep(60_000));
    bed.cancel(2);
    let reply = bed.await_steps(2, vec![named("nap")], 1);
    assert_eq!(reply, ReportReply::Accepted(JobState::Cancelled));
    assert_eq!(bed.core.next_due(), None);
}

#[test]
fn run_now_completes_only_the_earliest_awaited_timer() {
    let mut bed = running(job(1));
    for (name, delay) in [("unawaited", 10), ("late", 30), ("early", 20)] {
        bed.wait(1, name, NewWait::Sleep(delay));
    }
    bed.await_steps(1, vec![named("late"), named("early")], 1);
    let (tenant, jobs) = ("default".into(), vec![JobId(1)]);
    let reply = bed.one(OperateCommand::RunNow { tenant, jobs }.into());
    assert_eq!(
        (reply, bed.started()),
        (Reply::RunNow(vec![Some(JobState::Scheduled)]), vec![1])
    );
    let pending = ["unawaited", "late", "early"].map(|name| bed.step(1, &named(name)).is_pending());
    assert_eq!(pending, [true, true, false]);
}

#[test]
fn suspensions_do_not_displace_failures_from_the_attempt_history() {
    let mut bed = running(job(1));
    bed.sleep(1, "first", 1);
    bed.tick();
    bed.end(1, failed(true, 0));
    for nap in 0..30 {
        bed.tick();
        bed.sleep(1, &nap.to_string(), 1);
    }
    let past = bed.row(1).past;
    assert_eq!((past.kept[1].end, past.left_out), (AttemptEnd::Failed, 11));
}

#[test]
fn large_steps_are_left_out_of_the_reply() {
    let mut bed = running(job(1));
    bed.publish_paid(9, &"x".repeat(5_000), 60_000);
    let open = bed.open_command(1, vec![("paid", event(0))], Vec::new());
    assert_eq!(bed.one(open), Reply::Done);
    let steps = bed.core.steps_for_worker(JobId(1), &[named("paid")], 0, false);
    assert_eq!(steps[0].result.len(), 5_000);
}
