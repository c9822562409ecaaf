use crate::testing::*;
use crate::*;

#[test]
fn outage_extends_heartbeat_and_attempt_timeouts() {
    let mut bed = Harness::new();
    let (mut beating, mut timed) = (job(1), job(2));
    beating.extras.get_or_insert_default().heartbeat_timeout = 20_000;
    timed.options.attempt_timeout = 25_000;
    for spec in [beating, timed, job(3)] {
        bed.enqueue(spec);
    }
    bed.open(1, 3);
    let far = bed.core.lease_ends(JobId(3));
    bed.now += 30_000;
    bed.all(vec![LeaseCommand::ExtendAfterOutage.into(), Command::Tick]);
    let ends = [1, 2, 3].map(|id| bed.core.lease_ends(JobId(id)));
    assert_eq!(ends, [bed.now + 20_000, bed.now + OUTAGE_GRACE, far]);
    assert_eq!(bed.tick(), OUTAGE_GRACE);
    assert_eq!(bed.row(2).failures, 1);
}

#[test]
fn lease_never_received_by_failed_node_is_not_crash() {
    let mut bed = Harness::new();
    bed.enqueue(job(1));
    bed.open(1, 1);
    bed.open(2, 1);
    let received = bed.index;
    for session in [1, 2].map(SessionId) {
        assert_eq!(bed.row(1).lease.map(|lease| lease.session), Some(session));
        bed.one(LeaseCommand::LoseWithNode { session, received }.into());
    }
    let row = bed.row(1);
    assert_eq!((row.state, row.attempts, row.crashes), (JobState::Available, 1, 1));
    assert!(row.error.unwrap().message.starts_with("node 1 failed"));
}

#[test]
fn lease_never_sent_to_lost_worker_is_not_crash() {
    let mut bed = Harness::new();
    bed.open(1, 2);
    bed.enqueue(job(1));
    let (session, delivered) = (SessionId(1), bed.index);
    bed.enqueue(job(2));
    bed.one(LeaseCommand::LoseWorker { session, delivered }.into());
    assert_eq!([1, 2].map(|id| bed.row(id).crashes), [1, 0]);
}

#[test]
fn lease_commands_require_third_release_level() {
    let reply = Harness::at_level(SECOND_RELEASE).one(LeaseCommand::ExtendAfterOutage.into());
    assert!(matches!(reply, Reply::Refused(_)));
}

#[test]
fn report_is_accepted_if_cancel_grace_expired_during_outage() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job(1));
    let (tenant, jobs) = ("default".into(), vec![JobId(1)]);
    bed.one(
        CancelCommand::Jobs {
            tenant,
            jobs,
            grace: Some(1_000),
        }
        .into(),
    );
    bed.now += 30_000;
    bed.all(vec![LeaseCommand::ExtendAfterOutage.into(), Command::Tick]);
    assert_eq!(bed.end(1, succeeded()), ReportReply::Accepted(JobState::Succeeded));
}
