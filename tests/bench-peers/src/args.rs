//! Command-line arguments.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use crate::load::Load;
use crate::system::Kind;

/// Compares Muster with other systems.
#[derive(Debug, Parser)]
pub struct Args {
    /// The muster program
    #[arg(long)]
    pub server: PathBuf,
    /// Folder into which the packages of the other systems were unpacked
    #[arg(long)]
    pub packages: PathBuf,
    /// Directory that contains the PostgreSQL server programs
    #[arg(long, env = "MUSTER_POSTGRES_BIN")]
    pub postgres: PathBuf,
    /// Directory that contains graphile.mjs and its installed npm packages
    #[arg(long)]
    pub sdks: PathBuf,
    /// Directory for report.md, report.json and throughput.svg
    #[arg(long)]
    pub report: PathBuf,
    /// Folder for the data of all systems; the sync rate of its disk is measured
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    pub dir: PathBuf,
    /// How often each system has its turn, 1-20
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=20))]
    pub rounds: u32,
    /// Time of one load in seconds, 1-60
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=60))]
    pub seconds: u64,
    /// Most jobs of one load, 1,000-1,000,000
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1_000..=1_000_000))]
    pub jobs: u64,
    /// Jobs that are queued before they are drained, 1,000-200,000
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1_000..=200_000))]
    pub queued: u64,
    /// Milliseconds to add each way between the nodes of a system, 0-50
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=50))]
    pub peer_delay: u64,
    /// Systems, in the order of the first round; default: all
    #[arg(long, value_enum, value_delimiter = ',')]
    pub only: Vec<Kind>,
}

/// The size of each benchmark job's payload, in bytes.
pub const PAYLOAD_BYTES: usize = 256;
/// The number of jobs per enqueue call in the batch benchmark.
pub const BATCH: usize = 100;
/// The number of concurrent callers that enqueue batches. Each has one batch in flight at a time.
pub const BATCH_CALLERS: usize = 8;
/// The number of workers in a benchmark. Each has its own connection.
pub const WORKERS: usize = 4;
/// The number of jobs that all workers together hold at a time, unless the scenario specifies it.
pub const SLOTS: usize = 64;

impl Args {
    pub fn delay(&self) -> Duration {
        Duration::from_millis(self.peer_delay)
    }

    pub fn systems(&self) -> Vec<Kind> {
        match self.only.is_empty() {
            true => Kind::ALL.to_vec(),
            false => self.only.clone(),
        }
    }

    /// Returns the benchmark scenarios in the order in which they run. Draining is first, so that its queue is filled
    /// before other scenarios have left data behind. Latency is measured before the saturating loads, whose flushes and
    /// compactions continue after they end.
    pub fn loads(&self) -> Vec<Load> {
        vec![
            Load::Drain,
            Load::Paced(500),
            Load::Enqueue(1),
            Load::EndToEnd(64),
            Load::EndToEnd(1_024),
            Load::Enqueue(64),
            Load::Enqueue(1_024),
            Load::Batch,
        ]
    }
}
