//! Serialisable data types that describe jobs.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use serde::{Deserialize, Serialize, Serializer};

use crate::encryption::marker;
use crate::error::Result;
use crate::events::{ReceivedEvent, WaitFor};
use crate::jobs::attempts::AttemptInfo;
use crate::jobs::backoff::Backoff;
use crate::jobs::cancel::CancelOutcome;
use crate::jobs::id::JobId;
use crate::jobs::options::{OrderingPolicy, TAGS};
use crate::jobs::origin::Origin;
use crate::jobs::states::{JobState, Priority};
use crate::jobs::unique::Unique;

/// A failure as reported by a handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFailure {
    /// The error class, such as the name of the error's type.
    pub class: String,
    /// Human-readable description of the failure.
    pub message: String,
}

impl fmt::Display for JobFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.class.is_empty() {
            write!(f, "{}: ", self.class)?;
        }
        match marker::text(&self.message) {
            Some((key, _)) => write!(f, "encrypted with key {key}"),
            None => f.write_str(&self.message),
        }
    }
}

/// The current state of a job.
///
/// Timestamps are serialised as RFC 3339 strings. The payload and result are not serialised, because only the
/// application knows their format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct JobInfo {
    /// ID of the job.
    pub id: String,
    /// The tenant that owns the job.
    pub tenant: String,
    /// Name of the job's queue.
    pub queue: String,
    /// The kind of job, which selects the handler.
    pub kind: String,
    /// Version of the payload's schema.
    pub schema_version: u32,
    /// The handler's input. Empty if the job was returned as part of a list of jobs.
    #[serde(skip)]
    pub payload: Bytes,
    /// Size of the payload in bytes if it is stored in the cluster's object store, or 0 if it is stored with the job.
    /// For a stored payload, `payload` is empty if the object store was unavailable or the job was not requested by ID.
    pub payload_stored: u64,
    /// True if the payload and result were omitted, because the caller lacks permission to read them or the node has
    /// lost contact with the leader.
    pub data_withheld: bool,
    /// Media type of the payload.
    pub content_type: String,
    /// The compression applied to the payload, such as `zstd`. `None` if it is not compressed.
    pub encoding: Option<String>,
    /// Priority of the job.
    pub priority: Priority,
    /// Lifecycle state of the job.
    pub state: JobState,
    /// Time at which the job was enqueued.
    #[serde(serialize_with = "rfc3339")]
    pub enqueued_at: Option<SystemTime>,
    /// Earliest time at which the next attempt may start.
    #[serde(serialize_with = "rfc3339")]
    pub available_at: Option<SystemTime>,
    /// Start time of the most recent attempt.
    #[serde(serialize_with = "rfc3339")]
    pub started_at: Option<SystemTime>,
    /// Time at which the job finished.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// Number of started attempts that count towards `max_attempts`.
    pub attempts: u32,
    /// Maximum number of attempts that may fail or time out.
    pub max_attempts: u32,
    /// Number of attempts whose worker was lost.
    pub crashes: u32,
    /// Maximum number of attempts that may lose their worker.
    pub max_crashes: u32,
    /// The most recent failure. `None` once the job has succeeded.
    pub failure: Option<JobFailure>,
    /// The result that the handler returned. Typed handlers return JSON.
    #[serde(skip)]
    pub result: Bytes,
    /// If this job was created by a redrive, the ID of the original job.
    pub redriven_from: Option<String>,
    /// The idempotency key with which the job was enqueued.
    pub idempotency_key: Option<String>,
    /// Arbitrary key-value pairs that are passed to the worker.
    pub metadata: BTreeMap<String, String>,
    /// Raft log index of the job's most recent change. It increases with every change.
    pub changed_index: u64,
    /// Maps each of the job's limit keys (names of rate-limited resources) to the number of tokens that an attempt
    /// consumes from it.
    pub limit_keys: BTreeMap<String, u32>,
    /// Number of tokens that each attempt consumes from the cluster, tenant, queue and kind rate limits.
    pub cost: u32,
    /// The job's ordering key. Jobs in a queue that share a key run one at a time, in order.
    pub ordering_key: Option<String>,
    /// Determines what happens to later jobs with the same ordering key if this job becomes dead.
    pub ordering_policy: Option<OrderingPolicy>,
    /// Position of the job among the jobs with its ordering key, or 0 if it has no ordering key.
    pub sequence: u64,
    /// Labels that a worker must have to run the job.
    pub required_labels: BTreeMap<String, String>,
    /// Labels that the job's worker should preferably have.
    pub preferred_labels: BTreeMap<String, String>,
    /// Number of worker slots that an attempt occupies.
    pub slots: u32,
    /// The error from the most recent unsuccessful attempt: its failure, or the reason why the job was handed back. It
    /// remains set after the job succeeds.
    pub attempt_failure: Option<JobFailure>,
    /// Number of consecutive attempts that produced no result because the job was handed back, was snoozed, or lost its
    /// worker.
    pub returns: u32,
    /// Name of the schedule that created the job, if any.
    pub schedule: Option<String>,
    /// If a schedule created the job, the scheduled time for which it did so.
    #[serde(serialize_with = "rfc3339")]
    pub scheduled_for: Option<SystemTime>,
    /// If this job has been redriven, the ID of the new job.
    pub redriven_as: Option<String>,
    /// ID of the [`crate::DeadGroup`] of jobs that failed with the same error, if the job is dead and has not been
    /// redriven.
    pub group: Option<String>,
    /// The policy for the delay between attempts.
    pub backoff: Option<Backoff>,
    /// Maximum duration of one attempt. `None` if there is no limit.
    pub attempt_timeout: Option<Duration>,
    /// Time within which the job must start after becoming available. `None` if the job does not expire.
    pub expires_in: Option<Duration>,
    /// Earliest start time of the first attempt. `None` if the job could start immediately.
    #[serde(serialize_with = "rfc3339")]
    pub run_at: Option<SystemTime>,
    /// The job's unique key and conflict policy.
    pub unique: Option<Unique>,
    /// The job's attempts, oldest first, including the running attempt. If there are many, some of the attempts after
    /// the first are dropped. Empty if the job was returned as part of a list of jobs.
    pub attempt_history: Vec<AttemptInfo>,
    /// Number of attempts that were dropped from `attempt_history`.
    pub attempts_left_out: u32,
    /// True if cancellation was requested while the job was running.
    pub cancel_asked: bool,
    /// End of the cancellation grace period. The attempt loses its lease if it is still running at this time.
    #[serde(serialize_with = "rfc3339")]
    pub cancel_until: Option<SystemTime>,
    /// Outcome of the cancellation request. Set once the job has finished.
    pub cancel_outcome: Option<CancelOutcome>,
    /// ID of the cleanup job that is enqueued if this job finishes as cancelled.
    pub on_cancel: Option<String>,
    /// Specification of the cleanup job that `on_cancel` identifies.
    pub on_cancel_job: Option<Box<NextJob>>,
    /// If this is a cleanup job, the ID of the job whose cancellation created it.
    pub cancelled_parent: Option<String>,
    /// ID of the workflow that the job belongs to, if any.
    pub workflow: Option<String>,
    /// Name of the job within its workflow.
    pub workflow_job: Option<String>,
    /// How the job was created.
    pub origin: Origin,
    /// ID of the job that created this job, either as a child from its handler or as the cleanup job of its
    /// cancellation.
    pub parent: Option<String>,
    /// ID of the batch that contains the job, if any. If batches are nested, this is the innermost batch.
    pub batch: Option<String>,
    /// The event that the job is waiting for or has waited for.
    pub wait_for: Option<Box<WaitFor>>,
    /// The event that the job waited for, once it has been published.
    pub event: Option<Box<ReceivedEvent>>,
    /// Names of the steps that the handler has completed and that later attempts skip. Empty once the job has
    /// succeeded. [`crate::JobDetails::timeline`] also has the handler's waits and the job's signals.
    pub steps: Vec<String>,
    /// Progress of the most recent attempt.
    pub progress: Option<Progress>,
    /// Estimated finish time of the running attempt, based on its progress or on the run time of other jobs of its
    /// kind.
    #[serde(serialize_with = "rfc3339")]
    pub expected_end: Option<SystemTime>,
    /// Maximum time between heartbeats before an attempt loses its lease. If `None`, only the worker's session is
    /// monitored.
    pub heartbeat_timeout: Option<Duration>,
    /// Time at which the job expires if it has not finished. `None` if the job has no deadline.
    #[serde(serialize_with = "rfc3339")]
    pub deadline: Option<SystemTime>,
    /// True if the job has been running for much longer than others of its kind.
    pub suspected_stuck: bool,
    /// Time at which the running attempt loses its lease unless a heartbeat arrives first. `None` if the job was
    /// returned as part of a list of jobs.
    #[serde(serialize_with = "rfc3339")]
    pub lease_until: Option<SystemTime>,
}

/// The specification of a job that the cluster will enqueue later, such as a cleanup job or the job of a schedule or
/// event rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NextJob {
    /// Name of the job's queue.
    pub queue: String,
    /// The kind of job, which selects the handler.
    pub kind: String,
    /// Version of the payload's schema.
    pub schema_version: u32,
    /// The handler's input. Empty in the results of list calls.
    #[serde(skip)]
    pub payload: Bytes,
    /// Media type of the payload.
    pub content_type: String,
    /// Priority of the job.
    pub priority: Priority,
    /// Minimum time between enqueueing the job and starting it.
    pub delay: Option<Duration>,
    /// Maximum number of attempts that may fail or time out.
    pub max_attempts: u32,
    /// Arbitrary key-value pairs that are passed to the worker.
    pub metadata: BTreeMap<String, String>,
    /// Maximum number of attempts that may lose their worker.
    pub max_crashes: u32,
    /// The policy for the delay between attempts.
    pub backoff: Option<Backoff>,
    /// Maximum duration of one attempt.
    pub attempt_timeout: Option<Duration>,
    /// Time within which the job must start after becoming available, or else expire.
    pub expires_in: Option<Duration>,
    /// Maximum time between heartbeats before an attempt loses its lease.
    pub heartbeat_timeout: Option<Duration>,
    /// Maximum lifetime of the job from when it is enqueued.
    pub deadline: Option<Duration>,
    /// Labels that a worker must have to run the job.
    pub required_labels: BTreeMap<String, String>,
    /// Labels that the job's worker should preferably have.
    pub preferred_labels: BTreeMap<String, String>,
    /// Number of worker slots that an attempt occupies.
    pub slots: u32,
    /// Number of tokens that each attempt consumes from the cluster, tenant, queue and kind rate limits.
    pub cost: u32,
    /// Maps each of the job's limit keys (names of rate-limited resources) to the number of tokens that an attempt
    /// consumes from it.
    pub limit_keys: BTreeMap<String, u32>,
    /// The job's ordering key. Jobs in a queue that share a key run one at a time, in order.
    pub ordering_key: Option<String>,
    /// Determines what happens to later jobs with the same ordering key if this job becomes dead.
    pub ordering_policy: Option<OrderingPolicy>,
    /// The job's unique key and conflict policy.
    pub unique: Option<Unique>,
}

fn ordering_policy(policy: v1::OrderingPolicy) -> Option<OrderingPolicy> {
    match policy {
        v1::OrderingPolicy::Unspecified => None,
        v1::OrderingPolicy::SkipDead => Some(OrderingPolicy::SkipDead),
        v1::OrderingPolicy::Strict => Some(OrderingPolicy::Strict),
    }
}

impl From<v1::JobSpec> for NextJob {
    fn from(spec: v1::JobSpec) -> Self {
        let span = |span: Option<prost_types::Duration>| span?.try_into().ok();
        let ordering_policy = ordering_policy(spec.ordering_policy());
        let priority = Priority::from_proto(spec.priority);
        let payload = spec.payload.unwrap_or_default();
        Self {
            queue: spec.queue,
            kind: spec.kind,
            schema_version: spec.schema_version,
            payload: payload.data,
            content_type: payload.content_type,
            priority,
            delay: span(spec.delay),
            max_attempts: spec.max_attempts,
            metadata: spec.metadata.into_iter().collect(),
            max_crashes: spec.max_crashes,
            backoff: spec.backoff.as_ref().and_then(Backoff::from_proto),
            attempt_timeout: span(spec.attempt_timeout),
            expires_in: span(spec.expires_in),
            heartbeat_timeout: span(spec.heartbeat_timeout),
            deadline: span(spec.deadline),
            required_labels: spec.required_labels.into_iter().collect(),
            preferred_labels: spec.preferred_labels.into_iter().collect(),
            slots: spec.slots,
            cost: spec.cost,
            limit_keys: spec.limit_keys.into_iter().map(|key| (key.key, key.cost)).collect(),
            ordering_key: (!spec.ordering_key.is_empty()).then_some(spec.ordering_key),
            ordering_policy,
            unique: spec.unique.map(Unique::from_proto),
        }
    }
}

impl NextJob {
    /// Returns the ID of the encryption key if the client could not decrypt the payload.
    pub fn payload_key(&self) -> Option<&str> {
        marker::payload_key(&self.content_type)
    }
}

/// The progress of an attempt, as reported by its handler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Progress {
    /// Number of units of work that the handler has completed.
    pub done: u64,
    /// Total number of units of work, or 0 if unknown.
    pub total: u64,
    /// Name of the unit in which progress is counted, for example `rows`.
    pub unit: String,
    /// One-line, human-readable status message.
    pub message: String,
    /// Time at which this progress was reported.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
}

impl From<v1::JobError> for JobFailure {
    fn from(error: v1::JobError) -> Self {
        Self {
            class: error.class,
            message: error.message,
        }
    }
}

impl JobInfo {
    /// Parses the job's ID into the [`JobId`] that client methods accept.
    pub fn job_id(&self) -> Result<JobId> {
        self.id.parse()
    }

    /// Returns true while the job is blocked because its handler is waiting for steps.
    pub fn is_suspended(&self) -> bool {
        // Every other cause blocks a job only before its first attempt. A suspension also resets the attempt count.
        self.state == JobState::Blocked && self.started_at.is_some() && self.attempts == 0
    }

    /// Returns the job's tags. See [`crate::JobSearch::tag`].
    pub fn tags(&self) -> Vec<&str> {
        let all = self.metadata.get(TAGS).map_or("", String::as_str);
        all.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect()
    }

    /// Returns the ID of the encryption key if the client could not decrypt the payload.
    pub fn payload_key(&self) -> Option<&str> {
        marker::payload_key(&self.content_type)
    }

    /// Returns the ID of the encryption key if the client could not decrypt the progress message.
    pub fn progress_key(&self) -> Option<&str> {
        let progress = self.progress.as_ref()?;
        marker::text(&progress.message).map(|(key, _)| key)
    }

    /// Returns the ID of the encryption key if the client could not decrypt the result.
    pub fn result_key(&self) -> Option<&str> {
        marker::result(&self.result).map(|(key, _)| key)
    }
}

impl From<v1::Job> for JobInfo {
    fn from(job: v1::Job) -> Self {
        let ordering_policy = ordering_policy(job.ordering_policy());
        let payload = job.payload.unwrap_or_default();
        Self {
            id: job.id,
            tenant: job.tenant,
            queue: job.queue,
            kind: job.kind,
            schema_version: job.schema_version,
            encoding: (payload.encoding() == v1::Encoding::Zstd).then(|| "zstd".to_owned()),
            payload: payload.data,
            payload_stored: payload.stored_bytes,
            data_withheld: job.data_withheld,
            content_type: payload.content_type,
            priority: Priority::from_proto(job.priority),
            state: JobState::from_proto(job.state),
            enqueued_at: time(job.enqueued_at),
            available_at: time(job.available_at),
            started_at: time(job.started_at),
            ended_at: time(job.ended_at),
            attempts: job.attempts,
            max_attempts: job.max_attempts,
            crashes: job.crashes,
            max_crashes: job.max_crashes,
            failure: job.error.map(JobFailure::from),
            result: job.result,
            redriven_from: (!job.redriven_from.is_empty()).then_some(job.redriven_from),
            idempotency_key: (!job.idempotency_key.is_empty()).then_some(job.idempotency_key),
            metadata: job.metadata.into_iter().collect(),
            changed_index: job.changed_index,
            limit_keys: job.limit_keys.into_iter().map(|key| (key.key, key.cost)).collect(),
            cost: job.cost,
            ordering_key: (!job.ordering_key.is_empty()).then_some(job.ordering_key),
            ordering_policy,
            sequence: job.sequence,
            required_labels: job.required_labels.into_iter().collect(),
            preferred_labels: job.preferred_labels.into_iter().collect(),
            slots: job.slots,
            attempt_failure: job.attempt_error.map(JobFailure::from),
            returns: job.returns,
            progress: job.progress.map(|progress| Progress {
                done: progress.done,
                total: progress.total,
                unit: progress.unit,
                message: progress.message,
                at: time(progress.at),
            }),
            expected_end: time(job.expected_end),
            attempt_history: job.attempt_history.into_iter().map(AttemptInfo::from).collect(),
            attempts_left_out: job.attempts_left_out,
            cancel_asked: job.cancel_asked,
            cancel_until: time(job.cancel_until),
            cancel_outcome: CancelOutcome::from_proto(job.cancel_outcome),
            on_cancel: (!job.on_cancel.is_empty()).then_some(job.on_cancel),
            on_cancel_job: job.on_cancel_job.map(|next| Box::new(next.into())),
            cancelled_parent: (!job.cancelled_parent.is_empty()).then_some(job.cancelled_parent),
            workflow: (!job.workflow.is_empty()).then_some(job.workflow),
            workflow_job: (!job.workflow_job.is_empty()).then_some(job.workflow_job),
            origin: Origin::from_proto(job.origin),
            parent: (!job.parent.is_empty()).then_some(job.parent),
            batch: (!job.batch.is_empty()).then_some(job.batch),
            wait_for: job.wait_for.map(|wait| Box::new((*wait).into())),
            event: job.event.map(|event| Box::new((*event).into())),
            steps: job.steps.into_iter().map(|step| step.name).collect(),
            backoff: job.backoff.as_ref().and_then(Backoff::from_proto),
            attempt_timeout: job.attempt_timeout.and_then(|time| time.try_into().ok()),
            expires_in: job.expires_in.and_then(|time| time.try_into().ok()),
            run_at: time(job.run_at),
            unique: job.unique.map(Unique::from_proto),
            redriven_as: (!job.redriven_as.is_empty()).then_some(job.redriven_as),
            group: (!job.group.is_empty()).then_some(job.group),
            schedule: (!job.schedule.is_empty()).then_some(job.schedule),
            scheduled_for: time(job.scheduled_for),
            heartbeat_timeout: job.heartbeat_timeout.and_then(|time| time.try_into().ok()),
            deadline: time(job.deadline),
            suspected_stuck: job.suspected_stuck,
            lease_until: time(job.lease_until),
        }
    }
}

/// A page of jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct JobPage {
    /// The jobs. Only [`crate::Client::search_with_data`] includes their payloads.
    pub jobs: Vec<JobInfo>,
    /// Token for the next page. `None` on the last page.
    pub next: Option<String>,
}

pub(crate) fn time(timestamp: Option<prost_types::Timestamp>) -> Option<SystemTime> {
    timestamp.and_then(|timestamp| timestamp.try_into().ok())
}

// serde's `serialize_with` requires this signature.
#[allow(clippy::ref_option)]
pub(crate) fn rfc3339<S: Serializer>(time: &Option<SystemTime>, serializer: S) -> Result<S::Ok, S::Error> {
    match time {
        Some(time) => serializer.collect_str(&prost_types::Timestamp::from(*time)),
        None => serializer.serialize_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_serialise_as_text() {
        let mut info = JobInfo::from(v1::Job {
            id: "a".into(),
            ..v1::Job::default()
        });
        info.enqueued_at = Some(SystemTime::UNIX_EPOCH + Duration::from_millis(1_500));
        let json = serde_json::to_value(&info).unwrap();
        assert_eq!(json["enqueued_at"], "1970-01-01T00:00:01.500Z");
        assert_eq!(json["ended_at"], serde_json::Value::Null);
    }

    #[test]
    fn job_id_parses_id_of_listed_job() {
        let id = JobId::new();
        let job = JobInfo::from(v1::Job {
            id: id.to_string(),
            ..v1::Job::default()
        });
        assert_eq!(job.job_id().unwrap(), id);
    }
}
