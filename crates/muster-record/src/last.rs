//! Records of the final scan, which reads the cluster's state at the end of a test run, after all faults have healed.

use muster_core::{JobState, Name};
use serde::{Deserialize, Serialize};

use crate::{Counts, Id, Micros};

/// A live or finished job as read at the end of a test run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalJob {
    /// The job's id.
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

/// A tenant's job counts as read at the end of a test run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalTenant {
    /// The tenant's name.
    pub tenant: Name,
    /// The number of the tenant's unfinished jobs in each state.
    pub live: Counts,
    /// The job totals since the tenant was created, or `None` if they are unknown.
    pub totals: Option<Totals>,
}

/// The numbers of jobs that a tenant has enqueued and finished since its creation.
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

/// A queue's job counts as read at the end of a test run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalQueue {
    /// The tenant that owns the queue.
    pub tenant: Name,
    /// The queue's name.
    pub queue: Name,
    /// The number of the queue's unfinished jobs in each state.
    pub live: Counts,
}

/// The usage of one tenant and job kind, as one node has metered it by the end of a test run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalUsage {
    /// The id of the node that reported the usage.
    pub node: u64,
    /// The tenant whose usage was metered.
    pub tenant: Name,
    /// The job kind whose usage was metered.
    pub kind: Name,
    /// The metered jobs, attempts, slot time and payload bytes since the start of the test run.
    pub usage: Usage,
}

/// The metered usage of one tenant and job kind: jobs, attempts, worker time and payload bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Jobs that were accepted.
    pub jobs: u64,
    /// Attempts that started.
    pub attempts: u64,
    /// The worker time of the finished attempts: each attempt's duration in milliseconds, multiplied by the worker
    /// slots that it occupied.
    pub slot_ms: u64,
    /// The payload bytes of the jobs that were accepted.
    pub payload_bytes: u64,
}

/// A node's log position and state hash at the end of a test run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalNode {
    /// The node's id.
    pub node: u64,
    /// The index of the last entry that the node applied.
    pub index: u64,
    /// The hash of the node's state after the last entry that it applied.
    pub hash: u64,
}

/// Marks the end of the scan that records the cluster's final state in a test history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scanned {
    /// The time at which the scan ended.
    pub at: Micros,
    /// True if the preceding records include all jobs of all tenants, both live and finished.
    pub complete: bool,
}
