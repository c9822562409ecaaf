//! Tests sessions during leader outages, lost responses and snapshot installs.

use std::sync::atomic::Ordering;
use std::time::Duration;

use muster_core::{AttemptOutcome, AttemptReport, Command, JobSpec, JobState, LEVEL_MAX, ReportReply, Start};
use muster_raft::{ApplySink, Role};

use super::lifecycle::succeed;
use crate::scheduler::DECISION_TIMEOUT;
use crate::sessions::SessionsMsg;
use crate::testing::{eventually, open, output, spec, start};
use crate::{SessionEnd, SessionInput, StopReason};

#[tokio::test(flavor = "multi_thread")]
async fn leader_change_is_transparent_to_worker() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 4).await;
    for id in 1..=4 {
        fake.enqueue(spec(id, "work"));
    }
    let mut jobs = Vec::new();
    while jobs.len() < 4 {
        jobs.extend(output(&mut session).await.jobs);
    }
    fake.disconnected.store(true, Ordering::SeqCst);
    fake.set_role(Role::Follower { term: 2, leader: None });
    for job in &jobs {
        succeed(&session, job, 1).await;
    }
    let early = tokio::time::timeout(Duration::from_millis(100), session.next()).await;
    assert!(
        early.is_err(),
        "nothing may be acknowledged that is not durable: {early:?}"
    );
    fake.set_role(Role::Leader { term: 3 });
    fake.disconnected.store(false, Ordering::SeqCst);
    let mut acks = Vec::new();
    while acks.len() < 4 {
        acks.extend(output(&mut session).await.acks);
    }
    let accepted = ReportReply::Accepted(JobState::Succeeded);
    assert!(acks.iter().all(|ack| ack.reply == accepted), "{acks:?}");
    // The free slots that the worker announced with its reports were also counted, exactly once.
    let credits = fake.with(|core| core.sessions()[0].row.credit_total);
    assert_eq!(credits, 8);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_after_lost_reply_is_idempotent() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 1).await;
    fake.enqueue(spec(1, "work"));
    let job = output(&mut session).await.jobs.remove(0);
    fake.replies_to_drop.store(2, Ordering::SeqCst);
    succeed(&session, &job, 1).await;
    let acks = output(&mut session).await.acks;
    assert_eq!(acks[0].reply, ReportReply::Repeated);
    let row = fake.with(|core| core.sessions()[0].row.clone());
    assert_eq!((row.credit_total, row.granted_total), (2, 1));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_report_gets_lease_lost() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 1).await;
    let mut short = spec(1, "work");
    short.options.attempt_timeout = 50;
    short.options.backoff = muster_core::Backoff::Fixed { delay: 600_000 };
    fake.enqueue(short);
    let job = output(&mut session).await.jobs.remove(0);
    let stops = output(&mut session).await.stops;
    assert_eq!(stops[0].reason, StopReason::LeaseLost);
    succeed(&session, &job, 0).await;
    let acks = output(&mut session).await.acks;
    assert_eq!(acks[0].reply, ReportReply::LeaseLost);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_reconciled_after_snapshot() {
    let (node, fake) = start().await;
    let mut gone = open(&node, 10_000, 0).await;
    let mut kept = open(&node, 10_000, 2).await;
    let revoked = fake.enqueue(spec(1, "work"));
    let first = output(&mut kept).await.jobs.remove(0);
    // The node misses three events: a session closes, one lease ends and another is granted.
    fake.events_suppressed.store(true, Ordering::SeqCst);
    fake.apply(Command::CloseSession { session: gone.id });
    fake.apply(Command::Report {
        session: kept.id,
        results: vec![AttemptReport {
            job: revoked,
            lease: first.lease,
            outcome: AttemptOutcome::Succeeded {
                result: bytes::Bytes::new(),
            },
        }],
        credit_total: 2,
    });
    let granted = fake.enqueue(spec(2, "work"));
    fake.events_suppressed.store(false, Ordering::SeqCst);
    node.context().hub.restored();
    assert!(gone.next().await.is_none());
    assert_eq!(gone.end(), Some(SessionEnd::Lost));
    let (mut jobs, mut stops) = (Vec::new(), Vec::new());
    while jobs.is_empty() || stops.is_empty() {
        let output = output(&mut kept).await;
        jobs.extend(output.jobs);
        stops.extend(output.stops);
    }
    assert_eq!(jobs.iter().map(|job| job.spec.id).collect::<Vec<_>>(), [granted]);
    assert_eq!((stops[0].job, stops[0].reason), (revoked, StopReason::LeaseLost));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_above_session_limit_apply_backpressure() {
    let mut options = crate::testing::options();
    options.session_reports_max = 10;
    let (node, fake) = crate::testing::start_with(options, crate::HandlerRegistry::default()).await;
    let session = open(&node, 10_000, 0).await;
    let (sender, mut receiver) = session.split();
    fake.disconnected.store(true, Ordering::SeqCst);
    let reports = |from: u64, count: u64| SessionInput {
        reports: (from..from + count)
            .map(|index| AttemptReport {
                job: muster_core::JobId(u128::from(index)),
                lease: muster_core::LeaseId { index, position: 0 },
                outcome: AttemptOutcome::Preempted,
            })
            .collect(),
        ..SessionInput::default()
    };
    sender.send(reports(0, 10)).await.unwrap();
    let more = tokio::spawn(async move {
        // A message with more reports than the whole limit is accepted in parts.
        sender.send(reports(10, 25)).await.unwrap();
        sender
    });
    let hub = &node.context().hub;
    let link = hub.links().remove(0);
    assert!(!more.is_finished());
    fake.disconnected.store(false, Ordering::SeqCst);
    let mut acks = 0;
    while acks < 35 {
        acks += receiver.next().await.unwrap().acks.len();
    }
    let sender = more.await.unwrap();
    drop(sender);
    eventually("the dropped session is lost", || link.end().is_some()).await;
    assert_eq!(receiver.end(), Some(SessionEnd::Lost));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancellation_in_snapshot_reaches_worker() {
    let (node, fake) = start().await;
    let mut session = open(&node, 60_000, 1).await;
    let job = fake.enqueue(spec(1, "work"));
    output(&mut session).await;
    fake.events_suppressed.store(true, Ordering::SeqCst);
    let tenant = muster_core::DEFAULT_TENANT.into();
    fake.apply(Command::Cancel { tenant, job });
    fake.events_suppressed.store(false, Ordering::SeqCst);
    node.context().hub.restored();
    let stop = output(&mut session).await.stops.remove(0);
    assert_eq!((stop.job, stop.reason), (job, StopReason::Cancel));
    node.shutdown().await;
}

/// Checks that a command to fire timers has a deadline shorter than any lease. The proposer drops a command whose
/// deadline has passed, so the command cannot outlast an outage.
#[tokio::test(flavor = "multi_thread")]
async fn tick_expires_sooner_than_any_lease() {
    let (node, fake) = start().await;
    fake.enqueue(JobSpec {
        start: Start::After(50),
        ..spec(1, "work")
    });
    eventually("a tick is proposed", || fake.tick_timeout.lock().is_some()).await;
    assert!(*fake.tick_timeout.lock() <= Some(DECISION_TIMEOUT));
    node.shutdown().await;
}

/// Checks that a pause of the node's process is not counted as a crash of its workers' jobs. The test has one thread,
/// so blocking it pauses the whole node.
#[tokio::test]
async fn paused_node_counts_no_crashes() {
    let (node, fake) = start().await;
    let (mut waiting, mut leaving) = (open(&node, 2_000, 1).await, open(&node, 2_000, 1).await);
    fake.enqueue(spec(1, "work"));
    fake.enqueue(spec(2, "work"));
    let kept = output(&mut waiting).await.jobs.remove(0);
    let returned = output(&mut leaving).await.jobs.remove(0).spec.id;
    // The fake consensus does not detect outages, so the leader's scheduler must not run.
    fake.set_role(Role::Follower { term: 2, leader: None });
    // Blocking the runtime for longer than the TTL is the process pause under test.
    std::thread::sleep(Duration::from_millis(2_200));
    node.context().hub.sessions.cast(SessionsMsg::Round);
    drop(leaving);
    eventually("the abandoned session is closed", || fake.sessions().len() < 2).await;
    assert_eq!(fake.job(returned).unwrap().crashes, 0);
    succeed(&waiting, &kept, 0).await;
    let acks = output(&mut waiting).await.acks;
    assert_eq!(acks[0].reply, ReportReply::Accepted(JobState::Succeeded));
    node.shutdown().await;
}

#[tokio::test]
async fn only_delivered_jobs_count_when_a_worker_crashes() {
    let (node, fake) = start().await;
    fake.apply(Command::SetLevel { level: LEVEL_MAX });
    let mut session = open(&node, 600_000, 2).await;
    let delivered = fake.enqueue(spec(1, "work"));
    output(&mut session).await;
    drop(session);
    let late = fake.enqueue(spec(2, "work"));
    assert_eq!(fake.job(late).unwrap().state, JobState::Running);
    eventually("the session is lost", || fake.sessions().is_empty()).await;
    assert_eq!([delivered, late].map(|job| fake.job(job).unwrap().crashes), [1, 0]);
    node.shutdown().await;
}
