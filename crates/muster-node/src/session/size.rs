//! Computes the size of jobs in messages to workers. A message above the gRPC limit would terminate the stream and all
//! of the worker's attempts.

use muster_core::{Assignment, AttemptOutcome, AttemptReport, EventWait, JobError, ParentEnd, Step};

/// An upper bound on the encoded size of a job's ids, numbers and timestamps in a message to a worker, including the
/// framing of all its fields.
const FIXED: usize = 355;
/// The encoding overhead, in bytes, of one repeated element in a message to a worker, such as a metadata pair or a
/// limit key.
const FRAMING: usize = 16;
/// An upper bound on the encoded size of the ids, numbers and timestamps of a step other than a function's result,
/// including the framing of all its fields.
const RECORD_FIXED: usize = 224;

/// Returns an upper bound on the size of a job in a message to its worker.
pub fn message_bytes(job: &Assignment) -> usize {
    let spec = &*job.spec;
    let names = [&spec.tenant, &spec.queue, &spec.kind, &spec.payload.content_type];
    let names: usize = names.iter().map(|name| name.len()).sum();
    let pairs = spec.metadata.iter();
    let pairs: usize = pairs.map(|(key, value)| FRAMING + key.len() + value.len()).sum();
    let attributes = spec.sqs_metadata();
    let attributes: usize = attributes.map(|(key, value)| FRAMING + key.len() + value.len()).sum();
    let keys = spec.options.limits.keys.iter();
    let keys: usize = keys.map(|key| FRAMING + key.key.len()).sum();
    let ordering = spec.ordering.as_ref().map_or(0, |ordering| ordering.key.len());
    let steps = job.steps.iter().map(step_bytes);
    let parents: usize = job.parents.iter().map(parent_bytes).sum();
    let data = spec.payload.data.len() + job.checkpoint.len() + spec.bytes_to_fetch() as usize;
    let batch = spec.batch().map_or(0, |_| FRAMING + 36);
    let event = spec.wait().and_then(event_bytes).unwrap_or_default();
    FIXED + batch + event + names + pairs + attributes + keys + ordering + data + steps.sum::<usize>() + parents
}

/// Returns an upper bound on the bytes that a step or signal adds to the message to its job's worker.
fn step_bytes(step: &Step) -> usize {
    let fixed = if step.is_function_result() {
        2 * FRAMING
    } else {
        RECORD_FIXED
    };
    fixed + step.bytes() + step.description_bytes()
}

/// Returns an upper bound on the bytes that the event that a job waited for adds to the message to its worker, or
/// `None` if no event arrived.
fn event_bytes(wait: &EventWait) -> Option<usize> {
    let event = wait.event.as_ref()?;
    Some(3 * FRAMING + wait.name.len() + event.payload.content_type.len() + event.bytes())
}

/// Returns an upper bound on the bytes that one dependency of a workflow job adds to the message to its worker: its
/// names, result and error, and a 36-character id.
fn parent_bytes(end: &ParentEnd) -> usize {
    let error = end.error.as_ref();
    let error = error.map_or(0, |error| FRAMING + error.class.len() + error.message.len());
    3 * FRAMING + 36 + end.name.len() + end.kind.len() + end.result.len() + error
}

/// Returns the report that fails an attempt whose job exceeds its worker's message size limit.
pub(super) fn too_large(job: &Assignment, bytes_max: usize) -> AttemptReport {
    let message = format!(
        "the job needs a message of {} bytes, but its worker accepts at most {bytes_max}; raise the worker's \
         message_bytes_max and the message size limit of its gRPC library",
        message_bytes(job)
    );
    AttemptReport {
        job: job.spec.id,
        lease: job.lease,
        outcome: AttemptOutcome::Failed {
            error: JobError {
                class: "MessageTooLarge".into(),
                message: message.into(),
                details: "".into(),
            },
            // The next attempt may go to a worker with a higher limit.
            retryable: true,
            retry_after: 0,
        },
    }
}
