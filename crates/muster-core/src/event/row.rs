//! The stored form of events and event rules.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobSpec, Payload};
use crate::protocol::ids::{Millis, Name, TenantId, Timestamp};

/// A job's wait for an event, whether pending or finished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventWait {
    /// The name of the event that the job waits for.
    pub name: Name,
    /// The key that the awaited event must have. May be empty.
    pub key: Name,
    /// How long the job waits, or 0 for no timeout. The time starts once nothing other than its ordering key blocks the
    /// job.
    pub timeout: Millis,
    /// Whether the job runs instead of expiring when the wait times out.
    pub run_on_timeout: bool,
    /// Whether to ignore an event that was published before the job was accepted.
    pub only_new: bool,
    /// Whether the wait has finished, because the event arrived or the wait timed out.
    pub over: bool,
    /// The event that the job received, if any.
    pub event: Option<Arc<ReceivedEvent>>,
    /// Whether `event` counts as growth of the backlog, because it arrived after the job was accepted.
    pub is_growth: bool,
}

/// An event as delivered to the jobs that wait for its name and key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedEvent {
    /// The id that the publisher gave the event.
    pub id: Name,
    /// The event's payload.
    pub payload: Payload,
}

/// The latest event with a given name and key, retained for jobs that are enqueued after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptEventRow {
    /// The tenant that owns the event.
    pub tenant: TenantId,
    /// The event's name.
    pub name: Name,
    /// The event's key.
    pub key: Name,
    /// The event as delivered to jobs.
    pub event: Arc<ReceivedEvent>,
    /// When the event stops being retained for later jobs.
    pub until: Timestamp,
}

impl ReceivedEvent {
    /// Returns the size of the event's id and payload, in bytes.
    pub fn bytes(&self) -> usize {
        self.id.len() + self.payload.data.len()
    }
}

impl EventWait {
    /// Returns the bytes of this wait that count towards the tenant's quota: the event key and any received event.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.event.as_deref().map_or(0, ReceivedEvent::bytes)
    }
}

impl JobSpec {
    /// Returns the job's wait for an event, whether pending or finished.
    pub fn wait(&self) -> Option<&EventWait> {
        self.extras.as_ref()?.wait.as_deref()
    }

    /// Returns the job's wait for an event, if it is still pending.
    pub(crate) fn awaited(&self) -> Option<&EventWait> {
        self.wait().filter(|wait| !wait.over)
    }
}
