//! The commands of the `muster` binary: text over the public API, through the client library alone; and, for what is done
//! without a cluster (backups, recovery), over `muster-backup` and `muster-server`.
//!
//! Tables for people, `-o json` for scripts. One line on standard error says what went wrong, to what, and what to do
//! next; [`exit`] lists the exit codes.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod args;
mod backoff;
mod batches;
mod cluster;
mod command;
mod context;
mod defaults;
mod events;
pub mod exit;
mod explain;
mod failure;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod human;
mod jobs;
mod json;
mod kinds;
mod limits;
mod lines;
mod output;
mod parse;
mod queues;
mod retention;
mod schedules;
mod stats;
mod story;
mod table;
mod tenants;
mod top;
mod unique;
mod workers;
mod workflows;

use futures::future::BoxFuture;

pub use args::{Global, refuse_empty};
pub use command::{
    BackupArgs, ClusterArgs, Command, ContextArgs, HistoryArgs, JobArgs, KeyringArgs, KindArgs, LoginArgs, LogoutArgs,
    QueueArgs, TenantArgs, TlsArgs, WorkerArgs,
};

/// Runs a command and returns the process's exit code ([`exit`]).
///
/// `root` is the program's whole command line, from which `completion` makes its scripts.
pub fn run(command: Command, root: clap::Command) -> BoxFuture<'static, u8> {
    // Boxed here, so that the commands are compiled with this crate: an `async fn` is compiled with its callers.
    Box::pin(command::run(command, root))
}
