//! The jobs and events that a unit test observes.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;

use crate::jobs::definition::Job;
use crate::jobs::hooks::LEVEL_6;
use crate::jobs::id::JobId;
use crate::jobs::states::Priority;
use crate::jobs::views::time;

/// The cluster's defaults for a job's maximum attempts and attempt timeout.
const MAX_ATTEMPTS: u32 = 20;
const ATTEMPT_TIMEOUT: prost_types::Duration = prost_types::Duration { seconds: 600, nanos: 0 };

/// A job that the code under test enqueued. An option that was not set is `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedJob {
    /// The job's ID.
    pub id: JobId,
    /// The tenant that owns the job.
    pub tenant: String,
    /// The job's queue.
    pub queue: String,
    /// The job's kind.
    pub kind: String,
    /// The serialised payload. See [`Self::decode`].
    pub payload: Bytes,
    /// The job's priority.
    pub priority: Option<Priority>,
    /// The delay before the job can start.
    pub delay: Option<Duration>,
    /// The time at which the job can start.
    pub run_at: Option<SystemTime>,
    /// The job's idempotency key.
    pub idempotency_key: Option<String>,
    /// The job's ordering key.
    pub ordering_key: Option<String>,
    /// The job's metadata, which includes its tags.
    pub metadata: HashMap<String, String>,
    /// The job that the cluster would enqueue if this job did not succeed.
    pub on_failure: Option<Box<RecordedJob>>,
}

impl RecordedJob {
    /// Records a job. `tenant` applies unless the job specifies its own.
    pub(crate) fn new(tenant: &str, spec: v1::JobSpec) -> Self {
        let set = |text: String| Some(text).filter(|text| !text.is_empty());
        let tenant = set(spec.tenant).unwrap_or_else(|| tenant.to_owned());
        Self {
            // A child has no ID until the cluster accepts it.
            id: spec.id.parse().unwrap_or_default(),
            queue: spec.queue,
            kind: spec.kind,
            payload: spec.payload.map_or_default(|payload| {
                crate::compression::decode(payload.data.clone(), payload.encoding()).unwrap_or(payload.data)
            }),
            priority: (spec.priority != 0).then(|| Priority::from_proto(spec.priority)),
            delay: spec.delay.and_then(|delay| delay.try_into().ok()),
            run_at: time(spec.run_at),
            idempotency_key: set(spec.idempotency_key),
            ordering_key: set(spec.ordering_key),
            metadata: spec.metadata,
            on_failure: spec.on_failure.map(|hook| Box::new(Self::new(&tenant, *hook))),
            tenant,
        }
    }

    /// Returns the payload as a `J`, or `None` if the job has another kind or its payload does not match the type.
    pub fn decode<J: Job>(&self) -> Option<J> {
        (self.kind == J::KIND).then(|| serde_json::from_slice(&self.payload).ok())?
    }
}

/// An event that the code under test published.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedEvent {
    /// The event's name.
    pub name: String,
    /// The event's key, which is empty if it has none.
    pub key: String,
    /// The serialised payload.
    pub payload: Bytes,
}

pub(crate) fn next_fence() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Builds the first attempt of a job, as a node would deliver it.
pub(crate) fn lease(spec: v1::JobSpec) -> v1::LeasedJob {
    v1::LeasedJob {
        id: spec.id,
        tenant: spec.tenant,
        queue: spec.queue,
        kind: spec.kind,
        schema_version: spec.schema_version.max(1),
        payload: spec.payload,
        metadata: spec.metadata,
        fence: next_fence(),
        attempt: 1,
        max_attempts: if spec.max_attempts == 0 {
            MAX_ATTEMPTS
        } else {
            spec.max_attempts
        },
        limit_keys: spec.limit_keys.into_iter().map(|limit| limit.key).collect(),
        ordering_key: spec.ordering_key,
        time_left: spec.attempt_timeout.or(Some(ATTEMPT_TIMEOUT)),
        heartbeat_timeout: spec.heartbeat_timeout,
        batch: spec.batch,
        feature_level: LEVEL_6,
        ..v1::LeasedJob::default()
    }
}
