use crate::testing::*;
use crate::*;

/// The first session of a different worker than that of sessions 1, 2 and 3.
const STRANGER: u128 = 1 << 32;

/// Starts jobs 1 to 3 in session 1, and returns their leases.
fn running() -> (Harness, [LeaseId; 3]) {
    let mut bed = Harness::new();
    bed.open(1, 3);
    let leases = [1, 2, 3].map(|id| {
        bed.enqueue(job(id));
        bed.row(id).lease.unwrap().id
    });
    (bed, leases)
}

fn resume(bed: &mut Harness, session: SessionSpec, leases: &[LeaseId]) -> Result<Resumed, Reply> {
    let leases = leases.to_vec();
    match bed.one(LeaseCommand::Resume { session, leases }.into()) {
        Reply::Resumed(missed) => Ok(*missed),
        other => Err(other),
    }
}

fn holders(bed: &Harness) -> [Option<u128>; 3] {
    [1, 2, 3].map(|id| bed.row(id).lease.map(|lease| lease.session.0))
}

#[test]
fn listed_leases_move_and_others_are_handed_back() {
    let (mut bed, leases) = running();
    for _ in 0..2 {
        assert_eq!(resume(&mut bed, hello(2, 0), &leases[..2]), Ok(Resumed::default()));
        assert_eq!(holders(&bed), [Some(2), Some(2), None]);
    }
    // The old node's grace period ends.
    let (session, delivered) = (SessionId(1), bed.index);
    bed.one(LeaseCommand::LoseWorker { session, delivered }.into());
    assert_eq!([1, 2, 3].map(|id| bed.row(id).crashes), [0; 3]);
    assert_eq!(bed.core.sessions().len(), 1);
    assert_eq!(bed.end(1, succeeded()), ReportReply::Accepted(JobState::Succeeded));
}

#[test]
fn another_worker_or_class_cannot_adopt_leases() {
    let (mut bed, leases) = running();
    let mut other_class = hello(2, 0);
    other_class.class.tenants = vec!["other".into()];
    for session in [hello(STRANGER, 0), other_class] {
        assert_eq!(resume(&mut bed, session, &leases).unwrap().lost, leases);
        assert_eq!(holders(&bed), [Some(1); 3]);
    }
}

#[test]
fn delayed_or_copied_hello_is_rejected() {
    let (mut bed, leases) = running();
    resume(&mut bed, hello(3, 0), &leases).unwrap();
    for session in [hello(2, 0), SessionSpec { node: 2, ..hello(3, 0) }] {
        assert_eq!(
            resume(&mut bed, session, &[]),
            Err(Reply::Refused(Refusal::SessionClosed))
        );
        assert_eq!(holders(&bed), [Some(3); 3]);
    }
}

#[test]
fn missed_notifications_survive_a_lost_welcome() {
    let (mut bed, leases) = running();
    bed.end(1, succeeded());
    bed.cancel(2);
    let session = SessionId(1);
    bed.one(Command::Operate(Box::new(OperateCommand::DrainWorker { session })));
    let missed = Resumed {
        lost: vec![leases[0]],
        cancelled: vec![leases[1]],
        drained: true,
    };
    for session in [2, 3] {
        assert_eq!(resume(&mut bed, hello(session, 0), &leases), Ok(missed.clone()));
    }
}

#[test]
fn drain_outlasts_a_lost_session() {
    let mut bed = Harness::new();
    resume(&mut bed, hello(1, 0), &[]).unwrap();
    let session = SessionId(1);
    bed.one(Command::Operate(Box::new(OperateCommand::DrainWorker { session })));
    bed.one(Command::LoseSession { session });
    let drained = [STRANGER, 2].map(|session| resume(&mut bed, hello(session, 0), &[]).unwrap().drained);
    assert_eq!(drained, [false, true]);
}

#[test]
fn moved_leases_count_once_towards_a_concurrency_limit() {
    let (mut bed, leases) = running();
    bed.limit(LimitLevel::Kind, "mail", None, 3);
    bed.enqueue(job(4));
    bed.enqueue(job(5));
    resume(&mut bed, hello(2, 0), &leases).unwrap();
    bed.report(2, vec![], 10);
    assert!(bed.started().is_empty());
    bed.end(1, succeeded());
    assert_eq!(bed.started(), [4]);
}

#[test]
fn resumption_waits_for_its_feature_level() {
    let (before, after) = (
        Harness::at_level(Feature::ResumableSessions.level() - 1),
        Harness::new(),
    );
    assert_eq!(
        [before, after].map(|mut bed| resume(&mut bed, hello(1, 0), &[]).is_ok()),
        [false, true]
    );
}

#[test]
fn heartbeat_timeout_waits_for_a_reconnection() {
    let (mut bed, mut spec) = (Harness::new(), job(1));
    spec.extras.get_or_insert_default().heartbeat_timeout = 3_000;
    bed.open(1, 1);
    bed.enqueue(spec);
    let (lease, session) = (bed.row(1).lease.unwrap().id, SessionId(1));
    bed.one(LeaseCommand::Release { session, received: 0 }.into());
    assert_eq!(bed.tick(), 3_000);
    bed.now += 1_999;
    assert_eq!(resume(&mut bed, hello(2, 0), &[lease]), Ok(Resumed::default()));
    assert_eq!((bed.tick(), bed.row(1).crashes), (2_000, 1));
}
