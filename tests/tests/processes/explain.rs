//! Tests that `muster job explain` gives actionable answers that remain correct after a leader failure.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::time::Duration;

use muster_client::{Client, Enqueue, JobId, Limit, LimitCause, LimitLevel, LimitSelector, RawJob, WaitReason};
use muster_tests::{Cluster, RawWorker, eventually};

const LONG: Duration = Duration::from_secs(40);
const TTL: Duration = Duration::from_secs(30);

async fn enqueue(client: &Client, kind: &str, options: Enqueue) -> JobId {
    let job = RawJob::new(kind, &b"payload"[..]);
    client.enqueue_raw(job, options).await.unwrap().id
}

async fn reasons(client: &Client, job: JobId) -> Vec<WaitReason> {
    client.explain(job).await.unwrap().reasons
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explain_gives_wait_reasons_until_job_finishes() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    client
        .set_limit(&Limit::new(LimitSelector::new(LimitLevel::Key, "api")).concurrency(1))
        .await
        .unwrap();

    // No worker is connected.
    let lost = enqueue(&client, "unknown", Enqueue::new()).await;
    assert_eq!(reasons(&client, lost).await, [WaitReason::NoWorker]);
    let ran = cluster.muster(&format!("job explain {lost}")).await.assert_success();
    assert!(
        ran.stdout.contains("waiting for   a worker: no workers are connected"),
        "{ran:?}"
    );

    // The first job runs, the second waits for the limit of its key, and the third waits for a slot.
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let mut worker = RawWorker::open(&cluster.address(follower), "default", "call", TTL).await;
    worker.credit(1).await;
    let key = || Enqueue::new().limit_key("api");
    let first = enqueue(&client, "call", key()).await;
    let leased = worker.job(LONG).await;
    let holder = client.explain(first).await.unwrap().holder.expect("it runs");
    assert_eq!((&holder.session_id, holder.node_id), (&worker.session, follower));
    let second = enqueue(&client, "call", key()).await;
    let third = enqueue(&client, "call", Enqueue::new()).await;
    let ran = cluster.muster(&format!("job explain {lost}")).await.assert_success();
    let missing =
        "a worker that accepts kind unknown: none is connected (1 of 1 connected workers passed the preceding checks)";
    assert!(ran.stdout.contains(missing), "{ran:?}");
    assert_eq!(reasons(&client, third).await, [WaitReason::NoSlot]);

    cluster.kill(leader);
    cluster.leader().await;
    let explained = client.explain(second).await.unwrap();
    let [WaitReason::Limit(limit), WaitReason::NoSlot] = &explained.reasons[..] else {
        panic!("{explained:?}");
    };
    assert_eq!(
        (limit.cause, limit.name.as_str(), limit.running),
        (LimitCause::Full, "api", 1)
    );
    assert_eq!((limit.parked, &limit.holders), (true, &vec![first.to_string()]));
    assert_eq!(explained.position.map(|position| position.available), Some(1));
    assert_eq!(explained.expected_start, None, "the end of a running job is not known");
    let json = cluster.muster(&format!("job explain {second} -o json")).await.json();
    assert_eq!(json["reasons"][0]["reason"], "limit");
    assert_eq!(json["reasons"][0]["holders"][0], first.to_string());
    assert_eq!(json["job"]["state"], "available");

    // A stale read on a follower gives the same reasons without contacting the leader.
    let near = cluster.client_at(follower).await;
    eventually("the follower reports the same reasons", LONG, || async {
        let stale = near.stale().explain(second).await.ok()?;
        (stale.value.reasons == explained.reasons).then_some(())
    })
    .await;

    worker.credit(1).await;
    worker.succeed(&leased.id, leased.fence, LONG).await;
    for _ in 0..2 {
        let leased = worker.job(LONG).await;
        worker.succeed(&leased.id, leased.fence, LONG).await;
        worker.credit(1).await;
    }
    let ran = cluster.muster(&format!("job explain {second}")).await.assert_success();
    assert!(ran.stdout.contains("nothing: the job has finished"), "{ran:?}");
    cluster.start_node(leader);
    cluster.agree().await;
}
