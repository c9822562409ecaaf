//! Tests of the backlog limit.

use crate::testing::{Harness, failed, job, strict, succeeded, with_children};
use crate::*;

fn harness_with(jobs: impl Iterator<Item = JobSpec>) -> Harness {
    let mut bed = Harness::at_level(FOURTH_RELEASE);
    jobs.for_each(|spec| bed.enqueue(spec));
    bed
}

fn is_backlog_full(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(Refusal::BacklogFull(_)))
}

#[test]
fn tenant_at_its_backlog_share_leaves_room_for_others_even_if_its_jobs_grow() {
    let mut bed = harness_with((1..=8).map(job));
    bed.backlog_limit = 10 * job(1).memory();
    bed.set_tenant("other", TenantSettings::default());
    assert!(is_backlog_full(&bed.one(Command::Enqueue(job(9).into()))));
    assert!(matches!(bed.one(Command::Enqueue(job(8).into())), Reply::Enqueued(first) if first.existed));

    bed.open(1, 3);
    for id in [1, 2] {
        let error = JobError {
            details: "trace".repeat(400).into(),
            ..JobError::default()
        };
        bed.end(
            id,
            AttemptOutcome::Failed {
                error,
                retryable: true,
                retry_after: 0,
            },
        );
    }
    assert!(bed.core.backlog_bytes() > bed.backlog_limit);
    assert_eq!([1, 2].map(|id| bed.row(id).error.unwrap().details.len()), [2_000, 0]);
    assert!(
        bed.row(2)
            .error
            .unwrap()
            .message
            .ends_with("the cluster's backlog is full)")
    );
    bed.enqueue(JobSpec {
        tenant: "other".into(),
        ..job(10)
    });

    bed.cancel(1);
    bed.end(3, succeeded());
    bed.cancel(2);
    bed.enqueue(job(9));
}

#[test]
fn growth_of_other_tenants_counts_once_the_total_approaches_three_times_the_limit() {
    let mut bed = harness_with([job(1)].into_iter());
    bed.set_tenant("other", TenantSettings::default());
    bed.open(1, 1);
    bed.end(1, with_children((10..30).map(job).collect()));
    let mut is_rejected = |id, limit| {
        bed.backlog_limit = limit;
        let spec = JobSpec {
            tenant: "other".into(),
            ..job(id)
        };
        is_backlog_full(&bed.one(Command::Enqueue(spec.into())))
    };
    let children = 20 * job(1).memory_as_child();
    assert!(is_rejected(2, children / 3));
    assert!(!is_rejected(2, children / 2));
}

#[test]
fn signals_cannot_grow_a_backlog_beyond_its_limit() {
    let mut bed = harness_with((1..=8).map(job));
    bed.backlog_limit = 10 * job(1).memory();
    let is_rejected = |id: &str| {
        let payload = Payload {
            data: vec![0; 2_000].into(),
            ..Payload::default()
        };
        let signal = NewSignal {
            tenant: "default".into(),
            job: JobId(5),
            name: "go".into(),
            id: id.into(),
            payload,
            history_searched: 0,
        };
        is_backlog_full(&bed.one(StepCommand::Signal(signal).into()))
    };
    assert_eq!(["a", "b"].map(is_rejected), [false, true]);
}

#[test]
fn full_backlog_admits_the_redrive_that_unblocks_it() {
    let mut bed = harness_with((1..=4).map(job).map(strict));
    bed.open(1, 9);
    bed.end(1, failed(false, 0));
    bed.backlog_limit = bed.core.backlog_bytes();
    bed.redrive(&bed.ended(1), 5);
    assert_eq!(bed.run_one_by_one(), [5, 2, 3, 4]);
}

#[test]
fn children_may_exceed_the_share_up_to_twice_the_limit_without_stopping_other_tenants() {
    let mut bed = harness_with((1..=8).map(job));
    bed.backlog_limit = 10 * job(1).memory();
    bed.set_tenant("other", TenantSettings::default());
    bed.open(1, 3);
    let succeeds = |id: u128| {
        bed.end(id, with_children((id * 10..).take(5).map(job).collect()));
        bed.state(id).is_none()
    };
    assert_eq!([1, 2, 3].map(succeeds), [true, true, false]);
    bed.enqueue(JobSpec {
        tenant: "other".into(),
        ..job(9)
    });
}
