//! Tests workers, nodes and streams that stop responding.

use std::sync::atomic::Ordering;
use std::time::Duration;

use muster_core::{Command, JobState, SessionId, SessionSpec};
use tokio::time::Instant;

use crate::testing::{TEST_TIMEOUT, class, eventually, open, output, spec, start};
use crate::{SessionEnd, SessionInput};

#[tokio::test(flavor = "multi_thread")]
async fn broken_stream_loses_session_immediately() {
    let (node, fake) = start().await;
    let mut session = open(&node, 600_000, 1).await;
    let id = fake.enqueue(spec(1, "work"));
    assert_eq!(output(&mut session).await.jobs.len(), 1);
    drop(session);
    eventually("the job is taken back", || {
        fake.job(id)
            .is_some_and(|row| row.crashes == 1 && row.state != JobState::Running)
    })
    .await;
    assert!(fake.sessions().is_empty());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_worker_loses_its_jobs_after_ttl() {
    let (node, fake) = start().await;
    let started = Instant::now();
    let mut silent = open(&node, 1_000, 1).await;
    fake.enqueue(spec(1, "work"));
    let first = output(&mut silent).await.jobs.remove(0);
    let mut other = open(&node, 10_000, 1).await;
    let second = output(&mut other).await.jobs.remove(0);
    assert!(
        started.elapsed() >= Duration::from_millis(900),
        "{:?}",
        started.elapsed()
    );
    assert_eq!(second.spec.id, first.spec.id);
    assert!(second.lease > first.lease);
    while silent.next().await.is_some() {}
    assert_eq!(silent.end(), Some(SessionEnd::Lost));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_keep_session_open() {
    let (node, fake) = start().await;
    let session = open(&node, 1_000, 1).await;
    let until = Instant::now() + Duration::from_millis(2_500);
    while Instant::now() < until {
        session.send(SessionInput::default()).await.unwrap();
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    assert_eq!(fake.sessions(), [session.id]);
    assert_eq!(session.end(), None);
    // A renewal of the session was recorded in the log.
    let row = fake.with(|core| core.sessions()[0].row.clone());
    assert!(row.vouched_at > row.opened_at);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_expires_sessions_of_silent_node() {
    let (node, fake) = start().await;
    let elsewhere = SessionId(77);
    let opened = Instant::now();
    fake.apply(Command::OpenSession(Box::new(SessionSpec {
        session: elsewhere,
        node: 2,
        worker: "elsewhere".into(),
        class: class("work"),
        ttl: 1_000,
        proposed_after: fake.with(|core| core.meta().applied),
        confirms_starts: false,
    })));
    assert_eq!(fake.sessions(), [elsewhere]);
    eventually("the session is lost", || fake.sessions().is_empty()).await;
    assert!(opened.elapsed() >= Duration::from_millis(950), "{:?}", opened.elapsed());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_expires_sessions_when_renewals_fail() {
    let (node, fake) = start().await;
    fake.renewals_fail.store(true, Ordering::SeqCst);
    let mut session = open(&node, 1_000, 0).await;
    let ended = tokio::time::timeout(TEST_TIMEOUT, async {
        let mut beat = tokio::time::interval(Duration::from_millis(100));
        loop {
            tokio::select! {
                output = session.next() => if output.is_none() { return },
                _ = beat.tick() => {
                    let node = node.context();
                    if let Some(link) = node.hub.links().first() {
                        link.send(SessionInput::default()).await;
                    }
                }
            }
        }
    });
    ended.await.unwrap();
    assert_eq!(session.end(), Some(SessionEnd::Lost));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn orphaned_sessions_are_ended_at_startup() {
    let hub = crate::NodeHub::new();
    let fake = crate::testing::FakeConsensus::new(hub.clone());
    fake.apply(Command::OpenSession(Box::new(SessionSpec {
        session: SessionId(5),
        node: 1,
        worker: "before".into(),
        class: class("work"),
        ttl: 600_000,
        proposed_after: 0,
        confirms_starts: false,
    })));
    let node = crate::Node::start_with(
        crate::testing::options(),
        fake.clone(),
        None,
        hub,
        crate::HandlerRegistry::default(),
    )
    .await
    .unwrap();
    eventually("it is gone", || fake.sessions().is_empty()).await;
    node.shutdown().await;
}
