//! Converts workers, their leases and the replies to their reports to protobuf.

use muster_core::{
    JobId, JobRow, KindVersions, LeaseId, Name, ReportReply, SessionView, Timestamp, UnroutableView, WorkerMatch,
};
use muster_proto::v1;

use super::jobs::{id, metadata_with_attributes, ordering_key, pairs, parent, payload, sequence, state};
use super::time::{TimeOfDay, millis, some_millis};
use super::{attempts, events, routing, steps};
use crate::bounds::SIGNALS_LABEL;

/// Converts the numbers of worker sessions that meet each of a job's requirements to protobuf.
pub(crate) fn worker_match(workers: &WorkerMatch) -> v1::WorkerMatch {
    v1::WorkerMatch {
        other_build: workers.other_build,
        open: workers.open,
        tenant: workers.tenant,
        queue: workers.queue,
        kind: workers.kind,
        version: workers.version,
        accept: workers.accept,
        quiet: workers.quiet,
        running: workers.running,
        free: workers.free,
        labels: workers.labels,
        most_free: workers.most_free,
    }
}

/// Converts a group of jobs that no connected worker accepts to protobuf. `now` is the cluster's time, from which the
/// wait of the oldest job is computed.
pub(crate) fn unroutable(view: &UnroutableView, now: Timestamp, time: TimeOfDay) -> v1::UnroutableJobs {
    v1::UnroutableJobs {
        queue: view.what.queue.to_string(),
        kind: view.what.kind.to_string(),
        schema_version: view.what.schema_version,
        required_labels: pairs(&view.what.labels),
        jobs: view.jobs,
        oldest_wait: Some(millis(now.saturating_sub(view.oldest_available_at))),
        workers: Some(worker_match(&view.workers)),
        slots: view.what.slots,
        routing: view.routing.as_ref().map(|problem| routing::problem(problem, time)),
    }
}

/// Converts an open worker session.
pub(crate) fn worker(view: &SessionView, time: TimeOfDay) -> v1::WorkerInfo {
    let row = &view.row;
    let class = &row.spec.class;
    let texts = |names: &[Name]| names.iter().map(ToString::to_string).collect();
    let mut labels = pairs(&class.labels);
    labels.remove(SIGNALS_LABEL);
    v1::WorkerInfo {
        session_id: session_id(row.spec.session.0),
        name: row.spec.worker.to_string(),
        node_id: row.spec.node,
        tenants: if class.tenants.is_empty() {
            vec!["*".to_owned()]
        } else {
            texts(&class.tenants)
        },
        queues: texts(&class.queues),
        kinds: class.kinds.iter().map(kind).collect(),
        labels,
        opened_at: time.of(row.opened_at),
        running: view.running,
        credits: u32::try_from(row.credit_total.saturating_sub(row.granted_total)).unwrap_or(u32::MAX),
        quiet: row.quiet && !row.detached,
        slots: class.slots,
        gathers: row.gathers.map_or(0, |gathers| gathers.slots),
        drained: row.drained,
        abandoned: Vec::new(),
    }
}

/// Converts the current attempt of a job. Returns `None` if the job is not running.
pub(crate) fn running_attempt(row: &JobRow) -> Option<v1::WorkerAttempt> {
    let attempt = v1::Attempt {
        number: row.attempts,
        fence: row.lease.as_ref()?.id.fence(),
        started_at: TimeOfDay(row.clock_offset).of(row.started_at),
        ..v1::Attempt::default()
    };
    Some(worker_attempt(row, attempt))
}

/// Converts the finished attempt that ran under `lease`. Returns `None` if the job has no record of it.
pub(crate) fn finished_attempt(row: &JobRow, lease: LeaseId) -> Option<v1::WorkerAttempt> {
    let mut finished = attempts::ended(row).into_iter();
    let attempt = finished.find(|attempt| attempt.fence == lease.fence())?;
    Some(worker_attempt(row, v1::Attempt { log: None, ..attempt }))
}

fn worker_attempt(row: &JobRow, attempt: v1::Attempt) -> v1::WorkerAttempt {
    v1::WorkerAttempt {
        job_id: row.spec.id.to_string(),
        kind: row.spec.kind.to_string(),
        attempt: Some(attempt),
    }
}

fn kind(kind: &KindVersions) -> v1::WorkerKind {
    v1::WorkerKind {
        kind: kind.kind.to_string(),
        min_version: kind.min_version,
        max_version: kind.max_version,
    }
}

/// Formats a session id as a UUID.
pub(crate) fn session_id(id: u128) -> String {
    uuid::Uuid::from_u128(id).to_string()
}

/// Converts a leased job to the message that its worker receives. `now` is the cluster's time, from which the attempt's
/// remaining time is computed.
pub(crate) fn leased(assignment: &muster_core::Assignment, now: Timestamp) -> v1::LeasedJob {
    let spec = &assignment.spec;
    let time = TimeOfDay(assignment.clock_offset);
    let function = assignment.function.as_deref();
    v1::LeasedJob {
        id: spec.id.to_string(),
        tenant: String::from(&*spec.tenant),
        queue: String::from(&*spec.queue),
        kind: String::from(&*spec.kind),
        schema_version: spec.schema_version,
        payload: Some(payload(&spec.payload)),
        metadata: metadata_with_attributes(spec),
        fence: assignment.lease.fence(),
        attempt: assignment.attempt,
        deadline: time.of(assignment.deadline),
        time_left: (assignment.deadline != 0).then(|| millis(assignment.deadline.saturating_sub(now))),
        available_at: time.of(assignment.available_at),
        max_attempts: spec.options.max_attempts,
        limit_keys: spec.options.limits.keys.iter().map(|key| key.key.to_string()).collect(),
        ordering_key: ordering_key(spec),
        sequence: sequence(spec, assignment.sequence),
        slots: spec.options.slots,
        checkpoint: assignment.checkpoint.clone(),
        checkpoint_json: None,
        steps: steps::function_results(&assignment.steps),
        timeline: steps::other_records(&assignment.steps, assignment.suspensions, time),
        failed_job: steps::failed_job(&assignment.steps, time).map(Box::new),
        feature_level: assignment.level,
        holds_shared_limit: assignment.holds_shared_limit,
        linger: function.and_then(|function| some_millis(function.linger)),
        rechecks: function.map_or(0, |function| function.rechecks),
        generation: function.map_or(0, |function| function.generation),
        heartbeat_timeout: some_millis(spec.heartbeat_timeout()),
        parents: assignment.parents.iter().map(parent).collect(),
        batch: id(spec.batch().map(|place| place.batch)),
        event: events::received(spec, true).map(Box::new),
        suspect: assignment.precaution.is_some(),
        isolation: match assignment.precaution {
            None | Some(muster_core::Precaution::Confirm) => v1::Isolation::Unspecified,
            Some(muster_core::Precaution::OwnProcess) => v1::Isolation::Process,
            Some(muster_core::Precaution::Alone) => v1::Isolation::Worker,
        }
        .into(),
    }
}

/// Returns the acknowledgement of an attempt report.
pub(crate) fn ack(job: JobId, fence: u64, reply: ReportReply) -> v1::ReportAck {
    use v1::report_ack::Result as Taken;
    let (result, state_now) = match reply {
        ReportReply::Accepted(now) => (Taken::Accepted, state(now)),
        // For a worker, any state other than `succeeded` would mean that a child was rejected.
        ReportReply::Repeated | ReportReply::SuccessStored => (Taken::Accepted, v1::JobState::Unspecified.into()),
        ReportReply::LeaseLost => (Taken::LeaseLost, v1::JobState::Unspecified.into()),
    };
    v1::ReportAck {
        job_id: job.to_string(),
        fence,
        result: result.into(),
        state: state_now,
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{Assignment, LeaseId, SessionId};
    use prost::Message;

    use super::*;
    use crate::validate;

    #[test]
    fn session_size_estimate_covers_encoded_job() {
        let name = |number: usize| format!("{number:0>128}");
        let full = v1::JobSpec {
            queue: name(1),
            kind: name(2),
            schema_version: u32::MAX,
            payload: Some(v1::Payload {
                data: vec![7; 1 << 20].into(),
                content_type: name(3),
                encoding: v1::Encoding::Zstd.into(),
                json: None,
                digest: u64::MAX,
                stored_bytes: 0,
            }),
            max_attempts: 1_000,
            slots: 256,
            metadata: (0..16)
                .map(|number| (format!("{number:0>32}"), name(0)[..32].to_owned()))
                .collect(),
            limit_keys: (0..8)
                .map(|number| v1::LimitKey {
                    key: name(number),
                    cost: 1,
                })
                .collect(),
            ordering_key: "x".repeat(256),
            ..Default::default()
        };
        let least = v1::JobSpec {
            kind: "k".to_owned(),
            ..Default::default()
        };
        let step = muster_core::Step {
            name: name(4).into(),
            result: vec![7; 20_000].into(),
            error: Some(Box::new(muster_core::JobError {
                class: name(5).into(),
                message: name(6).into(),
                details: "".into(),
            })),
            position: u32::MAX,
            opened_at: u64::MAX >> 8,
            completed_at: u64::MAX >> 8,
            until: u64::MAX >> 8,
            awaited_by: 1,
            ordered: true,
            duration: u64::MAX >> 24,
            arguments_digest: u64::MAX,
            source: muster_core::StepSource::Child {
                job: JobId(1),
                kind: name(7).into(),
                detached: true,
                state: Some(muster_core::JobState::Dead),
            },
            ..Default::default()
        };
        for job in [full, least] {
            let mut context = validate::Context::new(0, 0);
            context.use_tenant(&name(9).into(), 1 << 20);
            let assignment = Assignment {
                session: SessionId(1),
                node: 1,
                lease: LeaseId {
                    index: u64::MAX >> 24,
                    position: 0,
                },
                deadline: u64::MAX >> 8,
                attempt: u32::MAX,
                available_at: u64::MAX >> 8,
                sequence: u64::MAX,
                clock_offset: 0,
                checkpoint: vec![7; 64 << 10].into(),
                steps: vec![step.clone(); 50],
                suspensions: 1,
                parents: Vec::new(),
                spec: std::sync::Arc::new(validate::job_spec(job, &mut context).expect("valid")),
                precaution: None,
                function: Some(Box::new(muster_core::FunctionState {
                    linger: u64::MAX >> 24,
                    rechecks: u32::MAX,
                    generation: u32::MAX,
                    ..Default::default()
                })),
                level: muster_core::LEVEL_MAX,
                holds_shared_limit: true,
            };
            // In a frame, each job is preceded by its tag and length.
            let frame = v1::NodeFrame {
                jobs: vec![leased(&assignment, 0)],
                ..Default::default()
            };
            let (takes, counted) = (frame.encoded_len(), muster_node::message_bytes(&assignment));
            assert!(takes <= counted, "{takes} bytes, counted as {counted}");
        }
    }
}
