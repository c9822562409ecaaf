//! Decides whether a timer is overdue, by relating the timestamps of log entries (replicated time) to the clock of the
//! test that recorded them.

use crate::facts::{Entry, Facts};

/// The maximum time, in microseconds, that one gap between log entries counts towards a timer's lateness. Faults can
/// stall the log for longer than any permitted lateness.
const PAUSE_MAX: u64 = 5_000_000;

/// Decides whether timers in a test run fired too late. It pairs each log entry's timestamp, which never decreases,
/// with the time on the test's clock at which the entry was first applied.
pub(super) struct Clock {
    times: Vec<(u64, u64)>,
    /// How late a timer may fire, in microseconds.
    slack: u64,
}

impl Clock {
    pub(super) fn of(facts: &Facts) -> Self {
        let mut times: Vec<_> = facts.entries.values().map(|entry| (entry.now, entry.at)).collect();
        // Other checkers report it if replicated time goes backwards.
        times.sort_unstable();
        Self {
            times,
            slack: facts.header.slack_us,
        }
    }

    /// Returns whether a timer for the log time `instant` should have fired before `entry`, because it has been due for
    /// longer than the permitted lateness. Some lateness is permitted because timers fire through a log entry of their
    /// own, and there are no entries without a leader. It is measured with the test's clock, because log time jumps
    /// with the leaders' clocks.
    pub(super) fn is_overdue(&self, instant: u64, entry: &Entry) -> bool {
        self.is_overdue_at(instant, entry.at)
    }

    /// Returns the log time by which a timer for `instant` must have fired: that of the first entry that is later than
    /// `instant` by more than the permitted lateness.
    pub(super) fn after_slack(&self, instant: u64) -> u64 {
        let first = self.times.partition_point(|(time, _)| *time < instant);
        let mut waited = 0;
        let late = self.times[first..].windows(2).find(|pair| {
            waited += pair[1].1.saturating_sub(pair[0].1).min(PAUSE_MAX);
            waited > self.slack
        });
        late.map_or(u64::MAX, |pair| pair[1].0)
    }

    /// Returns whether a timer for the log time `instant` should have fired by the last log entry, allowing for the
    /// permitted lateness.
    pub(super) fn is_overdue_at_end(&self, instant: u64) -> bool {
        let last = self.times.iter().map(|(_, at)| *at).max();
        last.is_some_and(|last| self.is_overdue_at(instant, last))
    }

    fn is_overdue_at(&self, instant: u64, at: u64) -> bool {
        let first = self.times.partition_point(|(time, _)| *time < instant);
        let mut waited = 0;
        let pauses = self.times[first..].windows(2).take_while(|pair| pair[0].1 < at);
        pauses
            .map(|pair| pair[1].1.min(at).saturating_sub(pair[0].1))
            .any(|pause| {
                waited += pause.min(PAUSE_MAX);
                waited > self.slack
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_is_not_late_while_log_is_stalled() {
        let late = |step: usize| {
            let times = (0..=30)
                .step_by(step)
                .map(|second| (second * 1_000, second * 1_000_000))
                .collect();
            Clock {
                times,
                slack: 25_000_000,
            }
            .is_overdue_at(0, 30_000_000)
        };
        assert_eq!((late(1), late(30)), (true, false));
    }
}
