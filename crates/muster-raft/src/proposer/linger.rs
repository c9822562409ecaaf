//! Decides whether the leader briefly waits for more commands before it proposes an entry.
//!
//! Busy producers and workers send their next commands as soon as they receive a response, but not all at the same moment.
//! Waiting for them puts their commands into one entry instead of several. The leader waits only for as many jobs and
//! reports as it has just applied, and never after an entry with a single job. If they do not arrive, the load is not a
//! closed loop, and the leader stops waiting for a while.

use std::time::Duration;

use muster_core::Command;
use tokio::time::Instant;

/// The longest time that the leader waits for more commands after applying an entry, before it proposes the next. Tokio
/// rounds it up by as much as another millisecond.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// The leader waits for more commands to batch only after an entry with at least this many jobs, reports and other
/// commands.
const ITEMS_MIN: usize = 4;
/// With this many jobs, reports and other commands, the fixed cost of a log entry no longer matters, so the leader does
/// not wait for more.
const ITEMS_ENOUGH: usize = 256;
/// The maximum number of log entries that are proposed without waiting for more commands, after such a wait has timed
/// out.
const SKIPPED_MAX: u32 = 256;

/// Returns the size of a batch for deciding whether to wait for more commands: its number of new jobs and reported
/// results. Any other command counts as one item.
pub(super) fn items(commands: &[Command]) -> usize {
    let count = |command: &Command| match command {
        Command::Report { results, .. } => results.len(),
        other => other.new_jobs().len(),
    };
    commands.iter().map(|command| count(command).max(1)).sum()
}

#[derive(Debug, Default)]
pub(super) struct Linger {
    /// The number of jobs, reports and other commands that have arrived since the last log entry was proposed.
    arrived: usize,
    /// The number of further jobs, reports and other commands that the leader expects from callers that it has just
    /// responded to.
    expected: usize,
    /// The time at which the leader stops waiting for more commands to batch, if it is waiting.
    deadline: Option<Instant>,
    /// The number of log entries still to be applied before the leader waits for more commands again.
    skip: u32,
    /// The number of log entries for which waiting was suspended (`skip`) after a wait last timed out. It doubles with
    /// each timeout and halves with each success.
    backoff: u32,
}

impl Linger {
    pub(super) fn on_arrived(&mut self, items: usize) {
        self.arrived = self.arrived.saturating_add(items);
        self.expected = self.expected.saturating_sub(items);
        if self.expected == 0 && self.deadline.take().is_some() {
            self.backoff /= 2;
        }
    }

    pub(super) fn on_proposed(&mut self) {
        self.arrived = 0;
    }

    pub(super) fn on_applied(&mut self, items: usize, now: Instant) {
        if self.skip > 0 {
            self.skip -= 1;
        } else if (ITEMS_MIN..ITEMS_ENOUGH).contains(&items) {
            // The last eighth of the callers is not worth waiting for.
            self.expected += items - items / 8;
            self.deadline = Some(now + WAIT_MAX);
        }
    }

    /// Returns the time until which the leader should wait for more commands before proposing the next entry, or `None`
    /// to propose it now.
    pub(super) fn wait_until(&mut self, now: Instant) -> Option<Instant> {
        let deadline = self.deadline?;
        if now >= deadline {
            self.backoff = (self.backoff * 2).clamp(1, SKIPPED_MAX);
            self.skip = self.backoff;
        } else if self.arrived < ITEMS_ENOUGH {
            return Some(deadline);
        }
        (self.expected, self.deadline) = (0, None);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_wait_follows_a_single_job() {
        let (mut linger, now) = (Linger::default(), Instant::now());
        linger.on_applied(1, now);
        assert_eq!(linger.wait_until(now), None);
    }

    #[test]
    fn leader_waits_until_most_callers_have_returned() {
        let (mut linger, now) = (Linger::default(), Instant::now());
        linger.on_applied(64, now);
        linger.on_arrived(40);
        assert_eq!(linger.wait_until(now), Some(now + WAIT_MAX));
        linger.on_arrived(16);
        assert_eq!(linger.wait_until(now), None);
    }

    #[test]
    fn large_entry_is_proposed_without_waiting() {
        let (mut linger, now) = (Linger::default(), Instant::now());
        linger.on_arrived(ITEMS_ENOUGH);
        linger.on_applied(64, now);
        assert_eq!(linger.wait_until(now), None);
    }

    #[test]
    fn waits_become_rare_when_callers_do_not_return() {
        let (mut linger, mut now) = (Linger::default(), Instant::now());
        let mut waited = Vec::new();
        for entry in 0..40 {
            linger.on_applied(64, now);
            if let Some(deadline) = linger.wait_until(now) {
                waited.push(entry);
                now = deadline;
                assert_eq!(linger.wait_until(now), None);
            }
        }
        assert_eq!(waited, [0, 2, 5, 10, 19, 36]);
    }
}
