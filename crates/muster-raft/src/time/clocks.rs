//! Tracks the clock readings of the voters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_core::{Millis, NodeId, Timestamp};
use tokio::time::Instant;

use crate::environment::millis;

/// A clock that was read longer ago may have been set since.
const FRESH: Duration = Duration::from_secs(3);

/// The clocks of the members, as far as this node has read them lately.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    voters: Vec<BTreeSet<NodeId>>,
    read: BTreeMap<NodeId, Reading>,
}

/// What a clock showed, and when by the monotonic clock of this node.
#[derive(Clone, Copy, Debug)]
struct Reading {
    time: Timestamp,
    at: Instant,
}

impl Clocks {
    /// Whose clocks have a say: those of the voters, while the membership changes of both sets.
    pub(crate) fn set_voters(&mut self, voters: &[BTreeSet<NodeId>]) {
        if self.voters != voters {
            self.voters = voters.to_vec();
        }
    }

    /// Another node's clock showed `time` at `at`.
    pub(crate) fn note(&mut self, node: NodeId, time: Timestamp, at: Instant) {
        self.read.insert(node, Reading { time, at });
    }

    /// What the clock of a node shows, if it was read lately. `own`: this node, and what its clock shows.
    pub(crate) fn show(&self, node: NodeId, own: (NodeId, Timestamp), now: Instant) -> Option<Timestamp> {
        if node == own.0 {
            return Some(own.1);
        }
        let reading = self.read.get(&node)?;
        let since = now.saturating_duration_since(reading.at);
        (since < FRESH).then(|| reading.time.saturating_add(millis(since)))
    }

    /// The latest time to which the clocks of most voters have come; `None` while too few of them are known.
    pub(crate) fn most(&self, own: (NodeId, Timestamp), now: Instant) -> Option<Timestamp> {
        let reached = |voters: &BTreeSet<NodeId>| {
            let mut times = self.shown(voters, own, now);
            times.sort_unstable();
            times.iter().rev().nth(voters.len() / 2).copied()
        };
        let reached: Option<Vec<Timestamp>> = self.voters.iter().map(reached).collect();
        reached?.into_iter().min()
    }

    /// The clocks of most voters show `time`, or less than `apart` beside it.
    pub(crate) fn agree(&self, time: Timestamp, apart: Millis, own: (NodeId, Timestamp), now: Instant) -> bool {
        self.voters.iter().all(|voters| {
            let times = self.shown(voters, own, now);
            let close = times.iter().filter(|shown| shown.abs_diff(time) < apart);
            close.count() * 2 > voters.len()
        })
    }

    fn shown(&self, voters: &BTreeSet<NodeId>, own: (NodeId, Timestamp), now: Instant) -> Vec<Timestamp> {
        let show = |node: &NodeId| self.show(*node, own, now);
        voters.iter().filter_map(show).collect()
    }

    /// There is one voter, so no second opinion.
    pub(crate) fn is_one(&self) -> bool {
        matches!(self.voters.as_slice(), [voters] if voters.len() == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_voters_have_reached_the_time() {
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
        // Of two both must have come so far.
        check(&[&[1, 2]], &[(2, 300)], Some(300));
        check(&[&[1, 2]], &[(2, 900)], Some(500));
        // Of three one may be wrong, in either direction, or away.
        check(&[&[1, 2, 3]], &[(2, 499), (3, 9_000)], Some(500));
        check(&[&[1, 2, 3]], &[(2, 10), (3, 11)], Some(11));
        check(&[&[1, 2, 3]], &[(3, 600)], Some(500));
        check(&[&[1, 2, 3, 4]], &[(2, 510), (3, 520)], Some(500));
        // A learner has no say, and neither have those that left.
        check(&[&[2, 3, 4]], &[(2, 10), (3, 20), (4, 30), (5, 40)], Some(20));
        // Between two memberships both must have come so far.
        check(&[&[1], &[2]], &[(2, 400)], Some(400));
    }

    #[test]
    fn clocks_agree_if_most_show_the_same() {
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
    fn a_clock_goes_on_until_it_was_read_too_long_ago() {
        let mut clocks = Clocks::default();
        let begun = Instant::now();
        clocks.note(2, 1_000, begun);
        let after = |ms| clocks.show(2, (1, 0), begun + Duration::from_millis(ms));
        assert_eq!((after(0), after(2_999), after(3_000)), (Some(1_000), Some(3_999), None));
    }
}
