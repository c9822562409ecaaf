//! Limits the work that one page of a listing or of a bulk call spends on searching the live jobs.

use tokio::time::Instant;

/// The maximum number of live jobs that one scan examines, because it may hold the state lock.
pub(super) const JOBS_PER_SCAN: usize = 2_000;
/// The maximum number of scans for one page. A page can therefore be short or empty although more jobs follow.
const SCANS_MAX: usize = 50;

/// Yields one item for each permitted scan. No further scan starts once half of the time until `deadline` has passed,
/// because cold jobs can be slow to read, and a call that times out returns no page token from which to continue.
pub(super) fn scans_until(deadline: Instant) -> impl Iterator<Item = usize> {
    let now = Instant::now();
    let halfway = now + deadline.saturating_duration_since(now) / 2;
    (0..SCANS_MAX).take_while(move |scan| *scan == 0 || Instant::now() < halfway)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_scans_end_halfway_to_the_deadline() {
        for (millis_per_scan, expected) in [(0, SCANS_MAX), (400, 4), (5_000, 1)] {
            let mut scans = 0;
            for _ in scans_until(Instant::now() + Duration::from_secs(3)) {
                tokio::time::advance(Duration::from_millis(millis_per_scan)).await;
                scans += 1;
            }
            assert_eq!(scans, expected);
        }
    }
}
