//! Commands for dead jobs.

use serde::{Deserialize, Serialize};

use super::row::{NewPayload, Seen, Skipped};
use crate::protocol::command::Command;
use crate::protocol::ids::{JobId, Name};
use crate::protocol::query::JobFilter;
use crate::tenants::limit::RateLimit;

/// Identity of a redrive of many jobs, chosen at random by who begins it; never 0.
pub type RedriveId = u64;

/// What is done about dead jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeadCommand {
    /// Begins to revive many jobs. By the API for an operator. Refused when the tenant has 16 redrives under
    /// way, or all have 1,000.
    Redrive(Box<Redrive>),
    /// Ends that before it is through. By the API. A success also when it has ended; refused when there is none.
    StopRedrive {
        /// Owner.
        tenant: Name,
        /// Which.
        id: RedriveId,
    },
    /// Notes how far it has come. By the leader, after each part. Refused when somebody else has gone on with it.
    Advance(Box<RedriveStep>),
}

/// Jobs to revive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redrive {
    /// Its identity.
    pub id: RedriveId,
    /// Owner.
    pub tenant: Name,
    /// Which of the jobs that have ended until now.
    pub jobs: JobFilter,
    /// How fast; `None`: as fast as it goes.
    pub rate: Option<RateLimit>,
    /// The maximum number of jobs to redrive; 0 means all.
    pub limit: u64,
    /// What they get instead of their payloads.
    pub payload: Option<NewPayload>,
    /// Whether the jobs are replayed instead of redriven.
    pub replay: bool,
}

impl Redrive {
    /// The id of the job that this redrive or replay creates for `original`.
    pub fn new_id(&self, original: JobId) -> JobId {
        if self.replay {
            original.replayed(self.id)
        } else {
            original.revived()
        }
    }
}

/// A part of a redrive is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveStep {
    /// Of which.
    pub id: RedriveId,
    /// Where it stood.
    pub from: Seen,
    /// Where it stands now; `None`: it is through.
    pub to: Option<Seen>,
    /// Jobs that were tried.
    pub tried: u32,
    /// Those of them that could not be revived.
    pub left: u32,
    /// Why it does not go on now; empty: it does.
    pub waits: Name,
    /// The reasons for the jobs counted in `left`.
    pub skipped: Vec<Skipped>,
}

impl DeadCommand {
    /// Of what revived jobs get.
    pub(crate) fn payload_bytes(&self) -> usize {
        let payload = match self {
            Self::Redrive(redrive) => redrive.payload.as_ref(),
            Self::StopRedrive { .. } | Self::Advance(_) => None,
        };
        payload.map_or(0, |payload| match payload {
            NewPayload::Whole(payload) => payload.data.len(),
            NewPayload::Merged(changes) => changes.len(),
        })
    }
}

impl From<DeadCommand> for Command {
    fn from(command: DeadCommand) -> Self {
        Self::Dead(Box::new(command))
    }
}
