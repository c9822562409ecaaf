//! OpenTelemetry spans. All attribute names are in this module, because the semantic conventions for messaging are not
//! yet stable.

use std::collections::{BTreeMap, HashMap};

use muster_proto::v1;
use opentelemetry::trace::{SpanContext, SpanKind, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue, global};

use crate::error::Result;

const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";
/// The cluster's limits on a job's metadata.
const METADATA_PAIRS_MAX: usize = 16;
const METADATA_BYTES_MAX: usize = 1_024;

/// The OpenTelemetry producer spans of one call that enqueues jobs or publishes an event. They end when this value is
/// dropped.
pub(crate) struct Sending(Vec<Context>);

impl Sending {
    /// Marks the spans as failed if the result is an error.
    pub(crate) fn record<T>(&self, result: &Result<T>) {
        if let Err(error) = result {
            for context in &self.0 {
                context.span().set_status(Status::error(error.to_string()));
            }
        }
    }
}

/// Starts one OpenTelemetry producer span for each queue among the jobs being enqueued, and adds its trace context to
/// the metadata of those jobs.
pub(crate) fn send<'a>(specs: impl IntoIterator<Item = &'a mut v1::JobSpec>) -> Sending {
    let mut queues: BTreeMap<String, Vec<&mut v1::JobSpec>> = BTreeMap::new();
    for spec in specs {
        queues.entry(spec.queue.clone()).or_default().push(spec);
    }
    let mut spans = Vec::new();
    for (queue, jobs) in queues {
        let mut attributes = Vec::new();
        if jobs.len() > 1 {
            attributes.push(KeyValue::new("messaging.batch.message_count", jobs.len() as i64));
        } else if !jobs[0].id.is_empty() {
            attributes.push(KeyValue::new("messaging.message.id", jobs[0].id.clone()));
        }
        if jobs.iter().all(|job| job.kind == jobs[0].kind) {
            attributes.push(KeyValue::new("muster.job.kind", jobs[0].kind.clone()));
        }
        let context = start("send", &queue, SpanKind::Producer, attributes, &Context::current());
        for job in jobs {
            inject(context.span().span_context(), &mut job.metadata);
            for next in job.on_cancel.iter_mut().chain(&mut job.on_failure) {
                inject(context.span().span_context(), &mut next.metadata);
            }
        }
        spans.push(context);
    }
    Sending(spans)
}

/// Like [`send`], starts a producer span for an event and adds its trace context to the event's metadata. The jobs that
/// the event triggers through rules inherit that metadata.
pub(crate) fn publish(event: &mut v1::PublishEventRequest) -> Sending {
    let attributes = vec![KeyValue::new("messaging.message.id", event.id.clone())];
    let context = start(
        "publish",
        &event.name,
        SpanKind::Producer,
        attributes,
        &Context::current(),
    );
    inject(context.span().span_context(), &mut event.metadata);
    Sending(vec![context])
}

/// Runs a job's attempt in an OpenTelemetry consumer span, which is a child of the trace context in the job's metadata.
#[cfg(feature = "worker")]
pub(crate) async fn process<T>(
    job: &crate::Context,
    attempt: impl Future<Output = Result<T, crate::JobError>>,
) -> Result<T, crate::JobError> {
    let attributes = vec![
        KeyValue::new("messaging.message.id", job.job_id().to_string()),
        KeyValue::new("muster.tenant", job.tenant().to_owned()),
        KeyValue::new("muster.job.kind", job.kind().to_owned()),
        KeyValue::new("muster.job.attempt", i64::from(job.attempt())),
    ];
    let remote = match extract(job.metadata()) {
        remote if job.is_debug() => Some(sampled(remote, job.job_id())),
        remote => remote,
    };
    let parent = remote.map_or_else(Context::new, |remote| Context::new().with_remote_span_context(remote));
    let context = start("process", job.queue(), SpanKind::Consumer, attributes, &parent);
    let result = opentelemetry::trace::FutureExt::with_context(attempt, context.clone()).await;
    if let Some(error) = result.as_ref().err().filter(|error| !error.is_postponement()) {
        // The message is not exported, because the application may have chosen to encrypt it.
        context
            .span()
            .set_attribute(KeyValue::new("error.type", error.class().to_owned()));
        context.span().set_status(Status::error(""));
    }
    context.span().end();
    result
}

/// Records a completed wait of a durable function as a child of the current span.
#[cfg(feature = "worker")]
pub(crate) fn wait(step_type: &'static str, record: &v1::StepRecord) {
    use crate::jobs::views::time;

    let Some(completed_at) = time(record.completed_at) else {
        return;
    };
    let state = record.state().as_str_name().trim_start_matches("STEP_STATE_");
    let mut attributes = vec![
        KeyValue::new("muster.step.name", record.name.clone()),
        KeyValue::new("muster.step.type", step_type),
        KeyValue::new("muster.step.state", state.to_lowercase()),
    ];
    if !record.child_id.is_empty() {
        attributes.push(KeyValue::new("muster.step.child_id", record.child_id.clone()));
    }
    let (tracer, parent) = (global::tracer("muster"), Context::current());
    let builder = tracer
        .span_builder(format!("{step_type} {}", record.name))
        // A signal that arrived before its wait was never opened.
        .with_start_time(time(record.opened_at).unwrap_or(completed_at))
        .with_attributes(attributes);
    let context = parent.with_span(builder.start_with_context(&tracer, &parent));
    if let Some(error) = &record.error {
        context
            .span()
            .set_attribute(KeyValue::new("error.type", error.class.clone()));
        context.span().set_status(Status::error(""));
    }
    context.span().end_with_timestamp(completed_at);
}

/// Wraps a function so that it runs in the current OpenTelemetry context, even on another thread.
#[cfg(feature = "worker")]
pub(crate) fn bind<T>(function: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let context = Context::current();
    move || {
        let _guard = context.attach();
        function()
    }
}

fn start(
    operation: &'static str,
    destination: &str,
    kind: SpanKind,
    mut attributes: Vec<KeyValue>,
    parent: &Context,
) -> Context {
    let operation_type = if kind == SpanKind::Producer { "send" } else { "process" };
    attributes.extend([
        KeyValue::new("messaging.system", "muster"),
        KeyValue::new("messaging.operation.name", operation),
        KeyValue::new("messaging.operation.type", operation_type),
        KeyValue::new("messaging.destination.name", destination.to_owned()),
    ]);
    let tracer = global::tracer("muster");
    let builder = tracer
        .span_builder(format!("{operation} {destination}"))
        .with_kind(kind)
        .with_attributes(attributes);
    parent.with_span(builder.start_with_context(&tracer, parent))
}

/// Adds a span's W3C trace context to a job's or event's metadata, as far as the metadata limits allow. A trace context
/// that the caller supplied takes precedence.
fn inject(span: &SpanContext, metadata: &mut HashMap<String, String>) {
    if !span.is_valid() || metadata.contains_key(TRACEPARENT) {
        return;
    }
    let traceparent = format!(
        "00-{}-{}-{:02x}",
        span.trace_id(),
        span.span_id(),
        u8::from(span.is_sampled())
    );
    let mut bytes: usize = metadata.iter().map(|(key, value)| key.len() + value.len()).sum();
    for (key, value) in [(TRACEPARENT, traceparent), (TRACESTATE, span.trace_state().header())] {
        bytes += key.len() + value.len();
        if value.is_empty() || metadata.len() >= METADATA_PAIRS_MAX || bytes > METADATA_BYTES_MAX {
            return;
        }
        metadata.entry(key.to_owned()).or_insert(value);
    }
}

/// Returns a sampled parent context for the span of a job in debug mode. If the job has no trace context, the trace and
/// span IDs are derived from the job ID, as they are for the leader's spans.
#[cfg(feature = "worker")]
fn sampled(remote: Option<SpanContext>, job: crate::JobId) -> SpanContext {
    use opentelemetry::trace::{TraceFlags, TraceState};

    let id = job.as_uuid();
    let (trace, span, state) = match remote {
        Some(remote) => (remote.trace_id(), remote.span_id(), remote.trace_state().clone()),
        None => (id.as_u128().into(), id.as_u64_pair().1.into(), TraceState::NONE),
    };
    SpanContext::new(trace, span, TraceFlags::SAMPLED, true, state)
}

/// Reads the W3C trace context from a job's metadata. It is parsed here because the OpenTelemetry API crate has no
/// propagator; only the SDK does.
#[cfg(feature = "worker")]
fn extract(metadata: &HashMap<String, String>) -> Option<SpanContext> {
    use opentelemetry::trace::{SpanId, TraceFlags, TraceId};

    let mut parts = metadata.get(TRACEPARENT)?.split('-');
    let mut hex = |digits: usize| {
        parts
            .next()
            .filter(|part| part.len() == digits && part.bytes().all(|byte| byte.is_ascii_hexdigit()))
    };
    hex(2).filter(|version| *version != "ff")?;
    let (trace, span) = (TraceId::from_hex(hex(32)?).ok()?, SpanId::from_hex(hex(16)?).ok()?);
    let flags = TraceFlags::new(u8::from_str_radix(hex(2)?, 16).ok()? & 1);
    let state = metadata.get(TRACESTATE).and_then(|state| state.parse().ok());
    Some(SpanContext::new(trace, span, flags, true, state.unwrap_or_default())).filter(SpanContext::is_valid)
}
