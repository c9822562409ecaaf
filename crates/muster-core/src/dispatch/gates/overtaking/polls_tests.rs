//! Tests of the cluster limit's bookings and their cost to other workers. The property tests cover the bound on waiting.

use super::choose::BOOKING_TERM;
use crate::testing::*;
use crate::*;

fn poller(session: u128, proposed_after: u64) -> SessionSpec {
    let mut spec = hello(session, proposed_after);
    (spec.class.kinds[0].kind, spec.class.slots) = ("scan".into(), 1);
    spec
}

/// Proposes a fetch for the kind `scan`, and returns the jobs that start.
fn fetch(bed: &mut Harness) -> Vec<u128> {
    let session = poller(1_000 + u128::from(bed.index), bed.index);
    bed.one(LeaseCommand::Fetch { session, lease_for: 0 }.into());
    bed.started()
}

fn fetchable(bed: &Harness) -> Option<u64> {
    let spec = poller(0, 0);
    bed.core.fetchable(poller_id(&spec.worker, &spec.class), 1, bed.now)
}

fn finish(bed: &mut Harness, id: u128) -> Vec<u128> {
    bed.end(id, succeeded());
    bed.started()
}

/// Returns a harness in which a streaming worker saturates the cluster limit with the jobs from 10, and a polling worker has
/// failed to fetch the jobs 1 and 2.
fn saturated(level: u32, concurrency: u32) -> Harness {
    let mut bed = Harness::at_level(level);
    bed.limit(LimitLevel::Cluster, "*", None, concurrency);
    bed.open(1, 100);
    (10..30).for_each(|id| bed.enqueue(job(id)));
    for id in [1, 2] {
        let kind = "scan".into();
        bed.enqueue(JobSpec { kind, ..job(id) });
    }
    assert_eq!(fetch(&mut bed), []);
    bed
}

#[test]
fn polling_and_streaming_workers_alternate() {
    let mut bed = saturated(LEVEL_MAX, 1);
    assert_eq!(fetchable(&bed), Some(0));
    assert_eq!((finish(&mut bed, 10), fetchable(&bed)), (vec![], Some(1)));
    assert_eq!([fetch(&mut bed), fetch(&mut bed)], [&[1][..], &[]]);
    assert_eq!([1, 11].map(|id| finish(&mut bed, id)), [&[11][..], &[]]);
    assert_eq!(fetch(&mut bed), [2]);
}

#[test]
fn nothing_is_booked_for_polls_before_feature_level_6() {
    let mut bed = saturated(5, 1);
    assert_eq!((fetchable(&bed), finish(&mut bed, 10)), (Some(0), vec![11]));
    assert!(!bed.core.rows().iter().any(|row| matches!(row, Row::Gate(_))));
}

#[test]
fn busy_polling_worker_gets_no_booking() {
    let mut bed = saturated(LEVEL_MAX, 2);
    assert_eq!((finish(&mut bed, 10), fetch(&mut bed)), (vec![], vec![1]));
    assert_eq!([11, 12, 13].map(|id| finish(&mut bed, id)), [[12], [13], [14]]);
}

#[test]
fn other_jobs_use_the_rest_of_the_limit_until_the_poller_expires() {
    let mut bed = saturated(LEVEL_MAX, 2);
    let begin = bed.now;
    assert_eq!([10, 11].map(|id| finish(&mut bed, id)), [&[][..], &[12]]);
    while bed.state(13) == Some(JobState::Available) {
        bed.tick();
    }
    assert_eq!(bed.now - begin, 60_000);
}

#[test]
fn booking_that_blocks_all_jobs_is_short_and_followed_by_a_pause() {
    let mut bed = saturated(LEVEL_MAX, 1);
    assert_eq!(finish(&mut bed, 10), []);
    let ticks = [(); 2].map(|()| (bed.tick(), bed.started()));
    assert_eq!(ticks, [(BOOKING_TERM, vec![]), (BOOKING_TERM, vec![11])]);
    assert_eq!(fetch(&mut bed), []);
    assert_eq!([11, 12, 13].map(|id| finish(&mut bed, id)), [[12], [13], [14]]);
    bed.now += 6 * BOOKING_TERM - 1;
    assert_eq!(fetch(&mut bed), []);
    bed.now += 1;
    assert_eq!((finish(&mut bed, 14), fetch(&mut bed)), (vec![], vec![1]));
}

#[test]
fn booking_for_a_poll_ends_with_its_job() {
    let mut bed = saturated(LEVEL_MAX, 1);
    assert_eq!(finish(&mut bed, 10), []);
    bed.cancel(1);
    assert_eq!(bed.started(), [11]);
}

#[test]
fn booking_for_a_poll_ends_when_its_tenant_has_no_startable_job() {
    let mut bed = saturated(LEVEL_MAX, 1);
    assert_eq!(finish(&mut bed, 10), []);
    bed.suspend("default");
    assert!(!bed.core.rows().iter().any(|row| match row {
        Row::Gate(row) => row.overtaking.as_ref().is_some_and(|it| it.booking.is_some()),
        _ => false,
    }));
}

#[test]
fn booking_for_a_poll_ends_when_another_worker_starts_its_job() {
    let mut bed = saturated(LEVEL_MAX, 2);
    assert_eq!(finish(&mut bed, 10), []);
    bed.one(Command::QuietSession { session: SessionId(1) });
    let mut stream = poller(2, bed.index);
    stream.class.slots = 2;
    bed.one(Command::OpenSession(Box::new(stream)));
    bed.report(2, vec![], 2);
    assert_eq!(finish(&mut bed, 11), [1, 2]);
}

#[test]
fn job_of_the_system_tenant_can_cost_more_than_the_booked_burst() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Cluster, "*", Some((1, 1_000, 1)), 0);
    bed.open(1, 100);
    (10..13).for_each(|id| bed.enqueue(job(id)));
    let mut spec = job(1);
    (spec.tenant, spec.kind, spec.options.limits.cost) = (SYSTEM_TENANT.into(), "scan".into(), 5);
    bed.enqueue(spec);
    assert_eq!(fetch(&mut bed), []);
    assert_eq!((bed.tick(), fetch(&mut bed)), (1_000, vec![1, 11]));
}
