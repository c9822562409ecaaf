//! Runs one attempt of a job as a child process.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io;
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use muster_client::{Context, JobError, RawPayload};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

/// The exit code for a permanent failure: `EX_DATAERR` in `sysexits.h`.
const EXIT_PERMANENT: i32 = 65;
const RESULT_BYTES_MAX: u64 = 64 << 10;
/// Longer lines of standard error are split.
const LINE_BYTES_MAX: u64 = 4 << 10;
/// How much of the end of standard error becomes the details of a failure.
const TAIL_BYTES_MAX: usize = 8 << 10;
/// How long to keep reading after the command has exited. Only a process that left the process group can keep the pipes open.
const PIPE_TIMEOUT: Duration = Duration::from_secs(2);

/// The command that runs jobs.
pub(super) struct JobCommand {
    pub(super) program: OsString,
    pub(super) arguments: Vec<OsString>,
    /// The time between SIGTERM and SIGKILL.
    pub(super) kill_after: Duration,
}

/// The command and everything it started. Dropping it kills them, which is how a lost lease or a timeout stops the attempt.
struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    fn of(child: &Child) -> Self {
        Self(child.id().and_then(|id| Pid::from_raw(id.cast_signed())))
    }

    fn signal(&self, signal: Signal) {
        if let Some(group) = self.0 {
            // This fails only if all processes have already exited.
            let _ = kill_process_group(group, signal);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

/// What the command has written so far.
#[derive(Default)]
struct Output {
    result: Vec<u8>,
    /// The bytes of standard output that did not fit into `result`.
    excess: u64,
    stderr_tail: VecDeque<String>,
}

impl JobCommand {
    pub(super) async fn run(self: Arc<Self>, payload: RawPayload, context: Context) -> Result<Bytes, JobError> {
        let mut output = Output::default();
        let outcome = match self.execute(payload, &context, &mut output).await {
            Ok(status) => output.into_outcome(status),
            Err(error) => {
                let message = format!("could not run {}: {error}", self.program.display());
                Err(JobError::retry(message).with_class("CommandNotRun"))
            }
        };
        match &outcome {
            Ok(_) => tracing::info!("the command succeeded"),
            // The message is omitted, because it may contain data of an encrypted job.
            Err(error) => tracing::warn!(class = error.class(), "the command failed"),
        }
        outcome
    }

    async fn execute(&self, payload: RawPayload, context: &Context, output: &mut Output) -> io::Result<ExitStatus> {
        let mut child = self.spawn(&payload, context)?;
        let group = ProcessGroup::of(&child);
        let (Some(mut stdin), Some(stdout), Some(stderr)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(io::Error::other("its standard streams are not connected"));
        };
        let mut pipes = pin!(async {
            // A command that does not read its payload closes the pipe, which is not an error.
            let write = async move { drop(stdin.write_all(&payload.data).await) };
            let result = read_result(stdout, &mut output.result, &mut output.excess);
            let ((), result, log) = tokio::join!(write, result, read_log(stderr, context, &mut output.stderr_tail));
            result.and(log)
        });
        let mut exit = pin!(self.wait(&mut child, group, context));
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
            .env("MUSTER_JOB_ATTEMPT", context.attempt().to_string())
            .env("MUSTER_JOB_MAX_ATTEMPTS", context.max_attempts().to_string())
            .env("MUSTER_JOB_FENCE", context.fence().to_string())
            .env("MUSTER_JOB_CONTENT_TYPE", &payload.content_type)
            .env(
                "MUSTER_JOB_REPLAY_OF",
                context.replay_of().map(|id| id.to_string()).unwrap_or_default(),
            )
            .env("MUSTER_JOB_DEBUG", if context.is_debug() { "true" } else { "" })
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Its own group keeps Ctrl-C away from it, so that it can finish while the worker drains.
            .process_group(0)
            .spawn()
    }

    /// Waits for the command to exit, sending heartbeats and stopping it on request. Kills whatever it leaves running.
    async fn wait(&self, child: &mut Child, group: ProcessGroup, context: &Context) -> io::Result<ExitStatus> {
        let heartbeats = async {
            let Some(timeout) = context.heartbeat_timeout() else {
                return std::future::pending().await;
            };
            loop {
                context.heartbeat();
                tokio::time::sleep(timeout / 4).await;
            }
        };
        let stop = async {
            context.cancelled().await;
            group.signal(Signal::TERM);
            tokio::time::sleep(self.kill_after).await;
            group.signal(Signal::KILL);
        };
        let exit = tokio::select! {
            status = child.wait() => Some(status),
            () = stop => None,
            () = heartbeats => None,
        };
        match exit {
            Some(status) => status,
            None => child.wait().await,
        }
    }
}

/// Reads to the end even if the result is too large, so that the command never blocks on a full pipe.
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
