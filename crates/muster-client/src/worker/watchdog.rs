//! Detects that the handlers' runtime is blocked, by spawning empty tasks on it.

use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_millis(250);
/// The number of consecutive checks without progress after which the handlers' Tokio runtime counts as blocked.
/// Counting checks instead of time keeps a pause of the whole process from looking like a blocked runtime.
const MISSED_MAX: u32 = 8;

pub(super) struct Watchdog {
    runtime: Handle,
    probe: Option<JoinHandle<()>>,
    /// The total number of attempts that the worker had started at the last check. An increase shows that the handlers'
    /// runtime is making progress.
    started: u64,
    missed: u32,
    due_at: Instant,
}

impl Watchdog {
    pub(super) fn new(runtime: Handle) -> Self {
        Self {
            runtime,
            probe: None,
            started: 0,
            missed: 0,
            due_at: Instant::now(),
        }
    }

    /// Returns the time of the next check of whether the handlers' runtime is blocked.
    pub(super) fn due_at(&self) -> Instant {
        self.due_at
    }

    /// Spawns an empty probe task on the handlers' runtime, and returns true if that runtime has made no progress for
    /// several checks. A runtime that still starts attempts is only busy, even if the probe is waiting behind them.
    pub(super) fn check(&mut self, now: Instant, started: u64) -> bool {
        self.due_at = now + INTERVAL;
        let responded = self.probe.as_ref().is_none_or(JoinHandle::is_finished);
        if responded {
            self.probe = Some(self.runtime.spawn(async {}));
        }
        let progressed = std::mem::replace(&mut self.started, started) != started;
        self.missed = if responded || progressed {
            0
        } else {
            self.missed.saturating_add(1)
        };
        self.missed >= MISSED_MAX
    }
}
