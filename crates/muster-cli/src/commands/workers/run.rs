//! `muster worker run`: a worker that runs a command for each job.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use muster_client::{Worker, shutdown_signal};
use muster_server::LogFormat;

use super::process::JobCommand;
use crate::commands::Run;
use crate::failure::Failure;
use crate::input::parse;

const ACTION: &str = "run the worker";

/// The arguments of `muster worker run`.
#[derive(Args, Debug)]
pub struct RunArgs {
    /// The kind of jobs to run
    kind: String,
    /// Run only jobs of this queue; repeat it for several queues [default: all]
    #[arg(long)]
    queue: Vec<String>,
    /// Number of commands to run at the same time
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    concurrency: u32,
    /// A label that jobs can require; repeat it for several labels
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::label)]
    label: Vec<(String, String)>,
    /// The worker's name in lists and job histories [default: worker-PID]
    #[arg(long)]
    name: Option<String>,
    /// The worker's build id, by which rollouts route jobs [default: $MUSTER_BUILD]
    #[arg(long)]
    build: Option<String>,
    /// How long to wait for running commands to finish after the worker receives SIGTERM or SIGINT
    #[arg(long, default_value = "25s", value_parser = parse::duration, value_name = "DURATION")]
    drain: Duration,
    /// Time between SIGTERM and SIGKILL when a job is cancelled
    #[arg(long, default_value = "5s", value_parser = parse::duration, value_name = "DURATION")]
    kill_after: Duration,
    /// Format of the worker's own log on standard error; RUST_LOG filters it
    #[arg(long, value_enum, default_value = "text")]
    log_format: LogFormat,
    /// The command and its arguments. They are not interpreted by a shell
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(super) async fn run(run: &Run, args: RunArgs) -> Result<(), Failure> {
    let mut words = args.command.into_iter();
    let program = words.next().unwrap_or_default();
    // Otherwise a typing error would use up the attempts of every queued job.
    if !is_executable(Path::new(&program)) {
        let message = format!(
            "the command {:?} was not found or is not executable",
            program.display().to_string()
        );
        return Err(Failure::usage(ACTION, message));
    }
    let command = Arc::new(JobCommand {
        program,
        arguments: words.collect(),
        kill_after: args.kill_after,
    });
    let mut builder = Worker::builder(&run.client)
        .concurrency(args.concurrency)
        .drain(args.drain)
        .raw_handler(args.kind, move |payload, context| {
            Arc::clone(&command).run(payload, context)
        });
    for queue in args.queue {
        builder = builder.queue(queue);
    }
    for (key, value) in args.label {
        builder = builder.label(key, value);
    }
    if let Some(name) = args.name {
        builder = builder.name(name);
    }
    if let Some(build) = args.build {
        builder = builder.build_id(build);
    }
    let failed = |error| Failure::new(ACTION, error);
    let worker = builder.build().map_err(failed)?;
    muster_server::start_logs(args.log_format, "info");
    worker.run_until(shutdown_signal()).await.map(drop).map_err(failed)
}

/// Looks for the program as a shell does.
fn is_executable(program: &Path) -> bool {
    let runs = |path: &Path| {
        path.metadata()
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    if program.components().count() > 1 {
        return runs(program);
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| runs(&dir.join(program)))
}
