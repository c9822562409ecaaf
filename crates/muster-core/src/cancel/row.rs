//! Stored cancellation settings and outcomes.

use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobRow, JobState};
use crate::protocol::ids::{Millis, Name, TenantId};
use crate::tenants::limit::LimitLevel;

/// The grace of a queue or kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GraceRow {
    /// Owner.
    pub tenant: TenantId,
    /// Queue or kind.
    pub level: LimitLevel,
    /// Its name.
    pub name: Name,
    /// After so long a running job that was cancelled loses its lease.
    pub grace: Millis,
}

/// What became of a job that somebody cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CancelOutcome {
    /// It did not run, or its handler stopped.
    Cancelled,
    /// Its handler had finished, or finished all the same.
    Succeeded,
    /// It ended as cancelled, and nobody said how far its last attempt came.
    Unknown,
}

impl JobRow {
    /// What became of the cancel. `None`: there was none, or the job has not ended.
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
