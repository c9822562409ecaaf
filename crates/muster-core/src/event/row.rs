//! The stored form of events and event rules.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::jobs::job::{JobSpec, Payload};
use crate::protocol::ids::{Millis, Name, TenantId, Timestamp};

/// The event that a job waits for, or did.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventWait {
    /// Its name.
    pub name: Name,
    /// Its key; may be empty.
    pub key: Name,
    /// How long, from when nothing else but order holds the job; 0: for ever.
    pub timeout: Millis,
    /// Then the job runs, instead of expiring.
    pub run_on_timeout: bool,
    /// One that came before the job does not count.
    pub only_new: bool,
    /// The job waits no longer.
    pub over: bool,
    /// What came.
    pub event: Option<Arc<ReceivedEvent>>,
}

/// An event as the jobs get it that wait for its name and key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedEvent {
    /// What its publisher calls this one.
    pub id: Name,
    /// What it carries.
    pub payload: Payload,
}

/// The last event of a name and key, kept for jobs that come after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptEventRow {
    /// Owner.
    pub tenant: TenantId,
    /// Its name.
    pub name: Name,
    /// Its key.
    pub key: Name,
    /// What jobs get.
    pub event: Arc<ReceivedEvent>,
    /// When it is forgotten.
    pub until: Timestamp,
}

impl ReceivedEvent {
    /// Of its id and payload.
    pub fn bytes(&self) -> usize {
        self.id.len() + self.payload.data.len()
    }
}

impl EventWait {
    /// What it counts for a tenant's quota.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.event.as_deref().map_or(0, ReceivedEvent::bytes)
    }
}

impl JobSpec {
    /// The event that it waits for, or did.
    pub fn wait(&self) -> Option<&EventWait> {
        self.extras.as_ref()?.wait.as_deref()
    }

    /// The event that it still waits for.
    pub(crate) fn awaited(&self) -> Option<&EventWait> {
        self.wait().filter(|wait| !wait.over)
    }
}
