//! Validates signals, the jobs that they start, and the reports that account for them.

use muster_core::ranges::{SIGNALS_MAX, STEP_BYTES_MAX, STEPS_MAX};
use muster_core::{AttemptOutcome, Continuation, JobId, JobSpec, Name, NewSignal, Payload, RequestId, StepId, Success};
use muster_proto::v1;

use super::field;
use super::job::{Context, job_spec, payload};
use super::large_payload::LargePayloadPolicy;
use super::step::{step_ids, step_name};
use crate::bounds::{METADATA_BYTES_MAX, SIGNAL_ID_BYTES_MAX, SIGNALS_LABEL};
use crate::errors::Violation;

/// The metadata entries that workers need to read a payload, and that a continuation can therefore change.
const PAYLOAD_METADATA: [&str; 2] = ["muster-event", "muster-unset"];

/// Validates a signal for `job`. The id in the request is not read. A signal without an id of its own is identified by
/// the id of its call.
pub(crate) fn signal(
    request: v1::SignalJobRequest,
    job: JobId,
    tenant: &Name,
    call: RequestId,
) -> Result<NewSignal, Violation> {
    let signal = NewSignal {
        tenant: tenant.clone(),
        job,
        id: match request.signal_id.as_str() {
            "" => call.to_string().into(),
            given => field::text("signal_id", given, SIGNAL_ID_BYTES_MAX)?,
        },
        name: step_name("name", &request.name)?,
        payload: payload_of_any_size(request.payload)?,
        history_searched: 0,
    };
    signal.check()?;
    Ok(signal)
}

/// Validates a payload that has its own size limit, so that the tenant's limit on the payloads of jobs does not apply.
fn payload_of_any_size(given: Option<v1::Payload>) -> Result<Payload, Violation> {
    let mut context = Context::new(0, 0);
    context.use_tenant(&Name::default(), u32::MAX);
    payload(given, LargePayloadPolicy::default(), &mut context)
}

/// Validates the job of a signal-with-start for `tenant`. Field names in errors are relative to the job.
pub(crate) fn start_job(mut job: v1::JobSpec, tenant: &str, context: &mut Context) -> Result<JobSpec, Violation> {
    let given = [
        ("id", !job.id.is_empty()),
        ("idempotency_key", !job.idempotency_key.is_empty()),
        ("batch", !job.batch.is_empty()),
        ("tenant", !job.tenant.is_empty() && job.tenant != tenant),
    ];
    field::absent(&given, "no value, because the unique key identifies the job")?;
    // Explicit values take precedence over the defaults of the queue and kind.
    job.unique = Some(v1::Unique {
        key: job.unique.map_or_default(|unique| unique.key),
        until: v1::UniqueUntil::Finished.into(),
        on_conflict: v1::OnConflict::Reject.into(),
        ..v1::Unique::default()
    });
    let mut spec = job_spec(job, context)?;
    field::within_bytes("payload.data", spec.payload.data.len(), STEP_BYTES_MAX)?;
    add_signals_label(&mut spec.options.required_labels);
    Ok(spec)
}

/// Adds [`SIGNALS_LABEL`] to the sorted labels of a worker or a job.
pub(super) fn add_signals_label(labels: &mut Vec<(Name, Name)>) {
    labels.retain(|(key, _)| &**key != SIGNALS_LABEL);
    labels.push((SIGNALS_LABEL.into(), "true".into()));
    labels.sort_unstable();
}

/// Validates the list of the signals that a handler has received.
pub(super) fn read_signals(given: &v1::ReadSignals) -> Result<Vec<StepId>, Violation> {
    field::count("read_signals.signals", given.signals.len(), SIGNALS_MAX + STEPS_MAX)?;
    step_ids("read_signals.signals.name", &given.signals)
}

/// Validates a report that continues a job, except for its children. Field names in errors are relative to the outcome.
pub(super) fn continuation(mut given: v1::Continued) -> Result<AttemptOutcome, Violation> {
    let payload = payload_of_any_size(given.payload)?;
    field::within_bytes("payload.data", payload.data.len(), STEP_BYTES_MAX)?;
    let mut metadata = Vec::new();
    for key in PAYLOAD_METADATA {
        if let Some(value) = given.metadata.remove(key) {
            metadata.push((key.into(), field::text("metadata", &value, METADATA_BYTES_MAX)?));
        }
    }
    field::count("unread_events", given.unread_events.len(), STEPS_MAX)?;
    let names = given.unread_events.iter();
    let unread_events = names.map(|name| step_name("unread_events", name));
    let next = Continuation {
        unread_events: unread_events.collect::<Result<_, _>>()?,
        payload,
        schema_version: given.schema_version,
        metadata,
    };
    Ok(AttemptOutcome::Completed(Box::new(Success {
        read_signals: given.read_signals.as_ref().map(read_signals).transpose()?,
        continuation: Some(Box::new(next)),
        ..Success::default()
    })))
}
