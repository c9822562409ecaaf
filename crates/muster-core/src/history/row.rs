//! The stored retention settings.

use serde::{Deserialize, Serialize};

use crate::jobs::job::JobState;
use crate::protocol::ids::{Millis, Name, Timestamp};

const DAY: Millis = 24 * 3_600_000;

/// How long a job's id is remembered after the job finishes, however short its retention is, so that a retry of its
/// enqueue is recognised.
pub const KEPT_IDS: Millis = DAY;
/// How long an idempotency key is reserved after its job is accepted. The key also stays reserved while the job is
/// live.
pub const KEPT_KEYS: Millis = DAY;
/// Added to the `leaves_at` of a finished step while its workflow runs, because a retry of the workflow would need the step. About 2,200 years.
pub const HELD: Timestamp = 1 << 46;
/// The history size limit of a new cluster, as a percentage of the smallest member's file system.
pub(super) const DEFAULT_DISK_PERCENT: u32 = 25;

/// Returns the retention rules of a new cluster: two weeks for dead jobs, and one day for all others.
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

/// A retention rule for finished jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    /// The kind that the rule applies to, or empty for all kinds.
    pub kind: Name,
    /// The final state that the rule applies to, or `None` for all states.
    pub state: Option<JobState>,
    /// How long a job is retained after it finishes, up to 3,650 days, or 0 for forever.
    pub time: Millis,
    /// The queue that the rule applies to, or empty for all queues.
    pub queue: Name,
}

impl Keep {
    /// Returns the rule's specificity. Of two rules that match a job, the one with the greater value applies.
    pub(super) fn specificity(&self) -> (bool, bool, bool) {
        (!self.kind.is_empty(), !self.queue.is_empty(), self.state.is_some())
    }
}

/// The singleton row of history settings. With all fields empty or zero, every job is retained forever.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRow {
    /// The retention rules. A job that matches no rule is retained forever.
    pub retention: Vec<Keep>,
    /// The maximum size of the history as a percentage of the smallest member's file system, or 0 for no such limit.
    pub disk_percent: u32,
    /// The maximum size of the history on each node in bytes, or 0 for no such limit.
    pub bytes_max: u64,
    /// The replicated time at which a restore suspended expiry, or 0 if jobs expire normally. Expiry resumes when an
    /// operator sets the retention.
    pub stopped_at: Timestamp,
}

impl HistoryRow {
    /// Returns the expiry cutoff at the replicated time `now`. Jobs whose retention ends at or before the cutoff are
    /// considered removed.
    pub fn time(&self, now: Timestamp) -> Timestamp {
        if self.stopped_at == 0 { now } else { self.stopped_at }
    }
}
