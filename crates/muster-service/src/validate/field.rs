//! Validates individual fields.

use std::collections::HashMap;

use muster_core::{JobId, Millis, Name, NodeId, Timestamp, is_name};
use muster_text::address::Address;

use crate::bounds::{LABEL_BYTES_MAX, LABELS_MAX};
use crate::errors::Reason;
use crate::errors::Violation;

/// The description of a valid name, such as a queue or kind name, for error messages.
const NAME_RULE: &str = "1 to 128 characters from A-Z a-z 0-9 . _ -";

/// The maximum number of characters of a value that an error shows.
const SHOWN_CHARS: usize = 64;

/// Formats an untrusted value for an error message: quoted, escaped and truncated.
pub fn shown(value: &str) -> String {
    match value.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{:?}… ({} bytes)", &value[..end], value.len()),
        None => format!("{value:?}"),
    }
}

/// Validates a user-chosen name, such as that of a queue or kind: 1 to 128 letters, digits, `.`, `_` or `-`.
pub(crate) fn name(field: &str, value: &str) -> Result<Name, Violation> {
    if is_name(value) {
        Ok(Name::from(value))
    } else {
        Err(Violation::new(Reason::NameInvalid, field, shown(value), NAME_RULE))
    }
}

/// Parses a required job id.
pub(crate) fn job_id(field: &str, value: &str) -> Result<JobId, Violation> {
    if value.is_empty() {
        return Err(required(field, "a UUID"));
    }
    value
        .parse()
        .map_err(|_| Violation::new(Reason::IdInvalid, field, shown(value), "a UUID"))
}

/// Parses an optional job id.
pub(crate) fn optional_id(field: &str, value: &str) -> Result<Option<JobId>, Violation> {
    (!value.is_empty()).then(|| job_id(field, value)).transpose()
}

/// Rejects the first of these request fields that is set. Each pair is a field name and whether it is set. `allowed`
/// explains why it must be absent.
pub(crate) fn absent(fields: &[(&str, bool)], allowed: &str) -> Result<(), Violation> {
    match fields.iter().find(|(_, given)| *given) {
        Some((field, _)) => Err(Violation::new(Reason::FieldsExclusive, *field, "given", allowed)),
        None => Ok(()),
    }
}

/// Validates a node id.
pub(crate) fn node(field: &str, value: u64) -> Result<NodeId, Violation> {
    if value == 0 {
        return Err(required(field, "a node id of 1 or greater"));
    }
    Ok(value)
}

/// Validates a node's address. An empty value means that no address is given.
pub(crate) fn optional_address(field: &str, value: &str) -> Result<Name, Violation> {
    let bad = |allowed: &str| Violation::new(Reason::AddressInvalid, field, shown(value), allowed);
    if value.is_empty() {
        return Ok("".into());
    }
    let address: Address = value
        .parse()
        .map_err(|_| bad("a host and port such as node-4.example.com:7104"))?;
    if address.port() == 0 {
        return Err(bad("a port other than 0"));
    }
    Ok(address.to_string().into())
}

/// Returns the validation error for a missing required field.
pub(crate) fn required(field: &str, allowed: &str) -> Violation {
    Violation::new(Reason::FieldRequired, field, "empty", allowed)
}

/// Checks the length of a text, and converts it to a `Name`.
pub(crate) fn text(field: &str, value: &str, bytes_max: usize) -> Result<Name, Violation> {
    within_bytes(field, value.len(), bytes_max)?;
    Ok(Name::from(value))
}

/// Checks that a length does not exceed `bytes_max`.
pub(crate) fn within_bytes(field: &str, bytes: usize, bytes_max: usize) -> Result<(), Violation> {
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(Violation::new(
        Reason::TooLong,
        field,
        format!("{bytes} bytes long"),
        format!("at most {bytes_max} bytes"),
    ))
}

/// Checks that a list has at most `items_max` items.
pub(crate) fn count(field: &str, items: usize, items_max: usize) -> Result<(), Violation> {
    if items <= items_max {
        return Ok(());
    }
    Err(Violation::new(
        Reason::TooMany,
        field,
        format!("a list of {items}"),
        format!("at most {items_max} items"),
    ))
}

/// Returns `value`, or `default` if `value` is 0.
pub(crate) fn or_default_if_zero(value: u32, default: u32) -> u32 {
    if value == 0 { default } else { value }
}

/// Checks that a number is in range. 0 means `default`.
pub(crate) fn number(field: &str, value: u32, least: u32, most: u32, default: u32) -> Result<u32, Violation> {
    if value == 0 {
        return Ok(default);
    }
    if (least..=most).contains(&value) {
        return Ok(value);
    }
    Err(Violation::new(
        Reason::OutOfRange,
        field,
        value.to_string(),
        format!("{least} to {most}"),
    ))
}

/// Converts a duration to milliseconds and checks that it is in range. Fractions are rounded up, so that 1 ns does not
/// become 0, which means "none".
pub(crate) fn span(
    field: &str,
    value: Option<&prost_types::Duration>,
    least: Millis,
    most: Millis,
    default: Millis,
) -> Result<Millis, Violation> {
    let Some(value) = value else {
        return Ok(default);
    };
    let millis = i128::from(value.seconds) * 1_000 + i128::from(value.nanos.div_euclid(1_000_000));
    let millis = millis + i128::from(value.nanos.rem_euclid(1_000_000) != 0);
    match Millis::try_from(millis) {
        Ok(millis) if (least..=most).contains(&millis) => Ok(millis),
        _ => Err(Violation::new(
            Reason::OutOfRange,
            field,
            format!("{millis} ms"),
            format!("{} to {}", readable(least), readable(most)),
        )),
    }
}

/// Formats a duration in the largest unit that divides it.
fn readable(millis: Millis) -> String {
    const UNITS: [(Millis, &str); 4] = [
        (86_400_000, "day"),
        (3_600_000, "hour"),
        (60_000, "minute"),
        (1_000, "second"),
    ];
    let largest = UNITS.into_iter().find(|(length, _)| millis.is_multiple_of(*length));
    let (length, unit) = largest.unwrap_or((1, "millisecond"));
    match millis / length {
        0 => "0".to_owned(),
        1 => format!("1 {unit}"),
        count => format!("{count} {unit}s"),
    }
}

/// Converts a timestamp to milliseconds. A time before 1970 becomes 0, which is also in the past.
pub(crate) fn instant(field: &str, value: &prost_types::Timestamp) -> Result<Timestamp, Violation> {
    // The range that protobuf defines: years 1 to 9999.
    const SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
    if !SECONDS.contains(&value.seconds) || !(0..1_000_000_000).contains(&value.nanos) {
        let given = format!("{} s {} ns", value.seconds, value.nanos);
        return Err(Violation::new(
            Reason::OutOfRange,
            field,
            given,
            "a time in the years 1 to 9999",
        ));
    }
    let millis = value
        .seconds
        .saturating_mul(1_000)
        .saturating_add(i64::from(value.nanos.unsigned_abs().div_ceil(1_000_000) as i32));
    Ok(Timestamp::try_from(millis).unwrap_or(0))
}

/// Validates labels, and sorts them by key.
pub(crate) fn labels(field: &str, map: HashMap<String, String>) -> Result<Vec<(Name, Name)>, Violation> {
    count(field, map.len(), LABELS_MAX)?;
    let mut pairs = Vec::with_capacity(map.len());
    for (key, value) in map {
        if key.is_empty() {
            return Err(Violation::new(
                Reason::NameInvalid,
                field,
                "an empty key",
                "keys of 1 to 128 bytes",
            ));
        }
        within_bytes(field, key.len(), LABEL_BYTES_MAX)?;
        within_bytes(field, value.len(), LABEL_BYTES_MAX)?;
        pairs.push((Name::from(key), Name::from(value)));
    }
    pairs.sort_unstable();
    Ok(pairs)
}

/// Truncates `text` to at most `bytes_max` bytes, at a character boundary.
pub(crate) fn truncate_utf8(text: &str, bytes_max: usize) -> &str {
    if text.len() <= bytes_max {
        return text;
    }
    let mut end = bytes_max;
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_range_is_shown_in_readable_units() {
        let negative = prost_types::Duration { seconds: -1, nanos: 0 };
        let allowed = |least, most| span("window", Some(&negative), least, most, 0).unwrap_err().allowed;
        assert_eq!(allowed(60_000, 21_600_000), "1 minute to 6 hours");
        assert_eq!(allowed(0, 86_400_000), "0 to 1 day");
        assert_eq!(allowed(1, 2_678_400_000), "1 millisecond to 31 days");
    }

    #[test]
    fn invalid_name_is_rejected() {
        let check = |value: &str, good: bool| assert_eq!(name("job.kind", value).is_ok(), good, "{value:?}");
        check("mail.send-v2_x", true);
        check("a b", false);
    }

    #[test]
    fn errors_name_field_value_and_bound() {
        let error = name("job.kind", "a b").expect_err("has a space");
        assert_eq!(
            error.to_string(),
            r#"job.kind is "a b"; expected 1 to 128 characters from A-Z a-z 0-9 . _ -"#
        );
        let error = name("job.kind", &"é".repeat(100)).expect_err("too long");
        assert!(
            error.value.len() < 200 && error.value.ends_with("(200 bytes)"),
            "{}",
            error.value
        );
    }

    #[test]
    fn ids_are_uuids() {
        let check = |value: &str, expected: Result<(), Reason>| {
            assert_eq!(
                job_id("id", value).map(|_| ()).map_err(|error| error.reason),
                expected,
                "{value:?}"
            );
        };
        check("0190f5f0-7e6b-7000-8000-000000000001", Ok(()));
        check("", Err(Reason::FieldRequired));
        check("17", Err(Reason::IdInvalid));
        check("0190f5f0-7e6b-7000-8000-00000000000g", Err(Reason::IdInvalid));
    }

    #[test]
    fn addresses_require_host_and_port() {
        let check = |value: &str, good: Option<&str>| {
            let found = optional_address("peer_address", value).ok();
            assert_eq!(found.as_deref(), good, "{value:?}");
        };
        check("", Some(""));
        check("127.0.0.1:7104", Some("127.0.0.1:7104"));
        check("[::1]:7104", Some("[::1]:7104"));
        check("127.0.0.1:0", None);
        check("127.0.0.1", None);
        check("http://127.0.0.1:7104", None);
        assert!(node("node_id", 0).is_err());
    }

    #[test]
    fn durations_are_range_checked() {
        let check = |seconds, nanos, expected: Option<Millis>| {
            let value = prost_types::Duration { seconds, nanos };
            assert_eq!(
                span("delay", Some(&value), 1, 10_000, 7).ok(),
                expected,
                "{seconds} s {nanos} ns"
            );
        };
        check(0, 1_000_000, Some(1));
        check(0, 1, Some(1));
        check(0, 0, None);
        check(10, 0, Some(10_000));
        check(10, 1, None);
        check(-1, 0, None);
        check(-1, -500_000_000, None);
        check(i64::MAX, i32::MAX, None);
        check(i64::MIN, i32::MIN, None);
        assert_eq!(span("delay", None, 1, 10, 7), Ok(7));
    }

    #[test]
    fn timestamps_are_limited_to_protobuf_range() {
        let check = |seconds, nanos, expected: Option<Timestamp>| {
            let value = prost_types::Timestamp { seconds, nanos };
            assert_eq!(instant("run_at", &value).ok(), expected, "{seconds} s {nanos} ns");
        };
        check(1, 500_000, Some(1_001));
        check(-5, 0, Some(0));
        check(253_402_300_799, 0, Some(253_402_300_799_000));
        check(253_402_300_800, 0, None);
        check(0, -1, None);
        check(i64::MIN, 0, None);
    }

    #[test]
    fn text_is_truncated_at_char_boundary() {
        assert_eq!(truncate_utf8("abc", 3), "abc");
        assert_eq!(truncate_utf8("abcd", 3), "abc");
        assert_eq!(truncate_utf8("aé", 2), "a");
    }
}
