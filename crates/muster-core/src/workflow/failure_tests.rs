//! Tests of which steps count as a workflow's failures, and of how long a failed workflow can be retried.

use super::tests::{at, dead, flow, graph, run};
use crate::testing::*;
use crate::*;

const DAY: Millis = 24 * 3_600_000;

/// Runs a scenario with a worker and the default retention, at the feature level of release 0.3 and at the latest one.
fn at_both_levels<T>(scenario: impl Fn(&mut Harness) -> T) -> [T; 2] {
    [THIRD_RELEASE, LEVEL_MAX].map(|level| {
        let mut bed = Harness::at_level(level);
        bed.one(HistoryCommand::Set(SetHistory::of_new_cluster()).into());
        bed.open(1, 9);
        scenario(&mut bed)
    })
}

/// Applies the last entry's changes of retention to a finished job, as the store does.
fn update_retention(bed: &Harness, row: &mut JobRow) {
    for event in &bed.events {
        let Event::HistoryRemoved(removal) = event else {
            continue;
        };
        row.leaves_at = match &removal.jobs {
            Removed::Released(release) if release.job == row.spec.id => release.leaves_at(row),
            Removed::Retained(retained) if retained.jobs.contains(&row.spec.id) => retained.leaves_at(row),
            _ => continue,
        };
    }
}

/// Starts a workflow of two independent steps, of which the first dies and holds its ordering key. Returns that step.
fn hold_key(bed: &mut Harness) -> JobRow {
    let mut steps = graph(&[&[], &[]]);
    steps[0] = strict(steps[0].clone());
    bed.one(run(steps));
    bed.end(at(0), dead());
    bed.ended(at(0))
}

fn release_key(bed: &mut Harness, holder: &mut JobRow) {
    let (tenant, queue, key) = ("default".into(), "q".into(), "account".into());
    assert_eq!(bed.one(Command::ReleaseOrder { tenant, queue, key }), Reply::Done);
    update_retention(bed, holder);
}

#[test]
fn released_step_is_retained_while_its_workflow_runs() {
    let days_left = at_both_levels(|bed| {
        let mut holder = hold_key(bed);
        release_key(bed, &mut holder);
        bed.now += 20 * DAY;
        bed.end(at(1), succeeded());
        update_retention(bed, &mut holder);
        holder.leaves_at.saturating_sub(bed.now) / DAY
    });
    assert_eq!(days_left, [0, 14]);
}

#[test]
fn released_step_is_retained_while_its_workflow_can_be_retried() {
    let days_left = at_both_levels(|bed| {
        let mut holder = hold_key(bed);
        bed.end(at(1), succeeded());
        assert_eq!(flow(bed).retry_window, 14 * DAY);
        let mut shorter = SetHistory::of_new_cluster();
        for rule in shorter.retention.iter_mut().flatten() {
            rule.time = DAY;
        }
        bed.one(HistoryCommand::Set(shorter).into());
        bed.now += 4 * DAY;
        release_key(bed, &mut holder);
        (holder.leaves_at - bed.now) / DAY
    });
    assert_eq!(days_left, [1, 10]);
}

#[test]
fn released_rerun_is_retained_while_its_workflow_runs() {
    let is_held = at_both_levels(|bed| {
        let first = hold_key(bed);
        bed.end(at(1), succeeded());
        let id = first.spec.id.retried();
        let mut spec = first.redriven(id, 1, u64::MAX, bed.core.level());
        spec.extras.get_or_insert_default().member = first.spec.member().cloned().map(Box::new);
        let mut other = graph(&[&[], &[]]).remove(1);
        other.id = other.id.retried();
        let retry = WorkflowRetry {
            tenant: "default".into(),
            id: flow(bed).id,
            retries: 0,
            jobs: vec![spec, other],
            revives: vec![Some(first.spec.id), None],
            ended: EndCounts::default(),
            parents: vec![],
            reruns: vec![1, 1],
            replaces: 0,
            staged: vec![],
        };
        let reply = bed.one(WorkflowCommand::Retry(Box::new(retry)).into());
        assert_eq!(reply, Reply::WorkflowRetried { jobs: 2 });
        bed.end(id.0, dead());
        let mut holder = bed.ended(id.0);
        release_key(bed, &mut holder);
        holder.leaves_at > HELD
    });
    assert_eq!(is_held, [false, true]);
}

/// Starts a workflow, and lets the deadline of its blocked last step pass.
fn expire_last_step(bed: &mut Harness, mut steps: Vec<JobSpec>) {
    let last = steps.last_mut().unwrap();
    last.extras.as_mut().unwrap().deadline = 1_000;
    let id = last.id.0;
    bed.one(run(steps));
    bed.now += 1_000;
    bed.one(Command::Tick);
    assert_eq!(bed.ended(id).state, JobState::Expired);
}

#[test]
fn expired_finally_step_does_not_trigger_any_failed() {
    use Need::{AnyFailed, Finally};
    let started = |first: AttemptOutcome| {
        at_both_levels(|bed| {
            let handler = [(0, AnyFailed), (1, AnyFailed)];
            let cleanup = [(0, Finally), (1, Finally), (2, Finally)];
            expire_last_step(bed, graph(&[&[], &[], &handler, &cleanup]));
            bed.end(at(0), first.clone());
            bed.end(at(1), succeeded());
            bed.started()
        })
    };
    assert_eq!(started(succeeded()), [vec![at(2)], vec![]]);
    assert_eq!(started(dead()), [vec![at(2)], vec![at(2)]]);
}

#[test]
fn handler_that_finishes_while_blocked_does_not_make_workflow_retryable() {
    let steps = || graph(&[&[], &[(0, Need::AnyFailed)]]);
    let retry_days = |finish_handler: &dyn Fn(&mut Harness), outcome: AttemptOutcome| {
        at_both_levels(|bed| {
            finish_handler(bed);
            bed.end(at(0), outcome.clone());
            assert_ne!(flow(bed).ended_at, 0);
            flow(bed).retry_window / DAY
        })
    };
    let expire = |bed: &mut Harness| expire_last_step(bed, steps());
    let cancel = |bed: &mut Harness| {
        bed.one(run(steps()));
        bed.cancel(at(1));
    };
    assert_eq!(retry_days(&expire, succeeded()), [1, 0]);
    assert_eq!(retry_days(&cancel, succeeded()), [1, 0]);
    assert_eq!(retry_days(&expire, dead()), [14, 14]);
}

#[test]
fn retry_may_exceed_quota_only_if_no_similar_job_can_free_it() {
    let is_accepted = |other: JobSpec| {
        at_both_levels(|bed| {
            bed.jobs_max(2);
            let mut steps = graph(&[&[], &[(0, Need::Succeeded)]]);
            steps[0] = strict(steps[0].clone());
            bed.one(run(steps));
            bed.end(at(0), dead());
            let rows = [bed.ended(at(0)), bed.ended(at(1))];
            for id in [1, 2] {
                bed.enqueue(JobSpec {
                    id: JobId(id),
                    ..other.clone()
                });
            }
            let rerun = |row: &JobRow| {
                let mut spec = row.redriven(row.spec.id.retried(), 1, u64::MAX, THIRD_RELEASE);
                spec.extras.get_or_insert_default().member = row.spec.member().cloned().map(Box::new);
                spec
            };
            let retry = WorkflowRetry {
                tenant: "default".into(),
                id: flow(bed).id,
                retries: 0,
                jobs: rows.iter().map(rerun).collect(),
                revives: rows.iter().map(|row| Some(row.spec.id)).collect(),
                ended: EndCounts::default(),
                parents: vec![],
                reruns: vec![1, 1],
                replaces: 0,
                staged: vec![],
            };
            bed.one(WorkflowCommand::Retry(Box::new(retry)).into()) == Reply::WorkflowRetried { jobs: 2 }
        })
    };
    assert_eq!(is_accepted(strict(job(0))), [false, true]);
    assert_eq!(is_accepted(job(0)), [false, false]);
    assert_eq!(is_accepted(waiter(0)), [false, true]);
}
