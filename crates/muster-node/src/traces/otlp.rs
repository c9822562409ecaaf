//! Reads a job's W3C trace context, and encodes its spans in the JSON form of OTLP.

use std::collections::BTreeMap;

use muster_core::{AttemptEnd, JobId, JobRow, JobSpec, JobState, Name, NodeId, Timestamp};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::timeline::{Activity, Period, periods};

const SPAN_KIND_INTERNAL: u8 = 1;
const STATUS_ERROR: u8 = 2;
/// The maximum length of a receiver's error message in the log.
const MESSAGE_CHARS_MAX: usize = 200;
const FLAG_SAMPLED: u128 = 1;
/// The length of `tracestate` that W3C Trace Context asks every system to propagate. Each span repeats the value.
const TRACE_STATE_BYTES_MAX: usize = 512;

/// The trace to which a job's spans belong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TraceContext {
    trace: u128,
    parent: Option<u64>,
}

impl TraceContext {
    /// Returns the trace to which a job's spans belong, or `None` if the job's `traceparent` is absent or not sampled
    /// and the job is not in debug mode.
    pub(super) fn of(spec: &JobSpec) -> Option<Self> {
        let header = spec.metadata.iter().find(|(key, _)| &**key == "traceparent");
        match header.and_then(|(_, value)| Self::parse(value)) {
            Some((context, is_sampled)) => (is_sampled || spec.is_debug()).then_some(context),
            None => spec.is_debug().then_some(Self {
                trace: spec.id.0,
                parent: None,
            }),
        }
    }

    /// Parses a `traceparent` header into its context and its sampled flag.
    fn parse(header: &str) -> Option<(Self, bool)> {
        let mut fields = header.split('-');
        let mut hex = |digits: usize| {
            let is_hex = |field: &&str| field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            let field = fields.next().filter(|field| field.len() == digits).filter(is_hex)?;
            u128::from_str_radix(field, 16).ok()
        };
        let (version, trace, parent, flags) = (hex(2)?, hex(32)?, hex(16)? as u64, hex(2)?);
        // Later versions may append fields.
        let is_valid = version != 0xff && trace != 0 && parent != 0 && (version != 0 || fields.next().is_none());
        let parent = Some(parent);
        is_valid.then_some((Self { trace, parent }, flags & FLAG_SAMPLED != 0))
    }
}

/// Returns the job's `tracestate`, unless it is too long or contains characters that the header does not allow.
fn trace_state(spec: &JobSpec) -> Option<Name> {
    let (_, state) = spec.metadata.iter().find(|(key, _)| &**key == "tracestate")?;
    let is_printable = state.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'));
    (is_printable && state.len() <= TRACE_STATE_BYTES_MAX).then(|| state.clone())
}

/// The parts of a finished job that its spans need. It holds no payload, result or error message.
#[derive(Debug)]
pub(super) struct JobTrace {
    context: TraceContext,
    trace_state: Option<Name>,
    id: JobId,
    tenant: Name,
    queue: Name,
    kind: Name,
    state: JobState,
    enqueued_at: Timestamp,
    ended_at: Timestamp,
    clock_offset: i64,
    periods: Vec<Period>,
}

impl JobTrace {
    pub(super) fn new(context: TraceContext, row: &JobRow) -> Self {
        Self {
            context,
            // `tracestate` has no meaning without a valid `traceparent`.
            trace_state: context.parent.and_then(|_| trace_state(&row.spec)),
            id: row.spec.id,
            tenant: row.spec.tenant.clone(),
            queue: row.spec.queue.clone(),
            kind: row.spec.kind.clone(),
            state: row.state,
            enqueued_at: row.enqueued_at,
            ended_at: row.ended_at,
            clock_offset: row.clock_offset,
            periods: periods(row),
        }
    }

    /// Returns the id of the span at `position`, where the job's own span is at 0. Every node derives the same ids.
    fn span_id(&self, position: usize) -> u64 {
        // SDKs use this id as the parent of their spans when a debug job has no trace context.
        if position == 0 && self.context.parent.is_none() && self.id.0 as u64 != 0 {
            return self.id.0 as u64;
        }
        let digest = Sha256::digest(format!("{} {} {position}", self.id, self.enqueued_at));
        let id = digest.iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte));
        id.max(1)
    }

    fn spans(&self) -> impl Iterator<Item = Value> {
        let state = format!("{:?}", self.state).to_lowercase();
        let job = Description {
            name: format!("job {}", self.kind),
            attributes: vec![text("muster.job.state", &state)],
            error: matches!(self.state, JobState::Dead | JobState::Expired).then_some(state),
        };
        let job = self.span(0, self.context.parent, [self.enqueued_at, self.ended_at], job);
        let parent = Some(self.span_id(0));
        let children = self.periods.iter().enumerate().map(move |(position, period)| {
            let times = [period.from, period.until];
            self.span(position + 1, parent, times, describe(&period.activity))
        });
        std::iter::once(job).chain(children)
    }

    fn span(&self, position: usize, parent: Option<u64>, times: [Timestamp; 2], mut description: Description) -> Value {
        let nanos = |time: Timestamp| u128::from(time.saturating_add_signed(self.clock_offset)) * 1_000_000;
        description.attributes.extend([
            text("messaging.system", "muster"),
            text("messaging.destination.name", &self.queue),
            text("messaging.message.id", &self.id.to_string()),
            text("muster.tenant", &self.tenant),
            text("muster.job.kind", &self.kind),
        ]);
        let status = |message| json!({ "code": STATUS_ERROR, "message": message });
        json!({
            "traceId": format!("{:032x}", self.context.trace),
            "spanId": format!("{:016x}", self.span_id(position)),
            "traceState": self.trace_state.as_deref().unwrap_or_default(),
            "parentSpanId": parent.map_or_default(|id| format!("{id:016x}")),
            "name": description.name,
            "kind": SPAN_KIND_INTERNAL,
            "startTimeUnixNano": nanos(times[0]).to_string(),
            "endTimeUnixNano": nanos(times[1]).to_string(),
            "attributes": description.attributes,
            "status": description.error.map_or_else(|| json!({}), status),
        })
    }
}

struct Description {
    name: String,
    attributes: Vec<Value>,
    error: Option<String>,
}

fn describe(activity: &Activity) -> Description {
    let plain = |name: &str, attribute| Description {
        name: name.to_owned(),
        attributes: vec![attribute],
        error: None,
    };
    match activity {
        Activity::Wait(reason) => plain(&format!("wait {reason}"), text("muster.wait.reason", reason)),
        Activity::Backoff(end) => plain("backoff", text("muster.wait.reason", outcome(*end))),
        Activity::Omitted(count) => plain("omitted attempts", integer("muster.attempts.omitted", *count)),
        Activity::Attempt {
            number,
            worker,
            build,
            end,
            error_class,
        } => {
            let mut attributes = vec![
                integer("muster.job.attempt", *number),
                text("muster.attempt.outcome", outcome(*end)),
                text("muster.worker", worker),
            ];
            attributes.extend(build.iter().map(|build| text("muster.build", build)));
            if end.is_failure() && !error_class.is_empty() {
                attributes.push(text("error.type", error_class));
            }
            Description {
                name: "attempt".to_owned(),
                attributes,
                error: end.is_failure().then(|| outcome(*end).to_owned()),
            }
        }
    }
}

fn outcome(end: AttemptEnd) -> &'static str {
    match end {
        AttemptEnd::Succeeded => "succeeded",
        AttemptEnd::Failed => "failed",
        AttemptEnd::TimedOut => "timed_out",
        AttemptEnd::Crashed => "crashed",
        AttemptEnd::HandedBack => "handed_back",
        AttemptEnd::Snoozed => "snoozed",
        AttemptEnd::Throttled => "throttled",
        AttemptEnd::Cancelled => "cancelled",
        AttemptEnd::GraceOver => "grace_over",
        AttemptEnd::WorkerLeft => "worker_left",
        AttemptEnd::Suspended => "suspended",
    }
}

fn text(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

fn integer(key: &str, value: u32) -> Value {
    json!({ "key": key, "value": { "intValue": value.to_string() } })
}

/// Builds an `ExportTraceServiceRequest` with the spans of `jobs`. `attributes` override the node's own resource attributes.
pub(super) fn request(attributes: &BTreeMap<String, String>, node: NodeId, jobs: &[JobTrace]) -> Value {
    let mut resource = BTreeMap::from([
        ("service.version".to_owned(), env!("CARGO_PKG_VERSION").to_owned()),
        ("service.instance.id".to_owned(), node.to_string()),
    ]);
    resource.extend(attributes.clone());
    let resource: Vec<_> = resource.iter().map(|(key, value)| text(key, value)).collect();
    let mut request = json!({
        "resourceSpans": [{
            "resource": { "attributes": resource },
            "scopeSpans": [{ "scope": { "name": "muster" } }],
        }],
    });
    request["resourceSpans"][0]["scopeSpans"][0]["spans"] = jobs.iter().flat_map(JobTrace::spans).collect();
    request
}

/// Describes the `partialSuccess` of an `ExportTraceServiceResponse`. Returns `None` unless it reports rejected spans.
pub(super) fn rejection(body: &[u8]) -> Option<String> {
    let response: Value = serde_json::from_slice(body).ok()?;
    let partial = response.get("partialSuccess")?;
    // A 64-bit integer can be encoded as a string or a number.
    let rejected = match partial.get("rejectedSpans")? {
        Value::String(digits) => digits.parse::<u64>().ok()?,
        number => number.as_u64()?,
    };
    let message = partial["errorMessage"].as_str().unwrap_or_default();
    let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
    (rejected > 0).then(|| format!("the receiver rejected {rejected} of the request's spans: {message:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_positive_count_of_rejected_spans_is_a_rejection() {
        for (body, expected) in [
            (r#"{"partialSuccess":{"rejectedSpans":"2"}}"#, true),
            (r#"{"partialSuccess":{"rejectedSpans":2}}"#, true),
            (
                r#"{"partialSuccess":{"rejectedSpans":"0","errorMessage":"a warning"}}"#,
                false,
            ),
            (r#"{"partialSuccess":{}}"#, false),
            ("[]", false),
            ("", false),
        ] {
            assert_eq!(rejection(body.as_bytes()).is_some(), expected, "{body}");
        }
    }

    #[test]
    fn only_well_formed_traceparent_is_accepted() {
        let (trace, span) = (format!("{:032x}", 0xab), format!("{:016x}", 0xcd));
        let context = TraceContext {
            trace: 0xab,
            parent: Some(0xcd),
        };
        for (header, expected) in [
            (format!("00-{trace}-{span}-01"), Some((context, true))),
            (format!("00-{trace}-{span}-02"), Some((context, false))),
            (format!("01-{trace}-{span}-03-more"), Some((context, true))),
            (format!("00-{trace}-{span}-01-more"), None),
            (format!("ff-{trace}-{span}-01"), None),
            (format!("00-{trace}-{span}-+1"), None),
            (format!("00-{}-{span}-01", trace.to_uppercase()), None),
            (format!("00-{:032}-{span}-01", 0), None),
            (format!("00-{trace}-{:016}-01", 0), None),
            ("00-1-2-01".to_owned(), None),
            (String::new(), None),
        ] {
            assert_eq!(TraceContext::parse(&header), expected, "{header}");
        }
    }
}
