//! Tests that rate-limited jobs start at the predicted time, and that starts are divided according to tenant and queue
//! weights.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{
    Client, Context, Enqueue, JobError, JobId, Limit, LimitLevel, LimitSelector, RateLimit, RawJob, RawPayload, Worker,
};
use muster_tests::{BackgroundWorker, Cluster, RawWorker, eventually};

const LONG: Duration = Duration::from_secs(40);
const TTL: Duration = Duration::from_secs(30);

async fn enqueue(client: &Client, kind: &str, options: Enqueue) -> JobId {
    let job = RawJob::new(kind, &b"payload"[..]);
    client.enqueue_raw(job, options).await.unwrap().id
}

/// A rate-limited job starts at the time that `explain` predicts, apart from the latency of the leader's timer command
/// that starts it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rate_limited_job_starts_at_predicted_time() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let rate = RateLimit {
        count: 1,
        period: Duration::from_secs(2),
        burst: 1,
    };
    let slow = Limit::new(LimitSelector::new(LimitLevel::Queue, "slow")).rate(rate);
    client.set_limit(&slow).await.unwrap();
    let node = cluster.follower().await;
    let mut worker = RawWorker::open(&cluster.address(node), "default", "call", TTL).await;
    worker.credit(10).await;
    let mut jobs = Vec::new();
    for _ in 0..4 {
        jobs.push(enqueue(&client, "call", Enqueue::new().queue("slow")).await);
    }
    let explained = client.explain(jobs[3]).await.unwrap();
    let predicted = explained.expected_start.expect("the start time is predicted");
    assert_eq!(explained.position.map(|position| position.before), Some(2));
    for job in &jobs {
        let leased = worker.job(LONG).await;
        assert_eq!(leased.id, job.to_string());
    }
    let started = client.get(jobs[3]).await.unwrap().started_at.unwrap();
    assert!(
        started >= predicted,
        "the job started {:?} early",
        predicted.duration_since(started)
    );
    let late = started.duration_since(predicted).unwrap();
    assert!(late < Duration::from_secs(1), "the job started {late:?} late");
}

/// One worker serves two tenants that both have a backlog. The first starts are divided 3:1 between the tenants, and
/// 3:1 between the queues of the larger tenant.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_time_follows_tenant_and_queue_weights() {
    const RUN: usize = 64;
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    for line in [
        "tenant create large --weight 300",
        "tenant create small --weight 100",
        "queue weight mail 300 --tenant large",
        "queue weight imports 100 --tenant large",
    ] {
        cluster.muster(line).await.assert_success();
    }
    for (tenant, queue) in [("small", "mail"), ("large", "imports"), ("large", "mail")] {
        let jobs = (0..RUN).map(|_| (RawJob::new("send", queue.as_bytes()), Enqueue::new().queue(queue)));
        for accepted in client.with_tenant(tenant).unwrap().enqueue_many_raw(jobs).await {
            accepted.unwrap();
        }
    }
    let order = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&order);
    let handler = move |payload: RawPayload, context: Context| {
        let tenant = context.tenant().to_owned();
        seen.lock().unwrap().push((tenant, payload.data));
        async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            Ok::<_, JobError>(Bytes::new())
        }
    };
    let worker = Worker::builder(&client).tenant("small").tenant("large").concurrency(1);
    let worker = BackgroundWorker::run(worker.raw_handler("send", handler).build().unwrap());
    eventually("enough have run", LONG, || async {
        (order.lock().unwrap().len() >= RUN).then_some(())
    })
    .await;
    worker.stop().await;
    let order = std::mem::take(&mut *order.lock().unwrap());
    let count = |tenant: &str, queue: &str| {
        let first = order[..RUN].iter();
        first
            .filter(|(of, data)| of == tenant && data == queue.as_bytes())
            .count()
    };
    let (mail, imports, small) = (
        count("large", "mail"),
        count("large", "imports"),
        count("small", "mail"),
    );
    // The counts would be 36, 12 and 16 if all jobs took equally long, and 16, 16 and 32 if weights were ignored. The
    // bounds are loose because a stall of the machine counts as run time.
    assert!(
        2 * mail >= 3 * imports && 2 * (mail + imports) >= 3 * small && imports > 0 && small > 0,
        "of {RUN} starts: {mail} {imports} {small}"
    );
    cluster.agree().await;
}
