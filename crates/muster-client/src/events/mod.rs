//! Events: something has happened. Rules make jobs of it, and jobs that wait for it go on.

pub(crate) mod rules;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::event_service_client::EventServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::optional;
use crate::encryption::codec::event_kind;
use crate::encryption::marker;
use crate::error::{Error, Result};
use crate::jobs::definition::{JSON, text};
use crate::jobs::id::JobId;

/// An event that is to be published.
///
/// ```no_run
/// # async fn example(client: muster_client::Client) -> muster_client::Result<()> {
/// let paid = muster_client::Event::new("order.paid").id("payment-17").key("order-7").json(&4_200)?;
/// client.publish(paid).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Event {
    name: String,
    id: Option<String>,
    key: String,
    payload: v1::Payload,
    metadata: HashMap<String, String>,
    keep_for: Option<Duration>,
}

impl Event {
    /// What happened, `[A-Za-z0-9._-]{1,128}`.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }

    /// At most 128 bytes; minted when not given. For 24 h a repeat under it does nothing.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// To what it happened, at most 256 bytes. Jobs wait for a name and a key.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = key.into();
        self
    }

    /// What its jobs get.
    pub fn payload(mut self, data: impl Into<Bytes>, content_type: impl Into<String>) -> Self {
        (self.payload.data, self.payload.content_type) = (data.into(), content_type.into());
        self
    }

    /// The same as JSON, which typed handlers read.
    pub fn json(self, value: &impl Serialize) -> Result<Self> {
        let data = serde_json::to_vec(value).map_err(|source| Error::Encode { kind: "event", source })?;
        Ok(self.payload(data, JSON))
    }

    /// A pair that the filters of rules look at, and that their jobs get; at most 16, 1 KiB together. It is never encrypted.
    pub fn metadata(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// For so long jobs that come later still get it, up to 24 h. Default: 10 min with a key, else not at all.
    pub fn keep_for(mut self, time: Duration) -> Self {
        self.keep_for = Some(time);
        self
    }
}

/// What came of an event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Published {
    /// Its id.
    pub id: String,
    /// It had been published before, perhaps by a try of this very call whose answer was lost. The rest is empty then.
    pub existed: bool,
    /// The rules that fit, each with the id of its job.
    pub jobs: BTreeMap<String, String>,
    /// Jobs that waited for it.
    pub woken: u32,
}

/// The event that a job waits for ([`Enqueue::wait_for`](crate::Enqueue::wait_for)).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
#[must_use]
pub struct WaitFor {
    /// Its name.
    pub name: String,
    /// Its key; empty: it has none.
    pub key: String,
    /// How long, from when the job's delay is over and its parents have ended; `None`: for ever.
    pub timeout: Option<Duration>,
    /// Then the job runs without it, instead of expiring.
    pub run_on_timeout: bool,
    /// One that came before the job does not count.
    pub only_new: bool,
}

impl WaitFor {
    /// The event with this name and this very key, however long it takes.
    pub fn new(name: impl Into<String>, key: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            key: key.into(),
            ..Self::default()
        }
    }

    /// Without it the job expires after so long.
    pub fn or_expire(self, after: Duration) -> Self {
        Self {
            timeout: Some(after),
            run_on_timeout: false,
            ..self
        }
    }

    /// Without it the job runs all the same after so long.
    pub fn or_run(self, after: Duration) -> Self {
        Self {
            timeout: Some(after),
            run_on_timeout: true,
            ..self
        }
    }

    pub(crate) fn into_proto(self) -> Result<v1::EventWait> {
        Ok(v1::EventWait {
            name: self.name,
            key: self.key,
            timeout: optional("wait_for.timeout", self.timeout)?,
            run_on_timeout: self.run_on_timeout,
            only_new: self.only_new,
        })
    }
}

impl From<v1::EventWait> for WaitFor {
    fn from(wait: v1::EventWait) -> Self {
        Self {
            name: wait.name,
            key: wait.key,
            timeout: wait.timeout.and_then(|time| time.try_into().ok()),
            run_on_timeout: wait.run_on_timeout,
            only_new: wait.only_new,
        }
    }
}

/// An event as the job gets it that waited for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ReceivedEvent {
    /// What happened.
    pub name: String,
    /// Its id.
    pub id: String,
    /// What it carries; empty in lists.
    #[serde(skip)]
    pub payload: Bytes,
    /// Media type of that.
    pub content_type: String,
}

impl ReceivedEvent {
    /// Id of the key with which the payload is encrypted, if the client could not decrypt it.
    pub fn payload_key(&self) -> Option<&str> {
        marker::payload_key(&self.content_type)
    }
}

impl From<v1::ReceivedEvent> for ReceivedEvent {
    fn from(event: v1::ReceivedEvent) -> Self {
        let payload = event.payload.unwrap_or_default();
        Self {
            name: event.name,
            id: event.id,
            payload: payload.data,
            content_type: payload.content_type,
        }
    }
}

impl Client {
    /// Enqueues a job for each rule that fits, and lets the jobs go on that wait for the event: all of that, or nothing.
    pub async fn publish(&self, event: Event) -> Result<Published> {
        let message = self.sealed_event(event)?;
        let response = self.call(rpc!(EventServiceClient::publish_event), message).await?;
        let jobs = response
            .jobs
            .into_iter()
            .map(|made| (made.rule, made.job.unwrap_or_default().id));
        Ok(Published {
            id: response.id,
            existed: response.existed,
            jobs: jobs.collect(),
            woken: response.woken,
        })
    }

    fn sealed_event(&self, event: Event) -> Result<v1::PublishEventRequest> {
        let mut job = v1::JobSpec {
            id: text("id", event.id.or_else(|| Some(JobId::new().to_string())))?,
            kind: event_kind(&event.name),
            payload: Some(event.payload),
            ..v1::JobSpec::default()
        };
        self.codec().seal_job(self.tenant(), &mut job)?;
        Ok(v1::PublishEventRequest {
            name: event.name,
            id: job.id,
            payload: job.payload,
            metadata: event.metadata,
            key: event.key,
            keep_for: optional("keep_for", event.keep_for)?,
        })
    }
}
