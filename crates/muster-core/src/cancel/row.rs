//! Stored cancellation settings and outcomes.

use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobRow, JobState};
use crate::protocol::ids::{Millis, Name, TenantId};
use crate::tenants::limit::LimitLevel;

/// The cancellation grace period of a queue or kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GraceRow {
    /// The tenant that owns the queue or kind.
    pub tenant: TenantId,
    /// Whether `name` is a queue or a kind.
    pub level: LimitLevel,
    /// The name of the queue or kind.
    pub name: Name,
    /// The time after cancellation at which a running job loses its lease.
    pub grace: Millis,
}

/// The outcome of a job's cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CancelOutcome {
    /// The job was not running, or its handler stopped.
    Cancelled,
    /// The handler had already succeeded, or succeeded despite the cancellation.
    Succeeded,
    /// The job was cancelled, but its last attempt ended without a report, so its effects are unknown.
    Unknown,
}

impl JobRow {
    /// Returns the outcome of the cancellation, or `None` if the job was not cancelled or has not finished.
    pub fn cancel_outcome(&self) -> Option<CancelOutcome> {
        match self.state {
            JobState::Succeeded if self.cancel_asked => Some(CancelOutcome::Succeeded),
            JobState::Cancelled if self.cancel_asked && self.past.last().is_some_and(|last| last.end.is_unknown()) => {
                Some(CancelOutcome::Unknown)
            }
            JobState::Cancelled => Some(CancelOutcome::Cancelled),
            _ => None,
        }
    }
}
