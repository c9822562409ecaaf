//! The backup scenario: backups under load, followed by verification and restore.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use tokio::time::Instant;

use super::load::Load;
use super::{require_spawned, until_acknowledged};
use crate::cluster::Cluster;
use crate::report::Operation;
use crate::scenario::Bench;

const REPETITIONS: usize = 3;
/// The rate of the enqueue load that runs before, during and after each backup, in calls per second.
const RATE: u32 = 500;
/// How long enqueue latency is measured before and after each backup, as a baseline.
const BASELINE_PERIOD: Duration = Duration::from_secs(10);
const MIB: f64 = 1_048_576.0;

pub(crate) async fn run(bench: &mut Bench, cluster: Option<&mut Cluster>) -> Result<Vec<Operation>> {
    let cluster = require_spawned(cluster)?;
    bench.fill(bench.args.jobs).await?;
    let p99 = |when: &str| Operation::new(&format!("p99 of enqueue at {RATE}/s, {when}"), "ms");
    let (mut before, mut during, mut after) = (p99("before a backup"), p99("while a backup is made"), p99("after it"));
    let mut took = Operation::new(
        "a backup, from the call to the answer (the first sends everything)",
        "s",
    );
    let mut size = Operation::new("size of a backup", "MiB");
    let mut sent = Operation::new("of which sent", "MiB");
    let load = Load::start(bench, RATE)?;
    for _ in 0..REPETITIONS {
        tokio::time::sleep(BASELINE_PERIOD / 5).await;
        let quiet = Instant::now();
        tokio::time::sleep(BASELINE_PERIOD).await;
        let started = Instant::now();
        let backup = bench.client.create_backup(|_| ()).await.context("creating a backup")?;
        let finished = Instant::now();
        tokio::time::sleep(BASELINE_PERIOD).await;
        took.values.push((finished - started).as_secs_f64());
        size.values.push(backup.bytes as f64 / MIB);
        sent.values.push(backup.new_bytes as f64 / MIB);
        before.add_p99(load.between(quiet, started)?);
        during.add_p99(load.between(started, finished)?);
        after.add_p99(load.between(finished, finished + BASELINE_PERIOD)?);
    }
    load.stop().await;
    let status = bench
        .client
        .cluster_status()
        .await
        .context("getting the last log index")?;
    let deadline = Instant::now() + super::RECOVERY_TIMEOUT;
    loop {
        let archive = bench
            .client
            .backup_status()
            .await
            .context("getting the archive status")?
            .archive;
        if archive.is_some_and(|archive| archive.archived_index >= status.applied_index) {
            break;
        }
        ensure!(
            Instant::now() < deadline,
            "timed out waiting for the log to be archived"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let mut verify = Operation::new("muster backup verify", "s");
    let mut restore = Operation::new("muster backup restore of one node", "s");
    let mut serve = Operation::new("restored nodes: from their start until the first acknowledgement", "s");
    // In practice each machine restores its own directory in parallel, so the time for one node is representative.
    for time in 0..REPETITIONS {
        verify
            .values
            .push(muster(cluster, &["backup", "verify"], &cluster.config()).await?);
        let config = cluster.restored_config(time)?;
        restore
            .values
            .push(muster(cluster, &["backup", "restore", "--node", "1"], &config).await?);
    }
    let config = cluster.restored_config(REPETITIONS)?;
    muster(cluster, &["backup", "restore", "--all-nodes"], &config).await?;
    cluster.switch_to(&config)?;
    let started = Instant::now();
    for node in 0..cluster.addresses.len() {
        cluster.spawn(node)?;
    }
    until_acknowledged(&cluster.addresses).await?;
    serve.values.push(started.elapsed().as_secs_f64());
    bench.reconnect(cluster.pids()).await?;
    Ok(vec![took, size, sent, before, during, after, verify, restore, serve])
}

/// Runs a `muster` command with the configuration file `config`, and returns its duration in seconds.
async fn muster(cluster: &Cluster, arguments: &[&str], config: &std::path::Path) -> Result<f64> {
    let started = Instant::now();
    let output = Command::new(cluster.server())
        .args(arguments)
        .arg("--config")
        .arg(config)
        .args(["-o", "json"])
        .output()
        .await
        .context("running muster")?;
    let took = started.elapsed().as_secs_f64();
    ensure!(
        output.status.success(),
        "muster {}: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(took)
}
