//! Tests the metrics that are computed at scrape time.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_client::{Backoff, Enqueue, RawJob};
use muster_tests::{Cluster, eventually};
use serde_json::json;

use super::{LONG, mail_worker, set_rule, value};

const MANUAL: &str = include_str!("../../../../docs/reference/metrics.md");
const MAIL: &str = r#"tenant="default",queue="default",kind="mail""#;

/// Scrapes a node until it reports the expected values. `MAIL` in a series is a placeholder for the labels of the kind
/// `mail`.
async fn until(cluster: &Cluster, node: u64, expected: &[(&str, u32)]) -> String {
    eventually(&format!("node {node} reports {expected:?}"), LONG, || async {
        let scrape = cluster.metrics(node).await?;
        let is_reported =
            |(series, count): &(&str, u32)| value(&scrape, &series.replace("MAIL", MAIL)) == Some(f64::from(*count));
        expected.iter().all(is_reported).then_some(scrape)
    })
    .await
}

fn families<'a>(scrape: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let lines = scrape.lines().filter_map(|line| line.strip_prefix(prefix));
    lines.filter_map(|line| line.split(' ').next()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the process metrics")]
async fn only_leader_exports_job_series_and_failover_does_not_recount() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    set_rule(&cluster, json!({ "name": "deep", "backlog": 1 })).await;
    let leader = cluster.leader().await;
    let scrape = until(&cluster, leader, &[(r#"muster_workers{state="connected"}"#, 0)]).await;
    let rows = MANUAL
        .lines()
        .filter_map(|line| line.strip_prefix('|')?.split('|').next());
    let documented: BTreeSet<_> = rows.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    assert_eq!(families(&scrape, "# TYPE "), documented);
    assert_eq!(families(&scrape, "# HELP "), documented);
    assert!(value(&scrape, r#"muster_rocksdb_memtable_bytes{database="log"}"#) > Some(0.0));
    assert!(value(&scrape, "process_resident_memory_bytes") > Some(1e6));
    assert!(value(&scrape, r#"muster_raft_fsync_duration_seconds_bucket{le="+Inf"}"#) > Some(0.0));

    let enqueue = async |kind: &str, payload: &'static str| {
        let options = Enqueue::new().backoff(Backoff::Fixed(Duration::from_millis(10)));
        client.enqueue_raw(RawJob::new(kind, payload), options).await.unwrap();
    };
    for payload in ["", "", "flaky"] {
        enqueue("mail", payload).await;
    }
    let waiting = [
        (r#"muster_kind_jobs{MAIL,state="available"}"#, 3),
        ("muster_kind_unroutable_jobs{MAIL}", 3),
        ("muster_kind_jobs_enqueued_total{MAIL}", 3),
        (r#"muster_alerts_firing{tenant="default",rule="deep"}"#, 1),
        (r#"muster_scaling_desired_workers{tenant="default",queue="default"}"#, 1),
    ];
    let scrape = until(&cluster, leader, &waiting).await;
    assert!(value(&scrape, &format!("muster_kind_oldest_wait_seconds{{{MAIL}}}")) > Some(0.0));
    let worker = mail_worker(&client);
    let done = [
        (r#"muster_kind_jobs_finished_total{MAIL,outcome="succeeded"}"#, 3),
        ("muster_kind_attempts_started_total{MAIL}", 4),
        ("muster_kind_attempts_failed_total{MAIL}", 1),
        (r#"muster_kind_wait_seconds_bucket{MAIL,le="300"}"#, 4),
        ("muster_kind_run_seconds_count{MAIL}", 4),
        (r#"muster_workers{state="connected"}"#, 1),
        (r#"muster_worker_slots{state="busy"}"#, 0),
    ];
    until(&cluster, leader, &done).await;
    worker.stop().await;
    let follower = cluster.metrics(cluster.follower().await).await.unwrap();
    assert!(follower.contains("muster_rocksdb_") && !follower.contains("muster_kind_"));

    cluster.kill(leader);
    let leader = cluster.leader().await;
    until(&cluster, leader, &[(r#"muster_workers{state="draining"}"#, 0)]).await;
    enqueue("mail", "").await;
    let counted = [
        ("muster_kind_jobs_enqueued_total{MAIL}", 1),
        ("muster_kind_attempts_started_total{MAIL}", 0),
    ];
    until(&cluster, leader, &counted).await;

    let kinds: Vec<_> = (0..249).map(|number| format!("kind-{number}")).collect();
    futures::future::join_all(kinds.iter().map(|kind| enqueue(kind, ""))).await;
    let other = r#"muster_kind_jobs{tenant="other",queue="other",kind="other",state="available"}"#;
    let scrape = until(&cluster, leader, &[(other, 50)]).await;
    assert_eq!(scrape.matches("muster_kind_jobs_enqueued_total{").count(), 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_line_and_metrics_report_the_same_tenant_memory() {
    let cluster = Cluster::start().await;
    for command in [
        "tenant create shop",
        "schedule create yearly --cron @yearly report --tenant shop",
    ] {
        cluster.muster(command).await.assert_success();
    }
    let shown = cluster.muster("tenant show shop -o json").await.assert_success().json();
    let bytes = u32::try_from(shown["memory_by_cause"]["schedules"].as_u64().unwrap()).unwrap();
    assert_eq!(shown["paced_jobs"], 0);
    assert_eq!(shown["held_ordering_keys"], 0);
    let listed = cluster
        .muster("tenant list --sort memory")
        .await
        .assert_success()
        .stdout;
    let largest = listed.lines().nth(1).unwrap();
    assert!(
        largest.starts_with("shop") && largest.contains("(schedules)"),
        "{listed}"
    );
    let expected = [
        (r#"muster_tenant_memory_bytes{tenant="shop",cause="schedules"}"#, bytes),
        (r#"muster_tenant_paced_jobs{tenant="shop"}"#, 0),
        ("muster_timer_lag_seconds", 0),
    ];
    until(&cluster, cluster.leader().await, &expected).await;
}
