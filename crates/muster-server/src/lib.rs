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
mod error;
mod files;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod logs;
mod memory;
mod metrics;
mod offline;
mod open;
mod payloads;
mod probes;
mod recording_sink;
mod run;
mod temporary;
mod test_server;

pub use args::{DevArgs, LogFormat, OutputFormat, ServerArgs};
pub use config::{MetricsTable, NodeConfig, RaftTable, ServerConfig, StoreTable};
pub use dev::dev;
pub use error::Error;
pub use logs::{Logs, start as start_logs};
/// The contents of a tenant's export, which the command line writes.
pub use muster_core::ExportRecord;
/// The valid ranges of settings, which the command line checks before it calls a server.
pub use muster_core::ranges;
pub use offline::dump::{DumpArgs, dump};
pub use offline::fsck::{FsckArgs, fsck};
pub use offline::rebuild::{RebuildArgs, rebuild};
pub use offline::recover::{Inspected, RecoverError, RecoverRequest, Recovered, inspect, recover};
pub use offline::restore::{members, restore_nodes};
pub use recording_sink::RECORD_APPLIED;
pub use run::{ADMIN_SOCKET, JoinOptions, Running, RunningNode, server, start_node};
pub use test_server::{TestServerArgs, test_server};
