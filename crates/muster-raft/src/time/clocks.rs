//! Tracks the clock readings of the voters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_core::{Millis, NodeId, Timestamp};
use tokio::time::Instant;

use crate::environment::millis;

/// The age at which a reading of a peer's clock is ignored, because the clock may have been adjusted since.
const READING_AGE_MAX: Duration = Duration::from_secs(3);

/// The latest clock readings of the other members.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    voters: Vec<BTreeSet<NodeId>>,
    read: BTreeMap<NodeId, Reading>,
}

/// A reading of a peer's wall clock, and the local monotonic time at which it was taken.
#[derive(Clone, Copy, Debug)]
struct Reading {
    time: Timestamp,
    at: Instant,
}

impl Clocks {
    /// Sets the voters, whose clocks are compared to find the time that a majority has reached. A joint membership has
    /// two sets.
    pub(crate) fn set_voters(&mut self, voters: &[BTreeSet<NodeId>]) {
        if self.voters != voters {
            self.voters = voters.to_vec();
        }
    }

    /// Records that the clock of `node` showed `time` at `at`.
    pub(crate) fn note(&mut self, node: NodeId, time: Timestamp, at: Instant) {
        self.read.insert(node, Reading { time, at });
    }

    /// Returns the estimated current time on the clock of `node`, or `None` if there is no recent reading. `own` is
    /// this node's id and wall-clock time.
    pub(crate) fn show(&self, node: NodeId, own: (NodeId, Timestamp), now: Instant) -> Option<Timestamp> {
        if node == own.0 {
            return Some(own.1);
        }
        let reading = self.read.get(&node)?;
        let since = now.saturating_duration_since(reading.at);
        (since < READING_AGE_MAX).then(|| reading.time.saturating_add(millis(since)))
    }

    /// Returns the latest time that the clocks of a majority of voters have reached, or `None` if too few clocks are
    /// known.
    pub(crate) fn most(&self, own: (NodeId, Timestamp), now: Instant) -> Option<Timestamp> {
        let reached = |voters: &BTreeSet<NodeId>| {
            let mut times = self.shown(voters, own, now);
            times.sort_unstable();
            times.iter().rev().nth(voters.len() / 2).copied()
        };
        // `None` is less than any time.
        self.voters.iter().map(reached).min()?
    }

    /// Returns true if the clocks of a majority of voters differ from `time` by less than `tolerance`.
    pub(crate) fn agree(&self, time: Timestamp, tolerance: Millis, own: (NodeId, Timestamp), now: Instant) -> bool {
        self.voters.iter().all(|voters| {
            let times = self.shown(voters, own, now);
            let close = times.iter().filter(|shown| shown.abs_diff(time) < tolerance);
            close.count() * 2 > voters.len()
        })
    }

    fn shown(&self, voters: &BTreeSet<NodeId>, own: (NodeId, Timestamp), now: Instant) -> Vec<Timestamp> {
        let show = |node: &NodeId| self.show(*node, own, now);
        voters.iter().filter_map(show).collect()
    }

    /// Returns true if the cluster has a single voter, so that there is no other clock to compare with.
    pub(crate) fn has_single_voter(&self) -> bool {
        matches!(self.voters.as_slice(), [voters] if voters.len() == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_time_is_latest_time_reached_by_most_voters() {
        let check = |voters: &[&[NodeId]], others: &[(NodeId, Timestamp)], expected: Option<Timestamp>| {
            let (mut clocks, now) = (Clocks::default(), Instant::now());
            let voters: Vec<BTreeSet<NodeId>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
            clocks.set_voters(&voters);
            for (node, time) in others {
                clocks.note(*node, *time, now);
            }
            assert_eq!(clocks.most((1, 500), now), expected, "{voters:?} {others:?}");
        };
        check(&[], &[], None);
        check(&[&[1]], &[], Some(500));
        check(&[&[1, 2]], &[], None);
        // With two voters, both clocks must have reached the time.
        check(&[&[1, 2]], &[(2, 300)], Some(300));
        check(&[&[1, 2]], &[(2, 900)], Some(500));
        // With three voters, one clock may be ahead, behind or unknown.
        check(&[&[1, 2, 3]], &[(2, 499), (3, 9_000)], Some(500));
        check(&[&[1, 2, 3]], &[(2, 10), (3, 11)], Some(11));
        check(&[&[1, 2, 3]], &[(3, 600)], Some(500));
        check(&[&[1, 2, 3, 4]], &[(2, 510), (3, 520)], Some(500));
        // The clocks of learners and removed nodes are ignored.
        check(&[&[2, 3, 4]], &[(2, 10), (3, 20), (4, 30), (5, 40)], Some(20));
        // In a joint membership, a majority of each set must have reached the time.
        check(&[&[1], &[2]], &[(2, 400)], Some(400));
    }

    #[test]
    fn clocks_agree_if_majority_is_within_tolerance() {
        let check = |others: &[(NodeId, Timestamp)], expected: bool| {
            let (mut clocks, now) = (Clocks::default(), Instant::now());
            clocks.set_voters(&[BTreeSet::from([1, 2, 3])]);
            for (node, time) in others {
                clocks.note(*node, *time, now);
            }
            assert_eq!(clocks.agree(500, 10, (1, 500), now), expected, "{others:?}");
        };
        check(&[(2, 509), (3, 9_000)], true);
        check(&[(2, 491)], true);
        check(&[(2, 510), (3, 9_000)], false);
        check(&[], false);
    }

    #[test]
    fn reading_is_extrapolated_until_it_expires() {
        let mut clocks = Clocks::default();
        let start = Instant::now();
        clocks.note(2, 1_000, start);
        let after = |ms| clocks.show(2, (1, 0), start + Duration::from_millis(ms));
        assert_eq!((after(0), after(2_999), after(3_000)), (Some(1_000), Some(3_999), None));
    }
}
