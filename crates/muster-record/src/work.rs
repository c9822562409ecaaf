//! Records of worker activity.

use muster_core::Name;
use serde::{Deserialize, Serialize};

use crate::{Id, Micros};

/// A worker's handler started an attempt of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Started {
    /// The time, recorded before the handler does any work.
    pub at: Micros,
    /// The worker, identified for example by host and process.
    pub worker: Name,
    /// The id of the job whose handler started.
    pub job: Id,
    /// Fencing token: log index · 2^24 + position.
    pub fence: u64,
    /// The attempt number that the worker received.
    pub attempt: u32,
}

/// A handler finished, and its report is about to be sent. The record is written again for every retry of the report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    /// The time, recorded before the report is sent.
    pub at: Micros,
    /// The name of the worker that ran the attempt.
    pub worker: Name,
    /// The id of the job whose attempt finished.
    pub job: Id,
    /// The fencing token of the attempt's lease.
    pub fence: u64,
    /// The reported outcome.
    pub how: How,
}

/// The outcome of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum How {
    /// The attempt succeeded.
    Succeeded,
    /// The attempt failed. The job may be retried after its backoff, or after `retry_after_ms` if that is not 0.
    Failed {
        /// The milliseconds until the retry, which override the job's backoff unless they are 0.
        #[serde(default)]
        retry_after_ms: u64,
    },
    /// The attempt failed permanently, so the job is not retried.
    FailedForGood,
    /// The worker returned the job. The attempt is not counted.
    Preempted,
    /// The handler postponed the job. The attempt is not counted.
    Snoozed,
    /// An external service throttled the job. The attempt is not counted.
    Throttled,
    /// The handler stopped because the job was cancelled.
    Cancelled,
    /// The lease was revoked because the attempt timed out.
    TimedOut,
    /// The lease was revoked because the worker was lost.
    Crashed,
    /// The handler waits for steps. The job's attempt, failure and crash counts are reset.
    Suspended,
}

/// A worker received the response to a report. A report without this record never received a response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answered {
    /// The time of the response.
    pub at: Micros,
    /// The name of the worker that sent the report.
    pub worker: Name,
    /// The id of the job whose attempt was reported.
    pub job: Id,
    /// The fencing token of the reported attempt.
    pub fence: u64,
    /// Whether the report was accepted, now or earlier. Otherwise the lease was lost.
    pub accepted: bool,
}

/// A handler wrote to a resource that rejects fencing tokens lower than the highest it has seen for the job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wrote {
    /// The time of the write.
    pub at: Micros,
    /// The id of the job whose handler wrote.
    pub job: Id,
    /// The fencing token that the handler presented with the write.
    pub fence: u64,
    /// Whether the resource accepted the write.
    pub accepted: bool,
}
