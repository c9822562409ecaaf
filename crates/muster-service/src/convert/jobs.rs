//! Converts jobs and their fields to protobuf.

use std::collections::HashMap;

use muster_core::{
    Encoding, JobError, JobId, JobRow, JobSpec, JobState, Name, OrderingPolicy, Origin, ParentEnd, Payload, Priority,
    Returned, TAGS,
};
use muster_proto::v1;

use super::groups::group_name;
use super::time::{TimeOfDay, some_millis};
use super::{attempts, events, options, steps};

/// Converts a job state to its protobuf enum value, which equals the state machine's number for it.
pub(crate) fn state(state: JobState) -> i32 {
    match state {
        JobState::Scheduled => v1::JobState::Scheduled,
        JobState::Blocked => v1::JobState::Blocked,
        JobState::Available => v1::JobState::Available,
        JobState::Running => v1::JobState::Running,
        JobState::Retrying => v1::JobState::Retrying,
        JobState::Succeeded => v1::JobState::Succeeded,
        JobState::Dead => v1::JobState::Dead,
        JobState::Cancelled => v1::JobState::Cancelled,
        JobState::Expired => v1::JobState::Expired,
    }
    .into()
}

/// Returns the name of a job state, for messages.
pub(crate) fn state_name(state: JobState) -> &'static str {
    match state {
        JobState::Scheduled => "scheduled",
        JobState::Blocked => "blocked",
        JobState::Available => "available",
        JobState::Running => "running",
        JobState::Retrying => "retrying",
        JobState::Succeeded => "succeeded",
        JobState::Dead => "dead",
        JobState::Cancelled => "cancelled",
        JobState::Expired => "expired",
    }
}

pub(crate) fn priority(priority: Priority) -> i32 {
    match priority {
        Priority::Critical => v1::Priority::Critical,
        Priority::High => v1::Priority::High,
        Priority::Normal => v1::Priority::Normal,
        Priority::Low => v1::Priority::Low,
        Priority::Bulk => v1::Priority::Bulk,
    }
    .into()
}

/// Converts a job's payload to protobuf. The bytes are shared, not copied.
pub(crate) fn payload(payload: &Payload) -> v1::Payload {
    v1::Payload {
        data: payload.data.clone(),
        content_type: String::from(&*payload.content_type),
        encoding: match payload.encoding {
            Encoding::Identity => v1::Encoding::Unspecified,
            Encoding::Zstd => v1::Encoding::Zstd,
        }
        .into(),
        json: None,
        digest: 0,
        stored_bytes: 0,
    }
}

/// Converts key-value pairs to a protobuf map.
pub(crate) fn pairs(pairs: &[(Name, Name)]) -> HashMap<String, String> {
    pairs
        .iter()
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}

/// Returns a job's metadata and, if it is an SQS message, its attributes, which are as confidential as its payload.
pub(super) fn metadata_with_attributes(spec: &JobSpec) -> HashMap<String, String> {
    let mut metadata = pairs(&spec.metadata);
    metadata.extend(spec.sqs_metadata().map(|(key, value)| (key, value.to_string())));
    metadata
}

/// Adds the tag that the cluster has given a job, if any, to its metadata, from which some clients read the tags.
fn with_added_tag(mut metadata: HashMap<String, String>, spec: &JobSpec) -> HashMap<String, String> {
    if spec.may_have_older_payload() {
        metadata.insert(TAGS.to_owned(), spec.tags().collect::<Vec<_>>().join(","));
    }
    metadata
}

/// Converts a job to protobuf, including its payload, result and attempts.
pub(crate) fn job(row: &JobRow) -> v1::Job {
    v1::Job {
        payload: Some(v1::Payload {
            stored_bytes: row.spec.blob().map_or(0, |blob| blob.bytes),
            ..payload(&row.spec.payload)
        }),
        result: row.result.clone(),
        metadata: with_added_tag(metadata_with_attributes(&row.spec), &row.spec),
        attempt_history: attempts::ended(row),
        attempts_left_out: row.past.left_out,
        steps: steps::function_results(if steps::has_results(row) { &row.steps } else { &[] }),
        timeline: steps::timeline(row, true),
        on_cancel_job: on_cancel(&row.spec).map(|next| options::spec(next, true)),
        on_failure_job: row.spec.on_failure().map(|hook| options::spec(hook, true)),
        event: events::received(&row.spec, true).map(Box::new),
        ..job_with_details(row)
    }
}

/// Converts a job and its attempts for a caller that may not see payloads and results.
pub(crate) fn job_withheld(row: &JobRow) -> v1::Job {
    v1::Job {
        data_withheld: true,
        timeline: steps::timeline(row, false),
        attempt_history: attempts::ended(row),
        attempts_left_out: row.past.left_out,
        ..job_with_details(row)
    }
}

fn job_with_details(row: &JobRow) -> v1::Job {
    let (error, attempt_error) = errors(row.state, row.error.as_ref(), row.returned.as_ref(), detailed_error);
    v1::Job {
        error,
        attempt_error,
        ..job_without_data(row)
    }
}

/// Converts a job for a list, without its payload and result.
pub(crate) fn job_without_data(row: &JobRow) -> v1::Job {
    let spec = &row.spec;
    let (error, attempt_error) = errors(row.state, row.error.as_ref(), row.returned.as_ref(), job_error);
    let time = TimeOfDay(row.clock_offset);
    v1::Job {
        id: spec.id.to_string(),
        tenant: spec.tenant.to_string(),
        queue: spec.queue.to_string(),
        kind: spec.kind.to_string(),
        schema_version: spec.schema_version,
        payload: None,
        data_withheld: false,
        priority: priority(spec.priority),
        state: state(row.state),
        enqueued_at: time.of(row.enqueued_at),
        available_at: time.of(row.available_at),
        started_at: time.of(row.started_at),
        ended_at: time.of(row.ended_at),
        attempts: row.attempts,
        max_attempts: spec.options.max_attempts,
        max_crashes: spec.options.max_crashes,
        crashes: row.crashes,
        error,
        attempt_error,
        result: bytes::Bytes::new(),
        redriven_from: row.redriven_from.map_or_default(|id| id.to_string()),
        idempotency_key: spec.idempotency_key.as_deref().unwrap_or_default().to_owned(),
        metadata: with_added_tag(pairs(&spec.metadata), spec),
        changed_index: row.changed_index,
        limit_keys: options::limit_keys(spec),
        cost: spec.options.limits.cost,
        ordering_key: ordering_key(spec),
        ordering_policy: ordering_policy(spec),
        sequence: sequence(spec, row.sequence),
        first_sequence: sequence(spec, row.first_sequence()),
        required_labels: pairs(&spec.options.required_labels),
        preferred_labels: pairs(&spec.options.preferred_labels),
        slots: spec.options.slots,
        returns: row.returned.as_ref().map_or(0, |returned| returned.times),
        result_json: None,
        schedule: spec
            .scheduled_by()
            .map_or_else(String::new, |(schedule, _)| schedule.to_owned()),
        scheduled_for: spec.scheduled_by().and_then(|(_, instant)| instant.parse().ok()),
        redriven_as: row.redriven_as.map_or_default(|id| id.to_string()),
        group: group_name(row.group),
        backoff: Some(options::backoff(&spec.options.backoff)),
        attempt_timeout: some_millis(spec.options.attempt_timeout),
        fail_on_timeout: spec.options.fail_on_timeout,
        expires_in: some_millis(spec.options.expires_in),
        run_at: options::run_at(spec, time),
        unique: spec.unique().map(options::unique),
        progress: row.progress.as_ref().map(|progress| v1::Progress {
            done: progress.done,
            total: progress.total,
            unit: progress.unit.to_string(),
            message: progress.message.to_string(),
            at: time.of(row.progress_at),
        }),
        expected_end: time.estimate(row.expected_end),
        attempt_history: Vec::new(),
        attempts_left_out: 0,
        cancel_asked: row.cancel_asked,
        cancel_until: time.of(row.cancel_until),
        cancel_outcome: attempts::cancel_outcome(row),
        on_cancel: id(on_cancel(spec)
            .filter(|_| !row.is_cancelled_unstarted_replay())
            .map(|next| next.id)),
        cancelled_parent: id(spec.parent().filter(|_| spec.origin == Origin::Cancel)),
        steps: Vec::new(),
        tags: spec.tags().map(str::to_owned).collect(),
        heartbeat_timeout: some_millis(spec.heartbeat_timeout()),
        deadline: match spec.deadline() {
            0 => None,
            deadline => time.of(row.enqueued_at.saturating_add(deadline)),
        },
        suspected_stuck: false,
        lease_until: None,
        on_cancel_job: on_cancel(spec).map(|next| options::spec(next, false)),
        workflow: id(spec.member().map(|member| member.workflow)),
        workflow_job: spec.member().map_or_default(|member| member.name.to_string()),
        batch: id(spec.batch().map(|place| place.batch)),
        wait_for: spec.wait().map(events::wait).map(Box::new),
        event: events::received(spec, false).map(Box::new),
        origin: origin(spec.origin),
        parent: id(spec.parent()),
        checkpoint: bytes::Bytes::new(),
        enqueued_by: spec.options.enqueued_by.as_deref().unwrap_or_default().to_owned(),
        timeline: Vec::new(),
        suspended: row.awaited_steps > 0,
        suspensions: row.suspensions,
        parent_step: spec.parent_step().map_or_default(ToString::to_string),
        generation: row.generation(),
        unread_signals: row.unread_signals() as u32,
        successor: id(row.successor()),
        on_failure: id(spec.on_failure().map(|_| spec.id.failure_hook())),
        on_failure_job: spec.on_failure().map(|hook| options::spec(hook, false)),
    }
}

/// Returns the job that is enqueued if this job is cancelled.
pub(super) fn on_cancel(spec: &JobSpec) -> Option<&JobSpec> {
    spec.extras.as_ref()?.on_cancel.as_deref()
}

/// Formats an optional id. `None` becomes an empty string.
pub(crate) fn id(id: Option<JobId>) -> String {
    id.map_or_default(|id| id.to_string())
}

/// Converts the error of a job or attempt to protobuf, including its stack trace.
pub(crate) fn detailed_error(error: &JobError) -> v1::JobError {
    v1::JobError {
        details: error.details.to_string(),
        ..job_error(error)
    }
}

/// Converts the error of a job or attempt to protobuf, without its stack trace.
pub(super) fn job_error(error: &JobError) -> v1::JobError {
    v1::JobError {
        class: error.class.to_string(),
        message: error.message.to_string(),
        details: String::new(),
    }
}

/// Returns the job's error and the error of its last unsuccessful attempt. A job that succeeded has only the latter.
fn errors(
    state: JobState,
    failure: Option<&JobError>,
    returned: Option<&Returned>,
    convert: fn(&JobError) -> v1::JobError,
) -> (Option<v1::JobError>, Option<v1::JobError>) {
    let failure = failure.map(convert);
    if state == JobState::Succeeded {
        return (None, failure);
    }
    let returned = returned.map(|returned| convert(&returned.why));
    (failure.clone(), returned.or(failure))
}

/// Returns the job's ordering key, or an empty string if it has none.
pub(crate) fn ordering_key(spec: &JobSpec) -> String {
    spec.ordering
        .as_ref()
        .map_or_default(|ordering| ordering.key.to_string())
}

/// Converts the job's ordering policy, which determines whether a dead job blocks later jobs with the same key.
pub(crate) fn ordering_policy(spec: &JobSpec) -> i32 {
    match spec.ordering.as_ref().map(|ordering| ordering.policy) {
        None => v1::OrderingPolicy::Unspecified,
        Some(OrderingPolicy::SkipDead) => v1::OrderingPolicy::SkipDead,
        Some(OrderingPolicy::Strict) => v1::OrderingPolicy::Strict,
    }
    .into()
}

/// Returns the job's sequence number, which gives its order among the jobs with its ordering key. For a job without an
/// ordering key, the number is internal and is reported as 0.
pub(super) fn sequence(spec: &JobSpec, sequence: u64) -> u64 {
    if spec.ordering.is_some() { sequence } else { 0 }
}

/// Converts the result of a successful enqueue.
pub(crate) fn enqueued(enqueued: &muster_core::Enqueued) -> v1::Enqueued {
    v1::Enqueued {
        id: enqueued.job.to_string(),
        state: state(enqueued.state),
        existed: enqueued.existed,
    }
}

/// Converts the outcome of a parent job for the worker that runs its child.
pub(super) fn parent(end: &ParentEnd) -> v1::ParentResult {
    v1::ParentResult {
        name: end.name.to_string(),
        job_id: end.job.to_string(),
        kind: end.kind.to_string(),
        state: state(end.state),
        result: end.result.clone(),
        left_out: end.left_out,
        result_json: None,
        error: end
            .error
            .as_ref()
            .filter(|_| end.state != JobState::Succeeded)
            .map(job_error),
    }
}

/// Converts a job's origin (what created it, such as the API or a schedule) to its protobuf enum value.
pub(crate) fn origin(origin: Origin) -> i32 {
    match origin {
        Origin::Api | Origin::Record => v1::JobOrigin::Api,
        Origin::Redrive => v1::JobOrigin::Redrive,
        Origin::Cancel => v1::JobOrigin::Cancel,
        Origin::Schedule => v1::JobOrigin::Schedule,
        Origin::Parent => v1::JobOrigin::Parent,
        Origin::Callback => v1::JobOrigin::Callback,
        Origin::Replay => v1::JobOrigin::Replay,
        Origin::Alert => v1::JobOrigin::Alert,
        Origin::Event => v1::JobOrigin::Event,
    }
    .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_states_have_same_numbers_in_core_and_proto() {
        for (core, proto) in [
            (JobState::Scheduled, v1::JobState::Scheduled),
            (JobState::Available, v1::JobState::Available),
            (JobState::Expired, v1::JobState::Expired),
        ] {
            assert_eq!(state(core), i32::from(proto));
            assert_eq!(state(core), i32::from(core as u8));
        }
    }

    #[test]
    fn succeeded_job_reports_only_attempt_error() {
        let error = |class: &str| JobError {
            class: class.into(),
            message: "why".into(),
            details: "".into(),
        };
        let (failed, returned) = (error("Timeout"), error("http_429"));
        let returned = Returned {
            times: 2,
            why: returned,
        };
        for (state, failure, returned, expected) in [
            (JobState::Succeeded, Some(&failed), Some(&returned), ["", "Timeout"]),
            (JobState::Dead, Some(&failed), None, ["Timeout", "Timeout"]),
            (JobState::Scheduled, None, Some(&returned), ["", "http_429"]),
            (
                JobState::Scheduled,
                Some(&failed),
                Some(&returned),
                ["Timeout", "http_429"],
            ),
            (JobState::Available, None, None, ["", ""]),
        ] {
            let (own, of_attempt) = errors(state, failure, returned, job_error);
            let classes = [own, of_attempt].map(|error| error.unwrap_or_default().class);
            assert_eq!(classes, expected, "{state:?}");
        }
    }
}
