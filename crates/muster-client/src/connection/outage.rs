//! Decides when to log that no node is serving the client, and when service has recovered.

use std::time::Duration;

use tokio::time::Instant;

/// How long an outage must last before it is logged. A leader election takes less time and does not merit a warning.
const LOG_DELAY: Duration = Duration::from_secs(1);
/// Interval between warnings while an outage continues.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Tracks a period during which the client's calls fail on every node, to decide when to log a warning.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    since: Option<Instant>,
    logged_at: Option<Instant>,
}

impl Outage {
    /// Records that every node has failed since its last success. Returns the length of the outage so far if a warning
    /// is due.
    pub(crate) fn record_failure(&mut self, now: Instant) -> Option<Duration> {
        let lasted = now - *self.since.get_or_insert(now);
        let due = match self.logged_at {
            None => lasted >= LOG_DELAY,
            Some(at) => now - at >= LOG_INTERVAL,
        };
        due.then(|| {
            self.logged_at = Some(now);
            lasted
        })
    }

    /// Records that a node has responded. If this ends an outage that was logged, returns the length of the outage.
    pub(crate) fn record_recovery(&mut self, now: Instant) -> Option<Duration> {
        let since = self.since.take()?;
        self.logged_at.take().map(|_| now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_is_logged_at_start_periodically_and_at_end() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut outage = Outage::default();
        let logged: Vec<_> = (0..=130)
            .filter(|second| outage.record_failure(at(*second)).is_some())
            .collect();
        assert_eq!(logged, [1, 61, 121]);
        assert_eq!(outage.record_recovery(at(131)), Some(Duration::from_secs(131)));
        assert_eq!(outage.record_recovery(at(132)), None);
        // An outage that ends immediately is not logged.
        assert_eq!(outage.record_failure(at(200)), None);
        assert_eq!(outage.record_recovery(at(200)), None);
    }
}
