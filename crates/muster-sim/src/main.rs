//! `muster-sim`: checks recorded histories and runs the simulator.

mod args;
mod command;

use std::process::ExitCode;

use clap::Parser;

/// Uses jemalloc, because the simulator's work consists mostly of small allocations.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    match command::run(args::Args::parse()) {
        Ok(code) => code,
        Err(fault) => {
            eprintln!("muster-sim: {fault:#}");
            ExitCode::from(2)
        }
    }
}
