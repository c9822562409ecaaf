//! Proves that a quorum followed this leader after a read started.
//!
//! openraft's ReadIndex is not sufficient. It matches responses to requests by log index, so a delayed response to an entry
//! also counts for a later request without entries, even one that was never delivered. A deposed leader could then serve a
//! stale read. This module matches responses to requests by their order in the stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use muster_core::NodeId;
use muster_proto::peer::AppendRequest;
use tokio::sync::watch;

/// Identifies when an append request was sent: the term, and the number of leadership checks for reads that had started
/// by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    term: u64,
    round: u64,
}

/// The latest append request that each follower has accepted from this node, used to confirm leadership before a read.
/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Acknowledgements {
    round: Arc<AtomicU64>,
    latest: watch::Sender<BTreeMap<NodeId, Stamp>>,
}

impl Acknowledgements {
    /// Returns the current term and read round for an append request that is about to be sent, so that its response
    /// confirms only earlier reads.
    pub(super) fn stamp(&self, request: &AppendRequest) -> Stamp {
        Stamp {
            term: request.vote.map_or(0, |vote| vote.term),
            round: self.round.load(Ordering::SeqCst),
        }
    }

    /// Records that `follower` still regarded this node as the leader when it received the append request with this
    /// stamp.
    pub(super) fn record(&self, follower: NodeId, stamp: Stamp) {
        self.latest.send_if_modified(|latest| {
            let is_newer = latest.get(&follower).is_none_or(|known| *known < stamp);
            if is_newer {
                latest.insert(follower, stamp);
            }
            is_newer
        });
    }

    /// Starts a round that confirms this node's leadership for a group of reads. Only append requests that are sent
    /// afterwards count for it.
    pub(crate) fn start_round(&self, term: u64) -> Stamp {
        let round = self.round.fetch_add(1, Ordering::SeqCst) + 1;
        Stamp { term, round }
    }

    /// Waits until a majority of each set of voters has accepted an append request sent after `round` started. `leader`
    /// counts without a request.
    pub(crate) async fn wait_for_quorum(&self, round: Stamp, leader: NodeId, voters: &[BTreeSet<NodeId>]) {
        let has_quorum = |latest: &BTreeMap<NodeId, Stamp>| {
            let is_in_round = |stamp: &Stamp| stamp.term == round.term && stamp.round >= round.round;
            let has_accepted = |node: &&NodeId| **node == leader || latest.get(node).is_some_and(is_in_round);
            voters
                .iter()
                .all(|set| set.iter().filter(has_accepted).count() * 2 > set.len())
        };
        // The channel cannot close, because `self` is a sender.
        drop(self.latest.subscribe().wait_for(has_quorum).await);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use muster_proto::peer::Vote;

    use super::*;

    fn stamp(acknowledgements: &Acknowledgements, term: u64) -> Stamp {
        acknowledgements.stamp(&AppendRequest {
            vote: Some(Vote {
                term,
                ..Default::default()
            }),
            ..Default::default()
        })
    }

    #[test]
    fn only_later_requests_of_the_same_term_confirm_a_round() {
        let acknowledgements = Acknowledgements::default();
        let earlier = stamp(&acknowledgements, 7);
        let round = acknowledgements.start_round(7);
        let voters = [BTreeSet::from([1, 2, 3])];
        let confirms = |follower, stamp| {
            acknowledgements.record(follower, stamp);
            acknowledgements
                .wait_for_quorum(round, 1, &voters)
                .now_or_never()
                .is_some()
        };
        assert!(!confirms(2, earlier));
        assert!(!confirms(3, stamp(&acknowledgements, 8)));
        assert!(!confirms(4, stamp(&acknowledgements, 7)), "node 4 is a learner");
        assert!(confirms(2, stamp(&acknowledgements, 7)));
        assert!(confirms(2, earlier), "a late response revokes nothing");
    }

    #[test]
    fn joint_membership_needs_both_majorities() {
        let acknowledgements = Acknowledgements::default();
        let round = acknowledgements.start_round(7);
        let voters = [BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])];
        for (follower, is_confirmed) in [(2, false), (4, true)] {
            acknowledgements.record(follower, stamp(&acknowledgements, 7));
            let confirmed = acknowledgements.wait_for_quorum(round, 1, &voters).now_or_never();
            assert_eq!(confirmed.is_some(), is_confirmed);
        }
    }
}
