//! Decides when `muster worker run` gives up on a command that does not start. A worker that stayed connected would keep
//! receiving jobs, which would prevent both a rollout's fallback and the alert for missing workers.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// The number of consecutive failed starts that the worker needs to see before it gives up.
const FAILURES_MIN: u32 = 3;
/// How long starts must have failed before the worker gives up. This outlasts the replacement of a file by a deployment,
/// or a brief shortage of processes.
const DURATION_MIN: Duration = Duration::from_secs(15);

/// The failures to start the job command since it last started.
#[derive(Default)]
pub(super) struct StartFailures {
    /// The time of the first failure, and the number of failures.
    streak: Mutex<Option<(Instant, u32)>>,
    fatal_error: OnceLock<String>,
    became_fatal: Notify,
}

impl StartFailures {
    pub(super) fn reset(&self) {
        *self.lock() = None;
    }

    pub(super) fn record(&self, error: String, now: Instant) {
        let mut streak = self.lock();
        let (since, count) = streak.get_or_insert((now, 0));
        *count = count.saturating_add(1);
        if *count >= FAILURES_MIN && now.duration_since(*since) >= DURATION_MIN && self.fatal_error.set(error).is_ok() {
            self.became_fatal.notify_one();
        }
    }

    /// Returns the error that made the worker give up, if it has.
    pub(super) fn fatal_error(&self) -> Option<&str> {
        self.fatal_error.get().map(String::as_str)
    }

    /// Waits until the worker gives up. Only one task may call this.
    pub(super) async fn wait_until_fatal(&self) {
        self.became_fatal.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Instant, u32)>> {
        self.streak.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_and_lasting_failures_are_fatal() {
        let (failures, start) = (StartFailures::default(), Instant::now());
        let fail_at = |times: &[u64]| {
            for seconds in times {
                failures.record(format!("after {seconds} s"), start + Duration::from_secs(*seconds));
            }
            failures.fatal_error()
        };
        assert_eq!(fail_at(&[0, 0, 1, 14]), None);
        failures.reset();
        assert_eq!(fail_at(&[20, 100]), None);
        assert_eq!(fail_at(&[101]), Some("after 101 s"));
    }
}
