//! A job's specification, state and stored row.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::attempt::Attempts;
use crate::batch::BatchJob;
use crate::collections::shared::Shared;
use crate::dead::GroupId;
use crate::defaults::OptionSet;
use crate::event::EventWait;
use crate::jobs::blob::Blob;
use crate::notes::{AttemptLog, Progress};
use crate::protocol::ids::{JobId, LeaseId, LogIndex, Millis, Name, NodeId, SessionId, TenantId, Timestamp};
use crate::protocol::query::Acceptance;
use crate::sqs::SqsMessage;
use crate::step::{FunctionState, Step};
use crate::suspect::Suspect;
use crate::tenants::limit::JobLimits;
use crate::unique::{OLDER_PAYLOAD_TAG, Unique};
use crate::workflow::WorkflowJob;

/// The state of a job. `docs/guides/job-lifecycle.md` shows the transitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum JobState {
    /// The job is waiting until its `available_at`.
    Scheduled = 1,
    /// The job is due, but is waiting for an earlier job with its ordering key, the holder of its unique key, its
    /// workflow dependencies, an event, or steps on which its handler is suspended.
    Blocked = 2,
    /// The job can start as soon as a worker is free and its tenant's share and its limits allow.
    Available = 3,
    /// A worker holds the job's lease.
    Running = 4,
    /// An attempt failed, and the job is waiting for its backoff.
    Retrying = 5,
    /// The job succeeded. This state is terminal.
    Succeeded = 6,
    /// The job failed permanently and awaits an operator. This is the dead-letter state, which is terminal unless the
    /// job is redriven.
    Dead = 7,
    /// The job was cancelled. This state is terminal.
    Cancelled = 8,
    /// The job did not start in time. This state is terminal.
    Expired = 9,
}

impl JobState {
    /// Returns whether this is the state of a finished job, which can run again only through a redrive.
    pub fn is_terminal(self) -> bool {
        self >= Self::Succeeded
    }

    /// Returns whether a job in this state can be redriven, which is the case if it finished without succeeding.
    pub fn is_redrivable(self) -> bool {
        matches!(self, Self::Dead | Self::Cancelled | Self::Expired)
    }
}

/// A job's priority within its tenant. It has no effect on the order between tenants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Priority {
    /// The most urgent priority. The job is ordered by the time at which it became available, without a penalty.
    Critical = 0,
    /// The job is ordered as if it had become available one aging step (a per-tenant duration) later.
    High = 1,
    /// The job is ordered as if it had become available two aging steps (a per-tenant duration) later. This is the
    /// default.
    #[default]
    Normal = 2,
    /// The job is ordered as if it had become available three aging steps (a per-tenant duration) later.
    Low = 3,
    /// The least urgent priority. The job is ordered as if it had become available four aging steps (a per-tenant
    /// duration) later.
    Bulk = 4,
}

impl Priority {
    /// All priorities, most urgent first.
    pub const ALL: [Self; 5] = [Self::Critical, Self::High, Self::Normal, Self::Low, Self::Bulk];

    /// Returns the number of aging steps (a per-tenant duration) by which a job with this priority is set back in the
    /// start order.
    pub fn level(self) -> u64 {
        self as u64
    }
}

/// The delay between a failed attempt and the next attempt. In the formulas, `attempt` is the number of the failed
/// attempt, starting at 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Backoff {
    /// The same `delay` after every failed attempt.
    Fixed {
        /// The delay after each failed attempt.
        delay: Millis,
    },
    /// A delay of `base × attempt`, limited to `cap`.
    Linear {
        /// The delay after the first failure.
        base: Millis,
        /// The maximum delay.
        cap: Millis,
    },
    /// A delay of `base × 2^(attempt − 1)`, limited to `cap`, with a jitter of up to ± `jitter_percent`. The result
    /// never exceeds `cap`.
    Exponential {
        /// The delay after the first failure.
        base: Millis,
        /// The maximum delay.
        cap: Millis,
        /// The maximum jitter as a percentage of the delay, from 0 to 100. The actual jitter depends only on the job's
        /// seed and the attempt number.
        jitter_percent: u8,
    },
    /// An explicit list with one delay per failed attempt. Accepted from [`crate::THIRD_RELEASE`] on.
    List {
        /// The delays after the first, second and later failures, in order. The last one repeats.
        delays: Box<[Millis]>,
    },
}

impl Default for Backoff {
    fn default() -> Self {
        Self::Exponential {
            base: 2_000,
            cap: 3_600_000,
            jitter_percent: 20,
        }
    }
}

/// The compression of a payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Encoding {
    /// Uncompressed.
    #[default]
    Identity = 0,
    /// Zstandard.
    Zstd = 1,
}

/// The input that is passed to a job's handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payload {
    /// The payload bytes, which the core never interprets.
    pub data: Bytes,
    /// The media type, such as `application/json`; empty if unspecified.
    #[serde(deserialize_with = "crate::storage::recent_names::deserialize")]
    pub content_type: Name,
    /// The compression of `data`.
    pub encoding: Encoding,
    /// The caller's digest of the plaintext of an encrypted payload, used to recognise a duplicate enqueue. If it is 0,
    /// payloads are compared by `data`.
    pub digest: u64,
}

/// The options of a job. Most jobs of a kind have the same options, so the core interns them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOptions {
    /// The number of failures and timeouts after which the job is dead. The default is 20.
    pub max_attempts: u32,
    /// The number of attempts that can be lost because their worker crashed or disappeared before the job is considered
    /// poison. The default is 3.
    pub max_crashes: u32,
    /// The delay between attempts.
    pub backoff: Backoff,
    /// The maximum duration of one attempt; 0 means unlimited. A timeout counts as a failure. The default is 10
    /// minutes.
    pub attempt_timeout: Millis,
    /// The job expires if it has not started within this time of becoming available. An attempt that ends without a
    /// result does not count as a start. The default is 0, which means never.
    pub expires_in: Millis,
    /// The labels that a worker must have, sorted by key.
    pub required_labels: Vec<(Name, Name)>,
    /// The job's cost in rate limit tokens, and its limit keys.
    pub limits: JobLimits,
    /// The labels that a worker should preferably have, sorted by key. Among the workers that are next in line, the one
    /// with the most matching labels gets the job. The job never waits for a preferred worker.
    pub preferred_labels: Vec<(Name, Name)>,
    /// The number of worker slots that an attempt uses. The default is 1.
    pub slots: u32,
    /// The name of the API key or user that enqueued the job. It is part of the interned options so that the jobs of
    /// one caller share it.
    pub enqueued_by: Option<Name>,
    /// Whether the job becomes dead when an attempt times out, regardless of `max_attempts`. Requires
    /// [`crate::Feature::FailOnTimeout`].
    pub fail_on_timeout: bool,
}

impl Default for JobOptions {
    fn default() -> Self {
        Self {
            max_attempts: 20,
            max_crashes: 3,
            backoff: Backoff::default(),
            attempt_timeout: 600_000,
            expires_in: 0,
            required_labels: Vec::new(),
            limits: JobLimits::default(),
            preferred_labels: Vec::new(),
            slots: 1,
            enqueued_by: None,
            fail_on_timeout: false,
        }
    }
}

/// An ordering key and its policy. Jobs in a queue with the same key run one at a time, in the order in which they were
/// accepted. A job that is scheduled or in backoff blocks the jobs behind it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderingKey {
    /// The key, e.g. `account:17`; at most 256 bytes.
    pub key: Name,
    /// Whether later jobs with this key continue or wait if this job becomes dead.
    pub policy: OrderingPolicy,
}

/// Determines whether later jobs with the same ordering key continue or wait when a job becomes dead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum OrderingPolicy {
    /// Later jobs with the same ordering key continue to run.
    #[default]
    SkipDead = 0,
    /// Later jobs with the same ordering key wait until the dead job is redriven and finishes in another state, or
    /// until an operator releases the key.
    Strict = 1,
}

/// A job's start time, as specified by the caller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// The job can start at [`JobSpec::available_at`].
    #[default]
    Available,
    /// The job can start after this delay from the time at which it is accepted.
    After(Millis),
    /// The job can start at this wall-clock time, in milliseconds since the Unix epoch.
    At(Timestamp),
}

/// The source that created a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Origin {
    /// A call to the public API.
    #[default]
    Api,
    /// The redrive of a dead job.
    Redrive,
    /// Another job did not succeed, and specified this job as its `on_cancel` or `on_failure` job.
    Cancel,
    /// A cron or interval schedule created the job.
    Schedule,
    /// The handler of another job created this job as its child.
    Parent,
    /// A batch created the job as its callback.
    Callback,
    /// An event rule created the job for a matching event.
    Event,
    /// The replay of a finished job.
    Replay,
    /// An alert rule created the job.
    Alert,
    /// The job is a record, which was written directly to the history ([`crate::Command::WriteRecord`]).
    Record,
}

/// A job as specified by the client. It is validated and given an id before it reaches the core.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// The job's id. A second enqueue with the same id returns the original job.
    pub id: JobId,
    /// The name of the tenant that owns the job.
    #[serde(deserialize_with = "crate::storage::recent_names::deserialize")]
    pub tenant: Name,
    /// The queue within the tenant. A queue is created by its first job.
    #[serde(deserialize_with = "crate::storage::recent_names::deserialize")]
    pub queue: Name,
    /// The name of the handler.
    #[serde(deserialize_with = "crate::storage::recent_names::deserialize")]
    pub kind: Name,
    /// The version of the payload's schema. Workers declare which versions they accept. The default is 1.
    pub schema_version: u32,
    /// The input for the handler.
    pub payload: Payload,
    /// The job's priority within its tenant.
    pub priority: Priority,
    /// The earliest start, in replicated time; 0 means immediately. If `start` specifies a delay or a time, this field
    /// is set from it when the job is accepted.
    pub available_at: Timestamp,
    /// A caller-supplied key that identifies the job within its tenant for 24 hours.
    pub idempotency_key: Option<Name>,
    /// The job's options.
    pub options: Shared<JobOptions>,
    /// The job's ordering key and policy, if it has one.
    pub ordering: Option<Box<OrderingKey>>,
    /// Arbitrary key-value pairs from the caller, such as the trace context or a correlation id. They are stored with
    /// the job and passed to the worker.
    pub metadata: Vec<(Name, Name)>,
    /// The seed for backoff jitter. A caller also uses it to determine whether its own call created the job or the job
    /// already existed.
    pub seed: u64,
    /// The source that created the job.
    pub origin: Origin,
    /// The applied log index up to which the history of finished jobs was searched for this id and idempotency key
    /// without finding a duplicate.
    ///
    /// The core remembers only recently finished jobs. If the search is older than the oldest of them, the proposal is
    /// rejected with [`crate::Refusal::SearchHistoryAgain`].
    pub history_searched: LogIndex,
    /// The start time, as specified by the caller.
    pub start: Start,
    /// Rarely used fields.
    pub extras: Option<Box<JobExtras>>,
}

/// The fields of a job specification that most jobs do not use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobExtras {
    /// The job to enqueue if this job is cancelled, in the same log entry. It belongs to the same tenant and cannot
    /// have an `on_cancel` job itself.
    pub on_cancel: Option<Box<JobSpec>>,
    /// The job that created this one, as its child, its successor or one of its hooks.
    pub parent: Option<JobId>,
    /// The saved steps of the handler that are already complete before the first attempt, such as the steps that a
    /// redrive inherits. They are moved out of the specification when the job is accepted.
    pub steps: Vec<Step>,
    /// The job's unique key and conflict policy.
    pub unique: Option<Unique>,
    /// The options that the caller explicitly set to their built-in values, so that queue and kind defaults must not
    /// override them. Empty once the job is accepted.
    pub named: OptionSet,
    /// How long an attempt can go without a heartbeat before it loses its lease; 0 means that only the session's
    /// liveness matters.
    pub heartbeat_timeout: Millis,
    /// The maximum time from acceptance until the job finishes, whatever its state; 0 means no deadline.
    pub deadline: Millis,
    /// The job's position and dependencies in its workflow, if it belongs to one.
    pub member: Option<Box<WorkflowJob>>,
    /// The reference to the payload in the object store, if the payload is too large for the Raft log.
    pub blob: Option<Box<Blob>>,
    /// The job's membership of a batch.
    pub batch: Option<Box<BatchJob>>,
    /// The event that the job is or was waiting for.
    pub wait: Option<Box<EventWait>>,
    /// For a redriven job with an ordering key, the sequence number of the original enqueue, so that the job can return
    /// to its original position; otherwise 0.
    pub first_sequence: u64,
    /// When a later enqueue with the same unique key replaced the payload and restarted the deadline; 0 if the deadline
    /// counts from acceptance.
    pub deadline_from: Timestamp,
    /// Whether an enqueue from outside the job's batch or schedule was merged into this job. If so, that batch or
    /// schedule must not cancel it.
    pub shared: bool,
    /// Whether the job is a workflow step that bypasses its ordering key, because a dead dependency holds the key and
    /// would otherwise block it.
    pub outside_order: bool,
    /// The name of the step of `parent` that started this job.
    pub parent_step: Option<Name>,
    /// Whether a job that a step started continues after its parent has finished.
    pub detached: bool,
    /// The fields of a job that was sent through the SQS API.
    pub sqs: Option<Box<SqsMessage>>,
    /// The job to enqueue if this job becomes dead or expires, or is cancelled and has no `on_cancel` job. It has no id
    /// yet, and no hooks of its own.
    pub on_failure: Option<Box<JobSpec>>,
    /// The state with which the job's durable function starts. Like `steps`, it is moved out when the job is accepted.
    pub function: Option<Box<FunctionState>>,
    /// For a redrive or replay with a unique key, the sequence number of the enqueue that supplied its payload, or 0
    /// if it is unknown. It is `u64::MAX` if a descendant of a redrive supplied the payload, and 0 for other jobs.
    pub payload_sequence: u64,
    /// The unique key that a redriven job runs without, because a job behind it in its ordering key holds it.
    pub yielded_unique: Option<Box<Unique>>,
    /// The number of parents and continuations between a redrive and this job's payload, or 0 if the payload does not
    /// descend from a redrive.
    pub redrive_depth: u8,
}

impl JobExtras {
    /// Returns the job's *hooks*: its `on_cancel` job and its `on_failure` job.
    pub fn hooks(&self) -> impl Iterator<Item = &JobSpec> {
        self.on_cancel.iter().chain(&self.on_failure).map(|hook| &**hook)
    }
}

impl From<Unique> for JobExtras {
    fn from(unique: Unique) -> Self {
        Self {
            unique: Some(unique),
            ..Self::default()
        }
    }
}

/// The metadata key of the correlation id, by which related jobs are found.
const CORRELATION: &str = "correlation_id";
/// The metadata key that holds a job's comma-separated tags.
pub const TAGS: &str = "tags";
/// The maximum number of the tags in a job's metadata that are searchable.
pub const TAGS_MAX: usize = 16;

impl JobSpec {
    /// Returns the job's unique key and conflict policy.
    pub fn unique(&self) -> Option<&Unique> {
        self.extras.as_ref()?.unique.as_ref()
    }

    /// Returns the job's uniqueness settings, even if it is a redrive that has yielded the key.
    pub fn unique_or_yielded(&self) -> Option<&Unique> {
        let extras = self.extras.as_ref()?;
        extras.unique.as_ref().or(extras.yielded_unique.as_deref())
    }

    /// Returns whether the job has an idempotency key or a unique key.
    pub(crate) fn has_keys(&self) -> bool {
        self.idempotency_key.is_some() || self.unique().is_some()
    }

    /// Returns the job that created this one.
    pub fn parent(&self) -> Option<JobId> {
        self.extras.as_ref()?.parent
    }

    /// Returns the job's correlation id.
    pub fn correlation(&self) -> Option<&str> {
        self.metadata_value(CORRELATION)
    }

    /// Returns the job's searchable tags.
    pub fn tags(&self) -> impl Iterator<Item = &str> {
        let tags = self.metadata_value(TAGS).unwrap_or_default().split(',').map(str::trim);
        let added = self.may_have_older_payload().then_some(OLDER_PAYLOAD_TAG);
        let own = tags.filter(|tag| !tag.is_empty()).take(TAGS_MAX);
        own.filter(move |tag| Some(*tag) != added).chain(added)
    }

    pub(crate) fn metadata_value(&self, wanted: &str) -> Option<&str> {
        let found = self.metadata.iter().find(|(key, _)| &**key == wanted);
        found.map(|(_, value)| &**value).filter(|value| !value.is_empty())
    }

    /// Returns a hash of the kind, schema version and payload, which distinguishes a retry from a different job with
    /// the same id or key.
    pub fn fingerprint(&self) -> u64 {
        crate::protocol::hash::fingerprint(self)
    }
}

/// The error that a handler reports for a failed attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobError {
    /// The class of the error, such as a type name. Dead jobs are grouped by it.
    pub class: Name,
    /// A one-line, human-readable message.
    pub message: Name,
    /// A stack trace or similar text. Always empty below [`crate::THIRD_RELEASE`].
    pub details: Name,
}

impl JobError {
    /// Returns the total length of the error's class, message and details, in bytes.
    pub fn bytes(&self) -> usize {
        self.class.len() + self.message.len() + self.details.len()
    }

    /// Returns the error without its stack trace, for structures that hold the errors of many jobs.
    #[must_use]
    pub fn without_details(self) -> Self {
        Self {
            details: Name::default(),
            ..self
        }
    }
}

/// The complete record of one job, in the form in which it is persisted, queried and displayed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRow {
    /// The job as it was enqueued, except that `available_at` is raised to at least the time of acceptance and the
    /// priority may have been changed. It is shared so that creating a row does not copy the payload.
    pub spec: Arc<JobSpec>,
    /// The tenant that owns the job.
    pub tenant: TenantId,
    /// A hash of the kind, schema version and payload, which distinguishes a retry from a different job with the same
    /// key.
    pub fingerprint: u64,
    /// The job's state.
    pub state: JobState,
    /// When the job was accepted.
    pub enqueued_at: Timestamp,
    /// The earliest time at which the job can or could start. It moves forward after a backoff, or when an attempt ends
    /// without a result.
    pub available_at: Timestamp,
    /// A number derived from the log index and position of the enqueue, which breaks scheduling ties and orders the
    /// jobs of an ordering key. It increases from job to job and has no other meaning. A redriven job that takes the
    /// dead job's position inherits its sequence.
    pub sequence: u64,
    /// The number of attempts started, excluding preempted attempts.
    pub attempts: u32,
    /// The number of attempts that failed or timed out.
    pub failures: u32,
    /// The number of attempts that were lost with their worker.
    pub crashes: u32,
    /// The current lease, if the job is running.
    pub lease: Option<Lease>,
    /// The lease of the last attempt whose outcome a worker reported, so that a duplicate of that report is recognised
    /// and ignored.
    pub last_report: Option<LeaseId>,
    /// Whether cancellation was requested while the job was running. If so, the current attempt is the last, and the
    /// job is cancelled unless the attempt succeeds.
    pub cancel_asked: bool,
    /// The Raft log index of the job's last change.
    pub changed_index: LogIndex,
    /// When the last attempt started, even if it was not counted in `attempts`; 0 if the job has never started.
    pub started_at: Timestamp,
    /// When the job finished; 0 if it has not finished.
    pub ended_at: Timestamp,
    /// The error of the job's most recent failure.
    pub error: Option<JobError>,
    /// The handler's result.
    pub result: Bytes,
    /// The job that this one is a redrive of.
    pub redriven_from: Option<JobId>,
    /// The hash of the worker's report for the lease in `last_report`, so that a different report for the same lease is
    /// rejected; 0 if unknown.
    pub report_digest: u64,
    /// Set if the last attempt ended without a result, because the worker returned the job, postponed it or
    /// disappeared.
    pub returned: Option<Returned>,
    /// The offset to add to this row's timestamps to get wall-clock time. Set only in query results and for finished
    /// jobs.
    pub clock_offset: i64,
    /// The replicated time at which the job is removed from the history; 0 means never.
    pub leaves_at: Timestamp,
    /// The progress of the latest attempt. Set only in query results and for finished jobs.
    pub progress: Option<Box<Progress>>,
    /// When `progress` was reported.
    pub progress_at: Timestamp,
    /// The estimated end of the running attempt, based on its progress or on the run times of its kind; 0 if unknown.
    /// Set only in query results.
    pub expected_end: Timestamp,
    /// The job's finished attempts. Empty if the first attempt succeeded, because the row's other fields then describe
    /// it fully.
    pub past: Attempts,
    /// The end of the cancellation grace period, when the job loses its lease; 0 if there is none.
    pub cancel_until: Timestamp,
    /// The job's steps and signals, in the order in which they were recorded. A succeeded job usually has no results. Steps
    /// that have rows of their own are included only when a single job is queried and for finished jobs.
    pub steps: Vec<Step>,
    /// Whether the job is waiting for the job that currently holds its unique key, and will take the key next.
    pub awaits_key: bool,
    /// Set if this row records an enqueue that was merged into the given job instead of creating one. Such a row is
    /// used only to look up its id and idempotency key, and is never displayed.
    pub merged_into: Option<JobId>,
    /// For a dead job that has not been redriven, the group of jobs that failed with the same error. It is 0 for other
    /// jobs, and for jobs that failed before groups were introduced.
    pub group: GroupId,
    /// For a finished job that was redriven, the id of the new job.
    pub redriven_as: Option<JobId>,
    /// The logs of the job's attempts, oldest first. Set only when a single job is queried and for finished jobs.
    pub logs: Vec<AttemptLog>,
    /// If the first attempt succeeded, its worker and the node of that worker's session. All other attempts are
    /// recorded in `past`.
    pub sole_worker: Option<(Name, NodeId)>,
    /// If the first attempt succeeded, the build id of the worker that ran it (`sole_worker`).
    pub sole_build: Option<Name>,
    /// The id of the rollout that selected this job as a canary for a new worker build; 0 for a job routed to the
    /// stable build.
    pub canary: LogIndex,
    /// The evidence that this job may crash its workers. Set once an attempt has been lost with its worker or its
    /// handler's process.
    pub suspect: Option<Suspect>,
    /// The number of times that the handler has suspended the job.
    pub suspensions: u32,
    /// The number of steps that must still complete before the job resumes; 0 if it is not suspended.
    pub awaited_steps: u32,
    /// The state of the job's durable function, apart from its steps.
    pub function: Option<Box<FunctionState>>,
}

/// Consecutive attempts that ended without a result, because the worker returned the job, postponed it or disappeared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Returned {
    /// The number of consecutive attempts that ended without a result.
    pub times: u32,
    /// The reason why the most recent attempt ended without a result.
    pub why: JobError,
}

impl JobRow {
    /// Returns the job's sort key in listings: its acceptance time and sequence number.
    pub fn accepted(&self) -> Acceptance {
        Acceptance {
            at: self.enqueued_at,
            sequence: self.sequence,
        }
    }
}

/// The right to run an attempt, as stored with a running job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The lease's id, which also serves as its fencing token.
    pub id: LeaseId,
    /// The session that holds the lease.
    pub session: SessionId,
    /// When the attempt times out; 0 = never.
    pub deadline: Timestamp,
    /// The slot time (estimated run time multiplied by slots) that was charged to the tenant in advance. The charge is
    /// corrected when the attempt ends.
    pub charged: Millis,
    /// Whether the attempt started while the tenant was using fewer slots than it is guaranteed.
    pub guaranteed: bool,
}
