//! Tests long-running jobs and their heartbeats, progress and checkpoints.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use futures::StreamExt;
use muster_client::{Backoff, Context, Enqueue, Job, JobError, JobState, Worker};
use muster_tests::Cluster;
use tokio::sync::mpsc;

/// A job that writes pages, and fails once halfway through.
#[derive(serde::Serialize, serde::Deserialize)]
struct Export {
    pages: u64,
}

impl Job for Export {
    const KIND: &'static str = "export";
    type Output = u64;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_resumes_from_checkpoint_and_progress_survives_failover() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let (go, gate) = mpsc::channel::<()>(1);
    let gate = std::sync::Arc::new(tokio::sync::Mutex::new(gate));
    let handler = move |job: Export, context: Context| {
        let gate = gate.clone();
        async move {
            let from = context.last_checkpoint().map_or(0, |state| u64::from(state[0]));
            for page in from + 1..=job.pages {
                context.checkpoint(vec![page as u8])?;
                context.progress(page, job.pages, "pages", "writing");
                if page == job.pages / 2 && from == 0 {
                    // Wait until the test has checked the progress.
                    gate.lock().await.recv().await;
                    return Err(JobError::retry("the printer is out of paper"));
                }
            }
            Ok::<_, JobError>(from)
        }
    };
    let worker = Worker::builder(&client).handler(handler).build().unwrap();
    let worker = tokio::spawn(worker.run_until(std::future::pending()));
    let options = Enqueue::new().backoff(Backoff::Fixed(Duration::from_millis(10)));
    let job = client.enqueue_with(Export { pages: 10 }, options).await.unwrap();

    let mut changes = Box::pin(client.watch(job.id()));
    let running = loop {
        let change = changes.next().await.unwrap().unwrap();
        if change.progress.is_some() {
            break change;
        }
    };
    let progress = running.progress.unwrap();
    assert_eq!((progress.done, progress.total, &*progress.unit), (5, 10, "pages"));

    let leader = cluster.leader().await;
    cluster.kill(leader);
    let after = client.get(job.id()).await.unwrap();
    assert_eq!(after.progress.map(|progress| progress.done), Some(5));
    go.send(()).await.unwrap();
    assert_eq!(
        job.wait(Duration::from_secs(40)).await.unwrap(),
        5,
        "the job resumed from page 5"
    );
    let ended = client.get(job.id()).await.unwrap();
    assert_eq!(
        (ended.state, ended.progress.map(|progress| progress.done)),
        (JobState::Succeeded, Some(10))
    );
    worker.abort();
}

/// A job whose first attempt logs two lines and fails, and whose second attempt logs one line.
#[derive(serde::Serialize, serde::Deserialize)]
struct Import;

impl Job for Import {
    const KIND: &'static str = "import";
    type Output = ();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_logs_are_visible_during_and_after_attempts() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let go = std::sync::Arc::new(tokio::sync::Notify::new());
    let gate = go.clone();
    let handler = move |_: Import, context: Context| {
        let gate = gate.clone();
        async move {
            if context.attempt() == 1 {
                context.log("7 rows read\none is bad");
                gate.notified().await;
                return Err(JobError::retry("a bad row"));
            }
            context.log("8 rows read");
            Ok::<_, JobError>(())
        }
    };
    // The worker's node may be the one that is killed. The long session TTL keeps the attempt running in the meantime.
    let worker = Worker::builder(&client).session_ttl(Duration::from_mins(1));
    let worker = worker.handler(handler).build().unwrap();
    let worker = tokio::spawn(worker.run_until(std::future::pending()));
    let options = Enqueue::new().backoff(Backoff::Fixed(Duration::from_millis(10)));
    let job = client.enqueue_with(Import, options).await.unwrap();
    let id = job.id();

    let mut changes = Box::pin(client.watch(id));
    while changes
        .next()
        .await
        .unwrap()
        .unwrap()
        .attempt_history
        .iter()
        .all(|attempt| attempt.log.is_empty())
    {}
    let leader = cluster.leader().await;
    cluster.kill(leader);
    let shown = cluster.muster(&format!("job logs {id}")).await.assert_success().stdout;
    let texts: Vec<&str> = shown
        .lines()
        .filter_map(|line| line.split_once("  "))
        .map(|(_, text)| text)
        .collect();
    assert_eq!(texts, ["attempt 1  7 rows read", "attempt 1  one is bad"]);
    go.notify_one();
    // `--follow` returns when the job has finished.
    let followed = cluster
        .muster(&format!("job logs {id} --follow --attempt 2 -o json"))
        .await
        .json();
    assert_eq!(followed["lines"][0]["text"], "8 rows read");
    let page = cluster.muster(&format!("job get {id}")).await.assert_success().stdout;
    assert!(page.contains("one is bad") && page.contains("8 rows read"), "{page}");
    cluster
        .muster(&format!("job logs {id} --attempt 3"))
        .await
        .assert_failure(&["the job's latest attempt is 2"]);
    worker.abort();
}
