//! The stored retention settings.

use serde::{Deserialize, Serialize};

use crate::jobs::job::JobState;
use crate::protocol::ids::{Millis, Name, Timestamp};

const DAY: Millis = 24 * 3_600_000;

/// The id of an ended job is known for so long after its end, however short its row is kept: a repeat of its enqueue is recognised.
pub const KEPT_IDS: Millis = DAY;
/// An idempotency key is taken for so long after the acceptance of its job, and as long as that lives.
pub const KEPT_KEYS: Millis = DAY;
/// Added to the `leaves_at` of a finished step while its workflow runs, because a retry of the workflow would need the step. About 2,200 years.
pub const HELD: Timestamp = 1 << 46;
/// Part of the smallest member's file system that the history of a new cluster may take.
pub(super) const DEFAULT_DISK_PERCENT: u32 = 25;

/// The rules of a new cluster: dead jobs two weeks, all others a day.
pub(super) fn default_retention() -> Vec<Keep> {
    let rule = |state, time| Keep {
        queue: "".into(),
        kind: "".into(),
        state: Some(state),
        time,
    };
    vec![
        rule(JobState::Succeeded, DAY),
        rule(JobState::Cancelled, DAY),
        rule(JobState::Expired, DAY),
        rule(JobState::Dead, 14 * DAY),
    ]
}

/// How long some ended jobs are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    /// Those of this kind; empty: of all.
    pub kind: Name,
    /// Those that ended so; `None`: however they ended.
    pub state: Option<JobState>,
    /// From their end on, up to 3,650 days; 0: for ever.
    pub time: Millis,
    /// Those of this queue; empty: of all.
    pub queue: Name,
}

impl Keep {
    /// Of two rules for a job the greater one counts.
    pub(super) fn specific(&self) -> (bool, bool, bool) {
        (!self.kind.is_empty(), !self.queue.is_empty(), self.state.is_some())
    }
}

/// The single row of the history's settings. All zero: everything is kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRow {
    /// How long ended jobs are kept; those that no rule names, for ever.
    pub retention: Vec<Keep>,
    /// Part of the smallest member's file system that it may take; 0: not bounded by it.
    pub disk_percent: u32,
    /// Bytes that it may take on each node; 0: not bounded by it.
    pub bytes_max: u64,
    /// Nothing has left since this time, in replicated time: the cluster was restored, and nobody has said yet how long jobs are kept. 0: they
    /// leave.
    pub stopped_at: Timestamp,
}

impl HistoryRow {
    /// At the replicated time `now`, jobs that were to leave the history by this time have left it.
    pub fn time(&self, now: Timestamp) -> Timestamp {
        if self.stopped_at == 0 { now } else { self.stopped_at }
    }
}
