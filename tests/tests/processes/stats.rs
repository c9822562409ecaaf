//! Tests job statistics and the live terminal view.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::process::Stdio;
use std::time::Duration;

use muster_client::{Client, Enqueue, RawJob, Stats};
use muster_tests::{Cluster, binary, muster};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

const HOUR: Duration = Duration::from_hours(1);
const LONG: Duration = Duration::from_mins(1);

async fn enqueue(client: &Client, queue: &str) -> muster_client::JobId {
    let options = Enqueue::new().queue(queue);
    client.enqueue_raw(RawJob::new("echo", ""), options).await.unwrap().id
}

fn sums(stats: &Stats) -> [u64; 3] {
    let sum = |of: fn(&muster_client::StatsPoint) -> u64| stats.points.iter().map(of).sum();
    [
        sum(|point| point.enqueued),
        sum(|point| point.cancelled),
        sum(|point| point.started),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_report_same_counts_even_after_restart() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let cancelled = enqueue(&client, "mail").await;
    enqueue(&client, "mail").await;
    client.cancel(cancelled).await.unwrap();
    for restarted in [false, true] {
        if restarted {
            cluster.kill_all();
            cluster.start_all();
        }
        for id in cluster.ids() {
            let stats = cluster.client_at(id).await.stats(HOUR, false).await.unwrap();
            assert_eq!(
                (stats.step, sums(&stats)),
                (Duration::from_mins(1), [2, 1, 0]),
                "node {id}"
            );
        }
    }
    let day = cluster.muster("stats -o json").await.json();
    assert_eq!(
        (
            day["step_ms"].as_u64(),
            day["points"].as_array().map(Vec::len) >= Some(144)
        ),
        (Some(600_000), true)
    );
    let other = cluster
        .muster("stats --tenant _system --since 1m")
        .await
        .assert_success();
    assert!(other.stdout.contains("enqueued              0"), "{other:?}");
    let all = cluster.muster("stats --all-tenants --stale").await.assert_success();
    assert!(all.stdout.contains("cancelled             1"), "{all:?}");
    cluster
        .muster("stats --since 31d")
        .await
        .assert_failure(&["since", "to 30 days"]);
    cluster
        .muster("stats --tenant nobody")
        .await
        .assert_failure(&["nobody"]);
}

/// Reads the output of a `muster top` process until it contains `words`.
async fn wait_for_output(top: &mut Child, words: &str) {
    let mut seen = String::new();
    let output = top.stdout.as_mut().unwrap();
    let read = async {
        let mut bytes = [0; 4096];
        while !seen.contains(words) {
            let length = output.read(&mut bytes).await.unwrap();
            assert_ne!(length, 0, "`muster top` exited");
            seen.push_str(&String::from_utf8_lossy(&bytes[..length]));
        }
    };
    let found = tokio::time::timeout(LONG, read).await;
    assert!(found.is_ok(), "{words:?} is missing: {seen}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs `script` from util-linux")]
async fn top_survives_failover_and_restores_terminal() {
    let ran = muster(&["top"], &[]).await;
    assert_eq!(ran.code, Some(2), "{ran:?}");
    ran.assert_failure(&["must be a terminal", "muster stats"]);

    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    enqueue(&client, "first-queue").await;
    let addresses: Vec<_> = cluster.ids().into_iter().map(|id| cluster.address(id)).collect();
    let line = format!("stty rows 24 cols 100; exec {} top --every 200ms", binary().display());
    let mut top = Command::new("script")
        .args(["-qec", &line, "/dev/null"])
        .env("MUSTER_ADDRESS", addresses.join(","))
        .env("TERM", "xterm")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    wait_for_output(&mut top, "first-queue").await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    enqueue(&client, "second-one").await;
    wait_for_output(&mut top, "second-one").await;
    let mut keys = top.stdin.take().unwrap();
    keys.write_all(b"q").await.unwrap();
    // This escape sequence leaves the alternate screen.
    wait_for_output(&mut top, "\u{1b}[?1049l").await;
    assert_eq!(top.wait().await.unwrap().code(), Some(0));
}
