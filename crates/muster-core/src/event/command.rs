//! Event commands and their replies.

use serde::{Deserialize, Serialize};

use super::rules::EventRule;
use crate::jobs::job::JobSpec;
use crate::protocol::command::Command;
use crate::protocol::hash::digest;
use crate::protocol::ids::{JobId, Millis, Name, TenantId};
use crate::protocol::reply::Enqueued;

/// What is done with events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventCommand {
    /// Enqueues a job for each rule that fits, and ends the waits for it. By the API. Refused as a whole if one of the jobs is. A known id does
    /// nothing if name, key and payload are the same, and is refused ([`crate::Refusal::EventConflict`]) if not.
    Publish(NewEvent),
    /// Makes a rule, or replaces the one of its name. By the API. Refused when the tenant has too many.
    SetRule(EventRule),
    /// Takes a rule away. By the API. Refused when there is none.
    DeleteRule {
        /// Owner.
        tenant: Name,
        /// The rule.
        name: Name,
    },
}

/// An event as its publisher describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewEvent {
    /// What its publisher calls this one.
    pub id: Name,
    /// To what it happened; may be empty.
    pub key: Name,
    /// How long jobs that come later still get it.
    pub keep_for: Millis,
    /// Tenant, payload and metadata, with the name as kind. It never becomes a job, but is remembered like one that has ended: so the ids of a
    /// day lie in the history and take no memory.
    pub call: JobSpec,
}

impl NewEvent {
    /// One that is known again by `id`. The id of `call` is a new one.
    pub fn new(id: Name, key: Name, keep_for: Millis, mut call: JobSpec) -> Self {
        call.idempotency_key = Some(format!("muster-event:{id}").into());
        Self {
            id,
            key,
            keep_for,
            call,
        }
    }

    /// Hash of name, key and payload. Events published before `THIRD_RELEASE` are stored with the fingerprint of `call`, which omits the key.
    pub fn fingerprint(&self) -> u64 {
        digest(&(self.call.fingerprint(), &self.key))
    }
}

impl EventCommand {
    /// What stands for the jobs that it brings.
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

/// What came of an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// Owner.
    pub tenant: TenantId,
    /// What its publisher calls it.
    pub id: Name,
    /// The rules that fit, by name, each with its job. One that existed holds the rule's unique key.
    pub jobs: Vec<(Name, Enqueued)>,
    /// Jobs that waited for it.
    pub woken: Vec<JobId>,
}
