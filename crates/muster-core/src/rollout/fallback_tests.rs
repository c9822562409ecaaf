//! Tests that a rollout neither strands nor kills jobs. Most of them also run under the rules of release 0.3, which must not change.

use super::tests::*;
use crate::testing::*;
use crate::*;

const GRACE: Millis = 5_000;

/// Returns the results of a scenario under the rules of release 0.3 and under the current rules.
fn old_and_new<T>(scenario: impl Fn(u32) -> T) -> (T, T) {
    (scenario(THIRD_RELEASE), scenario(LEVEL_MAX))
}

fn with_grace(percent: u32) -> RolloutSettings {
    RolloutSettings {
        fallback_after: Some(GRACE),
        ..settings("v2", percent)
    }
}

fn with_stable_fallback() -> RolloutSettings {
    RolloutSettings {
        stable_fallback: Some(true),
        ..with_grace(0)
    }
}

fn close(bed: &mut Harness, session: u128) {
    bed.one(Command::CloseSession {
        session: SessionId(session),
    });
}

fn drain(bed: &mut Harness, session: u128) {
    bed.one(Command::QuietSession {
        session: SessionId(session),
    });
}

fn advance(bed: &mut Harness, by: Millis) {
    bed.now += by;
    bed.one(Command::Tick);
}

fn upgrade(bed: &mut Harness) {
    assert_eq!(bed.one(Command::SetLevel { level: LEVEL_MAX }), Reply::Done);
}

fn change_for_queue(bed: &mut Harness, action: RolloutAction) {
    let command = RolloutCommand {
        tenant: None,
        level: LimitLevel::Queue,
        name: job(1).queue,
        action,
    };
    assert_eq!(bed.one(command.into()), Reply::Done);
}

fn rule_of(problem: &RoutingProblem) -> RolloutRule {
    match problem.cause {
        RoutingCause::Rollout { rule, .. } => rule,
        RoutingCause::OtherQueues { .. } => panic!("{problem:?}"),
    }
}

/// Returns the reason why a rollout leaves this job without a worker, as reported by `explain`.
fn explained(bed: &Harness, job: u128) -> Option<RolloutRule> {
    bed.core
        .explain(TenantId(1), JobId(job))
        .unwrap()
        .routing
        .as_ref()
        .map(rule_of)
}

fn warnings(bed: &Harness) -> Vec<(String, RolloutRule)> {
    let problems = bed.core.rollout_problems(&rollout(bed), true);
    problems
        .iter()
        .map(|problem| (problem.kind.to_string(), rule_of(problem)))
        .collect()
}

/// Fails the running attempt of a job, and returns the session that receives the retry.
fn retried_on(bed: &mut Harness, job: u128) -> Option<u128> {
    bed.end(job, failed(true, 1));
    advance(bed, 1);
    bed.row(job).lease.map(|lease| lease.session.0)
}

#[test]
fn starting_the_promoted_build_again_changes_nothing() {
    let (old, new) = old_and_new(|level| {
        let mut bed = started_at_level(level, 999, settings("v2", 10));
        close(&mut bed, STABLE);
        change(&mut bed, RolloutAction::Promote);
        let promoted = rollout(&bed);
        let raise = RolloutSettings {
            percent: Some(50),
            ..RolloutSettings::default()
        };
        for settings in [settings("v2", 10), raise] {
            assert_eq!(change(&mut bed, RolloutAction::Set(settings)), Reply::Done);
        }
        let invalid = change(&mut bed, RolloutAction::Set(settings("v2", 101)));
        assert!(matches!(invalid, Reply::Refused(_)));
        enqueue(&mut bed, (1..=100).map(job));
        (rollout(&bed) == promoted, assigned(&bed, CANARY).len() == 100)
    });
    assert_eq!((old, new), ((false, false), (true, true)));
}

#[test]
fn the_promoted_build_stays_promoted_after_its_successor_is_rolled_back() {
    let mut bed = started(99, settings("v2", 10));
    close(&mut bed, STABLE);
    change(&mut bed, RolloutAction::Promote);
    connect(&mut bed, 3, "v3", 99);
    change(&mut bed, RolloutAction::Set(settings("v3", 10)));
    change(&mut bed, RolloutAction::RollBack);
    change(&mut bed, RolloutAction::Set(settings("v2", 10)));
    enqueue(&mut bed, (1..=20).map(job));
    assert_eq!(assigned(&bed, CANARY).len(), 20);
    assert_eq!(change(&mut bed, RolloutAction::Promote), Reply::Done);
    assert_eq!(rollout(&bed).rejected, ["v3".into()]);
}

#[test]
fn canary_jobs_fall_back_while_their_only_worker_is_draining() {
    let (old, new) = old_and_new(|level| {
        let mut bed = started_at_level(level, 9, with_grace(100));
        drain(&mut bed, CANARY);
        let deadline = bed.now + GRACE;
        bed.enqueue(job(1));
        advance(&mut bed, GRACE - 1);
        let is_explained = explained(&bed, 1) == Some(RolloutRule::AwaitsNewBuild(deadline));
        advance(&mut bed, 1);
        (is_explained, assigned(&bed, STABLE).len())
    });
    assert_eq!((old, new), ((false, 0), (true, 1)));
}

#[test]
fn the_wait_starts_when_the_last_undrained_worker_leaves() {
    let mut bed = started(0, with_grace(100));
    bed.report(STABLE, vec![], 9);
    bed.enqueue(job(1));
    drain(&mut bed, CANARY);
    advance(&mut bed, 1_000);
    connect(&mut bed, 3, "v2", 0);
    advance(&mut bed, 1_000);
    drain(&mut bed, 3);
    advance(&mut bed, 1_000);
    // The exit of draining workers does not restart the wait.
    close(&mut bed, CANARY);
    close(&mut bed, 3);
    assert_eq!(bed.tick(), GRACE - 1_000);
    assert_eq!(assigned(&bed, STABLE), [1].into());
}

#[test]
fn a_retired_build_takes_over_from_a_draining_promoted_build() {
    let (old, new) = old_and_new(|level| {
        let mut bed = started_at_level(level, 9, settings("v2", 0));
        change(&mut bed, RolloutAction::Promote);
        connect(&mut bed, 3, "v3", 9);
        change(&mut bed, RolloutAction::Set(settings("v3", 0)));
        drain(&mut bed, CANARY);
        bed.enqueue(job(1));
        assigned(&bed, STABLE).len()
    });
    assert_eq!((old, new), (0, 1));
}

#[test]
fn stable_jobs_run_on_the_new_build_only_with_the_option() {
    let mut bed = started(9, with_grace(0));
    assert_eq!(warnings(&bed), []);
    drain(&mut bed, STABLE);
    assert_eq!(warnings(&bed), [("mail".into(), RolloutRule::NoStableWorker)]);
    bed.enqueue(job(1));
    advance(&mut bed, 10 * GRACE);
    assert_eq!(explained(&bed, 1), Some(RolloutRule::NoStableWorker));

    change(&mut bed, RolloutAction::Set(with_stable_fallback()));
    assert_eq!(warnings(&bed), []);
    assert_eq!(
        explained(&bed, 1),
        Some(RolloutRule::AwaitsStableBuild(bed.now + GRACE))
    );
    assert_eq!(bed.tick(), GRACE);
    assert_eq!(assigned(&bed, CANARY), [1].into());

    connect(&mut bed, 3, "v1", 9);
    bed.enqueue(job(2));
    assert_eq!(assigned(&bed, 3), [2].into());
    close(&mut bed, 3);
    assert_eq!(bed.tick(), GRACE);
    assert_eq!(assigned(&bed, CANARY), [2].into());
}

#[test]
fn a_shorter_wait_applies_to_jobs_that_are_already_waiting() {
    let mut bed = started(9, with_grace(100));
    close(&mut bed, CANARY);
    bed.enqueue(job(1));
    advance(&mut bed, 1_000);
    let shorter = RolloutSettings {
        fallback_after: Some(1_000),
        ..RolloutSettings::default()
    };
    change(&mut bed, RolloutAction::Set(shorter));
    assert_eq!(assigned(&bed, STABLE), [1].into());
}

#[test]
fn a_queue_rollout_reports_a_kind_that_only_the_new_build_handles() {
    let mut bed = Harness::new();
    connect(&mut bed, STABLE, "v1", 9);
    let mut spec = hello(CANARY, bed.index);
    spec.class.labels = vec![(BUILD_LABEL.into(), "v2".into())];
    spec.class.kinds.push(KindVersions {
        kind: "new".into(),
        ..KindVersions::any()
    });
    bed.one(Command::OpenSession(Box::new(spec)));
    bed.report(CANARY, vec![], 9);
    change_for_queue(&mut bed, RolloutAction::Set(with_grace(0)));
    assert_eq!(warnings(&bed), [("new".into(), RolloutRule::NoStableWorker)]);

    change_for_queue(&mut bed, RolloutAction::Set(with_stable_fallback()));
    bed.enqueue(JobSpec {
        kind: "new".into(),
        ..job(1)
    });
    assert_eq!(bed.tick(), GRACE);
    assert_eq!(assigned(&bed, CANARY), [1].into());
    bed.enqueue(job(2));
    assert_eq!(assigned(&bed, STABLE), [2].into());
}

#[test]
fn a_backlog_of_stable_jobs_is_reported_at_100_percent() {
    let mut bed = started(9, settings("v2", 0));
    close(&mut bed, STABLE);
    bed.enqueue(job(1));
    change(&mut bed, RolloutAction::Set(settings("v2", 100)));
    assert_eq!(warnings(&bed), [("mail".into(), RolloutRule::NoStableWorker)]);
}

#[test]
fn no_job_falls_back_to_a_build_that_was_rolled_back() {
    let mut bed = started(9, with_stable_fallback());
    close(&mut bed, STABLE);
    change(&mut bed, RolloutAction::RollBack);
    assert_eq!(warnings(&bed), [("mail".into(), RolloutRule::RolledBack)]);
    bed.enqueue(job(1));
    advance(&mut bed, 10 * GRACE);
    assert_eq!(explained(&bed, 1), Some(RolloutRule::RolledBack));
}

#[test]
fn a_rollback_also_applies_to_an_overlapping_rollout_of_the_same_build() {
    let (old, new) = old_and_new(|level| {
        let mut bed = started_at_level(level, 9, settings("v2", 100));
        change_for_queue(&mut bed, RolloutAction::Set(settings("v2", 100)));
        change(&mut bed, RolloutAction::RollBack);
        bed.enqueue(job(1));
        let after_rollback = assigned(&bed, CANARY).len();
        change_for_queue(&mut bed, RolloutAction::Delete);
        change_for_queue(&mut bed, RolloutAction::Set(settings("v2", 100)));
        bed.enqueue(job(2));
        (after_rollback, assigned(&bed, CANARY).len())
    });
    assert_eq!((old, new), ((1, 1), (0, 1)));
}

#[test]
fn a_queue_rollback_reports_a_kind_whose_own_rollout_it_leaves_without_a_worker() {
    let mut bed = Harness::new();
    connect(&mut bed, CANARY, "v2", 9);
    let of_queue = |bed: &Harness| -> Vec<RolloutRule> {
        let row = bed
            .core
            .rollouts(ALL_TENANTS)
            .find(|row| row.level == LimitLevel::Queue)
            .unwrap();
        bed.core.rollout_problems(row, true).iter().map(rule_of).collect()
    };
    change_for_queue(&mut bed, RolloutAction::Set(settings("v2", 100)));
    change(&mut bed, RolloutAction::Set(settings("v2", 100)));
    change_for_queue(&mut bed, RolloutAction::RollBack);
    assert_eq!(of_queue(&bed), [RolloutRule::RolledBack]);

    // A rollout that starts after the rollback overrides it.
    change(&mut bed, RolloutAction::Delete);
    change(&mut bed, RolloutAction::Set(settings("v2", 100)));
    assert_eq!(of_queue(&bed), []);
}

#[test]
fn stable_jobs_stay_on_the_build_that_an_overlapping_rollout_promoted() {
    let (old, new) = old_and_new(|level| {
        let mut bed = started_at_level(level, 0, settings("v2", 0));
        change(&mut bed, RolloutAction::Promote);
        connect(&mut bed, 3, "v3", 9);
        change_for_queue(&mut bed, RolloutAction::Set(settings("v3", 0)));
        bed.report(STABLE, vec![], 9);
        bed.enqueue(job(1));
        bed.report(CANARY, vec![], 9);
        bed.row(1).lease.map(|lease| lease.session.0)
    });
    assert_eq!((old, new), (Some(STABLE), Some(CANARY)));
}

#[test]
fn a_kind_rollback_that_a_queue_rollout_overrides_is_not_reported() {
    let mut bed = started(9, settings("v2", 100));
    close(&mut bed, STABLE);
    change(&mut bed, RolloutAction::RollBack);
    change_for_queue(&mut bed, RolloutAction::Set(settings("v2", 100)));
    bed.enqueue(job(1));
    assert_eq!(assigned(&bed, CANARY), [1].into());
    let problems = bed
        .core
        .rollouts(ALL_TENANTS)
        .flat_map(|row| bed.core.rollout_problems(row, true));
    assert_eq!(problems.count(), 0);
}

#[test]
fn a_job_that_failed_on_the_canary_is_retried_on_the_stable_build() {
    let (old, new) = old_and_new(|level| {
        let mut bed = started_at_level(level, 9, settings("v2", 100));
        bed.enqueue(job(1));
        bed.end(1, AttemptOutcome::Preempted);
        assert_eq!(assigned(&bed, CANARY), [1].into(), "a hand-back is not a failure");
        retried_on(&mut bed, 1)
    });
    assert_eq!((old, new), (Some(CANARY), Some(STABLE)));
}

#[test]
fn an_attempt_lost_with_its_node_is_not_blamed_on_the_canary() {
    let (old, new) = old_and_new(|level| {
        let sensitive = RolloutSettings {
            max_failure_percent: Some(1),
            min_attempts: Some(1),
            ..with_grace(100)
        };
        let mut bed = started_at_level(level, 9, sensitive);
        bed.enqueue(job(1));
        connect(&mut bed, 3, "v2", 9);
        let (session, received) = (SessionId(CANARY), bed.index);
        bed.one(LeaseCommand::LoseWithNode { session, received }.into());
        let retried_by = bed.row(1).lease.map(|lease| lease.session.0);
        (rollout(&bed).state, rollout(&bed).results[0].failed, retried_by)
    });
    assert_eq!(old, (RolloutState::RolledBack, 1, Some(STABLE)));
    assert_eq!(new, (RolloutState::Active, 0, Some(3)));
}

#[test]
fn a_retry_returns_to_the_canary_if_no_stable_worker_can_run_it() {
    let mut bed = started(9, with_grace(100));
    close(&mut bed, STABLE);
    bed.enqueue(job(1));
    assert_eq!(retried_on(&mut bed, 1), None, "the stable workers may be restarting");
    assert_eq!(
        bed.core.unserved_jobs_in_rollouts()[0].canary_only,
        None,
        "the new build may run the retry"
    );
    bed.tick();
    assert_eq!(assigned(&bed, CANARY), [1].into());
}

#[test]
fn feature_flags_and_rollouts_of_release_0_3_retry_on_the_canary() {
    let for_tenant = RolloutSettings {
        tenants: Some(vec!["default".into()]),
        ..settings("v2", 0)
    };
    for mut bed in [
        started(9, for_tenant),
        started_at_level(THIRD_RELEASE, 9, settings("v2", 100)),
    ] {
        upgrade(&mut bed);
        bed.enqueue(job(1));
        assert_eq!(retried_on(&mut bed, 1), Some(CANARY));
    }
}

#[test]
fn the_upgrade_continues_waits_and_enables_the_option() {
    for (leave, remaining) in [(close as fn(&mut Harness, u128), GRACE - 1_000), (drain, GRACE)] {
        let mut bed = started_at_level(THIRD_RELEASE, 9, with_grace(100));
        let rejected = change(&mut bed, RolloutAction::Set(with_stable_fallback()));
        assert!(
            format!("{rejected:?}").contains("muster cluster upgrade"),
            "{rejected:?}"
        );
        leave(&mut bed, CANARY);
        bed.enqueue(job(1));
        advance(&mut bed, 1_000);
        upgrade(&mut bed);
        assert_eq!(bed.tick(), remaining);
        assert_eq!(assigned(&bed, STABLE), [1].into());
        assert_eq!(
            change(&mut bed, RolloutAction::Set(with_stable_fallback())),
            Reply::Done
        );
    }
}

#[test]
fn stable_departures_are_limited_and_never_displace_canary_departures() {
    let mut bed = started(9, with_grace(100));
    close(&mut bed, CANARY);
    bed.enqueue(job(1));
    for session in 10..40 {
        connect(&mut bed, session, &format!("old-{session}"), 0);
        close(&mut bed, session);
    }
    assert_eq!(
        (rollout(&bed).departures.len(), bed.state(1)),
        (17, Some(JobState::Available))
    );
}

/// The harness checks determinism: after every log entry, it compares the core with a restored copy and recomputes
/// which worker classes serve each lane.
#[test]
fn random_changes_are_deterministic_and_every_unserved_job_has_a_reason() {
    const BUILDS: [&str; 3] = ["v1", "v2", "v3"];
    let mut reasons = 0;
    for seed in 0..12 {
        let mut bed = Harness::at_level(THIRD_RELEASE);
        bed.limit(LimitLevel::Kind, "mail", None, 3);
        let mut sessions = vec![];
        for step in 1..=150_u128 {
            let below = |salt: u8, end: usize| (protocol::hash::digest(&(seed, step, salt)) % end as u64) as usize;
            let build = BUILDS[below(0, 3)];
            let session = sessions.get(below(1, sessions.len().max(1))).copied();
            match (below(2, 12), session) {
                _ if step == 40 => upgrade(&mut bed),
                (0 | 1, _) => {
                    connect(&mut bed, step, build, 2);
                    sessions.push(step);
                }
                (2, Some(session)) => drain(&mut bed, session),
                (3 | 4, Some(session)) => {
                    close(&mut bed, session);
                    sessions.retain(|other| *other != session);
                }
                (5 | 6, _) => {
                    let set = RolloutAction::Set(RolloutSettings {
                        fallback_after: Some(GRACE),
                        stable_fallback: [None, Some(true)][below(3, 2)],
                        ..settings(build, 50)
                    });
                    let actions = [set.clone(), set, RolloutAction::Promote, RolloutAction::RollBack];
                    let (level, name) = [(LimitLevel::Kind, "mail"), (LimitLevel::Queue, "q")][below(4, 2)];
                    let action = actions[below(5, 4)].clone();
                    bed.one(
                        RolloutCommand {
                            tenant: None,
                            level,
                            name: name.into(),
                            action,
                        }
                        .into(),
                    );
                }
                (7, _) => advance(&mut bed, GRACE / 2),
                (8, _) => {
                    if let Some(running) = (1..step).find(|id| bed.state(*id) == Some(JobState::Running)) {
                        bed.end(running, failed(true, 1));
                    }
                }
                _ => bed.enqueue(job(step)),
            }
            for unserved in bed.core.unserved_jobs_in_rollouts() {
                let explained = bed.core.explain(TenantId(1), unserved.job).unwrap();
                assert_eq!(
                    explained.routing.is_some(),
                    explained.workers.accept == 0 && explained.workers.other_build > 0,
                    "seed {seed}, step {step}"
                );
                reasons += u32::from(explained.routing.is_some());
            }
        }
    }
    assert!(reasons > 0);
}

/// Returns a harness whose last log entry rolled back the build `v2` automatically.
fn rolled_back_automatically(level: u32) -> Harness {
    let sensitive = RolloutSettings {
        max_failure_percent: Some(1),
        min_attempts: Some(1),
        ..settings("v2", 100)
    };
    let mut bed = started_at_level(level, 9, sensitive);
    bed.enqueue(job(1));
    bed.end(1, failed(true, 1));
    bed
}

#[test]
fn changing_a_rollout_after_its_rollback_names_the_rollback() {
    let (old, new) = old_and_new(|level| {
        let mut bed = rolled_back_automatically(level);
        match change(&mut bed, RolloutAction::Set(RolloutSettings::default())) {
            Reply::Refused(Refusal::OutOfRange { value, .. }) => value.to_string(),
            other => panic!("{other:?}"),
        }
    });
    assert_eq!((&*old, &*new), ("missing", "v2, which was rolled back automatically"));
}

#[test]
fn an_automatic_rollback_is_audited() {
    let (old, new) = old_and_new(|level| {
        let bed = rolled_back_automatically(level);
        bed.events.iter().find_map(|event| match event {
            Event::Audited(record) => Some(record.call.clone()),
            _ => None,
        })
    });
    assert_eq!(old, None);
    let call = new.unwrap();
    assert_eq!(
        [&*call.action, &*call.tenant, &*call.object, &*call.detail],
        [
            "AutomaticRollback",
            "*",
            "mail v2",
            r#"{"kind":"mail","failed":"1","succeeded":"0","maxFailurePercent":1}"#
        ]
    );
}

#[test]
fn a_threshold_that_is_already_exceeded_rolls_back_immediately() {
    let (old, new) = old_and_new(|level| {
        let mut bed = started_at_level(level, 9, settings("v2", 100));
        bed.enqueue(job(1));
        bed.end(1, failed(true, 1));
        let threshold = |min_attempts: u32| {
            RolloutAction::Set(RolloutSettings {
                max_failure_percent: Some(50),
                min_attempts: Some(min_attempts),
                ..RolloutSettings::default()
            })
        };
        assert_eq!(change(&mut bed, threshold(2)), Reply::Done);
        assert_eq!(rollout(&bed).state, RolloutState::Active, "the sample is too small");
        assert_eq!(change(&mut bed, threshold(1)), Reply::Done);
        let is_audited = bed.events.iter().any(|event| matches!(event, Event::Audited(_)));
        let row = rollout(&bed);
        (row.state, row.automatic, is_audited)
    });
    assert_eq!(old, (RolloutState::Active, false, false));
    assert_eq!(new, (RolloutState::RolledBack, true, true));
}
