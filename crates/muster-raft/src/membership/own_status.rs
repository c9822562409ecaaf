//! Monitors whether this node is still a member and whether it may be the leader.

use std::time::Duration;

use muster_core::NodeState;
use muster_failpoint::failpoint;
use muster_store::SpaceLevel;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Parts, long_silence};
use crate::error::Error;
use crate::peer::{MemberStatus, hello};
use crate::status::leadership::CurrentLeader;
use crate::storage::lock_yielding;

/// The interval at which a node checks whether it has been removed and whether it may start an election.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which a node without leader contact asks its peers whether it was removed.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time that a leader keeps running after it has removed itself, so that the other nodes learn that the
/// removal is committed.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The conditions that decide whether this node may start an election.
#[derive(Clone, Copy, Debug, Default)]
struct Candidacy {
    refilling: bool,
    disk_full: bool,
    drained: bool,
    /// True if no leader has been in contact for a long time.
    leaderless: bool,
}

impl Candidacy {
    /// Returns true if this node may start an election. A node under repair may lack entries that it acknowledged, so
    /// it must not even vote for itself. A drained node is a candidate only as a last resort, because it may be the
    /// only node with all entries; it then transfers leadership.
    fn is_eligible(self) -> bool {
        !self.refilling && !self.disk_full && (!self.drained || self.leaderless)
    }
}

/// Stops this node once it has been removed from the cluster. This task is also the only one that enables and disables
/// elections.
pub(super) async fn run(parts: Parts, stop: CancellationToken) {
    let mut asked_at = Instant::now();
    let mut was_eligible = None;
    let mut changed = parts.changed.clone();
    loop {
        tokio::select! {
            news = changed.changed() => if news.is_err() { return },
            () = crate::next_tick(CHECK_INTERVAL) => {}
            () = stop.cancelled() => return,
        }
        let me = parts.options.node;
        let (own, drained) = {
            let state = lock_yielding(&parts.state).await;
            let own = state.core.node(me);
            let removed = own
                .filter(|row| row.state == NodeState::Removed)
                .map(|row| row.since_index);
            (removed, own.is_some_and(|row| row.drained))
        };
        let silent = parts.contact.silence() > long_silence(&parts.options);
        let leads = matches!(*parts.lead.borrow(), CurrentLeader::Me { .. });
        let removed = match own {
            Some(index) => {
                wait_for_step_down(&parts).await;
                Some((index, lock_yielding(&parts.state).await.core.next_node_id()))
            }
            None if silent && !leads && asked_at.elapsed() >= QUERY_INTERVAL => {
                asked_at = Instant::now();
                query_removal(&parts).await
            }
            None => None,
        };
        if let Some((index, next)) = removed {
            failpoint!("membership.removed.before_end");
            let own = parts.options.own();
            let error = Error::Removed {
                node: me,
                cluster: parts.cluster,
                index,
                next,
                peer: own.peer.as_str().into(),
                api: own.api.as_str().into(),
            };
            tracing::error!(%error, "fatal error; the process must exit");
            parts.fatal.send_replace(Some(error));
            return;
        }
        let candidacy = Candidacy {
            refilling: parts.store.refilling(),
            disk_full: parts.store.room() == SpaceLevel::Out,
            drained,
            leaderless: silent && !leads,
        };
        let eligible = candidacy.is_eligible();
        let config = parts.raft.runtime_config();
        // Each update wakes Raft, even if it changes nothing.
        if config.is_elect_enabled() != eligible {
            config.elect(eligible);
        }
        if was_eligible.replace(eligible) == Some(!eligible) {
            tracing::info!(
                node = me,
                may_lead = eligible,
                drained,
                "eligibility for elections changed"
            );
        }
    }
}

/// Waits briefly while this node is still the leader, so that the other nodes learn of its removal.
async fn wait_for_step_down(parts: &Parts) {
    let mut lead = parts.lead.clone();
    let over = lead.wait_for(|lead| !matches!(lead, CurrentLeader::Me { .. }));
    let _late = tokio::time::timeout(STEP_DOWN_TIMEOUT, over).await;
}

/// Asks the other members whether this node was removed, and returns the log index of the removal and the next unused
/// node id. A removed node may never see the removal in its own log, because replication to it stops.
async fn query_removal(parts: &Parts) -> Option<(u64, u64)> {
    let members = parts.channels.known();
    let me = parts.options.node;
    let others = members.into_iter().filter(|node| *node != me);
    let responses = futures::future::join_all(others.map(|node| hello(&parts.channels, me, node))).await;
    let responses = responses.into_iter().filter_map(|response| response.ok().flatten());
    let mut ours = responses.filter(|response| response.cluster == Some(parts.cluster));
    ours.find_map(|response| match response.standing {
        Some(MemberStatus::Removed { index }) => Some((index, response.next_node)),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_resort_does_not_override_a_refill_or_a_full_disk() {
        let drained = Candidacy {
            drained: true,
            ..Candidacy::default()
        };
        let last_resort = Candidacy {
            leaderless: true,
            ..drained
        };
        assert!(!drained.is_eligible());
        for eligible in [Candidacy::default(), last_resort] {
            assert!(eligible.is_eligible());
            assert!(
                !Candidacy {
                    refilling: true,
                    ..eligible
                }
                .is_eligible()
            );
            assert!(
                !Candidacy {
                    disk_full: true,
                    ..eligible
                }
                .is_eligible()
            );
        }
    }
}
