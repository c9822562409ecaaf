//! `muster worker run`: a worker that runs a command for each job.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use muster_client::{Worker, shutdown_signal};
use muster_server::LogFormat;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

use super::guard::Guard;
use super::log::Log;
use super::process::JobCommand;
use super::start_failures::StartFailures;
use super::{init, program};
use crate::commands::Run;
use crate::exit;
use crate::failure::Failure;
use crate::input::parse;

const ACTION: &str = "run the worker";
const KILL_AFTER_CANCEL: Duration = Duration::from_secs(5);
/// The default time between SIGTERM and SIGKILL for job commands when the worker shuts down. With the default drain
/// period, the worker then exits within the 30 seconds that Kubernetes allows.
const KILL_AFTER_SHUTDOWN: Duration = Duration::from_secs(2);
/// The time allowed for a job command to exit after SIGKILL.
const KILL_TIME: Duration = Duration::from_millis(500);
/// How long the worker waits at exit for its queued log lines to be written.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The time allowed for the shell that tests whether SIGHUP is ignored.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// How long to wait for running commands to finish after the worker receives SIGTERM, SIGINT or SIGHUP
    #[arg(long, default_value = "25s", value_parser = parse::duration, value_name = "DURATION")]
    drain: Duration,
    /// Time between SIGTERM and SIGKILL when the worker stops a command [default: 5s for a cancelled job, 2s at shutdown]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    kill_after: Option<Duration>,
    /// How long the worker keeps its jobs after its connection breaks, in effect at most 10s; the jobs of a killed worker wait as long
    #[arg(long, default_value = "5s", value_parser = parse::duration, value_name = "DURATION")]
    reconnect_grace: Duration,
    /// Serve the health checks /live and /ready over HTTP on this address
    #[arg(long, value_name = "HOST:PORT")]
    health_address: Option<String>,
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
    program::check(Path::new(&program)).map_err(|message| Failure::usage(ACTION, message))?;
    let not_started = |error| Failure::local(ACTION, format!("cannot start a helper process: {error}"), exit::FAILED);
    if std::process::id() == 1 {
        // The worker has printed its own errors.
        std::process::exit(init::supervise().await.map_err(not_started)?);
    }
    let command = Arc::new(JobCommand {
        program,
        arguments: words.collect(),
        kill_after_cancel: args.kill_after.unwrap_or(KILL_AFTER_CANCEL),
        kill_after_shutdown: args.kill_after.unwrap_or(KILL_AFTER_SHUTDOWN),
        guard: Guard::start().await.map_err(not_started)?,
        start_failures: StartFailures::default(),
        is_shutting_down: AtomicBool::new(false),
    });
    let handler = Arc::clone(&command);
    let mut builder = Worker::builder(&run.client)
        .concurrency(args.concurrency)
        .drain(args.drain)
        .reconnect_grace(args.reconnect_grace)
        .stop_grace(command.kill_after_shutdown.saturating_add(KILL_TIME))
        .raw_handler(args.kind, move |payload, context| {
            Arc::clone(&handler).run(payload, context)
        });
    if let Some(address) = args.health_address {
        builder = builder.health_address(address);
    }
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
    let worker = builder.build().map_err(|error| Failure::new(ACTION, error))?;
    let log = Log::start(args.log_format)
        .map_err(|error| Failure::local(ACTION, format!("cannot start the log thread: {error}"), exit::FAILED))?;
    if let Err(failure) = work(worker, command).await {
        // The caller would print the failure directly to standard error, which may block indefinitely.
        log.push(&muster_print::escape(&failure.render(run.output.format)));
        log.wait_until_written(LOG_FLUSH_TIMEOUT);
        std::process::exit(i32::from(failure.exit_code()));
    }
    log.wait_until_written(LOG_FLUSH_TIMEOUT);
    Ok(())
}

async fn work(worker: Worker, command: Arc<JobCommand>) -> Result<(), Failure> {
    let stopped = worker.run_until(shutdown(Arc::clone(&command))).await;
    stopped.map_err(|error| Failure::new(ACTION, error))?;
    if command.guard.is_lost() {
        let message = "the worker shut down because its process muster-worker-guard exited or stopped responding";
        return Err(Failure::local(ACTION, message, exit::FAILED));
    }
    if let Some(error) = command.start_failures.fatal_error() {
        let message = format!("the worker shut down because it cannot start its command {error}");
        return Err(Failure::local(ACTION, message, exit::FAILED));
    }
    Ok(())
}

async fn shutdown(command: Arc<JobCommand>) {
    // Run the signal listener as a task, so that it keeps counting signals if the shutdown has another cause.
    let terminate = tokio::spawn(shutdown_signal());
    tokio::select! {
        _ = terminate => {}
        () = hangup() => {}
        () = command.guard.lost() => {}
        () = command.start_failures.wait_until_fatal() => {}
    }
    command.is_shutting_down.store(true, Ordering::Relaxed);
}

/// Waits for SIGHUP, unless the worker was started to ignore it, as with `nohup`.
async fn hangup() {
    if !is_hangup_ignored().await
        && let Ok(mut hangups) = signal(SignalKind::hangup())
    {
        hangups.recv().await;
    } else {
        std::future::pending::<()>().await;
    }
}

async fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    if let Some(mask) = status.lines().find_map(|line| line.strip_prefix("SigIgn:")) {
        // SIGHUP is the lowest bit of the mask.
        return u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 1);
    }
    // `sigaction` needs unsafe code. A child inherits ignored signals, so this shell survives only if SIGHUP is ignored.
    let probe = Command::new("/bin/sh")
        .args(["-c", "kill -HUP $$"])
        .kill_on_drop(true)
        .status();
    matches!(tokio::time::timeout(PROBE_TIMEOUT, probe).await, Ok(Ok(status)) if status.success())
}
