//! The command-line arguments of `muster bench`.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};

/// What to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Enqueue throughput, with each caller waiting for one job at a time
    Enqueue,
    /// Enqueue throughput, with each caller waiting for one batch at a time
    Batch,
    /// Worker throughput while emptying a queue of no-op jobs
    Drain,
    /// End-to-end throughput, with producers and workers running concurrently
    Life,
    /// Throughput and memory use while a queue is filled to --jobs and emptied again
    Deep,
    /// Latency from enqueue to start at fixed rates (open loop)
    Start,
    /// Time to restart killed nodes with --jobs queued (requires --spawn)
    Restart,
    /// Cost of snapshot transfers and log purges with --jobs queued (requires --spawn)
    Snapshot,
    /// Backup under load, verification and restore with --jobs queued (requires --spawn); run it last, because it switches to the restored
    /// cluster
    Backup,
    /// Throughput and latency of linearizable and stale reads of one job
    Read,
    /// Start latency of a quiet tenant that shares workers with a tenant enqueueing 10, 100 and 1,000 times as many jobs
    Neighbour,
    /// Failover time when the leader is killed under load, measured five times (requires --spawn)
    LeaderKill,
    /// Time until a killed worker's jobs run on other workers, measured five times
    WorkerKill,
    /// CPU use of an idle cluster (requires --spawn or --server-pids)
    Idle,
    /// Latency and history size every --seconds while --jobs run at the last --rate with one-minute retention (requires --spawn)
    Retention,
    /// Search latency for each type of filter over --jobs finished jobs
    Search,
    /// Latency from commit to start, and relay throughput compared with the batch scenario (requires --spawn and an installed PostgreSQL)
    Outbox,
}

impl Scenario {
    /// Returns whether this is the restart, snapshot or backup scenario, which need a cluster that the benchmark starts
    /// with special settings.
    pub(crate) fn is_upkeep(self) -> bool {
        matches!(self, Self::Restart | Self::Snapshot | Self::Backup)
    }
}

/// Arguments of `muster bench`.
#[derive(Clone, Debug, Args)]
pub struct BenchArgs {
    /// Scenarios to run [default: enqueue, batch, drain and life]
    #[arg(value_enum)]
    pub scenarios: Vec<Scenario>,
    /// Address of a node; can be repeated
    #[arg(
        long,
        env = "MUSTER_ADDRESS",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:7001"
    )]
    pub address: Vec<String>,
    /// Start a temporary cluster on this machine for the benchmark
    #[arg(long)]
    pub spawn: bool,
    /// Enable TLS and API keys on the cluster started by --spawn
    #[arg(long, requires = "spawn")]
    pub secure: bool,
    /// Milliseconds to add each way between the nodes started by --spawn, 0-100
    #[arg(long, value_name = "MILLISECONDS", requires = "spawn", value_parser = clap::value_parser!(u64).range(0..=100))]
    pub peer_delay: Option<u64>,
    /// Only run proxies to these loopback ports with this delay in milliseconds, and print their ports
    #[arg(long, hide = true, num_args = 2..)]
    pub delay_proxy: Vec<u16>,
    /// Number of nodes to start with --spawn, 1-7
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=7))]
    pub nodes: u32,
    /// Directory for the data of spawned nodes and for the disk probe [default: the system's temporary directory]
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// Binary to start with --spawn [default: this binary]
    #[arg(long, hide = true)]
    pub server: Option<PathBuf>,
    /// Only enqueue this load, as a child process of the neighbour scenario
    #[arg(long, hide = true)]
    pub noisy_load: Option<String>,
    /// Process ids of the servers, for measuring their CPU time and memory; not needed with --spawn
    #[arg(long, value_delimiter = ',')]
    pub server_pids: Vec<u32>,
    /// Tenant that owns the jobs
    #[arg(long, default_value = "default")]
    pub tenant: String,
    /// Caller counts for the enqueue and read scenarios, each 1-10,000; the life scenario uses the first count of at least 64 for its
    /// producers
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 1_024], value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub callers: Vec<u32>,
    /// Number of concurrently running jobs in the drain, life and start scenarios, 1-10,000
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub workers: u32,
    /// Number of jobs that workers prefetch in addition to those running, 0-9,000
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=9_000))]
    pub prefetch: u32,
    /// Number of jobs per batch, 1-10,000
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub batch: u32,
    /// Number of callers in the batch scenario, 1-1,000
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub lanes: u32,
    /// Jobs per second of the quiet tenant in the neighbour scenario, 1-1,000; the noisy tenant enqueues up to 1,000 times as many
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub quiet: u32,
    /// Number of extra tenants to create, 0-100,000. The enqueue, batch, drain, life, deep and start scenarios spread their jobs across
    /// them; in the neighbour scenario they add 100 jobs per second in total
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=100_000))]
    pub tenants: u32,
    /// Rates for the start scenario, in jobs per second, each 1-100,000
    #[arg(long, value_delimiter = ',', default_values_t = [100, 2_000], value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub rate: Vec<u32>,
    /// Maximum number of jobs per measurement, 1-10,000,000
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub jobs: u64,
    /// Maximum duration of each measurement in seconds, 1-3,600; remaining jobs are drained afterwards
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub seconds: u64,
    /// Payload size in bytes, 32-1,048,576
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(32..=1_048_576))]
    pub payload_bytes: u32,
    /// Also write the report to this directory, as a table, JSON and SVG plots
    #[arg(long)]
    pub report: Option<PathBuf>,
    /// Print JSON instead of a table
    #[arg(long)]
    pub json: bool,
    /// Allow benchmarking a cluster on other machines; the benchmark deliberately saturates the cluster
    #[arg(long)]
    pub allow_remote: bool,
}

impl BenchArgs {
    /// Checks the constraints that clap cannot express.
    pub(crate) fn validate(&self) -> Result<()> {
        if !self.spawn && !self.allow_remote {
            for address in &self.address {
                let host = host(address).with_context(|| format!("--address {address:?} has no host"))?;
                ensure!(
                    is_loopback(host),
                    "{address} is not on this machine, and the benchmark would saturate it; pass --allow-remote to proceed"
                );
            }
        }
        let restarts = |scenario: &Scenario| scenario.is_upkeep() || *scenario == Scenario::LeaderKill;
        ensure!(
            !self.secure || !self.scenarios.iter().any(restarts),
            "--secure cannot be used with the restart, snapshot, backup or leader-kill scenarios"
        );
        Ok(())
    }

    pub(crate) fn scenarios(&self) -> Vec<Scenario> {
        if self.scenarios.is_empty() {
            vec![Scenario::Enqueue, Scenario::Batch, Scenario::Drain, Scenario::Life]
        } else {
            self.scenarios.clone()
        }
    }

    pub(crate) fn producers(&self) -> u32 {
        self.callers
            .iter()
            .copied()
            .find(|callers| *callers >= 64)
            .unwrap_or(64)
    }
}

fn host(address: &str) -> Option<&str> {
    let bare = address.split_once("://").map_or(address, |(_, bare)| bare);
    let authority = bare.split('/').next()?;
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next()?,
        None => authority.rsplit_once(':').map_or(authority, |(host, _)| host),
    };
    (!host.is_empty()).then_some(host)
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        bench: BenchArgs,
    }

    fn check(line: &str, expected: Result<(), &str>) {
        let args = Cli::try_parse_from(std::iter::once("bench").chain(line.split_whitespace()))
            .unwrap()
            .bench;
        match (args.validate(), expected) {
            (Ok(()), Ok(())) => {}
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
            (result, _) => panic!("{line}: {result:?}"),
        }
    }

    #[test]
    fn only_loopback_unless_allowed() {
        check("", Ok(()));
        check("--address localhost:7001,[::1]:7001,http://127.0.0.2:7001/", Ok(()));
        check("--address http://10.0.0.1:7001", Err("--allow-remote"));
        check("--address 127.0.0.1.example.org:7001", Err("--allow-remote"));
        check("--address http://10.0.0.1:7001 --allow-remote", Ok(()));
    }

    #[test]
    fn bounds_are_checked_while_parsing() {
        for line in [
            "--nodes 8",
            "--callers 0",
            "--callers 1,10001",
            "--rate 0",
            "--jobs 0",
            "--seconds 0",
            "--payload-bytes 8",
            "nonsense",
        ] {
            assert!(
                Cli::try_parse_from(std::iter::once("bench").chain(line.split_whitespace())).is_err(),
                "{line}"
            );
        }
    }
}
