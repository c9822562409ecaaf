//! Relates the log's replicated time to the recording clock.

use crate::facts::{Entry, Facts};

/// The maximum time, in microseconds, that a gap between two entries counts towards the slack. Faults can stall the log
/// for longer than any slack.
const PAUSE_MAX: u64 = 5_000_000;

/// The replicated time of each entry, which never decreases, paired with the recorded time at which the entry was first
/// applied.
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

    /// Returns whether, at `entry`, replicated time had been at or past `instant` for longer than the slack. The slack
    /// is needed because timers fire through an entry of their own, and there are no entries without a leader. The
    /// duration is measured with the recording clock, because replicated time jumps with the leaders' clocks.
    pub(super) fn is_overdue(&self, instant: u64, entry: &Entry) -> bool {
        self.is_overdue_at(instant, entry.at)
    }

    /// Returns the replicated time of the first entry that is more than the slack past `instant`. A timer for `instant`
    /// has fired by then.
    pub(super) fn after_slack(&self, instant: u64) -> u64 {
        let first = self.times.partition_point(|(time, _)| *time < instant);
        let mut waited = 0;
        let late = self.times[first..].windows(2).find(|pair| {
            waited += pair[1].1.saturating_sub(pair[0].1).min(PAUSE_MAX);
            waited > self.slack
        });
        late.map_or(u64::MAX, |pair| pair[1].0)
    }

    /// Returns whether, at the last entry, replicated time had been at or past `instant` for longer than the slack.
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
