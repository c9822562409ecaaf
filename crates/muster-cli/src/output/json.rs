//! JSON output. It uses the field names of `proto/muster/v1`, RFC 3339 timestamps, and durations in milliseconds (`…_ms`).

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use muster_client::Stale;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// A JSON result that can embed payloads verbatim. Parsing and re-serialising a payload would lose the precision of
/// numbers, the order of keys, and duplicate keys.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Json {
    Told(Value),
    Sent(Box<RawValue>),
    Object(BTreeMap<String, Json>),
    List(Vec<Json>),
}

impl Json {
    /// Adds a field to an object. Other values are returned unchanged.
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

/// Wraps the result of a stale read in an object that also reports its freshness.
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

pub(crate) fn instant(at: Option<SystemTime>) -> Option<String> {
    rfc3339(at?)
}

pub(crate) fn rfc3339(at: SystemTime) -> Option<String> {
    jiff::Timestamp::try_from(at).ok().map(|at| format!("{at:.3}"))
}

pub(crate) fn millis(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a payload or result as JSON. If it is encrypted, returns only the id of the encryption key.
pub(crate) fn secret(data: &[u8], key: Option<&str>) -> Json {
    key.map_or_else(|| bytes(data), |key| json!({ "encrypted_with": key }).into())
}

/// Formats empty data as null, JSON verbatim, other text as a string, and binary data as `{"hex": "…"}`.
pub(crate) fn bytes(data: &[u8]) -> Json {
    if data.is_empty() {
        return Value::Null.into();
    }
    let Ok(text) = std::str::from_utf8(data) else {
        return json!({ "hex": hex::encode(data) }).into();
    };
    // Scripts read each result as one line. In valid JSON, line breaks occur only between tokens, so they can be
    // replaced with spaces.
    match RawValue::from_string(text.replace(['\r', '\n'], " ")) {
        Ok(sent) if is_readable(text) => Json::Sent(sent),
        _ => Value::String(text.to_owned()).into(),
    }
}

/// Returns whether common JSON parsers accept the text, which rules out excessive nesting and out-of-range numbers.
fn is_readable(text: &str) -> bool {
    serde_json::from_str::<Value>(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_formatted_according_to_content() {
        let check = |data: &[u8], expected: &str| assert_eq!(serde_json::to_string(&bytes(data)).unwrap(), expected);
        check(b"", "null");
        check(b"not json", r#""not json""#);
        check(&[0xff, 0x00], r#"{"hex":"ff00"}"#);
        // Digits, key order, duplicate keys and spaces are all preserved.
        let sent = r#"{"price": 12.10, "id":9007199254740993123, "b":1E2, "a":1, "a":2}"#;
        check(sent.as_bytes(), sent);
        check(b"{\r\n  \"a\": \"x\\ny\"\n}\n", r#"{    "a": "x\ny" }"#);
        check(b"1e999", r#""1e999""#);
    }

    #[test]
    fn timestamps_include_milliseconds() {
        let at = SystemTime::UNIX_EPOCH + Duration::from_millis(1_500);
        assert_eq!(rfc3339(at).as_deref(), Some("1970-01-01T00:00:01.500Z"));
    }
}
