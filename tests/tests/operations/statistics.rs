//! Tests job statistics and the metering of usage.

use muster_tests::{Cluster, muster};

use super::*;

const QUERY: &str = "MonitoringService/QueryStats";
const USAGE: &str = "UsageService/GetUsage";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statistics_show_failure_onset_and_cause_for_30_days() {
    let (server, node) = start().await;
    let mail = || json!({ "kind": "mail", "maxAttempts": 1 });
    node.enqueue([mail(), mail(), json!({ "kind": "report", "queue": "slow" })])
        .await;
    advance(&server, 5 * SECOND).await;
    let running = node.fetch("mail", "v1").await;
    advance(&server, 2 * SECOND).await;
    for job in &running {
        node.finish(job, None).await;
    }
    for _ in 0..2 {
        advance(&server, MINUTE).await;
        node.enqueue([mail()]).await;
        node.run("mail", Some("SmtpError")).await;
    }

    let by_kind = |since: &str| json!({ "since": since, "groupBy": ["STATS_DIMENSION_KIND"], "withPoints": true });
    let groups = list(&node.call(QUERY, by_kind("600s")).await["groups"]);
    let (mail, total) = (&groups[0], &groups[0]["total"]);
    assert_eq!(
        (&mail["kind"], &mail["failingSince"]),
        (&json!("mail"), &json!("2030-01-01T00:01:00Z"))
    );
    assert_eq!(
        (&mail["lastFailure"]["class"], &total["failureRate"]),
        (&json!("SmtpError"), &json!(0.5))
    );
    assert_eq!(
        (&total["wait"]["max"], &total["run"]["max"]),
        (&json!("5s"), &json!("2s"))
    );
    let failed: Vec<_> = list(&mail["points"])
        .iter()
        .map(|point| number(&point["failed"]))
        .collect();
    assert_eq!(failed[failed.len() - 3..], [0, 1, 1]);
    let depth = &groups[1]["depth"];
    assert_eq!(
        (number(&depth["unroutable"]), &depth["oldestWait"]),
        (1, &json!("127s"))
    );

    advance(&server, 29 * DAY).await;
    let month = node.call(QUERY, by_kind("2592000s")).await;
    assert_eq!(
        (&month["step"], number(&month["groups"][0]["total"]["enqueued"])),
        (&json!("3600s"), 4)
    );
    node.rejects(QUERY, by_kind("2592001s"), "since").await;
    node.rejects(QUERY, json!({ "from": "2031-01-01T00:00:00Z" }), "from")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_is_priced_by_day_and_outlives_its_jobs() {
    let (server, node) = start().await;
    node.rejects(
        "UsageService/SetPrices",
        json!({ "prices": { "slotHour": -1 } }),
        "0 to 1,000,000,000",
    )
    .await;
    node.call(
        "UsageService/SetPrices",
        json!({ "prices": { "currency": "EUR", "slotHour": 3600 } }),
    )
    .await;
    let mut ids = Vec::new();
    for error in [None, Some("Boom")] {
        ids = node
            .enqueue([json!({ "kind": "render", "slots": 2, "maxAttempts": 1, "payload": { "json": "12345678" } })])
            .await;
        let running = node.fetch("render", "v1").await;
        advance(&server, 3 * SECOND).await;
        node.finish(&running[0], error).await;
        advance(&server, DAY).await;
    }
    let report = node.call(USAGE, json!({})).await;
    let row = &report["rows"][0];
    assert_eq!((number(&row["jobs"]), number(&row["payloadBytes"])), (2, 20));
    let figures =
        ["slotSeconds", "cost", "costPerJob", "projectedCost"].map(|name| row[name].as_f64().unwrap().round() as u64);
    assert_eq!(figures, [12, 12, 6, 186]);
    assert_eq!(
        (
            &report["waste"][0]["cause"],
            report["waste"][0]["cost"].as_f64().map(f64::round)
        ),
        (&json!("WASTE_CAUSE_FAILED_ATTEMPTS"), Some(6.0))
    );

    advance(&server, 390 * DAY).await;
    node.enqueue([json!({ "kind": "later" })]).await;
    node.rejects("JobService/GetJob", json!({ "id": ids[0] }), "does not exist")
        .await;
    let request = json!({ "from": "2030-01-01", "to": "2030-01-31", "groupBy": ["USAGE_DIMENSION_DAY"] });
    let rows = list(&node.call(USAGE, request).await["rows"]);
    let days: Vec<_> = rows
        .iter()
        .map(|row| (row["day"].as_str().unwrap(), number(&row["attempts"])))
        .collect();
    assert_eq!(days, [("2030-01-01", 1), ("2030-01-02", 1)]);
}

/// Returns the numbers of jobs and attempts that each node has metered.
async fn metered(cluster: &Cluster, ids: &[u64]) -> Vec<(u64, u64)> {
    let mut totals = Vec::new();
    for id in ids {
        // Query from yesterday, because a new month may start during the test.
        let from = muster_core::instant_text(UNIX_EPOCH.elapsed().unwrap().as_millis() as u64 - 86_400_000);
        let total = Node(cluster.address(*id))
            .call(USAGE, json!({ "from": from[..10] }))
            .await["total"]
            .take();
        totals.push((number(&total["jobs"]), number(&total["attempts"])));
    }
    totals
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_is_exact_across_a_failover_a_restart_and_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("nodes.key").display().to_string();
    muster(&["backup", "keygen", &key], &[]).await.assert_success();
    let url = dir.path().join("backups").display().to_string();
    let tables = format!("\n[backup]\nurl = \"{url}\"\nsign_key = \"{key}\"\ninterval = \"0s\"\n");
    let mut cluster = Cluster::start_with(&tables).await;
    let work = async |cluster: &Cluster| {
        let node = Node(cluster.address(cluster.leader().await));
        // This call waits until the new cluster has activated its feature level.
        node.call("UsageService/SetPrices", json!({})).await;
        node.enqueue((0..5).map(|_| json!({ "kind": "mail" }))).await;
        node.run("mail", None).await;
    };
    work(&cluster).await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    work(&cluster).await;
    cluster.kill_all();
    cluster.start_all();
    cluster.agree().await;
    assert_eq!(metered(&cluster, &cluster.ids()).await, [(10, 10); 3]);

    cluster.muster("backup create").await.assert_success();
    cluster.kill_all();
    let mut restored = cluster.prepare_nested("restored", &tables);
    let file = restored.config_file(1).display().to_string();
    muster(&["backup", "restore", "--all-nodes", "--config", &file], &[])
        .await
        .assert_success();
    restored.start_all();
    work(&restored).await;
    restored.agree().await;
    assert_eq!(metered(&restored, &restored.ids()).await, [(15, 15); 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn csv_costs_are_rounded() {
    let (_server, node) = start().await;
    let prices = json!({ "prices": { "millionJobs": 1e6 / 3.0 } });
    node.call("UsageService/SetPrices", prices).await;
    node.enqueue([json!({ "kind": "mail" })]).await;
    let environment = [("MUSTER_ADDRESS", node.0.as_str())];
    let first_row = async || {
        let csv = muster(&["usage", "--by", "kind", "--csv"], &environment).await;
        csv.assert_success().stdout.lines().nth(1).map(str::to_owned)
    };
    let row = muster_tests::eventually("the job is metered", TIMEOUT, first_row).await;
    assert!(row.contains(",0.333333,0.333333333333,"), "{row}");
}
