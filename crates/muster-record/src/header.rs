//! The header line of a test history, which is the record of a test run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{FaultKind, Micros, OperationKind};

/// The version of the test history format that this crate writes, and the only version that it reads.
pub const VERSION: u32 = 1;

/// The first line of a test history. It describes the run and the requirements that the recorded activity must meet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The format version, which must equal [`VERSION`].
    pub muster_history: u32,
    /// The program that wrote the history, and the parameters needed to reproduce the run.
    pub source: String,
    /// The wall-clock time at which the clock of the history's records reads 0, in milliseconds since the Unix epoch,
    /// or 0 if it is unknown. It allows workers' timestamps to be compared with the start times that clients requested.
    #[serde(default)]
    pub epoch_ms: u64,
    /// The tolerance for clock skew and delivery delays that the checkers allow when they compare recorded times, in
    /// microseconds.
    #[serde(default = "default_slack")]
    pub slack_us: Micros,
    /// Whether the nodes may run out of memory for live jobs.
    #[serde(default)]
    pub limits_memory: bool,
    /// The activity that the history must contain for the run to be valid.
    #[serde(default)]
    pub demands: Demands,
}

fn default_slack() -> Micros {
    10_000_000
}

/// The operations and faults that a test history must contain for the run to be valid, because an idle run proves
/// nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demands {
    /// The minimum number of successful calls for each operation.
    #[serde(default)]
    pub operations: BTreeMap<OperationKind, u64>,
    /// The kinds of fault that must have taken effect at least once, in addition to every kind that was injected.
    #[serde(default)]
    pub faults: Vec<FaultKind>,
    /// If set, the run continued after the last fault until all work had drained, which must take at most this many
    /// microseconds.
    #[serde(default)]
    pub drained_within_us: Option<Micros>,
}

impl Header {
    /// Creates a header with the current format version, which requires no minimum activity of the run.
    pub fn new(source: impl Into<String>) -> Self {
        Self {
            muster_history: VERSION,
            source: source.into(),
            epoch_ms: 0,
            slack_us: default_slack(),
            limits_memory: false,
            demands: Demands::default(),
        }
    }
}
