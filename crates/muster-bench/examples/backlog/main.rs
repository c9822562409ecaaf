//! Fills one node with a backlog, restarts it and drains it, and prints the node's CPU time, memory and disk space for
//! each phase. Fails unless every job runs once and in order. `docs/reference/benchmarks.md` describes the method.

mod load;
mod node;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Parser;
use muster_bench::BenchArgs;
use muster_client::{Client, JobSearch, NewTenant};
use tokio::task::JoinSet;

use crate::load::{DELAY, JobType, LOOKUP_STRIDE, Outcome, Queue};
use crate::node::Node;

const QUEUES: usize = 6;
const LOOKUPS: usize = 5_000;

#[derive(Parser)]
struct Args {
    /// The muster binary
    server: PathBuf,
    /// Size of the backlog
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    jobs: u64,
    /// Job types of the six queues, repeated as necessary
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "plain,scheduled,retrying,keyed,batch,fifo"
    )]
    types: Vec<JobType>,
    /// Size of each job's random payload
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(8..))]
    payload_bytes: u32,
    /// The node's memory_limit; 0B keeps all jobs resident
    #[arg(long, default_value = "1GiB")]
    memory_limit: String,
    /// The node's backlog_limit
    #[arg(long)]
    backlog_limit: Option<String>,
    /// Number of jobs to run [default: all]
    #[arg(long)]
    drain: Option<u64>,
    /// Also measure another tenant's short queue, alternating with an empty node
    #[arg(long)]
    neighbour: bool,
}

/// Prints the cost of `work`, which consists of `count` operations.
async fn phase<T>(name: &str, node: &Node, count: usize, work: impl Future<Output = Result<T>>) -> Result<T> {
    let (started, cpu_before) = (Instant::now(), node.cpu_seconds()?);
    let result = work.await?;
    let cpu = node.cpu_seconds()? - cpu_before;
    println!(
        "{name:8} {:7.1} s, CPU {cpu:7.2} s ({:.1} µs each), peak memory {} MiB, state {} MB",
        started.elapsed().as_secs_f64(),
        cpu * 1e6 / count as f64,
        node.peak_memory_mib()?,
        node.state_bytes()? / 1_000_000
    );
    Ok(result)
}

async fn all(tasks: impl Iterator<Item = impl Future<Output = Result<()>> + Send + 'static>) -> Result<()> {
    tasks.collect::<JoinSet<_>>().join_all().await.into_iter().collect()
}

async fn look_up(client: &Client, queues: &[Arc<Queue>], per_queue: usize) -> Result<()> {
    for (round, queue) in queues.iter().cycle().take(LOOKUPS).enumerate() {
        let mut filter = JobSearch::default();
        filter.correlation_id = Some(queue.key(round * 7_919 % (per_queue / LOOKUP_STRIDE) * LOOKUP_STRIDE));
        ensure!(
            client.search(&filter).await?.jobs.len() == 1,
            "no job matches {filter:?}"
        );
    }
    Ok(())
}

/// Runs the end-to-end benchmark as another tenant, on each node in turn.
async fn compare_short_queues(nodes: [(&str, &Node); 2]) -> Result<()> {
    #[derive(Parser)]
    struct Bench {
        #[command(flatten)]
        args: BenchArgs,
    }
    for (_, node) in nodes {
        node.client().await?.create_tenant(NewTenant::new("neighbour")).await?;
    }
    for (name, node) in nodes.repeat(3) {
        let line = format!("bench life --tenant neighbour --seconds 3 --address {}", node.address);
        let report = muster_bench::measure(Bench::parse_from(line.split(' ')).args).await?;
        println!("short queue on the {name} node: {:.0} jobs/s", report.figures[0].rate);
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let backlog_limit = args.backlog_limit.map(|limit| format!("backlog_limit = '{limit}'"));
    let settings = format!(
        "memory_limit = '{}'\n{}",
        args.memory_limit,
        backlog_limit.unwrap_or_default()
    );
    let mut node = Node::start(&args.server, &settings)?;
    let (client, per_queue) = (node.client().await?, (args.jobs as usize).div_ceil(QUEUES));
    let queue = |(at, job_type): (usize, &JobType)| Arc::new(Queue::new(format!("q{at}"), *job_type, per_queue));
    let queues: Vec<_> = args.types.iter().cycle().take(QUEUES).enumerate().map(queue).collect();

    let fill = async {
        all(queues
            .iter()
            .cloned()
            .map(|queue| queue.fill(client.clone(), args.payload_bytes)))
        .await?;
        let retrying = queues
            .iter()
            .filter(|queue| queue.job_type == JobType::Retrying)
            .cloned();
        all(retrying.map(|queue| queue.work(client.clone(), Outcome::Failure, per_queue as u64))).await?;
        // The phase includes the remaining timers and compactions.
        tokio::time::sleep(DELAY).await;
        Ok(())
    };
    phase("fill", &node, per_queue * QUEUES, fill).await?;
    node.restart()?;
    let client = phase("restart", &node, 1, node.client()).await?;
    phase("lookup", &node, LOOKUPS, look_up(&client, &queues, per_queue)).await?;
    if args.neighbour {
        compare_short_queues([("full", &node), ("empty", &Node::start(&args.server, &settings)?)]).await?;
    }
    let drained = args
        .drain
        .map_or(per_queue, |jobs| per_queue.min(jobs as usize / QUEUES));
    let workers = queues
        .iter()
        .cloned()
        .map(|queue| queue.work(client.clone(), Outcome::Success, drained as u64));
    phase("drain", &node, drained * QUEUES, all(workers)).await?;
    queues.iter().try_for_each(|queue| queue.check(drained))
}
