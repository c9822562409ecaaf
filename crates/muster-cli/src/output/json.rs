//! JSON output. It uses the field names of `proto/muster/v1`, RFC 3339 timestamps, and durations in milliseconds (`…_ms`).

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use muster_client::Stale;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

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
        return json!({ "hex": hex::encode(data) }).into();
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

#[cfg(test)]
mod tests {
    use super::*;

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
    fn instants_have_milliseconds() {
        let at = SystemTime::UNIX_EPOCH + Duration::from_millis(1_500);
        assert_eq!(rfc3339(at).as_deref(), Some("1970-01-01T00:00:01.500Z"));
    }
}
