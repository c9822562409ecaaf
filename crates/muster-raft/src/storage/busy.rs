//! Measures the share of time that a node spends applying log entries.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// The time spent applying log entries that has not been reported yet. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct BusyTime(Arc<Mutex<Duration>>);

impl BusyTime {
    pub(super) fn add(&self, time: Duration) {
        *self.0.lock() += time;
    }

    /// Returns the busy share, from 0 to 1, of the `period` since the previous call. An entry is counted when it has
    /// been applied, so the time of a long entry is spread over the following periods.
    pub(crate) fn take_ratio(&self, period: Duration) -> f64 {
        let mut unreported = self.0.lock();
        let busy = period.min(*unreported);
        *unreported -= busy;
        busy.div_duration_f64(period.max(Duration::from_nanos(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_entry_is_spread_over_following_periods() {
        let busy = BusyTime::default();
        busy.add(Duration::from_millis(1_250));
        let ratios = [(); 3].map(|()| (busy.take_ratio(Duration::from_secs(1)) * 100.0).round() as u32);
        assert_eq!(ratios, [100, 25, 0]);
    }
}
