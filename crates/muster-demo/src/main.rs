//! The demo runs a real workload on a three-node cluster and kills the leader midway. It prints a table that accounts for every job, and
//! exits with status 1 if any check fails.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod args;
mod cluster;
mod corpus;
mod jobs;
mod load;
mod measure;
mod record;
mod report;
mod run;
mod run_timeout;
mod tenants;
mod verify;
mod work;

use std::process::ExitCode;

use clap::Parser;

#[tokio::main]
async fn main() -> ExitCode {
    let args = args::Args::parse();
    let result = tokio::select! {
        result = run::run(args) => result,
        // Returning from this function kills the nodes and removes their data.
        () = muster_client::shutdown_signal() => Err(anyhow::anyhow!("interrupted")),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            muster_print::remark(format_args!("error: {error:#}"));
            ExitCode::FAILURE
        }
    }
}
