//! Tests attempt histories, cancellation outcomes and durable steps.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{
    AttemptEnd, CancelOutcome, Client, Context, Enqueue, JobError, JobInfo, JobState, RawJob, RawPayload, Worker,
};
use muster_tests::{BackgroundWorker, Cluster, eventually};

const LONG: Duration = Duration::from_secs(20);

/// A handler that fails on the first attempt. On later attempts, it ignores cancellation and runs until it is dropped.
async fn ignores_cancellation(_: RawPayload, context: Context) -> Result<Bytes, JobError> {
    if context.attempt() == 1 {
        return Err(JobError::retry_after(Duration::from_millis(1), "no paper").with_class("Printer"));
    }
    std::future::pending().await
}

/// A handler that waits for cancellation and then succeeds.
async fn succeeds_on_cancellation(_: RawPayload, context: Context) -> Result<Bytes, JobError> {
    context.cancelled().await;
    Ok(Bytes::from_static(b"done"))
}

async fn running(client: &Client, id: &str, attempts: u32) -> JobInfo {
    let id = id.parse().unwrap();
    let runs = |job: &JobInfo| job.state == JobState::Running && job.attempts == attempts;
    eventually("the job runs", LONG, || async {
        client.get(id).await.ok().filter(runs)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_records_attempt_history_and_cancel_outcome() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let worker = Worker::builder(&client)
        .name("printer-1")
        .concurrency(4)
        .raw_handler("print", ignores_cancellation)
        .raw_handler("sort", succeeds_on_cancellation)
        .build();
    let worker = BackgroundWorker::run(worker.unwrap());

    let enqueue = "job enqueue print --on-cancel refund --on-cancel-payload 7";
    let printed = cluster.muster(enqueue).await.assert_success().stdout;
    let id = printed.trim();
    let running_now = running(&client, id, 2).await;
    let now = running_now.attempt_history.last().unwrap();
    assert_eq!((now.end, now.worker.as_deref()), (None, Some("printer-1")));
    let line = format!("job cancel {id} --grace 200ms --wait -o json");
    let cancelled = cluster.muster(&line).await.json();
    assert_eq!(
        (&cancelled[0]["state"], &cancelled[0]["outcome"]),
        (&"cancelled".into(), &"unknown".into())
    );
    for node in cluster.ids() {
        let at = cluster.client_at(node).await;
        let job = at.get(id.parse().unwrap()).await.unwrap();
        let ends: Vec<_> = job.attempt_history.iter().map(|attempt| attempt.end).collect();
        assert_eq!(ends, [Some(AttemptEnd::Failed), Some(AttemptEnd::GraceOver)]);
        let next = at.get(job.on_cancel.unwrap().parse().unwrap()).await.unwrap();
        assert_eq!(
            (next.kind.as_str(), next.state, &next.payload[..]),
            ("refund", JobState::Available, &b"7"[..])
        );
        assert_eq!(next.cancelled_parent.as_deref(), Some(id));
    }
    let page = cluster.muster(&format!("job get {id}")).await.assert_success().stdout;
    for part in [
        "attempt 1",
        "by worker printer-1 on node",
        "failed after",
        "Printer: no paper",
        "ignored the cancellation",
    ] {
        assert!(page.contains(part), "{part:?} is missing in\n{page}");
    }

    // A job succeeds if its handler completes despite the cancellation, unless the kind's grace period has expired.
    let sort = client
        .enqueue_raw(RawJob::new("sort", ""), Enqueue::new())
        .await
        .unwrap()
        .id;
    running(&client, &sort.to_string(), 1).await;
    let outcome = client.cancel_and_wait(sort, LONG, LONG).await.unwrap();
    assert_eq!(outcome, CancelOutcome::Succeeded);
    cluster
        .muster("job cancel-grace --kind print 200ms")
        .await
        .assert_success();
    let print = client
        .enqueue_raw(RawJob::new("print", ""), Enqueue::new())
        .await
        .unwrap()
        .id;
    running(&client, &print.to_string(), 2).await;
    assert_eq!(client.cancel(print).await.unwrap(), JobState::Running);
    let ended = client.wait(print, LONG).await.unwrap();
    assert_eq!(
        (ended.state, ended.cancel_outcome),
        (JobState::Cancelled, Some(CancelOutcome::Unknown))
    );

    let refunds = "job cancel --kind refund -o json";
    let counted = cluster.muster(&format!("{refunds} --dry-run")).await.json();
    assert_eq!((&counted["cancelled"], &counted["dry_run"]), (&1.into(), &true.into()));
    assert_eq!(cluster.muster(refunds).await.json()["cancelled"], 1);
    assert_eq!(cluster.muster(refunds).await.json()["cancelled"], 0);
    worker.stop().await;
}

/// A job handler with two durable steps, whose results are stored across attempts. The first attempt fails between
/// them, and later attempts fail permanently with the second step's result.
async fn in_steps(_: RawPayload, context: Context, charged: Arc<AtomicU32>) -> Result<Bytes, JobError> {
    let charge = async || Ok::<_, JobError>(charged.fetch_add(1, Ordering::Relaxed) + 7);
    let receipt: u32 = context.step("charge", charge).await?;
    if context.attempt() == 1 {
        return Err(JobError::retry_after(Duration::from_millis(1), "no ink"));
    }
    let thanks: String = context
        .step("thank", async || Ok::<_, JobError>(format!("for {receipt}")))
        .await?;
    if thanks.is_empty() {
        return Err(JobError::permanent("a step lost its result"));
    }
    Err(JobError::permanent(thanks))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_step_is_not_repeated_by_retry_or_redrive() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let charged = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&charged);
    let worker = Worker::builder(&client)
        .raw_handler("pay", move |payload, context| {
            in_steps(payload, context, Arc::clone(&count))
        })
        .build();
    let worker = BackgroundWorker::run(worker.unwrap());
    let id = client
        .enqueue_raw(RawJob::new("pay", ""), Enqueue::new())
        .await
        .unwrap()
        .id;
    let dead = client.wait(id, LONG).await.unwrap();
    assert_eq!(
        (dead.state, dead.failure.unwrap().message.as_str()),
        (JobState::Dead, "for 7")
    );
    assert_eq!(dead.steps, ["charge", "thank"]);
    cluster.kill_all();
    cluster.start_all();
    let client = cluster.client().await;
    let redriven = client.redrive(id).await.unwrap().id;
    let again = client.wait(redriven, LONG).await.unwrap();
    assert_eq!(again.failure.unwrap().message, "for 7");
    assert_eq!(charged.load(Ordering::Relaxed), 1);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn step_too_large_to_store_is_not_retried() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let worker = Worker::builder(&client).raw_handler("pay", |_: RawPayload, context: Context| async move {
        let too_much = async || Ok::<_, JobError>("x".repeat(300_000));
        context.step("charge", too_much).await.map(Bytes::from)
    });
    let worker = BackgroundWorker::run(worker.build().unwrap());
    let job = client.enqueue_raw(RawJob::new("pay", ""), Enqueue::new().max_attempts(2));
    let dead = client.wait(job.await.unwrap().id, LONG).await.unwrap();
    assert_eq!(
        (dead.attempts, dead.failure.unwrap().class.as_str()),
        (1, "StepNotKept")
    );
    worker.stop().await;
}
