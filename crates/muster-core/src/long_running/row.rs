//! Lease state that is stored separately from the job.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, Millis, Timestamp};

/// The lease state of a running job, if there is more to it than the session and the attempt timeout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRow {
    /// The job.
    pub job: JobId,
    /// How long the lease lasts without a heartbeat, or 0 if it does not need heartbeats.
    pub silence: Millis,
    /// When the lease expires unless another heartbeat arrives, or 0 if it does not need heartbeats.
    pub until: Timestamp,
    /// Whether the job was asked to stop because its deadline has passed. Unless it succeeds, it finishes as expired.
    pub overdue: bool,
}
