//! The restart scenario: kills and restarts nodes that hold a long queue.

use anyhow::{Context, Result};
use tokio::time::Instant;

use super::{follower, require_spawned, until_acknowledged, until_applied};
use crate::cluster::Cluster;
use crate::report::Operation;
use crate::scenario::Bench;

const REPETITIONS: usize = 5;

pub(crate) async fn run(bench: &mut Bench, cluster: Option<&mut Cluster>) -> Result<Vec<Operation>> {
    let cluster = require_spawned(cluster)?;
    bench.fill(bench.args.jobs).await?;
    let mut one = Operation::new("one node: from its start until it has caught up", "s");
    for _ in 0..REPETITIONS {
        let node = follower(bench).await?;
        let status = bench
            .client
            .cluster_status()
            .await
            .context("getting the last log index")?;
        cluster.kill(node)?;
        let started = Instant::now();
        cluster.spawn(node)?;
        until_applied(&cluster.addresses[node], status.applied_index).await?;
        one.values.push(started.elapsed().as_secs_f64());
    }
    let mut all = Operation::new(
        "all nodes at once: from their start until the first acknowledgement",
        "s",
    );
    for _ in 0..REPETITIONS {
        for node in 0..cluster.addresses.len() {
            cluster.kill(node)?;
        }
        let started = Instant::now();
        for node in 0..cluster.addresses.len() {
            cluster.spawn(node)?;
        }
        until_acknowledged(&cluster.addresses).await?;
        all.values.push(started.elapsed().as_secs_f64());
    }
    bench.reconnect(cluster.pids()).await?;
    Ok(vec![one, all])
}
