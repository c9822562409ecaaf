//! Measures how long the Raft thread has had work to do.

use std::time::Duration;

/// Two measurements of the time for which a thread was not idle, each of which misses a part of it.
#[derive(Clone, Copy)]
pub(super) struct ThreadTime {
    /// The time in which the runtime polled tasks. It includes waits for locks.
    polling: Duration,
    /// The time in which the thread ran or waited for a CPU. It is zero if the operating system does not report it.
    runnable: Duration,
}

impl ThreadTime {
    /// Measures the calling thread, which must be the only worker of its runtime.
    pub(super) fn now() -> Self {
        let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
        Self {
            polling: tokio::runtime::Handle::current()
                .metrics()
                .worker_total_busy_duration(0),
            runnable: runnable_time(&statistics),
        }
    }

    pub(super) fn busy_since(self, earlier: Self) -> Duration {
        // A measurement fails if the process has no free file descriptor.
        let runnable = if earlier.runnable.is_zero() {
            Duration::ZERO
        } else {
            self.runnable.saturating_sub(earlier.runnable)
        };
        self.polling.saturating_sub(earlier.polling).max(runnable)
    }
}

/// Parses Linux's scheduler statistics, which start with the nanoseconds on a CPU and on a run queue.
fn runnable_time(statistics: &str) -> Duration {
    let times = statistics
        .split_whitespace()
        .take(2)
        .filter_map(|time| time.parse().ok());
    times.map(Duration::from_nanos).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(polling: u64, statistics: &str) -> ThreadTime {
        ThreadTime {
            polling: Duration::from_nanos(polling),
            runnable: runnable_time(statistics),
        }
    }

    #[test]
    fn waiting_for_a_cpu_or_a_lock_counts_as_busy() {
        let start = time(100, "100 50 7\n");
        assert_eq!(time(200, "200 750 9\n").busy_since(start).as_nanos(), 800);
        assert_eq!(time(700, "200 60 9\n").busy_since(start).as_nanos(), 600);
    }

    #[test]
    fn missing_statistics_leave_the_polling_time() {
        assert_eq!(time(300, "").busy_since(time(100, "100 50 7")).as_nanos(), 200);
        assert_eq!(time(300, "900 900 9").busy_since(time(100, "")).as_nanos(), 200);
    }
}
