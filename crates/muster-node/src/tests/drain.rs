//! Tests that a drained node releases its workers and accepts no new ones.

use std::time::Duration;

use bytes::Bytes;
use muster_core::{JobState, ReportReply};

use super::lifecycle::succeed;
use super::local::run;
use crate::testing::{class, eventually, open, options, output, spec, start_with};
use crate::{EmbeddedWorker, Error, HandlerRegistry, NodeOptions, SessionEnd, SessionHello};

fn hello() -> SessionHello {
    SessionHello {
        name: "late".into(),
        class: class("work"),
        ttl: 10_000,
        message_bytes_max: usize::MAX,
        confirms_starts: false,
        reconnect: None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_is_asked_to_leave_and_its_job_continues() {
    let (node, fake) = start_with(options(), HandlerRegistry::default()).await;
    let mut session = open(&node, 10_000, 2).await;
    let job = fake.enqueue(spec(1, "work"));
    let held = output(&mut session).await.jobs;
    assert_eq!(held.len(), 1);
    fake.drain(true);
    assert!(output(&mut session).await.leave);
    let rejected = node.open_session(hello()).await;
    assert!(matches!(rejected, Err(Error::Drained)), "{rejected:?}");
    // No new job is delivered, although a slot is free.
    eventually("the session is quiet", || {
        fake.with(|core| core.sessions().iter().all(|view| view.row.quiet))
    })
    .await;
    let other = fake.enqueue(spec(2, "work"));
    succeed(&session, &held[0], 0).await;
    assert_eq!(
        output(&mut session).await.acks[0].reply,
        ReportReply::Accepted(JobState::Succeeded)
    );
    assert!(fake.job(job).is_none(), "it ended");
    assert_eq!(fake.job(other).map(|row| row.state), Some(JobState::Available));
    fake.drain(false);
    let mut session = open(&node, 10_000, 1).await;
    assert_eq!(output(&mut session).await.jobs[0].spec.id, other);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_that_stays_is_closed_without_counting_attempt() {
    let options = NodeOptions {
        session_drain: Duration::from_millis(200),
        ..options()
    };
    let (node, fake) = start_with(options, HandlerRegistry::default()).await;
    let mut session = open(&node, 10_000, 1).await;
    let job = fake.enqueue(spec(1, "work"));
    assert_eq!(output(&mut session).await.jobs.len(), 1);
    fake.drain(true);
    while session.next().await.is_some() {}
    assert_eq!(session.end(), Some(SessionEnd::Drained));
    let row = fake.job(job).unwrap();
    assert_eq!((row.state, row.attempts, row.crashes), (JobState::Available, 0, 0));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn local_worker_pauses_while_node_is_drained() {
    let worker = EmbeddedWorker::new("embedded")
        .concurrency(1)
        .handle("work", |_| async { Ok(Bytes::new()) });
    let (node, fake) = start_with(options(), HandlerRegistry::default().with(worker)).await;
    run(&node, &fake, spec(1, "work")).await;
    fake.drain(true);
    eventually("its session ends", || fake.sessions().is_empty()).await;
    let job = fake.enqueue(spec(2, "work"));
    assert_eq!(fake.job(job).map(|row| row.state), Some(JobState::Available));
    fake.drain(false);
    eventually("the job is done", || fake.job(job).is_none()).await;
    node.shutdown().await;
}
