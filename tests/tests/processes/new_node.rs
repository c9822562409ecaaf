//! Tests calls to a node that has joined the cluster but has not received its state yet.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use muster_client::{AuditSearch, Client, NewNode};
use muster_tests::{Cluster, NodePorts, call_json, eventually};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

const LONG: Duration = Duration::from_secs(40);
const NEW_NODE: u64 = 4;

/// Forwards all connections of `listener` to `target`.
async fn relay(listener: TcpListener, target: String) {
    loop {
        let (mut from, _) = listener.accept().await.unwrap();
        let mut to = TcpStream::connect(&target).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut from, &mut to).await });
    }
}

/// Repeats a call for as long as the node is unavailable, as clients do.
async fn call(address: &str, rpc: &str, request: Value) -> Value {
    eventually("the node is available", LONG, async || {
        Some(call_json(address, rpc, request.clone()).await).filter(|response| response["code"] != "unavailable")
    })
    .await
}

/// Reports that a job's process crashed, and returns the number of crashes that the job then has.
async fn report_crash(address: &str, job: &Value) -> Value {
    let report = json!({ "jobId": job["id"], "fence": job["fence"], "failed": { "crashed": true } });
    call(address, "WorkerService/ReportAttempt", json!({ "report": report })).await;
    call(address, "JobService/GetJob", json!({ "id": job["id"] })).await["job"]["crashes"].take()
}

/// Enqueues a job whose payload exceeds the default limit, and returns the error message, if any.
async fn enqueue_large_job(address: &str) -> Value {
    let job = json!({ "kind": "large", "payload": { "data": "AAAA".repeat(400_000) } });
    call(address, "JobService/Enqueue", json!({ "job": job })).await["message"].take()
}

/// Creates a tenant, and returns the number of such calls that the audit log contains immediately afterwards.
async fn create_tenant(address: &str, reader: &Client) -> usize {
    call(
        address,
        "TenantService/CreateTenant",
        json!({ "tenant": { "name": "shop" } }),
    )
    .await;
    let search = AuditSearch {
        action: "CreateTenant".into(),
        ..AuditSearch::default()
    };
    reader.audit(&search).await.unwrap().records.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_use_the_feature_level_and_limits_of_the_cluster() {
    // The members reach the new node only through this listener, which accepts no connections at first.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dial = vec![(NEW_NODE, listener.local_addr().unwrap().to_string())];
    let dir = tempfile::Builder::new().prefix("muster-test-").tempdir().unwrap();
    let mut cluster = Cluster::prepare_in(dir.path(), &NodePorts::choose(3), "", |_| dial.clone());
    cluster.start_all();
    let leader = cluster.address(cluster.leader().await);
    let client = cluster.client().await;
    let raised = cluster.muster("tenant set default --payload-max 2MiB").await;
    raised.assert_success();
    let job = json!({ "kind": "print", "attemptTimeout": "3600s" });
    call(&leader, "JobService/Enqueue", json!({ "job": job })).await;
    let fetched = call(
        &leader,
        "WorkerService/FetchJobs",
        json!({ "kinds": [{ "kind": "print" }] }),
    )
    .await;

    let node = NewNode {
        node_id: NEW_NODE,
        ..NewNode::default()
    };
    cluster.prepare_node(NEW_NODE);
    cluster.start_joining(NEW_NODE, &client.create_join_token(&node).await.unwrap().token);
    eventually("the new node reports its status", LONG, || cluster.status(NEW_NODE)).await;

    let address = cluster.address(NEW_NODE);
    let connect = async {
        // The other calls arrive while this one waits in vain. Without a retry delay, clients move to another node.
        let error = call_json(&address, "JobService/ListJobs", json!({})).await.to_string();
        assert!(error.contains("NOT_DONE") && !error.contains("RetryInfo"), "{error}");
        tokio::spawn(relay(listener, cluster.peer(NEW_NODE)));
    };
    let (crashes, rejection, audit_records, ()) = tokio::join!(
        report_crash(&address, &fetched["jobs"][0]),
        enqueue_large_job(&address),
        create_tenant(&address, &client),
        connect
    );
    assert_eq!((crashes, rejection, audit_records), (json!(1), Value::Null, 1));
}
