//! Records of the final scan, taken after all faults have healed.

use muster_core::{JobState, Name};
use serde::{Deserialize, Serialize};

use crate::{Counts, Id, Micros};

/// A live or finished job in the final scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalJob {
    /// The job.
    pub job: Id,
    /// The tenant that owns the job.
    pub tenant: Name,
    /// The job's queue.
    pub queue: Name,
    /// The job's idempotency key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Name>,
    /// The job's state.
    pub state: JobState,
    /// The number of started attempts, excluding uncounted ones such as snoozes.
    pub attempts: u32,
    /// The number of attempts that failed or timed out.
    pub failures: u32,
    /// The number of attempts whose worker was lost.
    pub crashes: u32,
    /// The maximum number of failed attempts.
    pub max_attempts: u32,
    /// The maximum number of attempts that may end with a lost worker.
    pub max_crashes: u32,
    /// The time at which the job finished, in milliseconds since the Unix epoch, or 0 if it is live.
    #[serde(default)]
    pub ended_at: u64,
    /// The job from which this job was redriven.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redriven_from: Option<Id>,
}

/// A tenant in the final scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalTenant {
    /// The tenant's name.
    pub tenant: Name,
    /// Live jobs.
    pub live: Counts,
    /// The job totals since the tenant was created, or `None` if they are unknown.
    pub totals: Option<Totals>,
}

/// Counts since a tenant's creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Jobs accepted.
    pub enqueued: u64,
    /// Jobs that succeeded.
    pub succeeded: u64,
    /// Jobs that are dead.
    pub dead: u64,
    /// Jobs cancelled.
    pub cancelled: u64,
    /// Jobs expired.
    pub expired: u64,
}

/// A queue in the final scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalQueue {
    /// The tenant that owns the queue.
    pub tenant: Name,
    /// The queue's name.
    pub queue: Name,
    /// Live jobs.
    pub live: Counts,
}

/// The usage of one tenant and kind, as one node has metered it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalUsage {
    /// The node.
    pub node: u64,
    /// The tenant.
    pub tenant: Name,
    /// The kind.
    pub kind: Name,
    /// The totals since the start of the run.
    pub usage: Usage,
}

/// Metered totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Jobs that were accepted.
    pub jobs: u64,
    /// Attempts that started.
    pub attempts: u64,
    /// The duration of the attempts that ended, multiplied by their slots.
    pub slot_ms: u64,
    /// The payload bytes of the jobs that were accepted.
    pub payload_bytes: u64,
}

/// A node in the final scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalNode {
    /// The node.
    pub node: u64,
    /// The index of the last entry that the node applied.
    pub index: u64,
    /// The state hash after that entry.
    pub hash: u64,
}

/// Marks the end of the final scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scanned {
    /// The time at which the scan ended.
    pub at: Micros,
    /// True if the preceding records include all jobs of all tenants, both live and finished.
    pub complete: bool,
}
