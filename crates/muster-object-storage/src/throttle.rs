//! Limits the bandwidth of backups.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// A limit on the bytes per second that backups upload, shared by all concurrent uploads.
#[derive(Debug)]
pub(crate) struct Throttle {
    /// The maximum upload rate, or 0 for unlimited.
    bytes_per_second: u64,
    free_at: Mutex<Instant>,
}

impl Throttle {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second,
            free_at: Mutex::new(Instant::now()),
        }
    }

    /// Waits until `bytes` may be sent. The largest burst is the amount that one caller takes at once.
    pub(crate) async fn take(&self, bytes: u64) {
        if self.bytes_per_second == 0 {
            return;
        }
        let takes = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let turn = turn(&mut *self.free_at.lock().await, Instant::now(), takes);
        tokio::time::sleep_until(turn).await;
    }
}

/// Reserves a period of length `takes` for sending data, after all earlier reservations, and returns its start.
fn turn(free_at: &mut Instant, now: Instant, takes: Duration) -> Instant {
    let turn = (*free_at).max(now);
    *free_at = turn + takes;
    turn
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_are_served_in_order() {
        let start = Instant::now();
        let after = |ms: u64| start + Duration::from_millis(ms);
        let mut free_at = start;
        let mut at = |now: u64, takes: u64| turn(&mut free_at, after(now), Duration::from_millis(takes));
        assert_eq!(at(0, 500), after(0));
        assert_eq!(at(0, 500), after(500));
        assert_eq!(at(200, 100), after(1_000));
        // Idle time does not accumulate credit.
        assert_eq!(at(5_000, 500), after(5_000));
        assert_eq!(at(5_000, 500), after(5_500));
    }
}
