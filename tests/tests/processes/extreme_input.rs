//! No request crashes a node, exceeds its memory limit or breaks other requests.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use muster_client::{Enqueue, RawJob};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_tests::{Cluster, call_json};
use serde_json::{Value, json};

const MEMORY_LIMIT: u64 = 512 << 20;

async fn limited_cluster() -> Cluster {
    // On a small disk, the default `backlog_limit` would be reached first.
    let raft = format!("memory_limit = \"{}MiB\"\nbacklog_limit = \"0B\"", MEMORY_LIMIT >> 20);
    Cluster::start_with(&format!("\n[raft]\n{raft}\n")).await
}

/// Returns the peak resident memory of a node, in bytes.
fn peak_memory(cluster: &Cluster, node: u64) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.pid(node).unwrap())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches("kB").trim().parse::<u64>().unwrap() << 10
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_with_times_after_the_year_9999_are_readable() {
    let cluster = Cluster::start().await;
    let address = cluster.address(cluster.leader().await);
    let call = |rpc, message| call_json(&address, rpc, message);
    let far = call(
        "JobService/Enqueue",
        json!({ "job": { "kind": "far", "delay": "315576000000s" } }),
    )
    .await;
    call("JobService/Enqueue", json!({ "job": { "kind": "slow" } })).await;
    let fetched = call("WorkerService/FetchJobs", json!({ "kinds": [{ "kind": "slow" }] })).await;
    let job = &fetched["jobs"][0];
    let progress = json!({ "done": 1, "total": 500_000_000_000_000_u64 });
    let note = json!({ "jobId": job["id"], "fence": job["fence"], "progress": progress });
    call("WorkerService/Heartbeat", json!({ "note": note })).await;

    let listed = call("JobService/ListJobs", json!({})).await;
    assert_eq!(listed["jobs"][0]["progress"]["done"], "1", "{listed}");
    assert_eq!(listed["jobs"][0]["expectedEnd"], Value::Null);
    assert_eq!(listed["jobs"][1]["availableAt"], "9999-12-31T23:59:59.999Z");
    let id = far["job"]["id"].as_str().unwrap();
    for command in [
        "job list",
        "job list -o json",
        &format!("job get {id}"),
        &format!("job explain {id}"),
    ] {
        cluster.muster(command).await.assert_success();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_empty_jobs_is_rejected_before_it_is_decoded() {
    let cluster = limited_cluster().await;
    let mut jobs = JobServiceClient::connect(cluster.address(1)).await.unwrap();
    let request = v1::EnqueueManyRequest {
        jobs: vec![v1::JobSpec::default(); 150_000],
        all_or_nothing: false,
    };
    let error = jobs.enqueue_many(request).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::InvalidArgument, "{error}");
    assert!(error.message().contains("when decoded"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn copies_of_an_event_stay_within_the_memory_limit() {
    let cluster = limited_cluster().await;
    let address = cluster.address(cluster.leader().await);
    let call = |rpc, message| call_json(&address, rpc, message);
    cluster.muster("tenant create other").await.assert_success();
    // Only this event can free the waiting jobs, so it is accepted although its copies need most of the job memory.
    let waiting =
        |key| json!({ "jobs": vec![json!({ "kind": "report", "waitFor": { "name": "rates", "key": key } }); 700] });
    let event = |key, bytes| json!({ "name": "rates", "key": key, "payload": { "json": "x".repeat(bytes) } });
    call("JobService/EnqueueMany", waiting("tomorrow")).await;
    let published = call("EventService/PublishEvent", event("tomorrow", 90_000)).await;
    assert!(!published.to_string().contains("MEMORY_FULL"), "{published}");

    call("EventService/PublishEvent", event("today", 1_000_000)).await;
    let enqueued = call("JobService/EnqueueMany", waiting("today")).await;
    let results = enqueued["results"].as_array().unwrap();
    assert!(results[0]["job"].is_object(), "{}", results[0]);
    assert_eq!(results[699]["error"]["reason"], "MEMORY_FULL", "{}", results[699]);

    let other = cluster.client().await.with_tenant("other").unwrap();
    other
        .enqueue_raw(RawJob::new("mail", ""), Enqueue::new())
        .await
        .unwrap();
    cluster.agree().await;
    for node in cluster.ids() {
        assert!(peak_memory(&cluster, node) < MEMORY_LIMIT);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_calls_accept_the_largest_record_number() {
    let cluster = Cluster::start().await;
    let address = cluster.address(cluster.leader().await);
    let largest = u64::MAX.to_string();
    let request = json!({ "after": largest, "oldestFirst": true });
    let listed = call_json(&address, "AuditService/ListAudit", request).await;
    assert_eq!(listed, json!({}));
    let request = json!({ "number": largest, "hash": "ab".repeat(32) });
    let verified = call_json(&address, "AuditService/VerifyAudit", request).await;
    let fault = verified["fault"].as_str().unwrap_or_default();
    assert!(fault.contains("does not match the last record"), "{verified}");
}

/// Sends raw bytes as the body of a gRPC call, and returns the response headers. It uses HTTP/1.1, because curl can
/// discard an HTTP/2 response that arrives before it has sent the whole request.
async fn grpc_headers(address: &str, rpc: &str, body: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, body).unwrap();
    let output = tokio::process::Command::new("curl")
        .args(["-sS", "-m", "90", "-i", "--http1.1"])
        .args(["-H", "content-type: application/grpc", "--data-binary"])
        .arg(format!("@{}", file.path().display()))
        .arg(format!("{address}/muster.v1.{rpc}"))
        .output();
    String::from_utf8_lossy(&output.await.unwrap().stdout).replace("%20", " ")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_grpc_requests_get_a_clear_error() {
    const UNREADABLE: [u8; 6] = [0, 0, 0, 0, 1, 255];
    let too_large = [&[0], &((20_u32 << 20) + 1).to_be_bytes()[..]].concat();
    let cluster = Cluster::start().await;
    let address = cluster.address(cluster.leader().await);
    for (rpc, body, expected) in [
        ("KindService/ListKinds", &too_large[..], "at most 20971520 bytes"),
        ("JobService/Enqueue", &too_large, "at most 20971520 bytes"),
        ("KindService/ListKinds", &UNREADABLE, "could not be decoded"),
        ("JobService/Enqueue", &UNREADABLE, "could not be decoded"),
        ("KindService/Unknown", &[0; 5], "grpc-status: 12"),
    ] {
        let headers = grpc_headers(&address, rpc, body).await;
        assert!(headers.contains(expected), "{rpc}: {headers}");
    }
}
