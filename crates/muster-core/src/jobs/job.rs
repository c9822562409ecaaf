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
use crate::step::Step;
use crate::suspect::Suspect;
use crate::tenants::limit::JobLimits;
use crate::unique::Unique;
use crate::workflow::WorkflowJob;

/// Where a job stands. `docs/guides/job-lifecycle.md` draws the edges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum JobState {
    /// Waits for its `available_at`.
    Scheduled = 1,
    /// Its time has come, but it waits for an earlier job of its ordering key, for the holder of its unique key, for jobs
    /// of its workflow, or for an event.
    Blocked = 2,
    /// May start as soon as a worker, its tenant's share and its limits allow.
    Available = 3,
    /// A worker holds its lease.
    Running = 4,
    /// An attempt failed; waits for its backoff.
    Retrying = 5,
    /// Ended well. Terminal.
    Succeeded = 6,
    /// Ended without success and waits for an operator: the dead-letter state. Terminal until redriven.
    Dead = 7,
    /// Ended by request. Terminal.
    Cancelled = 8,
    /// Never started in time. Terminal.
    Expired = 9,
}

impl JobState {
    /// True for states that a job leaves only by redrive.
    pub fn is_terminal(self) -> bool {
        self >= Self::Succeeded
    }

    /// True for ends without success, after which another job may take the place of this one.
    pub fn is_revivable(self) -> bool {
        matches!(self, Self::Dead | Self::Cancelled | Self::Expired)
    }
}

/// Urgency within a tenant; it never reaches across tenants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Priority {
    /// Served as if available now.
    Critical = 0,
    /// Served as if it had become available one aging step later.
    High = 1,
    /// The default: two steps.
    #[default]
    Normal = 2,
    /// Three steps.
    Low = 3,
    /// Four steps.
    Bulk = 4,
}

impl Priority {
    /// All levels, most urgent first.
    pub const ALL: [Self; 5] = [Self::Critical, Self::High, Self::Normal, Self::Low, Self::Bulk];

    /// How many aging steps a job of this level is set back.
    pub fn level(self) -> u64 {
        self as u64
    }
}

/// Wait between a failed attempt and the next. `attempt` counts failed attempts from 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Backoff {
    /// Always `delay`.
    Fixed {
        /// The wait.
        delay: Millis,
    },
    /// `base × attempt`, at most `cap`.
    Linear {
        /// Wait after the first failure.
        base: Millis,
        /// Longest wait.
        cap: Millis,
    },
    /// `base × 2^(attempt − 1)`, at most `cap`, then moved by up to ± `jitter_percent`, but not beyond `cap`.
    Exponential {
        /// Wait after the first failure.
        base: Millis,
        /// Longest wait.
        cap: Millis,
        /// 0–100. The direction comes from the job's seed, the attempt, and nothing else.
        jitter_percent: u8,
    },
    /// One delay per failure. Accepted from [`crate::THIRD_RELEASE`] on.
    List {
        /// The delays in order. The last one repeats.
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

/// How the payload bytes are packed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Encoding {
    /// As they are.
    #[default]
    Identity = 0,
    /// Zstandard.
    Zstd = 1,
}

/// What the handler gets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payload {
    /// The bytes; never looked into.
    pub data: Bytes,
    /// Media type, e.g. `application/json`; empty when not said.
    #[serde(deserialize_with = "crate::storage::recent_names::deserialize")]
    pub content_type: Name,
    /// Packing of `data`.
    pub encoding: Encoding,
    /// The caller's digest of what it encrypted; 0: `data` itself tells payloads apart.
    pub digest: u64,
}

/// Options with which a job runs; alike for most jobs of a kind, so the core interns them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOptions {
    /// Failures and timeouts allowed. Default 20.
    pub max_attempts: u32,
    /// Attempts that may end with a vanished worker before the job counts as poison. Default 3.
    pub max_crashes: u32,
    /// Wait between attempts.
    pub backoff: Backoff,
    /// Longest run of one attempt; 0 = no limit. Default 10 minutes. Running out counts as a failure.
    pub attempt_timeout: Millis,
    /// A job never started within this time of its availability expires; 0 = never. Default 0. An attempt without a result is no start.
    pub expires_in: Millis,
    /// Labels that a worker must carry, sorted by key.
    pub required_labels: Vec<(Name, Name)>,
    /// What its starts take of limits.
    pub limits: JobLimits,
    /// Labels that its worker had better carry, sorted by key: of the workers that are to have it next, the one with most of
    /// them gets it. It waits for none of them.
    pub preferred_labels: Vec<(Name, Name)>,
    /// Slots of its worker that an attempt takes. Default 1.
    pub slots: u32,
    /// The name of the API key or user that enqueued the job. It is here because the jobs of one caller can then share it.
    pub enqueued_by: Option<Name>,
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
        }
    }
}

/// Jobs of one key in a queue run one at a time, in the order in which they were accepted. A job that waits for its time
/// or its backoff holds up those behind it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderingKey {
    /// The key, e.g. `account:17`; at most 256 bytes.
    pub key: Name,
    /// What becomes of the jobs behind it if it dies.
    pub policy: OrderingPolicy,
}

/// What becomes of the jobs behind a job that died.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum OrderingPolicy {
    /// They go on.
    #[default]
    SkipDead = 0,
    /// They wait until the dead job is redriven and ends otherwise, or an operator releases the key.
    Strict = 1,
}

/// When a job is to start, as its caller put it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// As [`JobSpec::available_at`] says.
    #[default]
    Available,
    /// So much later than it is accepted.
    After(Millis),
    /// At this time of day, in milliseconds since the Unix epoch.
    At(Timestamp),
}

/// Who caused a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Origin {
    /// A call of the public interface.
    #[default]
    Api,
    /// The redrive of a dead job.
    Redrive,
    /// Another job that ended as cancelled, and had named it.
    Cancel,
    /// A schedule.
    Schedule,
    /// The handler of another job.
    Parent,
    /// A batch whose callback it is.
    Callback,
    /// A rule, for an event.
    Event,
    /// The replay of a finished job.
    Replay,
    /// An alert rule.
    Alert,
}

/// A job as its client describes it, validated and given an id before it reaches the core.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// Identity; a second enqueue with it returns the first job.
    pub id: JobId,
    /// Name of the owner.
    #[serde(deserialize_with = "crate::storage::recent_names::deserialize")]
    pub tenant: Name,
    /// Line within the tenant; made by its first job.
    #[serde(deserialize_with = "crate::storage::recent_names::deserialize")]
    pub queue: Name,
    /// Name of the handler.
    #[serde(deserialize_with = "crate::storage::recent_names::deserialize")]
    pub kind: Name,
    /// Version of the payload's schema; a worker says which it accepts. Default 1.
    pub schema_version: u32,
    /// What the handler gets.
    pub payload: Payload,
    /// Urgency within the tenant.
    pub priority: Priority,
    /// Not to start before, in replicated time; 0 = at once. Set when the job is accepted, if `start` says more.
    pub available_at: Timestamp,
    /// A second name for the job, unique in its tenant for 24 hours.
    pub idempotency_key: Option<Name>,
    /// How it runs.
    pub options: Shared<JobOptions>,
    /// Its place among the jobs of a key, if their order matters.
    pub ordering: Option<Box<OrderingKey>>,
    /// Free pairs of the caller (trace context, correlation id), stored with the job and given to the worker.
    pub metadata: Vec<(Name, Name)>,
    /// Seed of the jitter. By it a caller also knows whether a job is its own, or was there before.
    pub seed: u64,
    /// Who caused it.
    pub origin: Origin,
    /// Applied index up to which the history of ended jobs was searched for this id and key without a find.
    ///
    /// The core itself remembers only jobs that ended lately. A proposal whose search is older than that memory is
    /// refused with [`crate::Refusal::SearchHistoryAgain`].
    pub history_searched: LogIndex,
    /// When it is to start, as its caller put it.
    pub start: Start,
    /// What few jobs have.
    pub extras: Option<Box<JobExtras>>,
}

/// What few jobs have besides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobExtras {
    /// The job that is enqueued in the log entry in which this one ends as cancelled. Of the same tenant, and without one of its own.
    pub on_cancel: Option<Box<JobSpec>>,
    /// The job that brought this one, by its handler or by its cancel.
    pub parent: Option<JobId>,
    /// Steps that it has done before it begins. Taken out when it is accepted.
    pub steps: Vec<Step>,
    /// Of its like it is the only one, or the next.
    pub unique: Option<Unique>,
    /// Options that its caller named though they have their built-in values, so that no defaults take their place. Empty once it is accepted.
    pub named: OptionSet,
    /// An attempt loses its lease after so long without a sign of life; 0: its session alone counts.
    pub heartbeat_timeout: Millis,
    /// So long after its acceptance it ends, whatever becomes of it; 0: never for that.
    pub deadline: Millis,
    /// Its place in a workflow.
    pub member: Option<Box<WorkflowJob>>,
    /// Where its payload lies, if it is too large for the log.
    pub blob: Option<Box<Blob>>,
    /// Its place in a batch.
    pub batch: Option<Box<BatchJob>>,
    /// The event that it waits for, or did.
    pub wait: Option<Box<EventWait>>,
    /// For a redriven job with an ordering key, the sequence of the original enqueue; otherwise 0.
    pub first_sequence: u64,
    /// When a later enqueue replaced the payload and restarted the deadline; 0 if the deadline counts from acceptance.
    pub deadline_from: Timestamp,
    /// An enqueue from outside the job's batch or schedule was merged into it, so that batch or schedule must not cancel it.
    pub shared: bool,
    /// The job is a workflow step that runs although its dead dependency holds their ordering key.
    pub outside_order: bool,
}

impl From<Unique> for JobExtras {
    fn from(unique: Unique) -> Self {
        Self {
            unique: Some(unique),
            ..Self::default()
        }
    }
}

/// Key of the metadata by which jobs that belong together are found.
const CORRELATION: &str = "correlation_id";
/// Key of the metadata that has a job's tags, with commas between them.
pub const TAGS: &str = "tags";
/// Jobs are found by so many of their tags.
pub const TAGS_MAX: usize = 16;

impl JobSpec {
    /// Of its like it is the only one, or the next.
    pub fn unique(&self) -> Option<&Unique> {
        self.extras.as_ref()?.unique.as_ref()
    }

    /// The job that brought it.
    pub fn parent(&self) -> Option<JobId> {
        self.extras.as_ref()?.parent
    }

    /// What it has in common with jobs that belong to it.
    pub fn correlation(&self) -> Option<&str> {
        self.pair(CORRELATION)
    }

    /// What people call it by.
    pub fn tags(&self) -> impl Iterator<Item = &str> {
        let tags = self.pair(TAGS).unwrap_or_default().split(',').map(str::trim);
        tags.filter(|tag| !tag.is_empty()).take(TAGS_MAX)
    }

    pub(crate) fn pair(&self, wanted: &str) -> Option<&str> {
        let found = self.metadata.iter().find(|(key, _)| &**key == wanted);
        found.map(|(_, value)| &**value).filter(|value| !value.is_empty())
    }

    /// Hash of kind, schema version and payload: tells a retry from another job under the same id or key.
    pub fn fingerprint(&self) -> u64 {
        crate::protocol::hash::fingerprint(self)
    }
}

/// What a handler reports of a failed attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobError {
    /// Kind of error, e.g. a type name; groups dead jobs.
    pub class: Name,
    /// One line for people.
    pub message: Name,
    /// A stack trace or similar text. Always empty below [`crate::THIRD_RELEASE`].
    pub details: Name,
}

impl JobError {
    /// The length of all of its texts.
    pub fn bytes(&self) -> usize {
        self.class.len() + self.message.len() + self.details.len()
    }

    /// The same error without its stack trace, for places that hold the errors of many jobs.
    #[must_use]
    pub fn without_details(self) -> Self {
        Self {
            details: Name::default(),
            ..self
        }
    }
}

/// Everything kept of one job: the form in which jobs are persisted, queried and shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRow {
    /// The job as it was enqueued, but for its `available_at`, raised to the time of its acceptance if that is later, and its
    /// priority, which may have been changed. Shared, so that a row costs no copy of the payload.
    pub spec: Arc<JobSpec>,
    /// Owner.
    pub tenant: TenantId,
    /// Hash of kind, schema version and payload; tells a retry from another job under the same key.
    pub fingerprint: u64,
    /// Where it stands.
    pub state: JobState,
    /// When it was accepted.
    pub enqueued_at: Timestamp,
    /// When it may (or might first) start; moved by backoff and by attempts that were handed back.
    pub available_at: Timestamp,
    /// Order among jobs with the same turn, and among those of one ordering key: log index and position of the enqueue.
    /// It grows from job to job and says nothing else; a redriven job has that of the dead one if it takes its place.
    pub sequence: u64,
    /// Attempts begun that count: preempted ones are taken back.
    pub attempts: u32,
    /// Attempts that ended in a reported failure or timeout.
    pub failures: u32,
    /// Attempts whose worker vanished.
    pub crashes: u32,
    /// The lease in force, while running.
    pub lease: Option<Lease>,
    /// The last lease whose holder's report was taken: a repeat of that report is recognised and changes nothing.
    pub last_report: Option<LeaseId>,
    /// A cancel was asked for while it ran: unless the attempt succeeds, its end is the job's end.
    pub cancel_asked: bool,
    /// Log index of the last change.
    pub changed_index: LogIndex,
    /// When the last attempt began, whether it counts or not; 0 = never.
    pub started_at: Timestamp,
    /// When it ended; 0 = live.
    pub ended_at: Timestamp,
    /// The last failure.
    pub error: Option<JobError>,
    /// What the handler returned, at most 64 KiB.
    pub result: Bytes,
    /// The dead job that this one revives.
    pub redriven_from: Option<JobId>,
    /// What `last_report` said, as a hash: another report under the same lease is refused. 0: not known.
    pub report_digest: u64,
    /// It came back from its last attempt without a result.
    pub returned: Option<Returned>,
    /// What is to be added to the times of this row for the time of day. Only in rows that are shown, and in those of ended jobs.
    pub clock_offset: i64,
    /// When it leaves the history, in replicated time; 0: never.
    pub leaves_at: Timestamp,
    /// How far its last attempt is, or was. Only in rows that are shown, and in those of ended jobs.
    pub progress: Option<Box<Progress>>,
    /// When it was that far.
    pub progress_at: Timestamp,
    /// When the running attempt may end, by its progress or by how long others of its kind took; 0: nobody knows. Only in rows that are shown.
    pub expected_end: Timestamp,
    /// Its attempts that have ended. None if the first one succeeded: then this row says all of it.
    pub past: Attempts,
    /// When it loses its lease, since somebody cancelled it; 0: not for that.
    pub cancel_until: Timestamp,
    /// What its handler has done and is not to do again; none once it has succeeded.
    pub steps: Vec<Step>,
    /// It is the next to hold its unique key, and waits for the holder.
    pub awaits_key: bool,
    /// It never was a job: this one stands for the call that brought it. Such a row is remembered by its id and key, and never shown.
    pub merged_into: Option<JobId>,
    /// Of a dead job that none has revived: what it has in common with others that died of the same. 0: it is none, or died before there were
    /// groups.
    pub group: GroupId,
    /// Of an ended job: the one that revives it.
    pub redriven_as: Option<JobId>,
    /// What its attempts logged, oldest first. Only in rows that are shown one by one, and in those of ended jobs.
    pub logs: Vec<AttemptLog>,
    /// The worker of a first attempt that succeeded, and the node of its session. All other attempts are in `past`.
    pub sole_worker: Option<(Name, NodeId)>,
    /// The build id of that worker.
    pub sole_build: Option<Name>,
    /// The id of the rollout that marked it as a canary job; 0 for a stable job.
    pub canary: LogIndex,
    /// Set once an attempt has been lost with its worker or its handler's process.
    pub suspect: Option<Suspect>,
}

/// Attempts that ended without a result: the worker handed the job back, put it off, or vanished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Returned {
    /// How many in a row.
    pub times: u32,
    /// Why the last one did.
    pub why: JobError,
}

impl JobRow {
    /// Its place in lists.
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
    /// Fencing token.
    pub id: LeaseId,
    /// Holder.
    pub session: SessionId,
    /// When the attempt times out; 0 = never.
    pub deadline: Timestamp,
    /// Run time charged to the tenant's virtual time in advance, times the job's slots; corrected when the attempt ends.
    pub charged: Millis,
    /// It began while the tenant was below its guarantee.
    pub guaranteed: bool,
}
