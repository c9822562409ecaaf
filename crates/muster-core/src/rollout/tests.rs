use std::collections::BTreeSet;

use crate::testing::*;
use crate::*;

pub(super) const STABLE: u128 = 1;
pub(super) const CANARY: u128 = 2;

pub(super) fn connect(bed: &mut Harness, session: u128, build: &str, credits: u64) {
    let mut spec = hello(session, bed.index);
    spec.class.labels = vec![(BUILD_LABEL.into(), build.into())];
    assert_eq!(bed.one(Command::OpenSession(Box::new(spec))), Reply::Done);
    bed.report(session, vec![], credits);
}

pub(super) fn change(bed: &mut Harness, action: RolloutAction) -> Reply {
    bed.one(
        RolloutCommand {
            tenant: None,
            level: LimitLevel::Kind,
            name: "mail".into(),
            action,
        }
        .into(),
    )
}

pub(super) fn settings(build: &str, percent: u32) -> RolloutSettings {
    RolloutSettings {
        build: Some(build.into()),
        percent: Some(percent),
        ..RolloutSettings::default()
    }
}

/// Returns a harness with one worker of the stable build and one of the canary build, each with `credits` free slots,
/// and an active rollout with `settings`.
pub(super) fn started(credits: u64, settings: RolloutSettings) -> Harness {
    started_at_level(LEVEL_MAX, credits, settings)
}

pub(super) fn started_at_level(level: u32, credits: u64, settings: RolloutSettings) -> Harness {
    let mut bed = Harness::at_level(level);
    bed.set_tenant("beta", TenantSettings::default());
    connect(&mut bed, STABLE, "v1", credits);
    connect(&mut bed, CANARY, "v2", credits);
    assert_eq!(change(&mut bed, RolloutAction::Set(settings)), Reply::Done);
    bed
}

pub(super) fn enqueue(bed: &mut Harness, jobs: impl Iterator<Item = JobSpec>) {
    bed.one(Command::EnqueueMany {
        jobs: jobs.collect(),
        all_or_nothing: true,
    });
}

/// Returns the jobs that the last entry assigned to this session.
pub(super) fn assigned(bed: &Harness, session: u128) -> BTreeSet<u128> {
    let own = bed.events.iter().filter_map(|event| match event {
        Event::Assigned(assignment) if assignment.session.0 == session => Some(assignment.spec.id.0),
        _ => None,
    });
    own.collect()
}

pub(super) fn rollout(bed: &Harness) -> RolloutRow {
    bed.core.rollouts(ALL_TENANTS).next().unwrap().clone()
}

#[test]
fn the_new_build_gets_its_percentage_and_the_named_tenants() {
    let mut bed = started(
        999,
        RolloutSettings {
            tenants: Some(vec!["beta".into()]),
            ..settings("v2", 20)
        },
    );
    enqueue(&mut bed, (1..=500).map(job));
    let canary = assigned(&bed, CANARY).len();
    assert!((75..=125).contains(&canary), "{canary}");
    assert_eq!(assigned(&bed, STABLE).len(), 500 - canary);
    enqueue(
        &mut bed,
        (501..=520).map(|id| JobSpec {
            tenant: "beta".into(),
            ..job(id)
        }),
    );
    assert_eq!(assigned(&bed, CANARY).len(), 20);
}

#[test]
fn jobs_with_one_ordering_key_run_on_one_build_and_record_it() {
    let mut bed = started(99, settings("v2", 50));
    enqueue(&mut bed, (1..=20).map(|id| strict(job(id))));
    let builds = (1..=20).map(|id| {
        bed.end(id, succeeded());
        bed.ended(id).sole_build.unwrap()
    });
    assert_eq!(builds.collect::<BTreeSet<_>>().len(), 1);
}

#[test]
fn promotion_and_rollback_redirect_the_backlog() {
    for (action, gets_all, gets_none) in [
        (RolloutAction::Promote, CANARY, STABLE),
        (RolloutAction::RollBack, STABLE, CANARY),
    ] {
        let mut bed = started(0, settings("v2", 50));
        enqueue(&mut bed, (1..=40).map(job));
        change(&mut bed, action);
        bed.report(gets_none, vec![], 99);
        assert!(bed.started().is_empty());
        assert_eq!(bed.core.explain(TenantId(1), JobId(1)).unwrap().workers.other_build, 1);
        bed.report(gets_all, vec![], 99);
        assert_eq!(assigned(&bed, gets_all).len(), 40);
    }
}

#[test]
fn canary_jobs_fall_back_after_the_grace_period_and_return_with_the_build() {
    let mut bed = started(
        9,
        RolloutSettings {
            fallback_after: Some(5_000),
            ..settings("v2", 100)
        },
    );
    bed.one(Command::CloseSession {
        session: SessionId(CANARY),
    });
    bed.enqueue(job(1));
    assert!(bed.started().is_empty());
    assert_eq!(bed.tick(), 5_000);
    assert_eq!(assigned(&bed, STABLE), [1].into());
    connect(&mut bed, 3, "v2", 9);
    bed.enqueue(job(2));
    assert_eq!(assigned(&bed, 3), [2].into());
}

#[test]
fn a_failing_build_is_rolled_back_and_stays_excluded() {
    let limits = RolloutSettings {
        max_failure_percent: Some(50),
        min_attempts: Some(3),
        ..settings("v2", 100)
    };
    let mut bed = started(99, limits);
    enqueue(&mut bed, (1..=3).map(job));
    bed.end(1, failed(true, 0));
    bed.end(2, failed(true, 0));
    assert_eq!(rollout(&bed).state, RolloutState::Active, "the sample is too small");
    bed.end(3, succeeded());
    let row = rollout(&bed);
    assert_eq!(
        (row.state, row.automatic, row.results[0].failed),
        (RolloutState::RolledBack, true, 2)
    );
    bed.tick();
    assert_eq!(assigned(&bed, STABLE), [1, 2].into());
    assert!(matches!(change(&mut bed, RolloutAction::Promote), Reply::Refused(_)));

    connect(&mut bed, 3, "v3", 99);
    change(&mut bed, RolloutAction::Set(settings("v3", 0)));
    enqueue(&mut bed, (4..=23).map(job));
    assert_eq!(assigned(&bed, STABLE).len(), 20);
}

#[test]
fn invalid_changes_are_rejected_and_change_nothing() {
    let mut bed = started(0, settings("v2", 10));
    let before = rollout(&bed);
    let rejected = |bed: &mut Harness, settings| match change(bed, RolloutAction::Set(settings)) {
        Reply::Refused(Refusal::OutOfRange { field, .. }) => field.to_string(),
        other => panic!("{other:?}"),
    };
    assert_eq!(rejected(&mut bed, settings("v2", 101)), "percent");
    assert_eq!(
        rejected(&mut bed, settings("v1", 5)),
        "build",
        "another rollout is active"
    );
    assert_eq!(rollout(&bed), before);
    change(&mut bed, RolloutAction::Delete);
    assert_eq!(rejected(&mut bed, settings("v9", 5)), "build", "no worker reports it");
    assert!(matches!(
        change(&mut bed, RolloutAction::Promote),
        Reply::Refused(Refusal::NotFound { .. })
    ));
}

#[test]
fn jobs_wait_only_for_disconnected_workers_that_would_accept_them() {
    let mut bed = started(9, settings("v2", 100));
    let close = |session| Command::CloseSession {
        session: SessionId(session),
    };
    bed.one(close(CANARY));
    bed.tick();
    let mut other = hello(3, bed.index);
    other.class.labels = vec![(BUILD_LABEL.into(), "v2".into())];
    other.class.tenants = vec!["beta".into()];
    bed.all(vec![Command::OpenSession(Box::new(other)), close(3)]);
    bed.enqueue(job(1));
    assert_eq!(assigned(&bed, STABLE), [1].into());
}

#[test]
fn retired_build_runs_only_while_promoted_build_has_no_workers() {
    let mut bed = started(99, settings("v2", 0));
    change(&mut bed, RolloutAction::Promote);
    connect(&mut bed, 3, "v3", 99);
    change(&mut bed, RolloutAction::Set(settings("v3", 0)));
    enqueue(&mut bed, (1..=10).map(job));
    assert_eq!(assigned(&bed, CANARY).len(), 10);
    bed.one(Command::CloseSession {
        session: SessionId(CANARY),
    });
    assert_eq!(assigned(&bed, STABLE).len(), 10);
    connect(&mut bed, 4, "v2", 99);
    enqueue(&mut bed, (11..=20).map(job));
    assert_eq!(assigned(&bed, 4).len(), 10);
}

#[test]
fn an_active_rollout_overrides_a_finished_one_but_keeps_its_exclusion() {
    let mut bed = started(99, settings("v2", 0));
    change(&mut bed, RolloutAction::RollBack);
    connect(&mut bed, 3, "v3", 99);
    let of_queue = RolloutCommand {
        tenant: None,
        level: LimitLevel::Queue,
        name: job(1).queue,
        action: RolloutAction::Set(settings("v3", 0)),
    };
    assert_eq!(bed.one(of_queue.into()), Reply::Done);
    enqueue(&mut bed, (1..=20).map(job));
    assert_eq!(assigned(&bed, STABLE).len(), 20);
}

#[test]
fn promotion_does_not_strand_jobs_parked_at_same_limit() {
    let mut bed = Harness::new();
    connect(&mut bed, STABLE, "v1", 9);
    connect(&mut bed, CANARY, "v2", 0);
    let of_queue = |action| {
        Command::from(RolloutCommand {
            tenant: None,
            level: LimitLevel::Queue,
            name: job(1).queue,
            action,
        })
    };
    bed.one(of_queue(RolloutAction::Set(settings("v2", 0))));
    bed.limit(LimitLevel::Kind, "mail", None, 1);
    bed.enqueue(job(1));
    bed.enqueue(job(2));
    bed.enqueue(JobSpec {
        queue: "other".into(),
        ..job(3)
    });
    let result = AttemptReport {
        job: JobId(1),
        lease: bed.row(1).lease.unwrap().id,
        outcome: succeeded(),
    };
    let report = Command::Report {
        session: SessionId(STABLE),
        results: vec![result],
        credit_total: 0,
    };
    bed.all(vec![report, of_queue(RolloutAction::Promote)]);
    assert_eq!(assigned(&bed, STABLE), [3].into());
}
