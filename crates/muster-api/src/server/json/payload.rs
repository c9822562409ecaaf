//! Converts job payloads, results and checkpoints between base64 and inline JSON in the requests and responses of the
//! JSON API.
//!
//! The text is copied verbatim, so numbers keep their precision and large payloads are never parsed into a tree.

use std::collections::HashSet;
use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use muster_service::json_fields::{fields_up_to, items_up_to};
use muster_service::{Error, Reason, Violation};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// The maximum length of a JSON request, excluding its job payloads. Parsing a field takes about 60 times its length in
/// memory.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Maximum nesting of messages that contain payloads. The API needs seven levels, and each level scans its text again.
const DEPTH_MAX: usize = 12;
/// Maximum number of keys in one object of a request. The largest message has fewer than 100 fields.
const KEYS_MAX: usize = 256;
/// Maximum nesting of a payload that a response includes as JSON. With the response around it, this stays below the default
/// limits of common parsers (64 in .NET, 100 in Ruby).
const INLINE_DEPTH_MAX: usize = 48;

/// A bytes field that is represented as inline JSON when its content is valid JSON.
struct JsonBytesField {
    message: &'static str,
    bytes: &'static str,
    /// The name of the sibling field that holds the same content as inline JSON instead of base64.
    json: &'static str,
}

const INLINE_FIELDS: [JsonBytesField; 7] = [
    JsonBytesField {
        message: "muster.v1.StepRecord",
        bytes: "result",
        json: "result_json",
    },
    JsonBytesField {
        message: "muster.v1.ParentResult",
        bytes: "result",
        json: "result_json",
    },
    JsonBytesField {
        message: "muster.v1.Payload",
        bytes: "data",
        json: "json",
    },
    JsonBytesField {
        message: "muster.v1.Job",
        bytes: "result",
        json: "result_json",
    },
    JsonBytesField {
        message: "muster.v1.LeasedJob",
        bytes: "checkpoint",
        json: "checkpoint_json",
    },
    JsonBytesField {
        message: "muster.v1.JobNote",
        bytes: "checkpoint",
        json: "checkpoint_json",
    },
    JsonBytesField {
        message: "muster.v1.Succeeded",
        bytes: "result",
        json: "result_json",
    },
];

/// The direction of a conversion: `In` from inline JSON to bytes, and `Out` from bytes to inline JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    In,
    Out,
}

/// Returns the names of the message types that contain, directly or in a nested message, a bytes field that can be
/// written as inline JSON. Maps are not searched, because they contain no such field.
pub(super) fn holders(pool: &DescriptorPool) -> HashSet<String> {
    let mut found: HashSet<String> = INLINE_FIELDS.iter().map(|inline| inline.message.to_owned()).collect();
    loop {
        let has_payloads = |field: &FieldDescriptor| match field.kind() {
            Kind::Message(kind) => !field.is_map() && found.contains(kind.full_name()),
            _ => false,
        };
        let more = pool
            .all_messages()
            .filter(|kind| kind.fields().any(|field| has_payloads(&field)));
        let more: Vec<String> = more.map(|kind| kind.full_name().to_owned()).collect();
        let before = found.len();
        found.extend(more);
        if found.len() == before {
            return found;
        }
    }
}

/// Rewrites a JSON message, converting its payloads from inline JSON to base64 or back. Values that do not match the
/// schema are copied unchanged, so that the parser rejects them.
pub(super) fn walk(
    holders: &HashSet<String>,
    direction: Direction,
    kind: &MessageDescriptor,
    text: &RawValue,
) -> Result<String, Error> {
    let mut walk = Walk {
        holders,
        direction,
        text: String::new(),
        payload_bytes: 0,
        depth: 0,
    };
    walk.message(kind, text)?;
    walk.check_length(0)?;
    Ok(walk.text)
}

struct Walk<'a> {
    holders: &'a HashSet<String>,
    direction: Direction,
    /// The rewritten JSON text produced so far.
    text: String,
    /// The number of bytes of the rewritten JSON that belong to payloads, which do not count towards the limit on a
    /// request's length.
    payload_bytes: usize,
    /// The number of messages that enclose the current value.
    depth: usize,
}

fn too_large(value: String) -> Error {
    let allowed = format!("at most {REQUEST_BYTES_MAX} bytes excluding payloads; use gRPC for larger requests");
    Violation::new(Reason::RequestTooLarge, "request", value, allowed).into()
}

impl Walk<'_> {
    fn push(&mut self, text: &str) {
        self.text.push_str(text);
    }

    /// Rejects a request if `more` additional bytes would make its rewritten JSON, excluding payloads, exceed the
    /// length limit.
    fn check_length(&self, more: usize) -> Result<(), Error> {
        let length = (self.text.len() + more).saturating_sub(self.payload_bytes);
        if self.direction == Direction::In && length > REQUEST_BYTES_MAX {
            return Err(too_large(format!("at least {length} bytes long excluding payloads")));
        }
        Ok(())
    }

    /// Copies a JSON value to the rewritten message unchanged.
    fn copy(&mut self, value: &RawValue) -> Result<(), Error> {
        self.check_length(value.get().len())?;
        self.push(value.get());
        Ok(())
    }

    fn name(&mut self, name: &str) {
        self.push(&serde_json::Value::from(name).to_string());
        self.push(":");
    }

    fn message(&mut self, kind: &MessageDescriptor, text: &RawValue) -> Result<(), Error> {
        let has_payloads = self.holders.contains(kind.full_name());
        let Some(fields) = has_payloads.then(|| fields_up_to(text, KEYS_MAX + 1)).flatten() else {
            return self.copy(text);
        };
        if fields.len() > KEYS_MAX {
            let (value, allowed) = (
                format!("an object with more than {KEYS_MAX} keys"),
                format!("the fields of {}", kind.name()),
            );
            return Err(Violation::new(Reason::RequestTooLarge, "request", value, allowed).into());
        }
        if self.depth == DEPTH_MAX {
            let (value, allowed) = (
                format!("nested more than {DEPTH_MAX} messages deep"),
                format!("at most {DEPTH_MAX} levels"),
            );
            return Err(Violation::new(Reason::RequestUnreadable, "request", value, allowed).into());
        }
        self.depth += 1;
        let inline = INLINE_FIELDS.iter().find(|inline| inline.message == kind.full_name());
        self.push("{");
        for (number, (name, value)) in fields.iter().enumerate() {
            if number > 0 {
                self.push(",");
            }
            let field = kind
                .get_field_by_json_name(name)
                .or_else(|| kind.get_field_by_name(name));
            if let (Some(inline), Some(field)) = (inline, &field)
                && self.convert_payload_field(kind, inline, field, value, &fields)?
            {
                continue;
            }
            self.name(name);
            match field {
                Some(field) => self.field(&field, value)?,
                None => self.copy(value)?,
            }
        }
        self.push("}");
        self.depth -= 1;
        self.check_length(0)
    }

    fn field(&mut self, field: &FieldDescriptor, value: &RawValue) -> Result<(), Error> {
        let Kind::Message(kind) = field.kind() else {
            return self.copy(value);
        };
        if !field.is_list() {
            return self.message(&kind, value);
        }
        // Each item takes at least two bytes, so a request with this many fails the length check.
        let most = if self.direction == Direction::In {
            REQUEST_BYTES_MAX / 2
        } else {
            usize::MAX
        };
        let has_payloads = self.holders.contains(kind.full_name());
        let items = has_payloads.then(|| items_up_to(value, most)).flatten();
        let Some(items) = items else {
            return self.copy(value);
        };
        self.push("[");
        for (number, item) in items.into_iter().enumerate() {
            if number > 0 {
                self.push(",");
            }
            self.message(&kind, item)?;
        }
        self.push("]");
        Ok(())
    }

    /// Writes a payload field as base64 in a request, or as inline JSON in a response. Returns `false` if the field is
    /// not converted, in which case the caller must copy it.
    fn convert_payload_field(
        &mut self,
        kind: &MessageDescriptor,
        inline: &JsonBytesField,
        field: &FieldDescriptor,
        value: &RawValue,
        fields: &[(String, &RawValue)],
    ) -> Result<bool, Error> {
        let given = |wanted: &str| {
            let wanted = kind.get_field_by_name(wanted);
            let named = |name: &str| {
                wanted
                    .as_ref()
                    .is_some_and(|field| [field.name(), field.json_name()].contains(&name))
            };
            fields
                .iter()
                .find(|(name, value)| named(name) && value.get() != "null")
                .map(|(_, value)| *value)
        };
        match self.direction {
            Direction::In if field.name() == inline.json && value.get() != "null" => {
                if given(inline.bytes).is_some() {
                    let both = format!("set together with {}", inline.bytes);
                    return Err(
                        Violation::new(Reason::FieldsExclusive, inline.json, both, "only one of the two").into(),
                    );
                }
                self.name(inline.bytes);
                let data = BASE64_STANDARD.encode(value.get());
                self.payload_bytes += data.len();
                self.push("\"");
                self.push(&data);
                self.push("\"");
                if kind.get_field_by_name("content_type").is_some() && given("content_type").is_none() {
                    self.push(r#","contentType":"application/json""#);
                }
                Ok(true)
            }
            Direction::In if field.name() == inline.bytes && value.get().starts_with('"') => {
                self.payload_bytes += value.get().len();
                Ok(false)
            }
            Direction::Out if field.name() == inline.bytes => {
                let other = given("content_type").is_some_and(|kind| !kind.get().contains("json"));
                let text = (!other && given("encoding").is_none()).then(|| json(value)).flatten();
                let (Some(text), Some(json)) = (text, kind.get_field_by_name(inline.json)) else {
                    return Ok(false);
                };
                self.name(json.json_name());
                self.push(&text);
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}

/// Decodes a base64 payload and returns it on one line, if it is JSON that any client can parse.
fn json(bytes: &RawValue) -> Option<String> {
    let data: &str = serde_json::from_str(bytes.get()).ok()?;
    let text = String::from_utf8(BASE64_STANDARD.decode(data).ok()?).ok()?;
    let mut reader = serde_json::Deserializer::from_str(&text);
    Portable(INLINE_DEPTH_MAX).deserialize(&mut reader).ok()?;
    reader.end().ok()?;
    // In valid JSON, line breaks occur only as whitespace between tokens, never inside a string.
    Some(text.replace(['\n', '\r'], " "))
}

/// A `serde` visitor that checks that common parsers can read a JSON payload. The number is the maximum nesting depth.
/// `serde_json` itself rejects unpaired surrogates and numbers beyond the range of a double, on which other parsers
/// fail too. One such payload would make a whole response unreadable.
#[derive(Clone, Copy)]
struct Portable(usize);

impl Portable {
    fn inner<E: serde::de::Error>(self) -> Result<Self, E> {
        self.0
            .checked_sub(1)
            .map(Self)
            .ok_or_else(|| E::custom("nested too deeply"))
    }
}

impl<'de> DeserializeSeed<'de> for Portable {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! accept {
    ($($method:ident($($type:ty)?)),+) => {
        $(fn $method<E>(self $(, _: $type)?) -> Result<(), E> {
            Ok(())
        })+
    };
}

impl<'de> Visitor<'de> for Portable {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a JSON value")
    }

    accept!(
        visit_unit(),
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_f64(f64),
        visit_str(&str)
    );

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let inner = self.inner()?;
        while items.next_element_seed(inner)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let inner = self.inner()?;
        while fields.next_entry_seed(inner, inner)?.is_some() {}
        Ok(())
    }
}
