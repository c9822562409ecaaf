//! The stored retention settings.

use serde::{Deserialize, Serialize};

use crate::jobs::job::JobState;
use crate::protocol::ids::{Millis, Name, Timestamp};

const DAY: Millis = 24 * 3_600_000;

/// How long a job's id is remembered after the job finishes, however short its retention is, so that a retry of its
/// enqueue is recognised.
pub const KEPT_IDS: Millis = DAY;
/// How long an idempotency key is reserved after its job is accepted. The key also stays reserved until the job
/// finishes.
pub const KEPT_KEYS: Millis = DAY;
/// An offset of about 2,200 years that is added to the history expiry (`leaves_at`) of a finished workflow job while
/// its workflow runs, because a retry of the workflow would need the job.
pub const HELD: Timestamp = 1 << 46;
/// The default size limit of the history of finished jobs, as a percentage of the smallest file system among the
/// cluster's nodes.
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
    /// The job kind that the retention rule applies to, or empty for all kinds.
    pub kind: Name,
    /// The final job state that the retention rule applies to, or `None` for all states.
    pub state: Option<JobState>,
    /// How long a job is retained after it finishes, up to 3,650 days, or 0 for forever.
    pub time: Millis,
    /// The queue that the retention rule applies to, or empty for all queues.
    pub queue: Name,
}

impl Keep {
    /// Returns the retention rule's specificity. Of two rules that match a job, the one with the greater value applies.
    pub(super) fn specificity(&self) -> (bool, bool, bool) {
        (!self.kind.is_empty(), !self.queue.is_empty(), self.state.is_some())
    }
}

/// The cluster's stored retention rules and size limits for finished jobs. With all fields empty or zero, every job is
/// retained forever.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRow {
    /// The retention rules. A job that matches no rule is retained forever.
    pub retention: Vec<Keep>,
    /// The maximum size of the history of finished jobs as a percentage of the smallest file system among the cluster's
    /// nodes, or 0 for no such limit.
    pub disk_percent: u32,
    /// The maximum size of the history on each node in bytes, or 0 for no such limit.
    pub bytes_max: u64,
    /// The replicated time at which a restore from a backup suspended the expiry of finished jobs, or 0 if they expire
    /// normally. Expiry resumes when an operator sets the retention.
    pub stopped_at: Timestamp,
}

impl HistoryRow {
    /// Returns the history's expiry cutoff at the replicated time `now`. Finished jobs whose retention ends at or
    /// before the cutoff are considered removed.
    pub fn time(&self, now: Timestamp) -> Timestamp {
        if self.stopped_at == 0 { now } else { self.stopped_at }
    }
}
