//! Tests handlers that are embedded in the node's process.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use muster_core::{Command, DEFAULT_TENANT, JobId, JobRow, JobState};
use ractor::ActorCell;

use super::crash::find;
use crate::local::{LocalWorkersMsg, WorkerMsg};
use crate::supervisor::Part;
use crate::testing::{FakeConsensus, TEST_TIMEOUT, eventually, options, spec, start_with};
use crate::{EmbeddedWorker, HandlerError, HandlerRegistry, JobChange, JobWatch, Node};

pub(super) async fn ended(mut watch: JobWatch) -> Arc<JobRow> {
    let end = async {
        loop {
            match watch.next().await {
                Some(JobChange::Ended(row)) => return row,
                Some(_) => {}
                None => panic!("the node stopped"),
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, end).await.unwrap()
}

/// Enqueues a job and waits for it to finish.
pub(super) async fn run(node: &Node, fake: &FakeConsensus, job: muster_core::JobSpec) -> Arc<JobRow> {
    let watch = node.watch_job(job.id);
    fake.enqueue(job);
    ended(watch).await
}

fn registry() -> HandlerRegistry {
    let worker = EmbeddedWorker::new("embedded")
        .concurrency(2)
        .handle("echo", |job| async move { Ok(job.job.payload.data.clone()) })
        .handle("fatal", |_| async { Err(HandlerError::fatal("Bad", "never works")) })
        .handle("panic", |job| async move {
            assert!(job.attempt > 1, "first attempts panic");
            Ok(Bytes::new())
        })
        .handle("early", |_| -> std::future::Ready<_> {
            panic!("before there is a future")
        })
        .handle("huge", |_| async { Ok(Bytes::from(vec![0; 262_145])) })
        .handle("wait", |job| async move {
            job.cancelled.cancelled().await;
            Err(HandlerError::Cancelled)
        })
        .handle("hang", |_| std::future::pending());
    HandlerRegistry::default().with(worker)
}

#[tokio::test(flavor = "multi_thread")]
async fn handler_results_errors_and_panics_map_to_outcomes() {
    let (node, fake) = start_with(options(), registry()).await;
    let mut echo = spec(1, "echo");
    echo.payload.data = Bytes::from_static(b"hello");
    let row = run(&node, &fake, echo).await;
    assert_eq!((row.state, &*row.result), (JobState::Succeeded, &b"hello"[..]));
    let row = run(&node, &fake, spec(2, "fatal")).await;
    assert_eq!((row.state, row.failures), (JobState::Dead, 1));
    assert_eq!(&*row.error.clone().unwrap().class, "Bad");
    let row = run(&node, &fake, spec(3, "panic")).await;
    assert_eq!((row.state, row.attempts, row.failures), (JobState::Succeeded, 2, 1));
    let mut early = spec(4, "early");
    early.options.max_attempts = 1;
    let row = run(&node, &fake, early).await;
    let error = row.error.clone().unwrap();
    assert_eq!((row.state, &*error.class), (JobState::Dead, "panic"));
    assert_eq!(&*error.message, "before there is a future");
    let row = run(&node, &fake, spec(5, "huge")).await;
    assert_eq!(&*row.error.clone().unwrap().class, "result_too_large");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancellation_reaches_handler() {
    let (node, fake) = start_with(options(), registry()).await;
    let watch = node.watch_job(JobId(1));
    let id = fake.enqueue(spec(1, "wait"));
    eventually("it runs", || {
        fake.job(id).is_some_and(|row| row.state == JobState::Running)
    })
    .await;
    fake.apply(Command::Cancel {
        tenant: DEFAULT_TENANT.into(),
        job: id,
    });
    assert_eq!(ended(watch).await.state, JobState::Cancelled);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timed_out_attempt_frees_its_slot() {
    let (node, fake) = start_with(options(), registry()).await;
    for id in 1..=2 {
        let mut hang = spec(id, "hang");
        hang.options.attempt_timeout = 100;
        hang.options.max_attempts = 1;
        fake.enqueue(hang);
    }
    let row = run(&node, &fake, spec(3, "echo")).await;
    assert_eq!(row.state, JobState::Succeeded);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_node_releases_running_local_jobs() {
    let mut options = options();
    options.local_drain = Duration::from_millis(50);
    let (node, fake) = start_with(options, registry()).await;
    let id = fake.enqueue(spec(1, "hang"));
    eventually("it runs", || {
        fake.job(id).is_some_and(|row| row.state == JobState::Running)
    })
    .await;
    node.shutdown().await;
    let row = fake.job(id).unwrap();
    assert_eq!((row.state, row.attempts, row.crashes), (JobState::Available, 0, 0));
    assert!(fake.sessions().is_empty());
}

async fn worker(node: &Node) -> Option<ActorCell> {
    let supervisor = find(node, Part::LocalWorkers).await?;
    let supervisor: ractor::ActorRef<LocalWorkersMsg> = supervisor.into();
    ractor::call_t!(supervisor, LocalWorkersMsg::Find, 20_000, 0)
        .ok()
        .flatten()
}

#[tokio::test(flavor = "multi_thread")]
async fn crashed_local_worker_restarts_and_reruns_its_jobs() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let hang_once = EmbeddedWorker::new("once").handle("once", move |_| {
        let first = counted.fetch_add(1, Ordering::SeqCst) == 0;
        async move {
            if first {
                std::future::pending::<()>().await;
            }
            Ok(Bytes::new())
        }
    });
    let (node, fake) = start_with(options(), HandlerRegistry::default().with(hang_once)).await;
    let watch = node.watch_job(JobId(1));
    fake.enqueue(spec(1, "once"));
    eventually("it runs", || calls.load(Ordering::SeqCst) == 1).await;
    let actor = worker(&node).await.unwrap();
    actor.send_message(WorkerMsg::Panic).unwrap();
    let row = ended(watch).await;
    assert_eq!((row.state, row.attempts, row.crashes), (JobState::Succeeded, 2, 1));
    assert_ne!(worker(&node).await.unwrap().get_id(), actor.get_id());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_sends_heartbeats_for_local_handlers() {
    let (node, fake) = start_with(options(), registry()).await;
    let mut hang = spec(1, "hang");
    hang.extras.get_or_insert_default().heartbeat_timeout = 5_000;
    (hang.options.attempt_timeout, hang.options.max_attempts) = (6_000, 1);
    let row = run(&node, &fake, hang).await;
    assert_eq!((row.failures, row.crashes), (1, 0), "it ran until its timeout");
    node.shutdown().await;
}
