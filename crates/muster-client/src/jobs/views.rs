//! What the cluster tells of jobs. Plain data, all of it serialisable.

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
use crate::jobs::cancel::CancelOutcome;
use crate::jobs::definition::{Backoff, OrderingPolicy, TAGS};
use crate::jobs::id::JobId;
use crate::jobs::origin::Origin;
use crate::jobs::states::{JobState, Priority};
use crate::jobs::unique::Unique;

/// A failure as the handler reported it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFailure {
    /// Kind of failure, e.g. the error's type.
    pub class: String,
    /// For people.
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

/// A job as it stands. Times serialise as RFC 3339 text; payload and result are left out of the serialised form,
/// since only the caller knows what they are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct JobInfo {
    /// Identity.
    pub id: String,
    /// Owner.
    pub tenant: String,
    /// Queue.
    pub queue: String,
    /// Name of the handler.
    pub kind: String,
    /// Version of the payload's schema.
    pub schema_version: u32,
    /// What the handler gets; empty in lists.
    #[serde(skip)]
    pub payload: Bytes,
    /// Bytes of a payload that lies in the object store of the cluster; 0: it lies with the job. If `payload` is empty all the same, the store
    /// did not answer, or the job was not asked for by its id.
    pub payload_stored: u64,
    /// Payload and result are left out: the role may not see them, or the node has lost its leader.
    pub data_withheld: bool,
    /// Media type of the payload.
    pub content_type: String,
    /// How the payload is packed, e.g. `zstd`; `None`: it is not.
    pub encoding: Option<String>,
    /// Urgency.
    pub priority: Priority,
    /// Where it stands.
    pub state: JobState,
    /// When it was accepted.
    #[serde(serialize_with = "rfc3339")]
    pub enqueued_at: Option<SystemTime>,
    /// When it may start (again).
    #[serde(serialize_with = "rfc3339")]
    pub available_at: Option<SystemTime>,
    /// When its last attempt began.
    #[serde(serialize_with = "rfc3339")]
    pub started_at: Option<SystemTime>,
    /// When it ended.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// Attempts begun that count.
    pub attempts: u32,
    /// Failures and timeouts allowed.
    pub max_attempts: u32,
    /// Attempts whose worker vanished.
    pub crashes: u32,
    /// Such attempts allowed.
    pub max_crashes: u32,
    /// The last failure; `None` once it has succeeded.
    pub failure: Option<JobFailure>,
    /// What the handler returned; JSON for typed handlers.
    #[serde(skip)]
    pub result: Bytes,
    /// The job that ended without success and that this one revives.
    pub redriven_from: Option<String>,
    /// The caller's key.
    pub idempotency_key: Option<String>,
    /// Free pairs.
    pub metadata: BTreeMap<String, String>,
    /// Log index of its last change: grows with every change.
    pub changed_index: u64,
    /// Limit keys, with the tokens that a start takes of each.
    pub limit_keys: BTreeMap<String, u32>,
    /// Tokens that a start takes of the rates of cluster, tenant, queue and kind.
    pub cost: u32,
    /// Key of the jobs that run in order with it.
    pub ordering_key: Option<String>,
    /// What becomes of those behind it if it dies.
    pub ordering_policy: Option<OrderingPolicy>,
    /// Its place among the jobs of its ordering key; 0 without one.
    pub sequence: u64,
    /// Labels that its worker must carry.
    pub required_labels: BTreeMap<String, String>,
    /// Labels that its worker had better carry.
    pub preferred_labels: BTreeMap<String, String>,
    /// Slots of its worker that an attempt takes.
    pub slots: u32,
    /// What the last attempt came to that went wrong, also when the job has succeeded since: its failure, or why the job was handed
    /// back.
    pub attempt_failure: Option<JobFailure>,
    /// How often in a row the job came back from an attempt without a result.
    pub returns: u32,
    /// The schedule that made it.
    pub schedule: Option<String>,
    /// The instant for which that made it.
    #[serde(serialize_with = "rfc3339")]
    pub scheduled_for: Option<SystemTime>,
    /// Of a job that ended without success: the one that revives it.
    pub redriven_as: Option<String>,
    /// Of a dead job that none has revived: its group ([`crate::DeadGroup`]).
    pub group: Option<String>,
    /// Wait between attempts.
    pub backoff: Option<Backoff>,
    /// Longest run of an attempt; `None`: not limited.
    pub attempt_timeout: Option<Duration>,
    /// It expires if it does not start within this time of its availability; `None`: never.
    pub expires_in: Option<Duration>,
    /// The instant before which it was not to start for the first time; `None`: it might at once.
    #[serde(serialize_with = "rfc3339")]
    pub run_at: Option<SystemTime>,
    /// How it is the only one of its kind with a key.
    pub unique: Option<Unique>,
    /// Its attempts, oldest first, with the one in progress. Of very many, some after the first are left out. Empty in lists.
    pub attempt_history: Vec<AttemptInfo>,
    /// So many are left out.
    pub attempts_left_out: u32,
    /// A cancel was asked for while it ran.
    pub cancel_asked: bool,
    /// When it loses its lease, if it still runs then, since it was cancelled.
    #[serde(serialize_with = "rfc3339")]
    pub cancel_until: Option<SystemTime>,
    /// What became of its cancel, once it has ended.
    pub cancel_outcome: Option<CancelOutcome>,
    /// The job that is enqueued when this one ends as cancelled.
    pub on_cancel: Option<String>,
    /// That job, as it was described.
    pub on_cancel_job: Option<Box<NextJob>>,
    /// The job whose cancel brought this one.
    pub cancelled_parent: Option<String>,
    /// The workflow that it is of.
    pub workflow: Option<String>,
    /// Its name there.
    pub workflow_job: Option<String>,
    /// What made it.
    pub origin: Origin,
    /// The job that made it, by its handler or by its cancel.
    pub parent: Option<String>,
    /// The innermost batch that it is of.
    pub batch: Option<String>,
    /// The event that it waits for, or did.
    pub wait_for: Option<Box<WaitFor>>,
    /// That event, once it has come.
    pub event: Option<Box<ReceivedEvent>>,
    /// Names of the steps that its handler has done and is not to do again; none once it has succeeded.
    pub steps: Vec<String>,
    /// How far its last attempt is, or was.
    pub progress: Option<Progress>,
    /// When the running attempt may end: by its progress, or by how long others of its kind took.
    #[serde(serialize_with = "rfc3339")]
    pub expected_end: Option<SystemTime>,
    /// After so long without a sign of life an attempt loses its lease; `None`: its worker's session alone counts.
    pub heartbeat_timeout: Option<Duration>,
    /// When it ends whatever becomes of it; `None`: never for that.
    #[serde(serialize_with = "rfc3339")]
    pub deadline: Option<SystemTime>,
    /// It runs for far longer than others of its kind.
    pub suspected_stuck: bool,
    /// When the running attempt loses its lease, unless a sign of life comes before. `None` in lists.
    #[serde(serialize_with = "rfc3339")]
    pub lease_until: Option<SystemTime>,
}

/// A job that the cluster is to enqueue later, as it was described.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NextJob {
    /// Queue.
    pub queue: String,
    /// Name of the handler.
    pub kind: String,
    /// Version of the payload's schema.
    pub schema_version: u32,
    /// What the handler gets; empty in lists.
    #[serde(skip)]
    pub payload: Bytes,
    /// Media type of the payload.
    pub content_type: String,
    /// Urgency.
    pub priority: Priority,
    /// Not to start before this much later.
    pub delay: Option<Duration>,
    /// Failures and timeouts allowed.
    pub max_attempts: u32,
    /// Free pairs.
    pub metadata: BTreeMap<String, String>,
    /// Attempts that may end with a vanished worker.
    pub max_crashes: u32,
    /// Wait between attempts.
    pub backoff: Option<Backoff>,
    /// Longest run of one attempt.
    pub attempt_timeout: Option<Duration>,
    /// It expires if it has not started so long after it could.
    pub expires_in: Option<Duration>,
    /// An attempt loses its lease after so long without a sign of life.
    pub heartbeat_timeout: Option<Duration>,
    /// So long after it is enqueued it ends, whatever becomes of it.
    pub deadline: Option<Duration>,
    /// Labels that its worker must have.
    pub required_labels: BTreeMap<String, String>,
    /// Labels that its worker should have.
    pub preferred_labels: BTreeMap<String, String>,
    /// Slots of its worker that an attempt takes.
    pub slots: u32,
    /// What a start takes of the rates of its tenant, queue and kind.
    pub cost: u32,
    /// Its limit keys, with what a start takes of each.
    pub limit_keys: BTreeMap<String, u32>,
    /// Jobs with this key run one after the other.
    pub ordering_key: Option<String>,
    /// What becomes of those behind it if it dies.
    pub ordering_policy: Option<OrderingPolicy>,
    /// Its unique key.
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
    /// Id of the key with which the payload is encrypted, if the client could not decrypt it.
    pub fn payload_key(&self) -> Option<&str> {
        marker::payload_key(&self.content_type)
    }
}

/// How far an attempt is, by its handler's word.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Progress {
    /// Parts that are done.
    pub done: u64,
    /// Of so many; 0: nobody knows.
    pub total: u64,
    /// What is counted.
    pub unit: String,
    /// One line for people.
    pub message: String,
    /// When it was that far.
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
    /// Its id, as calls take it.
    pub fn job_id(&self) -> Result<JobId> {
        self.id.parse()
    }

    /// By what people find it ([`crate::JobSearch::tag`]).
    pub fn tags(&self) -> Vec<&str> {
        let all = self.metadata.get(TAGS).map_or("", String::as_str);
        all.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect()
    }

    /// Id of the key with which the payload is encrypted, if the client could not decrypt it.
    pub fn payload_key(&self) -> Option<&str> {
        marker::payload_key(&self.content_type)
    }

    /// The same of the line that came with its progress.
    pub fn progress_key(&self) -> Option<&str> {
        let progress = self.progress.as_ref()?;
        marker::text(&progress.message).map(|(key, _)| key)
    }

    /// The same of the result.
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
    /// Without their payloads.
    pub jobs: Vec<JobInfo>,
    /// For the next page; `None` at the end.
    pub next: Option<String>,
}

pub(crate) fn time(timestamp: Option<prost_types::Timestamp>) -> Option<SystemTime> {
    timestamp.and_then(|timestamp| timestamp.try_into().ok())
}

// The signature is serde's.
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
    fn a_listed_job_has_the_id_that_calls_take() {
        let id = JobId::new();
        let job = JobInfo::from(v1::Job {
            id: id.to_string(),
            ..v1::Job::default()
        });
        assert_eq!(job.job_id().unwrap(), id);
    }
}
