//! Defines and schedules faults, and records whether they took effect.

mod availability;
mod deck;
mod disk;
mod machines;
mod members;
mod memory;
mod network;
mod node;
mod requirements;
mod schedule;
mod workers;

use std::fmt;
use std::str::FromStr;

use muster_sim::history::FaultKind;

pub(in crate::chaos) use availability::{EXIT_REJECTED, RECOVERY_TIMEOUT};
use disk::Disk;
pub(crate) use machines::Machines;
pub(in crate::chaos) use members::Operator;
pub(crate) use memory::memory_limit;
pub(crate) use requirements::missing_requirement;
pub(crate) use schedule::{Injector, Log};
pub(in crate::chaos) use workers::inject as trouble_workers;

/// A fault that a chaos run can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fault {
    /// Kills one node, usually the leader, with SIGKILL and restarts it.
    Kill,
    /// Kills two nodes with SIGKILL, one after the other.
    KillTwo,
    /// Kills all nodes with SIGKILL at once.
    KillAll,
    /// Kills a node with SIGKILL several times while it is starting.
    KillStart,
    /// Enqueues jobs until they are rejected for lack of memory, then kills and restarts all nodes. Lowers
    /// `memory_limit` for the whole run.
    KillFull,
    /// Freezes a node with SIGSTOP and resumes it with SIGCONT.
    Pause,
    /// Freezes all nodes, or all followers, for longer than any lease, session or attempt lasts.
    Outage,
    /// Isolates one node from all others.
    Partition,
    /// Partitions the cluster into a majority and a minority.
    Split,
    /// Holds the traffic between a node and one or all others, in one direction only.
    OneWay,
    /// Partitions the cluster into two groups that can both reach one remaining node.
    Bridge,
    /// Disconnects and reconnects a node every 100 ms.
    Flap,
    /// Drops all packets on some links, sometimes for long enough that connections time out. Needs root.
    Blackhole,
    /// Drops a fraction of the packets on some links. Needs root.
    Loss,
    /// Delays all traffic on some links between nodes.
    Delay,
    /// Closes connections between nodes in the middle of a transfer.
    Cut,
    /// Limits the bandwidth of some links between nodes.
    Throttle,
    /// Limits all links to 10 Mbit/s while jobs of the maximum size are enqueued.
    SlowLinks,
    /// Opens a thousand idle connections to a node.
    IdleConnections,
    /// Kills a worker that uses the client library.
    WorkerKill,
    /// Drops a worker's connection while it is running jobs, and discards the worker's state.
    WorkerDrop,
    /// Makes a worker silent for longer than its session's TTL, after which it continues.
    WorkerHang,
    /// Makes a worker report the outcomes of attempts twice.
    DoubleReport,
    /// Makes a worker report the outcomes of attempts after their leases were lost.
    LateReport,
    /// Kills a node, corrupts its log or state on disk, and restarts it.
    Damage,
    /// Fills a node's disk, and later frees the space. Needs root.
    DiskFull,
    /// Simulates a power failure on one node or all nodes, which lose their unsynced writes. Needs root.
    PowerCut,
    /// Temporarily shifts a node's wall clock by up to 30 seconds.
    ClockJump,
    /// Sets the leader's wall clock a year ahead for two seconds.
    ClockYear,
    /// Makes a disk sync fail on a node, which must then exit and recover its data after a restart.
    SyncFail,
    /// Adds a node. Some joins are aborted.
    AddNode,
    /// Removes a node, which is the leader more than half of the time. Its process must then exit.
    RemoveNode,
    /// Permanently deletes a node's data and replaces the node with a new one.
    ReplaceNode,
    /// Transfers leadership to a follower.
    TransferLeader,
    /// Temporarily drains a node, which gives up its sessions and leadership.
    DrainNode,
}

/// The part of the system that a fault affects. Only one fault of each category is active at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Category {
    /// Faults that add, remove, replace or drain nodes, or transfer leadership.
    Members,
    /// Faults in a node's process, disk or clock.
    Node,
    /// Faults in the network links between nodes.
    Network,
    /// Faults that make workers crash, hang, or report twice or late.
    Worker,
}

impl Fault {
    /// All faults.
    pub const ALL: [Self; 35] = [
        Self::Kill,
        Self::KillTwo,
        Self::KillAll,
        Self::KillStart,
        Self::KillFull,
        Self::Pause,
        Self::Outage,
        Self::Partition,
        Self::Split,
        Self::OneWay,
        Self::Bridge,
        Self::Flap,
        Self::Blackhole,
        Self::Loss,
        Self::Delay,
        Self::Cut,
        Self::Throttle,
        Self::SlowLinks,
        Self::IdleConnections,
        Self::WorkerKill,
        Self::WorkerDrop,
        Self::WorkerHang,
        Self::DoubleReport,
        Self::LateReport,
        Self::Damage,
        Self::DiskFull,
        Self::PowerCut,
        Self::ClockJump,
        Self::ClockYear,
        Self::SyncFail,
        Self::AddNode,
        Self::RemoveNode,
        Self::ReplaceNode,
        Self::TransferLeader,
        Self::DrainNode,
    ];

    /// Returns the fault's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::KillTwo => "kill-two",
            Self::KillAll => "kill-all",
            Self::KillStart => "kill-start",
            Self::KillFull => "kill-full",
            Self::Pause => "pause",
            Self::Outage => "outage",
            Self::Partition => "partition",
            Self::Split => "split",
            Self::OneWay => "one-way",
            Self::Bridge => "bridge",
            Self::Flap => "flap",
            Self::Blackhole => "blackhole",
            Self::Loss => "loss",
            Self::Delay => "delay",
            Self::Cut => "cut",
            Self::Throttle => "throttle",
            Self::SlowLinks => "slow-links",
            Self::IdleConnections => "idle-connections",
            Self::WorkerKill => "worker-kill",
            Self::WorkerDrop => "worker-drop",
            Self::WorkerHang => "worker-hang",
            Self::DoubleReport => "double-report",
            Self::LateReport => "late-report",
            Self::Damage => "damage",
            Self::DiskFull => "disk-full",
            Self::PowerCut => "power-cut",
            Self::ClockJump => "clock-jump",
            Self::ClockYear => "clock-year",
            Self::SyncFail => "sync-fail",
            Self::AddNode => "add-node",
            Self::RemoveNode => "remove-node",
            Self::ReplaceNode => "replace-node",
            Self::TransferLeader => "transfer-leader",
            Self::DrainNode => "drain-node",
        }
    }

    /// Whether the fault has special requirements, and is therefore injected only on request.
    pub fn is_special(self) -> bool {
        self.needs_disks() || self.moves_clocks() || matches!(self, Self::SyncFail | Self::KillFull)
    }

    /// Returns whether the fault shifts the wall clocks of nodes.
    pub(crate) fn moves_clocks(self) -> bool {
        matches!(self, Self::ClockJump | Self::ClockYear)
    }

    /// Returns whether the fault needs file systems that can be filled or shut down, which requires root.
    pub(crate) fn needs_disks(self) -> bool {
        matches!(self, Self::DiskFull | Self::PowerCut)
    }

    /// Returns whether the fault needs a private network namespace, so that it cannot affect other processes.
    pub fn needs_own_network(self) -> bool {
        matches!(self, Self::Blackhole | Self::Loss)
    }

    /// Returns the part of the system that the fault affects.
    pub(crate) fn sort(self) -> Category {
        match self {
            Self::Kill
            | Self::KillTwo
            | Self::KillAll
            | Self::KillStart
            | Self::KillFull
            | Self::Outage
            | Self::Pause
            | Self::Damage
            | Self::DiskFull
            | Self::PowerCut
            | Self::ClockJump
            | Self::ClockYear
            | Self::SyncFail => Category::Node,
            Self::Partition
            | Self::Split
            | Self::OneWay
            | Self::Bridge
            | Self::Flap
            | Self::Blackhole
            | Self::Loss
            | Self::Delay
            | Self::Cut
            | Self::Throttle
            | Self::SlowLinks
            | Self::IdleConnections => Category::Network,
            Self::WorkerKill | Self::WorkerDrop | Self::WorkerHang | Self::DoubleReport | Self::LateReport => {
                Category::Worker
            }
            Self::AddNode | Self::RemoveNode | Self::ReplaceNode | Self::TransferLeader | Self::DrainNode => {
                Category::Members
            }
        }
    }

    /// Returns the broader kind of fault under which this one is recorded in the run's history, for the checkers.
    pub(crate) fn kind(self) -> FaultKind {
        match self {
            Self::Kill | Self::KillTwo | Self::KillAll | Self::KillStart | Self::KillFull => FaultKind::Kill,
            Self::Outage => FaultKind::Outage,
            Self::Pause => FaultKind::Pause,
            Self::Partition | Self::Split | Self::OneWay | Self::Bridge | Self::Flap | Self::Blackhole => {
                FaultKind::Partition
            }
            Self::Delay => FaultKind::Delay,
            Self::Loss | Self::Cut => FaultKind::Drop,
            Self::Throttle | Self::SlowLinks => FaultKind::Slow,
            Self::IdleConnections => FaultKind::Other,
            Self::WorkerKill => FaultKind::WorkerKill,
            Self::WorkerDrop => FaultKind::SessionLoss,
            Self::WorkerHang => FaultKind::WorkerHang,
            Self::DoubleReport => FaultKind::DoubleReport,
            Self::LateReport => FaultKind::LateReport,
            Self::Damage => FaultKind::Corruption,
            Self::DiskFull => FaultKind::DiskFull,
            Self::PowerCut => FaultKind::PowerCut,
            Self::ClockJump | Self::ClockYear => FaultKind::ClockJump,
            Self::SyncFail => FaultKind::SyncFail,
            Self::AddNode | Self::RemoveNode | Self::ReplaceNode | Self::DrainNode => FaultKind::Membership,
            Self::TransferLeader => FaultKind::LeaderChange,
        }
    }

    /// Returns the fault's relative frequency: the number of its copies in the shuffled list from which faults are
    /// drawn.
    pub(crate) fn weight(self) -> usize {
        match self {
            Self::Kill | Self::Pause => 3,
            Self::DiskFull | Self::PowerCut | Self::OneWay | Self::Partition => 2,
            _ => 1,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|fault| fault.name() == text).ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            format!("{text:?} is no fault; there are {names}")
        })
    }
}
