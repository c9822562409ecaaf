//! Limits how often a repeated warning is logged.

use muster_core::{Millis, Timestamp};

const INTERVAL: Millis = 10_000;

/// Admits `MAX` warnings per interval, and counts the others.
#[derive(Debug, Default)]
pub(crate) struct WarningLimit<const MAX: u32> {
    next_at: Timestamp,
    admitted: u32,
    suppressed: u64,
}

impl<const MAX: u32> WarningLimit<MAX> {
    /// If a warning may be logged at `now`, returns how many were suppressed since the previous one.
    pub(crate) fn admit(&mut self, now: Timestamp) -> Option<u64> {
        if now >= self.next_at {
            (self.next_at, self.admitted) = (now.saturating_add(INTERVAL), 0);
        }
        if self.admitted == MAX {
            self.suppressed += 1;
            return None;
        }
        self.admitted += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admits_some_warnings_per_interval_and_counts_the_rest() {
        let mut limit = WarningLimit::<2>::default();
        let admitted = [0, 0, 0, INTERVAL - 1, INTERVAL, 2 * INTERVAL].map(|now| limit.admit(now));
        assert_eq!(admitted, [Some(0), Some(0), None, None, Some(2), Some(0)]);
    }
}
