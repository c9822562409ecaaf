//! Records of injected faults.

use serde::{Deserialize, Serialize};

use crate::Micros;

/// An injected fault, recorded after it has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The affected node, pair of nodes or worker.
    pub target: String,
    /// The time at which the fault started.
    pub start: Micros,
    /// The time at which the fault ended.
    pub end: Micros,
    /// True if the fault had an observable effect, for example if a killed process had been running and restarted.
    pub took_effect: bool,
}

/// The kinds of fault that can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// A node's process is killed and loses its in-memory state.
    Kill,
    /// A node loses the data that it has not synced.
    PowerCut,
    /// A node is suspended and later resumed.
    Pause,
    /// A node is cut off from the others.
    Partition,
    /// Messages are delayed.
    Delay,
    /// Messages are delivered twice.
    Duplicate,
    /// Messages are dropped.
    Drop,
    /// Leadership moves to another node.
    LeaderChange,
    /// A node's clock jumps.
    ClockJump,
    /// A node is rebuilt from another node's snapshot.
    Snapshot,
    /// A disk is full.
    DiskFull,
    /// A sync fails.
    SyncFail,
    /// Data on a disk is corrupted.
    Corruption,
    /// A disk or CPU is slow.
    Slow,
    /// The membership changes.
    Membership,
    /// A worker is killed.
    WorkerKill,
    /// A worker is suspended for longer than its session timeout, and then resumed.
    WorkerHang,
    /// A worker loses its connection.
    SessionLoss,
    /// A worker sends a report twice.
    DoubleReport,
    /// A worker sends a report long after its attempt.
    LateReport,
    /// The cluster has no quorum for longer than a lease or a session lasts.
    Outage,
    /// The clocks of all nodes advance by days and stay there.
    Days,
    /// Any other fault.
    Other,
}
