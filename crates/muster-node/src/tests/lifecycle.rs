//! Tests the normal lifecycle of worker sessions.

use bytes::Bytes;
use muster_core::{AttemptOutcome, AttemptReport, Command, JobState, ReportReply};

use crate::testing::{TEST_TIMEOUT, eventually, open, output, spec, start};
use crate::{JobChange, SessionEnd, SessionHandle, SessionInput, StopReason};

/// Reports that a job succeeded.
pub(super) async fn succeed(session: &SessionHandle, job: &muster_core::Assignment, credits: u32) {
    let report = AttemptReport {
        job: job.spec.id,
        lease: job.lease,
        outcome: AttemptOutcome::Succeeded {
            result: Bytes::from_static(b"done"),
        },
    };
    let input = SessionInput {
        reports: vec![report],
        credits,
        ..SessionInput::default()
    };
    session.send(input).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn job_runs_through_session_and_notifies_watcher() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 1).await;
    let id = spec(1, "work").id;
    let mut watch = node.watch_job(id);
    fake.enqueue(spec(1, "work"));
    let jobs = output(&mut session).await.jobs;
    assert_eq!(jobs.len(), 1);
    assert_eq!(jobs[0].spec.id, id);
    succeed(&session, &jobs[0], 1).await;
    let acks = output(&mut session).await.acks;
    assert_eq!(acks.len(), 1);
    assert_eq!(acks[0].reply, ReportReply::Accepted(JobState::Succeeded));
    let ended = tokio::time::timeout(TEST_TIMEOUT, async {
        loop {
            if let Some(JobChange::Ended(row)) = watch.next().await {
                return row;
            }
        }
    });
    let row = ended.await.unwrap();
    assert_eq!((row.state, &*row.result), (JobState::Succeeded, &b"done"[..]));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_job_fails_without_affecting_other_jobs() {
    let (node, fake) = start().await;
    let hello = crate::SessionHello {
        name: "small".into(),
        class: crate::testing::class("work"),
        ttl: 10_000,
        message_bytes_max: 64 << 10,
        confirms_starts: false,
        reconnect: None,
    };
    let mut session = node.open_session(hello).await.unwrap();
    let credits = SessionInput {
        credits: 2,
        ..SessionInput::default()
    };
    session.send(credits).await.unwrap();
    fake.enqueue(spec(1, "work"));
    let held = output(&mut session).await.jobs;
    let mut large = spec(2, "work");
    large.payload.data = vec![0; 64 << 10].into();
    let mut watch = node.watch_job(large.id);
    fake.enqueue(large);
    // The oversized job fails while the session's output is read. The worker gets the next job once that slot is freed.
    let next = fake.enqueue(spec(3, "work"));
    assert_eq!(output(&mut session).await.jobs[0].spec.id, next);
    succeed(&session, &held[0], 1).await;
    let ended = tokio::time::timeout(TEST_TIMEOUT, async {
        loop {
            tokio::select! {
                change = watch.next() => if let Some(JobChange::Ended(row)) = change {
                    return row;
                },
                output = session.next() => assert!(output.is_some_and(|output| output.jobs.is_empty())),
            }
        }
    });
    let row = ended.await.unwrap();
    let error = row
        .error
        .as_ref()
        .map(|error| (&*error.class, error.message.contains("accepts at most 65536")));
    assert_eq!((row.state, error), (JobState::Dead, Some(("MessageTooLarge", true))));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_without_job_id_is_matched_by_lease() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 1).await;
    let id = fake.enqueue(spec(1, "work"));
    let job = output(&mut session).await.jobs.remove(0);
    let report = |lease| AttemptReport {
        job: muster_core::JobId(0),
        lease,
        outcome: AttemptOutcome::Succeeded { result: Bytes::new() },
    };
    let unknown = muster_core::LeaseId::from_fence(7);
    let input = SessionInput {
        reports: vec![report(unknown), report(job.lease)],
        ..SessionInput::default()
    };
    session.send(input).await.unwrap();
    let acks = output(&mut session).await.acks;
    let acks: Vec<_> = acks.iter().map(|ack| (ack.job, ack.reply)).collect();
    let succeeded = ReportReply::Accepted(JobState::Succeeded);
    assert_eq!(acks, [(muster_core::JobId(0), ReportReply::LeaseLost), (id, succeeded)]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn credits_limit_delivered_jobs() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 3).await;
    for id in 1..=10 {
        fake.enqueue(spec(id, "work"));
    }
    let mut held = Vec::new();
    while held.len() < 3 {
        held.extend(output(&mut session).await.jobs);
    }
    assert_eq!(fake.with(|core| core.live().running), 3);
    let mut seen = held.len();
    while seen < 10 {
        for job in held.drain(..) {
            succeed(&session, &job, 1).await;
        }
        let output = output(&mut session).await;
        seen += output.jobs.len();
        held = output.jobs;
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quiet_stops_delivery_and_bye_releases_running_jobs() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 2).await;
    fake.enqueue(spec(1, "work"));
    let job = output(&mut session).await.jobs.remove(0);
    let quiet = SessionInput {
        quiet: true,
        ..SessionInput::default()
    };
    session.send(quiet).await.unwrap();
    eventually("the session is quiet", || {
        fake.with(|core| core.sessions().iter().all(|view| view.row.quiet))
    })
    .await;
    let second = fake.enqueue(spec(2, "work"));
    assert_eq!(fake.job(second).unwrap().state, JobState::Available);
    let bye = SessionInput {
        bye: true,
        ..SessionInput::default()
    };
    session.send(bye).await.unwrap();
    while session.next().await.is_some() {}
    assert_eq!(session.end(), Some(SessionEnd::Bye));
    assert!(session.send(SessionInput::default()).await.is_err());
    let row = fake.job(job.spec.id).unwrap();
    assert_eq!((row.state, row.attempts, row.crashes), (JobState::Available, 0, 0));
    assert!(fake.sessions().is_empty());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_sent_with_bye_are_committed() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 1).await;
    fake.enqueue(spec(1, "work"));
    let job = output(&mut session).await.jobs.remove(0);
    let report = AttemptReport {
        job: job.spec.id,
        lease: job.lease,
        outcome: AttemptOutcome::Succeeded { result: Bytes::new() },
    };
    let bye = SessionInput {
        reports: vec![report],
        bye: true,
        ..SessionInput::default()
    };
    session.send(bye).await.unwrap();
    let acks = output(&mut session).await.acks;
    assert_eq!(acks[0].reply, ReportReply::Accepted(JobState::Succeeded));
    assert!(session.next().await.is_none());
    assert_eq!(fake.with(|core| core.live().total()), 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancellation_reaches_worker() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 1).await;
    let id = fake.enqueue(spec(1, "work"));
    let job = output(&mut session).await.jobs.remove(0);
    fake.apply(Command::Cancel {
        tenant: muster_core::DEFAULT_TENANT.into(),
        job: id,
    });
    let stops = output(&mut session).await.stops;
    assert_eq!((stops[0].lease, stops[0].reason), (job.lease, StopReason::Cancel));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_job_starts_when_due() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 1).await;
    let due = crate::clock::wall_clock() + 300;
    let mut later = spec(1, "work");
    later.available_at = due;
    fake.enqueue(later);
    assert_eq!(output(&mut session).await.jobs.len(), 1);
    assert!(crate::clock::wall_clock() >= due);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_node_closes_its_sessions() {
    let (node, fake) = start().await;
    let mut session = open(&node, 10_000, 1).await;
    fake.enqueue(spec(1, "work"));
    let job = output(&mut session).await.jobs.remove(0);
    node.shutdown().await;
    while session.next().await.is_some() {}
    assert_eq!(session.end(), Some(SessionEnd::Shutdown));
    let row = fake.job(job.spec.id).unwrap();
    assert_eq!((row.state, row.attempts), (JobState::Available, 0));
    let again = node.open_session(crate::SessionHello {
        name: "late".into(),
        class: crate::testing::class("work"),
        ttl: 10_000,
        message_bytes_max: usize::MAX,
        confirms_starts: false,
        reconnect: None,
    });
    assert!(matches!(again.await, Err(crate::Error::Stopping)));
}
