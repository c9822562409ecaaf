//! Responds to low disk space.
//!
//! A leader below its reserve transfers leadership to a node with more space. If no majority has enough space, the
//! leader rejects new jobs, while running jobs and reads continue. A node with a full disk accepts no entries and does
//! not stand for election, and as the leader it rejects all commands. Normal operation resumes when space is freed. See
//! `docs/internals/adr/021-full-disks.md`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use muster_core::{Command, NodeId};
use muster_store::{SpaceLevel, Store};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::blocking::blocking;
use crate::proposer::has_new_jobs;
use crate::status::facts::Facts;
use crate::status::leadership::CurrentLeader;
use crate::status::metrics::CurrentMetrics;
use crate::time::housekeeping;
use crate::types::OpenRaft;

/// The interval between checks of the free disk space.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The minimum time between attempts by a leader that is low on disk space to transfer leadership.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(3);
/// How long a majority must have had enough disk space before a leader that is low on space transfers leadership. Disks
/// of equal size fill up together, and peer reports are up to half a second old. A leader that is elected just as a
/// majority runs out of space cannot commit its first entry.
const TRANSFER_DELAY: Duration = Duration::from_secs(2);
/// The retry delay suggested to callers that are rejected for lack of disk space.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The disk space level that determines which commands the leader accepts. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct DiskAlarm(Arc<AtomicU8>);

impl DiskAlarm {
    fn set(&self, room: SpaceLevel) {
        self.0.store(room as u8, Ordering::Relaxed);
    }

    /// Returns true if there is enough disk space to accept all commands.
    pub(crate) fn is_open(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    /// Returns true if these commands must be rejected for lack of disk space.
    pub(crate) fn refuses(&self, commands: &[Command]) -> bool {
        match self.0.load(Ordering::Relaxed) {
            0 => false,
            1 => has_new_jobs(commands),
            _ => true,
        }
    }
}

/// Returns the best disk space level that a majority of each voter set has, where `room` gives each node's level. The
/// caller treats nodes with an unknown level as having enough space, because detecting unreachable nodes is Raft's
/// responsibility.
fn cluster_space_level(voters: &[BTreeSet<NodeId>], room: impl Fn(NodeId) -> SpaceLevel) -> SpaceLevel {
    let of_set = |set: &BTreeSet<NodeId>| {
        let mut levels: Vec<_> = set.iter().map(|node| room(*node)).collect();
        levels.sort_unstable();
        levels.get(set.len() / 2).copied().unwrap_or_default()
    };
    voters.iter().map(of_set).max().unwrap_or_default()
}

/// Decides when a leader that is low on disk space transfers leadership.
#[derive(Default)]
struct HandoverTimer {
    /// The time since which a majority of the nodes has had enough disk space while this leader has not.
    better_since: Option<Instant>,
    tried: Option<Instant>,
}

impl HandoverTimer {
    /// Returns true if the leader should transfer leadership now: `better` (a majority has enough disk space, but this
    /// node does not) has been true for long enough, and no transfer was attempted recently.
    fn is_due(&mut self, better: bool, now: Instant) -> bool {
        if !better {
            self.better_since = None;
            return false;
        }
        let since = *self.better_since.get_or_insert(now);
        now - since >= TRANSFER_DELAY && self.tried.is_none_or(|at| now - at > TRANSFER_INTERVAL)
    }

    fn handed_over(&mut self, now: Instant) {
        self.tried = Some(now);
    }
}

/// The background task that monitors this node's disk space and, on the leader, that of the cluster.
pub(crate) struct DiskWatcher {
    pub(crate) node: NodeId,
    pub(crate) raft: OpenRaft,
    pub(crate) store: Store,
    pub(crate) facts: Facts,
    pub(crate) disk_alarm: DiskAlarm,
    pub(crate) lead: watch::Receiver<CurrentLeader>,
}

impl DiskWatcher {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut tick = housekeeping::every(CHECK_INTERVAL);
        let mut known = SpaceLevel::Enough;
        let mut refused = SpaceLevel::Enough;
        let mut timer = HandoverTimer::default();
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = stop.cancelled() => return,
            }
            let store = self.store.clone();
            let measured = blocking(move || store.refresh_space()).await;
            let space = match measured {
                Ok(Ok(space)) => space,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "could not determine the free disk space");
                    continue;
                }
                Err(_) => return,
            };
            self.facts.set_space(space);
            metrics::gauge!("muster_disk_free_bytes").set(space.free as f64);
            metrics::gauge!("muster_disk_reserve_bytes").set(space.reserve as f64);
            if space.room != known {
                self.changed(space);
                known = space.room;
            }
            let majority = self.majority_space_level(space.room);
            // A leader that is itself low on space also rejects commands until it has transferred leadership.
            let room = if majority.is_some() {
                majority.max(Some(space.room))
            } else {
                None
            };
            let room = room.unwrap_or_default();
            self.disk_alarm.set(room);
            if room != refused {
                report(refused, room);
                refused = room;
            }
            // Transfer leadership only if a majority has space. A new leader cannot even serve reads until it commits
            // its first entry.
            let better = known > SpaceLevel::Enough && majority == Some(SpaceLevel::Enough);
            if timer.is_due(better, Instant::now()) && self.hand_over().await {
                timer.handed_over(Instant::now());
            }
        }
    }

    fn changed(&self, space: muster_store::Space) {
        let (free, reserve) = (space.free, space.reserve);
        match space.room {
            SpaceLevel::Enough => tracing::info!(node = self.node, free, "disk space is available again"),
            SpaceLevel::Low => tracing::warn!(
                node = self.node,
                free,
                reserve,
                "the disk is nearly full; free up space, because new jobs are rejected when a majority of nodes are \
                 low on disk space"
            ),
            SpaceLevel::Out => tracing::error!(
                node = self.node,
                free,
                reserve,
                "the disk is full; this node accepts no log entries until space is freed"
            ),
        }
    }

    /// Returns the disk space level that a majority of the voters has, or `None` if this node is not the leader.
    fn majority_space_level(&self, own: SpaceLevel) -> Option<SpaceLevel> {
        if !matches!(*self.lead.borrow(), CurrentLeader::Me { .. }) {
            return None;
        }
        let membership = self.raft.current_server_metrics().membership_config;
        let room = |node| {
            if node == self.node {
                own
            } else {
                self.facts.room(node).unwrap_or_default()
            }
        };
        Some(cluster_space_level(membership.membership().get_joint_config(), room))
    }

    /// Starts a leadership transfer to the most up-to-date voter with enough space. Returns false if there is no such
    /// voter.
    async fn hand_over(&self) -> bool {
        let target = {
            let metrics = self.raft.current_metrics();
            let voters: BTreeSet<_> = metrics.membership_config.voter_ids().collect();
            let replicated = metrics.replication.iter().flatten();
            let fit = |node: &NodeId| voters.contains(node) && self.facts.room(*node) == Some(SpaceLevel::Enough);
            replicated
                .filter(|(node, _)| **node != self.node && fit(node))
                .max_by_key(|(_, matched)| matched.map(|matched| matched.index))
                .map(|(node, _)| *node)
        };
        let Some(target) = target else { return false };
        tracing::warn!(
            node = self.node,
            to = target,
            "the disk is nearly full; transferring leadership"
        );
        // The result is ignored, because Raft reports failures itself.
        let _asked = self.raft.trigger().transfer_leader(target).await;
        true
    }
}

fn report(was: SpaceLevel, now: SpaceLevel) {
    metrics::gauge!("muster_disk_refusing").set(f64::from(now as u8));
    match now {
        SpaceLevel::Enough => tracing::info!("accepting commands again"),
        SpaceLevel::Low => tracing::warn!(
            ?was,
            "a majority of nodes are low on disk space; rejecting new jobs, while other operations continue"
        ),
        SpaceLevel::Out => tracing::error!(?was, "disks are full; rejecting all writes, while reads continue"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_space_level_follows_majority() {
        use SpaceLevel::{Enough, Low, Out};
        let three = [BTreeSet::from([1, 2, 3])];
        for (levels, expected) in [
            ([Enough, Enough, Enough], Enough),
            ([Out, Enough, Enough], Enough),
            ([Enough, Low, Enough], Enough),
            ([Enough, Low, Low], Low),
            ([Enough, Low, Out], Low),
            ([Enough, Out, Out], Out),
            ([Out, Out, Out], Out),
        ] {
            let room = |node: NodeId| levels[node as usize - 1];
            assert_eq!(cluster_space_level(&three, room), expected, "{levels:?}");
        }
        // In a joint membership, both voter sets need a majority with space.
        let joint = [BTreeSet::from([1, 2, 3]), BTreeSet::from([4, 5, 6])];
        assert_eq!(
            cluster_space_level(&joint, |node| if node > 4 { Low } else { Enough }),
            Low
        );
        assert_eq!(cluster_space_level(&[BTreeSet::from([1])], |_| Out), Out);
    }

    #[test]
    fn leadership_is_not_transferred_while_disks_fill_together() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut timer = HandoverTimer::default();
        assert!(!timer.is_due(true, at(0)));
        assert!(!timer.is_due(true, at(1_900)));
        assert!(!timer.is_due(false, at(1_950)), "now the others are full, too");
        assert!(!timer.is_due(true, at(2_000)) && !timer.is_due(true, at(3_900)));
        assert!(timer.is_due(true, at(4_000)));
        timer.handed_over(at(4_000));
        assert!(!timer.is_due(true, at(6_500)), "it was asked for just now");
        assert!(timer.is_due(true, at(7_100)));
    }

    #[test]
    fn new_jobs_are_rejected_before_other_commands() {
        let disk_alarm = DiskAlarm::default();
        let enqueue = || vec![Command::Tick, crate::proposer::testing::enqueue("default", 0)];
        for (room, jobs, others) in [
            (SpaceLevel::Enough, false, false),
            (SpaceLevel::Low, true, false),
            (SpaceLevel::Out, true, true),
        ] {
            disk_alarm.set(room);
            assert_eq!(
                (disk_alarm.refuses(&enqueue()), disk_alarm.refuses(&[Command::Tick])),
                (jobs, others),
                "{room:?}"
            );
        }
    }
}
