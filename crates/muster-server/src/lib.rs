//! Runs a node as a process: reads `cluster.toml`, connects the store, Raft, the node runtime, the API and metrics, and
//! handles shutdown.
//!
//! This crate is internal to Muster and has no stable API.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod addresses;
mod args;
mod certificates;
mod config;
mod dev;
#[cfg(test)]
mod documented;
mod dump;
mod error;
mod files;
mod fsck;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod logs;
mod memory;
mod metrics;
mod open;
mod payloads;
mod probes;
mod process_metrics;
mod rebuild;
mod recorder;
mod recording_sink;
mod recover;
mod restore;
mod run;
mod series;
mod test_server;

pub use args::{DevArgs, LogFormat, OutputFormat, ServerArgs};
pub use config::{MetricsTable, NodeConfig, RaftTable, ServerConfig, StoreTable};
pub use dev::dev;
pub use dump::{DumpArgs, dump};
pub use error::Error;
pub use fsck::{FsckArgs, fsck};
pub use logs::{Logs, start as start_logs};
/// The contents of a tenant's export, which the command line writes.
pub use muster_core::ExportRecord;
/// Ranges of settings, for a command line that names them before it asks a server.
pub use muster_core::ranges;
pub use rebuild::{RebuildArgs, rebuild};
pub use recording_sink::RECORD_APPLIED;
pub use recover::{Inspected, RecoverError, RecoverRequest, Recovered, inspect, recover};
pub use restore::{members, restore_nodes};
pub use run::{ADMIN_SOCKET, Entry, Running, RunningNode, server, start_node};
pub use test_server::{TestServerArgs, test_server};
