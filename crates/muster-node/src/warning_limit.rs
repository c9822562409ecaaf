//! Limits how often a repeated warning is logged.

use muster_core::{Millis, Timestamp};

const INTERVAL: Millis = 10_000;

/// Admits one warning per interval, and counts the others.
#[derive(Debug, Default)]
pub(crate) struct WarningLimit {
    next_at: Timestamp,
    suppressed: u64,
}

impl WarningLimit {
    /// If a warning may be logged at `now`, returns how many were suppressed since the previous one.
    pub(crate) fn admit(&mut self, now: Timestamp) -> Option<u64> {
        if now < self.next_at {
            self.suppressed += 1;
            return None;
        }
        self.next_at = now.saturating_add(INTERVAL);
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admits_one_warning_per_interval_and_counts_the_rest() {
        let mut limit = WarningLimit::default();
        let admitted = [0, 0, INTERVAL - 1, INTERVAL, 2 * INTERVAL].map(|now| limit.admit(now));
        assert_eq!(admitted, [Some(0), None, None, Some(2), Some(0)]);
    }
}
