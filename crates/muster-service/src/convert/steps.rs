//! Converts the steps and signals of a job to protobuf.

use muster_core::{JobRow, JobState, Step, StepSource, StepState};
use muster_proto::v1;

use super::jobs::{job_error, payload, state};
use super::time::{TimeOfDay, some_millis};

/// Converts the results of the function steps that succeeded. Other steps are omitted, because a worker of release 0.3
/// would read them as completed.
pub(super) fn function_results(steps: &[Step]) -> Vec<v1::Step> {
    let convert = |step: &Step| v1::Step {
        name: step.name.to_string(),
        result: step.result.clone(),
        position: step.position,
        ordered: step.ordered,
    };
    let results = steps.iter().filter(|step| step.is_function_result());
    results.map(convert).collect()
}

/// Returns whether a job still stores the results of its steps.
pub(super) fn has_results(row: &JobRow) -> bool {
    row.state != JobState::Succeeded || row.function.as_ref().is_some_and(|function| function.retains_steps)
}

/// Converts all steps and signals of a job. Results and payloads are included if `with_data` is set and the job still
/// stores them.
pub(super) fn timeline(row: &JobRow, with_data: bool) -> Vec<v1::StepRecord> {
    let time = TimeOfDay(row.clock_offset);
    let convert = |step: &Step| {
        if with_data && (step.unread || has_results(row)) {
            record(step, row.suspensions, time)
        } else {
            record_without_data(step, row.suspensions, time)
        }
    };
    row.steps
        .iter()
        .filter(|step| !step.is_internal())
        .map(convert)
        .collect()
}

/// Converts the steps and signals that [`function_results`] omits, for a worker.
pub(super) fn other_records(steps: &[Step], suspensions: u32, time: TimeOfDay) -> Vec<v1::StepRecord> {
    let others = steps
        .iter()
        .filter(|step| !step.is_function_result() && !step.is_internal());
    others.map(|step| record(step, suspensions, time)).collect()
}

/// Converts the job for which an `on_failure` job with these steps was enqueued.
pub(super) fn failed_job(steps: &[Step], time: TimeOfDay) -> Option<v1::FailedJob> {
    steps.iter().find_map(|step| match &step.source {
        StepSource::FailedJob(failed) => Some(v1::FailedJob {
            id: failed.job.to_string(),
            kind: failed.kind.to_string(),
            state: state(failed.state),
            error: failed.error.as_ref().map(job_error),
            steps: function_results(&failed.steps),
            timeline: other_records(&failed.steps, 0, time),
        }),
        _ => None,
    })
}

/// Converts a step of a job that has been suspended `suspensions` times, with the result of its child job or the
/// payload of its event or signal.
pub(crate) fn record(step: &Step, suspensions: u32, time: TimeOfDay) -> v1::StepRecord {
    let mut record = record_without_data(step, suspensions, time);
    record.payload = step.payload().as_ref().map(payload);
    if step.child().is_some() {
        record.result = step.result.clone();
    }
    record
}

fn record_without_data(step: &Step, suspensions: u32, time: TimeOfDay) -> v1::StepRecord {
    let mut record = v1::StepRecord {
        name: step.name.to_string(),
        signal_number: step.signal_number(),
        state: match step.state {
            StepState::Pending => v1::StepState::Pending,
            StepState::Succeeded => v1::StepState::Succeeded,
            StepState::Failed => v1::StepState::Failed,
            StepState::TimedOut => v1::StepState::TimedOut,
        }
        .into(),
        position: step.position,
        opened_position: step.opened,
        opened_at: time.of(step.opened_at),
        completed_at: time.of(step.completed_at),
        until: time.of(step.due_at(time.0)),
        awaited: step.awaited_by != 0 && step.awaited_by == suspensions,
        error: step.error.as_deref().map(job_error),
        message_id: (step.envelope.as_ref()).map_or_else(String::new, |envelope| envelope.id.to_string()),
        ordered: step.ordered,
        duration: some_millis(step.duration),
        retried: step.retried,
        arguments_digest: step.arguments_digest,
        unread: step.unread,
        ..v1::StepRecord::default()
    };
    let step_type = match &step.source {
        StepSource::FormerChild { .. } | StepSource::FailedJob(_) | StepSource::FormerWait => v1::StepType::Unspecified,
        StepSource::Function => v1::StepType::Function,
        StepSource::Timer { .. } => v1::StepType::Timer,
        StepSource::Signal { .. } => v1::StepType::Signal,
        StepSource::Event { name, key } => {
            (record.event, record.event_key) = (name.to_string(), key.to_string());
            v1::StepType::Event
        }
        StepSource::Child {
            job,
            kind,
            detached,
            state: child_state,
        } => {
            (record.child_id, record.child_kind) = (job.to_string(), kind.to_string());
            record.child_state = child_state.map_or(v1::JobState::Unspecified.into(), state);
            record.detached = *detached;
            v1::StepType::Child
        }
    };
    record.r#type = step_type.into();
    record
}
