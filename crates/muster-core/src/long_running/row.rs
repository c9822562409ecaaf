//! Lease state that is stored separately from the job.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, Millis, Timestamp};

/// The additional lease state of a running job whose lease has its own expiry, that is past its deadline, or that
/// cannot store a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRow {
    /// The running job that holds the lease.
    pub job: JobId,
    /// How long the lease lasts without a heartbeat, or 0 if heartbeats do not extend it.
    pub silence: Millis,
    /// When the lease expires unless another heartbeat arrives, or 0 if it has no expiry of its own.
    pub until: Timestamp,
    /// Whether the job was asked to stop because its deadline has passed. Unless it succeeds, it finishes as expired.
    pub overdue: bool,
    /// Whether the attempt's latest step was rejected for lack of memory or backlog.
    pub starved: bool,
    /// The highest number among the attempt's notes, or 0 if none had a number.
    pub note_sequence: u64,
}

impl LeaseRow {
    /// Returns the state of an ordinary lease, which needs no row.
    pub(super) fn ordinary(job: JobId) -> Self {
        Self {
            job,
            silence: 0,
            until: 0,
            overdue: false,
            starved: false,
            note_sequence: 0,
        }
    }
}
