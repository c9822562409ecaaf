//! Tests that a cluster outage does not expire leases or count as extra crashes of running jobs.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::{Duration, Instant};

use muster_client::{Enqueue, JobState, RawJob};
use muster_tests::{Cluster, RawWorker, call_json, eventually};
use serde_json::{Value, json};

const LONG: Duration = Duration::from_mins(1);

/// Enqueues and fetches a job with the given options, and returns its lease.
pub async fn running(address: &str, job: Value) -> Value {
    call_json(address, "JobService/Enqueue", json!({ "job": job })).await;
    let fetched = call_json(
        address,
        "WorkerService/FetchJobs",
        json!({ "kinds": [{ "kind": "*" }] }),
    )
    .await;
    json!({ "jobId": fetched["jobs"][0]["id"], "fence": fetched["jobs"][0]["fence"] })
}

pub async fn heartbeat(address: &str, lease: &Value) -> Value {
    call_json(address, "WorkerService/Heartbeat", json!({ "note": lease })).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_survive_an_outage_that_is_longer_than_their_timeouts() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let address = cluster.address(leader);
    let beating = running(
        &address,
        json!({ "kind": "a", "heartbeatTimeout": "6s", "maxCrashes": 1 }),
    )
    .await;
    let mut report = running(
        &address,
        json!({ "kind": "b", "attemptTimeout": "6s", "maxAttempts": 1 }),
    )
    .await;
    let expired = Instant::now() + Duration::from_secs(7);

    let followers = || cluster.ids().into_iter().filter(|id| *id != leader);
    followers().for_each(|id| cluster.pause(id));
    eventually("both timeouts have passed", LONG, || async {
        (Instant::now() > expired).then_some(())
    })
    .await;
    followers().for_each(|id| cluster.resume(id));
    // This enqueue commits after any timer that the leader queued during the outage.
    let client = cluster.client().await;
    client.enqueue_raw(RawJob::new("c", ""), Enqueue::new()).await.unwrap();

    let response = heartbeat(&address, &beating).await;
    assert!(response["timeLeft"].is_string(), "{response}");
    report["succeeded"] = json!({});
    let response = call_json(&address, "WorkerService/ReportAttempt", json!({ "report": report })).await;
    assert_eq!(response["state"], "JOB_STATE_SUCCEEDED", "{response}");

    // Missed heartbeats still expire the lease while the cluster is available.
    let id = beating["jobId"]
        .as_str()
        .unwrap()
        .parse::<muster_client::JobId>()
        .unwrap();
    assert_eq!(client.wait(id, LONG).await.unwrap().state, JobState::Dead);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_all_nodes_costs_a_running_job_one_crash() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ttl = Duration::from_secs(8);
    let mut first = RawWorker::open(&cluster.address(1), "default", "a", ttl).await;
    first.credit(1).await;
    let id = client
        .enqueue_raw(RawJob::new("a", ""), Enqueue::new())
        .await
        .unwrap()
        .id;
    first.job(LONG).await;
    let idle = RawWorker::open(&cluster.address(3), "default", "a", ttl).await;
    idle.credit(1).await;
    eventually("the idle worker has a free slot", LONG, || async {
        client
            .workers()
            .await
            .ok()?
            .iter()
            .any(|worker| worker.credits == 1)
            .then_some(())
    })
    .await;
    cluster.agree().await;

    // Node 3 stays down. Once the session on node 1 is dropped, the job is leased to the idle session on node 3, which
    // is also lost.
    cluster.kill_all();
    cluster.start_node(1);
    cluster.start_node(2);
    eventually("both sessions are lost", LONG, || async {
        client.workers().await.ok()?.is_empty().then_some(())
    })
    .await;
    let job = call_json(&cluster.address(1), "JobService/GetJob", json!({ "id": id })).await;
    assert_eq!(job["job"]["crashes"], 1, "{job}");
    assert!(
        job["job"]["error"]["message"]
            .as_str()
            .unwrap()
            .starts_with("node 1 failed"),
        "{job}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_majority_reports_no_leader() {
    let mut cluster = Cluster::start().await;
    let survivor = cluster.follower().await;
    for id in cluster.ids().into_iter().filter(|id| *id != survivor) {
        cluster.kill(id);
    }
    eventually("the status has no leader", LONG, || async {
        cluster.status(survivor).await?.leader_id.is_none().then_some(())
    })
    .await;
    let response = call_json(&cluster.address(survivor), "ClusterService/GetLeader", json!({})).await;
    assert_eq!(response["code"], "unavailable", "{response}");
}
