//! The client commands of the `muster` binary. They use the public API through the client library. Commands that work without a running
//! cluster, such as restore and recovery, call `muster-object-storage` and `muster-server` directly.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! Results are printed as tables, or as JSON with `-o json`. An error is one line on standard error that gives the action, the cause and a
//! hint; [`exit`] lists the exit codes.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod commands;
pub mod exit;
mod failure;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod input;
mod output;
mod top;
mod views;

use futures::future::BoxFuture;

pub use crate::commands::workers::guard::run_if_worker_guard;
pub use crate::commands::{
    BackupArgs, ClusterArgs, Command, ContextArgs, HistoryArgs, JobArgs, KeyringArgs, KindArgs, LoginArgs, LogoutArgs,
    QueueArgs, TenantArgs, TlsArgs, WorkerArgs,
};
pub use crate::failure::report_usage;
pub use crate::input::global::{Global, reject_empty_values};

/// Runs a command and returns the process exit code ([`exit`]).
///
/// `root` is the binary's complete command definition, from which `completion` generates its scripts.
pub fn run(command: Command, root: clap::Command) -> BoxFuture<'static, u8> {
    // Boxed here, so that the commands are compiled with this crate: an `async fn` is compiled with its callers.
    Box::pin(commands::run(command, root))
}
