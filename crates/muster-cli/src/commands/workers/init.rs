//! A minimal init process, for `muster worker run` as PID 1 of a container.
//!
//! PID 1 inherits every orphaned process and must reap it. The worker cannot wait for arbitrary children without taking the exit
//! statuses of its own commands, so PID 1 runs the worker as a child.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};
use tokio::signal::unix::{SignalKind, signal};

use super::guard::own_binary;

/// Runs this command line again as a child, forwards signals to it, and reaps orphans. Returns the child's exit code, or 128 plus
/// the signal that killed it.
pub(super) async fn supervise() -> io::Result<i32> {
    let mut exited = signal(SignalKind::child())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut arguments = std::env::args_os().collect::<Vec<_>>().into_iter();
    let worker = Command::new(own_binary()?)
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        // Without its own process group, the worker would receive Ctrl-C twice and skip the drain period.
        .process_group(0)
        .spawn()?;
    let worker = Pid::from_child(&worker);
    loop {
        while let Some((pid, status)) = wait(WaitOptions::NOHANG)? {
            if pid == worker {
                return Ok(status
                    .exit_status()
                    .unwrap_or_else(|| 128 + status.terminating_signal().unwrap_or(0)));
            }
        }
        let forwarded = tokio::select! {
            _ = exited.recv() => continue,
            _ = terminate.recv() => Signal::TERM,
            _ = interrupt.recv() => Signal::INT,
            _ = hangup.recv() => Signal::HUP,
        };
        kill_process(worker, forwarded)?;
    }
}
