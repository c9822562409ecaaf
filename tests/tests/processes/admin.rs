//! Tests that duplicate administrative commands take effect once.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use muster_proto::v1;
use muster_proto::v1::queue_service_client::QueueServiceClient;
use muster_proto::v1::workflow_service_client::WorkflowServiceClient;
use muster_tests::{Cluster, call_json};
use serde_json::json;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request};

fn request<T>(id: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let metadata = request.metadata_mut();
    metadata.insert("muster-tenant", MetadataValue::from_static("default"));
    metadata.insert("muster-request-id", MetadataValue::try_from(id).unwrap());
    request
}

fn pause(queue: &str) -> v1::PauseQueueRequest {
    v1::PauseQueueRequest {
        queue: queue.into(),
        note: "by a client whose answer was lost".into(),
    }
}

async fn is_paused(cluster: &Cluster, queue: &str) -> bool {
    let queues = cluster.client().await.queues().await.unwrap();
    queues.iter().any(|known| known.name == queue && known.paused)
}

/// A client pauses a queue but receives no response, a second client resumes the queue, and then the first client's
/// retry arrives. The retry must receive the original response and leave the queue unchanged, even if the leader has
/// changed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_does_not_undo_later_change_by_another_client() {
    let mut cluster = Cluster::start().await;
    let first = "0195f0e2-7c1e-7000-8000-000000000001";
    let mut service = QueueServiceClient::connect(cluster.address(1)).await.unwrap();
    service.pause_queue(request(first, pause("mail"))).await.unwrap();
    assert!(is_paused(&cluster, "mail").await);
    cluster.client().await.resume_queue("mail").await.unwrap();

    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.leader().await;
    let other = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    let mut service = QueueServiceClient::connect(cluster.address(other)).await.unwrap();
    service.pause_queue(request(first, pause("mail"))).await.unwrap();
    assert!(!is_paused(&cluster, "mail").await, "the retry undid the resume");
    // A request id cannot be reused for a different request.
    let rejected = service.pause_queue(request(first, pause("news"))).await.unwrap_err();
    assert_eq!(rejected.code(), Code::AlreadyExists, "{rejected}");
    let rejected = service.pause_queue(request("mail-1", pause("news"))).await.unwrap_err();
    assert_eq!(rejected.code(), Code::InvalidArgument, "{rejected}");
    // The same request with a new id is a new command.
    let second = "0195f0e2-7c1e-7000-8000-000000000002";
    service.pause_queue(request(second, pause("mail"))).await.unwrap();
    assert!(is_paused(&cluster, "mail").await);
    cluster.start_node(leader);
    cluster.agree().await;
}

/// Without the request id, a duplicate would be rejected while the workflow is running again, and would retry it a
/// second time once it has finished.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_workflow_retry_returns_the_original_response() {
    let cluster = Cluster::start().await;
    let address = cluster.address(cluster.leader().await);
    let steps = json!({ "jobs": [{ "name": "load", "job": { "kind": "load" } }] });
    let workflow = call_json(&address, "WorkflowService/RunWorkflow", steps).await;
    let id = workflow["id"].as_str().unwrap();
    let retry = |request_id: &str, id: &str| request(request_id, v1::RetryWorkflowRequest { id: id.to_owned() });
    let first = "0195f0e2-7c1e-7000-8000-000000000001";
    let mut service = WorkflowServiceClient::connect(address).await.unwrap();
    for _ in 0..2 {
        cluster.muster(&format!("workflow cancel {id}")).await.assert_success();
        for _ in 0..2 {
            let response = service.retry_workflow(retry(first, id)).await.unwrap();
            assert_eq!(response.into_inner().jobs, 1);
        }
    }
    let client = cluster.client().await;
    assert_eq!(client.workflow(id.parse().unwrap()).await.unwrap().retries, 1);

    let other_workflow = "0190a5d2-0000-7000-8000-000000000000";
    let rejected = service.retry_workflow(retry(first, other_workflow)).await.unwrap_err();
    assert_eq!(rejected.code(), Code::AlreadyExists, "{rejected}");
    let second = "0195f0e2-7c1e-7000-8000-000000000002";
    service.retry_workflow(retry(second, id)).await.unwrap();
    assert_eq!(client.workflow(id.parse().unwrap()).await.unwrap().retries, 2);
}
