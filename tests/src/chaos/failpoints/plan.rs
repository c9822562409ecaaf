//! Plans the trials: each failpoint, with each of its actions, on the nodes that reach it.

use std::fmt;

use super::points::Point;

/// The failpoints that the failpoint tests cannot trigger, each with the reason.
pub(super) const UNREACHABLE: &[(&str, &str)] = &[
    (
        "checkpoint.take.between_parts",
        "more than 2,000 jobs would have to change between two checkpoints",
    ),
    (
        "fetch.detach.before",
        "only clusters at the feature levels of releases 0.1 and 0.2 use this code",
    ),
];

/// The action of an armed failpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Action {
    /// The process exits immediately.
    Die,
    /// The failpoint returns an error.
    Fail,
    /// The thread that reaches the failpoint sleeps for 100 ms. This happens a few times.
    Pause,
}

impl Action {
    pub(super) const ALL: [Self; 3] = [Self::Die, Self::Fail, Self::Pause];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Die => "die",
            Self::Fail => "fail",
            Self::Pause => "pause",
        }
    }

    /// Returns the action in the syntax that arms a failpoint. Errors and pauses occur a limited number of times, so
    /// that the cluster can recover.
    pub(super) fn armed(self) -> &'static str {
        match self {
            Self::Die => "return(die)",
            Self::Fail => "5*return(error)",
            Self::Pause => "3*return(pause)",
        }
    }

    /// Returns how often the action fires before it disarms itself.
    pub(super) fn times(self) -> u64 {
        match self {
            Self::Die => 1,
            Self::Fail => 5,
            Self::Pause => 3,
        }
    }

    /// Returns how many failpoints one trial may arm with this action. Pauses do not stop the node, so many can be
    /// tested together.
    fn max_points_per_trial(self) -> usize {
        match self {
            Self::Die | Self::Fail => 1,
            Self::Pause => 10,
        }
    }
}

/// The role of the node on which a failpoint is armed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Role {
    Leader,
    Follower,
    /// A node that joins the cluster and is removed afterwards.
    Newcomer,
}

impl Role {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Newcomer => "newcomer",
        }
    }
}

/// An activity that makes a node reach a failpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Trigger {
    /// The normal load of clients and workers.
    Load,
    /// Jobs with large payloads are enqueued until old entries are purged from the Raft log.
    Purge,
    /// The node is restarted.
    Start,
    /// The node is restarted with a corrupt log, and repairs itself with data from its peers.
    Refill,
    /// Another node is restarted with a corrupt log, so that the node under test sends it a snapshot.
    SendSnapshot,
    /// Leadership is transferred to and from the node.
    HandOver,
    /// The leader is killed.
    KillLeader,
    /// A follower other than the node under test is down until the worker sessions on it expire.
    Down,
    /// The node is partitioned while it is the leader, and reconnects after a new leader has been elected.
    CutOff,
    /// Another node joins the cluster through the node under test, and is then removed.
    Members,
    /// The node under test joins the cluster and is then removed.
    Join,
    /// The node is drained.
    Drain,
    /// Workers lose their connections.
    Workers,
    /// A backup is created.
    Backup,
}

use Role::{Follower, Leader, Newcomer};

const BOTH: &[Role] = &[Leader, Follower];

/// Maps a prefix of failpoint names to the activity that triggers those failpoints and the node roles that reach them.
/// The first matching prefix applies.
const TRIGGER_RULES: &[(&str, Trigger, &[Role])] = &[
    ("apply.entry.after_answer", Trigger::Load, &[Leader]),
    ("apply.", Trigger::Load, BOTH),
    ("archive.", Trigger::Load, &[Leader]),
    ("backup.object.", Trigger::Load, &[Leader]),
    ("backup.", Trigger::Backup, &[Leader]),
    ("file.replace.", Trigger::Refill, &[Follower]),
    ("hand_over.", Trigger::HandOver, &[Leader]),
    ("identity.", Trigger::Join, &[Newcomer]),
    ("join.", Trigger::Join, &[Newcomer]),
    // All workers may be connected to one node. Dropping their connections moves them between nodes.
    ("lease.", Trigger::Workers, BOTH),
    ("level.", Trigger::Refill, &[Follower]),
    ("log.make.", Trigger::Refill, &[Follower]),
    ("log.open.", Trigger::Start, &[Follower]),
    ("log.purge.", Trigger::Purge, BOTH),
    ("log.read.", Trigger::Down, &[Leader]),
    ("log.reclaim.", Trigger::Purge, BOTH),
    ("log.truncate.", Trigger::CutOff, &[Leader]),
    ("log.vote.", Trigger::HandOver, BOTH),
    ("mark.sync.", Trigger::HandOver, BOTH),
    ("members.", Trigger::Members, BOTH),
    ("membership.removed.", Trigger::Join, &[Newcomer]),
    ("membership.", Trigger::Members, &[Leader]),
    ("peer.append.before_open", Trigger::HandOver, &[Follower]),
    ("peer.append.before_answer", Trigger::Load, &[Follower]),
    ("peer.append.received", Trigger::Load, &[Follower]),
    ("peer.append.", Trigger::Load, &[Leader]),
    ("peer.hand_over.", Trigger::HandOver, &[Leader]),
    ("peer.join.", Trigger::Members, BOTH),
    ("peer.log_end.", Trigger::SendSnapshot, &[Leader]),
    ("peer.pre_vote.", Trigger::KillLeader, &[Follower]),
    ("peer.propose.", Trigger::Load, &[Leader]),
    ("peer.read_index.", Trigger::Load, &[Leader]),
    ("peer.snapshot.after_answer", Trigger::SendSnapshot, &[Leader]),
    ("peer.snapshot.before_part", Trigger::SendSnapshot, &[Leader]),
    ("peer.snapshot.before_send", Trigger::SendSnapshot, &[Leader]),
    ("peer.snapshot", Trigger::Refill, &[Follower]),
    ("peer.transfer_leader.received", Trigger::HandOver, &[Follower]),
    ("peer.transfer_leader.before_answer", Trigger::HandOver, &[Follower]),
    ("peer.transfer_leader.", Trigger::HandOver, &[Leader]),
    ("peer.vote.received", Trigger::HandOver, BOTH),
    ("peer.vote.before_answer", Trigger::HandOver, BOTH),
    ("peer.vote.", Trigger::HandOver, &[Follower]),
    ("peer.vouch.before_send", Trigger::Workers, &[Follower]),
    ("peer.vouch.", Trigger::Workers, &[Leader]),
    ("proposal.forward.", Trigger::Load, &[Follower]),
    ("proposal.", Trigger::Load, &[Leader]),
    ("purge.", Trigger::Purge, BOTH),
    ("raft.purge.", Trigger::Purge, BOTH),
    ("raft.replicate.", Trigger::Load, &[Leader]),
    ("raft.truncate.", Trigger::CutOff, &[Leader]),
    ("raft.vote.", Trigger::HandOver, BOTH),
    ("refill.", Trigger::Refill, &[Follower]),
    ("report.", Trigger::Workers, BOTH),
    ("scheduler.lost.", Trigger::Down, &[Leader]),
    ("scheduler.reign.", Trigger::HandOver, &[Follower]),
    ("scheduler.", Trigger::Load, &[Leader]),
    ("session.orphan.", Trigger::Start, &[Follower]),
    ("session.quiet.", Trigger::Drain, &[Follower]),
    ("session.reconcile.", Trigger::Refill, &[Follower]),
    ("session.", Trigger::Workers, BOTH),
    ("snapshot.build.", Trigger::Purge, BOTH),
    ("snapshot.current.", Trigger::SendSnapshot, &[Leader]),
    ("snapshot.install.", Trigger::Refill, &[Follower]),
    ("snapshot.pack.", Trigger::SendSnapshot, &[Leader]),
    ("snapshot.pin.", Trigger::Purge, BOTH),
    ("snapshot.prepare.", Trigger::Refill, &[Follower]),
    ("snapshot.unpack.", Trigger::Refill, &[Follower]),
    ("state.make.", Trigger::Refill, &[Follower]),
    ("state.open.", Trigger::Start, &[Follower]),
    ("store.open.", Trigger::Start, &[Follower]),
    ("", Trigger::Load, BOTH),
];

/// A set of failpoints that are armed together on one node, with the same action.
#[derive(Clone, Debug)]
pub(super) struct Trial {
    pub(super) points: Vec<Point>,
    pub(super) action: Action,
    pub(super) role: Role,
    pub(super) trigger: Trigger,
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.points.as_slice() {
            [point] => f.write_str(&point.name)?,
            points => write!(f, "{} points", points.len())?,
        }
        write!(f, ", {}, {}", self.action.name(), self.role.name())
    }
}

/// Returns the activity that triggers a failpoint, and the node roles that reach it.
fn trigger_for(point: &Point) -> (Trigger, &'static [Role]) {
    let fits = |(prefix, ..): &&(&str, Trigger, &[Role])| point.name.starts_with(prefix);
    let (_, trigger, roles) = TRIGGER_RULES.iter().find(fits).expect("the last fits all");
    (*trigger, roles)
}

/// Plans all trials for the given failpoints. Pauses come first, because they are the least disruptive.
pub(super) fn trials(points: &[Point]) -> Vec<Trial> {
    let mut trials: Vec<Trial> = Vec::new();
    for action in [Action::Pause, Action::Fail, Action::Die] {
        for point in points.iter().filter(|point| action != Action::Fail || point.fails) {
            let (trigger, roles) = trigger_for(point);
            for role in roles {
                let open = trials.iter_mut().find(|trial| {
                    let same = trial.action == action && trial.role == *role && trial.trigger == trigger;
                    same && trial.points.len() < action.max_points_per_trial()
                });
                match open {
                    Some(trial) => trial.points.push(point.clone()),
                    None => trials.push(Trial {
                        points: vec![point.clone()],
                        action,
                        role: *role,
                        trigger,
                    }),
                }
            }
        }
    }
    trials
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::failpoints::points;

    #[test]
    fn every_failpoint_is_tested_with_each_supported_action() {
        let points = points();
        let trials = trials(&points);
        for point in &points {
            let tried = |action| {
                let with = trials.iter().filter(|trial| trial.action == action);
                with.filter(|trial| trial.points.contains(point)).count()
            };
            let roles = trigger_for(point).1.len();
            assert_eq!(tried(Action::Die), roles, "{}", point.name);
            assert_eq!(tried(Action::Pause), roles, "{}", point.name);
            assert_eq!(
                tried(Action::Fail),
                if point.fails { roles } else { 0 },
                "{}",
                point.name
            );
        }
    }

    #[test]
    fn every_trigger_rule_matches_some_failpoint() {
        let points = points();
        for (at, (prefix, ..)) in TRIGGER_RULES.iter().enumerate() {
            let first = |point: &&Point| {
                TRIGGER_RULES
                    .iter()
                    .position(|(prefix, ..)| point.name.starts_with(prefix))
                    == Some(at)
            };
            assert!(points.iter().any(|point| first(&point)), "{prefix:?} fits no point");
        }
        for (name, _) in UNREACHABLE {
            assert!(points.iter().any(|point| point.name == *name), "{name} is no point");
        }
    }
}
