//! Test history records for batches and events.

use muster_core::{BatchChange, BatchChanged, BatchCommand, EventCommand, Name, Occasion, Reply};
use serde::{Deserialize, Serialize};

use crate::{Effect, Id, digest};

/// A change to a batch of jobs, as recorded in a test history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BatchEffect {
    /// The batch was created. A duplicate request to open it is not recorded.
    Opened {
        /// The enclosing batch, if any.
        parent: Option<Id>,
        /// The conditions, such as completion, on which the batch enqueues a callback job.
        occasions: Vec<Occasion>,
    },
    /// The batch was sealed (marked as fully submitted), or was already sealed.
    Sealed,
    /// The batch or an enclosing batch was cancelled.
    Cancelled,
    /// The node reported that the batch has finished.
    Ended {
        /// The number of jobs in the batch, as counted by the node.
        jobs: u64,
        /// The number of the batch's jobs that succeeded.
        succeeded: u64,
    },
    /// The batch enqueued the callback job with this id, on this occasion.
    CalledBack(Occasion, Id),
}

/// The condition of an event rule: the published events for which the rule creates a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRule {
    /// The event name.
    pub event: Name,
    /// Key-value pairs that the event's metadata must contain.
    pub filter: Vec<(Name, Name)>,
}

/// The event that a job waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventWait {
    /// The event's name and key.
    pub topic: (Name, Name),
    /// The timeout in milliseconds, or 0 for no timeout.
    pub timeout: u64,
}

/// An event that was accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// The tenant that owns the event.
    pub tenant: Name,
    /// The id that the publisher gave the event.
    pub id: Name,
    /// The event's name and key.
    pub topic: (Name, Name),
    /// The digest of the event's payload.
    pub payload: u64,
    /// The metadata that rule filters are matched against.
    pub metadata: Vec<(Name, Name)>,
    /// The matching rules and the jobs that they created, according to the reply. `None` if the event was a duplicate.
    pub jobs: Option<Vec<(Name, Id)>>,
}

/// Returns the test history record for a successful command that seals a batch, or `None` for other batch commands.
/// Opening a batch is recorded from the state machine's event instead, because the reply does not identify a duplicate.
pub(crate) fn batch_command_effect(command: &BatchCommand) -> Option<Effect> {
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
        // The checkers derive these changes from the requests.
        BatchChange::Sealed | BatchChange::Resumed => return None,
    };
    Some(Effect::Batch(changed.batch.into(), Box::new(what)))
}

pub(crate) fn event_command_effect(command: &EventCommand, reply: &Reply) -> Option<Effect> {
    Some(match (command, reply) {
        (EventCommand::Publish(event), Reply::Published(done)) => Effect::Published(Box::new(Published {
            tenant: event.call.tenant.clone(),
            id: event.id.clone(),
            topic: (event.call.kind.clone(), event.key.clone()),
            payload: digest(&event.call.payload.data),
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
