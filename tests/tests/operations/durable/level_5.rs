//! Tests a cluster that has not been upgraded to feature level 6.

use muster_tests::{Cluster, eventually};

use super::*;

const ADVICE: &str = "muster cluster upgrade";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_features_are_rejected_and_new_report_fields_are_ignored() {
    let mut cluster = Cluster::prepare("");
    for id in cluster.ids() {
        cluster.set_arguments(id, &["--level-max", "5"]);
    }
    cluster.start_all();
    let client = cluster.client().await;
    eventually("the cluster has reached its level", TIMEOUT, async || {
        client.upgrade_info().await.ok().filter(|info| info.level == 5)
    })
    .await;
    let node = Node(cluster.address(cluster.leader().await));

    let run = Run::begin(&node, "order").await;
    let with_hook = json!({ "kind": "order", "onFailure": { "kind": "refund" } });
    let retaining = json!({ "retainSteps": true });
    for (rpc, request) in [
        ("JobService/Enqueue", json!({ "job": with_hook })),
        (
            "JobService/SignalWithStart",
            json!({ "job": { "kind": "account", "unique": { "key": "17" } }, "name": "deposit" }),
        ),
        (
            "KindService/SetKindDefaults",
            json!({ "kind": "order", "set": retaining }),
        ),
        (
            "QueueService/SetQueueDefaults",
            json!({ "queue": "default", "set": retaining }),
        ),
        (
            "WorkerService/AmendSuspensions",
            json!({ "amendments": [run.fenced(json!({}))] }),
        ),
        ("HistoryService/WriteRecord", json!({ "record": { "kind": "command" } })),
        (
            "HistoryService/StoreRecords",
            json!({ "records": [{ "kind": "state" }] }),
        ),
        (
            "JobService/Enqueue",
            json!({ "job": { "kind": "order", "failOnTimeout": true } }),
        ),
        (
            "KindService/SetKindDefaults",
            json!({ "kind": "order", "set": { "failOnTimeout": true } }),
        ),
        (
            "LimitService/SetLimit",
            json!({ "limit": { "level": "LIMIT_LEVEL_KEY", "names": "llm", "concurrency": 1, "shared": true } }),
        ),
        (
            "TenantPatternService/PauseByPattern",
            json!({ "target": { "level": "LIMIT_LEVEL_KIND", "name": "order", "tenants": "*" } }),
        ),
        ("DeadJobService/ListDeadGroups", json!({ "tenants": "*" })),
        (
            "DeadJobService/StartRedrive",
            json!({ "jobs": { "kind": "order" }, "tenants": "*" }),
        ),
        (
            "KeyService/CreateKey",
            json!({
                "grants": [{ "tenant": "*", "role": "ROLE_PROVISIONER" }],
                "provisioning": { "prefix": "c-", "template": "default" },
            }),
        ),
        ("HistoryService/ReadRecords", json!({ "kind": "command" })),
        ("WorkerService/OpenSteps", run.fenced(json!({ "wait": "1s" }))),
        (
            "WorkerService/OpenSteps",
            run.fenced(json!({ "steps": [{ "name": "pack", "child": { "job": with_hook } }] })),
        ),
    ] {
        node.rejects(rpc, request, ADVICE).await;
    }

    run.open(&[receive("approval", 1)]).await;
    let steps = json!([{ "name": "approval", "signalNumber": 1 }]);
    let suspended = json!({ "suspended": { "steps": steps, "recheckAfter": "3600s", "linger": "1s" } });
    assert_eq!(run.report(suspended).await, "JOB_STATE_BLOCKED");
    let explained = node.call("JobService/ExplainJob", json!({ "id": run.id() })).await;
    let wait = &explained["reasons"][0]["steps"];
    assert!(wait["pending"] == 1 && wait.get("recheckAt").is_none(), "{explained}");
    node.call("JobService/SignalJob", json!({ "id": run.id(), "name": "approval" }))
        .await;
    let run = Run::next_with_signals(&node, "order").await;
    let succeeded = json!({ "succeeded": { "readSignals": read_first("approval") } });
    assert_eq!(run.report(succeeded).await, "JOB_STATE_SUCCEEDED");

    let run = Run::begin(&node, "account").await;
    run.report(json!({ "continued": { "payload": { "json": 1 } } })).await;
    let error = node.job(run.id()).await["error"].take();
    assert!(error["message"].as_str().unwrap().contains(ADVICE), "{error}");
}
