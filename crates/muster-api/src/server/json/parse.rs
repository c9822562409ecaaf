//! Parses JSON into a protobuf message, with errors that name the invalid field.

use muster_service::{Error, Reason, Violation, shown};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};
use serde_json::Value;
use serde_path_to_error::{Path, Segment, Track};

pub(super) fn parse(kind: &MessageDescriptor, text: &str) -> Result<DynamicMessage, Error> {
    let (mut reader, mut track) = (serde_json::Deserializer::from_str(text), Track::new());
    let tracked = serde_path_to_error::Deserializer::new(&mut reader, &mut track);
    DynamicMessage::deserialize(kind.clone(), tracked).map_err(|error| {
        let path = track.path();
        match violation(kind, text, &path) {
            Some(violation) => violation.into(),
            None if path.iter().len() == 0 => Error::Unreadable(error.to_string()),
            None => Error::Unreadable(format!("{}: {error}", shown(&path.to_string()))),
        }
    })
}

/// Returns a validation error that describes the expected format, if the invalid field at `path` is an enum, duration,
/// timestamp or unsigned 32-bit integer that was given as a string.
fn violation(message: &MessageDescriptor, text: &str, path: &Path) -> Option<Violation> {
    let whole: Value = serde_json::from_str(text).ok()?;
    let (mut kind, mut value) = (Kind::Message(message.clone()), &whole);
    for segment in path {
        match segment {
            Segment::Seq { index } => value = value.get(*index)?,
            Segment::Map { key } => {
                let message = kind.as_message()?;
                let field = message.get_field_by_json_name(key);
                kind = field.or_else(|| message.get_field_by_name(key))?.kind();
                value = value.get(key)?;
            }
            Segment::Enum { .. } | Segment::Unknown => return None,
        }
    }
    let (reason, allowed) = expected_format(&kind)?;
    Some(Violation::new(
        reason,
        path.to_string(),
        shown(value.as_str()?),
        allowed,
    ))
}

fn expected_format(kind: &Kind) -> Option<(Reason, String)> {
    if let Kind::Enum(kind) = kind {
        let names = kind.values().filter(|value| value.number() != 0);
        let names: Vec<String> = names.map(|value| value.name().to_owned()).collect();
        return Some((Reason::EnumInvalid, format!("one of {}", names.join(", "))));
    }
    if *kind == Kind::Uint32 {
        let allowed = "a whole number that is not negative and fits in 32 bits";
        return Some((Reason::RequestUnreadable, allowed.to_owned()));
    }
    let allowed = match kind.as_message()?.full_name() {
        "google.protobuf.Duration" => r#"a number of seconds, such as "300s" or "0.5s""#,
        "google.protobuf.Timestamp" => r#"a time such as "2026-01-31T08:00:00Z""#,
        _ => return None,
    };
    Some((Reason::RequestUnreadable, allowed.to_owned()))
}
