//! Tests of the child jobs that steps start.

use super::*;
use crate::ranges::{CHILD_DEPTH_MAX, STEPS_MAX};

#[test]
fn child_starts_once_and_its_result_resumes_the_parent() {
    let mut bed = running(job(1));
    let first = bed.start(1, "pack", job(2), false);
    assert_eq!(bed.made()[0].parent_step().map(|name| &**name), Some("pack"));
    assert_eq!(bed.start(1, "pack", job(3), false), first);
    assert_eq!(bed.state(3), None);
    bed.await_steps(1, vec![named("pack")], 1);
    bed.end(2, succeeded());
    assert_eq!(bed.started(), [1]);
    assert_eq!(bed.step(1, &named("pack")).result, "done");
}

#[test]
fn step_fails_with_the_error_of_its_child() {
    let mut bed = running(job(1));
    bed.call(1, "pack", job(2));
    bed.end(2, failed(false, 0));
    let step = bed.step(1, &named("pack"));
    assert_eq!(
        (step.state, &*step.error.unwrap().message),
        (StepState::Failed, "it broke")
    );
    assert!(matches!(
        step.source,
        StepSource::Child {
            state: Some(JobState::Dead),
            ..
        }
    ));
}

#[test]
fn rejected_child_opens_no_step() {
    let mut bed = running(job(1));
    let mut invalid = job(3);
    invalid.options.max_attempts = 0;
    let child = || NewWait::Child { detached: false };
    let steps = vec![("nap", NewWait::Sleep(5)), ("a", child()), ("b", child())];
    assert!(error_of(bed.one(bed.open_command(1, steps, vec![job(2), invalid]))).contains("max_attempts"));
    let twice = vec![("a", child()), ("a", child())];
    assert!(error_of(bed.one(bed.open_command(1, twice, vec![job(2), job(3)]))).contains("twice"));
    assert_eq!((bed.step_names(1).len(), bed.core.live().total()), (0, 1));
}

#[test]
fn finished_parent_cancels_its_descendants_unless_they_are_detached() {
    let mut bed = running(job(1));
    bed.start(1, "detached", job(2), true);
    bed.call(1, "child", job(3));
    bed.call(3, "grandchild", job(4));
    bed.cancel(1);
    assert_eq!(bed.ended(3).state, JobState::Cancelled);
    assert_eq!((bed.row(2).cancel_asked, bed.row(4).cancel_asked), (false, true));
}

#[test]
fn large_cascade_continues_in_the_next_tick() {
    let mut bed = running(job(1));
    let unserved = |id| JobSpec {
        kind: "other".into(),
        ..job(id)
    };
    bed.start(1, "middle", job(2), false);
    let names: Vec<String> = (0..STEPS_MAX).map(|number| number.to_string()).collect();
    let steps = names.iter().map(|name| (&**name, NewWait::Child { detached: false }));
    bed.one(bed.open_command(2, steps.collect(), (10..).take(STEPS_MAX).map(unserved).collect()));
    bed.await_steps(2, vec![named("0")], 1);
    bed.end(1, succeeded());
    assert_eq!((bed.core.live().total(), bed.tick()), (STEPS_MAX as u64, 0));
    assert_eq!(bed.core.live().total(), 0);
}

#[test]
fn child_that_needs_a_key_of_its_ancestor_is_rejected() {
    let keyed = |id, policy| unique(id, "k", Until::Finished, policy);
    let mut bed = running(strict(keyed(1, OnConflict::Reject)));
    bed.call(1, "child", job(2));
    assert!(
        error_of(bed.start(2, "a", strict(job(3)), false)).contains("ordering key \"account\", which its ancestor")
    );
    assert!(error_of(bed.start(2, "a", keyed(3, OnConflict::Reject), false)).contains("unique key \"k\", which its"));
    assert!(error_of(bed.start(2, "a", keyed(3, OnConflict::Replace), false)).contains("on_conflict"));
    let mut elsewhere = strict(job(3));
    elsewhere.queue = "other".into();
    assert!(error_of(bed.start(2, "a", elsewhere.clone(), false)).contains("ordering_policy is strict"));
    assert!(matches!(bed.start(2, "a", elsewhere, true), Reply::Steps(_)));
}

#[test]
fn child_cannot_join_a_batch_unless_it_is_detached() {
    let mut bed = running(job(1));
    let mut child = job(2);
    child.put_in_batch(JobId(9), Entrance::Outside);
    assert!(error_of(bed.start(1, "a", child.clone(), false)).contains("unless the child is detached"));
    assert!(error_of(bed.start(1, "a", child, true)).contains("does not exist"));
}

#[test]
fn nesting_is_limited() {
    let mut bed = running(job(1));
    let deepest = CHILD_DEPTH_MAX as u128 + 1;
    for parent in 1..deepest {
        bed.call(parent, "child", job(parent + 1));
    }
    assert!(error_of(bed.start(deepest, "child", job(99), false)).contains("at most 16 levels"));
}

#[test]
fn children_of_a_race_start_together_on_a_full_quota() {
    let mut bed = running(job(1));
    bed.jobs_max(1);
    for (name, id) in [("approval", 2), ("automatic", 3)] {
        assert!(matches!(bed.start(1, name, job(id), false), Reply::Steps(_)));
    }
    assert!(error_of(bed.one(Command::Enqueue(job(4).into()))).contains("jobs_max"));
}

#[test]
fn only_one_child_at_a_time_may_exceed_the_quota_in_release_0_4() {
    for detached in [false, true] {
        let mut bed = running_at(FOURTH_RELEASE, job(1));
        bed.jobs_max(1);
        assert!(matches!(bed.start(1, "a", job(2), detached), Reply::Steps(_)));
        bed.keep(1, "function", "done");
        assert!(error_of(bed.start(1, "b", job(3), detached)).contains("jobs_max"));
        bed.end(2, succeeded());
        assert!(matches!(bed.start(1, "b", job(3), detached), Reply::Steps(_)));
    }
}

#[test]
fn abandoned_and_detached_children_do_not_block_their_parent_on_a_full_quota() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    bed.jobs_max(1);
    bed.start(1, "detached", job(2), true);
    assert!(matches!(bed.start(1, "loser", job(3), false), Reply::Steps(_)));
    bed.wait(1, "winner", receive(1, 0));
    assert!(error_of(bed.start(1, "fallback", job(4), false)).contains("jobs_max"));
    bed.send(1, "winner", "id", "");
    assert!(matches!(bed.start(1, "fallback", job(4), false), Reply::Steps(_)));
    assert!(error_of(bed.start(1, "another", job(5), false)).contains("jobs_max"));
}

#[test]
fn event_that_is_passed_on_permits_the_next_child_on_a_full_quota() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    bed.jobs_max(1);
    bed.wait(1, "loser", event(0));
    bed.publish_paid(8, "unread", 0);
    bed.start(1, "slow", job(2), false);
    bed.wait(1, "winner", event_after("loser", "7", 0));
    assert!(matches!(bed.start(1, "next", job(3), false), Reply::Steps(_)));
}

#[test]
fn chain_of_detached_children_exceeds_the_quota_only_to_the_maximum_depth() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    bed.jobs_max(1);
    let deepest = CHILD_DEPTH_MAX as u128 + 1;
    for parent in 1..deepest {
        assert!(matches!(
            bed.start(parent, "child", job(parent + 1), true),
            Reply::Steps(_)
        ));
    }
    assert!(error_of(bed.start(deepest, "child", job(99), true)).contains("jobs_max"));
}

#[test]
fn detached_children_may_exceed_the_backlog_share_up_to_twice_the_limit_in_release_0_4() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    bed.backlog_limit = 10 * job(1).memory();
    let unserved = |id| JobSpec {
        kind: "unserved".into(),
        ..job(id)
    };
    (2..=7).for_each(|id| bed.enqueue(unserved(id)));
    let mut starts = |id: u128| {
        matches!(
            bed.start(1, &format!("child-{id}"), unserved(id), true),
            Reply::Steps(_)
        )
    };
    assert!((10..14).all(&mut starts));
    assert!(!(14..30).all(starts));
    assert!(bed.core.backlog_bytes() >= 2 * bed.backlog_limit);
}

#[test]
fn child_beyond_the_quota_is_still_subject_to_the_enqueue_rate() {
    let mut bed = Harness::new();
    let (count, period, burst) = (1, 60_000, 1);
    let mut settings = TenantSettings::default();
    (settings.quota.jobs_max, settings.quota.enqueue_rate) = (1, Some(RateLimit { count, period, burst }));
    bed.set_tenant("default", settings);
    bed.open(1, 9);
    bed.enqueue(job(1));
    assert!(error_of(bed.start(1, "a", job(2), false)).contains("enqueue_rate"));
}

#[test]
fn awaited_detached_child_cannot_start_a_job_with_the_key_of_its_parent() {
    let mut bed = running(strict(job(1)));
    bed.start(1, "child", job(2), true);
    bed.await_steps(1, vec![named("child")], 1);
    assert!(error_of(bed.start(2, "a", strict(job(3)), false)).contains("which its ancestor"));
}

#[test]
fn enqueue_with_the_unique_key_of_a_child_neither_changes_it_nor_is_cancelled_with_it() {
    let keyed = |id, policy| JobSpec {
        kind: "unserved".into(),
        ..unique(id, "k", Until::Finished, policy)
    };
    let mut bed = running(job(1));
    bed.call(1, "child", keyed(2, OnConflict::Reject));
    bed.one(Command::Enqueue(keyed(3, OnConflict::ReturnExisting).into()));
    bed.enqueue(keyed(4, OnConflict::Replace));
    bed.cancel(1);
    assert_eq!(bed.row(2).spec.payload.data, "2");
}

#[test]
fn large_result_is_not_stored_while_memory_is_exhausted_in_release_0_4() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    bed.start(1, "large", job(2), false);
    bed.start(1, "small", job(3), false);
    bed.memory_limit = 1;
    let result = vec![0; 100_000].into();
    bed.end(2, AttemptOutcome::Succeeded { result });
    bed.end(3, succeeded());
    assert_eq!(&*bed.step(1, &named("large")).error.unwrap().class, "MemoryFull");
    assert_eq!(bed.step(1, &named("small")).result, "done");
}

#[test]
fn large_result_is_not_stored_in_the_last_tenth_of_the_memory_in_release_0_4() {
    for (limit, state) in [(225_000, StepState::Failed), (250_000, StepState::Succeeded)] {
        let mut bed = running_at(FOURTH_RELEASE, job(1));
        bed.start(1, "large", job(2), false);
        bed.keep(1, "earlier", &"x".repeat(10_000));
        bed.memory_limit = limit;
        let result = vec![0; 200_000].into();
        bed.end(2, AttemptOutcome::Succeeded { result });
        assert_eq!(bed.step(1, &named("large")).state, state, "{limit}");
    }
}

#[test]
fn steps_are_stored_until_the_backlog_reaches_twice_its_limit_in_release_0_4() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    let result = "x".repeat(100_000);
    bed.keep(1, "first", &result);
    bed.backlog_limit = 100_000;
    bed.keep(1, "second", &result);
    assert!(error_of(bed.keep(1, "third", &result)).contains("backlog_limit"));
    assert_eq!(bed.step_names(1), ["first", "second"]);
}

#[test]
fn job_with_large_steps_can_wait_beyond_the_memory_share_in_release_0_4() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    bed.keep(1, "large", &"x".repeat(200_000));
    bed.memory_limit = 230_000;
    assert!(error_of(bed.send(1, "more", "id", &"x".repeat(1_000))).contains("memory_limit"));
    bed.wait(1, "nap", NewWait::Sleep(5));
    bed.call(1, "child", job(2));
}

#[test]
fn full_memory_share_rejects_waits_for_events_but_not_awaited_events_in_release_0_4() {
    let mut bed = running_at(FOURTH_RELEASE, job(1));
    bed.keep(1, "large", &"x".repeat(200_000));
    bed.wait(1, "first", event(0));
    bed.memory_limit = 230_000;
    let second = bed.open_command(1, vec![("second", event(0))], Vec::new());
    assert!(error_of(bed.one(second)).contains("memory_limit"));
    assert!(error_of(bed.publish_paid(7, &"x".repeat(30_000), 60_000)).contains("memory_limit"));
    bed.publish_paid(8, "awaited", 60_000);
    assert_eq!(bed.step(1, &named("first")).result, "awaited");
    assert!(error_of(bed.publish_paid(9, "not awaited", 60_000)).contains("memory_limit"));
}

#[test]
fn dead_children_form_a_group_of_their_own() {
    let mut bed = running(job(1));
    bed.call(1, "pay", job(2));
    let groups = [2, 1].map(|id| {
        bed.end(id, failed(false, 0));
        let row = bed.ended(id);
        (row.group, row.is_in_group_of_children())
    });
    assert!(groups[0].0 != groups[1].0 && groups[0].1 && !groups[1].1, "{groups:?}");
}
