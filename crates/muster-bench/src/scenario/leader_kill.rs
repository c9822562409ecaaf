//! The leader-kill scenario: repeatedly kills the leader under load and measures the failover time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::upkeep::{require_spawned, until_applied};
use super::{Bench, bar, payload, to};
use crate::cluster::Cluster;
use crate::plot::{Plot, Scale};
use crate::report::Operation;

const KILLS: u32 = 5;
/// How long the enqueue load runs before the leader is killed, and again after the next leader has acknowledged a job.
const LOAD_PERIOD: Duration = Duration::from_secs(2);
/// The width of the time buckets in which acknowledgements are counted for the plot.
const BUCKET_WIDTH: Duration = Duration::from_millis(50);

/// Kills the leader repeatedly under load. Returns the failover times and failed calls, and a throughput plot of the
/// longest failover.
pub(crate) async fn run(bench: &mut Bench, cluster: Option<&mut Cluster>) -> Result<(Vec<Operation>, Plot)> {
    let cluster = require_spawned(cluster)?;
    let mut gaps = Operation::new("leader killed: longest time without an acknowledgement", "s");
    let mut failed = Operation::new("leader killed: calls that failed", "");
    let mut longest: Option<(Duration, Vec<Duration>)> = None;
    let bar = bar("killing leaders", u64::from(KILLS));
    for _ in 0..KILLS {
        let kill = kill_once(bench, cluster).await?;
        gaps.values.push(kill.gap.as_secs_f64());
        failed.values.push(f64::from(kill.failed));
        if longest.as_ref().is_none_or(|(gap, _)| kill.gap > *gap) {
            longest = Some((kill.gap, kill.acknowledged));
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    bench.reconnect(cluster.pids()).await?;
    let (_, acknowledged) = longest.context("no leader was killed")?;
    Ok((vec![gaps, failed], plot(&acknowledged)))
}

struct Kill {
    gap: Duration,
    failed: u32,
    /// The times at which calls were acknowledged, relative to the start of the load.
    acknowledged: Vec<Duration>,
}

async fn kill_once(bench: &mut Bench, cluster: &mut Cluster) -> Result<Kill> {
    let queue = bench.queue();
    let status = bench.client.cluster_status().await.context("looking up the leader")?;
    let leader = status.leader_id.context("the cluster has no leader")? as usize;
    ensure!(
        (1..=cluster.addresses.len()).contains(&leader),
        "the leader, node {leader}, was not started by this benchmark"
    );
    let stop = Arc::new(AtomicBool::new(false));
    let begin = Instant::now();
    let mut callers = JoinSet::new();
    for _ in 0..bench.args.producers() {
        let (client, stop, queue, bytes) = (
            bench.client.clone(),
            Arc::clone(&stop),
            queue.clone(),
            bench.args.payload_bytes,
        );
        callers.spawn(async move {
            let (mut acknowledged, mut failed) = (Vec::new(), 0);
            while !stop.load(Ordering::Relaxed) {
                match client
                    .enqueue_raw(payload(bytes, begin, Instant::now()), to(&queue))
                    .await
                {
                    Ok(_) => acknowledged.push(begin.elapsed()),
                    Err(_) => failed += 1,
                }
            }
            (acknowledged, failed)
        });
    }
    sleep(LOAD_PERIOD).await;
    cluster.kill(leader - 1)?;
    // The client retries until a new leader is elected. If the call's deadline passes first, the scenario fails.
    let now = Instant::now();
    let first = bench.client.enqueue_raw(payload(32, now, now), to(&queue)).await;
    first.context("waiting for an acknowledgement by the next leader")?;
    sleep(LOAD_PERIOD).await;
    stop.store(true, Ordering::Relaxed);
    let mut kill = Kill {
        gap: Duration::ZERO,
        failed: 0,
        acknowledged: Vec::new(),
    };
    while let Some(done) = callers.join_next().await {
        let (acknowledged, failed) = done.context("joining a caller")?;
        kill.acknowledged.extend(acknowledged);
        kill.failed += failed;
    }
    kill.acknowledged.sort_unstable();
    kill.gap = longest_gap(&kill.acknowledged);
    cluster.spawn(leader - 1)?;
    let status = bench
        .client
        .cluster_status()
        .await
        .context("getting the last log index")?;
    until_applied(&cluster.addresses[leader - 1], status.applied_index).await?;
    Ok(kill)
}

/// Returns the longest interval between consecutive elements of `times`, which must be sorted.
fn longest_gap(times: &[Duration]) -> Duration {
    let gaps = times.windows(2).filter_map(|pair| match pair {
        [one, next] => next.checked_sub(*one),
        _ => None,
    });
    gaps.max().unwrap_or_default()
}

fn plot(acknowledged: &[Duration]) -> Plot {
    let buckets = acknowledged
        .last()
        .map_or(0, |last| (last.as_millis() / BUCKET_WIDTH.as_millis()) as usize);
    let mut counts = vec![0.0; buckets];
    for time in acknowledged {
        // The last bucket is incomplete, so it is omitted.
        if let Some(count) = counts.get_mut((time.as_millis() / BUCKET_WIDTH.as_millis()) as usize) {
            *count += 1.0 / BUCKET_WIDTH.as_secs_f64();
        }
    }
    let points = (0..)
        .zip(counts)
        .map(|(at, rate)| (f64::from(at) * BUCKET_WIDTH.as_secs_f64(), rate));
    Plot {
        file: "leader-kill.svg",
        title: format!(
            "Acknowledged jobs per second, with the leader killed after {} s",
            LOAD_PERIOD.as_secs()
        ),
        x: Scale::Linear("s"),
        y: Scale::Linear("jobs/s"),
        series: vec![("acknowledged".to_owned(), points.collect())],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_longest_gap() {
        let times = [0, 1, 2, 900, 901].map(Duration::from_millis);
        assert_eq!(longest_gap(&times), Duration::from_millis(898));
        assert_eq!(longest_gap(&[]), Duration::ZERO);
    }

    #[test]
    fn plot_counts_acknowledgements_per_bucket() {
        let times: Vec<_> = [0, 10, 60, 170].map(Duration::from_millis).into();
        let plot = plot(&times);
        let rates: Vec<_> = plot.series[0].1.iter().map(|(_, rate)| rate.round()).collect();
        assert_eq!(rates, [40.0, 20.0, 0.0], "jobs per second");
    }
}
