//! Runs one attempt of a job as a child process.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use muster_client::{Context, JobError, RawPayload, StopReason};
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::Notify;

use super::guard::Guard;
use super::process_group::ProcessGroup;
use super::start_failures::StartFailures;

/// The exit code for a permanent failure: `EX_DATAERR` in `sysexits.h`.
const EXIT_PERMANENT: i32 = 65;
/// The maximum size of a job's result. A cluster of release 0.3 accepts only 64 KiB, and fails the job with an error
/// that names that limit.
const RESULT_BYTES_MAX: u64 = 256 << 10;
/// The maximum length of a log line read from a job command's standard error. Longer lines are split.
const LINE_BYTES_MAX: u64 = 4 << 10;
/// How many bytes from the end of a failed job command's standard error are reported as the error's details.
const TAIL_BYTES_MAX: usize = 8 << 10;
/// How long to wait for the end of a job command's output after it has exited: once before its process group is killed,
/// and once afterwards, when only a process that left the group can keep the pipes open.
const PIPE_TIMEOUT: Duration = Duration::from_secs(2);
const OUTPUT_OPEN: &str = "the result may be incomplete: a process still had standard output open 2 s after the \
    command exited; wait for that process in the command, or redirect its output";
/// How long to wait after a job command exits for a shutdown signal to reach the worker's other processes. A process
/// manager signals the processes of a service one after another.
const SIGNAL_SPREAD: Duration = Duration::from_millis(250);
/// The delay before a job runs again if this machine could not start its command.
const NOT_RUN_DELAY: Duration = Duration::from_secs(10);

/// The external command that `muster worker run` starts for each job, and the settings for stopping it.
pub(super) struct JobCommand {
    pub(super) program: OsString,
    pub(super) arguments: Vec<OsString>,
    /// The time between SIGTERM and SIGKILL when the job is cancelled.
    pub(super) kill_after_cancel: Duration,
    /// The time between SIGTERM and SIGKILL when the worker shuts down.
    pub(super) kill_after_shutdown: Duration,
    pub(super) guard: Guard,
    pub(super) start_failures: StartFailures,
    pub(super) is_shutting_down: AtomicBool,
}

enum Exit {
    /// The command exited by itself.
    Status(ExitStatus),
    /// The worker or its process manager signalled the command, so its exit status does not reflect the job's outcome.
    Interrupted,
}

/// The standard output and the end of the standard error that a job's command has written so far.
#[derive(Default)]
struct Output {
    result: Vec<u8>,
    /// The number of bytes of standard output beyond the size limit of a job's result.
    excess: u64,
    stderr_tail: VecDeque<String>,
}

impl JobCommand {
    pub(super) async fn run(self: Arc<Self>, payload: RawPayload, context: Context) -> Result<Bytes, JobError> {
        let mut output = Output::default();
        let outcome = match self.execute(payload, &context, &mut output).await {
            Ok(Exit::Status(status)) => output.into_outcome(status),
            Ok(Exit::Interrupted) => {
                tracing::info!("the command was interrupted");
                // The worker reports a cancellation instead if the job was cancelled.
                return Err(JobError::preempted());
            }
            Err(error) => Err(error),
        };
        match &outcome {
            Ok(_) => tracing::info!("the command succeeded"),
            // The message is omitted, because it may contain data of an encrypted job.
            Err(error) => tracing::warn!(class = error.class(), "the command failed"),
        }
        outcome
    }

    async fn execute(&self, payload: RawPayload, context: &Context, output: &mut Output) -> Result<Exit, JobError> {
        let not_run = |outcome: JobError, error: io::Error| {
            let message = format!("could not run {}: {error}", self.program.display());
            outcome.with_class("CommandNotRun").with_message(message)
        };
        let child = self.spawn(&payload, context).map_err(|error| match error.kind() {
            // The job's attributes do not fit into the environment.
            io::ErrorKind::InvalidInput | io::ErrorKind::ArgumentListTooLong => not_run(JobError::retry(""), error),
            // The fault is this machine's, so the job is not charged with an attempt.
            _ => {
                let message = format!("{}: {error}", self.program.display());
                self.start_failures.record(message, Instant::now());
                not_run(JobError::snooze(NOT_RUN_DELAY), error)
            }
        })?;
        self.start_failures.reset();
        let exit = self.communicate(child, payload, context, output).await;
        exit.map_err(|error| not_run(JobError::retry(""), error))
    }

    async fn communicate(
        &self,
        mut child: Child,
        payload: RawPayload,
        context: &Context,
        output: &mut Output,
    ) -> io::Result<Exit> {
        let group = ProcessGroup::watch(&child, &self.guard).await?;
        let (Some(mut stdin), Some(stdout), Some(stderr)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(io::Error::other("its standard streams are not connected"));
        };
        let stdout_closed = Notify::new();
        let mut pipes = pin!(async {
            // A command that does not read its payload closes the pipe, which is not an error.
            let write = async move { drop(stdin.write_all(&payload.data).await) };
            let result = async {
                let read = read_result(stdout, &mut output.result, &mut output.excess).await;
                stdout_closed.notify_one();
                read
            };
            let ((), result, log) = tokio::join!(write, result, read_log(stderr, context, &mut output.stderr_tail));
            result.and(log)
        });
        let mut exit = pin!(self.wait(&mut child, group, context, &stdout_closed));
        tokio::select! {
            read = &mut pipes => read.and(exit.await),
            status = &mut exit => tokio::time::timeout(PIPE_TIMEOUT, pipes).await.unwrap_or(Ok(())).and(status),
        }
    }

    fn spawn(&self, payload: &RawPayload, context: &Context) -> io::Result<Child> {
        Command::new(&self.program)
            .args(&self.arguments)
            .env("MUSTER_JOB_ID", context.job_id().to_string())
            .env("MUSTER_JOB_TENANT", context.tenant())
            .env("MUSTER_JOB_QUEUE", context.queue())
            .env("MUSTER_JOB_KIND", context.kind())
            .env("MUSTER_JOB_SCHEMA_VERSION", context.schema_version().to_string())
            .env("MUSTER_JOB_ATTEMPT", context.attempt().to_string())
            .env("MUSTER_JOB_MAX_ATTEMPTS", context.max_attempts().to_string())
            .env("MUSTER_JOB_FENCE", context.fence().to_string())
            .env("MUSTER_JOB_CONTENT_TYPE", &payload.content_type)
            .env(
                "MUSTER_JOB_REPLAY_OF",
                context.replay_of().map_or_default(|id| id.to_string()),
            )
            .env("MUSTER_JOB_DEBUG", if context.is_debug() { "true" } else { "" })
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Its own group keeps Ctrl-C away from it, so that it can finish while the worker drains.
            .process_group(0)
            .spawn()
    }

    /// Waits for a job's command to exit, while sending heartbeats for the job. Stops the command if the attempt is
    /// asked to stop, and kills any processes that it leaves behind.
    async fn wait(
        &self,
        child: &mut Child,
        group: ProcessGroup<'_>,
        context: &Context,
        stdout_closed: &Notify,
    ) -> io::Result<Exit> {
        let heartbeats = async {
            let Some(timeout) = context.heartbeat_timeout() else {
                return std::future::pending().await;
            };
            loop {
                context.heartbeat();
                tokio::time::sleep(timeout / 4).await;
            }
        };
        let exit = async {
            tokio::select! {
                biased;
                status = child.wait() => {
                    let status = status?;
                    // A filter in the process group, such as `tee`, may still be writing the result.
                    if status.success() && tokio::time::timeout(PIPE_TIMEOUT, stdout_closed.notified()).await.is_err() {
                        tracing::warn!("{OUTPUT_OPEN}");
                        context.log(OUTPUT_OPEN);
                    }
                    Ok(self.classify(status, group).await)
                }
                reason = context.cancelled() => self.stop(child, group, reason).await.map(|()| Exit::Interrupted),
            }
        };
        tokio::select! {
            exit = exit => exit,
            never = heartbeats => never,
        }
    }

    /// Sends SIGTERM to a job command's process group, and kills the processes that have not exited within the grace
    /// period for `reason`.
    async fn stop(&self, child: &mut Child, group: ProcessGroup<'_>, reason: StopReason) -> io::Result<()> {
        let kill_after = match reason {
            StopReason::Shutdown => self.kill_after_shutdown,
            _ => self.kill_after_cancel,
        };
        group.signal(Signal::TERM);
        let all_exited = async { tokio::join!(child.wait(), group.emptied()) };
        let _ = tokio::time::timeout(kill_after, all_exited).await;
        drop(group);
        child.wait().await.map(drop)
    }

    /// Decides whether a job command's exit status is the job's outcome, or whether the command was interrupted by a
    /// process manager that signalled the whole service.
    async fn classify(&self, status: ExitStatus, group: ProcessGroup<'_>) -> Exit {
        // A shell reports a child that died of a signal as 128 plus the signal.
        let signal = status.signal().or(status.code().map(|code| code - 128));
        let was_terminated = [Signal::TERM, Signal::INT, Signal::HUP]
            .iter()
            .any(|known| Some(known.as_raw()) == signal);
        let is_shutting_down = || self.is_shutting_down.load(Ordering::Relaxed);
        if was_terminated || is_shutting_down() {
            tokio::time::sleep(SIGNAL_SPREAD).await;
        }
        if group.finish().await || was_terminated && is_shutting_down() {
            Exit::Interrupted
        } else {
            Exit::Status(status)
        }
    }
}

/// Reads a job command's standard output into `result` up to the size limit, and counts the remaining bytes in
/// `excess`. Reading to the end prevents the command from blocking on a full pipe.
async fn read_result(mut stdout: impl AsyncRead + Unpin, result: &mut Vec<u8>, excess: &mut u64) -> io::Result<()> {
    (&mut stdout).take(RESULT_BYTES_MAX).read_to_end(result).await?;
    *excess = tokio::io::copy(&mut stdout, &mut tokio::io::sink()).await?;
    Ok(())
}

async fn read_log(stderr: impl AsyncRead + Unpin, context: &Context, tail: &mut VecDeque<String>) -> io::Result<()> {
    let mut stderr = BufReader::new(stderr);
    let (mut bytes, mut tail_bytes) = (Vec::new(), 0);
    while (&mut stderr).take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes).await? > 0 {
        let line = String::from_utf8_lossy(&bytes).into_owned();
        bytes.clear();
        context.log(&line);
        tail_bytes += line.len();
        tail.push_back(line);
        while tail_bytes > TAIL_BYTES_MAX && tail.len() > 1 {
            tail_bytes -= tail.pop_front().map_or(0, |line| line.len());
        }
    }
    Ok(())
}

impl Output {
    fn into_outcome(self, status: ExitStatus) -> Result<Bytes, JobError> {
        if status.success() && self.excess > 0 {
            let message = format!(
                "the command wrote {} bytes to standard output, but a result is limited to {RESULT_BYTES_MAX} bytes",
                RESULT_BYTES_MAX + self.excess
            );
            return Err(JobError::permanent(message).with_class("ResultTooLarge"));
        }
        if status.success() {
            return Ok(self.result.into());
        }
        let last_line = self
            .stderr_tail
            .iter()
            .map(|line| line.trim())
            .rfind(|line| !line.is_empty());
        let message = last_line.map_or_else(|| format!("the command failed with {status}"), str::to_owned);
        let error = match status.code() {
            Some(EXIT_PERMANENT) => JobError::permanent(message),
            _ => JobError::retry(message),
        };
        let class = status
            .code()
            .map_or_else(|| "Killed".to_owned(), |code| format!("Exit{code}"));
        Err(error
            .with_class(class)
            .with_details(self.stderr_tail.into_iter().collect::<String>()))
    }
}
