//! Tests of batch counters, completion and exactly-once callbacks.

use crate::Occasion::{Complete, Failure, Success};
use crate::ranges::{BATCH_DEPTH_MAX, BATCHES_MAX};
use crate::testing::*;
use crate::*;

const OUTER: JobId = JobId(1 << 100);
const INNER: JobId = JobId(2 << 100);
const ALL: [Occasion; 3] = [Failure, Complete, Success];

fn new_batch(id: JobId, parent: Option<JobId>, occasions: &[Occasion]) -> NewBatch {
    NewBatch {
        tenant: "default".into(),
        id,
        name: "import".into(),
        parent,
        occasions: occasions.to_vec(),
        callbacks: vec![job(0); occasions.len()],
    }
}

fn open(id: JobId, parent: Option<JobId>, occasions: &[Occasion]) -> Command {
    BatchCommand::Open(new_batch(id, parent, occasions)).into()
}

fn seal(id: JobId) -> Command {
    let tenant = "default".into();
    BatchCommand::Seal { tenant, id }.into()
}

fn cancel(id: JobId) -> Command {
    let (tenant, grace) = ("default".into(), None);
    BatchCommand::Cancel { tenant, id, grace }.into()
}

fn of(batch: JobId, id: u128) -> JobSpec {
    let mut spec = job(id);
    spec.put_in_batch(batch, Entrance::Outside);
    spec
}

fn add(spec: JobSpec) -> Command {
    Command::Enqueue(spec.into())
}

fn redrive(dead: &JobRow, id: JobId) -> Command {
    Command::Redrive {
        from: dead.spec.id,
        spec: dead.redriven(id, 1, u64::MAX, LEVEL_MAX).into(),
        by: 0,
    }
}

/// Sets up a sealed batch that has all callbacks and the running jobs 1 to `jobs`.
fn running(jobs: u128) -> Harness {
    let mut bed = Harness::new();
    bed.open(1, 99);
    bed.one(open(OUTER, None, &ALL));
    bed.all((1..=jobs).map(|id| add(of(OUTER, id))).chain([seal(OUTER)]).collect());
    bed
}

fn row(bed: &Harness, id: JobId) -> &BatchRow {
    bed.core.batch(TenantId(1), id).expect("it is known")
}

/// Returns the conditions (failure, completion or success) of the batch callbacks that were enqueued in the last log
/// entry.
fn called(bed: &Harness) -> Vec<Occasion> {
    let called = bed.events.iter().filter_map(|event| match event {
        Event::BatchChanged(changed) => match changed.change {
            BatchChange::CalledBack(on, _) => Some(on),
            _ => None,
        },
        _ => None,
    });
    called.collect()
}

#[test]
fn batch_does_not_finish_until_sealed() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.all(vec![open(OUTER, None, &ALL), add(of(OUTER, 1))]);
    bed.end(1, succeeded());
    assert_eq!((called(&bed), row(&bed, OUTER).ended_at), (vec![], 0));
    bed.one(seal(OUTER));
    assert_eq!(called(&bed), [Complete, Success]);
    let made = &bed.made()[1];
    assert_eq!(
        (made.origin, made.metadata_value("muster-batch-succeeded")),
        (Origin::Callback, Some("1"))
    );
    assert_eq!(made.payload, job(0).payload);

    let replies = bed.all(vec![open(OUTER, None, &ALL), add(of(OUTER, 1)), seal(OUTER)]);
    assert!(matches!(
        replies[..],
        [
            Reply::Done,
            Reply::Enqueued(Enqueued { existed: true, .. }),
            Reply::Done
        ]
    ));
    assert_eq!(bed.events, [], "repeats change nothing");
    assert_eq!(bed.one(add(of(OUTER, 2))), Reply::Refused(Refusal::BatchSealed(OUTER)));
    assert_eq!(bed.one(add(of(INNER, 2))), Reply::Refused(Refusal::UnknownBatch(INNER)));
    assert_eq!(
        bed.one(open(OUTER, None, &[])),
        Reply::Refused(Refusal::BatchConflict(OUTER))
    );
}

#[test]
fn each_callback_runs_once_despite_redrives() {
    let mut bed = running(2);
    bed.end(1, failed(false, 0));
    let first = bed.ended(1);
    assert_eq!(called(&bed), [Failure]);
    bed.end(2, failed(false, 0));
    let second = bed.ended(2);
    assert_eq!(called(&bed), [Complete]);

    bed.one(redrive(&first, JobId(9)));
    assert_eq!(bed.row(9).spec.batch(), None, "under an id of its own it runs outside");
    for (dead, due) in [(first, vec![]), (second, vec![Success])] {
        let id = dead.spec.id.redriven();
        bed.all(vec![redrive(&dead, id), redrive(&dead, id)]);
        assert_eq!(row(&bed, OUTER).ended_at, 0);
        bed.end(id.0, succeeded());
        assert_eq!(called(&bed), due);
    }
    let counts = row(&bed, OUTER).counts;
    assert_eq!((counts.jobs(), counts.succeeded, counts.retried), (2, 2, 2));
}

#[test]
fn jobs_can_add_to_sealed_batch_while_holding_lease() {
    let mut bed = running(1);
    let stale = bed.row(1).lease.unwrap().id;
    let by = |id, lease| {
        let mut spec = job(id);
        spec.put_in_batch(OUTER, Entrance::Attempt(lease));
        spec.extras.get_or_insert_default().parent = Some(JobId(1));
        spec
    };
    bed.enqueue(by(2, stale));
    bed.end(2, succeeded());
    bed.end(1, AttemptOutcome::Preempted);
    assert!(matches!(
        bed.one(add(by(3, stale))),
        Reply::Refused(Refusal::LeaseLost { .. })
    ));
    bed.end(1, with_children(vec![job(4)]));
    assert_eq!(called(&bed), [], "the child of its last job keeps it going");
    bed.end(4, succeeded());
    assert_eq!(
        (called(&bed), row(&bed, OUTER).counts.succeeded),
        (vec![Complete, Success], 3)
    );
}

#[test]
fn outer_batch_waits_for_inner_batch_and_its_callback() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.all(vec![
        open(OUTER, None, &ALL),
        open(INNER, Some(OUTER), &[Success]),
        seal(OUTER),
    ]);
    assert_eq!(called(&bed), []);
    bed.all(vec![add(of(INNER, 1)), seal(INNER)]);
    bed.end(1, failed(false, 0));
    assert_eq!(called(&bed), [Failure, Complete]);
    let again = JobId(1).redriven();
    bed.one(redrive(&bed.ended(1), again));
    bed.end(again.0, succeeded());
    assert_eq!((called(&bed), row(&bed, OUTER).ended_at), (vec![Success], 0));
    bed.end(bed.made()[0].id.0, succeeded());
    assert_eq!((called(&bed), row(&bed, OUTER).counts.succeeded), (vec![Success], 2));
    let listed = |parent| {
        bed.core
            .batches(TenantId(1), parent, None)
            .map(|row| row.id)
            .collect::<Vec<_>>()
    };
    assert_eq!((listed(None), listed(Some(OUTER))), (vec![OUTER], vec![INNER]));
}

#[test]
fn outer_batch_cannot_succeed_if_inner_is_cancelled() {
    let mut bed = Harness::new();
    bed.all(vec![
        open(OUTER, None, &ALL),
        open(INNER, Some(OUTER), &[]),
        seal(OUTER),
    ]);
    bed.one(cancel(INNER));
    assert_eq!(called(&bed), [Complete]);
}

#[test]
fn cancel_takes_1000_jobs_per_entry_and_spares_others() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    let opened = [
        open(OUTER, None, &ALL),
        open(INNER, Some(OUTER), &[]),
        add(of(OUTER, 1)),
        add(job(2)),
    ];
    bed.all(
        opened
            .into_iter()
            .chain((3..1_203).map(|id| add(of(INNER, id))))
            .collect(),
    );
    assert_eq!(bed.one(cancel(OUTER)), Reply::Left { count: 1_201 });
    assert_eq!(row(&bed, OUTER).counts.cancelled, 999);
    assert_eq!(bed.tick(), 0);
    assert_eq!(
        (row(&bed, OUTER).counts.pending, bed.state(2)),
        (1, Some(JobState::Available))
    );
    assert_eq!(
        bed.one(add(of(INNER, 5_000))),
        Reply::Refused(Refusal::BatchCancelled(INNER))
    );
    assert!(bed.row(1).cancel_asked);
    bed.end(1, with_children(vec![job(5_001)]));
    assert_eq!((called(&bed), bed.state(5_001)), (vec![Complete], None));
}

#[test]
fn loader_extends_its_batch_despite_limits_and_suspension() {
    for (bytes, is_backlog_full) in [(1, true), (20_000, false)] {
        let mut bed = running(1);
        bed.backlog_limit = u64::from(is_backlog_full) * bed.core.backlog_bytes() * 5 / 4;
        bed.memory_limit = 100;
        bed.jobs_max(1);
        bed.suspend("default");
        let (loader, mut added) = (bed.row(1), job(2));
        added.put_in_batch(
            loader.spec.batch().unwrap().batch,
            Entrance::Attempt(loader.lease.unwrap().id),
        );
        added.extras.get_or_insert_default().parent = Some(JobId(1));
        (added.origin, added.payload.data) = (Origin::Parent, vec![0; bytes].into());
        bed.one(Command::EnqueueMany {
            jobs: vec![added],
            all_or_nothing: true,
        });
        assert_eq!(bed.core.live().total(), 2, "a payload of {bytes} bytes");
    }
}

#[test]
fn callbacks_bypass_quota_and_suspension() {
    let mut bed = running(1);
    bed.jobs_max(1);
    bed.suspend("default");
    assert!(matches!(
        bed.one(open(INNER, None, &[])),
        Reply::Refused(Refusal::TenantSuspended { .. })
    ));
    bed.end(1, succeeded());
    assert_eq!((bed.made().len(), bed.started()), (2, vec![]));
}

#[test]
fn batch_is_scoped_to_tenant_and_purged_with_it() {
    let mut bed = Harness::new();
    bed.set_tenant("shop", TenantSettings::default());
    let own = |spec| JobSpec {
        tenant: "shop".into(),
        ..spec
    };
    let batch = NewBatch {
        tenant: "shop".into(),
        callbacks: vec![own(job(0))],
        ..new_batch(OUTER, None, &[Complete])
    };
    bed.one(BatchCommand::Open(batch).into());
    bed.enqueue(own(of(OUTER, 1)));
    for command in [
        add(of(OUTER, 2)),
        seal(OUTER),
        cancel(OUTER),
        open(INNER, Some(OUTER), &[]),
    ] {
        assert_eq!(bed.one(command), Reply::Refused(Refusal::UnknownBatch(OUTER)));
    }
    bed.one(
        BatchCommand::Seal {
            tenant: "shop".into(),
            id: OUTER,
        }
        .into(),
    );
    bed.suspend("shop");
    bed.purge("shop");
    assert_eq!(bed.core.memory(), 0);
}

#[test]
fn redrive_runs_outside_batch_after_batch_is_removed() {
    let mut bed = running(1);
    bed.end(1, failed(false, 0));
    let dead = bed.ended(1);
    bed.now += super::RETENTION_UNSUCCESSFUL - 1;
    bed.all(vec![]);
    assert_eq!(row(&bed, OUTER).counts.dead, 1);
    bed.now += 1;
    bed.all(vec![]);
    assert_eq!(bed.one(open(OUTER, None, &[])), Reply::Done, "its id is free");
    bed.one(redrive(&dead, JobId(1).redriven()));
    assert_eq!(bed.row(JobId(1).redriven().0).spec.batch(), None);
}

#[test]
fn redrive_uses_outer_batch_after_inner_is_removed() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let opened = [open(OUTER, None, &[Success]), open(INNER, Some(OUTER), &[])];
    bed.all([opened, [add(of(INNER, 1)), seal(INNER)]].concat());
    bed.end(1, failed(false, 0));
    let dead = bed.ended(1);
    bed.now += super::RETENTION_UNSUCCESSFUL;
    bed.one(seal(OUTER));
    assert_eq!(bed.core.batch(TenantId(1), INNER), None);
    let again = JobId(1).redriven();
    bed.one(redrive(&dead, again));
    bed.end(again.0, succeeded());
    assert_eq!(called(&bed), [Success]);
}

#[test]
fn nesting_depth_and_batch_count_are_limited() {
    let mut bed = Harness::new();
    let is_refused = |reply: &Reply| matches!(reply, Reply::Refused(Refusal::OutOfRange { .. }));
    let nested = (0..=BATCH_DEPTH_MAX as u128).map(|id| open(JobId(id), id.checked_sub(1).map(JobId), &[]));
    assert_eq!(
        bed.all(nested.collect()).iter().position(is_refused),
        Some(BATCH_DEPTH_MAX)
    );

    let mut bed = Harness::new();
    let many = (0..=BATCHES_MAX as u128).map(|id| open(JobId(id), None, &[]));
    assert_eq!(
        bed.all(many.chain([seal(JobId(7))]).collect())
            .iter()
            .position(is_refused),
        Some(BATCHES_MAX)
    );
    assert_eq!(bed.one(open(OUTER, None, &[])), Reply::Done);
    assert_eq!(bed.core.batch(TenantId(1), JobId(7)), None, "the ended one made room");
}

#[test]
fn finish_time_is_estimated_from_recent_rate() {
    let mut bed = running(5);
    assert_eq!(row(&bed, OUTER).expected_end(bed.now + 1), None);
    for (id, took, left) in [(1, 300_000, 1_200_000), (2, 40_000, 120_000)] {
        bed.now += took;
        bed.end(id, succeeded());
        assert_eq!(row(&bed, OUTER).expected_end(bed.now), Some(bed.now + left));
    }
}

#[test]
fn retry_skips_cancelled_batches_and_cancel_stops_inner_retries() {
    // Sets up a finished outer batch whose inner batch has two jobs, the first of which is dead.
    let setup = |cancelled: bool, retried: JobId| {
        let mut bed = Harness::new();
        bed.open(1, 9);
        bed.all(vec![open(OUTER, None, &[]), open(INNER, Some(OUTER), &[])]);
        bed.all(vec![add(of(INNER, 1)), add(of(INNER, 2)), seal(INNER), seal(OUTER)]);
        bed.end(1, failed(false, 0));
        let dead = bed.ended(1);
        if cancelled {
            bed.one(cancel(INNER));
        }
        bed.end(2, succeeded());
        let retry = Redrive {
            id: 7,
            tenant: "default".into(),
            jobs: JobFilter {
                batch: Some(retried),
                ..JobFilter::default()
            },
            rate: None,
            limit: 0,
            payload: None,
            replay: false,
            include_older: false,
            keep_steps: false,
            tenants: None,
            skip_superseded: false,
        };
        bed.one(DeadCommand::Redrive(Box::new(retry)).into());
        let redrive = Command::Redrive {
            from: JobId(1),
            spec: dead.redriven(JobId(1).redriven(), 1, u64::MAX, LEVEL_MAX).into(),
            by: 7,
        };
        (bed, redrive)
    };
    let (mut bed, redrive) = setup(true, OUTER);
    assert_eq!(bed.one(redrive), Reply::Refused(Refusal::BatchCancelled(INNER)));
    let (mut bed, redrive) = setup(false, INNER);
    bed.one(cancel(OUTER));
    assert!(matches!(bed.one(redrive), Reply::Refused(_)));
}

#[test]
fn cancel_spares_job_merged_with_outside_enqueue() {
    for policy in [OnConflict::ReturnExisting, OnConflict::Replace, OnConflict::Debounce] {
        let states = before_and_after(|bed| {
            bed.one(open(OUTER, None, &[]));
            for (id, key, inside) in [(1, "a", true), (2, "a", false), (3, "b", true), (4, "b", true)] {
                let mut spec = unique(id, key, Until::Finished, policy);
                if inside {
                    spec.put_in_batch(OUTER, Entrance::Outside);
                }
                bed.one(add(spec));
            }
            bed.one(cancel(OUTER));
            assert_ne!(bed.core.batch(TenantId(1), OUTER).unwrap().ended_at, 0);
            [bed.state(1), bed.state(3)]
        });
        assert_eq!(states, ([None, None], [Some(JobState::Available), None]));
    }
}

#[test]
fn expired_batch_job_is_retained_as_long_as_dead_job() {
    let days = before_and_after(|bed| {
        bed.one(HistoryCommand::Set(SetHistory::of_new_cluster()).into());
        let mut spec = of(OUTER, 1);
        spec.options.expires_in = 1;
        bed.all(vec![open(OUTER, None, &[]), add(spec)]);
        bed.tick();
        (bed.ended(1).leaves_at - bed.now) / (24 * 3_600_000)
    });
    assert_eq!(days, (1, 14));
}

#[test]
fn succeeded_batch_drops_the_payload_of_its_unused_callback() {
    for (level, bytes) in [(THIRD_RELEASE, 1_000), (LEVEL_MAX, 0)] {
        let mut bed = Harness::at_level(level);
        let mut batch = new_batch(OUTER, None, &[Failure]);
        batch.callbacks[0].payload.data = vec![7; 1_000].into();
        bed.all(vec![BatchCommand::Open(batch).into(), seal(OUTER)]);
        assert_eq!(row(&bed, OUTER).callbacks[0].job.payload.data.len(), bytes);
    }
}
