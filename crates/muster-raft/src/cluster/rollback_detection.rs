//! Detects a data directory that has been replaced by an older copy, which the directory itself cannot reveal.
//!
//! A node's vote never decreases, and its log never shrinks under one vote. Peers remember the latest position that
//! they have seen for each node and compare it when the node starts. They keep it in memory only, so a rollback goes
//! undetected if all peers have restarted since.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use muster_core::NodeId;
use muster_proto::peer as wire;
use muster_store::Store;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::convert;
use crate::error::Error;
use crate::status::metrics::CurrentMetrics;
use crate::time::housekeeping;
use crate::types::{LogId, OpenRaft, Vote};

/// A vote and log position that a node is known to have reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SeenPosition {
    pub(crate) vote: Vote,
    /// The last entry that the node acknowledged under this vote.
    pub(crate) log: Option<LogId>,
}

/// The interval at which this node records its peers' votes and log positions, to detect a peer that restarts with
/// older data.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The latest vote and log position that this node has observed for each peer since it started. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct SeenPositions(Arc<Mutex<BTreeMap<NodeId, SeenPosition>>>);

impl SeenPositions {
    /// Updates the position of `node` from the current Raft metrics, and returns the latest one observed.
    pub(crate) fn of(&self, raft: &OpenRaft, node: NodeId) -> Option<SeenPosition> {
        if let Some(observed) = SeenPosition::of(raft, node) {
            self.note(node, observed);
        }
        self.0.lock().get(&node).copied()
    }

    fn note(&self, node: NodeId, observed: SeenPosition) {
        let mut known = self.0.lock();
        let held = known.entry(node).or_insert(observed);
        let (old, new) = (held.vote.leader_id, observed.vote.leader_id);
        if new > old || (new == old && observed.log > held.log) {
            *held = observed;
        }
    }

    /// Samples the peers' positions periodically, because openraft discards them when this node loses leadership.
    pub(crate) async fn watch(self, raft: OpenRaft, stop: CancellationToken) {
        let mut interval = housekeeping::every(CHECK_INTERVAL);
        loop {
            tokio::select! {
                _ = interval.tick() => {}
                () = stop.cancelled() => return,
            }
            let members = raft.current_server_metrics().membership_config;
            for (node, _) in members.nodes() {
                self.of(&raft, *node);
            }
        }
    }
}

impl SeenPosition {
    /// Returns the position of node `of` from the current Raft metrics. A leader knows the last entry that the node
    /// acknowledged, and a follower knows only its leader's vote.
    fn of(raft: &OpenRaft, of: NodeId) -> Option<Self> {
        let metrics = raft.current_metrics();
        let vote = metrics.vote;
        if vote.leader_id.node_id == of {
            return Some(Self { vote, log: None });
        }
        let replicated = metrics.replication.as_ref().filter(|_| vote.committed)?;
        let log = (*replicated.get(&of)?)?;
        Some(Self { vote, log: Some(log) })
    }

    pub(crate) fn from_wire(vote: Option<wire::Vote>, log: Option<wire::LogId>) -> Option<Self> {
        Some(Self {
            vote: convert::vote_in(vote).ok()?,
            log: log.map(convert::log_id_in),
        })
    }

    /// Fails if the vote or log on disk is behind this position, which `peer` observed earlier. A log that is being
    /// repaired from the peers is allowed to be shorter.
    pub(crate) fn check(self, node: NodeId, peer: NodeId, store: &Store) -> Result<(), Error> {
        let vote = store.log().vote()?.map(convert::vote_from_bytes).transpose();
        let vote = vote.map_err(|error| Error::Damaged(error.to_string()))?;
        let last = store.log().bounds().last.map(convert::log_id);
        let found_leader = vote.map(|vote| vote.leader_id);
        let shorter = found_leader == Some(self.vote.leader_id) && last < self.log && !store.refilling();
        if found_leader >= Some(self.vote.leader_id) && !shorter {
            return Ok(());
        }
        let shown = |vote: Option<Vote>, log: Option<LogId>| {
            let vote = vote.map_or_else(
                || "no vote".to_owned(),
                |vote| {
                    format!(
                        "a vote for node {} in term {}",
                        vote.leader_id.node_id, vote.leader_id.term
                    )
                },
            );
            log.map_or_else(|| vote.clone(), |log| format!("{vote} and a log up to {}", log.index))
        };
        Err(Error::RolledBack {
            node,
            peer,
            seen: shown(Some(self.vote), self.log),
            found: shown(vote, last),
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use muster_store::{EntryKind, LogEntry, StoreOptions};

    use super::*;
    use crate::types::LeaderId;

    fn leader(term: u64, node_id: u64) -> LeaderId {
        LeaderId { term, node_id }
    }

    #[test]
    fn highest_vote_and_its_longest_log_are_remembered() {
        let positions = SeenPositions::default();
        let seen = |term, log: Option<u64>| SeenPosition {
            vote: Vote {
                leader_id: leader(term, 1),
                committed: true,
            },
            log: log.map(|index| LogId::new(leader(term, 1), index)),
        };
        for (observed, kept) in [
            (seen(4, Some(9)), seen(4, Some(9))),
            (seen(4, Some(7)), seen(4, Some(9))),
            (seen(6, None), seen(6, None)),
            (seen(5, Some(20)), seen(6, None)),
            (seen(6, Some(3)), seen(6, Some(3))),
        ] {
            positions.note(2, observed);
            assert_eq!(positions.0.lock().get(&2), Some(&kept));
        }
    }

    #[test]
    fn rollback_is_detected_only_if_vote_or_log_regresses() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(StoreOptions::new(dir.path())).unwrap();
        let own = leader(5, 2);
        let entry = |index| LogEntry {
            position: convert::position(LogId::new(own, index)),
            kind: EntryKind::Blank,
            data: bytes::Bytes::new(),
        };
        let (done, wait) = std::sync::mpsc::sync_channel(1);
        let entries = (0..9).map(entry).collect();
        store
            .log()
            .append(entries, Box::new(move |result| done.send(result).unwrap()));
        wait.recv().unwrap().unwrap();
        let vote = |leader_id| Vote {
            leader_id,
            committed: true,
        };
        store.log().save_vote(convert::vote_bytes(vote(own))).unwrap();
        for (seen, log, good) in [
            (leader(4, 3), Some(LogId::new(leader(4, 3), 90)), true),
            (own, None, true),
            (own, Some(LogId::new(own, 8)), true),
            (own, Some(LogId::new(own, 9)), false),
            (leader(5, 3), None, false),
            (leader(6, 1), Some(LogId::new(own, 8)), false),
        ] {
            let observed = SeenPosition { vote: vote(seen), log };
            let checked = observed.check(1, 3, &store);
            assert_eq!(checked.is_ok(), good, "{observed:?}: {checked:?}");
        }
        store.close().unwrap();
    }
}
