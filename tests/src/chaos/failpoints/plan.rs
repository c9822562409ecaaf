//! Plans the trials: each failpoint, with each of its actions, on the nodes that reach it.

use std::fmt;

use super::points::Point;

/// Points that the campaign does not reach, and why.
pub(super) const OUT_OF_REACH: &[(&str, &str)] = &[(
    "checkpoint.take.between_parts",
    "more than 2,000 jobs would have to change between two checkpoints",
)];

/// What an armed point does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Action {
    /// The process ends at once.
    Die,
    /// An error is returned.
    Fail,
    /// The thread stands still for 100 ms, a few times.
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

    /// As a point is armed with it. Errors and pauses end by themselves, so that the cluster goes on.
    pub(super) fn armed(self) -> &'static str {
        match self {
            Self::Die => "return(die)",
            Self::Fail => "5*return(error)",
            Self::Pause => "3*return(pause)",
        }
    }

    /// How often it acts at most, before it is disarmed.
    pub(super) fn times(self) -> u64 {
        match self {
            Self::Die => 1,
            Self::Fail => 5,
            Self::Pause => 3,
        }
    }

    /// Points that are armed at once. A pause ends nothing, so many can be tried together.
    fn together(self) -> usize {
        match self {
            Self::Die | Self::Fail => 1,
            Self::Pause => 10,
        }
    }
}

/// The node on which a point is armed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Role {
    Leader,
    Follower,
    /// One that joins, and is removed after.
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

/// What brings a node to pass a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Trigger {
    /// Clients and workers alone.
    Load,
    /// Jobs with large payloads, until the log is purged.
    Purge,
    /// It is started again.
    Start,
    /// It is started again with a damaged log, and refills itself.
    Refill,
    /// Another node does, and gets its snapshot from here.
    Feed,
    /// The lead is handed to it and from it.
    HandOver,
    /// The leader is killed.
    Fall,
    /// Another follower is down for longer than its sessions live.
    Down,
    /// It leads, is cut off, and comes back to another leader.
    CutOff,
    /// Another node joins and is removed.
    Members,
    /// It joins and is removed.
    Join,
    /// It is drained.
    Drain,
    /// Workers lose their connections.
    Workers,
    /// A backup is made.
    Backup,
}

use Role::{Follower, Leader, Newcomer};

const BOTH: &[Role] = &[Leader, Follower];

/// By the beginning of names, the first that fits: what brings a node to pass the point, and which nodes pass it.
const WAYS: &[(&str, Trigger, &[Role])] = &[
    ("apply.entry.after_answer", Trigger::Load, &[Leader]),
    ("apply.", Trigger::Load, BOTH),
    ("archive.", Trigger::Load, &[Leader]),
    ("backup.object.", Trigger::Load, &[Leader]),
    ("backup.", Trigger::Backup, &[Leader]),
    ("file.replace.", Trigger::Refill, &[Follower]),
    ("hand_over.", Trigger::HandOver, &[Leader]),
    ("identity.", Trigger::Join, &[Newcomer]),
    ("join.", Trigger::Join, &[Newcomer]),
    // All workers may have gone to one node, and drift with every connection that is lost.
    ("lease.", Trigger::Workers, BOTH),
    ("level.", Trigger::Refill, &[Follower]),
    ("log.make.", Trigger::Refill, &[Follower]),
    ("log.open.", Trigger::Start, &[Follower]),
    ("log.purge.", Trigger::Purge, BOTH),
    ("log.read.", Trigger::Down, &[Leader]),
    ("log.reclaim.", Trigger::Purge, BOTH),
    ("log.truncate.", Trigger::CutOff, &[Leader]),
    ("log.vote.", Trigger::HandOver, BOTH),
    ("members.", Trigger::Members, BOTH),
    ("membership.removed.", Trigger::Join, &[Newcomer]),
    ("membership.", Trigger::Members, &[Leader]),
    ("peer.append.before_open", Trigger::HandOver, &[Follower]),
    ("peer.append.before_answer", Trigger::Load, &[Follower]),
    ("peer.append.received", Trigger::Load, &[Follower]),
    ("peer.append.", Trigger::Load, &[Leader]),
    ("peer.hand_over.", Trigger::HandOver, &[Leader]),
    ("peer.join.", Trigger::Members, BOTH),
    ("peer.log_end.", Trigger::Feed, &[Leader]),
    ("peer.pre_vote.", Trigger::Fall, &[Follower]),
    ("peer.propose.", Trigger::Load, &[Leader]),
    ("peer.read_index.", Trigger::Load, &[Leader]),
    ("peer.snapshot.after_answer", Trigger::Feed, &[Leader]),
    ("peer.snapshot.before_part", Trigger::Feed, &[Leader]),
    ("peer.snapshot.before_send", Trigger::Feed, &[Leader]),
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
    ("snapshot.current.", Trigger::Feed, &[Leader]),
    ("snapshot.install.", Trigger::Refill, &[Follower]),
    ("snapshot.pack.", Trigger::Feed, &[Leader]),
    ("snapshot.pin.", Trigger::Purge, BOTH),
    ("snapshot.prepare.", Trigger::Refill, &[Follower]),
    ("snapshot.unpack.", Trigger::Refill, &[Follower]),
    ("state.make.", Trigger::Refill, &[Follower]),
    ("state.open.", Trigger::Start, &[Follower]),
    ("store.open.", Trigger::Start, &[Follower]),
    ("", Trigger::Load, BOTH),
];

/// Some points, armed with one action on one node at the same time.
#[derive(Clone, Debug)]
pub(super) struct Trial {
    pub(super) points: Vec<Point>,
    pub(super) action: Action,
    pub(super) role: Role,
    pub(super) way: Trigger,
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

/// What brings nodes to pass a point, and which.
fn way(point: &Point) -> (Trigger, &'static [Role]) {
    let fits = |(prefix, ..): &&(&str, Trigger, &[Role])| point.name.starts_with(prefix);
    let (_, way, roles) = WAYS.iter().find(fits).expect("the last fits all");
    (*way, roles)
}

/// All trials of these points: pauses first, which disturb least.
pub(super) fn trials(points: &[Point]) -> Vec<Trial> {
    let mut trials: Vec<Trial> = Vec::new();
    for action in [Action::Pause, Action::Fail, Action::Die] {
        for point in points.iter().filter(|point| action != Action::Fail || point.fails) {
            let (way, roles) = way(point);
            for role in roles {
                let open = trials.iter_mut().find(|trial| {
                    let same = trial.action == action && trial.role == *role && trial.way == way;
                    same && trial.points.len() < action.together()
                });
                match open {
                    Some(trial) => trial.points.push(point.clone()),
                    None => trials.push(Trial {
                        points: vec![point.clone()],
                        action,
                        role: *role,
                        way,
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
    fn each_point_is_tried_with_each_action_it_has() {
        let points = points();
        let trials = trials(&points);
        for point in &points {
            let tried = |action| {
                let with = trials.iter().filter(|trial| trial.action == action);
                with.filter(|trial| trial.points.contains(point)).count()
            };
            let roles = way(point).1.len();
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
    fn no_rule_is_there_for_nothing() {
        let points = points();
        for (at, (prefix, ..)) in WAYS.iter().enumerate() {
            let first =
                |point: &&Point| WAYS.iter().position(|(prefix, ..)| point.name.starts_with(prefix)) == Some(at);
            assert!(points.iter().any(|point| first(&point)), "{prefix:?} fits no point");
        }
        for (name, _) in OUT_OF_REACH {
            assert!(points.iter().any(|point| point.name == *name), "{name} is no point");
        }
    }
}
