//! `muster bench`: benchmarks a Muster cluster through the client library.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! Results depend heavily on the disk, so each report states the disk's sync rate and the cluster's durability guarantee. It also gives CPU
//! time per job, which varies less between machines than throughput.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod args;
mod clock;
mod cluster;
mod folder;
mod measure;
mod plot;
mod postgres;
mod probe;
pub mod process;
mod report;
mod run;
mod scenario;
mod slow_network;

pub use args::{BenchArgs, Scenario};
pub use clock::Clock;
pub use cluster::{Cluster, Setup};
pub use measure::{Quantiles, Times};
pub use muster_net::ports::free_ports;
pub use postgres::Postgres;
pub use probe::syncs_per_second;
pub use report::{Figures, Operation, Report};
pub use run::{measure, run};
pub use scenario::random_bytes;
pub use slow_network::SlowNetwork;
