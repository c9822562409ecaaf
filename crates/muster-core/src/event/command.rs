//! The commands that publish application events and manage event rules, and their replies.

use serde::{Deserialize, Serialize};

use super::rules::EventRule;
use crate::jobs::job::JobSpec;
use crate::protocol::command::Command;
use crate::protocol::hash::digest;
use crate::protocol::ids::{JobId, Millis, Name, TenantId};
use crate::protocol::reply::Enqueued;

/// A command that publishes an event or manages event rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventCommand {
    /// Publishes an event: enqueues a job for each matching rule, and releases the jobs that are waiting for the event.
    /// Proposed by the API.
    ///
    /// If any of the jobs is rejected, the whole command is. A duplicate id has no effect if the name, key and payload
    /// are the same, and is otherwise rejected with [`crate::Refusal::EventConflict`].
    Publish(NewEvent),
    /// Creates an event rule, which enqueues a job for each matching event, or replaces the rule with the same name.
    /// Proposed by the API. Rejected if the tenant has too many rules.
    SetRule(EventRule),
    /// Deletes an event rule. Proposed by the API. Rejected if the rule does not exist.
    DeleteRule {
        /// The tenant that owns the rule.
        tenant: Name,
        /// The rule's name.
        name: Name,
    },
}

/// An event as submitted by its publisher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewEvent {
    /// The id that the publisher gave the event.
    pub id: Name,
    /// The key that identifies the subject of the event. May be empty.
    pub key: Name,
    /// How long the event is retained for jobs that start waiting later.
    pub keep_for: Millis,
    /// The event's tenant, payload and metadata, with its name in `kind`. It never becomes a job, but is recorded like
    /// a finished one, so that a day's event ids are stored in the history instead of in memory.
    pub call: JobSpec,
}

impl NewEvent {
    /// Creates an event that is deduplicated by `id`. `call` must have a new job id.
    pub fn new(id: Name, key: Name, keep_for: Millis, mut call: JobSpec) -> Self {
        call.idempotency_key = Some(format!("muster-event:{id}").into());
        Self {
            id,
            key,
            keep_for,
            call,
        }
    }

    /// Returns the hash of the event's name, key and payload, which distinguishes a retry from a different event with
    /// the same id. Events published before `THIRD_RELEASE` are stored with the fingerprint of `call`, which omits the
    /// key.
    pub fn fingerprint(&self) -> u64 {
        digest(&(self.call.fingerprint(), &self.key))
    }
}

impl EventCommand {
    /// Returns the job specs that the command carries: the event's record or the rule's job template. They stand in for
    /// the jobs that the command can create.
    pub(crate) fn jobs(&self) -> &[JobSpec] {
        match self {
            Self::Publish(event) => std::slice::from_ref(&event.call),
            Self::SetRule(rule) => std::slice::from_ref(&rule.job),
            Self::DeleteRule { .. } => &[],
        }
    }
}

impl From<EventCommand> for Command {
    fn from(command: EventCommand) -> Self {
        Self::Event(Box::new(command))
    }
}

/// The result of publishing an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// The tenant that owns the published event.
    pub tenant: TenantId,
    /// The id that the publisher gave the event.
    pub id: Name,
    /// The name of each event rule that matched, and the job that it enqueued. If a job is reported as already
    /// existing, it is the holder of the rule's unique key.
    pub jobs: Vec<(Name, Enqueued)>,
    /// The jobs that were waiting for the published event and have now received it.
    pub woken: Vec<JobId>,
}
