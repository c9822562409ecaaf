//! Detects replica divergence by comparing state hashes at the same log index.
//!
//! Each node records its hash at regular intervals and exchanges it with its peers. A node that differs from a majority
//! exits, because it would serve wrong results and could spread them as the leader. If there is no majority, all nodes
//! log an error and continue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use muster_core::{Core, Feature, LogIndex, NodeId};
use muster_proto::peer as wire;
use muster_store::Store;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::error::Error;
use crate::status::facts::{EVERY, Facts};
use crate::status::metrics::CurrentMetrics;
use crate::storage::{AppliedState, lock_yielding};
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// The number of recent state hashes that a node retains for detecting divergence from its peers.
const HASHES_RETAINED: usize = 64;
/// The number of recent state hashes that a node sends to its peers. A peer that lags further behind is compared after
/// it catches up.
const HASHES_SENT: usize = 16;

/// Recent hashes of this node's state, by log index. Cheap to clone.
#[derive(Clone)]
pub(crate) struct StateHashes {
    every: u64,
    hashes: Arc<Mutex<BTreeMap<LogIndex, u64>>>,
}

impl StateHashes {
    /// Creates an empty set that records one state hash per `every` log entries.
    pub(crate) fn new(every: u64) -> Self {
        Self {
            every: every.max(1),
            hashes: Arc::default(),
        }
    }

    /// Records the state hash after the log entry `index` was applied, if `index` is a multiple of the sampling
    /// interval.
    pub(crate) fn applied(&self, index: LogIndex, hash: Option<u64>) {
        if let Some(hash) = hash.filter(|_| index.is_multiple_of(self.every)) {
            let mut hashes = self.hashes.lock();
            hashes.insert(index, hash);
            while hashes.len() > HASHES_RETAINED {
                hashes.pop_first();
            }
        }
    }

    /// Returns the recorded hashes and the hash of the current state.
    fn with_current(&self, state: &AppliedState) -> BTreeMap<LogIndex, u64> {
        let mut hashes = self.hashes.lock().clone();

        // Entries without commands do not change the hash, so the current hash is valid for the last applied entry.
        if let (Some(last), Some(hash)) = (state.last, comparable(&state.core)) {
            hashes.insert(last.index, hash);
        }
        hashes
    }
}

/// Returns the state hash if it can be compared between replicas. The first release used a different hash function, so
/// hashes may differ below feature level `SECOND_RELEASE`.
pub(crate) fn comparable(core: &Core) -> Option<u64> {
    (core.has(Feature::ComparableStateHash)).then_some(core.meta().hash)
}

/// The result of comparing this node's state hashes with those of its peers, to detect divergence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// No peer's state hash differs from this node's at the same log index.
    Agree,
    /// A peer's state hash differs from this node's, but no majority contradicts this node.
    Differ {
        index: LogIndex,
        own: u64,
        other: u64,
        node: NodeId,
    },
    /// A majority agrees on a state hash that differs from this node's, so this node has diverged.
    Wrong { index: LogIndex, own: u64, majority: u64 },
}

/// Compares this node's state hashes with those of the other members at the same log indexes. Only voters count towards
/// a majority.
fn compare(
    own: &BTreeMap<LogIndex, u64>,
    others: &BTreeMap<NodeId, BTreeMap<LogIndex, u64>>,
    voters: &[BTreeSet<NodeId>],
) -> Verdict {
    let mut differ = Verdict::Agree;
    for (index, own) in own {
        let mut nodes_by_hash: BTreeMap<u64, BTreeSet<NodeId>> = BTreeMap::new();
        for (node, hashes) in others {
            if let Some(hash) = hashes.get(index) {
                nodes_by_hash.entry(*hash).or_default().insert(*node);
            }
        }
        for (hash, nodes) in nodes_by_hash.iter().filter(|(hash, _)| *hash != own) {
            let is_majority = |set: &BTreeSet<NodeId>| set.intersection(nodes).count() * 2 > set.len();
            if !voters.is_empty() && voters.iter().all(is_majority) {
                return Verdict::Wrong {
                    index: *index,
                    own: *own,
                    majority: *hash,
                };
            }
            if let (Verdict::Agree, Some(node)) = (differ, nodes.first()) {
                differ = Verdict::Differ {
                    index: *index,
                    own: *own,
                    other: *hash,
                    node: *node,
                };
            }
        }
    }
    differ
}

/// The background task that publishes this node's state hashes and compares them with those of its peers.
pub(crate) struct Agreement {
    pub(crate) node: NodeId,
    pub(crate) raft: OpenRaft,
    pub(crate) store: Store,
    pub(crate) state: Arc<Mutex<AppliedState>>,
    pub(crate) state_hashes: StateHashes,
    pub(crate) facts: Facts,
}

impl Agreement {
    pub(crate) async fn run(self, fatal: Arc<watch::Sender<Option<Error>>>, stop: CancellationToken) {
        let gauge = metrics::gauge!("muster_state_differs");
        gauge.set(0.0);
        let mut tick = housekeeping::every(EVERY);
        let mut reported_at = None;
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = stop.cancelled() => return,
            }
            let own = self.state_hashes.with_current(&*lock_yielding(&self.state).await);
            let newest = own.iter().rev().take(HASHES_SENT);
            let newest = newest.map(|(index, hash)| wire::StateHash {
                index: *index,
                hash: *hash,
            });
            self.facts.set_hashes(newest.collect());
            match self.compare(&own) {
                Verdict::Agree => {
                    gauge.set(0.0);
                    reported_at = None;
                }
                Verdict::Differ {
                    index,
                    own,
                    other,
                    node,
                } => {
                    gauge.set(1.0);
                    if reported_at.replace(index).is_none() {
                        tracing::error!(
                            node = self.node,
                            index,
                            own = format!("{own:016x}"),
                            other = format!("{other:016x}"),
                            of = node,
                            "two nodes have different states at the same log index, and no majority agrees on \
                             either; see docs/operations/recovery.md, Replicas that differ"
                        );
                    }
                }
                Verdict::Wrong { index, own, majority } => {
                    gauge.set(1.0);
                    self.end(index, own, majority, &fatal);
                    return;
                }
            }
        }
    }

    fn compare(&self, own: &BTreeMap<LogIndex, u64>) -> Verdict {
        let membership = self.raft.current_server_metrics().membership_config;
        let others = membership.nodes().filter(|(node, _)| **node != self.node);
        let others = others.filter_map(|(node, _)| {
            let hashes = self.facts.of(*node)?.hashes;
            Some((*node, hashes.into_iter().map(|at| (at.index, at.hash)).collect()))
        });
        compare(own, &others.collect(), membership.membership().get_joint_config())
    }

    /// Records on disk that this node's state has diverged from the majority's, and stops the node. The node must not
    /// restart with this state, because a diverged hash never converges again.
    fn end(&self, index: LogIndex, own: u64, majority: u64, fatal: &watch::Sender<Option<Error>>) {
        let error = Error::Diverged {
            node: self.node,
            index,
            own,
            majority,
        };
        tracing::error!(%error, "fatal error; the process must exit");
        if let Err(failed) = self.store.mark_diverged(&error.to_string()) {
            tracing::error!(
                error = %failed,
                "could not record the state mismatch; the next start will detect it again"
            );
        }
        fatal.send_replace(Some(error));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes(pairs: &[(u64, u64)]) -> BTreeMap<u64, u64> {
        pairs.iter().copied().collect()
    }

    #[test]
    fn node_that_differs_from_majority_has_diverged() {
        let three = [BTreeSet::from([1, 2, 3])];
        let check = |own: &[(u64, u64)], second: &[(u64, u64)], third: &[(u64, u64)]| {
            let others = BTreeMap::from([(2, hashes(second)), (3, hashes(third))]);
            compare(&hashes(own), &others, &three)
        };
        assert_eq!(
            check(&[(8, 1), (16, 2)], &[(8, 1)], &[(16, 2), (24, 9)]),
            Verdict::Agree
        );
        assert_eq!(check(&[(8, 1)], &[], &[]), Verdict::Agree);
        let wrong = Verdict::Wrong {
            index: 16,
            own: 2,
            majority: 7,
        };
        assert_eq!(check(&[(8, 1), (16, 2)], &[(8, 1), (16, 7)], &[(16, 7)]), wrong);
        // Without a majority for another hash, it may be the peer that has diverged.
        for (second, third) in [
            (&[(16, 7)][..], &[][..]),
            (&[(16, 7)], &[(16, 2)]),
            (&[(16, 7)], &[(16, 8)]),
        ] {
            let verdict = check(&[(16, 2)], second, third);
            assert!(
                matches!(
                    verdict,
                    Verdict::Differ {
                        index: 16,
                        own: 2,
                        other: 7,
                        node: 2
                    }
                ),
                "{verdict:?}"
            );
        }
        // A learner does not count towards a majority, but is compared with the voters.
        let others = BTreeMap::from([(1, hashes(&[(8, 5)])), (2, hashes(&[(8, 5)])), (3, hashes(&[(8, 6)]))]);
        assert!(matches!(
            compare(&hashes(&[(8, 6)]), &others, &three),
            Verdict::Wrong { majority: 5, .. }
        ));
        let two = [BTreeSet::from([1, 2])];
        let others = BTreeMap::from([(2, hashes(&[(8, 5)]))]);
        assert!(matches!(
            compare(&hashes(&[(8, 6)]), &others, &two),
            Verdict::Differ { .. }
        ));
    }

    #[test]
    fn only_newest_hashes_are_retained() {
        let state_hashes = StateHashes::new(4);
        for index in 0..=1_000 {
            state_hashes.applied(index, Some(index * 3));
        }
        let kept = state_hashes.hashes.lock();
        assert_eq!(
            (kept.len(), kept.last_key_value()),
            (HASHES_RETAINED, Some((&1_000, &3_000)))
        );
        assert!(kept.keys().all(|index| index % 4 == 0));
    }
}
