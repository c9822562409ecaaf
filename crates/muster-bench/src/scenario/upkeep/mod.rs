//! Scenarios that measure restarts, snapshots and backups with a long queue. They kill nodes, so they require a spawned cluster.

pub(crate) mod backup;
pub(crate) mod load;
pub(crate) mod restart;
pub(crate) mod snapshot;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use muster_client::Client;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Bench, bar, payload, to};
use crate::cluster::Cluster;

/// The maximum time to wait for a node or a cluster to recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(5);
/// The number of jobs per call while filling a queue.
const BATCH: u64 = 1_000;
const FILL_CALLERS: u64 = 8;

/// Returns the TOML configuration for the restart, snapshot and backup scenarios: a backup location, and a short Raft
/// log so that purges and snapshots occur.
pub(crate) fn config_tables(dir: &std::path::Path) -> String {
    format!(
        "\n[raft]\nlog_keep_bytes = \"16MiB\"\n\n[backup]\nurl = '{}'\nunsigned = true\ninterval = \"0s\"\n",
        dir.join("backups").display()
    )
}

impl Bench {
    /// Tops up a queue that no worker serves, until `jobs` jobs are available in the cluster.
    pub(crate) async fn fill(&self, jobs: u64) -> Result<()> {
        let status = self
            .client
            .cluster_status()
            .await
            .context("getting the cluster status")?;
        let missing = jobs.saturating_sub(status.available);
        let bar = bar("filling the queue", missing);
        let left = Arc::new(std::sync::atomic::AtomicU64::new(missing));
        let mut lanes = JoinSet::new();
        for _ in 0..FILL_CALLERS {
            let (client, left, bar, bytes) = (self.client.clone(), left.clone(), bar.clone(), self.args.payload_bytes);
            lanes.spawn(async move {
                loop {
                    let take = |left: u64| (left > 0).then(|| left.saturating_sub(BATCH));
                    use std::sync::atomic::Ordering::Relaxed;
                    let Ok(before) = left.try_update(Relaxed, Relaxed, take) else {
                        return Ok::<_, anyhow::Error>(());
                    };
                    let now = Instant::now();
                    let items = (0..before.min(BATCH)).map(|_| (payload(bytes, now, now), to("bench-backlog")));
                    for result in client.enqueue_many_raw(items).await {
                        result.context("filling the queue")?;
                    }
                    bar.inc(before.min(BATCH));
                }
            });
        }
        while let Some(lane) = lanes.join_next().await {
            lane.context("joining a caller")??;
        }
        bar.finish_and_clear();
        Ok(())
    }
}

/// Returns the cluster that `--spawn` started, or an error if there is none or it has fewer than three nodes.
pub(crate) fn require_spawned(cluster: Option<&mut Cluster>) -> Result<&mut Cluster> {
    let Some(cluster) = cluster else {
        bail!("this scenario kills nodes, so it requires --spawn")
    };
    ensure!(cluster.addresses.len() >= 3, "this scenario needs at least three nodes");
    Ok(cluster)
}

/// Returns a client that is given only one node's address.
fn client_of(address: &str) -> Result<Client> {
    let builder = Client::builder().addresses([address]).deadline(Duration::from_secs(1));
    Ok(builder.connect_lazy()?)
}

/// Returns the zero-based index of a node that is not the leader.
async fn follower(bench: &Bench) -> Result<usize> {
    let leader = bench
        .client
        .cluster_status()
        .await
        .context("looking up the leader")?
        .leader_id;
    Ok(usize::from(leader == Some(1)))
}

/// Waits until a node has applied the log entry at `index`.
pub(crate) async fn until_applied(address: &str, index: u64) -> Result<()> {
    let client = client_of(address)?;
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        if let Ok(status) = client.node_status(address).await
            && status.applied_index >= index
        {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "{address} did not reach log index {index} within {RECOVERY_TIMEOUT:?}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until the cluster acknowledges an enqueue.
async fn until_acknowledged(addresses: &[String]) -> Result<()> {
    let client = Client::builder()
        .addresses(addresses)
        .deadline(RECOVERY_TIMEOUT)
        .connect_lazy()?;
    let now = Instant::now();
    let first = client.enqueue_raw(payload(32, now, now), to("bench-first")).await;
    first.map(drop).context("waiting for the first acknowledgement")
}
