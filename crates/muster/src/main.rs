//! The `muster` binary: the server, the development cluster, the client commands, the benchmark.

#![warn(clippy::print_stdout, clippy::print_stderr)]

#[cfg(test)]
mod manual;
#[cfg(test)]
mod reference;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use muster_cli::exit;

/// The global allocator, which RocksDB also uses. jemalloc saves a seventh of the CPU time per job and half of the
/// memory of a long queue (docs/internals/performance.md).
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("MUSTER_COMMIT"), ")");

/// Muster, a replicated cluster for background jobs
#[derive(Parser)]
#[command(name = "muster", version = VERSION, propagate_version = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one node of a cluster
    Server(muster_server::ServerArgs),
    /// Run a three-node development cluster in this process
    Dev(muster_server::DevArgs),
    /// Run a temporary cluster for tests, with a clock that the test advances
    TestServer(muster_server::TestServerArgs),
    /// Repair a stopped node
    #[command(subcommand)]
    Node(NodeCommand),
    /// Check the data directory of a stopped node for corruption
    Fsck(muster_server::FsckArgs),
    /// Show the replicated log of a stopped node
    #[command(subcommand)]
    Log(LogCommand),
    /// Benchmark a cluster
    Bench(muster_bench::BenchArgs),
    #[command(flatten)]
    Client(muster_cli::Command),
}

#[derive(Subcommand)]
enum NodeCommand {
    /// Discard the node's data, so that it copies everything from the other nodes when it next starts
    Rebuild(muster_server::RebuildArgs),
}

#[derive(Subcommand)]
enum LogCommand {
    /// Print the entries of the log
    Dump(muster_server::DumpArgs),
}

pub(crate) fn main() -> ExitCode {
    if let Some(code) = muster_cli::run_if_worker_guard() {
        return code;
    }
    let matches = muster_cli::reject_empty_values(Cli::command()).try_get_matches();
    let command = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli.command,
        Err(error) => return ExitCode::from(muster_cli::report_usage(&error)),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            muster_print::remark(format_args!("muster: cannot start threads: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let code = runtime.block_on(async {
        match command {
            Command::Server(args) => finish_server(muster_server::server(args).await),
            Command::Dev(args) => exit_immediately(muster_server::dev(args).await),
            Command::TestServer(args) => exit_immediately(muster_server::test_server(args).await),
            Command::Node(NodeCommand::Rebuild(args)) => finish_server(muster_server::rebuild(&args)),
            Command::Fsck(args) => muster_server::fsck(&args),
            Command::Log(LogCommand::Dump(args)) => muster_server::dump(&args),
            Command::Bench(args) => match muster_bench::run(args).await {
                Ok(()) => exit::OK,
                Err(error) => {
                    muster_print::remark(format_args!("muster bench: {error:#}"));
                    exit::FAILED
                }
            },
            Command::Client(command) => muster_cli::run(command, Cli::command()).await,
        }
    });
    // Some output could not be written although the command may have changed something, so the outcome is unknown to
    // the caller.
    let code = if code == exit::OK && muster_print::is_lost() {
        exit::UNKNOWN
    } else {
        code
    };
    ExitCode::from(code)
}

/// Exits while the nodes of this process are still running. Exit handlers would destroy mutexes that RocksDB's threads
/// use.
fn exit_immediately(outcome: Result<(), muster_server::Error>) -> ! {
    signal_hook::low_level::exit(i32::from(finish_server(outcome)))
}

/// Returns the exit code of a server that stopped normally, or exits the process immediately if the server failed.
///
/// A failed server skips all cleanup. After a failed write, RocksDB's threads pause for a second, and a normal exit
/// would wait for them or for a hung disk.
fn finish_server(outcome: Result<(), muster_server::Error>) -> u8 {
    match outcome {
        Ok(()) => exit::OK,
        Err(error) => {
            // Other threads keep logging until the process exits. The lock makes the error the last line of the log.
            let _stderr = std::io::stderr().lock();
            muster_print::remark(format_args!("muster: {error}"));
            signal_hook::low_level::exit(i32::from(error.exit_code()))
        }
    }
}
