//! Tests, through the JSON API, when a crash counts against a suspect: a job that was running when a worker was lost,
//! and may have caused the crash.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use muster_tests::{Cluster, call_json};
use serde_json::{Value, json};

/// Fetches the only available job, with a lease of the given duration.
async fn fetch(address: &str, lease_for: &str) -> Value {
    let request = json!({ "kinds": [{ "kind": "print" }], "leaseFor": lease_for, "confirmsStarts": true });
    let response = call_json(address, "WorkerService/FetchJobs", request).await;
    assert_eq!(response["jobs"].as_array().map(Vec::len), Some(1), "{response}");
    response["jobs"][0].clone()
}

fn lease(job: &Value) -> Value {
    json!({ "jobId": job["id"], "fence": job["fence"] })
}

async fn confirm(address: &str, job: &Value) -> Value {
    call_json(address, "WorkerService/ConfirmStart", lease(job)).await
}

async fn report_crash(address: &str, job: &Value) -> Value {
    let mut report = lease(job);
    report["failed"] = json!({ "crashed": true, "error": { "class": "Signal", "message": "killed by SIGSEGV" } });
    call_json(address, "WorkerService/ReportAttempt", json!({ "report": report })).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetched_suspect_is_charged_only_after_its_start_is_confirmed() {
    let cluster = Cluster::start().await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let (leader, follower) = (cluster.address(leader), cluster.address(follower));
    let job = json!({ "kind": "print", "maxCrashes": 2, "attemptTimeout": "3600s" });
    call_json(&leader, "JobService/Enqueue", json!({ "job": job })).await;

    let first = fetch(&leader, "1s").await;
    assert!(first["suspect"].is_null(), "{first}");
    let unstarted = fetch(&follower, "1s").await;
    let started = fetch(&leader, "60s").await;
    for job in [&unstarted, &started] {
        let marks = [&job["suspect"], &job["isolation"], &job["attempt"]];
        assert_eq!(marks, [&json!(true), &json!("ISOLATION_WORKER"), &json!(2)]);
    }

    let late = confirm(&follower, &unstarted).await;
    assert!(late.to_string().contains("LEASE_LOST"), "{late}");
    for address in [&follower, &leader] {
        let response = confirm(address, &started).await;
        assert!(response["timeLeft"].is_string(), "{response}");
    }
    assert_eq!(report_crash(&follower, &started).await["state"], "JOB_STATE_DEAD");
    let dead = call_json(&leader, "JobService/GetJob", json!({ "id": started["id"] })).await;
    assert_eq!(dead["job"]["error"]["message"], "killed by SIGSEGV");
}
