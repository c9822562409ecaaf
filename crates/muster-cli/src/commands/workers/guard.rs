//! The guard: a child process of `muster worker run` that does two things which the worker cannot do itself.
//!
//! - When the worker dies, even from SIGKILL, the guard's standard input closes, and it kills the running commands.
//! - A process manager may signal every process of the service. The guard receives that signal too, which tells the worker
//!   that its commands were interrupted, even if they exit with status 0.
//!
//! A request is a big-endian `i32`: the ID of a process group to watch, or its negation to release the group. The response is
//! one byte, which is 1 if a released group was running when the guard received a signal.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::{mpsc, oneshot};

/// The program name (`argv[0]`) that makes this binary run as the guard process, which kills a worker's commands if the
/// worker dies.
const NAME: &str = "muster-worker-guard";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

type Request = (i32, oneshot::Sender<bool>);

/// A worker's connection to its guard, a child process that kills the running job commands if the worker dies.
#[derive(Clone)]
pub(super) struct Guard {
    /// The requests to the guard process to watch or release a process group. Each running job command has at most two
    /// queued.
    requests: mpsc::UnboundedSender<Request>,
}

/// Returns the path of this binary. On Linux, the path stays valid if the file is replaced.
pub(super) fn own_binary() -> io::Result<PathBuf> {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() {
        Ok(link)
    } else {
        std::env::current_exe().or_else(|error| std::env::args_os().next().map(PathBuf::from).ok_or(error))
    }
}

impl Guard {
    pub(super) async fn start() -> io::Result<Self> {
        let mut child = Command::new(own_binary()?)
            .arg0(NAME)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            // In its own process group, the guard survives SIGKILL to the worker's group, and like the job commands it
            // does not receive Ctrl-C.
            .process_group(0)
            .spawn()?;
        let (Some(mut stdin), Some(mut stdout)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::Error::other("its standard streams are not connected"));
        };
        // The first response proves that the guard has installed its signal handlers.
        exchange(&mut stdin, &mut stdout, 0).await?;
        let (requests, queued) = mpsc::unbounded_channel();
        tokio::spawn(relay(child, stdin, stdout, queued));
        Ok(Self { requests })
    }

    /// Waits until the guard process has exited or stopped responding.
    pub(super) async fn lost(&self) {
        self.requests.closed().await;
    }

    pub(super) fn is_lost(&self) -> bool {
        self.requests.is_closed()
    }

    pub(super) async fn watch(&self, group: Pid) {
        // If the guard is lost, the worker is shutting down.
        let _ = self.send(group.as_raw_nonzero().get()).await;
    }

    /// Tells the guard process to stop watching a job command's process group. The response is true if the guard
    /// received a termination signal while it watched the group, which indicates that a process manager signalled the
    /// whole service.
    pub(super) fn release(&self, group: Pid) -> oneshot::Receiver<bool> {
        self.send(-group.as_raw_nonzero().get())
    }

    fn send(&self, request: i32) -> oneshot::Receiver<bool> {
        let (respond, response) = oneshot::channel();
        let _ = self.requests.send((request, respond));
        response
    }
}

async fn relay(
    mut child: Child,
    mut stdin: ChildStdin,
    mut stdout: ChildStdout,
    mut queued: mpsc::UnboundedReceiver<Request>,
) {
    while let Some((request, respond)) = tokio::select! {
        next = queued.recv() => next,
        _ = child.wait() => None,
    } {
        let Ok(response) = exchange(&mut stdin, &mut stdout, request).await else {
            // Kill the guard, because it would otherwise kill the draining commands when its input closes.
            let _ = child.start_kill();
            return;
        };
        let _ = respond.send(response);
    }
}

async fn exchange(stdin: &mut ChildStdin, stdout: &mut ChildStdout, request: i32) -> io::Result<bool> {
    stdin.write_i32(request).await?;
    Ok(tokio::time::timeout(RESPONSE_TIMEOUT, stdout.read_u8()).await?? == 1)
}

/// If this process was started as the guard of `muster worker run`, which kills the job commands when the worker dies,
/// runs the guard and returns its exit code.
///
/// Call it before starting any thread. With a single thread, a signal is always handled before a later request.
pub fn run_if_worker_guard() -> Option<ExitCode> {
    if std::env::args_os().next()? != NAME {
        return None;
    }
    let mut groups = HashMap::new();
    let Err(error) = serve(&mut groups);
    for group in groups.into_keys().filter_map(Pid::from_raw) {
        // This fails only if all processes of the group have exited.
        let _ = kill_process_group(group, Signal::KILL);
    }
    let is_expected = error.kind() == io::ErrorKind::UnexpectedEof;
    Some(if is_expected {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The guard process's main loop: watches and releases process groups on request until the worker exits. `groups`
/// records for each watched group whether the guard has received a termination signal since it started watching.
fn serve(groups: &mut HashMap<i32, bool>) -> io::Result<std::convert::Infallible> {
    let signalled = Arc::new(AtomicBool::new(false));
    for signal in [SIGTERM, SIGINT, SIGHUP] {
        signal_hook::flag::register(signal, Arc::clone(&signalled))?;
    }
    let (mut stdin, mut stdout) = (io::stdin().lock(), io::stdout().lock());
    loop {
        let mut request = [0; 4];
        stdin.read_exact(&mut request)?;
        let request = i32::from_be_bytes(request);
        if request > 0 {
            groups.insert(request, false);
        }
        if signalled.swap(false, Ordering::Relaxed) {
            for was_signalled in groups.values_mut() {
                *was_signalled = true;
            }
        }
        let response = groups.remove(&request.wrapping_neg()).unwrap_or(false);
        stdout.write_all(&[response.into()])?;
        stdout.flush()?;
    }
}
