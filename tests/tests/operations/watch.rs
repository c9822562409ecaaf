//! The progress that watch tokens reveal.

use muster_tests::eventually;
use tokio::process::Command;

use super::*;

/// Creates a watch token for a batch, and requests its progress as a browser would.
async fn watch_batch(node: &Node, batch: &Value) -> Value {
    let created = node
        .call("WatchTokenService/CreateWatchToken", json!({ "batchId": batch }))
        .await;
    let authorization = format!("authorization: Bearer {}", created["token"].as_str().unwrap());
    let output = Command::new("curl")
        .args(["-sS", "-m", "90", "-H"])
        .arg(authorization)
        .arg(format!("{}/watch", node.0))
        .output()
        .await
        .unwrap();
    serde_json::from_slice(&output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_with_a_cancelled_job_or_inner_batch_is_shown_as_cancelled() {
    let (_server, node) = start().await;
    let open = async |request: Value| node.call("BatchService/OpenBatch", request).await["id"].take();

    let with_job = open(json!({})).await;
    let jobs = node.enqueue([json!({ "kind": "a", "batch": with_job })]).await;
    node.call("JobService/CancelJob", json!({ "id": jobs[0] })).await;
    let with_inner = open(json!({})).await;
    let inner = open(json!({ "parent": with_inner })).await;
    node.call("BatchService/CancelBatch", json!({ "id": inner })).await;
    let succeeding = open(json!({})).await;
    node.enqueue([json!({ "kind": "b", "batch": succeeding })]).await;
    node.run("b", None).await;

    for (batch, expected) in [
        (with_job, "cancelled"),
        (with_inner, "cancelled"),
        (succeeding, "succeeded"),
    ] {
        assert_eq!(watch_batch(&node, &batch).await["state"], "running");
        node.call("BatchService/SealBatch", json!({ "id": batch })).await;
        let finished = async || Some(watch_batch(&node, &batch).await).filter(|shown| shown["finished"] == true);
        let shown = eventually("the batch finishes", TIMEOUT, finished).await;
        assert_eq!(shown["state"], expected, "{shown}");
    }
}
