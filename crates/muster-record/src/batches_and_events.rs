//! History records for batches and events.

use muster_core::{BatchChange, BatchChanged, BatchCommand, EventCommand, Name, Occasion, Reply};
use serde::{Deserialize, Serialize};

use crate::{Effect, Id};

/// What became of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BatchEffect {
    /// The batch was created. A duplicate open is not recorded.
    Opened {
        /// The one that it lies within.
        parent: Option<Id>,
        /// When it is to call back.
        occasions: Vec<Occasion>,
    },
    /// It is sealed, or was before.
    Sealed,
    /// It was cancelled, or one around it.
    Cancelled,
    /// The node says that it has ended.
    Ended {
        /// Its jobs, by the node's count.
        jobs: u64,
        /// Those that succeeded.
        succeeded: u64,
    },
    /// It enqueued this job.
    CalledBack(Occasion, Id),
}

/// Which events bring a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRule {
    /// Their name.
    pub event: Name,
    /// Pairs that their metadata must have.
    pub filter: Vec<(Name, Name)>,
}

/// The event that a job waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventWait {
    /// Its name and its key.
    pub topic: (Name, Name),
    /// At most so many milliseconds; 0 = for ever.
    pub timeout: u64,
}

/// An event that was not refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// Owner.
    pub tenant: Name,
    /// What its publisher calls it.
    pub id: Name,
    /// Its name and its key.
    pub topic: (Name, Name),
    /// What filters look at.
    pub metadata: Vec<(Name, Name)>,
    /// Rules and their jobs, by the answer; `None` = it had been published before.
    pub jobs: Option<Vec<(Name, Id)>>,
}

/// The effect of a command that succeeded. An open is recorded from its event, because the reply does not identify a
/// duplicate.
pub(crate) fn batch_asked(command: &BatchCommand) -> Option<Effect> {
    match command {
        BatchCommand::Seal { id, .. } => Some(Effect::Batch((*id).into(), Box::new(BatchEffect::Sealed))),
        BatchCommand::Open(_) | BatchCommand::Cancel { .. } => None,
    }
}

pub(crate) fn batch_changed(changed: &BatchChanged) -> Option<Effect> {
    let what = match changed.change {
        BatchChange::Opened { parent, ref occasions } => BatchEffect::Opened {
            parent: parent.map(Id::from),
            occasions: occasions.clone(),
        },
        BatchChange::Cancelled => BatchEffect::Cancelled,
        BatchChange::Ended(counts) => BatchEffect::Ended {
            jobs: counts.jobs(),
            succeeded: counts.succeeded,
        },
        BatchChange::CalledBack(on, job) => BatchEffect::CalledBack(on, job.into()),
        // Checkers work these out from what was asked.
        BatchChange::Sealed | BatchChange::Resumed => return None,
    };
    Some(Effect::Batch(changed.batch.into(), Box::new(what)))
}

pub(crate) fn event_asked(command: &EventCommand, reply: &Reply) -> Option<Effect> {
    Some(match (command, reply) {
        (EventCommand::Publish(event), Reply::Published(done)) => Effect::Published(Box::new(Published {
            tenant: event.call.tenant.clone(),
            id: event.id.clone(),
            topic: (event.call.kind.clone(), event.key.clone()),
            metadata: event.call.metadata.clone(),
            jobs: done.as_ref().map(|done| {
                done.jobs
                    .iter()
                    .map(|(rule, job)| (rule.clone(), job.job.into()))
                    .collect()
            }),
        })),
        (EventCommand::SetRule(rule), Reply::Done) => Effect::EventRule {
            tenant: rule.job.tenant.clone(),
            name: rule.name.clone(),
            rule: Some(Box::new(EventRule {
                event: rule.event.clone(),
                filter: rule.filter.clone(),
            })),
        },
        (EventCommand::DeleteRule { tenant, name }, Reply::Done) => Effect::EventRule {
            tenant: tenant.clone(),
            name: name.clone(),
            rule: None,
        },
        _ => return None,
    })
}
