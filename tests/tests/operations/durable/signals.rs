//! Tests signals to live, finished, redriven and merged jobs.

use super::*;

const SIGNAL: &str = "JobService/SignalJob";

fn signal(job: &str, id: &str, by: &str) -> Value {
    json!({ "id": job, "name": "approval", "signalId": id, "payload": { "json": by } })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signals_are_numbered_and_stored_once() {
    let (_server, node) = start().await;
    let first = Run::begin(&node, "order").await;
    let id = first.id();
    let sent = node.call(SIGNAL, signal(id, "a", "ada")).await;
    assert_eq!(sent, json!({ "jobId": id, "signalNumber": 1 }));
    assert_eq!(node.call(SIGNAL, signal(id, "a", "ada")).await["existed"], true);
    assert_eq!(reason(&node, SIGNAL, signal(id, "a", "bob")).await, "SIGNAL_CONFLICT");
    assert_eq!(first.open(&[receive("approval", 1)]).await[0]["payload"]["json"], "ada");

    first.wait_for(&[receive("approval", 2)]).await;
    assert_eq!(node.call(SIGNAL, signal(id, "", "bob")).await["signalNumber"], 2);
    let second = Run::next(&node, "order").await;
    assert_eq!(second.job["timeline"][1]["payload"]["json"], "bob");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finished_job_accepts_only_the_retry_of_a_signal() {
    let (server, node) = start().await;
    let run = Run::begin(&node, "order").await;
    let id = run.id();
    node.call(SIGNAL, signal(id, "a", "ada")).await;
    run.succeed(json!("done")).await;
    for _ in 0..2 {
        let retried = node.call(SIGNAL, signal(id, "a", "ada")).await;
        assert_eq!(retried, json!({ "jobId": id, "signalNumber": 1, "existed": true }));
        assert_eq!(reason(&node, SIGNAL, signal(id, "b", "bob")).await, "JOB_FINISHED");
        advance(&server, 30 * MINUTE).await;
    }
    let record = node.job(id).await["timeline"][0].take();
    assert!(
        record["messageId"] == "a" && record["unread"] == true && record["payload"]["json"] == "ada",
        "{record}"
    );
    let unknown = signal("0190f5f0-7e6b-7000-8000-000000000001", "a", "ada");
    assert_eq!(reason(&node, SIGNAL, unknown).await, "JOB_NOT_FOUND");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signal_goes_to_the_latest_redrive() {
    let (_server, node) = start().await;
    let original = Run::begin(&node, "order").await;
    let id = original.id();
    node.call(SIGNAL, signal(id, "a", "ada")).await;
    original.die(&[]).await;
    let second = redrive(&node, json!({ "id": id })).await;
    Run::next(&node, "order").await.die(&[]).await;
    let third = redrive(&node, json!({ "id": second })).await;

    assert_eq!(node.call(SIGNAL, signal(id, "a", "ada")).await["existed"], true);
    let sent = node.call(SIGNAL, signal(id, "b", "bob")).await;
    assert_eq!(sent, json!({ "jobId": third, "signalNumber": 2 }));
    node.call("JobService/DeleteJobs", json!({ "ids": [id] })).await;
    assert_eq!(node.call(SIGNAL, signal(id, "c", "cy")).await["jobId"], third);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signal_to_a_merged_enqueue_goes_to_the_holder_of_its_key() {
    let (_server, node) = start().await;
    let mut job = json!({ "kind": "order", "unique": { "key": "17", "onConflict": "ON_CONFLICT_REPLACE" } });
    let holder = node.call("JobService/Enqueue", json!({ "job": job })).await["job"]["id"].take();
    let merged = "0190f5f0-7e6b-7000-8000-000000000002";
    job["id"] = json!(merged);
    node.call("JobService/Enqueue", json!({ "job": job })).await;
    assert_eq!(node.call(SIGNAL, signal(merged, "a", "ada")).await["jobId"], holder);
}
