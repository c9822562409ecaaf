//! Tests that tenants share `backlog_limit`.

use std::time::Duration;

use muster_client::{Client, Enqueue, OrderingPolicy, RawJob, Workflow};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use muster_tests::{Cluster, RawWorker, call_json};
use serde_json::json;
use tonic::Code;
use tonic_types::StatusExt;

use super::{EVICT_ALL, LONG, wait_for_cold_jobs};

const LIMIT: usize = 1 << 20;
const PAYLOAD: usize = 10_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_at_its_backlog_share_does_not_stop_another_tenant() {
    let cluster = Cluster::start_with(&format!("{EVICT_ALL}[raft]\nbacklog_limit = \"{LIMIT}B\"\n")).await;
    cluster.muster("tenant create modest").await.assert_success();
    let address = cluster.address(cluster.leader().await);
    // The client library would retry a rejected job.
    let mut jobs = JobServiceClient::connect(address.clone()).await.unwrap();
    let job = v1::JobSpec {
        kind: "mail".into(),
        payload: Some(v1::Payload {
            data: vec![b'1'; PAYLOAD].into(),
            ..v1::Payload::default()
        }),
        ..v1::JobSpec::default()
    };
    let request = v1::EnqueueRequest { job: Some(job) };
    let mut accepted = Vec::new();
    while let Ok(response) = jobs.enqueue(request.clone()).await {
        accepted.push(response.into_inner().job.unwrap().id);
        assert!(accepted.len() * PAYLOAD < LIMIT, "no job was rejected");
    }

    // Eviction frees memory, but not the tenant's share. The first available job stays resident.
    wait_for_cold_jobs(&cluster, accepted.len() - 1).await;
    let status = jobs.enqueue(request.clone()).await.unwrap_err();
    let details = status.get_error_details();
    let info = details.error_info().unwrap();
    assert_eq!(
        (status.code(), &*info.reason),
        (Code::ResourceExhausted, "BACKLOG_FULL")
    );
    assert!(details.retry_info().is_some(), "{status:?}");
    assert_eq!(info.metadata["tenant"], "default");
    let [held, wanted, allowed, limit] =
        ["held", "wanted", "allowed", "limit"].map(|fact| info.metadata[fact].parse::<usize>().unwrap());
    assert_eq!((allowed, limit), (LIMIT / 5 * 4, LIMIT));
    assert!((held..held + wanted).contains(&allowed), "{info:?}");

    let client = cluster.client().await;
    let modest = client.with_tenant("modest").unwrap();
    let job = RawJob::new("mail", vec![b'1'; PAYLOAD]);
    modest.enqueue_raw(job, Enqueue::new()).await.unwrap();
    let mut worker = RawWorker::open(&address, "modest", "mail", LONG).await;
    worker.credit(1).await;
    let job = worker.job(LONG).await;
    assert_eq!(
        worker.succeed(&job.id, job.fence, LONG).await,
        v1::report_ack::Result::Accepted
    );

    // Cancelling a cold job makes room for another job.
    client.cancel(accepted[1].parse().unwrap()).await.unwrap();
    cluster.agree().await;
    jobs.enqueue(request.clone()).await.unwrap();

    // The backlog is full again, but a job can still finish with children that are larger than itself.
    let mut worker = RawWorker::open(&address, "default", "mail", LONG).await;
    worker.credit(1).await;
    let parent = worker.job(LONG).await;
    let succeeded = v1::Succeeded {
        children: vec![request.job.unwrap(); 3],
        ..v1::Succeeded::default()
    };
    let report = v1::AttemptReport {
        job_id: parent.id.clone(),
        fence: parent.fence,
        outcome: Some(v1::attempt_report::Outcome::Succeeded(succeeded)),
    };
    let mut workers = WorkerServiceClient::connect(address).await.unwrap();
    workers
        .report_attempt(v1::ReportAttemptRequest { report: Some(report) })
        .await
        .unwrap();
    assert_eq!(
        cluster.muster(&format!("job get {} -o json", parent.id)).await.json()["state"],
        "succeeded"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_backlog_accepts_the_workflow_retry_that_unblocks_it() {
    let cluster = Cluster::start_with(&format!("{EVICT_ALL}[raft]\nbacklog_limit = \"{LIMIT}B\"\n")).await;
    let (client, address) = (cluster.client().await, cluster.address(cluster.leader().await));
    let (job, in_order) = (
        RawJob::new("mail", vec![b'1'; PAYLOAD]),
        Enqueue::new().ordered("account", OrderingPolicy::Strict),
    );
    let workflow = Workflow::new("statement")
        .raw("send", job.clone(), in_order.clone())
        .unwrap();
    let workflow = client.run_workflow(workflow).await.unwrap().id;
    let mut worker = RawWorker::open(&address, "default", "mail", LONG).await;
    worker.credit(1).await;
    let step = worker.job(LONG).await;
    let failed = json!({ "jobId": step.id, "fence": step.fence.to_string(), "failed": { "notRetryable": true } });
    call_json(&address, "WorkerService/ReportAttempt", json!({ "report": failed })).await;

    let impatient = Client::builder().addresses([&address]).deadline(Duration::from_secs(2));
    let impatient = impatient.connect_lazy().unwrap();
    let rejected = loop {
        if let Err(error) = impatient.enqueue_raw(job.clone(), in_order.clone()).await {
            break error;
        }
    };
    assert!(rejected.to_string().contains("backlog_limit"), "{rejected}");
    assert_eq!(client.retry_workflow(workflow).await.unwrap(), 1);
}
