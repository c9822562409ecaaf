//! The [`Job`] trait and the options for enqueueing a job.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::compression;
use crate::duration::{length, optional};
use crate::encryption::marker;
use crate::error::{Error, Result};
use crate::events::WaitFor;
use crate::jobs::details::DEBUG;
use crate::jobs::id::{JobId, id_text};
use crate::jobs::states::Priority;
use crate::jobs::unique::{OnConflict, UniqueOptions, UniqueUntil};

/// The metadata key that holds a job's comma-separated tags.
pub(crate) const TAGS: &str = "tags";
/// Maximum number of tags per job.
const TAGS_MAX: usize = 16;

/// Media type of typed payloads.
pub(crate) const JSON: &str = "application/json";

/// A kind of job. The type's fields are the job's arguments, and are serialised as JSON.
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
    /// Name of the kind, which selects the handler. Must match `[A-Za-z0-9._-]{1,128}`. Do not rename a kind while jobs
    /// of that kind are waiting.
    const KIND: &'static str;
    /// Schema version of the payload, starting at 1. Increase it when older workers would be unable to read the new
    /// format.
    const VERSION: u32 = 1;
    /// The default queue for jobs of this kind.
    const QUEUE: &'static str = "default";
    /// The handler's return type. The value is stored with the job as JSON and is limited to 64 KiB.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Returns the default options for jobs of this kind. Each option can be overridden when a job is enqueued.
    fn options() -> Enqueue {
        Enqueue::new()
    }
}

/// A job without a Rust type, whose payload is arbitrary bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawJob {
    /// The kind of job, which selects the handler.
    pub kind: String,
    /// Version of the payload's schema. 0 means 1.
    pub schema_version: u32,
    /// The payload. The default limit is 1 MiB and is configurable per tenant.
    pub payload: Bytes,
    /// Media type of the payload, at most 128 bytes. May be empty.
    pub content_type: String,
}

impl RawJob {
    /// Creates a job with the given kind and payload, and schema version 1.
    pub fn new(kind: impl Into<String>, payload: impl Into<Bytes>) -> Self {
        Self {
            kind: kind.into(),
            schema_version: 1,
            payload: payload.into(),
            content_type: String::new(),
        }
    }
}

/// The policy that determines the delay between a failed attempt and the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Backoff {
    /// Waits for the same delay after every failure.
    Fixed(Duration),
    /// Waits for `base` multiplied by the number of failures so far, up to `cap`.
    Linear {
        /// Delay after the first failure.
        base: Duration,
        /// Maximum delay.
        cap: Duration,
    },
    /// Waits for `base × 2^(failures − 1)`, up to `cap`, plus or minus a random jitter. The cluster's default policy
    /// has a base of 2 seconds, a cap of 1 hour and 20% jitter.
    Exponential {
        /// Delay after the first failure.
        base: Duration,
        /// Maximum delay.
        cap: Duration,
        /// Maximum random variation as a percentage of the delay, from 0 to 100.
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
            Policy::List(_) => return None,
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

/// Converts an optional number, rejecting 0 because the cluster would read it as unset.
pub(crate) fn number(field: &'static str, value: Option<u32>) -> Result<u32> {
    match value {
        None => Ok(0),
        Some(0) => Err(Error::Invalid {
            field,
            message: "must be at least 1, got 0".to_owned(),
        }),
        Some(value) => Ok(value),
    }
}

/// Converts an optional string, rejecting an empty one because the cluster would read it as unset.
pub(crate) fn text(field: &'static str, value: Option<String>) -> Result<String> {
    match value {
        None => Ok(String::new()),
        Some(value) if value.is_empty() => Err(Error::Invalid {
            field,
            message: "must not be empty; omit it to leave it unset".to_owned(),
        }),
        Some(value) => Ok(value),
    }
}

/// Determines what happens to later jobs with the same ordering key when a job becomes dead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OrderingPolicy {
    /// Later jobs continue without the dead job.
    #[default]
    SkipDead,
    /// Later jobs wait until the dead job is redriven and finishes in another state, or until an operator releases the
    /// key.
    Strict,
}

/// A [`Backoff`], or a list of delays, which that exhaustive enum cannot represent.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RetryDelays {
    Policy(Backoff),
    List(Vec<Duration>),
}

impl RetryDelays {
    fn into_proto(self) -> Result<v1::Backoff> {
        match self {
            Self::Policy(backoff) => backoff.to_proto(),
            Self::List(delays) => {
                let delays = delays
                    .into_iter()
                    .map(|delay| length("backoff_list", delay))
                    .collect::<Result<_>>()?;
                Ok(v1::Backoff {
                    policy: Some(v1::backoff::Policy::List(v1::ListBackoff { delays })),
                })
            }
        }
    }
}

/// When a job may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    At(SystemTime),
    After(Duration),
}

/// Options for enqueueing a job.
///
/// An option that is not set falls back to [`Job::options`], then to the [`JobDefaults`](crate::JobDefaults) of the
/// job's kind and then its queue, and finally to the default documented on each method.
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
    backoff: Option<RetryDelays>,
    compress: bool,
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
    /// Creates an empty set of options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the job's ID, which is generated by default. To retry an earlier call safely, pass the same ID.
    pub fn id(mut self, id: JobId) -> Self {
        self.id = Some(id);
        self
    }

    /// Sets the tenant that owns the job. Defaults to the client's tenant.
    ///
    /// This is the most efficient way to enqueue for many tenants, because one client's jobs share frames regardless of
    /// tenant. They also wait in the same send queue, so give a bulk import its own client with
    /// [`Client::with_tenant`](crate::Client::with_tenant).
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.tenant = Some(tenant.into());
        self
    }

    /// Sets the queue, which must match `[A-Za-z0-9._-]{1,128}`. Defaults to [`Job::QUEUE`], or to `default` for raw
    /// jobs.
    pub fn queue(mut self, queue: impl Into<String>) -> Self {
        self.queue = Some(queue.into());
        self
    }

    /// Sets the job's priority relative to the tenant's other jobs. Defaults to [`Priority::Normal`].
    pub fn priority(mut self, priority: Priority) -> Self {
        self.priority = Some(priority);
        self
    }

    /// Prevents the job from starting until `delay` after it is enqueued. Replaces [`Self::run_at`].
    pub fn delay(mut self, delay: Duration) -> Self {
        self.start = Some(Start::After(delay));
        self
    }

    /// Prevents the job from starting before the given time. Replaces [`Self::delay`].
    pub fn run_at(mut self, at: SystemTime) -> Self {
        self.start = Some(Start::At(at));
        self
    }

    /// Sets a key that deduplicates enqueue calls. For 24 hours, another call in the tenant with the same key returns
    /// the original job. At most 256 bytes.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Sets the maximum number of attempts that may fail or time out, from 1 to 1,000. Defaults to 20.
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.max_attempts = Some(attempts);
        self
    }

    /// Sets the maximum number of attempts that may crash (lose their worker), from 1 to 100. Defaults to 3.
    pub fn max_crashes(mut self, crashes: u32) -> Self {
        self.max_crashes = Some(crashes);
        self
    }

    /// Sets the policy for the delay between a failed attempt and the next attempt.
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.backoff = Some(RetryDelays::Policy(backoff));
        self
    }

    /// Sets the delay after each failure, as 1 to 100 delays of at most 31 days. The last delay repeats. Replaces
    /// [`Self::backoff`].
    pub fn backoff_list(mut self, delays: impl IntoIterator<Item = Duration>) -> Self {
        self.backoff = Some(RetryDelays::List(delays.into_iter().collect()));
        self
    }

    /// Compresses the payload with Zstandard if that makes it smaller. The payload can have up to 64 MiB before
    /// compression. Workers of release 0.2 cannot decompress it.
    pub fn compress(mut self) -> Self {
        self.compress = true;
        self
    }

    /// Enqueues the job in debug mode, in which workers capture debug-level log lines and the job is retained for at least
    /// 7 days.
    pub fn debug(mut self) -> Self {
        self.metadata.insert(DEBUG.to_owned(), "true".to_owned());
        self
    }

    /// Sets the maximum duration of one attempt, from 1 millisecond to 31 days. Defaults to 10 minutes.
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt_timeout = Some(timeout);
        self
    }

    /// Makes the job expire if it has not started within this time of becoming available. By default, a job never
    /// expires.
    pub fn expires_in(mut self, after: Duration) -> Self {
        self.expires_in = Some(after);
        self
    }

    /// Sets the maximum time between heartbeats, from 1 second to 31 days.
    ///
    /// An attempt that exceeds it loses its lease and counts as a crash.
    /// [`Context::heartbeat`](crate::Context::heartbeat), progress reports and checkpoints all count as heartbeats. By
    /// default, only the worker's session is monitored.
    pub fn heartbeat_timeout(mut self, timeout: Duration) -> Self {
        self.heartbeat_timeout = Some(timeout);
        self
    }

    /// Sets the maximum lifetime of the job, from 1 second to 3,650 days. By default, there is no limit.
    ///
    /// The lifetime is measured from when the job is enqueued and includes all waiting time and attempts. When it
    /// elapses, the job expires. A running handler is asked to stop and has 10 seconds to do so, unless the job's kind
    /// or queue has a different grace period. To limit the enqueue call itself, use [`Self::deadline`].
    pub fn job_deadline(mut self, deadline: Duration) -> Self {
        self.job_deadline = Some(deadline);
        self
    }

    /// Adds a label that a worker must have to run the job. At most 16 are allowed.
    pub fn required_label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.required_labels.insert(key.into(), value.into());
        self
    }

    /// Adds a label that the job's worker should preferably have. At most 16 are allowed.
    ///
    /// Among the workers that have capacity and are next in line for the job, the one that matches the most labels
    /// receives it. The job never waits for a better match.
    pub fn preferred_label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.preferred_labels.insert(key.into(), value.into());
        self
    }

    /// Sets the number of worker slots that an attempt occupies, from 1 to 256. Defaults to 1. The job is never
    /// assigned to a worker that has fewer slots in total.
    pub fn slots(mut self, slots: u32) -> Self {
        self.slots = Some(slots);
        self
    }

    /// Adds a metadata entry that is passed to the worker. At most 16 entries and 1 KiB in total are allowed.
    pub fn metadata(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// Adds a tag for finding the job with [`JobSearch::tag`](crate::JobSearch).
    ///
    /// A tag cannot contain a comma. A job can have at most 16 tags, including those from [`Job::options`]. Tags are
    /// stored in the `tags` metadata entry.
    ///
    /// ```
    /// let options = muster_client::Enqueue::new().tag("urgent").tag("vip");
    /// ```
    pub fn tag(mut self, tag: impl AsRef<str>) -> Self {
        self.tags.push(tag.as_ref().trim().to_owned());
        self
    }

    /// Sets a correlation ID for finding related jobs. It is stored in the `correlation_id` metadata entry.
    pub fn correlation_id(self, id: impl Into<String>) -> Self {
        self.metadata("correlation_id", id)
    }

    /// Adds a limit key, such as `stripe:acct_7`.
    ///
    /// The job starts only when the limits of all its keys admit it at the same time. A key consists of 1 to 128
    /// visible ASCII characters other than `*`, and a job can have at most 8 keys.
    pub fn limit_key(self, key: impl Into<String>) -> Self {
        self.limit_key_costing(key, 1)
    }

    /// Adds a limit key like [`Self::limit_key`], and sets the number of tokens that each attempt consumes from the
    /// key's rate limit, from 1 to 1,000,000.
    pub fn limit_key_costing(mut self, key: impl Into<String>, cost: u32) -> Self {
        self.limit_keys.insert(key.into(), cost);
        self
    }

    /// Sets the number of tokens that each attempt consumes from the cluster, tenant, queue and kind rate limits, from
    /// 1 to 1,000,000. Defaults to 1.
    pub fn cost(mut self, cost: u32) -> Self {
        self.cost = Some(cost);
        self
    }

    /// Sets an ordering key of up to 256 bytes.
    ///
    /// Jobs in a queue that share a key run one at a time, in the order in which they were enqueued. A job that is
    /// waiting for its scheduled time or its backoff blocks the later jobs. If a job becomes dead, the next job
    /// continues.
    pub fn ordering_key(self, key: impl Into<String>) -> Self {
        self.ordered(key, OrderingPolicy::SkipDead)
    }

    /// Sets an ordering key like [`Self::ordering_key`], with a policy for later jobs if this job becomes dead.
    pub fn ordered(mut self, key: impl Into<String>, policy: OrderingPolicy) -> Self {
        self.ordering = Some((key.into(), policy));
        self
    }

    /// Sets a cleanup job that is enqueued when this job finishes as cancelled, regardless of who cancelled it.
    ///
    /// Use it to release resources that this job acquired. The cleanup job belongs to the same tenant, and cannot have
    /// an ID, an idempotency key, a `run_at` time or a cleanup job of its own.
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

    /// Like [`Self::on_cancel`], but for a job without a Rust type.
    pub fn on_cancel_raw(mut self, job: RawJob, options: Enqueue) -> Self {
        self.on_cancel = Some(Box::new((job, options)));
        self
    }

    /// Sets a unique key of up to 256 bytes.
    ///
    /// Until this job finishes, no other job of the same kind in the tenant can hold the key. A duplicate is rejected
    /// unless [`Self::on_conflict`] selects another policy.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use muster_client::{Enqueue, OnConflict};
    ///
    /// // Index the document once, ten seconds after its last save, however often it is saved.
    /// let options = Enqueue::new().unique("document:17").on_conflict(OnConflict::Debounce).delay(Duration::from_secs(10));
    /// ```
    pub fn unique(mut self, key: impl Into<String>) -> Self {
        self.unique.key = Some(key.into());
        self
    }

    /// Sets how long the job holds its unique key. Defaults to [`UniqueUntil::Finished`].
    pub fn unique_until(mut self, until: UniqueUntil) -> Self {
        self.unique.until = Some(until);
        self
    }

    /// Sets what happens if another job holds the unique key. Defaults to [`OnConflict::Reject`].
    pub fn on_conflict(mut self, policy: OnConflict) -> Self {
        self.unique.on_conflict = Some(policy);
        self
    }

    /// Limits how long [`OnConflict::Debounce`] can postpone the job, measured from when the waiting job was first accepted. It must be at
    /// least the job's delay. By default there is no limit.
    pub fn debounce_max_wait(mut self, max_wait: Duration) -> Self {
        self.unique.max_wait = Some(max_wait);
        self
    }

    /// Adds the job to an open batch. See [`Client::open_batch`](crate::Client::open_batch).
    pub fn batch(mut self, batch: JobId) -> Self {
        self.batch = Some(batch);
        self
    }

    /// Blocks the job until an event is published. The handler receives the event through
    /// [`Context::event`](crate::Context::event).
    pub fn wait_for(mut self, event: WaitFor) -> Self {
        self.wait_for = Some(Box::new(event));
        self
    }

    /// Sets the time limit for the enqueue call, including retries. Defaults to the client's deadline.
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
            compress: self.compress || defaults.compress,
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
        mut payload: v1::Payload,
    ) -> Result<(JobId, v1::JobSpec)> {
        if self.compress {
            compression::compress(&mut payload);
        }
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
            backoff: self.backoff.map(RetryDelays::into_proto).transpose()?,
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
            return Err(invalid(format!("must be non-empty and contain no commas, got {tag:?}")));
        }
        if !all.split(',').any(|known| known.trim() == tag) {
            let comma = if all.is_empty() { "" } else { "," };
            all.push_str(comma);
            all.push_str(tag);
        }
    }
    match all.split(',').count() {
        0..=TAGS_MAX => Ok(metadata),
        count => Err(invalid(format!("at most {TAGS_MAX} tags are allowed, got {count}"))),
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
            message: "must not be set, because the cluster assigns the ID".to_owned(),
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
