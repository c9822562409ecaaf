//! Tests that every node reports the abandoned, running and recent attempts of a worker.

use std::time::Duration;

use muster_client::proto as v1;
use muster_tests::{Cluster, RawWorker, call_json, eventually};
use serde_json::json;

const LIMIT: Duration = Duration::from_mins(1);

async fn enqueue(address: &str) -> String {
    let response = call_json(address, "JobService/Enqueue", json!({ "job": { "kind": "hang" } })).await;
    response["job"]["id"].as_str().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_list_and_explain_name_abandoned_attempts() {
    let cluster = Cluster::start().await;
    let address = cluster.address(cluster.follower().await);
    let worker = RawWorker::open(&address, "default", "hang", LIMIT).await;
    let waiting = enqueue(&address).await;
    let stuck = "0190a5d2-0000-7000-8000-000000000001";
    let attempt = v1::AbandonedAttempt {
        job_id: stuck.to_owned(),
        fence: 7,
        tenant: "default".to_owned(),
        kind: "hang".to_owned(),
        ..v1::AbandonedAttempt::default()
    };
    let invalid = v1::AbandonedAttempt::default();
    worker.report_abandoned(vec![invalid, attempt]).await;

    let expected = json!([{ "job_id": stuck, "fence": 7, "tenant": "default", "kind": "hang", "slots": 1 }]);
    eventually("the JSON list names the attempt", LIMIT, || async {
        (cluster.muster("worker list -o json").await.json()[0]["abandoned"] == expected).then_some(())
    })
    .await;
    let explain = format!("job explain {waiting}");
    for (line, text) in [
        ("worker list", format!("{stuck} (hang)")),
        (explain.as_str(), format!("{stuck} (hang) on worker raw")),
    ] {
        eventually(line, LIMIT, || async {
            cluster.muster(line).await.stdout.contains(&text).then_some(())
        })
        .await;
    }

    worker.report_abandoned(Vec::new()).await;
    eventually("the list is cleared", LIMIT, || async {
        let response = call_json(&address, "WorkerService/ListWorkers", json!({})).await;
        response["workers"][0]["abandoned"].is_null().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_returns_running_and_recent_attempts_of_a_worker() {
    let cluster = Cluster::start().await;
    let address = cluster.address(cluster.follower().await);
    let mut worker = RawWorker::open(&address, "default", "hang", LIMIT).await;
    worker.credit(2).await;
    let finished = enqueue(&address).await;
    let leased = worker.job(LIMIT).await;
    worker.succeed(&finished, leased.fence, LIMIT).await;
    let running = enqueue(&address).await;
    worker.job(LIMIT).await;

    let request = json!({ "sessionId": worker.session });
    for id in cluster.ids() {
        let response = eventually("the worker's node responds", LIMIT, || async {
            let response = call_json(&cluster.address(id), "WorkerService/GetWorker", request.clone()).await;
            response["recent"].is_array().then_some(response)
        })
        .await;
        assert_eq!(response["running"][0]["jobId"], running, "{response}");
        assert_eq!(response["recent"][0]["jobId"], finished, "{response}");
        assert_eq!(response["recent"][0]["attempt"]["end"], "ATTEMPT_END_SUCCEEDED");
    }

    let request = v1::GetWorkerRequest {
        session_id: worker.session.clone(),
        ..v1::GetWorkerRequest::default()
    };
    let response = cluster.client().await.get_worker(request).await.unwrap();
    assert_eq!(response.running[0].job_id, running);
}
