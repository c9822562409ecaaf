//! Tests of the side of a rollout on which a job with steps runs.

use super::tests::*;
use crate::testing::*;
use crate::*;

fn keep_step(bed: &mut Harness) {
    let report = StepReport {
        tenant: "default".into(),
        job: JobId(1),
        lease: bed.row(1).lease.unwrap().id,
        step: Step {
            name: "charge".into(),
            ..Step::default()
        },
        after: None,
    };
    assert_eq!(bed.one(Command::KeepStep(Box::new(report))), Reply::Done);
}

/// Fails the attempt of job 1, and returns the session that runs the next one.
fn retry(bed: &mut Harness) -> Option<u128> {
    bed.end(1, failed(true, 1));
    bed.tick();
    bed.row(1).lease.map(|lease| lease.session.0)
}

fn with_three_attempts() -> JobSpec {
    let mut spec = job(1);
    spec.options.max_attempts = 3;
    spec
}

#[test]
fn canary_job_with_steps_is_not_retried_on_the_stable_build() {
    for (level, session) in [(FOURTH_RELEASE, STABLE), (LEVEL_MAX, CANARY)] {
        let mut bed = started_at_level(level, 9, settings("v2", 100));
        bed.enqueue(job(1));
        keep_step(&mut bed);
        change(&mut bed, RolloutAction::Set(settings("v2", 0)));
        assert_eq!(retry(&mut bed), Some(session));
    }
}

#[test]
fn stable_job_with_steps_stays_stable_when_the_percentage_rises() {
    let mut bed = started(9, settings("v2", 0));
    bed.enqueue(job(1));
    keep_step(&mut bed);
    change(&mut bed, RolloutAction::Set(settings("v2", 100)));
    assert_eq!(retry(&mut bed), Some(STABLE));
}

#[test]
fn last_attempt_of_a_canary_job_waits_for_promotion_or_rollback() {
    for (decision, session) in [(RolloutAction::Promote, CANARY), (RolloutAction::RollBack, STABLE)] {
        let mut bed = started(9, settings("v2", 100));
        bed.enqueue(with_three_attempts());
        keep_step(&mut bed);
        assert_eq!([retry(&mut bed), retry(&mut bed)], [Some(CANARY), None]);
        let reasons = bed.core.explain(TenantId(1), JobId(1)).unwrap().reasons;
        assert_eq!(reasons, [WaitReason::Rollout("v2".into())]);
        change(&mut bed, decision);
        assert_eq!(assigned(&bed, session), [1].into());
    }
}

#[test]
fn redrive_keeps_the_side_that_stored_its_steps() {
    let mut bed = started(9, settings("v2", 100));
    bed.enqueue(job(1));
    keep_step(&mut bed);
    bed.end(1, failed(false, 0));
    bed.redrive(&bed.ended(1), 11);
    assert_eq!(assigned(&bed, CANARY), [11].into());
}
