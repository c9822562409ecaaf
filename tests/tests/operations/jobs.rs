//! Tests finding jobs by key, debug mode, history quotas, and how an API key's actions are attributed and limited to
//! its tenant.

use muster_tests::{Cluster, eventually, muster};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_and_finished_jobs_are_found_by_key_and_short_id() {
    let (_server, node) = start().await;
    let ids = node
        .enqueue([
            json!({ "kind": "a", "idempotencyKey": "order-1" }),
            json!({ "kind": "b", "unique": { "key": "feed" } }),
        ])
        .await;
    node.run("a", None).await;
    for (request, id) in [
        (json!({ "idempotencyKey": "order-1" }), &ids[0]),
        (json!({ "uniqueKey": "feed" }), &ids[1]),
        (json!({ "idSuffix": ids[0][28..] }), &ids[0]),
    ] {
        let found = list(&node.call("MonitoringService/FindJobs", request).await["jobs"]);
        assert_eq!(
            found.iter().map(|job| job["id"].as_str().unwrap()).collect::<Vec<_>>(),
            [id]
        );
    }
    node.rejects("MonitoringService/FindJobs", json!({ "idSuffix": "xyz" }), "id_suffix")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn debug_mode_reaches_the_worker_and_retains_the_job_longer() {
    let (server, node) = start().await;
    node.call(
        "MonitoringService/SetDebug",
        json!({ "kind": "mail", "duration": "60s" }),
    )
    .await;
    let mut ids = Vec::new();
    for expected in [json!("true"), Value::Null] {
        ids.extend(node.enqueue([json!({ "kind": "mail" })]).await);
        assert_eq!(node.run("mail", None).await[0]["metadata"]["muster-debug"], expected);
        advance(&server, MINUTE).await;
    }
    advance(&server, 3 * DAY).await;
    node.job(&ids[0]).await;
    node.rejects("JobService/GetJob", json!({ "id": ids[1] }), "does not exist")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_quota_removes_oldest_and_oversized_jobs() {
    let (_server, node) = start().await;
    node.rejects(
        "UsageService/SetHistoryQuota",
        json!({ "name": "default", "bytesMax": 5 }),
        "bytes_max is 5",
    )
    .await;
    let mut ids = Vec::new();
    for size in [20_000, 20_000, 20_000, 20_000, 20_000, 70_000] {
        ids.extend(
            node.enqueue([json!({ "kind": "big", "payload": { "json": "x".repeat(size) } })])
                .await,
        );
        node.run("big", None).await;
    }
    node.call(
        "UsageService/SetHistoryQuota",
        json!({ "name": "default", "bytesMax": 65_536 }),
    )
    .await;
    let retained = eventually("the history is within its quota", TIMEOUT, async || {
        Some(list(&node.call("JobService/ListJobs", json!({})).await["jobs"])).filter(|jobs| jobs.len() <= 3)
    });
    let retained = retained.await;
    assert_eq!(
        retained
            .iter()
            .rev()
            .map(|job| job["id"].as_str().unwrap())
            .collect::<Vec<_>>(),
        ids[2..5]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_key_actions_are_attributed_and_limited_to_its_tenant() {
    let cluster = Cluster::start().await;
    let (node, address) = (Node(cluster.address(1)), cluster.address(1));
    node.call(
        "AlertService/SetAlertRule",
        json!({ "rule": { "name": "theirs", "backlog": 9 } }),
    )
    .await;
    node.enqueue([json!({ "kind": "theirs" })]).await;
    cluster.muster("tenant create shop").await.assert_success();
    let created = cluster
        .muster("key create --tenant shop --role tenant-admin --name checkout")
        .await
        .assert_success();
    let environment = [("MUSTER_ADDRESS", &*address), ("MUSTER_KEY", created.stdout.trim())];
    let run = async |line: &str| muster(&line.split(' ').collect::<Vec<_>>(), &environment).await;

    let id = run("job enqueue mail").await.assert_success().stdout.trim().to_owned();
    assert!(
        run(&format!("job get {id}"))
            .await
            .assert_success()
            .stdout
            .contains("checkout")
    );
    run("queue pause default").await.assert_success();
    assert!(run("queue list").await.assert_success().stdout.contains("checkout"));
    for line in ["stats --by kind", "usage", "alert list"] {
        assert!(!run(line).await.assert_success().stdout.contains("theirs"), "{line}");
        assert!(
            cluster
                .muster(&format!("{line} --all-tenants"))
                .await
                .assert_success()
                .stdout
                .contains("theirs"),
            "{line}"
        );
        run(&format!("{line} --all-tenants")).await.assert_failure(&["right"]);
    }
    run("rollout promote --kind mail --all-tenants")
        .await
        .assert_failure(&["right"]);
    run("usage set-prices --slot-hour 1").await.assert_failure(&["right"]);
}

/// Runs four jobs that together exceed the smallest history quota, sets that quota, and waits until it has deleted the
/// first of them.
async fn exceed_history_quota(node: &Node) {
    let mut ids = Vec::new();
    for _ in 0..4 {
        let job = json!({ "kind": "big", "payload": { "json": "x".repeat(30_000) } });
        ids.extend(node.enqueue([job]).await);
        node.run("big", None).await;
    }
    node.call(
        "UsageService/SetHistoryQuota",
        json!({ "name": "default", "bytesMax": 65_536 }),
    )
    .await;
    eventually("the quota has deleted the oldest job", TIMEOUT, async || {
        let jobs = list(&node.call("JobService/ListJobs", json!({})).await["jobs"]);
        jobs.iter().all(|job| job["id"] != ids[0].as_str()).then_some(())
    })
    .await;
}

/// Opens a batch with this many dead jobs and seals it. Returns the batch's id and the ids of its jobs.
async fn failed_batch(node: &Node, jobs: usize) -> (Value, Vec<String>) {
    let batch = node.call("BatchService/OpenBatch", json!({})).await["id"].take();
    let ids = node
        .enqueue(vec![json!({ "kind": "item", "batch": batch, "maxAttempts": 1 }); jobs])
        .await;
    node.call("BatchService/SealBatch", json!({ "id": batch })).await;
    assert_eq!(node.run("item", Some("Broken")).await.len(), jobs);
    (batch, ids)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_quota_retains_jobs_that_a_retry_needs() {
    let (_server, node) = start().await;
    let steps = json!({ "jobs": [
        { "name": "first", "job": { "kind": "first" } },
        { "name": "second", "job": { "kind": "second", "maxAttempts": 1 } },
    ] });
    let workflow = node.call("WorkflowService/RunWorkflow", steps).await["id"].take();
    assert_eq!(node.run("first", None).await.len(), 1);
    let (batch, dead) = failed_batch(&node, 1).await;
    exceed_history_quota(&node).await;

    node.job(&dead[0]).await;
    let retried = node.call("BatchService/RetryBatch", json!({ "id": batch })).await;
    assert_eq!(number(&retried["jobs"]), 1);
    node.run("second", Some("Broken")).await;
    let retried = node
        .call("WorkflowService/RetryWorkflow", json!({ "id": workflow }))
        .await;
    assert_eq!(number(&retried["jobs"]), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_quota_records_deletions_in_the_audit_log() {
    let (_server, node) = start().await;
    exceed_history_quota(&node).await;
    let log = muster(&["audit", "list"], &[("MUSTER_ADDRESS", node.0.as_str())])
        .await
        .assert_success();
    assert!(log.stdout.contains("EnforceHistoryQuota"), "{}", log.stdout);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_show_reports_the_last_deletion_of_the_history_quota() {
    let (_server, node) = start().await;
    let environment = [("MUSTER_ADDRESS", node.0.as_str())];
    let as_json = ["tenant", "show", "default", "-o", "json"];
    let shown = muster(&as_json, &environment).await.assert_success().json();
    assert_eq!(shown.get("history_quota"), Some(&Value::Null), "{shown}");

    exceed_history_quota(&node).await;
    let shown = muster(&as_json, &environment).await.assert_success().json();
    assert_eq!(shown["history_quota"]["bytes_max"], 65_536, "{shown}");
    assert!(shown["history_quota"]["last_deletion_at"].is_string(), "{shown}");
    let page = muster(&as_json[..3], &environment).await.assert_success().stdout;
    assert!(page.contains("last recorded deletion"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_retry_does_not_count_purged_jobs() {
    let (_server, node) = start().await;
    let (batch, _) = failed_batch(&node, 2).await;
    muster(&["history", "purge", "--all"], &[("MUSTER_ADDRESS", node.0.as_str())])
        .await
        .assert_success();
    let retried = node.call("BatchService/RetryBatch", json!({ "id": batch })).await;
    assert_eq!(number(&retried["jobs"]), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn debug_retention_is_not_metered() {
    let (server, node) = start().await;
    node.call(
        "MonitoringService/SetDebug",
        json!({ "kind": "mail", "duration": "60s" }),
    )
    .await;
    node.enqueue([json!({ "kind": "mail", "payload": { "json": "x".repeat(1_000) } })])
        .await;
    assert_eq!(node.run("mail", None).await[0]["metadata"]["muster-debug"], "true");
    advance(&server, 2 * MINUTE).await;
    let usage = node.call("UsageService/GetUsage", json!({})).await;
    // The default retention is one day, and that of debug mode is seven.
    let stored = usage["total"]["storedByteDays"].as_f64().unwrap();
    assert!((1_000.0..2_000.0).contains(&stored), "{usage}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_jobs_of_a_batch_cannot_exceed_twice_the_history_quota() {
    let (_server, node) = start().await;
    let batch = node.call("BatchService/OpenBatch", json!({})).await["id"].take();
    let job = json!({ "kind": "item", "batch": batch, "maxAttempts": 1, "payload": { "json": "x".repeat(30_000) } });
    node.enqueue(vec![job; 6]).await;
    assert_eq!(node.run("item", Some("Broken")).await.len(), 6);
    let quota = json!({ "name": "default", "bytesMax": 65_536 });
    node.call("UsageService/SetHistoryQuota", quota).await;
    eventually("four of the six jobs remain", TIMEOUT, async || {
        let jobs = list(&node.call("JobService/ListJobs", json!({})).await["jobs"]);
        (jobs.len() == 4).then_some(())
    })
    .await;
}
