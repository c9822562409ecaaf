//! Builds the HTTP headers that describe a job in the requests of an `http` worker.

use std::fmt::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use muster_core::{Encoding, EventWait, Name, ParentEnd};
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use serde_json::{Value, json};

use super::handler::JobContext;

/// Maximum sizes of the `muster-parents` and `muster-event` headers, and of the attributes of an SQS message. Many
/// servers accept only 8 KiB for all headers together.
const PARENTS_MAX: usize = 3 << 10;
const EVENT_MAX: usize = 2 << 10;
const ATTRIBUTES_MAX: usize = 4 << 10;

pub(super) fn headers(job: &JobContext) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut add = |name: &str, value: &str| {
        // Omit names and values that are not valid in a header. The body is complete regardless.
        if let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), HeaderValue::from_bytes(value.as_bytes())) {
            headers.insert(name, value);
        }
    };
    let spec = &job.job;
    add("muster-job-id", &spec.id.to_string());
    add("muster-attempt", &job.attempt.to_string());
    add("muster-fence", &job.fence.to_string());
    add("muster-kind", &spec.kind);
    add("muster-queue", &spec.queue);
    add("muster-tenant", &spec.tenant);
    add("muster-schema-version", &spec.schema_version.to_string());
    if let Some(ordering) = &spec.ordering {
        let order = json!({ "key": &*ordering.key, "sequence": job.sequence });
        add("muster-order", &printable(&order));
        add("muster-ordering-key", &ordering.key);
        add("muster-sequence", &job.sequence.to_string());
    }
    if let Some(place) = spec.batch() {
        add("muster-batch", &place.batch.to_string());
    }
    if let Some(member) = spec.member() {
        add("muster-workflow", &member.workflow.to_string());
        add("muster-parent-count", &job.parents.len().to_string());
        add("muster-parents", &parents(&job.parents));
    }
    if let Some(event) = spec.wait().and_then(event) {
        add("muster-event", &event);
    }
    if !spec.metadata.is_empty() {
        add("muster-metadata", &printable(&pairs(&spec.metadata)));
    }
    if spec.sqs().is_some_and(|message| !message.attributes.is_empty()) {
        let attributes = printable(&spec.sqs_metadata().map(|(key, value)| (key, &**value)).collect());
        if attributes.len() <= ATTRIBUTES_MAX {
            add("muster-metadata", &attributes);
        } else {
            tracing::warn!(job = %spec.id, limit = ATTRIBUTES_MAX, "the message's attributes do not fit into a header");
            add("muster-left-out", "muster-metadata");
        }
    }
    // Add one header per metadata pair, for receivers that need only one pair. Keys that are not valid header names are
    // omitted, and proxies drop some others.
    for (key, value) in &spec.metadata {
        match &**key {
            "traceparent" | "tracestate" => add(key, value),
            other => add(&format!("muster-metadata-{other}"), value),
        }
    }
    if !spec.payload.content_type.is_empty() {
        add(CONTENT_TYPE.as_str(), &spec.payload.content_type);
    }
    if spec.payload.encoding == Encoding::Zstd {
        add(CONTENT_ENCODING.as_str(), "zstd");
    }
    headers
}

/// Builds the JSON value of the `muster-parents` header from the outcomes of a workflow job's dependencies. Includes as
/// many dependencies as fit, and then as many of their results as fit.
fn parents(ends: &[ParentEnd]) -> String {
    let mut budget = PARENTS_MAX - 1;
    let named = ends.iter().map_while(|end| {
        let state = format!("{:?}", end.state).to_lowercase();
        let entry = json!({ "name": &*end.name, "job_id": end.job.to_string(), "state": state, "left_out": true });
        budget = budget.checked_sub(printable(&entry).len() + 1)?;
        Some(entry)
    });
    let mut named: Vec<Value> = named.collect();
    for (entry, end) in named.iter_mut().zip(ends).filter(|(_, end)| !end.left_out) {
        add_data(entry, "result", &end.result, &mut budget);
    }
    printable(&named.into())
}

/// Builds the JSON value of the `muster-event` header from the event that the job waited for. Returns `None` if no
/// event arrived.
fn event(wait: &EventWait) -> Option<String> {
    let event = wait.event.as_ref()?;
    let mut entry = json!({ "name": &*wait.name, "id": &*event.id, "left_out": true });
    let mut budget = EVENT_MAX.saturating_sub(printable(&entry).len());
    add_data(&mut entry, "payload", &event.payload.data, &mut budget);
    Some(printable(&entry))
}

/// Adds `data` to the JSON object as base64, if it fits into `budget`, the bytes that remain in the header.
fn add_data(entry: &mut Value, field: &str, data: &[u8], budget: &mut usize) {
    // Four quotes, a comma, a colon, and one byte because `false` is longer than `true`.
    const OVERHEAD: usize = 7;
    if let Some(left) = budget.checked_sub(OVERHEAD + field.len() + data.len().div_ceil(3) * 4) {
        *budget = left;
        entry[field] = BASE64_STANDARD.encode(data).into();
        entry["left_out"] = false.into();
    }
}

fn pairs(pairs: &[(Name, Name)]) -> Value {
    pairs.iter().map(|(key, value)| (&**key, &**value)).collect()
}

/// Formats JSON with everything except printable ASCII escaped, so that it passes through any proxy.
fn printable(json: &Value) -> String {
    let mut text = String::new();
    for letter in json.to_string().chars() {
        if matches!(letter, ' '..='~') {
            text.push(letter);
            continue;
        }
        for unit in letter.encode_utf16(&mut [0; 2]) {
            let _ = write!(text, "\\u{unit:04x}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn arbitrary_metadata_survives_header_encoding() {
        let given = [
            ("order_id", "17"),
            ("sales area", "Zürich \"8001\"\n"),
            ("👩", "\u{7f}"),
        ];
        let text = printable(&pairs(&given.map(|(key, value)| (key.into(), value.into()))));
        assert!(text.bytes().all(|byte| matches!(byte, b' '..=b'~')), "{text}");
        let read: BTreeMap<String, String> = serde_json::from_str(&text).unwrap();
        let read: Vec<_> = read.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        assert_eq!(read, given);
    }

    #[test]
    fn parents_header_never_exceeds_its_limit() {
        let end = |bytes: usize| ParentEnd {
            name: "fetch".into(),
            job: muster_core::JobId(7),
            kind: "http".into(),
            state: muster_core::JobState::Succeeded,
            result: vec![b'a'; bytes].into(),
            left_out: false,
            error: None,
        };
        let entry: Value = serde_json::from_str(&parents(&[end(60_000), end(3)])).unwrap();
        assert_eq!(
            (&entry[0]["left_out"], &entry[0]["result"]),
            (&json!(true), &Value::Null)
        );
        assert_eq!(
            (&entry[1]["left_out"], &entry[1]["result"]),
            (&json!(false), &json!("YWFh"))
        );
        for (count, bytes) in [(10_000, 0), (25, 1), (20, 30), (3, 700), (1, 2_217)] {
            let length = parents(&vec![end(bytes); count]).len();
            assert!(length <= PARENTS_MAX, "{length} for {count} of {bytes}");
        }
    }
}
