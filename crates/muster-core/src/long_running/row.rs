//! Lease state that is stored separately from the job.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, Millis, Timestamp};

/// How a running job holds its lease, if its session and its timeout do not say all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRow {
    /// The job.
    pub job: JobId,
    /// After so long without a sign of life the lease ends; 0: it needs none.
    pub silence: Millis,
    /// When that is unless something more is heard; 0: never for that.
    pub until: Timestamp,
    /// The job's deadline has passed, so it was told to stop. Unless it succeeds, it ends as expired.
    pub overdue: bool,
}
