//! The process group of a job command that `muster worker run` has started.

use std::io;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::process::Child;

use super::guard::Guard;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A job's command and all processes that it started. Dropping it kills them, which is how a lost lease or a timeout
/// stops the attempt.
pub(super) struct ProcessGroup<'a> {
    id: Pid,
    /// The connection to the guard process, which kills this group if the worker dies. `None` once the group has been
    /// killed and is no longer watched.
    guard: Option<&'a Guard>,
}

impl<'a> ProcessGroup<'a> {
    /// Registers the process group that `child` leads with the guard process, which kills the group if the worker dies.
    pub(super) async fn watch(child: &Child, guard: &'a Guard) -> io::Result<Self> {
        let id = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let id = id.ok_or_else(|| io::Error::other("it has no process ID"))?;
        let group = Self { id, guard: Some(guard) };
        guard.watch(id).await;
        Ok(group)
    }

    pub(super) fn signal(&self, signal: Signal) {
        // This fails only if all processes have already exited.
        let _ = kill_process_group(self.id, signal);
    }

    /// Waits until no process remains in the group.
    pub(super) async fn emptied(&self) {
        while test_kill_process_group(self.id).is_ok() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Kills the remaining processes. Returns true if a process manager signalled the group while it was running.
    pub(super) async fn finish(mut self) -> bool {
        self.signal(Signal::KILL);
        match self.guard.take() {
            Some(guard) => guard.release(self.id).await.unwrap_or(false),
            None => false,
        }
    }
}

impl Drop for ProcessGroup<'_> {
    fn drop(&mut self) {
        if let Some(guard) = self.guard {
            self.signal(Signal::KILL);
            drop(guard.release(self.id));
        }
    }
}
