//! The demo's command line.

use std::path::PathBuf;

use clap::Parser;

/// Run a workload on a three-node cluster, kill the leader midway, and verify that no job was lost.
#[derive(Clone, Debug, Parser)]
#[command(name = "muster-demo", version)]
pub struct Args {
    /// Directory whose text files are indexed [default: the installed Rust documentation, else /usr/share]
    pub directory: Option<PathBuf>,
    /// Maximum number of files to index
    #[arg(long, default_value_t = 4_000, value_parser = clap::value_parser!(u32).range(100..=100_000))]
    pub files: u32,
    /// Total number of concurrently running jobs across the three workers
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u32).range(3..=3_000))]
    pub slots: u32,
    /// Milliseconds that each job sleeps to simulate a slow service, which keeps the workers busy
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(0..=10_000), value_name = "MS")]
    pub think: u64,
    /// Rate limit of the limited tenant, in job starts per second
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub limit: u32,
    /// Time limit in seconds [default: none; the demo gives up only if it stops making progress]
    #[arg(long, value_parser = clap::value_parser!(u64).range(10..=3_600), value_name = "S")]
    pub max_time: Option<u64>,
    /// Cluster configuration file; the nodes' data is stored in a temporary directory
    #[arg(long, default_value = "cluster.toml", value_name = "FILE")]
    pub config: PathBuf,
    /// Path to the `muster` binary [default: next to this executable]
    #[arg(long, value_name = "FILE")]
    pub muster: Option<PathBuf>,
    /// Parent of the temporary directory [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Keep the nodes' data and logs
    #[arg(long)]
    pub keep: bool,
}
