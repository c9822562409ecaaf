//! Formats jobs as JSON.

use muster_client::{CancelOutcome, Enqueued, JobDetails, JobFailure, JobInfo, NextJob, OrderingPolicy};
use serde_json::{Value, json};

use crate::input::unique;
use crate::output::json::{Json, instant, millis, secret};
use crate::views::events;
use crate::views::jobs::{steps, timeline};

pub(crate) fn enqueued(enqueued: &Enqueued) -> Value {
    json!({ "id": enqueued.id.to_string(), "state": enqueued.state.as_str(), "existed": enqueued.existed })
}

/// Formats a job as JSON. The payload and result are formatted by [`bytes`] unless they are encrypted. Lists omit the
/// payload.
pub(crate) fn json(job: &JobInfo, with_payload: bool) -> Json {
    let failure = |failure: &JobFailure| json!({ "class": failure.class, "message": failure.message });
    let fields = json!({
        "id": job.id,
        "tenant": job.tenant,
        "queue": job.queue,
        "kind": job.kind,
        "schema_version": job.schema_version,
        "priority": job.priority.as_str(),
        "state": job.state.as_str(),
        "enqueued_at": instant(job.enqueued_at),
        "available_at": instant(job.available_at),
        "started_at": instant(job.started_at),
        "ended_at": instant(job.ended_at),
        "attempts": job.attempts,
        "max_attempts": job.max_attempts,
        "crashes": job.crashes,
        "max_crashes": job.max_crashes,
        "error": job.failure.as_ref().map(failure),
        "attempt_error": job.attempt_failure.as_ref().map(failure),
        "returns": job.returns,
        "redriven_from": job.redriven_from,
        "redriven_as": job.redriven_as,
        "group": job.group,
        "idempotency_key": job.idempotency_key,
        "metadata": job.metadata,
        "tags": job.tags(),
        "changed_index": job.changed_index,
        "progress": job.progress.as_ref().map(|progress| json!({
            "done": progress.done,
            "total": progress.total,
            "unit": progress.unit,
            "message": progress.message,
            "at": instant(progress.at),
        })),
        "expected_end": instant(job.expected_end),
        "attempt_history": timeline::attempts(job),
        "attempts_left_out": job.attempts_left_out,
        "cancel_asked": job.cancel_asked,
        "cancel_until": instant(job.cancel_until),
        "cancel_outcome": job.cancel_outcome.map(CancelOutcome::as_str),
        "cancelled_parent": job.cancelled_parent,
        "workflow": job.workflow,
        "workflow_job": job.workflow_job,
        "steps": job.steps,
        "schedule": job.schedule,
        "scheduled_for": instant(job.scheduled_for),
        "suspected_stuck": job.suspected_stuck,
        "lease_until": instant(job.lease_until),
    });
    let source =
        json!({ "origin": job.origin, "parent": job.parent, "batch": job.batch, "replay_of": job.replay_of() });
    let value = Json::from(merge_objects(merge_objects(fields, source), options(job)))
        .with("suspended", json!(job.is_suspended()))
        .with("event", events::received_json(job.event.as_deref()))
        .with("result", secret(&job.result, job.result_key()));
    if !with_payload {
        return value;
    }
    let mut payload = json!({ "content_type": job.content_type });
    if let Some(encoding) = &job.encoding {
        payload["encoding"] = json!(encoding);
    }
    if job.data_withheld {
        payload["withheld"] = json!(true);
    }
    if job.payload_stored > 0 {
        payload["stored_bytes"] = json!(job.payload_stored);
    }
    let payload = Json::from(payload);
    let value = value.with("payload", payload.with("data", secret(&job.payload, job.payload_key())));
    match &job.on_cancel_job {
        Some(next) => value.with("on_cancel_job", next_job(next)),
        None => value,
    }
}

/// Formats a job as JSON like [`json`], and adds the details that only `job get` requests, such as who enqueued it and
/// its checkpoint.
pub(crate) fn details_json(details: &JobDetails) -> Json {
    let value = json(&details.job, true)
        .with("enqueued_by", json!(details.enqueued_by))
        .with("timeline", details.timeline.iter().map(steps::json).collect::<Json>())
        .with("suspensions", json!(details.suspensions))
        .with("generation", json!(details.generation))
        .with("unread_signals", json!(details.unread_signals))
        .with("successor", json!(details.successor))
        .with("on_failure", json!(details.on_failure))
        .with("fail_on_timeout", json!(details.fail_on_timeout))
        .with("parent_step", json!(details.parent_step))
        .with("compressed_bytes", json!(details.compressed_bytes))
        .with("checkpoint", secret(&details.checkpoint, details.checkpoint_key()));
    let value = match &details.on_failure_job {
        Some(hook) => value.with("on_failure_job", next_job(hook)),
        None => value,
    };
    if details.backoff_list.is_empty() {
        return value;
    }
    let delays: Vec<_> = details.backoff_list.iter().copied().map(millis).collect();
    value.with("backoff", json!({ "policy": "list", "delays_ms": delays }))
}

/// Formats a job's `on_cancel` or `on_failure` job as JSON.
fn next_job(next: &NextJob) -> Json {
    let fields = json!({
        "queue": next.queue,
        "kind": next.kind,
        "schema_version": next.schema_version,
        "priority": next.priority.as_str(),
        "delay_ms": next.delay.map(millis),
        "max_attempts": next.max_attempts,
        "metadata": next.metadata,
    });
    let payload = Json::from(json!({ "content_type": next.content_type }));
    Json::from(fields).with(
        "payload",
        payload.with("data", secret(&next.payload, next.payload_key())),
    )
}

/// Formats the options with which the job was enqueued.
fn options(job: &JobInfo) -> Value {
    json!({
        "wait_for": job.wait_for.as_deref().map(events::wait_json),
        "limit_keys": job.limit_keys,
        "cost": job.cost,
        "ordering_key": job.ordering_key,
        "ordering_policy": job.ordering_policy.map(|policy| match policy {
            OrderingPolicy::SkipDead => "skip_dead",
            OrderingPolicy::Strict => "strict",
        }),
        "sequence": job.sequence,
        "required_labels": job.required_labels,
        "preferred_labels": job.preferred_labels,
        "slots": job.slots,
        "on_cancel": job.on_cancel,
        "backoff": job.backoff.map(crate::input::backoff::json),
        "attempt_timeout_ms": job.attempt_timeout.map(millis),
        "expires_in_ms": job.expires_in.map(millis),
        "run_at": instant(job.run_at),
        "heartbeat_timeout_ms": job.heartbeat_timeout.map(millis),
        "deadline": instant(job.deadline),
        "unique": job.unique.as_ref().map(unique::json),
    })
}

/// Merges the fields of two JSON objects.
fn merge_objects(one: Value, other: Value) -> Value {
    match (one, other) {
        (Value::Object(mut one), Value::Object(other)) => {
            one.extend(other);
            Value::Object(one)
        }
        (one, _) => one,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::views::jobs::tests::dead_job;

    #[test]
    fn job_json_contains_verbatim_payload() {
        let mut info = dead_job();
        info.payload = br#"{"z":1.50,"a":1}"#.to_vec().into();
        let text = serde_json::to_string(&json(&info, true)).unwrap();
        assert!(
            text.contains(
                r#""payload":{"content_type":"application/json","data":{"z":1.50,"a":1}},"preferred_labels""#
            ),
            "{text}"
        );
        assert!(!serde_json::to_string(&json(&info, false)).unwrap().contains("payload"));
    }
}
