//! Tests of the steps that a redrive inherits.

use super::*;

/// Redrives `old` as job 11 after `change` has edited the new job, and settles its children from `finished` or the live
/// jobs.
fn redrive(bed: &mut Harness, old: &JobRow, finished: &[JobRow], change: impl FnOnce(&mut JobSpec)) -> Reply {
    let mut spec = Box::new(old.redriven(JobId(11), 1, u64::MAX, LEVEL_MAX));
    change(&mut spec);
    for child in spec.unsettled_children() {
        let live = bed.core.resident_job(child);
        spec.settle_child(
            child,
            finished.iter().find(|job| job.spec.id == child).or(live.as_deref()),
            LEVEL_MAX,
        );
    }
    let from = old.spec.id;
    bed.one(Command::Redrive { from, spec, by: 0 })
}

#[test]
fn redrive_keeps_results_signals_and_wake_times() {
    let mut bed = running(job(1));
    bed.keep(1, "charge", "17");
    bed.send(1, "vote", "a", "yes");
    bed.wait(1, "paid", event(0));
    bed.wait(1, "vote", receive(2, 0));
    bed.sleep(1, "nap", 60_000);
    bed.cancel(1);
    let old = bed.ended(1);
    bed.now += 20_000;
    redrive(&mut bed, &old, &[], |_| {});
    assert_eq!(bed.step_names(11), ["charge", "vote", "nap"]);
    bed.await_steps(11, vec![named("nap")], 1);
    assert_eq!((bed.tick(), bed.started()), (40_000, vec![11]));
}

#[test]
fn wait_that_a_redrive_opens_again_keeps_its_position() {
    let waits = || [("paid", event(0)), ("vote", receive(1, 0)), ("veto", receive(1, 0))];
    let positions = |bed: &mut Harness, job| waits().map(|(name, wait)| bed.wait(job, name, wait)[0].opened);
    let mut bed = running(job(1));
    let original = positions(&mut bed, 1);
    bed.keep(1, "charge", "17");
    bed.sleep(1, "nap", 60_000);
    bed.cancel(1);
    let old = bed.ended(1);
    redrive(&mut bed, &old, &[], |_| {});
    bed.send(11, "veto", "a", "early");
    assert_eq!(positions(&mut bed, 11), original);
}

#[test]
fn redrive_runs_only_the_unhandled_failure_again() {
    let mut bed = running(job(1));
    let mut finished = Vec::new();
    for (name, child) in [("handled", 2), ("fatal", 3)] {
        bed.call(1, name, job(child));
        bed.end(child, failed(false, 0));
        finished.push(bed.ended(child));
    }
    let (error, steps) = (JobError::default(), vec!["fatal".into(), "unknown".into()]);
    let reply = bed.end(1, AttemptOutcome::StepsFailed { error, steps });
    assert_eq!(reply, ReportReply::Accepted(JobState::Dead));
    let old = bed.ended(1);
    redrive(&mut bed, &old, &finished, |_| {});
    assert_eq!(bed.step_names(11), ["handled"]);
}

#[test]
fn redrive_adopts_live_and_succeeded_children() {
    let mut bed = running(job(1));
    bed.start(1, "succeeded", job(2), false);
    bed.start(1, "cancelled", job(3), false);
    bed.start(1, "live", job(4), true);
    bed.end(1, failed(false, 0));
    let old = bed.ended(1);
    assert!(error_of(redrive(&mut bed, &old, &[], |_| {})).contains("still being cancelled"));
    let mut finished = Vec::new();
    for (child, outcome) in [(2, succeeded()), (3, AttemptOutcome::Cancelled)] {
        bed.end(child, outcome);
        finished.push(bed.ended(child));
    }
    let unsettled = bed.redrive(&old, 11);
    assert!(matches!(unsettled, Reply::Refused(Refusal::SearchHistoryAgain { .. })));
    redrive(&mut bed, &old, &finished, |_| {});
    assert_eq!(bed.step_names(11), ["succeeded", "live"]);
    assert_eq!(bed.step(11, &named("succeeded")).result, "done");
    bed.await_steps(11, vec![named("live")], 1);
    bed.end(4, succeeded());
    assert_eq!(bed.started(), [11]);
}

#[test]
fn redrive_from_a_step_drops_everything_recorded_since() {
    let mut bed = running(job(1));
    bed.keep(1, "z", "17");
    bed.send(1, "ask", "early", "");
    bed.keep(1, "ask", "");
    bed.send(1, "vote", "a", "no");
    bed.keep(1, "a", "18");
    bed.end(1, failed(false, 0));
    let old = bed.ended(1);
    redrive(&mut bed, &old, &[], |spec| {
        assert!(spec.restart_from_step("unknown").is_err());
        spec.restart_from_step("ask").unwrap();
    });
    assert_eq!(bed.step_names(11), ["z", "ask"], "only the earlier signal remains");
}

#[test]
fn retry_of_a_succeeded_job_inherits_no_steps() {
    let mut bed = running(job(1));
    bed.keep(1, "charge", "17");
    bed.end(1, succeeded());
    assert_eq!(bed.ended(1).redriven(JobId(11), 1, u64::MAX, LEVEL_MAX).extras, None);
}

#[test]
fn child_with_an_unknown_outcome_is_not_started_again() {
    let mut bed = running(job(1));
    bed.start(1, "charge", job(2), true);
    bed.end(1, failed(false, 0));
    let old = bed.ended(1);
    bed.end(2, succeeded());
    redrive(&mut bed, &old, &[], |_| {});
    assert_eq!(
        &*bed.step(11, &named("charge")).error.unwrap().class,
        "ChildNotRetained"
    );
}

#[test]
fn child_whose_result_was_too_large_is_started_again() {
    let mut bed = running(job(1));
    bed.call(1, "export", job(2));
    let result = vec![0; ranges::STEP_BYTES_MAX + 1].into();
    bed.end(2, AttemptOutcome::Succeeded { result });
    let child = bed.ended(2);
    let (error, steps) = (JobError::default(), vec!["export".into()]);
    bed.end(1, AttemptOutcome::StepsFailed { error, steps });
    let old = bed.ended(1);
    redrive(&mut bed, &old, &[child], |_| {});
    assert_eq!(bed.step_names(11), [""; 0]);
}

#[test]
fn redrive_from_an_early_signal_keeps_the_steps_before_its_wait() {
    for is_read in [true, false] {
        let mut bed = running(job(1));
        bed.send(1, "vote", "a", "no");
        bed.send(1, "vote", "b", "never");
        bed.keep(1, "charge", "17");
        if is_read {
            bed.wait(1, "vote", receive(1, 0));
            bed.keep(1, "refund", "");
        }
        bed.end(1, failed(false, 0));
        let old = bed.ended(1);
        redrive(&mut bed, &old, &[], |spec| spec.restart_from_step("vote").unwrap());
        assert_eq!(bed.step_names(11), ["charge"]);
    }
}

/// Returns job 1 and its child 2, after `fail` has made both finish. The child has stored the step `charge`.
fn finished_pair(bed: &mut Harness, fail: impl FnOnce(&mut Harness) -> JobRow) -> (JobRow, JobRow) {
    bed.start(1, "pay", job(2), false);
    bed.keep(2, "charge", "17");
    bed.end(1, failed(false, 0));
    (bed.ended(1), fail(bed))
}

#[test]
fn restarted_child_inherits_the_steps_of_the_child_that_was_cancelled_with_its_parent() {
    let mut bed = running(job(1));
    let (parent, child) = finished_pair(&mut bed, |bed| {
        bed.end(2, AttemptOutcome::Cancelled);
        bed.ended(2)
    });
    redrive(&mut bed, &parent, std::slice::from_ref(&child), |_| {});
    assert_eq!(bed.core.former_child(JobId(11), &named("pay")), Some((JobId(2), 0)));
    assert_eq!(bed.core.steps_for_worker(JobId(11), &[named("pay")], 0, true), []);

    let mut new = job(12);
    new.inherit_from_child(&child, LEVEL_MAX);
    bed.start(11, "pay", new, false);

    assert_eq!(bed.step(11, &named("pay")).child(), Some(JobId(12)));
    assert_eq!(bed.step(12, &named("charge")).result, "17");
}

#[test]
fn former_child_is_not_stored_before_the_upgrade() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    let (parent, child) = finished_pair(&mut bed, |bed| {
        bed.end(2, AttemptOutcome::Cancelled);
        bed.ended(2)
    });
    let mut spec = parent.redriven(JobId(11), 1, u64::MAX, FOURTH_RELEASE);
    spec.settle_child(JobId(2), Some(&child), FOURTH_RELEASE);
    assert_eq!(spec.inherited_memory(), 0);
}

#[test]
fn child_that_compensated_or_has_another_kind_starts_without_steps() {
    let inherits = |retried: bool, kind: &str| {
        let mut bed = running(job(2));
        let Command::KeepStep(mut failure) = function::report(&bed, 2, "ship", "") else {
            unreachable!()
        };
        (failure.step.error, failure.step.retried) = (Some(Box::default()), retried);
        bed.one(Command::KeepStep(failure));
        bed.keep(2, "refund", "");
        bed.end(2, failed(false, 0));
        let mut new = JobSpec {
            kind: kind.into(),
            ..job(12)
        };
        new.inherit_from_child(&bed.ended(2), LEVEL_MAX);
        new.inherited_memory() > 0
    };
    assert_eq!(
        [inherits(true, "mail"), inherits(false, "mail"), inherits(true, "other")],
        [true, false, false]
    );
}

#[test]
fn redrive_retries_one_failed_step_and_keeps_the_later_steps() {
    let mut bed = running(job(1));
    bed.call(1, "pay", job(2));
    bed.end(2, failed(false, 0));
    let child = bed.ended(2);
    bed.keep(1, "notify", "");
    bed.end(1, failed(false, 0));
    let old = bed.ended(1);
    redrive(&mut bed, &old, &[child], |spec| {
        assert!(spec.retry_step("notify").is_err());
        spec.retry_step("pay").unwrap();
    });
    assert_eq!(bed.step_names(11), ["notify"]);
}

/// Cancels the jobs of a chain of calls from 1 to 3 in this order, and runs `between` after the first cancellation.
/// Returns whether job 1's redrive and the child that it starts again inherit a failure.
fn inherited_failures(level: u32, order: [u128; 3], between: fn(&mut Harness)) -> [bool; 2] {
    let mut bed = running_at(level, job(1));
    bed.call(1, "pay", job(2));
    bed.call(2, "charge", job(3));
    let mut rows = std::collections::BTreeMap::new();
    let mut collect = |bed: &Harness| {
        for event in &bed.events {
            if let Event::JobEnded(row) = event {
                rows.insert(row.spec.id, JobRow::clone(row));
            }
        }
    };
    for id in order {
        if bed.state(id).is_some() {
            bed.cancel(id);
            collect(&bed);
        }
        if bed.state(id) == Some(JobState::Running) {
            bed.end(id, AttemptOutcome::Cancelled);
            collect(&bed);
        }
        if id == order[0] {
            between(&mut bed);
        }
    }
    let mut child = job(12);
    child.inherit_from_child(&rows[&JobId(2)], level);
    [rows[&JobId(1)].redriven(JobId(11), 1, u64::MAX, level), child].map(|mut spec| {
        for id in spec.unsettled_children() {
            spec.settle_child(id, rows.get(&id), level);
        }
        let mut steps = spec.extras.iter().flat_map(|extras| &extras.steps);
        steps.any(|step| step.state == StepState::Failed)
    })
}

#[test]
fn cancelled_children_start_again_in_every_order_of_cancellation() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        assert_eq!(inherited_failures(LEVEL_MAX, order, |_| {}), [false; 2], "{order:?}");
    }
    assert_eq!(inherited_failures(FOURTH_RELEASE, [3, 2, 1], |_| {}), [true; 2]);
    let compensate = |bed: &mut Harness| drop(bed.keep(2, "refund", ""));
    assert_eq!(inherited_failures(LEVEL_MAX, [3, 2, 1], compensate), [false, true]);
}
