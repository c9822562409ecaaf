//! The snapshot scenario: sends a snapshot to a lagging node under load, and measures how log purges affect latency.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use tokio::time::Instant;

use super::load::Load;
use super::{follower, require_spawned, until_applied};
use crate::cluster::Cluster;
use crate::report::Operation;
use crate::scenario::{Bench, bar};

const REPETITIONS: usize = 3;
/// The rate of the enqueue load that runs while a snapshot is transferred, in calls per second.
const RATE: u32 = 500;
/// The length of one period over which enqueue latency is measured, such as the baseline before a snapshot.
const PERIOD: Duration = Duration::from_secs(10);
/// The number of measurement periods in which enqueue latency around Raft log purges is compared with the latency at
/// other times.
const PERIODS: u32 = 18;
/// The time before and after a Raft log purge in which an enqueue call counts as affected by the purge.
const PURGE_MARGIN: Duration = Duration::from_millis(500);
/// The message that a node logs after it has built a snapshot and purged its log.
const PURGED: &str = "purged the log";
/// The number of jobs to enqueue while a follower is down. They produce more log than the nodes retain, so the follower
/// needs a snapshot.
const BEHIND: u64 = 150_000;

/// The start and end of a time interval.
type Window = (Instant, Instant);

pub(crate) async fn run(bench: &mut Bench, cluster: Option<&mut Cluster>) -> Result<Vec<Operation>> {
    let cluster = require_spawned(cluster)?;
    bench.fill(bench.args.jobs).await?;
    let p99 = |when: &str| Operation::new(&format!("p99 of enqueue at {RATE}/s, {when}"), "ms");
    let mut install = Operation::new(
        "from the start of a node until it has the snapshot and has caught up",
        "s",
    );
    let (mut before, mut during, mut after) = (
        p99("before the snapshot"),
        p99("while a snapshot is sent and installed"),
        p99("after it"),
    );
    let mut received = 0;
    for _ in 0..REPETITIONS {
        let node = follower(bench).await?;
        cluster.kill(node)?;
        let purged = purges(cluster);
        let target = bench.args.jobs + BEHIND;
        let queued = bench
            .client
            .cluster_status()
            .await
            .context("getting the cluster status")?
            .available;
        bench.fill(target.max(queued + BEHIND)).await?;
        let deadline = Instant::now() + super::RECOVERY_TIMEOUT;
        while purges(cluster) <= purged {
            ensure!(Instant::now() < deadline, "no node purged its log");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let load = Load::start(bench, RATE)?;
        tokio::time::sleep(PERIOD / 5).await;
        let quiet = Instant::now();
        tokio::time::sleep(PERIOD).await;
        let status = bench
            .client
            .cluster_status()
            .await
            .context("getting the last log index")?;
        let started = Instant::now();
        cluster.spawn(node)?;
        until_applied(&cluster.addresses[node], status.applied_index).await?;
        let finished = Instant::now();
        tokio::time::sleep(PERIOD).await;
        install.values.push((finished - started).as_secs_f64());
        before.add_p99(load.between(quiet, started)?);
        during.add_p99(load.between(started, finished)?);
        after.add_p99(load.between(finished, finished + PERIOD)?);
        load.stop().await;
        received += usize::from(cluster.log_text(node).contains("snapshot received"));
    }
    ensure!(received > 0, "no node fell far enough behind to receive a snapshot");
    let purge = purge(bench, cluster).await?;
    bench.reconnect(cluster.pids()).await?;
    Ok([vec![install, before, during, after], purge].concat())
}

/// Compares the latency of calls that were due while some node built a snapshot and purged its log with that of the
/// other calls in the same period.
async fn purge(bench: &Bench, cluster: &Cluster) -> Result<Vec<Operation>> {
    let load = Load::start(bench, 4 * RATE)?;
    let p99 = |which: &str| Operation::new(&format!("p99 of enqueue at {}/s, {which}", 4 * RATE), "ms");
    let (mut near_purge, mut others) = (
        p99("in the second around a snapshot and purge of some node"),
        p99("at all other times"),
    );
    let mut part = Operation::new("part of the time in which a node does either", "%");
    tokio::time::sleep(PERIOD / 5).await;
    let anchor = (Instant::now(), Timestamp::now());
    let bar = bar("measuring latency during log purges", PERIODS.into());
    for _ in 0..PERIODS {
        tokio::time::sleep(PERIOD).await;
        bar.inc(1);
    }
    bar.finish_and_clear();
    tokio::time::sleep(PERIOD / 5).await;
    let windows = purge_windows(cluster, anchor)?;
    ensure!(!windows.is_empty(), "no node purged its log");
    let near = |due: Instant, by: Duration| windows.iter().any(|(from, to)| due + by >= *from && due <= *to + by);
    for period in 0..PERIODS {
        let from = anchor.0 + PERIOD * period;
        let in_period = |due: Instant| (from..from + PERIOD).contains(&due);
        near_purge.add_p99(load.matching(|due| in_period(due) && near(due, PURGE_MARGIN))?);
        others.add_p99(load.matching(|due| in_period(due) && !near(due, PURGE_MARGIN))?);
        let millis = PERIOD.as_millis() as u64;
        let covered = (0..millis).map(|at| from + Duration::from_millis(at));
        let covered = covered.filter(|at| near(*at, Duration::ZERO)).count();
        part.values.push(100.0 * covered as f64 / millis as f64);
    }
    load.stop().await;
    Ok(vec![near_purge, others, part])
}

/// Reads from the nodes' log output the start and end of each Raft log purge that finished after `anchor`, which gives
/// one point in time on both the monotonic and the wall clock.
fn purge_windows(cluster: &Cluster, anchor: (Instant, Timestamp)) -> Result<Vec<Window>> {
    let mut windows = Vec::new();
    for node in 0..cluster.addresses.len() {
        let text = cluster.log_text(node);
        for line in text.lines().filter(|line| line.contains(PURGED)) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let finished: Timestamp = words.first().context("a log line has no timestamp")?.parse()?;
            let took = words.iter().find_map(|word| word.strip_prefix("took_ms="));
            let took: u64 = took.context("a purge log line has no took_ms field")?.parse()?;
            // Skip purges that finished before the anchor.
            let Ok(after) = Duration::try_from(finished.duration_since(anchor.1)) else {
                continue;
            };
            let finished = anchor.0 + after;
            windows.push((finished - Duration::from_millis(took), finished));
        }
    }
    Ok(windows)
}

fn purges(cluster: &Cluster) -> usize {
    let nodes = 0..cluster.addresses.len();
    nodes.map(|node| cluster.log_text(node).matches(PURGED).count()).sum()
}
