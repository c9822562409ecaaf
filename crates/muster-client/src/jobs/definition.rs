//! Jobs as Rust types, and what may be said about one when it is enqueued.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::duration::{length, optional};
use crate::encryption::marker;
use crate::error::{Error, Result};
use crate::events::WaitFor;
use crate::jobs::id::{JobId, id_text};
use crate::jobs::states::Priority;
use crate::jobs::unique::{OnConflict, UniqueOptions, UniqueUntil};

/// Key of the metadata that has a job's tags, with commas between them.
pub(crate) const TAGS: &str = "tags";
/// Tags of a job.
const TAGS_MAX: usize = 16;

/// Media type of typed payloads.
pub(crate) const JSON: &str = "application/json";

/// A kind of job: the arguments are the type's fields, sent as JSON.
///
/// ```
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct SendEmail {
///     to: String,
/// }
///
/// impl muster_client::Job for SendEmail {
///     const KIND: &'static str = "send-email";
///     const QUEUE: &'static str = "mail";
///     type Output = ();
/// }
/// ```
pub trait Job: Serialize + DeserializeOwned + Send + 'static {
    /// Name of the handler, `[A-Za-z0-9._-]{1,128}`. Never rename one with jobs waiting.
    const KIND: &'static str;
    /// Version of the fields, from 1. Raise it when older workers could not read the new form.
    const VERSION: u32 = 1;
    /// Queue, unless the enqueue says otherwise.
    const QUEUE: &'static str = "default";
    /// What the handler returns; kept with the job as JSON, at most 64 KiB.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Options of every job of this kind; each can be overridden per enqueue.
    fn options() -> Enqueue {
        Enqueue::new()
    }
}

/// A job without a Rust type: any bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawJob {
    /// Name of the handler.
    pub kind: String,
    /// Version of the payload's schema; 0 means 1.
    pub schema_version: u32,
    /// At most 1 MiB (a tenant's setting).
    pub payload: Bytes,
    /// Media type, at most 128 bytes; may be empty.
    pub content_type: String,
}

impl RawJob {
    /// A job of this kind with this payload, schema version 1.
    pub fn new(kind: impl Into<String>, payload: impl Into<Bytes>) -> Self {
        Self {
            kind: kind.into(),
            schema_version: 1,
            payload: payload.into(),
            content_type: String::new(),
        }
    }
}

/// Wait between a failed attempt and the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Backoff {
    /// Always the same.
    Fixed(Duration),
    /// `base` × failures so far, at most `cap`.
    Linear {
        /// First wait.
        base: Duration,
        /// Longest wait.
        cap: Duration,
    },
    /// `base` × 2^(failures − 1), at most `cap`, ± `jitter_percent`. The cluster's default: 2 s, 1 h, 20 %.
    Exponential {
        /// First wait.
        base: Duration,
        /// Longest wait.
        cap: Duration,
        /// 0–100.
        jitter_percent: u32,
    },
}

impl Backoff {
    pub(crate) fn from_proto(backoff: &v1::Backoff) -> Option<Self> {
        use v1::backoff::Policy;
        let length = |length: Option<prost_types::Duration>| Duration::try_from(length?).ok();
        Some(match backoff.policy.as_ref()? {
            Policy::Fixed(fixed) => Self::Fixed(length(fixed.delay)?),
            Policy::Linear(linear) => Self::Linear {
                base: length(linear.base)?,
                cap: length(linear.cap)?,
            },
            Policy::Exponential(exponential) => Self::Exponential {
                base: length(exponential.base)?,
                cap: length(exponential.cap)?,
                jitter_percent: exponential.jitter_percent(),
            },
        })
    }

    pub(crate) fn to_proto(self) -> Result<v1::Backoff> {
        use v1::backoff::Policy;
        let policy = match self {
            Self::Fixed(delay) => Policy::Fixed(v1::FixedBackoff {
                delay: Some(length("backoff.delay", delay)?),
            }),
            Self::Linear { base, cap } => Policy::Linear(v1::LinearBackoff {
                base: Some(length("backoff.base", base)?),
                cap: Some(length("backoff.cap", cap)?),
            }),
            Self::Exponential {
                base,
                cap,
                jitter_percent,
            } => Policy::Exponential(v1::ExponentialBackoff {
                base: Some(length("backoff.base", base)?),
                cap: Some(length("backoff.cap", cap)?),
                jitter_percent: Some(jitter_percent),
            }),
        };
        Ok(v1::Backoff { policy: Some(policy) })
    }
}

/// A number that was set. 0 would reach the cluster as "not set".
pub(crate) fn number(field: &'static str, value: Option<u32>) -> Result<u32> {
    match value {
        None => Ok(0),
        Some(0) => Err(Error::Invalid {
            field,
            message: "0 given, the least is 1".to_owned(),
        }),
        Some(value) => Ok(value),
    }
}

/// A text that was set. An empty one would reach the cluster as "not set".
pub(crate) fn text(field: &'static str, value: Option<String>) -> Result<String> {
    match value {
        None => Ok(String::new()),
        Some(value) if value.is_empty() => Err(Error::Invalid {
            field,
            message: "an empty text given, the shortest has 1 byte; leave it out for none".to_owned(),
        }),
        Some(value) => Ok(value),
    }
}

/// What becomes of the jobs behind a job of their ordering key that died.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OrderingPolicy {
    /// They go on.
    #[default]
    SkipDead,
    /// They wait until the dead job is redriven and ends otherwise, or until an operator releases the key.
    Strict,
}

/// When a job may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    At(SystemTime),
    After(Duration),
}

/// Options of an enqueue. What is not set comes from [`Job::options`], then from the cluster: from the defaults of the kind, of the queue
/// ([`JobDefaults`](crate::JobDefaults)), and those named here.
///
/// ```
/// # use std::time::Duration;
/// use muster_client::{Enqueue, Priority};
///
/// let options = Enqueue::new().delay(Duration::from_secs(60)).priority(Priority::High).idempotency_key("order-17");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Enqueue {
    id: Option<JobId>,
    tenant: Option<String>,
    queue: Option<String>,
    priority: Option<Priority>,
    start: Option<Start>,
    idempotency_key: Option<String>,
    max_attempts: Option<u32>,
    max_crashes: Option<u32>,
    backoff: Option<Backoff>,
    attempt_timeout: Option<Duration>,
    expires_in: Option<Duration>,
    required_labels: HashMap<String, String>,
    preferred_labels: HashMap<String, String>,
    slots: Option<u32>,
    metadata: HashMap<String, String>,
    tags: Vec<String>,
    limit_keys: HashMap<String, u32>,
    cost: Option<u32>,
    ordering: Option<(String, OrderingPolicy)>,
    unique: UniqueOptions,
    deadline: Option<Duration>,
    on_cancel: Option<Box<(RawJob, Enqueue)>>,
    heartbeat_timeout: Option<Duration>,
    job_deadline: Option<Duration>,
    batch: Option<JobId>,
    wait_for: Option<Box<WaitFor>>,
}

impl Enqueue {
    /// Nothing set.
    pub fn new() -> Self {
        Self::default()
    }

    /// The job's id; minted when not given. Give the id of an earlier call to repeat that call.
    pub fn id(mut self, id: JobId) -> Self {
        self.id = Some(id);
        self
    }

    /// Owner of the job. Default: the client's tenant. The fast way for a process that enqueues for many tenants: the jobs of
    /// one client share frames, whoever owns them. They also wait for each other, so a bulk import had better have a client of
    /// its own ([`Client::with_tenant`](crate::Client::with_tenant)).
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.tenant = Some(tenant.into());
        self
    }

    /// Queue, `[A-Za-z0-9._-]{1,128}`. Default: [`Job::QUEUE`]; `default` for raw jobs.
    pub fn queue(mut self, queue: impl Into<String>) -> Self {
        self.queue = Some(queue.into());
        self
    }

    /// Urgency within the tenant. Default: normal.
    pub fn priority(mut self, priority: Priority) -> Self {
        self.priority = Some(priority);
        self
    }

    /// Not to start before this much later than acceptance. Replaces [`Self::run_at`].
    pub fn delay(mut self, delay: Duration) -> Self {
        self.start = Some(Start::After(delay));
        self
    }

    /// Not to start before this instant. Replaces [`Self::delay`].
    pub fn run_at(mut self, at: SystemTime) -> Self {
        self.start = Some(Start::At(at));
        self
    }

    /// At most 256 bytes, unique in the tenant for 24 h: a repeat returns the first job.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Failures and timeouts allowed, 1–1,000. Default 20.
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.max_attempts = Some(attempts);
        self
    }

    /// Attempts with a vanished worker allowed, 1–100. Default 3.
    pub fn max_crashes(mut self, crashes: u32) -> Self {
        self.max_crashes = Some(crashes);
        self
    }

    /// Wait between a failed attempt and the next.
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.backoff = Some(backoff);
        self
    }

    /// Longest run of an attempt, 1 ms–31 days. Default 10 min.
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt_timeout = Some(timeout);
        self
    }

    /// A job not started within this time of its availability expires. Default: never.
    pub fn expires_in(mut self, after: Duration) -> Self {
        self.expires_in = Some(after);
        self
    }

    /// After so long without a word of its handler ([`Context::heartbeat`](crate::Context::heartbeat), progress or a checkpoint) an attempt loses
    /// its lease, as if its worker had vanished; 1 s–31 days. Default: its worker's connection alone counts.
    pub fn heartbeat_timeout(mut self, timeout: Duration) -> Self {
        self.heartbeat_timeout = Some(timeout);
        self
    }

    /// Longest life of the job from its acceptance on, waits and all attempts included; 1 s–3,650 days. Then it expires, also while it runs: its
    /// handler is told to stop, and has 10 s unless its kind or queue has another grace. Default: no such end. For the call itself:
    /// [`Self::deadline`].
    pub fn job_deadline(mut self, deadline: Duration) -> Self {
        self.job_deadline = Some(deadline);
        self
    }

    /// A label its worker must carry; at most 16.
    pub fn required_label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.required_labels.insert(key.into(), value.into());
        self
    }

    /// A label its worker had better carry; at most 16. Of the workers with room whose turn it is to take the job, one with most
    /// of them gets it; it waits for none of them.
    pub fn preferred_label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.preferred_labels.insert(key.into(), value.into());
        self
    }

    /// Slots of its worker that an attempt takes, 1–256. Default 1. A worker with fewer slots in all does not get it.
    pub fn slots(mut self, slots: u32) -> Self {
        self.slots = Some(slots);
        self
    }

    /// A pair given to the worker; at most 16, 1 KiB together.
    pub fn metadata(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// A tag by which the job is found ([`JobSearch::tag`](crate::JobSearch)), without commas; at most 16, with those of [`Job::options`]. Tags
    /// are the metadata `tags`.
    ///
    /// ```
    /// let options = muster_client::Enqueue::new().tag("urgent").tag("vip");
    /// ```
    pub fn tag(mut self, tag: impl AsRef<str>) -> Self {
        self.tags.push(tag.as_ref().trim().to_owned());
        self
    }

    /// What the job has in common with those that belong to it, by which they are found. It is the metadata `correlation_id`.
    pub fn correlation_id(self, id: impl Into<String>) -> Self {
        self.metadata("correlation_id", id)
    }

    /// A limit key, e.g. `stripe:acct_7`: 1 to 128 visible ASCII characters other than `*`; at most 8. The job starts only
    /// when the limits of all its keys, which stand in the cluster's rule book, admit it at once.
    pub fn limit_key(self, key: impl Into<String>) -> Self {
        self.limit_key_costing(key, 1)
    }

    /// The same, with the tokens that each start takes of the key's rate, 1–1,000,000.
    pub fn limit_key_costing(mut self, key: impl Into<String>, cost: u32) -> Self {
        self.limit_keys.insert(key.into(), cost);
        self
    }

    /// Tokens that each start takes of the rates of cluster, tenant, queue and kind, 1–1,000,000. Default 1.
    pub fn cost(mut self, cost: u32) -> Self {
        self.cost = Some(cost);
        self
    }

    /// Jobs of one key (at most 256 bytes) in a queue run one at a time, in the order of their acceptance. One that waits
    /// for its time or its backoff holds up those behind it; one that dies lets the next one go.
    pub fn ordering_key(self, key: impl Into<String>) -> Self {
        self.ordered(key, OrderingPolicy::SkipDead)
    }

    /// The same, with what becomes of those behind a job that dies.
    pub fn ordered(mut self, key: impl Into<String>, policy: OrderingPolicy) -> Self {
        self.ordering = Some((key.into(), policy));
        self
    }

    /// A job that is enqueued in the moment in which this one ends as cancelled, whoever cancelled it: to give back what it took. It belongs to
    /// the same tenant, and has no id, idempotency key, instant or such job of its own.
    pub fn on_cancel<J: Job>(self, job: &J, options: Enqueue) -> Result<Self> {
        let (payload, kind) = (json_of(job)?, J::KIND.to_owned());
        let options = options.of_type::<J>();
        let job = RawJob {
            kind,
            schema_version: J::VERSION,
            payload,
            content_type: JSON.to_owned(),
        };
        Ok(self.on_cancel_raw(job, options))
    }

    /// The same for a job without a Rust type.
    pub fn on_cancel_raw(mut self, job: RawJob, options: Enqueue) -> Self {
        self.on_cancel = Some(Box::new((job, options)));
        self
    }

    /// Makes it the only job of its kind with this key (at most 256 bytes) in the tenant, until it ends. A second one is refused, unless
    /// [`Self::on_conflict`] says otherwise.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use muster_client::{Enqueue, OnConflict};
    ///
    /// // However often a document is saved, it is indexed once, ten seconds after the last time.
    /// let options = Enqueue::new().unique("document:17").on_conflict(OnConflict::Debounce).delay(Duration::from_secs(10));
    /// ```
    pub fn unique(mut self, key: impl Into<String>) -> Self {
        self.unique.key = Some(key.into());
        self
    }

    /// How long it holds its unique key. Default: until it ends.
    pub fn unique_until(mut self, until: UniqueUntil) -> Self {
        self.unique.until = Some(until);
        self
    }

    /// What becomes of it if another job holds its unique key. Default: it is refused.
    pub fn on_conflict(mut self, policy: OnConflict) -> Self {
        self.unique.on_conflict = Some(policy);
        self
    }

    /// The open batch that it comes into ([`Client::open_batch`](crate::Client::open_batch)).
    pub fn batch(mut self, batch: JobId) -> Self {
        self.batch = Some(batch);
        self
    }

    /// It is blocked until this event comes, which its handler gets as [`Context::event`](crate::Context::event).
    pub fn wait_for(mut self, event: WaitFor) -> Self {
        self.wait_for = Some(Box::new(event));
        self
    }

    /// How long the call may take, retries included. Default: the client's.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    pub(crate) fn call_deadline(&self) -> Option<Duration> {
        self.deadline
    }

    pub(crate) fn has_id(&self) -> bool {
        self.id.is_some()
    }

    /// With what the type says of its jobs.
    pub(crate) fn of_type<J: Job>(self) -> Self {
        let mut options = self.or(J::options());
        options.queue.get_or_insert_with(|| J::QUEUE.to_owned());
        options
    }

    /// `self` where it is set, `defaults` elsewhere.
    fn or(mut self, defaults: Self) -> Self {
        let mut required_labels = defaults.required_labels;
        required_labels.extend(self.required_labels.drain());
        let mut preferred_labels = defaults.preferred_labels;
        preferred_labels.extend(self.preferred_labels.drain());
        let mut metadata = defaults.metadata;
        metadata.extend(self.metadata.drain());
        let mut tags = defaults.tags;
        tags.append(&mut self.tags);
        let mut limit_keys = defaults.limit_keys;
        limit_keys.extend(self.limit_keys.drain());
        Self {
            id: self.id.or(defaults.id),
            tenant: self.tenant.or(defaults.tenant),
            queue: self.queue.or(defaults.queue),
            priority: self.priority.or(defaults.priority),
            start: self.start.or(defaults.start),
            idempotency_key: self.idempotency_key.or(defaults.idempotency_key),
            max_attempts: self.max_attempts.or(defaults.max_attempts),
            max_crashes: self.max_crashes.or(defaults.max_crashes),
            backoff: self.backoff.or(defaults.backoff),
            attempt_timeout: self.attempt_timeout.or(defaults.attempt_timeout),
            expires_in: self.expires_in.or(defaults.expires_in),
            required_labels,
            preferred_labels,
            slots: self.slots.or(defaults.slots),
            metadata,
            tags,
            limit_keys,
            cost: self.cost.or(defaults.cost),
            ordering: self.ordering.or(defaults.ordering),
            unique: self.unique.or(defaults.unique),
            deadline: self.deadline.or(defaults.deadline),
            on_cancel: self.on_cancel.or(defaults.on_cancel),
            heartbeat_timeout: self.heartbeat_timeout.or(defaults.heartbeat_timeout),
            job_deadline: self.job_deadline.or(defaults.job_deadline),
            batch: self.batch.or(defaults.batch),
            wait_for: self.wait_for.or(defaults.wait_for),
        }
    }

    /// `queue` is the one if none was set.
    fn into_spec(
        self,
        kind: String,
        queue: &str,
        schema_version: u32,
        payload: v1::Payload,
    ) -> Result<(JobId, v1::JobSpec)> {
        let id = self.id.unwrap_or_default();
        let (run_at, delay) = match self.start {
            Some(Start::At(at)) => (Some(at.into()), None),
            Some(Start::After(delay)) => (None, Some(length("delay", delay)?)),
            None => (None, None),
        };
        let keys = self.limit_keys.into_iter().map(|(key, cost)| {
            let cost = number("limit_key.cost", Some(cost))?;
            Ok(v1::LimitKey { key, cost })
        });
        let (ordering_key, ordering_policy) = match self.ordering {
            None => (String::new(), v1::OrderingPolicy::Unspecified),
            Some((key, OrderingPolicy::SkipDead)) => (text("ordering_key", Some(key))?, v1::OrderingPolicy::SkipDead),
            Some((key, OrderingPolicy::Strict)) => (text("ordering_key", Some(key))?, v1::OrderingPolicy::Strict),
        };
        let spec = v1::JobSpec {
            id: id.to_string(),
            tenant: text("tenant", self.tenant)?,
            queue: match self.queue {
                Some(set) => text("queue", Some(set))?,
                None => queue.to_owned(),
            },
            kind,
            schema_version,
            payload: Some(payload),
            priority: self.priority.map_or(0, Priority::to_proto),
            run_at,
            delay,
            idempotency_key: text("idempotency_key", self.idempotency_key)?,
            max_attempts: number("max_attempts", self.max_attempts)?,
            max_crashes: number("max_crashes", self.max_crashes)?,
            backoff: self.backoff.map(Backoff::to_proto).transpose()?,
            attempt_timeout: optional("attempt_timeout", self.attempt_timeout)?,
            expires_in: optional("expires_in", self.expires_in)?,
            required_labels: self.required_labels,
            preferred_labels: self.preferred_labels,
            slots: number("slots", self.slots)?,
            metadata: with_tags(self.metadata, &self.tags)?,
            limit_keys: keys.collect::<Result<_>>()?,
            cost: number("cost", self.cost)?,
            ordering_key,
            ordering_policy: ordering_policy.into(),
            nonce: rand::random(),
            on_cancel: self.on_cancel.map(on_cancel).transpose()?,
            unique: self.unique.into_proto()?,
            // They are in the metadata, which older clusters know.
            tags: Vec::new(),
            heartbeat_timeout: optional("heartbeat_timeout", self.heartbeat_timeout)?,
            deadline: optional("job_deadline", self.job_deadline)?,
            batch: id_text(self.batch),
            wait_for: self
                .wait_for
                .map(|event| event.into_proto().map(Box::new))
                .transpose()?,
        };
        Ok((id, spec))
    }

    pub(crate) fn typed<J: Job>(self, job: &J) -> Result<(JobId, v1::JobSpec)> {
        let payload = v1::Payload {
            data: json_of(job)?,
            content_type: JSON.to_owned(),
            ..v1::Payload::default()
        };
        self.or(J::options())
            .into_spec(J::KIND.to_owned(), J::QUEUE, J::VERSION, payload)
    }

    pub(crate) fn raw(self, job: RawJob) -> Result<(JobId, v1::JobSpec)> {
        let payload = v1::Payload {
            data: job.payload,
            content_type: job.content_type,
            ..v1::Payload::default()
        };
        self.into_spec(job.kind, "default", job.schema_version, payload)
    }
}

/// The metadata with these tags, each once.
fn with_tags(mut metadata: HashMap<String, String>, tags: &[String]) -> Result<HashMap<String, String>> {
    if tags.is_empty() {
        return Ok(metadata);
    }
    let invalid = |message: String| Error::Invalid { field: "tag", message };
    let all = metadata.entry(TAGS.to_owned()).or_default();
    for tag in tags {
        if tag.is_empty() || tag.contains(',') {
            return Err(invalid(format!("{tag:?} given, allowed are texts without commas")));
        }
        if !all.split(',').any(|known| known.trim() == tag) {
            let comma = if all.is_empty() { "" } else { "," };
            all.push_str(comma);
            all.push_str(tag);
        }
    }
    match all.split(',').count() {
        0..=TAGS_MAX => Ok(metadata),
        count => Err(invalid(format!("{count} given, at most {TAGS_MAX} are allowed"))),
    }
}

fn json_of<J: Job>(job: &J) -> Result<Bytes> {
    let data = serde_json::to_vec(job).map_err(|source| Error::Encode { kind: J::KIND, source })?;
    Ok(data.into())
}

/// The job that a cancel brings. The cluster gives it an id.
fn on_cancel(next: Box<(RawJob, Enqueue)>) -> Result<Box<v1::JobSpec>> {
    let (job, options) = *next;
    let id_given = options.id.is_some();
    let (_, mut spec) = options.raw(job)?;
    if id_given {
        return Err(Error::Invalid {
            field: "on_cancel.id",
            message: "given; the cluster gives it one".to_owned(),
        });
    }
    spec.id.clear();
    Ok(Box::new(spec))
}

/// The JSON of a handler's output; empty for `()` and other nulls, which saves the cluster from keeping them.
#[cfg(feature = "worker")]
pub(crate) fn encode_output<T: Serialize>(output: &T) -> Result<Bytes, serde_json::Error> {
    let json = serde_json::to_vec(output)?;
    Ok(if json == b"null" { Bytes::new() } else { json.into() })
}

pub(crate) fn decode_output<J: Job>(result: &[u8]) -> Result<J::Output> {
    if let Some((key, _)) = marker::result(result) {
        return Err(Error::Encrypted { key: key.to_owned() });
    }
    let json = if result.is_empty() { b"null" } else { result };
    serde_json::from_slice(json).map_err(|source| Error::Decode { kind: J::KIND, source })
}

#[cfg(test)]
#[path = "definition_tests.rs"]
mod tests;
