//! Fuzz target for JSON requests.

#![allow(clippy::expect_used, reason = "the fuzzer detects panics")]

use std::sync::LazyLock;

use prost_reflect::DynamicMessage;
use serde::de::IgnoredAny;

use super::calls::Calls;

/// The request types that are fuzzed. The first byte of the fuzzer's input selects one.
const REQUESTS: [&str; 7] = [
    "EnqueueRequest",
    "EnqueueManyRequest",
    "RunWorkflowRequest",
    "ReportAttemptRequest",
    "HeartbeatRequest",
    "PublishEventRequest",
    "FetchJobsRequest",
];

static CALLS: LazyLock<Calls> = LazyLock::new(|| Calls::new().expect("the descriptors are valid"));

/// Checks that any text is either rejected or becomes a valid protobuf message, which converts back to valid JSON.
pub(crate) fn request(bytes: &[u8]) {
    let Some((choice, text)) = bytes.split_first() else {
        return;
    };
    let Ok(text) = std::str::from_utf8(text) else { return };
    let name = REQUESTS[usize::from(*choice) % REQUESTS.len()];
    let kind = CALLS.pool.get_message_by_name(&format!("muster.v1.{name}"));
    let kind = kind.expect("the request type exists");
    let Ok(message) = CALLS.read(&kind, text) else { return };
    DynamicMessage::decode(kind.clone(), &message[..]).expect("an accepted request is valid protobuf");
    // Out-of-range durations are rejected later, by validation, and have no JSON form.
    if let Ok(json) = CALLS.write(&kind, &message) {
        serde_json::from_str::<IgnoredAny>(&json).expect("the output is valid JSON");
    }
}

#[cfg(test)]
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let nested =
        |open: &str, inner: &str, close: &str, depth| [&open.repeat(depth), inner, &close.repeat(depth)].concat();
    let job = r#"{"kind":"a","delay":"5s","metadata":{"k":"v"},"payload":{"json":{"n":[1.10,null,"\u00fc"]}}}"#;
    let texts = [
        (0, format!(r#"{{"job":{job}}}"#)),
        (0, format!(r#"{{"job":{}}}"#, nested(r#"{"onCancel":"#, job, "}", 3))),
        (
            0,
            format!(r#"{{"job":{}}}"#, nested(r#"{"onCancel":"#, "{}", "}", 1_000)),
        ),
        (
            0,
            format!(r#"{{"job":{{"payload":{{"json":{}}}}}}}"#, nested("[", "", "]", 1_500)),
        ),
        (
            0,
            format!(r#"{{"job":{{"metadata":{}}}}}"#, nested(r#"{"a":"#, "1", "}", 200)),
        ),
        (
            1,
            format!(r#"{{"jobs":[{job},{{"payload":{{"data":"aGk=","contentType":"text/plain"}}}}]}}"#),
        ),
        (
            2,
            format!(r#"{{"jobs":[{{"name":"a","job":{job}}},{{"name":"b","after":[{{"name":"a"}}]}}]}}"#),
        ),
        (
            3,
            format!(r#"{{"report":{{"fence":"7","succeeded":{{"resultJson":"\ud800","children":[{job}]}}}}}}"#),
        ),
        (
            4,
            r#"{"note":{"checkpointJson":1e999,"progress":{"done":1,"total":"500000000000"}}}"#.to_owned(),
        ),
        (5, r#"{"name":"paid","payload":{"json":true,"json":false}}"#.to_owned()),
        (6, r#"{"kinds":[{"kind":"*"}],"wait":"0.5s","slots":100}"#.to_owned()),
    ];
    texts
        .into_iter()
        .map(|(choice, text)| [&[choice], text.as_bytes()].concat())
        .collect()
}
