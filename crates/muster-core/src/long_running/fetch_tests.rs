use crate::testing::*;
use crate::*;

fn fetch(bed: &mut Harness, session: u128, slots: u32) -> Vec<u128> {
    let mut spec = hello(session, bed.index);
    spec.class.slots = slots;
    bed.one(
        LeaseCommand::Fetch {
            session: spec,
            lease_for: 0,
        }
        .into(),
    );
    let jobs = bed.core.assignments(SessionId(session));
    jobs.iter().map(|job| job.spec.id.0).collect()
}

fn fetchable(bed: &Harness, slots: u32) -> Option<u64> {
    let spec = hello(0, 0);
    bed.core.fetchable(poller_id(&spec.worker, &spec.class), slots, bed.now)
}

#[test]
fn fetch_takes_one_entry_and_is_idempotent() {
    let mut bed = Harness::new();
    (1..=5).for_each(|id| bed.enqueue(job(id)));
    assert_eq!(fetchable(&bed, 2), None);
    assert_eq!(fetch(&mut bed, 1, 2), [1, 2]);
    assert_eq!(fetch(&mut bed, 1, 2), [1, 2]);
    assert_eq!((fetchable(&bed, 2), fetchable(&bed, 3)), (Some(3), None));
    assert_eq!(fetch(&mut bed, 2, 1), [3]);

    let workers = bed.core.workers();
    assert_eq!((workers.len(), workers[0].running), (1, 3));
    let matching = bed.core.explain(TenantId(1), JobId(5)).unwrap().workers;
    assert_eq!((matching.accept, matching.quiet, matching.running), (1, 0, 3));
}

#[test]
fn fetch_of_large_jobs_does_not_leave_a_later_fetch_of_the_entry_empty() {
    static PAYLOAD: [u8; 1 << 20] = [0; 1 << 20];
    let mut bed = Harness::new();
    for id in 1..=10 {
        let mut spec = job(id);
        spec.payload.data = bytes::Bytes::from_static(&PAYLOAD);
        bed.enqueue(spec);
    }
    let fetches = [1, 2].map(|session| LeaseCommand::Fetch {
        session: hello(session, bed.index),
        lease_for: 0,
    });
    bed.all(fetches.map(Command::from).into());
    assert_eq!([1, 2].map(|id| bed.core.assignments(SessionId(id)).len()), [1, 1]);
}

#[test]
fn poller_expires_one_minute_after_last_fetch() {
    let mut bed = Harness::new();
    assert!(fetch(&mut bed, 1, 1).is_empty());
    assert_eq!(fetchable(&bed, 1), Some(0));
    // A fetch with more slots replaces the poller's class.
    assert!(fetch(&mut bed, 2, 4).is_empty());
    bed.enqueue(job(1));
    assert_eq!((fetchable(&bed, 1), bed.state(1)), (Some(1), Some(JobState::Available)));
    assert_eq!(
        bed.core.explain(TenantId(1), JobId(1)).unwrap().reasons,
        [WaitReason::NoSlot]
    );
    assert_eq!(bed.tick(), 60_000);
    assert!(bed.core.sessions().is_empty());
}

#[test]
fn abandoned_fetch_returns_jobs_even_if_fetch_arrives_late() {
    let mut bed = Harness::new();
    bed.enqueue(job(1));
    assert_eq!(fetch(&mut bed, 1, 1), [1]);
    bed.all(
        [1, 2]
            .map(|id| LeaseCommand::AbandonFetch { session: SessionId(id) }.into())
            .into(),
    );
    assert_eq!((bed.state(1), bed.row(1).attempts), (Some(JobState::Available), 0));
    assert!(fetch(&mut bed, 2, 1).is_empty());
}

#[test]
fn fetch_respects_limits_and_response_size() {
    let mut bed = Harness::new();
    for id in 1..=4 {
        let mut spec = job(id);
        spec.payload.data = vec![0; 400_000].into();
        bed.enqueue(spec);
    }
    bed.limit(LimitLevel::Queue, "q", None, 3);
    assert_eq!(fetch(&mut bed, 1, 9), [1, 2]);
    assert_eq!(fetch(&mut bed, 2, 9), [3]);
    assert_eq!(fetchable(&bed, 9), Some(0));
    bed.end(1, succeeded());
    assert_eq!(fetchable(&bed, 9), Some(1));
}
