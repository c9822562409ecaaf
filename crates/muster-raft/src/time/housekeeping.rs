//! Timers for periodic background work.
//!
//! All timers fire at multiples of their period after a common origin. Tasks with related periods therefore run in the same
//! wake-up, which matters because wake-ups are most of the CPU time of an idle node.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep};

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sleeps until the next multiple of `period`, which is at most `period` away.
pub fn next_tick(period: Duration) -> Sleep {
    tokio::time::sleep_until(last_tick(period) + period)
}

/// Returns an interval that ticks immediately, and then at the multiples of `period`.
pub(crate) fn every(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(last_tick(period), period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    interval
}

fn last_tick(period: Duration) -> Instant {
    let (origin, now) = (*ORIGIN, Instant::now());
    let late = now.duration_since(origin).as_nanos().checked_rem(period.as_nanos());
    now - Duration::from_nanos(late.unwrap_or_default() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn timers_with_related_periods_share_their_deadlines() {
        let (short, long) = (Duration::from_millis(250), Duration::from_secs(1));
        let (first, second) = (next_tick(short).deadline(), next_tick(long).deadline());
        assert!(first <= Instant::now() + short);
        assert_eq!(second.duration_since(first).as_nanos() % short.as_nanos(), 0);
    }
}
