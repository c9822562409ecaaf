//! The subcommands of `muster-sim`.

mod judge;
mod run;

use std::process::ExitCode;

use crate::args::{Args, Command};

/// Runs the requested subcommand.
pub fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.command {
        Command::Judge(args) => judge::judge(&args),
        Command::Run(args) => run::run(&args),
        Command::Generate { file, calls } => judge::generate(&file, calls),
    }
}
