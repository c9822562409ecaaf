//! Commands for dead jobs.

use serde::{Deserialize, Serialize};

use super::row::{NewPayload, ReasonCount, Seen};
use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Name, TenantId};
use crate::protocol::query::JobFilter;
use crate::tenants::limit::RateLimit;

/// Id of a bulk redrive, chosen at random by the proposer. Never 0.
pub type RedriveId = u64;

/// A command that controls a bulk redrive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeadCommand {
    /// Starts a bulk redrive. Proposed by the API on behalf of an operator. Rejected if the tenant already has 16
    /// redrives in progress, or the cluster has 1,000.
    Redrive(Box<Redrive>),
    /// Stops a bulk redrive before it completes. Proposed by the API. Succeeds even if the redrive has already
    /// finished, but is rejected if the redrive does not exist.
    StopRedrive {
        /// The tenant that owns the redrive.
        tenant: Name,
        /// The redrive to stop.
        id: RedriveId,
    },
    /// Advances a bulk redrive's cursor in the history of finished jobs. Proposed by the leader after each group of
    /// jobs that it processes. Rejected if the cursor has moved in the meantime, for example under another leader.
    Advance(Box<RedriveStep>),
}

/// The parameters of a bulk redrive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redrive {
    /// Id of the redrive.
    pub id: RedriveId,
    /// The tenant that owns the jobs, or the pattern from which `tenants` was derived.
    pub tenant: Name,
    /// The filter that selects the jobs to redrive, from among the jobs that finished before the redrive started.
    pub jobs: JobFilter,
    /// The maximum rate of the redrive, or `None` for no limit.
    pub rate: Option<RateLimit>,
    /// The maximum number of jobs to redrive; 0 means all.
    pub limit: u64,
    /// A replacement or a merge patch for the payload of each new job. `None` keeps the original payloads.
    pub payload: Option<NewPayload>,
    /// Whether the jobs are replayed, as independent copies that leave the originals unchanged, instead of redriven.
    pub replay: bool,
    /// Whether a replay includes the jobs that a newer job with the same unique key would supersede.
    pub include_older: bool,
    /// Whether to redrive the jobs whose `on_failure` job may have undone their steps.
    pub keep_steps: bool,
    /// For a redrive by tenant pattern, the tenants that have matching jobs. Requires
    /// [`crate::Feature::TenantPatterns`].
    pub tenants: Option<Vec<TenantId>>,
    /// Whether to skip the jobs that a newer job with their unique key replaces, and the hooks of redriven jobs.
    pub skip_superseded: bool,
}

impl Redrive {
    /// Returns the id of the job that this redrive or replay creates for `original`.
    pub fn new_id(&self, original: JobId) -> JobId {
        if self.replay {
            original.replayed(self.id)
        } else {
            original.redriven()
        }
    }
}

/// The progress that the leader reports after it has processed one group of jobs of a bulk redrive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveStep {
    /// Id of the redrive.
    pub id: RedriveId,
    /// The redrive's position in the history of finished jobs before this group of jobs was processed.
    pub from: Seen,
    /// The redrive's position in the history of finished jobs after this group of jobs, or `None` if the redrive is
    /// complete.
    pub to: Option<Seen>,
    /// The number of jobs that the leader tried to redrive in this step.
    pub tried: u32,
    /// The number of jobs that the leader tried to redrive in this step, but could not.
    pub left: u32,
    /// The reason why the redrive is waiting, or empty if it is making progress.
    pub waits: Name,
    /// The reasons why the jobs counted in `left` could not be redriven.
    pub skipped: Vec<ReasonCount>,
    /// For a redrive by tenant pattern, the tenant whose jobs were processed.
    pub tenant: Option<TenantId>,
    /// The warnings about these jobs. Requires [`crate::Feature::RedriveWarnings`].
    pub warnings: Vec<ReasonCount>,
}

impl DeadCommand {
    /// Returns the size of the replacement payload or merge patch and of the list of tenants in the command.
    pub(crate) fn payload_bytes(&self) -> usize {
        let Self::Redrive(redrive) = self else { return 0 };
        let payload = redrive.payload.as_ref().map_or(0, |payload| match payload {
            NewPayload::Whole(payload) => payload.data.len(),
            NewPayload::Merged(changes) => changes.len(),
        });
        payload + size_of_val(redrive.tenants.as_deref().unwrap_or_default())
    }
}

impl From<DeadCommand> for Command {
    fn from(command: DeadCommand) -> Self {
        Self::Dead(Box::new(command))
    }
}
