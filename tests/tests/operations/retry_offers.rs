//! Tests that a workflow or batch reports an obstacle exactly when its retry would be rejected or would do nothing.

use muster_tests::muster;

use super::*;

fn step(name: &str) -> Value {
    json!({ "name": name, "job": { "kind": name, "maxAttempts": 1 } })
}

/// Runs a workflow and returns the request that identifies it.
async fn run_workflow(node: &Node, steps: Value) -> Value {
    let response = node.call("WorkflowService/RunWorkflow", json!({ "jobs": steps })).await;
    json!({ "id": response["id"] })
}

async fn assert_workflow_obstacle(node: &Node, workflow: &Value, obstacle: &str, error: &str) {
    let response = node.call("WorkflowService/GetWorkflow", workflow.clone()).await;
    let reported = response["retryObstacle"].as_str().unwrap_or_default();
    assert!(reported.contains(obstacle), "{response}");
    node.rejects("WorkflowService/RetryWorkflow", workflow.clone(), error)
        .await;
}

async fn assert_workflow_retries(node: &Node, workflow: &Value, steps: u64) {
    let response = node.call("WorkflowService/GetWorkflow", workflow.clone()).await;
    assert_eq!(response["retryObstacle"].as_str().unwrap_or_default(), "");
    let retried = node.call("WorkflowService/RetryWorkflow", workflow.clone()).await;
    assert_eq!(retried["jobs"], steps);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workflow_reports_an_obstacle_while_it_runs_and_after_a_step_is_deleted() {
    let (_server, node) = start().await;
    let workflow = run_workflow(&node, json!([step("a"), step("b")])).await;
    node.run("a", Some("Broken")).await;
    assert_workflow_obstacle(&node, &workflow, "still running", workflow["id"].as_str().unwrap()).await;
    let succeeded = node.run("b", None).await[0]["id"].take();
    assert_workflow_retries(&node, &workflow, 1).await;

    node.run("a", Some("Broken")).await;
    node.call("JobService/DeleteJobs", json!({ "ids": [succeeded] })).await;
    assert_workflow_obstacle(&node, &workflow, "no longer retained", succeeded.as_str().unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workflow_reports_an_obstacle_if_no_step_would_run_again() {
    let (_server, node) = start().await;
    let workflow = run_workflow(&node, json!([step("a")])).await;
    node.run("a", None).await;
    assert_workflow_obstacle(&node, &workflow, "none of its steps", "no failed jobs").await;

    let mut handler = step("handler");
    handler["after"] = json!([{ "name": "a", "need": "PARENT_NEED_FAILED" }]);
    let workflow = run_workflow(&node, json!([step("a"), handler])).await;
    let response = node.call("WorkflowService/GetWorkflow", workflow.clone()).await;
    let handler = &response["workflow"]["members"][1]["jobId"];
    node.call("JobService/CancelJobs", json!({ "ids": [handler] })).await;
    node.run("a", None).await;
    assert_workflow_obstacle(&node, &workflow, "would be skipped", "no failed jobs").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workflow_reports_an_obstacle_at_the_retry_limit() {
    let (_server, node) = start().await;
    let workflow = run_workflow(&node, json!([step("a")])).await;
    for _ in 0..100 {
        node.call("WorkflowService/CancelWorkflow", workflow.clone()).await;
        assert_workflow_retries(&node, &workflow, 1).await;
    }
    node.call("WorkflowService/CancelWorkflow", workflow.clone()).await;
    assert_workflow_obstacle(&node, &workflow, "100 times", "100 times").await;
}

/// Opens a batch with one dead job. Returns the ids of the batch and the job.
async fn open_batch_with_dead_job(node: &Node, request: Value) -> (Value, String) {
    let batch = node.call("BatchService/OpenBatch", request).await["id"].take();
    let job = json!({ "kind": "item", "batch": batch, "maxAttempts": 1 });
    let job = node.enqueue([job]).await.remove(0);
    node.run("item", Some("Broken")).await;
    (batch, job)
}

async fn batch_obstacle(node: &Node, batch: &Value) -> String {
    let request = json!({ "id": batch, "checkRetry": true });
    let response = node.call("BatchService/GetBatch", request).await;
    response["retryObstacle"].as_str().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_get_suggests_a_retry_only_while_a_failed_job_is_retained() {
    let (_server, node) = start().await;
    let (batch, job) = open_batch_with_dead_job(&node, json!({})).await;
    node.call("BatchService/SealBatch", json!({ "id": batch })).await;
    let arguments = ["batch", "get", batch.as_str().unwrap()];
    let environment = [("MUSTER_ADDRESS", node.0.as_str())];
    let page = muster(&arguments, &environment).await.assert_success().stdout;
    assert!(page.contains("muster batch retry"), "{page}");

    node.call("JobService/DeleteJobs", json!({ "ids": [job] })).await;
    let page = muster(&arguments, &environment).await.assert_success().stdout;
    assert!(!page.contains("muster batch retry"), "{page}");
    assert!(page.contains("no longer retained"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_retry_does_not_count_the_jobs_of_a_cancelled_nested_batch() {
    let (_server, node) = start().await;
    let outer = node.call("BatchService/OpenBatch", json!({})).await["id"].take();
    let (inner, _) = open_batch_with_dead_job(&node, json!({ "parent": outer })).await;
    assert_eq!(batch_obstacle(&node, &outer).await, "");

    node.call("BatchService/CancelBatch", json!({ "id": inner })).await;
    assert_eq!(batch_obstacle(&node, &inner).await, "it was cancelled");
    assert!(batch_obstacle(&node, &outer).await.contains("cancelled batch"));
    let retried = node.call("BatchService/RetryBatch", json!({ "id": outer })).await;
    assert_eq!(number(&retried["jobs"]), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_reports_an_obstacle_after_a_redrive_with_a_new_id() {
    let (_server, node) = start().await;
    let (batch, job) = open_batch_with_dead_job(&node, json!({})).await;
    node.call("BatchService/SealBatch", json!({ "id": batch })).await;
    let request = json!({ "id": job, "newId": "01900000-0000-7000-8000-000000000001" });
    node.call("JobService/RedriveJob", request).await;
    let environment = [("MUSTER_ADDRESS", node.0.as_str())];
    for verb in ["get", "retry"] {
        let arguments = ["batch", verb, batch.as_str().unwrap()];
        let text = muster(&arguments, &environment).await.assert_success().stdout;
        assert!(
            text.contains("already redriven") && !text.contains("muster batch retry"),
            "{verb}: {text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workflow_can_be_retried_after_a_redrive_with_a_new_id() {
    let (_server, node) = start().await;
    let workflow = run_workflow(&node, json!([step("a")])).await;
    let dead = node.run("a", Some("Broken")).await[0]["id"].take();
    let request = json!({ "id": dead, "newId": "01900000-0000-7000-8000-000000000001" });
    node.call("JobService/RedriveJob", request).await;
    assert_workflow_retries(&node, &workflow, 1).await;
}
