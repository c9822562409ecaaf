//! Results for scripts: the field names of `proto/muster/v1`, RFC 3339 instants, durations in milliseconds (`…_ms`).

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use muster_client::{
    CancelOutcome, ClusterStatus, Enqueued, JobFailure, JobInfo, JoinTokenInfo, MemberLevel, MembershipChange, NextJob,
    OrderingPolicy, PriorityOrder, QueueInfo, Stale, TenantInfo, UpgradeInfo, WorkerInfo,
};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::unique;
use crate::{events, story};

/// A result. Payloads stand in it as they were sent: if they were read and written again, numbers would lose digits, keys their order, and
/// one of two equal keys would be gone.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Json {
    Told(Value),
    Sent(Box<RawValue>),
    Object(BTreeMap<String, Json>),
    List(Vec<Json>),
}

impl Json {
    /// An object with one more field.
    pub(crate) fn with(self, name: &str, value: impl Into<Self>) -> Self {
        let mut fields: BTreeMap<String, Self> = match self {
            Self::Told(Value::Object(fields)) => fields.into_iter().map(|(name, value)| (name, value.into())).collect(),
            Self::Object(fields) => fields,
            other => return other,
        };
        fields.insert(name.to_owned(), value.into());
        Self::Object(fields)
    }
}

impl From<Value> for Json {
    fn from(value: Value) -> Self {
        Self::Told(value)
    }
}

impl FromIterator<Self> for Json {
    fn from_iter<I: IntoIterator<Item = Self>>(items: I) -> Self {
        Self::List(items.into_iter().collect())
    }
}

pub(crate) fn enqueued(enqueued: &Enqueued) -> Value {
    json!({ "id": enqueued.id.to_string(), "state": enqueued.state.as_str(), "existed": enqueued.existed })
}

/// A job; payload and result as [`bytes`] has them, unless they are encrypted. Lists leave the payload out.
pub(crate) fn job(job: &JobInfo, with_payload: bool) -> Json {
    let failure = |failure: &JobFailure| json!({ "class": failure.class, "message": failure.message });
    let told = json!({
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
        "attempt_history": story::attempts(job),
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
    let source = json!({ "origin": job.origin, "parent": job.parent, "batch": job.batch });
    let value = Json::from(joined(joined(told, source), options(job)))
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

/// The job that comes if this one is cancelled.
fn next_job(next: &NextJob) -> Json {
    let told = json!({
        "queue": next.queue,
        "kind": next.kind,
        "schema_version": next.schema_version,
        "priority": next.priority.as_str(),
        "delay_ms": next.delay.map(millis),
        "max_attempts": next.max_attempts,
        "metadata": next.metadata,
    });
    let payload = Json::from(json!({ "content_type": next.content_type }));
    Json::from(told).with(
        "payload",
        payload.with("data", secret(&next.payload, next.payload_key())),
    )
}

/// How a job is to run, as its caller said.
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
        "backoff": job.backoff.map(crate::backoff::json),
        "attempt_timeout_ms": job.attempt_timeout.map(millis),
        "expires_in_ms": job.expires_in.map(millis),
        "run_at": instant(job.run_at),
        "heartbeat_timeout_ms": job.heartbeat_timeout.map(millis),
        "deadline": instant(job.deadline),
        "unique": job.unique.as_ref().map(unique::json),
    })
}

/// An object with the fields of both.
fn joined(one: Value, other: Value) -> Value {
    match (one, other) {
        (Value::Object(mut one), Value::Object(other)) => {
            one.extend(other);
            Value::Object(one)
        }
        (one, _) => one,
    }
}

pub(crate) fn queue(queue: &QueueInfo) -> Value {
    json!({
        "name": queue.name,
        "paused": queue.paused,
        "note": queue.note,
        "scheduled": queue.scheduled,
        "blocked": queue.blocked,
        "available": queue.available,
        "running": queue.running,
        "retrying": queue.retrying,
        "oldest_wait_ms": queue.oldest_wait.map(millis),
        "unroutable": queue.unroutable,
        "weight": queue.weight,
        "defaults": crate::defaults::json(&queue.defaults),
    })
}

pub(crate) fn tenant(tenant: &TenantInfo) -> Value {
    let totals = &tenant.totals;
    json!({
        "name": tenant.name,
        "weight": tenant.weight,
        "guaranteed_slots": tenant.guaranteed_slots,
        "keep": tenant.retention.iter().map(crate::retention::text).collect::<Vec<_>>(),
        "payload_bytes_max": tenant.payload_bytes_max,
        "priority_order": tenant.priority_order.as_str(),
        "aging_ms": match tenant.priority_order {
            PriorityOrder::Aging(aging) => Some(millis(aging)),
            _ => None,
        },
        "scheduled": tenant.scheduled,
        "blocked": tenant.blocked,
        "available": tenant.available,
        "running": tenant.running,
        "running_slots": tenant.running_slots,
        "retrying": tenant.retrying,
        "totals": {
            "enqueued": totals.enqueued,
            "started": totals.started,
            "succeeded": totals.succeeded,
            "dead": totals.dead,
            "cancelled": totals.cancelled,
            "expired": totals.expired,
            "failures": totals.failures,
            "crashes": totals.crashes,
            "run_time_ms": millis(totals.run_time),
        },
        "schedules_max": tenant.schedules_max,
        "quota": {
            "jobs_max": tenant.quota.jobs_max,
            "bytes_max": tenant.quota.bytes_max,
            "enqueue_rate": tenant.quota.enqueue_rate.map(|rate| json!({
                "count": rate.count,
                "period_ms": millis(rate.period),
                "burst": rate.burst,
            })),
        },
        "bytes": tenant.bytes,
        "enqueue_tokens": tenant.enqueue_tokens,
        "concurrency": tenant.concurrency,
        "suspended": tenant.suspended,
    })
}

pub(crate) fn worker(worker: &WorkerInfo) -> Value {
    json!({
        "session_id": worker.session_id,
        "name": worker.name,
        "node_id": worker.node_id,
        "tenants": worker.tenants,
        "queues": worker.queues,
        "kinds": worker.kinds,
        "labels": worker.labels,
        "opened_at": instant(worker.opened_at),
        "running": worker.running,
        "credits": worker.credits,
        "quiet": worker.quiet,
        "slots": worker.slots,
        "gathers": worker.gathers,
        "drained": worker.drained,
    })
}

pub(crate) fn status(status: &ClusterStatus) -> Value {
    let members: Vec<Value> = status
        .members
        .iter()
        .map(|member| {
            json!({
                "node_id": member.node_id,
                "role": member.role,
                "api_address": member.api_address,
                "peer_address": member.peer_address,
                "matched_index": member.matched_index,
                "reachable": member.reachable,
                "drained": member.drained,
                "drain_note": member.drain_note,
                "worker_sessions": member.worker_sessions,
                "clock_ahead_ms": member.clock_ahead_ms,
            })
        })
        .collect();
    json!({
        "cluster_id": status.cluster_id,
        "node_id": status.node_id,
        "term": status.term,
        "leader_id": status.leader_id,
        "last_log_index": status.last_log_index,
        "committed_index": status.committed_index,
        "applied_index": status.applied_index,
        "members": members,
        "version": status.version,
        "scheduled": status.scheduled,
        "blocked": status.blocked,
        "available": status.available,
        "running": status.running,
        "retrying": status.retrying,
        // As text: scripts that read numbers as floating point would lose digits.
        "state_hash": format!("{:016x}", status.state_hash),
        "durability": status.durability,
        "membership_index": status.membership_index,
        "joint": status.joint,
        "change": status.change.as_ref().map(change),
        "last_change": status.last_change.as_ref().map(change),
        "next_node_id": status.next_node_id,
        "storage": {
            "refilling": status.storage.refilling,
            "room": status.storage.room,
            "disk_free_bytes": status.storage.disk_free_bytes,
            "disk_reserve_bytes": status.storage.disk_reserve_bytes,
        },
        "memory": {
            "used_bytes": status.memory.used_bytes,
            "limit_bytes": status.memory.limit_bytes,
        },
        "time_ahead_ms": status.time_ahead_ms,
    })
}

pub(crate) fn change(change: &MembershipChange) -> Value {
    json!({
        "id": change.id,
        "change": change.change,
        "node_id": change.node_id,
        "begun_at": instant(change.begun_at),
        "ended_at": instant(change.ended_at),
        "outcome": change.outcome,
        "reason": change.reason,
        "stage": change.stage,
    })
}

pub(crate) fn token(token: &JoinTokenInfo) -> Value {
    json!({
        "node_id": token.node_id,
        "created_at": instant(token.created_at),
        "expires_at": instant(token.expires_at),
        "learner": token.learner,
        "replaces_node_id": token.replaces,
    })
}

/// A stale answer: as it would be otherwise, and how old it may be.
pub(crate) fn stale<T>(answer: impl Into<Json>, stale: &Stale<T>) -> Json {
    let freshness = json!({
        "freshness": {
            "applied_index": stale.applied_index,
            "age_ms": stale.age.map(millis),
            "applied_at": instant(stale.applied_at),
            "node_id": stale.node_id,
        },
    });
    Json::from(freshness).with("answer", answer)
}

pub(crate) fn upgrade(info: &UpgradeInfo) -> Value {
    let member = |member: &MemberLevel| {
        let (version, level) = member.understands.clone().unzip();
        json!({"node_id": member.node_id, "version": version, "level_max": level})
    };
    json!({
        "level": info.level,
        "level_possible": info.level_possible,
        "members": info.members.iter().map(member).collect::<Vec<_>>(),
    })
}

pub(crate) fn upgraded(level_before: u32, level: u32) -> Value {
    json!({"level_before": level_before, "level": level})
}

pub(crate) fn instant(at: Option<SystemTime>) -> Option<String> {
    rfc3339(at?)
}

pub(crate) fn rfc3339(at: SystemTime) -> Option<String> {
    jiff::Timestamp::try_from(at).ok().map(|at| format!("{at:.3}"))
}

pub(crate) fn millis(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}

/// Bytes, or with which key they are encrypted.
pub(crate) fn secret(data: &[u8], key: Option<&str>) -> Json {
    key.map_or_else(|| bytes(data), |key| json!({ "encrypted_with": key }).into())
}

/// Nothing as null, JSON as itself, other text as a string, other bytes as `{"hex": "…"}`.
pub(crate) fn bytes(data: &[u8]) -> Json {
    if data.is_empty() {
        return Value::Null.into();
    }
    let Ok(text) = std::str::from_utf8(data) else {
        return json!({ "hex": hex(data) }).into();
    };
    // Line breaks of JSON stand between its parts. Scripts read a result as one line.
    match RawValue::from_string(text.replace(['\r', '\n'], " ")) {
        Ok(sent) if is_readable(text) => Json::Sent(sent),
        _ => Value::String(text.to_owned()).into(),
    }
}

/// JSON that common readers take: not nested without end, no number beyond all bounds.
fn is_readable(text: &str) -> bool {
    serde_json::from_str::<Value>(text).is_ok()
}

pub(crate) fn hex(data: &[u8]) -> String {
    data.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use muster_client::JobDefaults;

    use super::*;
    use crate::table::tests::dead_job;

    #[test]
    fn bytes_are_shown_as_what_they_are() {
        let check = |data: &[u8], expected: &str| assert_eq!(serde_json::to_string(&bytes(data)).unwrap(), expected);
        check(b"", "null");
        check(b"not json", r#""not json""#);
        check(&[0xff, 0x00], r#"{"hex":"ff00"}"#);
        // As sent: digits, order of the keys, equal keys, spaces.
        let sent = r#"{"price": 12.10, "id":9007199254740993123, "b":1E2, "a":1, "a":2}"#;
        check(sent.as_bytes(), sent);
        check(b"{\r\n  \"a\": \"x\\ny\"\n}\n", r#"{    "a": "x\ny" }"#);
        check(b"1e999", r#""1e999""#);
    }

    #[test]
    fn a_job_for_scripts_has_its_payload_as_sent() {
        let mut info = dead_job();
        info.payload = br#"{"z":1.50,"a":1}"#.to_vec().into();
        let text = serde_json::to_string(&job(&info, true)).unwrap();
        assert!(
            text.contains(
                r#""payload":{"content_type":"application/json","data":{"z":1.50,"a":1}},"preferred_labels""#
            ),
            "{text}"
        );
        assert!(!serde_json::to_string(&job(&info, false)).unwrap().contains("payload"));
    }

    #[test]
    fn instants_have_milliseconds() {
        let at = SystemTime::UNIX_EPOCH + Duration::from_millis(1_500);
        assert_eq!(rfc3339(at).as_deref(), Some("1970-01-01T00:00:01.500Z"));
    }

    #[test]
    fn a_queue_for_scripts() {
        let info = QueueInfo {
            name: "mail".into(),
            paused: true,
            note: "migration".into(),
            scheduled: 1,
            blocked: 5,
            available: 2,
            running: 3,
            retrying: 4,
            oldest_wait: Some(Duration::from_millis(2_500)),
            unroutable: 0,
            weight: Some(40),
            defaults: JobDefaults::default(),
        };
        assert_eq!(
            queue(&info).to_string(),
            r#"{"available":2,"blocked":5,"defaults":null,"name":"mail","note":"migration","oldest_wait_ms":2500,"paused":true,"retrying":4,"running":3,"scheduled":1,"unroutable":0,"weight":40}"#
        );
    }

    #[test]
    fn a_status_for_scripts() {
        let value = status(&ClusterStatus {
            state_hash: 0xab,
            ..ClusterStatus::default()
        });
        assert_eq!(value["state_hash"], "00000000000000ab");
        assert_eq!(value["leader_id"], Value::Null);
    }
}
